package latchd;

import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Tells {@code latchctl guard} of the leases, so that it can end them when this process has died. */
final class Tickets {
    private static final String SOCKET = System.getenv("LATCHD_GUARD");
    private static final Map<String, Long> EXPIRIES = new ConcurrentHashMap<>();

    private Tickets() { }

    static void register(String ticket) {
        if (SOCKET != null && !SOCKET.isEmpty() && !ticket.isEmpty()) {
            EXPIRIES.put(ticket, Clock.NEVER);
            tell(ticket, "");
            endExpired();
        }
    }

    /** The lease is over in the cluster. */
    static void end(String ticket) {
        if (EXPIRIES.remove(ticket) != null) {
            tell(ticket, " ended");
        }
    }

    /** The renewals have stopped. Until the lease runs out, work may still crash under it. */
    static void expire(String ticket, long ttl) {
        EXPIRIES.replace(ticket, Clock.now() + ttl);
    }

    /** Follows each new lease and each close, because a closed client must leave no thread for a timer. */
    static void endExpired() {
        for (Map.Entry<String, Long> entry : EXPIRIES.entrySet()) {
            if (entry.getValue() < Clock.now()) {
                end(entry.getKey());
            }
        }
    }

    private static void tell(String ticket, String suffix) {
        try (SocketChannel guard = SocketChannel.open(StandardProtocolFamily.UNIX)) {
            guard.configureBlocking(false);
            guard.connect(UnixDomainSocketAddress.of(SOCKET));
            guard.write(StandardCharsets.UTF_8.encode(ProcessHandle.current().pid() + " " + ticket + suffix + "\n"));
        } catch (IOException | RuntimeException | LinkageError | OutOfMemoryError ignored) {
            // Without the guard, the TTL applies.
        }
    }
}
