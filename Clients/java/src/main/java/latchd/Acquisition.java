package latchd;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import latchd.LatchException.Kind;

/** The way from a call to its grant. After an interrupt it can go on in the same place. Closing it leaves the queue. */
final class Acquisition implements AutoCloseable {
    private static final long LONG_WAIT = 10_000;

    Place place;
    boolean holds;
    private final LatchClient client;
    private final Request request;
    private final long began = Clock.now();
    private final long limit;
    private final long interval;
    /** The first answer is due a timeout after this. The first lease and the first grant each move it. */
    private long advancedAt = began;
    private int advances;
    private long longestSilence = Clock.NEVER;
    private boolean isElection;
    private Json message;
    private Waiters.Waiter waiter;
    private int rounds;
    /** When the cluster last said that this call waits. */
    private long queuedAt;
    private Json queued;
    private LatchException setback;
    private boolean logged;
    /** Whether an earlier place of this call may have begun a term. */
    private boolean inDoubt;

    Acquisition(LatchClient client, Request request, long wait) {
        Options.require(wait > 0 || !request.options().fields.has("preemptDrainMs"),
            "a preemptor must wait, so it cannot only try");
        client.checkUsable();
        this.client = client;
        this.request = request;
        limit = Math.min(began + wait, Clock.NEVER);
        interval = request.options().fields.number("minIntervalMs");
    }

    /** A JVM's first contact loads classes and compares the endpoints, so it keeps the client's timeout. */
    void limitSilence(long millis) {
        if (client.cluster.isKnown()) {
            longestSilence = Math.max(millis, Math.max(2000, 2 * client.calls.writeTime()));
        }
    }

    /** An election that is closed waits until it has left the queue, because its JVM may end next. */
    Grant runForElection() throws InterruptedException {
        isElection = true;
        try {
            return run();
        } finally {
            if (place != null) {
                place.release(false);
            }
        }
    }

