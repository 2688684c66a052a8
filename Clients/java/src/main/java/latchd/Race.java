package latchd;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import latchd.LatchException.Kind;
import latchd.Routes.Lane;

/**
 * One call with all its tries. A dead node looks like a slow one, so a late try gets further ones beside it, on other
 * connections. The first answer wins. See Docs/Internals/Decisions/0020-racing-renewals.md.
 */
class Race {
    private final Routes routes;
    private final Lane lane;
    private final Route.Call call;
    private final BlockingQueue<Route.Reply> replies = new LinkedBlockingQueue<>();
    private final List<Future<?>> tries = new ArrayList<>();
    private final Set<Route> opened = new HashSet<>();
    private Route standing;
    private String address;
    private long nextTry;
    private int failures;
    private LatchException telling;

    Race(Routes routes, Lane lane, Route.Call call) {
        this.routes = routes;
        this.lane = lane;
        this.call = call;
    }

    /** The time between the try with this number and the next one. */
    long gap(int number) {
        return routes.patience() * Math.max(4, number) / 4;
    }

    /** Whether a try may open a connection now, although another one may still be answered. */
    boolean mayDial() {
        return true;
    }

    /** Throws if the answer is no longer needed. */
    void checkWanted() {
        routes.threads.checkOpen();
    }

    /** Sees each failure that may be repeated, and says whether to give up. */
    boolean isHopeless(Route.Reply failed) {
        return false;
    }

    /** Returns the first answer. Throws a final refusal, or UNAVAILABLE at the end of the time. */
    final Route.Reply run(long until) throws InterruptedException {
        try {
            while (Clock.now() < until || !replies.isEmpty()) {
                checkWanted();
                if (replies.isEmpty()) {
                    tryIfDue();
                }
                long now = Clock.now();
                long pause = Math.min(until - now, nextTry > now ? Math.min(nextTry - now, 100) : 100);
                Route.Reply reply = replies.poll(pause, TimeUnit.MILLISECONDS);
                if (reply != null && reply.failure() == null) {
                    routes.measure(Clock.now() - reply.sentAt());
                    follow(reply.route());
                    return reply;
                } else if (reply != null) {
                    note(reply);
                }
            }
            throw telling == null ? LatchException.silence(String.join(", ", routes.endpoints.all(2)))
                : new LatchException(Kind.UNAVAILABLE, telling.reason(),
                    "no node decided in time: " + telling.getMessage(), 0);
        } finally {
            tries.forEach(task -> task.cancel(true));
            opened.forEach(Route::retire);
        }
    }

    private void tryIfDue() {
        Route current = routes.of(lane);
        if (current != standing) {
            standing = current;
            address = current.address;
            start(current);
        } else if (Clock.now() >= nextTry + allowance() && (lane == Lane.RENEWAL || routes.takeTurn())) {
            tryElsewhere();
        }
    }

    /** A route that answers other calls is only busy. A lone try would overtake it, and the whole crowd would move. */
    private boolean isOnlyBusy() {
        return lane == Lane.CALL && failures == 0 && standing.hasAnsweredWithin(routes.patience());
    }

    /** The further time that a try gets in a crowd. At a balancer, the others' answers say nothing about its node. */
    private long allowance() {
        if (lane != Lane.CALL || failures > 0) {
            return 0;
        }
        return isOnlyBusy() && routes.isDirect() ? 3000 : Math.min(25L * standing.load(), 1500);
    }

    private void tryElsewhere() {
        if (tries.size() % 3 == 2) {
            routes.makeRoom();
            Route idle = routes.idle();
            if (idle != null) {
                start(idle);
                nextTry = Math.min(nextTry, Clock.now() + 100);
                return;
            }
        }
        String next = routes.endpoints.after(address);
        int silent = tries.size() - failures;
        // A firewall may have forgotten all old connections, so no spare follows two silent tries.
        Route route = opened.stream().filter(known -> known.address.equals(next) && known.isIdle()).findFirst()
            .orElseGet(() -> silent < 2 ? routes.takeSpare(next) : null);
        if (route == null && (silent == 0 || mayDial())) {
            route = routes.fresh(next);
        }
        if (route != null) {
            routes.refresh();
            address = next;
            opened.add(route);
            start(route);
        }
    }

    private void start(Route route) {
        tries.add(route.start(call, replies::add));
        nextTry = Clock.now() + gap(tries.size());
    }

    private void follow(Route winner) {
        if (winner == standing || isOnlyBusy()) {
            return;
        }
        routes.turns.won();
        if (opened.contains(winner) && routes.adopt(lane, standing, winner)) {
            opened.remove(winner);
        } else if (lane == Lane.CALL) {
            routes.drop(lane, standing);
        }
    }

    private void note(Route.Reply reply) {
        LatchException failure = reply.failure();
        if (failure.retryAfter < 0) {
            follow(reply.route());
            throw failure.here();
        }
        // A member that has answered keeps its connection. At a balancer, only a new one may reach another node.
        boolean isMember = routes.endpoints.isMember(reply.route().address);
        boolean stays = isMember && failure.kind() == Kind.UNAVAILABLE && !failure.is("unreachable");
        if (!stays && opened.remove(reply.route())) {
            reply.route().retire();
        }
        if (telling == null || !failure.is("unreachable")) {
            telling = failure;
        }
        if (isHopeless(reply)) {
            throw telling.here();
        }
        // In an election all nodes refuse at once, and at a balancer each refusal costs a handshake.
        long least = Math.max(failure.retryAfter, isMember || !failure.is("no-leader") ? 0 : 250);
        long pause = Math.max(least, 5L << Math.min(++failures, isMember ? 6 : 8));
        nextTry = Math.min(nextTry, Clock.now() + pause);
    }
}
