package latchd;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import latchd.LatchException.Kind;
import latchd.Routes.Lane;

/** The lease that all participants with one TTL share. Its monitor guards its own state and that of its places. */
final class Lease {
    private static final long IDLE = 30_000;
    private static final int MOST_CLAIMS = 1000;
    private static final String CLOSED = "the client is closed";

    final LatchClient client;
    final long ttl;
    final CompletableFuture<Void> granted = new CompletableFuture<>();
    final Changes progress = new Changes();
    /** The requests that may be in the cluster. */
    final Set<Place> places = new HashSet<>();
    private final Semaphore renewNow = new Semaphore(0);
    private volatile long id;
    private volatile String identity;
    private volatile String ticket = "";
    private volatile long deadline;
    /** How often the cluster has reported a loss or a drain. */
    volatile long changes;
    private volatile LatchException end;
    /** Belongs to the thread that renews. It is null until the lease is granted. */
    Race race;
    private boolean closing;
    private long nextRequest = 1;
    private long usedAt = Clock.now();

    Lease(LatchClient client, long ttl) {
        this.client = client;
        this.ttl = ttl;
    }

    Route.Call call(String method, Json body) {
        return new Route.Call(method, body.put("leaseId", id), identity);
    }

    long id() {
        return id;
    }

    String identity() {
        return identity;
    }

    long deadline() {
        return deadline;
    }

    boolean isOver() {
        return end != null;
    }

    /** Whether the cluster may still keep something under this lease. */
    boolean needsReleases() {
        return !isOver() || Clock.now() < deadline;
    }

    void checkAlive() {
        client.threads.checkOpen();
        checkNotOver();
    }

    private void checkNotOver() {
        if (isOver()) {
            throw end.here();
        }
    }

    synchronized Place enter(Request request) {
        checkAlive();
        Place place = new Place(this, nextRequest, request);
        nextRequest += request.names().size();
        places.add(place);
        return place;
    }

    synchronized void forget(Place place) {
        places.remove(place);
        usedAt = Clock.now();
        if (closing) {
            endIfUnused();
            progress.announce();
        }
    }

    void renewSoon() {
        renewNow.release();
    }

    void start() {
        start(this::run);
    }

    /** A lease needs all its threads. If an Error ends one, as at a limit of threads, a new lease must follow. */
    private void start(Threads.Task task) {
        Threads.Task ending = this::completeEnd;
        client.threads.start(() -> {
            try {
                task.run();
            } finally {
                Threads.outlastFullHeap(ending);
            }
        });
    }

    /** A full heap may have cut the end short, and no tick follows. */
    private synchronized void completeEnd() {
        end("failed", "a thread of the lease has failed");
        granted.completeExceptionally(end);
        endPlaces();
        for (Place place : places) {
            place.lost.startActions();
        }
    }

    /** This has no lambda, for the reason given at {@link Threads#outlastFullHeap}. */
    private void endPlaces() {
        // All work hears of its loss first, because a release may find no thread.
        for (Place place : places) {
            place.endWithLease(end.reason(), end.getMessage());
        }
        for (Place place : List.copyOf(places)) {
            place.giveUpIfUnused();
        }
    }

    /** Gets the lease, and renews it until it is over. */
    private void run() throws InterruptedException {
        try {
            long until = Clock.now() + client.timeout;
            identity = client.cluster.identity(until);
            Route.Reply reply =
                new Renewal(new Route.Call("GrantLease", new Json().put("ttlMs", ttl), identity), 0).run(until);
            open(client.calls.noteWrite(reply));
        } catch (RuntimeException failure) {
            end("ended", "no lease was granted");
            granted.completeExceptionally(failure);
            return;
        }
        granted.complete(null);
        start(() -> Threads.outlastFullHeap(this::guard));
        start(() -> Threads.outlastFullHeap(this::watch));
        try {
            client.routes.setUser(this, true);
            Threads.outlastFullHeap(this::keepAlive);
        } finally {
            client.routes.setUser(this, false);
        }
    }

