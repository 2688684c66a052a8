package latchd;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/** How to take a latch. A value never changes: each method returns a new one. */
public final class Options {
    /** What a preemptor of higher priority can do to this holder. An operator can always drain it. */
    public enum Preemption {
        /** Nothing. This is the default. */
        REFUSE,
        /**
         * It sets {@link Grant#draining}, and waits for the release. Only an election sees a loss when the time is
         * over.
         */
        ASK,
        /** It asks, and the grant is lost when the time to drain is over. */
        ALLOW
    }

    private static final Duration DAY = Duration.ofDays(1);
    private static final Options DEFAULTS = new Options(
        new Json().put("participant", hostName() + "-" + ProcessHandle.current().pid()), "default", 10_000, Clock.NEVER,
            List.of());

    /** The part of the AcquireRequest that is the same for each call. */
    final Json fields;
    final String namespace;
    final long ttl;
    final long wait;
    final List<String> also;
    final int priority;

    private Options(Json fields, String namespace, long ttl, long wait, List<String> also) {
        this.fields = fields;
        this.namespace = namespace;
        this.ttl = ttl;
        this.wait = wait;
        this.also = also;
        priority = fields.has("priority") ? Integer.parseInt(fields.text("priority")) : 0;
    }

    public static Options defaults() {
        return DEFAULTS;
    }

    /** How long the latch outlives this program. The default is 10 s. A grant survives an outage of half of it. */
    public Options ttl(Duration time) {
        return new Options(fields, namespace, millis(time, 10, DAY, "the TTL must be 10 ms to 24 h"), wait, also);
    }

    /**
     * Limits the time in the queue. The first answer may still take the client's timeout. Zero only tries. Locks and
     * elections ignore it.
     */
    public Options waitAtMost(Duration time) {
        return new Options(fields, namespace, ttl, Clock.millis(time), also);
    }

    /** The default is "default". */
    public Options namespace(String name) {
        return new Options(fields, text("namespace", name), ttl, wait, also);
    }

    /** Takes these latches too, all or none. Such groups never deadlock with each other. */
    public Options also(String... names) {
        List<String> all = Stream.concat(also.stream(), Stream.of(names).map(one -> name("name", one))).toList();
        require(all.size() < 64, "a group has at most 64 latches");
        return new Options(fields, namespace, ttl, wait, all);
    }

    /** The name in the queue. The default is the host name and the process id. */
    public Options participant(String name) {
        return with("participant", name("participant", name));
    }

    /** Publishes a text with the grant, such as an address. */
    public Options value(String value) {
        return with("value", text("value", value));
    }

    /** Lets so many participants hold at once. All must name the same number. */
    public Options slots(int count) {
        require(count >= 1 && count <= 1000, "the slots must be 1 to 1000, not " + count);
        return with("slots", count);
    }

    /** Skips the call if a term began less than this long ago. */
    public Options minInterval(Duration time) {
        return with("minIntervalMs", millis(time, 0, Duration.ofDays(400), "the interval must be 0 to 400 days"));
    }

    /** Makes the participant a reader. Readers hold together, and any other participant holds alone. */
    public Options shared() {
        return with("shared", true);
    }

    /** Waits before all of lower priority. The default is 0. */
    public Options priority(int rank) {
        return with("priority", rank);
    }

    /** Asks a holder of lower priority to finish within this time. */
    public Options preempt(Duration drain) {
        return with("preemptDrainMs", millis(drain, 1, DAY, "the time to drain must be 1 ms to 24 h"));
    }

    /** Says whether others may preempt this holder. */
    public Options preemption(Preemption rule) {
        return with("hearsDrain", rule.equals(Preemption.ALLOW)).with("keepsGrant", rule.equals(Preemption.ASK));
    }

    private Options with(String field, Object value) {
        return new Options(new Json(fields.fields().deepCopy()).put(field, value), namespace, ttl, wait, also);
    }

    static void require(boolean condition, String message) {
        if (!condition) {
            throw new IllegalArgumentException(message);
        }
    }

    static long millis(Duration time, long least, Duration most, String rule) {
        require(time.compareTo(Duration.ofMillis(least)) >= 0 && time.compareTo(most) <= 0, rule + ", not " + time);
        return time.toMillis();
    }

    static String name(String what, String name) {
        require(!text(what, name).isEmpty(), "the " + what + " is empty");
        return name;
    }

    static String text(String what, String text) {
        byte[] bytes = Objects.requireNonNull(text, what).getBytes(StandardCharsets.UTF_8);
        require(bytes.length <= 1024, "the " + what + " has more than 1024 bytes");
        require(new String(bytes, StandardCharsets.UTF_8).equals(text),
            "the " + what + " has half of a surrogate pair");
        return text;
    }

    /** InetAddress would ask the name service, which may hang. */
    private static String hostName() {
        try {
            return Files.readAllLines(Path.of("/proc/sys/kernel/hostname")).get(0);
        } catch (IOException absent) {
            return System.getenv().getOrDefault("HOSTNAME", System.getenv().getOrDefault("COMPUTERNAME", "java"));
        }
    }
}
