package latchd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import latchd.Routes.Lane;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The test plays a balancer, and decides which connection gets an answer. */
class RoutesTest {
    private static final int PATIENCE = 60_000;
    private final Threads threads = new Threads();
    private ServerSocket balancer;
    private Routes routes;
    private volatile boolean isWanted = true;

    @BeforeEach
    void listen() throws IOException {
        balancer = new ServerSocket(0, 1000, InetAddress.getByName("127.0.0.1"));
        balancer.setSoTimeout(PATIENCE);
        routes = new Routes(List.of("127.0.0.1:" + balancer.getLocalPort()), new Tls(null), null, threads);
        routes.setUser(this, true);
    }

    @AfterEach
    void close() throws IOException {
        threads.close();
        balancer.close();
    }

    @Test
    void theRenewalsCloseASilentConnectionThatACallHasBorrowed() throws Exception {
        try (Socket first = renew(PATIENCE)) {
            FutureTask<Route.Reply> call = start(Lane.CALL, "Get", 10);
            assertTrue(request(first).contains("/Get "));
            isWanted = false;
            assertThrows(ExecutionException.class, call::get);
            renew(PATIENCE).close();
            assertEquals("", request(first));
        }
    }

    @Test
    void onlyTheWinOfANewConnectionLetsACrowdDialFreely() throws Exception {
        try (Socket open = renew(PATIENCE)) {
            long now = Clock.now();
            assertTrue(routes.turns.take(0, now));
            FutureTask<Route.Reply> call = start(Lane.CALL, "Get", 10);
            answer(open, "/Get ");
            call.get();
            assertFalse(routes.turns.take(0, now));

            // The standing try meets the open connection, which is silent now.
            renew(10).close();
            assertTrue(routes.turns.take(0, now));
        }
    }

    @Test
    void theCallsKeepAConnectionThatARenewalHasBorrowed() throws Exception {
        FutureTask<Route.Reply> call = start(Lane.CALL, "Get", PATIENCE);
        try (Socket open = balancer.accept()) {
            answer(open, "/Get ");
            Route route = call.get().route();
            Route.Call renewal = new Route.Call("Renew", new Json(), "");
            CountDownLatch answered = new CountDownLatch(1);
            routes.take(Lane.CALL, renewal).start(renewal, reply -> answered.countDown());
            routes.putBack(route);
            assertTrue(answer(open, "/Renew "));
            answered.await();
            assertEquals(route, routes.take(Lane.CALL, renewal));
        }
    }

    private static boolean answer(Socket socket, String method) throws IOException {
        if (!request(socket).contains(method)) {
            socket.close();
            return false;
        }
        socket.getOutputStream().write("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}".getBytes(UTF_8));
        return true;
    }

    private FutureTask<Route.Reply> start(Lane lane, String method, long pause) {
        Tries tries = new Tries(routes, lane, new Route.Call(method, new Json(), "")) {
            @Override
            long gap(int number) {
                return lane == Lane.RENEWAL && number > 1 ? PATIENCE : pause;
            }

            @Override
            void checkWanted() {
                if (lane == Lane.CALL && !isWanted) {
                    throw LatchException.closed("call");
                }
            }
        };
        FutureTask<Route.Reply> task = new FutureTask<>(() -> tries.run(Clock.now() + PATIENCE));
        new Thread(task).start();
        return task;
    }

    /** Answers a renewal, and returns its new connection. */
    private Socket renew(long pause) throws Exception {
        FutureTask<Route.Reply> renewal = start(Lane.RENEWAL, "Renew", pause);
        Socket socket = balancer.accept();
        while (!answer(socket, "/Renew ")) {
            socket = balancer.accept();
        }
        renewal.get();
        return socket;
    }

    /** Is empty at the end of the connection. */
    private static String request(Socket socket) throws IOException {
        socket.setSoTimeout(PATIENCE);
        StringBuilder text = new StringBuilder();
        for (int next = socket.getInputStream().read(); next >= 0 && next != '}'; ) {
            text.append((char) next);
            next = socket.getInputStream().read();
        }
        return text.toString();
    }
}
