package latchd;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.net.SocketException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Semaphore;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;

/** HTTP/1.1 on one blocking socket. The JDK's clients let nobody choose a connection. */
final class Http {
    record Response(int status, Map<String, String> fields, String body) { }

    /**
     * So many handshakes of renewals compute at a time, and as many others. Dozens would all end late, and take the
     * processor from the answers that make them needless. One would get too little of it beside a busy program.
     */
    static final int WIDTH = Math.max(4, Runtime.getRuntime().availableProcessors());
    static final Semaphore RENEWALS = new Semaphore(WIDTH, true);
    static final Semaphore OTHERS = new Semaphore(WIDTH, true);

    /** Closing this ends any wait for the network at once. Closing the TLS above it may block. */
    final Socket socket = new Socket(Proxy.NO_PROXY) {
        @Override
        public InputStream getInputStream() throws IOException {
            return new FilterInputStream(super.getInputStream()) {
                @Override
                public int read(byte[] bytes, int offset, int length) throws IOException {
                    Semaphore own = held;
                    if (own == null || available() > 0) {
                        return in.read(bytes, offset, length);
                    }
                    leave();
                    int count = in.read(bytes, offset, length);
                    enter(own);
                    return count;
                }
            };
        }
    };
    /** Whether the handshake waits at its gate. */
    volatile boolean isQueued;
    private Socket stream = socket;
    private InputStream input;
    private boolean isSent;
    /** The gate of the handshake, while it computes. */
    private Semaphore held;

    void connect(String address, SSLContext context, Semaphore gate) throws IOException {
        String host = address.substring(0, address.lastIndexOf(':'));
        socket.connect(new InetSocketAddress(host, Integer.parseInt(address.substring(host.length() + 1))));
        socket.setTcpNoDelay(true);
        if (context != null) {
            SSLParameters settings = new SSLParameters(null, new String[] {"TLSv1.3"});
            // The JDK sends a name by itself only if it has a dot.
            settings.setServerNames(host.matches("[a-z0-9-]+") ? List.of(new SNIHostName(host)) : null);
            try {
                enter(gate);
                stream = context.getSocketFactory().createSocket(socket, host, socket.getPort(), true);
                ((SSLSocket) stream).setSSLParameters(settings);
                ((SSLSocket) stream).startHandshake();
            } finally {
                leave();
            }
        }
        input = new BufferedInputStream(stream.getInputStream());
    }

    private void enter(Semaphore gate) throws IOException {
        isQueued = true;
        gate.acquireUninterruptibly();
        isQueued = false;
        held = gate;
        if (socket.isClosed()) {
            throw new SocketException("Socket closed");
        }
    }

    private void leave() {
        if (held != null) {
            held.release();
            held = null;
        }
    }

    /** After a timeout, the next call goes on with the same request. A timeout of 0 is none. */
    Response exchange(byte[] request, int timeout) throws IOException {
        stream.setSoTimeout(timeout);
        if (!isSent) {
            stream.getOutputStream().write(request);
            input.mark(Integer.MAX_VALUE);
            isSent = true;
        }
        input.reset();
        Response response = response();
        isSent = false;
        return response;
    }

    private Response response() throws IOException {
        int status = Integer.parseInt(line().split(" ")[1]);
        Map<String, String> fields = fields();
        ByteArrayOutputStream body = new ByteArrayOutputStream();
        if (status < 200) {
            return response();
        } else if (fields.containsKey("transfer-encoding")) {
            while (copy(Integer.parseInt(line().split(";")[0].strip(), 16), body) > 0) {
                line();
            }
            fields();
        } else if (fields.containsKey("content-length")) {
            copy(Integer.parseInt(fields.get("content-length")), body);
        } else {
            input.transferTo(body);
        }
        return new Response(status, fields, body.toString(StandardCharsets.UTF_8));
    }

    private Map<String, String> fields() throws IOException {
        Map<String, String> fields = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        for (String line = line(); !line.isEmpty(); line = line()) {
            fields.put(line.split(":", 2)[0], line.substring(line.indexOf(':') + 1).strip());
        }
        return fields;
    }

    private int copy(int count, ByteArrayOutputStream body) throws IOException {
        byte[] bytes = input.readNBytes(count);
        if (bytes.length < count) {
            throw new EOFException("the connection has ended within an answer");
        }
        body.writeBytes(bytes);
        return count;
    }

    private String line() throws IOException {
        StringBuilder line = new StringBuilder();
        for (int next = input.read(); next != '\n'; next = input.read()) {
            if (next < 0 || line.append((char) next).length() > 65_536) {
                throw new EOFException("the connection has brought no answer in HTTP");
            }
        }
        return line.toString().strip();
    }
}
