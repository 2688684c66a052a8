package latchd;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.EOFException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class HttpTest extends Fixture {
    private static final byte[] REQUEST = {'?'};
    private static final List<String> ANSWERS = List.of(
        "HTTP/1.1 200 OK\r\nCONTENT-LENGTH:5\r\n\r\ncafé",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200\r\nTRANSFER-ENCODING: chunked\r\n\r\n"
            + "2;x=y\r\nca\r\n3\r\nfé\r\n0\r\nlast: field\r\n\r\n");

    private static Socket accept(Http http) throws IOException {
        try (ServerSocket listener = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            http.connect("127.0.0.1:" + listener.getLocalPort(), null, null);
            return listener.accept();
        }
    }

    @Test
    void anAnswerMayStallAtEachByteAndItsRequestIsSentOnce() throws Exception {
        Http http = new Http();
        try (Socket own = http.socket; Socket server = accept(http)) {
            for (String answer : List.of(ANSWERS.get(1), ANSWERS.get(0), "HTTP/1.0 200 OK\r\n\r\ncafé")) {
                for (byte next : answer.getBytes(UTF_8)) {
                    assertThrows(SocketTimeoutException.class, () -> http.exchange(REQUEST, 1));
                    server.getOutputStream().write(next);
                }
                if (!ANSWERS.contains(answer)) {
                    server.shutdownOutput();
                }
                assertEquals("café", http.exchange(REQUEST, 0).body());
            }
            own.shutdownOutput();
            assertEquals(3, server.getInputStream().readAllBytes().length);
        }
    }

    @Test
    void anAnswerThatIsCutOffIsAFailure() throws Exception {
        for (String answer : ANSWERS) {
            for (int length = 0; length < answer.getBytes(UTF_8).length; length++) {
                Http http = new Http();
                try (Socket server = accept(http)) {
                    server.getOutputStream().write(answer.getBytes(UTF_8), 0, length);
                    server.shutdownOutput();
                    assertThrows(EOFException.class, () -> http.exchange(REQUEST, 0));
                } finally {
                    http.socket.close();
                }
            }
        }
    }

    private LatchException failureAt(Route route) throws Exception {
        CompletableFuture<Route.Reply> reply = new CompletableFuture<>();
        route.start(new Route.Call("Identify", new Json(), ""), reply::complete);
        return reply.get().failure();
    }

    private Route to(String address) {
        return new Route(address, new Tls(null), null, client.threads);
    }

    @Test
    void anIdleConnectionThatWasClosedIsNoFailure() throws Exception {
        Route route = to(relay.endpoint());
        assertNull(failureAt(route));
        relay.open.iterator().next().close();
        assertNull(failureAt(route));
        relay.on("*", request -> "SSH-2.0\r\n");
        assertEquals("unreachable", failureAt(route).reason());
    }

    @Test
    void aMistypedHostAndAClosedPortDiffer() throws Exception {
        // No name service is asked for this one.
        mentions("UnknownHost", failureAt(to("[:::]:1")));
        try (Socket closed = new Socket()) {
            closed.bind(new InetSocketAddress("127.0.0.1", 0));
            mentions("refused", failureAt(to("127.0.0.1:" + closed.getLocalPort())));
        }
    }
}
