package latchd;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Predicate;

/** Keeps routes for each kind of call at the node that answers first, and a spare one to each member. */
final class Routes {
    /** No lane waits for the connections of another. */
    enum Lane { RENEWAL, CALL, POLL }

    final Endpoints endpoints;
    final Threads threads;
    final Turns turns;
    private final Tls tls;
    private final String cluster;
    /** The newest comes first. */
    private final Deque<Route> all = new ArrayDeque<>();
    private final int[] moves = new int[Lane.values().length];
    /** The open client, and its leases that still renew. */
    private final Set<Object> users = new HashSet<>();
    private volatile String address;
    private volatile long roundTrip;
    private volatile long noPollsUntil;
    private volatile long answeredAt = -Clock.NEVER;
    private long nextTurn;

    Routes(List<String> listed, Tls tls, String cluster, Threads threads) {
        this.tls = tls;
        this.cluster = cluster;
        this.threads = threads;
        endpoints = new Endpoints(listed, threads);
        turns = Turns.of(listed);
        address = listed.get(ThreadLocalRandom.current().nextInt(listed.size()));
    }

    /** A renewal takes any open connection to its member, because a handshake may take too long. */
    synchronized Route take(Lane lane, Route.Call call) {
        Route route = idle(call, one -> one.lane == lane)
            .or(() -> idle(call, one -> lane == Lane.RENEWAL && isDirect() && one.address.equals(address)))
            .orElseGet(() -> fresh(call, address));
        route.lane = lane;
        return route;
    }

    synchronized Optional<Route> idle(Route.Call call, Predicate<Route> fits) {
        Optional<Route> found =
            all.stream().filter(one -> one.isIdle() && one.context == tls.context() && fits.test(one)).findFirst();
        found.ifPresent(route -> route.owner = call);
        return found;
    }

    synchronized Route fresh(Route.Call call, String to) {
        all.push(new Route(to, tls, cluster, threads));
        all.peek().owner = call;
        return all.peek();
    }

    /**
     * Ends a try. An overtaken renewal stays on its open connection to a member, which its answer makes a spare. It
     * also stays on one that it has borrowed from the calls.
     * No other call closes the connection of the renewals, which may be the only one that works.
     */
    synchronized void putBack(Route route) {
        boolean stays =
            route.isRenewal ? endpoints.isMember(route.address) || route.lane == Lane.CALL : route.lane == Lane.RENEWAL;
        if (route.isBusy && !stays) {
            close(one -> one == route);
        }
        route.owner = null;
        if (route.lane != Lane.CALL || route.answeredAt < 0 || users.isEmpty()) {
            closeUnused();
        }
    }

    synchronized void setUser(Object user, boolean isUser) {
        if (isUser ? users.add(user) : users.remove(user)) {
            closeUnused();
        }
    }

    private void closeUnused() {
        long stale = Math.max(0, Clock.now() - 2 * Cluster.PERIOD);
        Set<String> spares = new HashSet<>();
        close(one -> one.owner == null && (users.isEmpty() || one.answeredAt < stale || one.context != tls.context()
            || one.lane == null && !(endpoints.isMember(one.address) && (one.isBusy || spares.add(one.address)))));
    }

    synchronized void close(Predicate<Route> isUseless) {
        for (Route route : all.stream().filter(isUseless).toList()) {
            all.remove(route);
            route.close();
        }
    }

    void refresh() {
        endpoints.refresh();
        tls.refresh(threads);
    }

    /** Lets one late call of a crowd look for a better route. The others follow it. */
    synchronized boolean takeTurn() {
        if (Clock.now() < nextTurn) {
            return false;
        }
        nextTurn = Clock.now() + 100;
        return true;
    }

    /** Moves a lane to the route that has won a race, unless it has moved since. No call takes that of the renewals. */
    synchronized void adopt(Lane lane, int knownMoves, Route winner) {
        if (moves(lane) == knownMoves && winner.lane != lane) {
            Lane next = winner.lane == Lane.RENEWAL ? Lane.RENEWAL : lane;
            winner.lane = null;
            boolean movesAll = lane == Lane.RENEWAL || !address.equals(winner.address);
            (movesAll ? List.of(Lane.values()) : List.of(lane)).forEach(this::leave);
            address = winner.address;
            winner.lane = next;
        }
    }

    /** The renewals have a route that works, so they no longer keep those on which other calls got no answer. */
    synchronized void giveUpLent() {
        all.stream().filter(one -> one.lane == Lane.RENEWAL && one.isLent && one.isBusy)
            .forEach(route -> route.lane = null);
    }

    /** Leaves a node that works for a better one. */
    synchronized void moveTo(String next) {
        if (!address.equals(next)) {
            all.stream().filter(Route::isIdle).forEach(route -> route.lane = null);
            address = next;
            List.of(Lane.values()).forEach(this::leave);
        }
    }

    /** The lane gets new routes. Long polls end, and other tries may still be answered. */
    synchronized void leave(Lane lane) {
        moves[lane.ordinal()]++;
        close(one -> one.lane == lane && (lane == Lane.POLL || lane == Lane.CALL && one.isIdle()));
        all.stream().filter(one -> one.lane == lane).forEach(route -> route.lane = null);
    }

    synchronized int moves(Lane lane) {
        return moves[lane.ordinal()];
    }

    synchronized long load(Lane lane) {
        return all.stream().filter(one -> one.lane == lane && one.isBusy).count();
    }

    /** Ends the long polls for a while, because they may have filled a proxy. */
    synchronized void makeRoom() {
        if (all.stream().anyMatch(one -> one.lane == Lane.POLL) || !mayPoll()) {
            noPollsUntil = Clock.now() + 10_000;
            leave(Lane.POLL);
        }
    }

    boolean mayPoll() {
        return Clock.now() >= noPollsUntil;
    }

    boolean isDirect() {
        return endpoints.isMember(address);
    }

    void measure(Route.Reply reply) {
        roundTrip = Math.max(Clock.now() - reply.sentAt(), roundTrip / 2);
        answeredAt = reply.route().lane == Lane.CALL ? Clock.now() : answeredAt;
    }

    boolean answersCalls() {
        return Clock.now() - answeredAt < patience();
    }

    long roundTrip() {
        return roundTrip;
    }

    /** The time after which an ordinary call is late. */
    long patience() {
        return Math.min(500 + 2 * roundTrip, 2000);
    }
}
