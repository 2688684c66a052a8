package latchd;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.security.cert.CertificateException;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import latchd.LatchException.Kind;

/** A connection to one address, which carries one try at a time. */
final class Route {
    /** A call of LatchService. The identity may be empty. */
    record Call(String method, Json body, String identity) { }

    /** The end of a try, with a body or a failure. */
    record Reply(Route route, long sentAt, Json body, LatchException failure) { }

    final String address;
    final SSLContext context;
    /** Null for a spare or a further try. {@link Routes} sets it, and the call that has taken this route. */
    volatile Routes.Lane lane;
    volatile Call owner;
    volatile boolean isBusy;
    /** Whether the newest try belongs to another lane than the renewals. */
    volatile boolean isLent;
    /** Whether the newest try is a renewal. */
    volatile boolean isRenewal;
    /** Whether the newest try has opened the connection. */
    volatile boolean isNew;
    /** Far in the past unless the connection is open and has had an answer. */
    volatile long answeredAt = -Clock.NEVER;
    private final String cluster;
    private final Threads threads;
    private volatile Http http = new Http();
    private boolean closed;

    Route(String address, Tls tls, String cluster, Threads threads) {
        this.address = address;
        this.cluster = cluster;
        this.threads = threads;
        context = tls.context();
    }

    /** Starts a try. On an open connection the caller reads a quick answer itself, which saves two thread switches. */
    void start(Call call, Consumer<Reply> replies) {
        String body = call.body().toString();
        byte[] request = ("POST /latchd.v1.LatchService/" + call.method() + " HTTP/1.1\r\nhost: " + address
            + (call.identity().isEmpty() ? "" : "\r\nlatchd-identity: " + call.identity())
            + (cluster == null ? "" : "\r\nlatchd-cluster: " + cluster) + "\r\ncontent-type: application/json"
            + "\r\ncontent-length: " + body.getBytes(UTF_8).length + "\r\n\r\n" + body).getBytes(UTF_8);
        long sentAt = Clock.now();
        isRenewal = "Renew".equals(call.method());
        isBusy = true;
        isNew = answeredAt < 0;
        // A larger request may block the writer.
        if (answeredAt >= 0 && lane != null && lane != Routes.Lane.RENEWAL && request.length < 4096) {
            exchange(request, sentAt, 50, replies);
        } else {
            threads.start(() -> exchange(request, sentAt, 0, replies));
        }
    }

    private void exchange(byte[] request, long sentAt, int timeout, Consumer<Reply> replies) {
        Reply reply;
        try {
            if (answeredAt < 0) {
                http.connect(address, context, isRenewal ? Http.RENEWALS : Http.OTHERS);
            }
            Http.Response response = http.exchange(request, timeout);
            Json body = Json.parse(response.body());
            reply = response.status() == 200 && body != null ? new Reply(this, sentAt, body, null)
                : new Reply(this, sentAt, null, refusal(response, body == null ? new Json() : body));
            answeredAt = Clock.now();
        } catch (IOException | RuntimeException failure) {
            if (timeout > 0 && failure instanceof SocketTimeoutException || reopen()) {
                threads.start(() -> exchange(request, sentAt, 0, replies));
                return;
            }
            reply = new Reply(this, sentAt, null, broken(failure));
        }
        isBusy = false;
        replies.accept(reply);
    }

    private LatchException refusal(Http.Response response, Json body) {
        int status = response.status();
        String reason = response.fields().getOrDefault("trailer-latchd-reason", "");
        String message =
            body.has("message") ? body.text("message").replaceAll("[\\p{Cc}\\p{Cf}]+", " ") : "HTTP " + status;
        if (reason.isEmpty() || status == 401) {
            // This is no verdict of the cluster, so another node may do better.
            return switch (status) {
                case 404, 415, 501 ->
                    failure(Kind.REFUSED, "upgrade-needed", message + ". This client needs latchd 0.4 or newer");
                case 401, 403 -> failure(Kind.DENIED, "certificate", message);
                default -> failure(Kind.UNAVAILABLE, "unreachable", message);
            };
        }
        long retryAfter = Long.parseLong(response.fields().getOrDefault("trailer-latchd-retry-after-ms", "-1"));
        if ("other-cluster".equals(reason)) {
            // A stray node without a leader grants nothing, and often ends by itself.
            return failure(retryAfter < 0 ? Kind.MIXED_CLUSTERS : Kind.UNAVAILABLE, reason, message);
        }
        Kind kind = switch (body.text("code")) {
            case "unavailable", "resource_exhausted", "deadline_exceeded" -> Kind.UNAVAILABLE;
            case "permission_denied" -> Kind.DENIED;
            case "invalid_argument" -> Kind.INVALID;
            default -> Kind.REFUSED;
        };
        return new LatchException(kind, reason, message, retryAfter);
    }

    private LatchException broken(Throwable failure) {
        for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
            if (cause instanceof CertificateException
                || cause instanceof SSLException && cause.toString().matches(".*(fatal alert|plaintext).*")) {
                return failure(Kind.DENIED, "certificate",
                    "TLS with this certificate has failed: " + cause.getMessage());
            }
        }
        return failure(Kind.UNAVAILABLE, "unreachable", Json.quote(failure.toString()));
    }

    private LatchException failure(Kind kind, String reason, String message) {
        return new LatchException(kind, reason, address + ": " + message, 0);
    }

    boolean isQueued() {
        return http.isQueued;
    }

    boolean isIdle() {
        return owner == null && !isBusy;
    }

    /** Only the next request shows that the other side has closed an idle connection. That is no failure. */
    private synchronized boolean reopen() {
        boolean repeats = !closed && answeredAt >= 0;
        close();
        closed = !repeats;
        http = repeats ? new Http() : http;
        return repeats;
    }

    synchronized void close() {
        closed = true;
        answeredAt = -Clock.NEVER;
        try {
            http.socket.close();
        } catch (IOException gone) {
            // Nothing is left to free.
        }
    }
}
