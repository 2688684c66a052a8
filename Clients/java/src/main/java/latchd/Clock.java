package latchd;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/** Counts milliseconds, also while the machine sleeps. {@link System#nanoTime} stands still then. */
final class Clock {
    static final long NEVER = Long.MAX_VALUE / 4;
    /** The system's uptime comes in steps of 10 ms. */
    private static final long NOISE = 20;
    private static final long START = System.nanoTime();
    /** The player of the shared histories replaces it. */
    static Clock system =
        new Clock(() -> (System.nanoTime() - START) / 1_000_000, System::currentTimeMillis, Clock::uptime);

    private final LongSupplier awake;
    private final LongSupplier wall;
    private final LongSupplier boot;
    private final long bootLead;
    private volatile long wallLead;
    private volatile long comparedAt;
    private volatile long slept;

    /**
     * {@code boot} is negative on a system without such a clock. Forward steps of the wall clock then count as sleep.
     */
    Clock(LongSupplier awake, LongSupplier wall, LongSupplier boot) {
        this.awake = awake;
        this.wall = wall;
        this.boot = boot;
        bootLead = boot.getAsLong() < 0 ? NEVER : boot.getAsLong() - awake.getAsLong();
        wallLead = wall.getAsLong() - awake.getAsLong();
    }

    static long now() {
        return system.read();
    }

    /** Stays below NEVER, which stands for a limit that nobody has set. */
    static long millis(Duration time) {
        return Math.max(0, Math.min(TimeUnit.MILLISECONDS.convert(time), NEVER - 1));
    }

    /** The uptime is slow to read, so it is asked only once a second, and when the wall clock has jumped. */
    long read() {
        long time = awake.getAsLong();
        if (Math.abs(wall.getAsLong() - time - wallLead) > NOISE || time - comparedAt > 1000) {
            compare();
        }
        return awake.getAsLong() + slept;
    }

    private synchronized void compare() {
        long before;
        long lead;
        do {
            before = awake.getAsLong();
            lead = wall.getAsLong() - before;
        } while (awake.getAsLong() - before > 1);
        long uptime = bootLead == NEVER ? -1 : boot.getAsLong();
        long missed = uptime < 0 ? lead - wallLead : uptime - awake.getAsLong() - bootLead - slept;
        if (missed > NOISE) {
            slept += missed;
        }
        wallLead = lead;
        comparedAt = before;
    }

    private static long uptime() {
        try (InputStream file = new FileInputStream("/proc/uptime")) {
            String text = new String(file.readNBytes(64), StandardCharsets.US_ASCII);
            return (long) (Double.parseDouble(text.split(" ")[0]) * 1000);
        } catch (IOException | NumberFormatException absent) {
            return -1;
        }
    }
}
