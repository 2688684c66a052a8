package latchd;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.security.cert.CertificateException;
import java.util.Arrays;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import latchd.LatchException.Kind;

/**
 * The connections to one address. HttpClient lets nobody choose a connection, so a try on a new connection needs a new
 * route. A retired route closes when its last try has ended.
 */
final class Route {
    /** A call of LatchService. The identity may be empty. */
    record Call(String method, Json body, String identity) { }

    /** The end of a try, with a body or a failure. */
    record Reply(Route route, long sentAt, Json body, LatchException failure) { }

    final String address;
    final SSLContext context;
    private final String base;
    private final String cluster;
    private final Threads threads;
    private final Set<Future<?>> tries = new HashSet<>();
    private HttpClient http;
    private ThreadGroup group;
    private boolean retired;
    private volatile long answeredAt = -Clock.NEVER;

    Route(String address, Tls tls, String cluster, Threads threads) {
        this.address = address;
        this.cluster = cluster;
        this.threads = threads;
        context = tls.context();
        base = (tls.isOn() ? "https://" : "http://") + address + "/latchd.v1.LatchService/";
    }

    /**
     * Starts a try. Its cancellation closes its connection, also in the middle of a body. It blocks a thread of the
     * client, because {@code sendAsync} would answer in the common pool, which the program may have filled.
     */
    Future<?> start(Call call, Consumer<Reply> replies) {
        FutureTask<Reply> task = new FutureTask<>(() -> send(call));
        synchronized (this) {
            tries.add(task);
        }
        threads.start(() -> {
            task.run();
            synchronized (this) {
                tries.remove(task);
                closeIfUnused();
            }
            try {
                replies.accept(task.isCancelled()
                    ? new Reply(this, 0, null, LatchException.silence(address)) : task.get());
            } catch (ExecutionException failure) {
                replies.accept(new Reply(this, 0, null, broken(failure.getCause())));
            }
        });
        return task;
    }

    private Reply send(Call call) throws IOException, InterruptedException {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(base + call.method()))
            .header("content-type", "application/json")
            .POST(HttpRequest.BodyPublishers.ofString(call.body().toString()));
        if (!call.identity().isEmpty()) {
            request.header("latchd-identity", call.identity());
        }
        if (cluster != null) {
            request.header("latchd-cluster", cluster);
        }
        HttpClient client = open();
        long sentAt = Clock.now();
        HttpResponse<byte[]> response = client.send(request.build(), HttpResponse.BodyHandlers.ofByteArray());
        Json body = Json.parse(new String(response.body(), StandardCharsets.UTF_8));
        if (response.statusCode() == 200 && body != null) {
            answeredAt = Clock.now();
            return new Reply(this, sentAt, body, null);
        }
        return new Reply(this, sentAt, null, refusal(response, body == null ? new Json() : body));
    }

    private LatchException refusal(HttpResponse<?> response, Json body) {
        int status = response.statusCode();
        String reason = response.headers().firstValue("trailer-latchd-reason").orElse("");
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
        long retryAfter = response.headers().firstValueAsLong("trailer-latchd-retry-after-ms").orElse(-1);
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
        if (failure instanceof LinkageError) {
            return new LatchException(Kind.REFUSED, "modules", "latchd needs java.net.http and Gson: " + failure);
        }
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

    private synchronized HttpClient open() {
        if (http == null) {
            // The selector's thread reads the answers itself, which saves a hop. No code of the program runs there.
            http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY)
                .executor(Runnable::run).sslContext(context)
                .sslParameters(new SSLParameters(null, new String[] {"TLSv1.3"})).build();
            group = Thread.currentThread().getThreadGroup();
        }
        return http;
    }

    boolean hasAnsweredWithin(long millis) {
        return Clock.now() - answeredAt < millis;
    }

    synchronized int load() {
        return tries.size();
    }

    synchronized boolean isIdle() {
        return http != null && tries.isEmpty();
    }

    synchronized void retire() {
        retired = true;
        closeIfUnused();
    }

    synchronized void abort() {
        tries.forEach(task -> task.cancel(true));
        retire();
    }

    private void closeIfUnused() {
        if (!retired || !isIdle()) {
            return;
        }
        try {
            HttpClient.class.getMethod("shutdownNow").invoke(http);
        } catch (ReflectiveOperationException beforeJava21) {
            // An interrupt ends the selector and its connections. Otherwise only the garbage collector would.
            String name = http.toString().replaceAll(".*\\((\\d+)\\)", "HttpClient-$1-SelectorManager");
            Thread[] all = new Thread[2 * group.activeCount() + 64];
            Arrays.stream(all, 0, group.enumerate(all)).filter(thread -> name.equals(thread.getName()))
                .forEach(Thread::interrupt);
        }
        http = null;
    }
}
