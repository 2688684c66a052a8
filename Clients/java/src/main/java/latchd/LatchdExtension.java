package latchd;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import latchd.Routes.Lane;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Runs a real node for JUnit 5: LATCHD_PROGRAM, else the latchd in PATH. With {@code @RegisterExtension}, a static
 * field gives one node for the class, and another field one for each test. The node ends at the latest with the JVM.
 *
 * <p>Meanwhile a new client without endpoints uses this node. An older one throws, and so does a new one while several
 * nodes run, because it would use a real cluster.
 */
public final class LatchdExtension implements BeforeAllCallback, BeforeEachCallback {
    private static final Duration PATIENCE = Duration.ofMinutes(1);
    private static final LatchdExtension SHARED = new LatchdExtension();

    private final List<LatchClient> clients = new CopyOnWriteArrayList<>();
    private final Options options;
    private Process process;
    private volatile String endpoint;
    private volatile LatchClient operator;

    public LatchdExtension() {
        this("default");
    }

    /** The methods name latches of this namespace. */
    public LatchdExtension(String namespace) {
        options = Options.defaults().namespace(namespace);
    }

    /** One node for all test classes. A client in a static field or in Spring's cached context needs that. */
    public static LatchdExtension shared() {
        return SHARED;
    }

    @Override
    public void beforeAll(ExtensionContext context) throws IOException {
        beforeEach(context);
    }

    @Override
    public synchronized void beforeEach(ExtensionContext context) throws IOException {
        if (process != null) {
            return;
        }
        String program = System.getenv().getOrDefault("LATCHD_PROGRAM", "latchd");
        Path log = Files.createTempFile("latchd", ".log");
        log.toFile().deleteOnExit();
        try {
            process = new ProcessBuilder(program, "--dev", "--free-ports", "--json", "--until-eof")
                .redirectError(log.toFile()).start();
        } catch (IOException missing) {
            throw new IOException("put latchd into PATH, or set LATCHD_PROGRAM: " + missing.getMessage(), missing);
        }
        (this == SHARED ? context.getRoot() : context).getStore(ExtensionContext.Namespace.GLOBAL)
            .put(this, (ExtensionContext.Store.CloseableResource) this::stop);
        FutureTask<String> line = new FutureTask<>(process.inputReader()::readLine);
        new Thread(line, "latchd").start();
        try {
            endpoint = Json.parse(line.get(PATIENCE.toSeconds(), TimeUnit.SECONDS)).text("endpoint");
        } catch (ExecutionException | TimeoutException | InterruptedException | RuntimeException failure) {
            throw new IOException(program + " --dev did not start: " + Files.readString(log), failure);
        }
        LatchClient.TEST_NODES.add(endpoint);
        operator = client();
    }

    private synchronized void stop() throws IOException, InterruptedException {
        clients.forEach(LatchClient::close);
        clients.clear();
        LatchClient.TEST_NODES.remove(endpoint);
        process.getOutputStream().close();
        if (!process.waitFor(5, TimeUnit.SECONDS)) {
            process.destroyForcibly();
        }
        process = null;
        endpoint = null;
    }

    public String endpoint() {
        return Objects.requireNonNull(endpoint, "the node runs only during a test, and needs @RegisterExtension");
    }

    /** Makes a client, which is closed with the node. */
    public LatchClient client() {
        LatchClient client = LatchClient.builder().endpoints(endpoint()).timeout(PATIENCE).build();
        clients.add(client);
        return client;
    }

    /** Waits up to a minute until the latch has a holder, as {@link #evict} and {@link #drain} do. */
    public LatchState.Holder holder(String name) throws InterruptedException {
        for (long until = Clock.now() + PATIENCE.toMillis(); Clock.now() < until; Thread.sleep(10)) {
            Optional<LatchState.Holder> holder = operator.get(name, options).holder();
            if (holder.isPresent()) {
                return holder.get();
            }
        }
        throw new AssertionError("nobody holds the latch " + Json.quote(name));
    }

    /** Takes the latch away, as an operator does. The holder learns of it a moment later. */
    public void evict(String name) throws InterruptedException {
        LatchState.Holder holder = holder(name);
        operate("Evict", name, new Json().put("fencingToken", holder.token()).put("participant", holder.name()));
    }

    /** Asks the holder to finish, and returns at once. It is evicted when the time is over. */
    public void drain(String name, Duration within) throws InterruptedException {
        LatchState.Holder holder = holder(name);
        operate("Drain", name, new Json().put("fencingToken", holder.token()).put("slot", holder.slot())
            .put("drainMs", Clock.millis(within)).put("evict", true));
    }

    private void operate(String method, String name, Json body) throws InterruptedException {
        body.put("latch", Request.of(name, options).latch(name));
        // A second try would be refused if the first has taken effect.
        new Tries(operator.routes, Lane.CALL, new Route.Call(method, body, "")) {
            @Override
            long gap(int number) {
                return Clock.NEVER;
            }
        }.run(Clock.now() + PATIENCE.toMillis());
    }
}
