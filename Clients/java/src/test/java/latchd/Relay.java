package latchd;

import java.io.BufferedInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/** An HTTP proxy before a real node. A rule can delay, change or lose each request and each answer. */
final class Relay implements AutoCloseable {
    /** Returns the whole HTTP response. An empty one is silence. */
    interface Rule {
        String answer(Seen request) throws Exception;
    }

    /** A request. Its text has a character for each byte. */
    record Seen(String method, String text, Json body, long at, int connection, String node) {
        String forward() throws IOException {
            try (Socket socket = new Socket("127.0.0.1", Integer.parseInt(node.split(":")[1]))) {
                socket.getOutputStream().write(text.getBytes(StandardCharsets.ISO_8859_1));
                return read(new BufferedInputStream(socket.getInputStream()));
            }
        }

        long requestId() {
            return (body.has("acquire") ? body.child("acquire") : body).number("requestId");
        }
    }

    static final Rule SILENCE = request -> "";
    static final Rule OUTAGE = request -> response(503, "", "<html>");

    final Set<Socket> open = ConcurrentHashMap.newKeySet();
    final AtomicInteger connections = new AtomicInteger();
    volatile String node;
    private final ServerSocket listener = new ServerSocket(0, 500, InetAddress.getLoopbackAddress());
    private final Map<String, Rule> rules = new ConcurrentHashMap<>(Map.of("*", Seen::forward));
    private final List<Seen> seen = new CopyOnWriteArrayList<>();

    Relay(String node) throws IOException {
        this.node = node;
        Fixture.spawn(() -> {
            while (true) {
                Socket socket = listener.accept();
                open.add(socket);
                int number = connections.incrementAndGet();
                Fixture.spawn(() -> serve(socket, number));
            }
        });
    }

    String endpoint() {
        return "127.0.0.1:" + listener.getLocalPort();
    }

    /** The method "*" stands for all that have no rule. */
    void on(String method, Rule rule) {
        rules.put(method, rule);
    }

    void once(String method, Rule rule) {
        AtomicBoolean used = new AtomicBoolean();
        on(method, request -> used.getAndSet(true) ? request.forward() : rule.answer(request));
    }

    List<Seen> seen(String method) {
        return seen.stream().filter(request -> request.method().equals(method)).toList();
    }

    static Rule late(long millis) {
        return request -> {
            Fixture.pass(request.at() + millis);
            return request.forward();
        };
    }

    static String response(int status, String fields, String body) {
        return "HTTP/1.1 " + status + " X\r\n" + fields + "content-length: " + body.length() + "\r\n\r\n" + body;
    }

    static String ok(Json body) {
        return response(200, "", body.toString());
    }

    static Json body(String message) {
        return Json.parse(message.substring(message.indexOf("\r\n\r\n")));
    }

    private Void serve(Socket socket, int number) throws Exception {
        try (socket) {
            InputStream input = new BufferedInputStream(socket.getInputStream());
            while (true) {
                String text = read(input);
                Seen request = new Seen(text.split("[ /]")[3], text, body(text), Clock.now(), number, node);
                Rule rule = rules.getOrDefault(request.method(), rules.get("*"));
                seen.add(request);
                socket.getOutputStream().write(rule.answer(request).getBytes(StandardCharsets.ISO_8859_1));
            }
        } finally {
            open.remove(socket);
        }
    }

    private static String read(InputStream input) throws IOException {
        StringBuilder head = new StringBuilder();
        while (head.indexOf("\r\n\r\n", head.length() - 4) < 0) {
            int next = input.read();
            if (next < 0) {
                throw new IOException("the connection has ended");
            }
            head.append((char) next);
        }
        int length = Integer.parseInt(head.toString().split("(?i)content-length: ")[1].split("\r")[0]);
        return head + new String(input.readNBytes(length), StandardCharsets.ISO_8859_1);
    }

    @Override
    public void close() throws IOException {
        listener.close();
        for (Socket socket : open) {
            socket.close();
        }
    }
}
