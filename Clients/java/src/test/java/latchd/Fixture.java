package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.logging.Logger;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/** Gives each test its own latch, a client behind a relay, and a rival that goes to the node directly. */
abstract class Fixture {
    @RegisterExtension
    static final LatchdExtension NODE = LatchdExtension.shared();
    static final Duration HOUR = Duration.ofHours(1);
    /** No renewal is due within a test. */
    static final Options LONG = Options.defaults().ttl(HOUR).participant("me");
    /** For a grant that must run out. */
    static final Options SHORT = LONG.ttl(Duration.ofSeconds(4));
    static final Options RIVAL = LONG.participant("rival");
    private static final Logger LOGGER = Logger.getLogger("latchd");
    private static final List<String> LOG = new CopyOnWriteArrayList<>();

    static {
        LOGGER.setFilter(line -> !LOG.add(line.getMessage()));
    }

    String name;
    Relay relay;
    LatchClient client;
    LatchClient rival;

    /** A call in another thread. */
    record Job<T>(Thread thread, Future<T> result) {
        T get() throws Exception {
            try {
                return result.get();
            } catch (ExecutionException failure) {
                throw failure.getCause() instanceof Exception cause ? cause : failure;
            }
        }
    }

    @BeforeEach
    void connect(TestInfo test) throws IOException {
        name = test.getTestMethod().orElseThrow().getName();
        relay = new Relay(NODE.endpoint());
        client = at(relay.endpoint()).build();
        rival = NODE.client();
    }

    @AfterEach
    void disconnect() throws IOException {
        relay.on("*", Relay.Seen::forward);
        client.close();
        rival.close();
        relay.close();
    }

    static LatchClient.Builder at(String endpoints) {
        return LatchClient.builder().endpoints(endpoints).tls(null).timeout(Duration.ofMinutes(1));
    }

    static <T> Job<T> spawn(Callable<T> call) {
        FutureTask<T> task = new FutureTask<>(call);
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        return new Job<>(thread, task);
    }

    /** The timeout of the test ends this wait. */
    static void until(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(30);
        }
    }

    static void pass(long time) throws Exception {
        until(() -> Clock.now() > time);
    }

    static LatchException fails(Kind kind, Executable call) {
        LatchException failure = assertThrows(LatchException.class, call);
        assertEquals(kind, failure.kind(), failure.getMessage());
        return failure;
    }

    static void mentions(String text, Exception failure) {
        assertTrue(failure.getMessage().contains(text), failure.getMessage());
    }

    static void loses(Grant grant, String reason) throws InterruptedException {
        grant.lost().await();
        assertFalse(grant.isValid());
        assertEquals(reason, fails(Kind.LOST, grant::check).reason());
    }

    /** Starts a renewal, and waits for its effect. */
    static void renew(Lease lease) throws Exception {
        long before = lease.deadline();
        pass(Clock.now());
        lease.renewSoon();
        until(() -> lease.deadline() > before);
        // The race ends a moment later. The renewals keep no route if another call has moved the lanes meanwhile.
        until(() -> {
            List<Route.Call> owners = new ArrayList<>();
            // This sees all routes, and closes none.
            lease.client.routes.close(one -> !owners.add(one.owner));
            return owners.stream().noneMatch(call -> call != null && "Renew".equals(call.method()));
        });
    }

    boolean isLogged(String text) {
        return LOG.stream().anyMatch(line -> line.contains(name) && line.contains("Test.java:") && line.contains(text));
    }

    void queueBecomes(String... participants) throws Exception {
        until(() -> rival.get(name).participants().equals(List.of(participants)));
    }

    /** A wrong release would have come within two ticks of the lease. */
    void isNotReleased() throws Exception {
        pass(Clock.now() + 600);
        assertEquals(List.of(), relay.seen("Release"));
        assertEquals(List.of(), relay.seen("RevokeLease"));
    }

    boolean wasAbandoned() {
        return relay.seen("Release").stream().max(Comparator.comparing(Relay.Seen::requestId)).orElseThrow()
            .body().flag("abandoned");
    }
}