    Grant run() throws InterruptedException {
        while (true) {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            }
            try {
                long until = Math.min(end(), Clock.now() + Calls.POLL + client.timeout);
                client.cluster.identity(until);
                if (place == null) {
                    Lease lease = client.lease(request.options().ttl);
                    Threads.join(lease.granted, until + 500);
                    enter(lease);
                    continue;
                }
                place.lease.checkAlive();
                if (holds) {
                    long least = client.routes.patience() + client.calls.writeTime();
                    Grant grant = place.begin(Math.max(until, Clock.now() + least));
                    // If this fails at a full heap, the close still releases.
                    leaveWaiters();
                    place = null;
                    return grant;
                }
                long promised = place.lease.deadline();
                take(ask(until), promised);
            } catch (LatchException failure) {
                outlast(failure);
            }
            logLongWait();
        }
    }

    /** The first answer may take the client's timeout. After it the cluster ends the wait, unless it is silent. */
    long end() {
        return queued == null
            ? advancedAt + Math.min(client.timeout, longestSilence)
            : limit + (interval > 0 ? 2000 : 100) + client.routes.roundTrip();
    }

    /** On slow disks, each step may need most of a timeout. */
    private void advance(int step) {
        if (step > advances) {
            advances = step;
            advancedAt = Clock.now();
        }
    }

    void enter(Lease lease) {
        advance(1);
        place = lease.enter(request);
        message = request.message().put("leaseId", lease.id()).put("requestId", place.id);
        if (limit < Clock.NEVER) {
            message.put("waitMs", Math.max(limit - Clock.now(), limit > began ? 1 : 0));
        }
    }

    private Json ask(long until) throws InterruptedException {
        Json body = new Json().put("acquire", message).put("pollMs", 0L);
        Route.Call call = new Route.Call("PollAcquire", body, place.lease.identity());
        if (waiter != null
            && waiter.front().await(Math.min(client.waiters.pause(), horizon()), TimeUnit.MILLISECONDS)) {
            return client.calls.poll(call, isElection, Math.min(Calls.POLL, horizon()), until);
        }
        return client.calls.ask(call, until);
    }

    /** A waiter asks shortly before its limit, which tells a busy latch from an outage. It also wakes for the log. */
    private long horizon() {
        long now = Clock.now();
        long left = limit - now;
        long most = now < began + LONG_WAIT ? began + LONG_WAIT - now : LONG_WAIT;
        return Math.min(most, left > 1000 ? left - 500 : Math.max(left, 0) + 50);
    }

    void take(Json answer, long promised) throws InterruptedException {
        setback = null;
        switch (answer.text("state")) {
            case "ACQUIRE_STATE_HOLDING" -> {
                place.hold(parts(answer), promised);
                holds = true;
                advance(2);
            }
            case "ACQUIRE_STATE_QUEUED" -> {
                queued = answer;
                queuedAt = Clock.now();
                if (waiter == null) {
                    waiter = client.waiters.add(request, answer.number("sessionId"));
                }
            }
            case "ACQUIRE_STATE_BUSY" -> {
                forget();
                throw busy(queued == null ? answer : queued);
            }
            case "ACQUIRE_STATE_SKIPPED" -> {
                forget();
                throw skipped(answer.number("sinceLastTermMs"));
            }
            case "ACQUIRE_STATE_OUT" -> {
                inDoubt = true;
                // A withdrawn grant is reported as out, but keeps the latch until its release.
                close();
                pause("CAUSE_EVICTED".equals(answer.text("cause")) ? 2500 : 0);
                if (queued != null && Clock.now() >= limit && interval == 0) {
                    throw busy(queued);
                }
            }
            default -> throw malformed();
        }
    }

    private List<Grant.Part> parts(Json answer) {
        List<Json> grants = request.names().size() == 1 ? List.of(answer) : answer.children("grants");
        if (grants.size() != request.names().size()) {
            throw malformed();
        }
        List<Grant.Part> parts = new ArrayList<>();
        for (Json grant : grants) {
            String name = request.names().get(parts.size());
            parts.add(
                new Grant.Part(name, grant.number("fencingToken"), grant.number("term"), (int) grant.number("slot")));
        }
        return List.copyOf(parts);
    }

    /** Returns if the call goes on after this failure. A waiter keeps its place while its lease lives. */
    void outlast(LatchException failure) throws InterruptedException {
        client.threads.checkOpen();
        setback = failure;
        if (place != null) {
            place.lease.note(failure);
        }
        boolean isOut = failure.kind() == Kind.LOST || failure.is("unknown-session");
        boolean mayPass = failure.kind() == Kind.UNAVAILABLE && failure.retryAfter >= 0;
        boolean keepsPlace = waiter != null && !holds
            && (failure.kind() == Kind.REFUSED || failure.kind() == Kind.INVALID || failure.is("limit"));
        if (!isOut && !mayPass && !keepsPlace) {
            throw failure;
        }
        if (isOut) {
            inDoubt |= place != null;
            close();
        }
        pause(failure.retryAfter);
        if (Clock.now() >= end()) {
            boolean wasBusy =
                waiter != null && !holds && interval == 0 && queuedAt >= limit - 1000 && failure.is("timeout");
            throw wasBusy ? busy(queued) : new LatchException(Kind.UNAVAILABLE, failure.reason(), failure.getMessage());
        }
    }

    private void pause(long least) throws InterruptedException {
        long pause = Math.max(least, Math.min(100L * rounds++, 1000));
        client.threads.sleep(Math.min(pause, end() - Clock.now()));
    }

    private static LatchException malformed() {
        return new LatchException(Kind.UNAVAILABLE, "malformed", "the node's answer does not fit the request", 100);
    }

    private LatchException busy(Json answer) {
        return new LatchException(Kind.BUSY, "busy", request + " is busy: " + obstacle(answer));
    }

    private LatchException skipped(long since) {
        if (inDoubt && since <= Clock.now() - began) {
            return new LatchException(Kind.UNAVAILABLE, "outcome-unknown",
                "this call may have used up the interval of " + request);
        }
        return new LatchException(Kind.SKIPPED, "skipped", "a term of " + request + " began " + since + " ms ago",
            interval - since);
    }

    private String obstacle(Json answer) {
        String name = Json.quote(request.names().get((int) answer.number("waitsFor")));
        return name + answer.children("pauses").stream().findFirst()
            .map(pause -> " is paused by " + Json.quote(pause.text("by")) + ": " + Json.quote(pause.text("reason")))
            .orElse(" is held by " + Json.quote(answer.text("holder")));
    }

    private void logLongWait() {
        if (!logged && queued != null && limit == Clock.NEVER && Clock.now() >= began + LONG_WAIT) {
            logged = true;
            if (client.waiters.mayLog(request)) {
                client.threads.warn("a call has waited 10 s for " + request + ": "
                    + (setback == null ? obstacle(queued) : setback.getMessage()));
            }
        }
    }

    /** The cluster has said that nothing is left to release. */
    private void forget() {
        place.lease.forget(place);
        place = null;
        close();
    }

    @Override
    public void close() {
        if (place != null) {
            place.giveUp();
        }
        leaveWaiters();
        place = null;
        holds = false;
    }

    private void leaveWaiters() {
        Waiters.Waiter left = waiter;
        waiter = null;
        if (left != null) {
            client.waiters.remove(left);
        }
    }
}
