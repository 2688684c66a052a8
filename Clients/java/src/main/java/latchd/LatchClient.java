package latchd;

import java.io.Closeable;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;
import latchd.LatchException.Kind;

/**
 * Takes latches of a latchd cluster. One client serves all threads of a program, and its calls exclude each other as
 * those of two programs do. It connects at the first call. A call that fails throws a {@link LatchException}.
 */
public final class LatchClient implements Closeable {
    /** Work under a latch. */
    @FunctionalInterface
    public interface Work<T, E extends Exception> {
        T run(Grant grant) throws E, InterruptedException;
    }

    /** Work under a latch, without a result. */
    @FunctionalInterface
    public interface Task<E extends Exception> {
        void run(Grant grant) throws E;
    }

    /** The endpoints of the nodes that tests of this JVM have started. */
    static final List<String> TEST_NODES = new CopyOnWriteArrayList<>();

    final Threads threads = new Threads();
    final Waiters waiters = new Waiters();
    final long timeout;
    final Routes routes;
    final Calls calls;
    final Cluster cluster;
    private final boolean usesEnvironment;
    private final String testNode;
    private final Map<Long, Lease> leases = new HashMap<>();

    private LatchClient(Builder settings) {
        String endpoints = settings.endpoints;
        List<String> testNodes = List.copyOf(TEST_NODES);
        if (endpoints == null && testNodes.size() == 1) {
            endpoints = testNodes.get(0);
        }
        usesEnvironment = endpoints == null;
        testNode = !usesEnvironment && testNodes.contains(endpoints) ? endpoints : null;
        Path folder = testNode != null ? null : settings.tls;
        List<String> listed =
            Endpoints.find(usesEnvironment ? variable("LATCHCTL_ENDPOINTS").orElse(null) : endpoints, folder);
        timeout = settings.timeout;
        routes = new Routes(listed, new Tls(folder), settings.cluster, threads);
        routes.setUser(this, true);
        calls = new Calls(routes);
        cluster = new Cluster(this);
    }

    /** Makes a client with the settings of latchctl: LATCHCTL_ENDPOINTS and LATCHCTL_TLS. */
    public static LatchClient create() {
        return builder().build();
    }

    public static Builder builder() {
        return new Builder();
    }

    private static Optional<String> variable(String name) {
        return Optional.ofNullable(System.getenv(name)).filter(value -> !value.isEmpty());
    }

    public Grant acquire(String name) throws InterruptedException {
        return acquire(name, Options.defaults());
    }

    /**
     * Waits for the latch. A waiter keeps its place through an outage, and leaves the queue at an interrupt. Prefer
     * {@link #runWithLatch}, which sees when and how the work ends.
     */
    public Grant acquire(String name, Options options) throws InterruptedException {
        try (Acquisition acquisition = new Acquisition(this, Request.of(name, options), options.wait)) {
            return acquisition.run();
        }
    }

    public Optional<Grant> tryAcquire(String name) throws InterruptedException {
        return tryAcquire(name, Options.defaults());
    }

    /**
     * Is empty if the latch is busy or the call is skipped. It waits only with {@link Options#waitAtMost}. An outage
     * throws.
     */
    public Optional<Grant> tryAcquire(String name, Options options) throws InterruptedException {
        try {
            return Optional.of(
                acquire(name, options.wait == Clock.NEVER ? options.waitAtMost(Duration.ZERO) : options));
        } catch (LatchException failure) {
            if (failure.kind() == Kind.BUSY || failure.kind() == Kind.SKIPPED) {
                return Optional.empty();
            }
            throw failure;
        }
    }

    public <T, E extends Exception> T withLatch(String name, Work<T, E> work) throws E, InterruptedException {
        return withLatch(name, Options.defaults(), work);
    }

    /**
     * Waits for the latch, and runs the work in this thread. The latch is renewed until the work has ended, also after
     * {@link #close}. Work that throws, or returns in an interrupted thread, is no success. If the grant was lost
     * meanwhile, the call throws.
     */
    public <T, E extends Exception> T withLatch(String name, Options options, Work<T, E> work)
        throws E, InterruptedException {
        return acquire(name, options).enclose(work);
    }

    public <E extends Exception> void runWithLatch(String name, Task<E> task) throws E, InterruptedException {
        runWithLatch(name, Options.defaults(), task);
    }

    /** Like {@link #withLatch(String, Options, Work)}, for work without a result. */
    public <E extends Exception> void runWithLatch(String name, Options options, Task<E> task)
        throws E, InterruptedException {
        withLatch(name, options, asWork(task));
    }

    public <E extends Exception> boolean tryWithLatch(String name, Task<E> task) throws E, InterruptedException {
        return tryWithLatch(name, Options.defaults(), task);
    }

    /** Like {@link #runWithLatch}, but returns false where {@link #tryAcquire(String, Options)} is empty. */
    public <E extends Exception> boolean tryWithLatch(String name, Options options, Task<E> task)
        throws E, InterruptedException {
        Work<Boolean, E> work = asWork(task);
        Optional<Grant> grant = tryAcquire(name, options);
        return grant.isPresent() && grant.get().enclose(work);
    }

    private static <E extends Exception> Work<Boolean, E> asWork(Task<E> task) {
        return grant -> {
            task.run(grant);
            return true;
        };
    }

    public LatchLock newLock(String name) {
        return newLock(name, Options.defaults());
    }

    /** Makes a lock, and does not take it yet. */
    public LatchLock newLock(String name, Options options) {
        return new LatchLock(this, Options.name("name", name), options);
    }

