package latchd;

import java.lang.ref.WeakReference;
import java.util.List;
import latchd.LatchException.Kind;

/** One request id of a lease, from the queue through the grant to the confirmed release. */
final class Place {
    private static final LatchException RELEASED = new LatchException(Kind.LOST, "released", "the grant was released");
    /** What a shutdown hook gives work that may never end, beyond the client's timeout. */
    private static final long HOOK_PATIENCE = 10_000;
    /** What it adds for the last step of a loop. */
    private static final long LAST_STEP = 40_000;

    final Lease lease;
    final long id;
    final Request request;
    final Signal lost;
    final Signal draining;
    final Signal jeopardy;
    private final Threads threads;
    /** It is made early, because a lambda whose first use meets a full heap may fail for ever. */
    private final Threads.Task sender = this::sendRelease;
    private final long changesAtEntry;
    private List<Grant.Part> parts;
    private long deadline;
    private int confirmations;
    private long rejoinAfter;
    private LatchException loss;
    private long lostAt = Clock.NEVER;
    /** Set when the cluster may no longer keep the grant. */
    private long releaseAt = Clock.NEVER;
    private long drainEndsAt = Clock.NEVER;
    private long hookEndsAt = Clock.NEVER;
    private String drainReason;
    private WeakReference<Grant> handle;
    private boolean begun;
    /** Null unless the library will see the end of the work. */
    private Workers workers;
    private boolean elected;
    private boolean released;
    private boolean succeeded;
    private boolean sending;
    private boolean hasWarned;

    static {
        // This links the lambdas that the message of a loss needs.
        Request.of("latch", Options.defaults()).toString();
    }

    Place(Lease lease, long id, Request request) {
        this.lease = lease;
        this.id = id;
        this.request = request;
        threads = lease.client.threads;
        changesAtEntry = lease.changes;
        lost = new Signal(threads, this::loss);
        draining = new Signal(threads, this::loss);
        jeopardy = new Signal(threads, this::loss);
    }

    boolean isClaimed() {
        return parts != null && releaseAt == Clock.NEVER && !released;
    }

    boolean hasBegun() {
        return begun;
    }

    /** Whether the lease must outlive the client's close. */
    boolean isAtWork() {
        return workers != null && isClaimed();
    }

    /** Whether the library itself will release this place, while the caller waits. */
    boolean isLeaving() {
        return released || isAtWork() && workers.canCallerWait() && !holdsUpJvm();
    }

    /** The hook then returns without a release, so the latch is renewed until the JVM halts. */
    private boolean holdsUpJvm() {
        return Clock.now() >= hookEndsAt && Threads.isJvmEnding() && workers.mayNeverEnd()
            && (Clock.now() >= hookEndsAt + LAST_STEP || !Workers.mayWork(workers.retold));
    }

    /** Says once why a close has not freed the latch. */
    void warnIfKept() {
        synchronized (lease) {
            if (!begun || released || hasWarned) {
                return;
            }
            String cause = workers == null ? "its TTL: close the grant, or unlock, before the client"
                : isAtWork() ? workers.describe() : "";
            if (!cause.isEmpty()) {
                hasWarned = true;
                threads.warnEvenAtExit(request + " stays held after the close, for " + cause);
            }
        }
    }

    /** A block has failed. A success that it has reported itself cannot be taken back. */
    void noteFailure() {
        synchronized (lease) {
            if (!succeeded) {
                return;
            }
        }
        threads.warnEvenAtExit("the block of " + request + " has failed, but closing its grant has recorded a success:"
            + " remove try (grant) or grant.close(), because the library releases the latch itself");
        threads.flush();
    }

    boolean isReleased() {
        return released;
    }

    Json claim() {
        return new Json().put("requestId", id).put("fencingToken", parts.get(0).token());
    }

    long deadline() {
        synchronized (lease) {
            return deadline;
        }
    }