    synchronized void open(Route.Reply reply) {
        id = reply.body().number("leaseId");
        deadline = promise(reply);
        race = new Race(ttl, reply.sentAt());
        if (!isOver()) {
            ticket = reply.body().text("ticket");
            Tickets.register(ticket);
        }
    }

    private void keepAlive() throws InterruptedException {
        while (!isOver()) {
            // A grant that the last renewal did not name has an older promise. A short one must not cause a flood.
            double lead = Math.min(deadline - earliestDeadline(), race.period() * 7 / 8);
            long pause = (long) (race.due() - lead) - Clock.now();
            if (pause <= 0 || renewNow.tryAcquire(Math.min(pause, step()), TimeUnit.MILLISECONDS)) {
                renewNow.drainPermits();
                renew();
            }
        }
    }

    /** The longest sleep. A timer does not count a suspension, and a new grant wakes no thread. */
    private long step() {
        return Math.min(ttl / 20 + 1, 250);
    }

    /** A promise counts from the sending. */
    private static long promise(Route.Reply reply) {
        return reply.sentAt() + reply.body().number("validForMs");
    }

    synchronized List<Place> claims() {
        return places.stream().filter(Place::isClaimed).toList();
    }

    private synchronized long earliestDeadline() {
        return claims().stream().filter(Place::hasBegun).mapToLong(Place::deadline).reduce(deadline, Math::min);
    }

    /** Aims the tries at the first grant to end, and returns its deadline. */
    synchronized long aim() {
        long due = earliestDeadline();
        race.aim(deadline - due);
        return due;
    }

    private void renew() throws InterruptedException {
        List<Place> all = claims();
        try {
            for (int first = 0; first == 0 || first < all.size(); first += MOST_CLAIMS) {
                List<Place> named = all.subList(first, Math.min(all.size(), first + MOST_CLAIMS));
                Route.Call call = call("Renew", new Json().put("grants", named.stream().map(Place::claim).toList()));
                new Renewal(call, aim()).renew(named);
            }
        } catch (LatchException failure) {
            note(failure);
            awaitEnd(Clock.now() + Math.min(ttl / 10, 1000));
            renewSoon();
        }
    }

    synchronized void confirm(List<Place> named, Route.Reply reply) {
        List<Json> verdicts = reply.body().children("grants");
        if (verdicts.size() != named.size() || !reply.body().has("validForMs")) {
            throw new LatchException(Kind.UNAVAILABLE, "malformed", "the answer to a renewal is incomplete");
        }
        for (int index = 0; index < named.size(); index++) {
            named.get(index).judge(verdicts.get(index), promise(reply));
        }
        deadline = Math.max(deadline, promise(reply));
        if (reply.body().has("identity")) {
            identity = reply.body().text("identity");
        }
        progress.announce();
    }

    /** Ends the lease if a failure says that it is over. */
    void note(LatchException failure) {
        if (failure.is("unknown-session")) {
            end("ended", "the cluster has ended the lease");
            Tickets.end(ticket);
        }
    }

    /** Hears of losses and drains before the next renewal would. */
    private void watch() throws InterruptedException {
        String version = "";
        while (!isOver()) {
            try {
                Route.Call call = call("PollLease", new Json().put("version", version));
                Json news = client.calls.watch(call, client.timeout, () -> deadline - Clock.now() < ttl * 2 / 3);
                if (news == null) {
                    continue;
                }
                version = news.text("version");
                if (news.flag("changed")) {
                    changes++;
                    renewSoon();
                }
            } catch (LatchException failure) {
                note(failure);
                awaitEnd(Clock.now() + 1000);
            }
        }
    }

    private synchronized void guard() throws InterruptedException {
        while (!isOver()) {
            wait(Math.max(1, tick(Clock.now()) - Clock.now()));
        }
    }

