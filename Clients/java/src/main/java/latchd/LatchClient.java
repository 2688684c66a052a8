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

    /** The endpoints of the nodes that tests of this JVM have started. */
    static final List<String> TEST_NODES = new CopyOnWriteArrayList<>();

    final Threads threads = new Threads();
    final Waiters waiters = new Waiters();
    final long timeout;
    final Routes routes;
    final Calls calls;
    final Cluster cluster;
    private final boolean usesEnvironment;
    private final Map<Long, Lease> leases = new HashMap<>();

    private LatchClient(Builder settings) {
        String endpoints = settings.endpoints;
        List<String> testNodes = List.copyOf(TEST_NODES);
        if (endpoints == null && testNodes.size() == 1) {
            endpoints = testNodes.get(0);
        }
        usesEnvironment = endpoints == null;
        Path folder = !usesEnvironment && testNodes.contains(endpoints) ? null : settings.tls;
        List<String> listed =
            Endpoints.find(usesEnvironment ? variable("LATCHCTL_ENDPOINTS").orElse(null) : endpoints, folder);
        timeout = settings.timeout;
        routes = new Routes(listed, new Tls(folder), settings.cluster, threads);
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

    /** Waits for the latch. A waiter keeps its place through an outage, and leaves the queue at an interrupt. */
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
     * Runs the work in this thread. Work that throws is no success. If the grant was lost meanwhile, the call throws.
     */
    public <T, E extends Exception> T withLatch(String name, Options options, Work<T, E> work)
        throws E, InterruptedException {
        Grant grant = acquire(name, options);
        try {
            T result = work.run(grant);
            grant.closeAndReportLoss();
            return result;
        } finally {
            grant.abandon();
        }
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
        return version.isEmpty() ? calls.ask(call, until) : calls.poll(call, Calls.POLL, until + Calls.POLL);
    }

    void checkUsable() {
        if (usesEnvironment && !TEST_NODES.isEmpty()) {
            throw new IllegalStateException(
                "this client would use a real cluster in a test: give it LatchdExtension.endpoint()");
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

    List<Lease> endLeases(String reason, String text) {
        synchronized (leases) {
            leases.values().forEach(lease -> lease.end(reason, text));
            return List.copyOf(leases.values());
        }
    }

    /**
     * Ends all calls, grants and elections, within three seconds. The work of an open grant may still run, so its latch
     * stays held until the grant is closed or the TTL has passed.
     */
    @Override
    public void close() {
        threads.close();
        List<Lease> ended = endLeases("closed", "the client is closed");
        long until = Clock.now() + Calls.FAREWELL;
        Threads.uninterruptibly(() -> {
            for (Lease lease : ended) {
                lease.leave(until);
            }
            routes.close();
            threads.flushLog();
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

        /** Limits a call with all its tries, but not the wait in a queue. The default is 10 s. */
        public Builder timeout(Duration time) {
            timeout = Options.millis(time, 1, Duration.ofDays(1), "the timeout must be 1 ms to 24 h");
            return this;
        }

        public LatchClient build() {
            return new LatchClient(this);
        }
    }
}