    /** The deadline that the program sees. */
    long validUntil() {
        synchronized (lease) {
            return Math.min(deadline, lostAt);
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
        if (changesAtEntry != lease.changes || deadline() - Clock.now() <= lease.ttl * 3 / 5) {
            lease.renewSoon();
            if (!lease.progress.await(this::isJudged, 100, until)) {
                throw LatchException.silence("the cluster");
            }
        }
        synchronized (lease) {
            if (loss != null) {
                throw loss.here();
            }
            Grant grant = new Grant(this, parts);
            handle = new WeakReference<>(grant);
            begun = true;
            return grant;
        }
    }

    private boolean isJudged() {
        synchronized (lease) {
            boolean isJudged = loss != null || confirmations > 0 && Clock.now() < jeopardyAt();
            if (!isJudged && confirmations > 2) {
                throw new LatchException(Kind.UNAVAILABLE, "slow", "the cluster answers too slowly for the TTL");
            }
            return isJudged;
        }
    }

    /** Takes the verdict of a renewal that named this grant. A late one revives nothing. */
    void judge(Json verdict, long promised) {
        loss();
        if (!isClaimed()) {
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
            if (begun && isClaimed() && now >= jeopardyAt()) {
                jeopardy.set(true);
                if (now >= endsAt()) {
                    lose("deadline", "no renewal was confirmed in time");
                }
            }
            // These actions have met a full heap. Their work still needs time to stop.
            if (lost.owesActions()) {
                releaseAt = Math.max(releaseAt, now + lease.ttl);
                lost.set(false);
            }
            return loss;
        }
    }

    /** Ends the grant. Its latch passes on as if the program had died. An election's work gets a whole TTL. */
    void lose(String reason, String text) {
        synchronized (lease) {
            stop(reason, text);
            long end = elected ? Clock.now() + lease.ttl : Math.max(deadline, lease.deadline()) + lease.ttl / 1000;
            releaseAt = Math.min(releaseAt, end);
        }
    }

    /** Tells the work that the grant is lost, but goes on renewing it. */
    void stop(String reason, String text) {
        synchronized (lease) {
            if (loss != null) {
                return;
            }
            long time = "deadline".equals(reason) ? deadline : Clock.now();
            loss = new LatchException(Kind.LOST, reason, request + " is lost (" + reason + "): " + text, rejoinAfter);
            lostAt = time;
            lost.set(true);
            if (begun && !(elected && loss.is("closed"))) {
                threads.warn(loss.getMessage());
            }
        }
    }

    void close(String text) {
        if (workers == null) {
            endWithLease("closed", text);
            giveUpIfUnused();
        } else {
            workers.awaited.remove(Thread.currentThread());
            hookEndsAt = Clock.now() + lease.client.timeout + HOOK_PATIENCE;
            loss();
            stop("closed", text);
        }
    }

    void endWithLease(String reason, String text) {
        loss();
        lose(reason, text);
    }

    void giveUpIfUnused() {
        if (!begun || released) {
            giveUp();
        }
    }

    /** The caller promises to release the grant when these workers have ended. */
    void enclose(Workers work, boolean isElection) {
        synchronized (lease) {
            workers = work;
            elected = isElection;
        }
    }

    /** Does what is due, and returns the time of the next signal. */
    long tick(long now) {
        if (released) {
            giveUp();
        }
        if (!begun || released) {
            return Clock.NEVER;
        }
        if (handle != null && handle.refersTo(null)) {
            handle = null;
            threads.warn("nothing refers to the grant of " + request + ", and it was not released");
        }
        // An election has stepped down, so nobody leads. That must end even if the cluster forces nothing.
        if (elected && now >= drainEndsAt) {
            stop(drainReason, "the time to drain is over");
        }
        if (loss() == null) {
            return now < jeopardyAt() ? jeopardyAt() : endsAt();
        }
        if (now < releaseAt) {
            return releaseAt;
        }
        giveUp();
        return Clock.NEVER;
    }

    /** Releases in the background, unless that is under way. */
    void giveUp() {
        synchronized (lease) {
            finish(false);
            if (!sending) {
                threads.enqueue(sender);
                sending = true;
            }
        }
    }

    /** Waits for the confirmation, but no longer than the client's timeout. */
    void release(boolean isSuccess) {
        synchronized (lease) {
            if (released) {
                return;
            }
            finish(isSuccess);
            sending = true;
        }
        sendRelease();
    }

    /** The flag needs no memory. So the lease sends the release if this thread fails at a full heap. */
    private void finish(boolean isSuccess) {
        try {
            succeeded |= loss() == null && isSuccess;
        } finally {
            released = true;
        }
        if (loss == null) {
            loss = RELEASED;
            lostAt = Clock.now();
            lost.set(elected);
        }
    }

    /** After a failure, the next tick repeats it. */
    private void sendRelease() {
        boolean isDone = false;
        try {
            if (lease.needsReleases()) {
                Route.Call call = lease.call("Release", new Json().put("requestId", id).put("abandoned", !succeeded));
                long until = Clock.now() + lease.client.timeout;
                // This is no lambda, for the reason given at `sender`.
                Threads.uninterruptibly(new Threads.Task() {
                    @Override
                    public void run() throws InterruptedException {
                        lease.client.calls.release(call, until);
                    }
                });
            }
            isDone = true;
        } catch (LatchException failure) {
            lease.note(failure);
        } finally {
            synchronized (lease) {
                sending = isDone || lease.isOver();
                if (sending) {
                    lease.forget(this);
                }
            }
        }
    }
}