    /** Gives the signals that depend on the clock, and returns the time of the next look. */
    synchronized long tick(long now) {
        long next = now + step();
        for (Place place : List.copyOf(places)) {
            next = Math.min(next, place.tick(now));
        }
        if (places.isEmpty() && now > usedAt + IDLE) {
            end("ended", "the lease was idle");
        }
        endIfUnused();
        return next;
    }

    /** Ends all grants and waits. The renewals go on until the blocks and elections have ended their work. */
    synchronized void close() {
        closing = true;
        List.copyOf(places).forEach(place -> place.close(CLOSED));
        endIfUnused();
    }

    private void endIfUnused() {
        if (closing && places.stream().noneMatch(Place::isAtWork)) {
            end("closed", CLOSED);
        }
    }

    void awaitEnd(long until) throws InterruptedException {
        progress.await(this::isOver, 1000, until);
    }

    /** Ends all grants and waits. The latches of running work stay held until it ends, or the lease runs out. */
    synchronized void end(String reason, String text) {
        if (!isOver()) {
            end = new LatchException(Kind.LOST, reason, text);
            try {
                endPlaces();
            } finally {
                renewSoon();
                notifyAll();
                progress.announce();
                Tickets.expire(ticket, ttl);
            }
        }
        if ("ended".equals(reason)) {
            deadline = 0;
        }
    }

    /** Names the latches of a closed lease that are not free by this time. */
    void warnOfKept(long until) throws InterruptedException {
        progress.await(this::hasLeft, 50, until);
        synchronized (this) {
            places.forEach(Place::warnIfKept);
        }
    }

    /** Waits for the releases of a closed lease, and revokes it unless work may still run under it. */
    void leave(long until) throws InterruptedException {
        progress.await(this::hasLeft, 50, until);
        if (deadline == 0 || isInUse()) {
            return;
        }
        try {
            client.calls.release(call("RevokeLease", new Json()), until);
            deadline = 0;
            Tickets.end(ticket);
        } catch (LatchException failure) {
            note(failure);
        }
    }

    private synchronized boolean hasLeft() {
        return !isInUse() || places.stream().noneMatch(Place::isLeaving);
    }

    private synchronized boolean isInUse() {
        return places.stream().anyMatch(Place::hasBegun);
    }

    /** A renewal, or the request for the lease. */
    private final class Renewal extends Tries {
        private final long due;
        private int turns;
        private boolean hasJumped;
        /** The grants that wait for the first answer, or null. */
        private volatile List<Place> named;

        Renewal(Route.Call call, long due) {
            super(client.routes, Lane.RENEWAL, call, race);
            this.due = due;
        }

        void renew(List<Place> grants) throws InterruptedException {
            named = grants;
            try {
                confirmOnce(run(Clock.now() + 30_000));
            } finally {
                named = null;
            }
        }

        /** An answer counts at once. In a starved JVM, the racing thread may need seconds to start or end a try. */
        @Override
        void deliver(Route.Reply reply) {
            synchronized (Lease.this) {
                super.deliver(reply);
                try {
                    confirmOnce(reply);
                } catch (LatchException malformed) {
                    // The racing thread meets it too.
                }
            }
        }

        private void confirmOnce(Route.Reply reply) {
            synchronized (Lease.this) {
                List<Place> grants = named;
                if (grants != null && reply.failure() == null) {
                    confirm(grants, reply);
                    named = null;
                }
            }
        }

        @Override
        long gap(int number) {
            return Math.min(super.gap(number), 2000);
        }

        /** In the last quarter of the TTL, one try needs no turn. */
        @Override
        boolean mayDial() {
            long now = Clock.now();
            if (client.routes.turns.take(turns, now)) {
                turns++;
                return true;
            }
            boolean jumps = !hasJumped && now > due - ttl / 4;
            hasJumped |= jumps;
            return jumps;
        }

        @Override
        void checkWanted() {
            checkNotOver();
        }

        @Override
        boolean isHopeless(Route.Reply failed) {
            if (failed.failure().is("other-cluster")) {
                client.cluster.survey(false);
            }
            return false;
        }
    }
}
