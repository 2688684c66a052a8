package latchd;

import java.util.EnumMap;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** Keeps a route for each kind of call, and moves them to the node that answers first. */
final class Routes {
    /** No lane waits for the connections of another. */
    enum Lane { RENEWAL, CALL, POLL }

    final Endpoints endpoints;
    final Threads threads;
    final Turns turns;
    private final Tls tls;
    private final String cluster;
    private final Map<Lane, Route> standing = new EnumMap<>(Lane.class);
    /** An unused route to each member. It saves the next comparison or failover a handshake. */
    private final Map<String, Route> spares = new HashMap<>();
    private volatile String address;
    private volatile long roundTrip;
    private volatile long noPollsUntil;
    private long nextTurn;

    Routes(List<String> listed, Tls tls, String cluster, Threads threads) {
        this.tls = tls;
        this.cluster = cluster;
        this.threads = threads;
        endpoints = new Endpoints(listed, threads);
        turns = Turns.of(listed);
        address = listed.get(ThreadLocalRandom.current().nextInt(listed.size()));
    }

    synchronized Route of(Lane lane) {
        Route route = standing.get(lane);
        if (route == null || route.context != tls.context()) {
            route = spareOrFresh(address);
            replace(lane, route);
        }
        return route;
    }

    Route fresh(String to) {
        return new Route(to, tls, cluster, threads);
    }

    /** Returns null if there is none. */
    synchronized Route takeSpare(String to) {
        retireSpares(spare -> spare.context != tls.context() || !spare.hasAnsweredWithin(2 * Cluster.PERIOD));
        return spares.remove(to);
    }

    Route spareOrFresh(String to) {
        return Optional.ofNullable(takeSpare(to)).orElseGet(() -> fresh(to));
    }

    /** Keeps a route as a spare, or retires it. A name or a balancer may lead the next connection elsewhere. */
    synchronized void putBack(Route route) {
        boolean isUseful = route.isIdle() && endpoints.isMember(route.address) && Endpoints.isNumeric(route.address);
        if (!isUseful || threads.isClosed() || spares.putIfAbsent(route.address, route) != null) {
            route.retire();
        }
    }

    private void retireSpares(Predicate<Route> isUseless) {
        spares.values().stream().filter(isUseless).toList().forEach(spare -> spares.remove(spare.address).retire());
    }

    synchronized void close() {
        dropAll();
        retireSpares(spare -> true);
    }

    /** A route with an open connection to spare, or null. At a full proxy, no other gets through. */
    synchronized Route idle() {
        return Stream.of(standing.get(Lane.RENEWAL), standing.get(Lane.CALL))
            .filter(route -> route != null && route.isIdle()).findFirst().orElse(null);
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

    /** Puts the new route that has won a race in the place of the overtaken one, unless another race was faster. */
    synchronized boolean adopt(Lane lane, Route overtaken, Route winner) {
        if (standing.get(lane) != overtaken) {
            return false;
        }
        if (lane == Lane.RENEWAL || !address.equals(winner.address)) {
            address = winner.address;
            dropAll();
        }
        retireSpares(spare -> spare.address.equals(winner.address));
        replace(lane, winner);
        return true;
    }

    /** Leaves a node that works for a better one. */
    synchronized void moveTo(String next) {
        if (!address.equals(next)) {
            Optional.ofNullable(standing.remove(Lane.CALL)).ifPresent(this::putBack);
            address = next;
            dropAll();
        }
    }

    private void dropAll() {
        List.of(Lane.values()).forEach(lane -> replace(lane, null));
    }

    synchronized void drop(Lane lane, Route failed) {
        if (standing.get(lane) == failed) {
            replace(lane, null);
        }
    }

    private void replace(Lane lane, Route route) {
        Route former = standing.put(lane, route);
        if (former != null && lane == Lane.POLL) {
            former.abort();
        } else if (former != null) {
            former.retire();
        }
        if (route != null && threads.isClosed()) {
            route.retire();
        }
    }

    /** Ends the long polls for a while, because they may have filled a proxy. */
    synchronized void makeRoom() {
        if (!isDirect() && (standing.get(Lane.POLL) != null || !mayPoll())) {
            noPollsUntil = Clock.now() + 10_000;
            replace(Lane.POLL, null);
        }
    }

    boolean mayPoll() {
        return Clock.now() >= noPollsUntil;
    }

    boolean isDirect() {
        return endpoints.isMember(address);
    }

    void measure(long millis) {
        roundTrip = Math.max(millis, roundTrip / 2);
    }

    long roundTrip() {
        return roundTrip;
    }

    /** The time after which an ordinary call is late. */
    long patience() {
        return Math.min(500 + 2 * roundTrip, 2000);
    }
}
