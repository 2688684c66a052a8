package latchd;

import java.lang.ref.WeakReference;
import java.util.List;
import latchd.LatchException.Kind;

/** One request id of a lease, from the queue through the grant to the confirmed release. */
final class Place {
    private static final LatchException RELEASED = new LatchException(Kind.LOST, "released", "the grant was released");

    final Lease lease;
    final long id;
    final Request request;
    final Signal lost;
    final Signal draining;
    final Signal jeopardy;
    private final Threads threads;
    private final long changesAtEntry;
    private List<Grant.Part> parts;
    private long deadline;
    private int confirmations;
    private long rejoinAfter;
    private LatchException loss;
    private long releaseAt = Clock.NEVER;
    private long drainEndsAt = Clock.NEVER;
    private String drainReason;
    private WeakReference<Grant> handle;
    private boolean begun;
    private boolean kept;
    private Route.Call release;

    Place(Lease lease, long id, Request request) {
        this.lease = lease;
        this.id = id;
        this.request = request;
        threads = lease.client.threads;
        changesAtEntry = lease.changes();
        lost = new Signal(threads, this::loss);
        draining = new Signal(threads, this::loss);
        jeopardy = new Signal(threads, this::loss);
    }

    boolean isClaimed() {
        return parts != null && loss == null;
    }

    boolean hasBegun() {
        return begun;
    }

    /** Whether the library itself will release this place after a close. */
    boolean isLeaving() {
        return kept || isReleased();
    }

    boolean isReleased() {
        return release != null;
    }

    Json claim() {
        return new Json().put("requestId", id).put("fencingToken", parts.get(0).token());
    }

    long deadline() {
        synchronized (lease) {
            return deadline;
        }
    }

    long rejoinAfter() {
        synchronized (lease) {
            return rejoinAfter;
        }
    }

    /** Timers fire late, so a grant ends a little before its deadline. */
    private long endsAt() {
        return deadline - Math.min(lease.ttl / 20, 250);
    }

    private long jeopardyAt() {
        return deadline - lease.ttl * 2 / 5;
    }

    /**
     * Notes a grant. {@code promised} is the lease's deadline from before the request: later renewals did not name it.
     */
    void hold(List<Grant.Part> granted, long promised) {
        synchronized (lease) {
            parts = granted;
            deadline = promised;
        }
    }

    /** Gives the grant to the program. A renewal comes first if its time is short, or if news may concern it. */
    Grant begin(long until) throws InterruptedException {
        synchronized (lease) {
            boolean isSure = changesAtEntry == lease.changes() && deadline - Clock.now() > lease.ttl * 3 / 5;
            if (!isSure) {
                lease.renewSoon();
            }
            while (!isSure && loss == null && (confirmations == 0 || Clock.now() >= jeopardyAt())) {
                if (confirmations > 2) {
                    throw new LatchException(Kind.UNAVAILABLE, "slow", "the cluster answers too slowly for the TTL");
                } else if (Clock.now() >= until) {
                    throw LatchException.silence("the cluster");
                }
                lease.wait(100);
            }
            if (loss != null) {
                throw loss.here();
            }
            Grant grant = new Grant(this, parts);
            handle = new WeakReference<>(grant);
            begun = true;
            return grant;
        }
    }

    /** Takes the verdict of a renewal that named this grant. A late one revives nothing. */
    void judge(Json verdict, long promised) {
        if (loss() != null) {
            return;
        }
        String state = verdict.text("state");
        rejoinAfter = Math.max(rejoinAfter, verdict.number("rejoinAfterMs"));
        boolean drains = "GRANT_STATE_DRAINING".equals(state);
        if (drains) {
            drainEndsAt = Clock.now() + verdict.child("drain").number("remainingMs");
            drainReason = switch (verdict.child("drain").text("kind")) {
                case "DRAIN_KIND_EVICTION" -> "evicted";
                case "DRAIN_KIND_HAND_OVER" -> "handed-over";
                default -> "preempted";
            };
        }
        // A short drain may be over before a renewal hears of it.
        if (drains || "preempted".equals(verdict.text("reason"))) {
            draining.set(true);
        }
        if (!drains && !"GRANT_STATE_VALID".equals(state)) {
            lose(verdict.has("reason") ? verdict.text("reason") : "ended", "the cluster has ended the grant");
            return;
        }
        deadline = Math.max(deadline, promised);
        confirmations++;
        if (Clock.now() < jeopardyAt()) {
            jeopardy.clear();
        }
    }

    /** Reads the clock, and returns null while the grant is valid. */
    LatchException loss() {
        synchronized (lease) {
            long now = Clock.now();
            if (begun && loss == null && now >= jeopardyAt()) {
                jeopardy.set(true);
                if (now >= endsAt()) {
                    lose("deadline", "no renewal was confirmed in time");
                }
            }
            return loss;
        }
    }

    void lose(String reason, String text) {
        synchronized (lease) {
            if (loss != null) {
                return;
            }
            loss = new LatchException(Kind.LOST, reason, request + " is lost (" + reason + "): " + text, rejoinAfter);
            releaseAt = Math.max(deadline, lease.deadline()) + lease.ttl / 1000;
            if (!loss.is("deadline")) {
                deadline = Math.min(deadline, Clock.now());
            }
            lost.set(true);
            if (begun && !(kept && loss.is("closed"))) {
                threads.warn(loss.getMessage());
            }
        }
    }

    void endWithLease(String reason, String text) {
        loss();
        lose(reason, text);
        if (!begun) {
            giveUp();
        }
    }

    /** An election knows when its work has ended, so it releases even a lost grant itself. */
    void keep() {
        synchronized (lease) {
            kept = true;
        }
    }

    /** Does what is due, and returns the time of the next signal. */
    long tick(long now) {
        if (!begun || isReleased()) {
            return Clock.NEVER;
        }
        if (handle != null && handle.refersTo(null)) {
            handle = null;
            threads.warn("nothing refers to the grant of " + request + ", and it was not released");
        }
        // An election has stepped down, so nobody leads. That must end even if the cluster forces nothing.
        if (kept && now >= drainEndsAt) {
            lose(drainReason, "the time to drain is over");
        }
        if (loss() == null) {
            return now < jeopardyAt() ? jeopardyAt() : endsAt();
        }
        if (now >= releaseAt && !kept) {
            giveUp();
        }
        return Clock.NEVER;
    }

    /** Releases in the background. */
    void giveUp() {
        if (finish(false)) {
            threads.enqueue(this::sendRelease);
        }
    }

    /** Waits for the confirmation, but no longer than the client's timeout. */
    void release(boolean succeeded) {
        if (finish(succeeded)) {
            Threads.uninterruptibly(this::sendRelease);
        }
    }

    private boolean finish(boolean succeeded) {
        synchronized (lease) {
            if (isReleased()) {
                return false;
            }
            release =
                lease.call("Release", new Json().put("requestId", id).put("abandoned", loss() != null || !succeeded));
            if (loss == null) {
                loss = RELEASED;
                deadline = Math.min(deadline, Clock.now());
                lost.set(kept);
            }
            return true;
        }
    }

    private void sendRelease() throws InterruptedException {
        try {
            if (!lease.isOver() || Clock.now() < lease.deadline()) {
                lease.client.calls.release(release, Clock.now() + lease.client.timeout);
            }
        } catch (LatchException failure) {
            lease.note(failure);
            if (!threads.isClosed()) {
                threads.enqueue(() -> {
                    threads.sleep(200);
                    sendRelease();
                });
                return;
            }
        }
        lease.forget(this);
    }
}
