import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import latchd.LatchClient;
import latchd.LatchException;
import latchd.LatchState;
import latchd.Options;

/** The Java worker. README.md has its commands and records. */
public final class Worker {
    interface Call {
        void run() throws IOException, InterruptedException;
    }

    static final AtomicReference<LatchClient> CLIENT = new AtomicReference<>();
    private static final List<LatchClient> CLIENTS = new CopyOnWriteArrayList<>();
    private static final long SUSPENDED = Long.getLong("suspended");
    private static final OutputStream RECORDS = new FileOutputStream(FileDescriptor.out);

    private Worker() { }

    static long now() {
        return System.nanoTime() + SUSPENDED;
    }

    static Duration ms(String text) {
        return Duration.ofMillis(Long.parseLong(text));
    }

    static LatchClient newClient() {
        LatchClient client = LatchClient.create();
        CLIENTS.add(client);
        return client;
    }

    static void tell(String job, String text) {
        tell(now(), job, text);
    }

    static void tell(long at, String job, String text) {
        try {
            RECORDS.write((at + " " + job + " " + text.replace('\n', ' ') + "\n").getBytes(StandardCharsets.UTF_8));
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    /** Records the error of a call. An interrupt is a cancellation. */
    static void attempt(String job, Call call) {
        try {
            call.run();
        } catch (LatchException failure) {
            String kind = switch (failure.kind()) {
                case MIXED_CLUSTERS -> "mixed";
                case CLOSED -> "refused";
                default -> failure.kind().name().toLowerCase(Locale.ROOT);
            };
            tell(job, "error " + kind + " " + failure.getMessage());
        } catch (IllegalArgumentException failure) {
            tell(job, "error invalid " + failure.getMessage());
        } catch (InterruptedException cancelled) {
            Thread.currentThread().interrupt();
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    private static boolean show(String job, LatchState state) {
        LatchState.Holder holder = state.holder().orElse(new LatchState.Holder("-", 0, 0, ""));
        String value = holder.value().isEmpty() ? "-" : holder.value();
        tell(job, "state " + holder.name() + " " + Long.toUnsignedString(holder.token()) + " " + value);
        return true;
    }

    private static int burst(String job, int calls, int latches, Duration ttl) throws InterruptedException {
        ExecutorService pool = Executors.newFixedThreadPool(256);
        Options options = Options.defaults().ttl(ttl).participant(job);
        AtomicInteger count = new AtomicInteger();
        for (int number = 0; number < calls; number++) {
            String latch = job + "-" + number % latches;
            pool.execute(() -> {
                try {
                    CLIENT.get().acquire(latch, options).close();
                    count.incrementAndGet();
                } catch (LatchException | InterruptedException failure) {
                    // The count shows it.
                }
            });
        }
        pool.shutdown();
        pool.awaitTermination(1, TimeUnit.DAYS);
        return count.get();
    }

    /** Returns the number of calls or children that have succeeded. */
    private static int perform(Job job, String[] words) throws IOException, InterruptedException {
        String name = words[1];
        int count = 0;
        switch (words[0]) {
            case "take", "lock", "elect" -> job.takePart();
            case "get" -> show(name, CLIENT.get().get(words[2]));
            case "observe" -> CLIENT.get().observe(words[2], Options.defaults(), state -> show(name, state));
            case "close" -> CLIENT.getAndSet(newClient()).close();
            case "burst" -> count = burst(name, Integer.parseInt(words[2]), Integer.parseInt(words[3]), ms(words[4]));
            case "fork" -> {
                while (count < 10 && new ProcessBuilder("true").start().waitFor() == 0) {
                    count++;
                }
            }
            default -> tell(name, "crash the command " + words[0] + " is not known");
        }
        return count;
    }

    private static Thread start(String job, Call call) {
        Thread thread = new Thread(() -> attempt(job, call), job);
        thread.start();
        return thread;
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) ->
            tell(thread.getName(), "crash " + failure + " " + Arrays.toString(failure.getStackTrace())));
        CLIENT.set(newClient());
        Map<String, Job> jobs = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.strip().split(" +");
            String name = words[1];
            Job known = jobs.get(name);
            switch (words[0]) {
                case "program" -> {
                    new Program(words).run();
                    return;
                }
                case "check" -> known.check();
                case "publish" -> start(name, () -> known.publish(words[2]));
                case "cancel" -> start(name, () -> {
                    known.cancel();
                    known.thread.join();
                    tell(name, "cancelled");
                });
                default -> {
                    Job job = new Job(words);
                    jobs.put(name, job);
                    job.thread = start(name, () -> {
                        AtomicInteger count = new AtomicInteger();
                        attempt(name, () -> count.set(perform(job, words)));
                        tell(name, "done " + count);
                    });
                }
            }
        }
        jobs.forEach((name, job) -> start(name, job::cancel));
        for (Job job : jobs.values()) {
            job.thread.join();
        }
        // There is no System.exit, so a thread of the library that keeps the JVM alive would show.
        CLIENTS.forEach(LatchClient::close);
    }
}
