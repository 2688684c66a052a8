package latchd;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import latchd.LatchException.Kind;
import latchd.Routes.Lane;

/**
 * One call with all its tries. A dead node looks like a slow one, so a late try gets further ones beside it, on other
 * connections. The first answer wins. See Docs/Internals/Decisions/0020-racing-renewals.md.
 */
class Tries {
    private final Routes routes;
    private final Lane lane;
    private final Route.Call call;
    private final BlockingQueue<Route.Reply> replies = new LinkedBlockingQueue<>();
    /** The number of each unanswered try. Two routes may share one. */
    private final Map<Route, Integer> open = new HashMap<>();
    /** The members that have answered with a passing refusal, as in an election. */
    private final Set<String> refused = new HashSet<>();
    /** Times the tries of a renewal. It is null for other calls. */
    private final Race race;
    private int moves = -1;
    private int tries;
    private int standingTry;
    private String address;
    private long nextTry;
    private int failures;
    /** The next open connection that is free gets a try. */
    private boolean wantsOpenRoute;
    private LatchException telling;

    Tries(Routes routes, Lane lane, Route.Call call) {
        this(routes, lane, call, null);
    }

    Tries(Routes routes, Lane lane, Route.Call call, Race race) {
        this.race = race;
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

    /** Whether a handshake of this call waits at its gate. A further one would only wait behind it. */
    final boolean isQueued() {
        return open.keySet().stream().anyMatch(Route::isQueued);
    }

    /** Throws if the answer is no longer needed. */
    void checkWanted() {
        routes.threads.checkOpen();
    }

    /** Sees each failure that may be repeated, and says whether to give up. */
    boolean isHopeless(Route.Reply failed) {
        return false;
    }

    /** Runs in the thread that has read the reply. */
    void deliver(Route.Reply reply) {
        replies.add(reply);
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
                    routes.measure(reply);
                    tellRace(rules -> rules.confirmed(open.get(reply.route()), reply.sentAt(), Clock.now()));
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
            open.keySet().forEach(routes::putBack);
            tellRace(Race::end);
        }
    }

    private void tellRace(Consumer<Race> event) {
        if (race != null) {
            event.accept(race);
            nextTry = (long) race.due();
        }
    }

    private void tryIfDue() {
        if (moves != routes.moves(lane)) {
            moves = routes.moves(lane);
            Route standing = routes.take(lane, call);
            address = standing.address;
            start(List.of(standing));
            standingTry = tries;
        } else if (Clock.now() >= nextTry && Clock.now() >= nextTry + allowance()
            && (lane == Lane.RENEWAL || !isQueued() && routes.takeTurn())) {
            start(elsewhere());
        } else if (wantsOpenRoute) {
            routes.idle(call, one -> one.lane != null).ifPresent(route -> {
                wantsOpenRoute = false;
                start(List.of(route));
            });
        }
    }

    /** A node that answers other calls is only busy. A lone try would overtake it, and the whole crowd would move. */
    private boolean isOnlyBusy() {
        return lane == Lane.CALL && failures == 0 && routes.answersCalls();
    }

    /** The further time that a try gets in a crowd. At a balancer, the others' answers say nothing about its node. */
    private long allowance() {
        if (lane != Lane.CALL || failures > 0) {
            return 0;
        }
        return isOnlyBusy() && routes.isDirect() ? 3000 : Math.min(25L * routes.load(lane), 1500);
    }

    /** Open connections come first, because a JVM that lacks processor time finishes no handshake in time. */
    private List<Route> elsewhere() {
        List<Route> chosen = new ArrayList<>();
        if (lane == Lane.RENEWAL) {
            routes.idle(call, one -> isSpare(one) && !refused.contains(one.address)).ifPresent(chosen::add);
        }
        // A firewall may have forgotten all old connections, so a new one goes beside a spare after two silent tries.
        if (!chosen.isEmpty() && open.size() < 2) {
            return chosen;
        }
        String next = routes.endpoints.after(address);
        Optional<Route> again = routes.idle(call, one ->
            one.address.equals(next) && refused.contains(next) && (one.lane == null || one.lane == lane));
        if (again.isPresent() || open.isEmpty() || mayDial()) {
            chosen.add(again.orElseGet(() -> routes.fresh(call, next)));
            address = next;
            routes.refresh();
        }
        if (lane == Lane.RENEWAL && again.isEmpty()) {
            routes.idle(call, one -> isSpare(one) && refused.contains(one.address)).ifPresent(chosen::add);
        }
        // At a full proxy, only an open connection gets through.
        if (tries % 3 == 2 && !routes.isDirect()) {
            routes.makeRoom();
            routes.idle(call, one -> one.lane != null).ifPresentOrElse(chosen::add, () -> wantsOpenRoute = true);
        }
        return chosen;
    }

    private boolean isSpare(Route route) {
        return routes.endpoints.isMember(route.address)
            && open.keySet().stream().noneMatch(silent -> silent.address.equals(route.address));
    }

    private void start(List<Route> chosen) {
        if (!chosen.isEmpty()) {
            nextTry = Clock.now() + gap(++tries);
            tellRace(rules -> rules.sent(tries, Clock.now()));
            chosen.forEach(route -> open.put(route, tries));
            chosen.forEach(route -> route.isLent = lane != Lane.RENEWAL);
            chosen.forEach(route -> route.start(call, this::deliver));
        }
    }

    private void follow(Route winner) {
        if (open.get(winner) > standingTry && !isOnlyBusy()) {
            // The win of a spare does not show that handshakes help.
            if (winner.isNew) {
                routes.turns.won();
            }
            routes.adopt(lane, moves, winner);
        } else if (lane == Lane.RENEWAL) {
            routes.giveUpLent();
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
        if (isMember && failure.kind() == Kind.UNAVAILABLE && !failure.is("unreachable")) {
            refused.add(reply.route().address);
        } else if (isMember) {
            routes.close(one -> one == reply.route() || one.isIdle() && one.address.equals(reply.route().address));
        }
        int number = open.remove(reply.route());
        routes.putBack(reply.route());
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
        tellRace(rules -> {
            if (!open.containsValue(number)) {
                rules.failed(number);
            }
        });
    }
}
