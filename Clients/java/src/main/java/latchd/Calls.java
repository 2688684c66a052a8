package latchd;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import latchd.Routes.Lane;

/** Sends the program's calls, a few at a time, so that a burst does not open a connection for each. */
final class Calls {
    /** The longest time for which a node holds an answer back. */
    static final long POLL = 4000;
    /** The time that a release gets once the client is closed. */
    static final long FAREWELL = 2000;
    private static final int WIDTH = 64;
    /** The long polls that elections and observers leave to locks, because they may wait for ever. */
    private static final int RESERVE = 64;

    private final Routes routes;
    private final Semaphore asking = new Semaphore(WIDTH, true);
    private final Semaphore releasing = new Semaphore(WIDTH, true);
    private final Semaphore polling = new Semaphore(256 + RESERVE);
    private final AtomicInteger sleepers = new AtomicInteger();
    private volatile long writeTime;

    Calls(Routes routes) {
        this.routes = routes;
    }

    Json ask(Route.Call call, long until) throws InterruptedException {
        return pass(asking, new Tries(routes, Lane.CALL, call), until).body();
    }

    /** Reads and renewals may be fast while the disks are slow, so the round trip does not show this time. */
    long writeTime() {
        return writeTime;
    }

    Route.Reply noteWrite(Route.Reply reply) {
        writeTime = Clock.now() - reply.sentAt();
        return reply;
    }

    /** Passes the other calls, and still works after the close. */
    void release(Route.Call call, long until) throws InterruptedException {
        noteWrite(pass(releasing, new Tries(routes, Lane.CALL, call) {
            private long openAt = Clock.now();

            @Override
            void checkWanted() {
                if (!routes.threads.isClosed()) {
                    openAt = Clock.now();
                } else if (Clock.now() > openAt + FAREWELL) {
                    super.checkWanted();
                }
            }
        }, until));
    }

    private Route.Reply pass(Semaphore gate, Tries tries, long until) throws InterruptedException {
        int share = routes.isDirect() ? 1 : WIDTH / 8;
        if (!gate.tryAcquire(share, until - Clock.now(), TimeUnit.MILLISECONDS)) {
            throw LatchException.silence("the cluster");
        }
        try {
            return tries.run(until);
        } finally {
            gate.release(share);
        }
    }

    /**
     * Waits at most {@code millis} for news. A long poll needs a connection, so only some callers get one. The others,
     * and those whose poll fails, pause and then ask for an answer at once.
     */
    Json poll(Route.Call call, boolean isStandby, long millis, long until) throws InterruptedException {
        routes.threads.checkOpen();
        long began = Clock.now();
        int share = routes.isDirect() ? 1 : 20;
        if (routes.mayPoll() && (!isStandby || polling.availablePermits() > RESERVE) && polling.tryAcquire(share)) {
            try {
                Json news = pollOnce(call, millis, Math.min(until, began + millis + 2 * routes.patience()));
                if (news != null) {
                    return news;
                }
            } finally {
                polling.release(share);
            }
        }
        try {
            routes.threads.sleep(began + Math.min(millis, 200 + 5L * sleepers.incrementAndGet()) - Clock.now());
        } finally {
            sleepers.decrementAndGet();
        }
        return ask(withPoll(call, 0), until);
    }

    /**
     * Waits for news of a lease. Its renewals usually find another node first, so this call outlasts a stall. It races
     * only after some failures. Otherwise each failover would cost twice the handshakes.
     *
     * @return null in place of a race if a renewal is late, because its answer has the news too
     */
    Json watch(Route.Call call, long timeout, BooleanSupplier isRenewalLate) throws InterruptedException {
        for (int failures = 0; failures < 3 && routes.mayPoll(); failures++) {
            Json news = pollOnce(call, POLL, Clock.now() + 3 * POLL);
            if (news != null) {
                return news;
            }
            routes.threads.sleep(500);
        }
        // At a balancer, only a new connection leaves a node that keeps failing.
        routes.leave(Lane.POLL);
        routes.threads.sleep(routes.mayPoll() ? 0 : 1000);
        routes.threads.checkOpen();
        return isRenewalLate.getAsBoolean() ? null : ask(withPoll(call, 0), Clock.now() + timeout);
    }

    private static Route.Call withPoll(Route.Call call, long millis) {
        return new Route.Call(call.method(), new Json(call.body().fields().deepCopy()).put("pollMs", millis),
            call.identity());
    }

    /** Returns null if the poll brings no answer, and throws a final refusal. */
    private Json pollOnce(Route.Call call, long millis, long until) throws InterruptedException {
        BlockingQueue<Route.Reply> replies = new LinkedBlockingQueue<>();
        Route route = routes.take(Lane.POLL, call);
        try {
            routes.threads.checkOpen();
            route.start(withPoll(call, millis), replies::add);
            Route.Reply reply = replies.poll(until - Clock.now(), TimeUnit.MILLISECONDS);
            if (reply == null) {
                routes.leave(Lane.POLL);
                return null;
            } else if (reply.failure() != null && reply.failure().retryAfter < 0) {
                throw reply.failure().here();
            }
            return reply.body();
        } finally {
            routes.putBack(route);
        }
    }
}
