package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import javax.net.ssl.SSLContext;
import latchd.LatchException.Kind;
import latchd.Routes.Lane;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class TlsTest extends Fixture {
    private static final String LATCHD = System.getenv().getOrDefault("LATCHD_PROGRAM", "latchd");

    @TempDir
    Path folder;

    private void shell(String script) throws Exception {
        Process shell = new ProcessBuilder("sh", "-ec", script, Path.of(LATCHD).resolveSibling("latchctl").toString())
            .directory(folder.toFile()).redirectErrorStream(true).start();
        String output = new String(shell.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, shell.waitFor(), output);
    }

    /** Writes the files of a cluster of one node, and returns its endpoint. */
    private String prepare() throws Exception {
        InetAddress host = InetAddress.getByName("127.0.0.3");
        try (ServerSocket peer = new ServerSocket(0, 1, host); ServerSocket own = new ServerSocket(0, 1, host)) {
            String endpoint = "127.0.0.3:" + own.getLocalPort();
            Files.writeString(folder.resolve("node.yaml"), "cluster: test\nnode: 1\ndata: data\ntls: node-1\nmembers:\n"
                + "  - {id: 1, peer: \"127.0.0.3:" + peer.getLocalPort() + "\", client: \"" + endpoint + "\"}\n");
            shell("\"$0\" cert cluster node.yaml; \"$0\" cert client app");
            return endpoint;
        }
    }

    private static SSLContext context(LatchClient client) {
        Route route = client.routes.take(Lane.CALL, new Route.Call("Identify", new Json(), ""));
        client.routes.putBack(route);
        return route.context;
    }

    @Test
    void aNodeNeedsATrustedCertificateAndNewFilesNeedNoRestart() throws Exception {
        String endpoint = prepare();
        shell("mkdir other; cd other; cp ../node.yaml .; \"$0\" cert cluster node.yaml");
        Process node = new ProcessBuilder(LATCHD, "--config", "node.yaml", "--bootstrap").directory(folder.toFile())
            .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
        try (LatchClient app = at(endpoint).tls(folder.resolve("app")).build();
            LatchClient stranger = at(endpoint).tls(folder.resolve("other/admin")).build();
            LatchClient plain = at(endpoint).build()) {
            mentions("access allow", fails(Kind.DENIED, () -> app.acquire(name, LONG)));
            mentions("certificate", fails(Kind.DENIED, () -> stranger.acquire(name)));
            mentions("certificate", fails(Kind.DENIED, () -> plain.acquire(name)));
            SSLContext former = context(app);
            shell("cp admin/tls.* app");
            until(() -> {
                app.cluster.survey(true).get();
                return context(app) != former;
            });
            app.acquire(name, LONG.ttl(HOUR.plus(HOUR))).close();
        } finally {
            node.destroyForcibly().waitFor();
        }
    }

    @Test
    void onlyANodeOfTheOwnClusterAndAuthorityIsTrusted() throws Exception {
        prepare();
        shell("mkdir other; cd other; cp ../node.yaml .; \"$0\" cert cluster node.yaml");
        issue("client", "test/client/x", "ecparam -genkey -name prime256v1");
        issue("foreign", "foreign/node/1", "ecparam -genkey -name prime256v1");
        issue("nameless", "test/node/1", "ecparam -genkey -name prime256v1");
        for (String server : List.of("client", "foreign", "other/node-1", "nameless")) {
            SSLContext context = new Tls(folder.resolve(server)).context();
            try (ServerSocket listener =
                context.getServerSocketFactory().createServerSocket(0, 9, InetAddress.getLoopbackAddress())) {
                Job<Socket> accepted = spawn(() -> {
                    Socket socket = listener.accept();
                    socket.getInputStream().read();
                    socket.getOutputStream().write(Relay.ok(new Json()).getBytes(StandardCharsets.UTF_8));
                    return socket;
                });
                Route route = new Route("127.0.0.1:" + listener.getLocalPort(), new Tls(folder.resolve("app")), null,
                    client.threads);
                CompletableFuture<Route.Reply> reply = new CompletableFuture<>();
                route.start(new Route.Call("Identify", new Json(), ""), reply::complete);
                if ("nameless".equals(server)) {
                    assertNull(reply.get().failure());
                    route.close();
                    accepted.get().close();
                } else {
                    assertEquals("certificate", reply.get().failure().reason());
                }
            }
        }
    }

    /** Makes a folder whose certificate has no host name, and comes after that of the authority. */
    private void issue(String directory, String identity, String keyCommand) throws Exception {
        shell("mkdir " + directory + "; cd " + directory + "; cp ../app/ca.crt .; cp ca.crt tls.crt"
            + "; openssl " + keyCommand + " > tls.key"
            + "; openssl req -x509 -key tls.key -CA ca.crt -CAkey ../ca/ca.key -subj /CN=x"
            + " -addext basicConstraints=CA:FALSE -addext subjectAltName=URI:spiffe://" + identity + " >> tls.crt");
    }

    @Test
    void filesAreReadAsPeopleSaveThem() throws Exception {
        prepare();
        issue("rsa", "test/client/x", "genrsa -traditional 2048");
        issue("edwards", "test/client/x", "genpkey -algorithm ed25519");
        shell("cd app; (printf '\\357\\273\\277'; cat tls.key tls.crt) | sed 's/$/\\r/' > all");
        shell("mv app/all app/tls.crt; mv app/tls.key admin");
        List.of("rsa", "edwards", "app").forEach(directory -> new Tls(folder.resolve(directory)));
        mentions("tls.key", assertThrows(IllegalArgumentException.class, () -> new Tls(folder.resolve("admin"))));
        mentions("ca.crt", assertThrows(IllegalArgumentException.class, () -> new Tls(folder)));
        Files.writeString(folder.resolve("endpoints"), "# nodes\r\nHTTPS://III:1/, [::1]:2\r\n",
            StandardCharsets.UTF_16);
        assertEquals(List.of("iii:1", "[::1]:2"), Endpoints.find(null, folder));
    }

    @Test
    void aHandshakePassesItsGateForEachStepAndWaitsOutside() throws Exception {
        Semaphore gate = new Semaphore(0);
        try (ServerSocket server = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            Job<Void> dial = spawn(() -> {
                new Http().connect("127.0.0.1:" + server.getLocalPort(), SSLContext.getDefault(), gate);
                return null;
            });
            try (Socket socket = server.accept()) {
                until(gate::hasQueuedThreads);
                gate.release();
                assertEquals(22, socket.getInputStream().read());
                gate.acquire();
                socket.getOutputStream().write("HTTP/1.1 400 X".getBytes(StandardCharsets.UTF_8));
                until(gate::hasQueuedThreads);
                gate.release();
                dial.thread().join();
                assertEquals(1, gate.availablePermits());
            }
        }
    }

    @Test
    void aCallDialsBesideASilentNodeButNotBehindItsOwnHandshake() throws Exception {
        prepare();
        Semaphore rounds = new Semaphore(0);
        try (ServerSocket silent = new ServerSocket(0, 9, InetAddress.getLoopbackAddress())) {
            Routes routes = new Routes(List.of("127.0.0.1:" + silent.getLocalPort()), new Tls(folder.resolve("app")),
                null, client.threads);
            Tries tries = new Tries(routes, Lane.CALL, new Route.Call("Identify", new Json(), "")) {
                @Override
                long gap(int number) {
                    return number == 1 ? 0 : Clock.NEVER;
                }

                @Override
                void checkWanted() {
                    rounds.acquireUninterruptibly();
                }
            };
            Job<Route.Reply> call = spawn(() -> tries.run(Clock.NEVER));
            Http.OTHERS.acquire(Http.WIDTH);
            try {
                rounds.release();
                until(() -> rounds.availablePermits() == 0 && rounds.hasQueuedThreads() && tries.isQueued());
                rounds.release(2);
                until(() -> rounds.availablePermits() == 0 && rounds.hasQueuedThreads());
                assertEquals(1, routes.load(Lane.CALL) + routes.load(null));
            } finally {
                Http.OTHERS.release(Http.WIDTH);
                rounds.release(1_000_000);
            }
            try (Socket first = silent.accept(); Socket second = silent.accept()) {
                assertEquals(22, first.getInputStream().read());
                assertEquals(22, second.getInputStream().read());
                call.thread().interrupt();
                call.thread().join();
            }
        }
    }
}
