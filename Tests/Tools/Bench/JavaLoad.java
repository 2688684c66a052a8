import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.locks.Lock;
import java.util.function.Function;
import java.util.stream.LongStream;
import latchd.LatchClient;
import latchd.Options;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * Makes lock cycles with one client: {@code JavaLoad acquire|zookeeper ENDPOINT}.
 *
 * <p>A line of input is a round: THREADS LATCHES MILLISECONDS. The program prints a line of JSON when the count begins,
 * one when it ends, and one with the result. An error or a second holder makes it fail.
 */
public final class JavaLoad {
    /** The call locks, and the close of its result unlocks. */
    private interface Mutex extends Callable<AutoCloseable> { }

    private enum Phase { CHECK, SETTLE, COUNT, OVER }

    private static final int TTL_MS = 30_000;

    private final AtomicIntegerArray holders;
    private final CountDownLatch newcomers;
    private volatile Phase phase = Phase.CHECK;

    private JavaLoad(int threads, int latches) {
        holders = new AtomicIntegerArray(latches);
        newcomers = new CountDownLatch(threads);
    }

    private static Function<String, Mutex> ofLatchd(String endpoint) {
        LatchClient client = LatchClient.builder().endpoints(endpoint).tls(null).build();
        return name -> {
            Lock lock = client.newLock(name, Options.defaults().ttl(Duration.ofMillis(TTL_MS)));
            return () -> {
                lock.lock();
                return lock::unlock;
            };
        };
    }

    private static Function<String, Mutex> ofCurator(String endpoint) {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(endpoint).ensembleTracker(false)
            .sessionTimeoutMs(TTL_MS).retryPolicy(new ExponentialBackoffRetry(1000, 3)).build();
        client.start();
        return name -> {
            InterProcessMutex lock = new InterProcessMutex(client, "/" + name);
            return () -> {
                lock.acquire();
                return lock::release;
            };
        };
    }

    private void work(Mutex mutex, int latch, LongStream.Builder waits) {
        for (boolean isNew = true; phase != Phase.OVER; isNew = false) {
            long called = System.nanoTime();
            try (AutoCloseable held = mutex.call()) {
                if (holders.incrementAndGet(latch) > 1) {
                    throw new IllegalStateException("two threads hold the latch " + latch);
                } else if (phase == Phase.COUNT) {
                    waits.add(System.nanoTime() - called);
                } else if (phase == Phase.CHECK) {
                    // Otherwise a second holder would hardly ever meet the first.
                    Thread.sleep(1);
                }
                holders.decrementAndGet(latch);
            } catch (Exception failure) {
                failure.printStackTrace();
                System.exit(1);
            }
            if (isNew) {
                newcomers.countDown();
            }
        }
    }

    private void play(Function<String, Mutex> mutexes, long millis) throws InterruptedException {
        List<Thread> threads = new ArrayList<>();
        List<LongStream.Builder> waits = new ArrayList<>();
        while (threads.size() < newcomers.getCount()) {
            int latch = threads.size() % holders.length();
            LongStream.Builder own = LongStream.builder();
            waits.add(own);
            threads.add(new Thread(() -> work(mutexes.apply("java-" + latch), latch, own)));
        }
        threads.forEach(Thread::start);
        newcomers.await();
        phase = Phase.SETTLE;
        Thread.sleep(500);
        System.out.println("{}");
        long began = System.nanoTime();
        phase = Phase.COUNT;
        Thread.sleep(millis);
        phase = Phase.OVER;
        double seconds = (System.nanoTime() - began) / 1e9;
        System.out.println("{}");
        for (Thread thread : threads) {
            thread.join();
        }
        long[] all = waits.stream().flatMapToLong(LongStream.Builder::build).sorted().toArray();
        System.out.printf(Locale.ROOT, "{\"cycles\": %d, \"seconds\": %f, \"p50_ms\": %s, \"p99_ms\": %s}%n",
            all.length, seconds, percentile(all, 50), percentile(all, 99));
    }

    private static Double percentile(long[] sorted, long share) {
        return sorted.length == 0 ? null : sorted[(int) ((sorted.length - 1) * share / 100)] / 1e6;
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Function<String, Mutex> mutexes =
            "zookeeper".equals(arguments[0]) ? ofCurator(arguments[1]) : ofLatchd(arguments[1]);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            JavaLoad round = new JavaLoad(Integer.parseInt(words[0]), Integer.parseInt(words[1]));
            round.play(mutexes, Long.parseLong(words[2]));
        }
        System.exit(0);
    }
}