    public LatchState get(String name) throws InterruptedException {
        return get(name, Options.defaults());
    }

    /** Reads a latch. Of the options, only the namespace counts. */
    public LatchState get(String name, Options options) throws InterruptedException {
        return LatchState.of(read(Request.of(name, options), "").child("state"));
    }

    /** Shows the state now and after changes, in this thread, while the observer returns true. It outlasts outages. */
    public void observe(String name, Options options, Predicate<LatchState> observer) throws InterruptedException {
        Request request = Request.of(name, options);
        Json news = read(request, "");
        while (observer.test(LatchState.of(news.child("state")))) {
            news = awaitChange(request, news.text("version"));
        }
    }

    private Json awaitChange(Request request, String version) throws InterruptedException {
        while (true) {
            try {
                Json news = read(request, version);
                if (news.flag("changed")) {
                    return news;
                }
            } catch (LatchException failure) {
                if (failure.kind() != Kind.UNAVAILABLE) {
                    throw failure;
                } else if (waiters.mayLog(request)) {
                    threads.warn("the observer of " + request + " waits: " + failure.getMessage());
                }
                threads.sleep(200);
            }
        }
    }

    private Json read(Request request, String version) throws InterruptedException {
        checkUsable();
        long until = Clock.now() + timeout;
        Json body = new Json().put("latch", request.latch(request.names().get(0))).put("version", version);
        Route.Call call = new Route.Call("PollLatch", body, cluster.identity(until));
        return version.isEmpty() ? calls.ask(call, until) : calls.poll(call, true, Calls.POLL, until + Calls.POLL);
    }

    void checkUsable() {
        if (usesEnvironment && !TEST_NODES.isEmpty()) {
            throw new IllegalStateException(
                "this client would use a real cluster in a test: give it LatchdExtension.endpoint()");
        } else if (testNode != null && !TEST_NODES.contains(testNode) && !threads.isClosed()) {
            throw new LatchException(Kind.UNAVAILABLE, "unreachable",
                "the node of this client has ended with an earlier test: register LatchdExtension.shared()");
        }
    }

    Lease lease(long ttl) {
        synchronized (leases) {
            threads.checkOpen();
            Lease lease = leases.get(ttl);
            if (lease == null || lease.isOver()) {
                leases.values().removeIf(Lease::isOver);
                lease = new Lease(this, ttl);
                lease.start();
                leases.put(ttl, lease);
            }
            return lease;
        }
    }

    private List<Lease> leases() {
        synchronized (leases) {
            return List.copyOf(leases.values());
        }
    }

    void endLeases(String reason, String text) {
        leases().forEach(lease -> lease.end(reason, text));
    }

    /**
     * Ends all calls, grants and elections, within three seconds. It takes no latch from running work. That of a block
     * or an election is renewed until the work has ended. Any other stays held until its grant is closed or the TTL has
     * passed.
     */
    @Override
    public void close() {
        close(Clock.now() + Calls.FAREWELL);
    }

    /**
     * Closes the client, and waits until the blocks and elections of other threads have released. Call it in a shutdown
     * hook, so that the next holder need not wait for the TTL. The close ends all grants, so a running block counts as
     * a failure even if it ends well.
     *
     * <p>A hook waits for a thread outside blocks and listeners at most for the client's timeout plus 10 s. So it does
     * for a listener after {@link System#exit}. A thread that has asked for its leadership more than once gets 40 s
     * more. The latch is then not released, because the work runs until the halt.
     */
    public void closeAndWait() {
        close(Clock.NEVER);
    }

    private void close(long until) {
        threads.close();
        routes.leave(Routes.Lane.POLL);
        List<Lease> last = leases();
        last.forEach(Lease::close);
        long warnAt = Math.min(until, Clock.now() + Calls.FAREWELL);
        Threads.uninterruptibly(() -> {
            for (Lease lease : last) {
                lease.warnOfKept(warnAt);
            }
            for (Lease lease : last) {
                lease.leave(until);
            }
            Tickets.endExpired();
            routes.setUser(this, false);
            threads.awaitEnd(Clock.now() + 900);
        });
    }

    /** The settings of a client. */
    public static final class Builder {
        private String endpoints;
        private Path tls = variable("LATCHCTL_TLS").map(Path::of).orElse(null);
        private String cluster;
        private long timeout = 10_000;

        private Builder() { }

        /**
         * Some or all nodes, as "host:port,host:port". The default is LATCHCTL_ENDPOINTS, else the file "endpoints" of
         * the certificate's folder, else the ports 7401 to 7403 of 127.0.0.1.
         */
        public Builder endpoints(String list) {
            endpoints = Objects.requireNonNull(list, "endpoints");
            return this;
        }

        /** The folder with ca.crt, tls.crt and tls.key, or null for plaintext. The default is LATCHCTL_TLS. */
        public Builder tls(Path folder) {
            tls = folder;
            return this;
        }

        /** The name that the cluster must have. */
        public Builder cluster(String name) {
            Options.require(name.matches("[!-~]+"), Json.quote(name) + " is no name of a cluster");
            cluster = name;
            return this;
        }

        /**
         * Limits a call with all its tries, but not the wait in a queue. A new lease is a call of its own. The default
         * is 10 s.
         */
        public Builder timeout(Duration time) {
            timeout = Options.millis(time, 1, Duration.ofDays(1), "the timeout must be 1 ms to 24 h");
            return this;
        }

        public LatchClient build() {
            return new LatchClient(this);
        }
    }
}
