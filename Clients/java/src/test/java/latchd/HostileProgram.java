package latchd;

import java.time.Duration;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Semaphore;
import java.util.logging.Logger;

/** A program whose JVM has a full common pool, a blocked log, and a proxy that nothing may use. */
final class HostileProgram {
    private HostileProgram() { }

    public static void main(String[] names) throws Exception {
        Semaphore never = new Semaphore(0);
        for (int task = 0; task < 8; task++) {
            ForkJoinPool.commonPool().execute(never::acquireUninterruptibly);
        }
        Options options = Options.defaults().ttl(Duration.ofHours(1));
        LatchClient.Builder settings = LatchClient.builder().timeout(Duration.ofMinutes(1));
        try (LatchClient closed = settings.build()) {
            closed.acquire(names[0], options).close();
        }
        while (Thread.getAllStackTraces().keySet().stream()
            .anyMatch(thread -> thread.getName().equals("latchd"))) {
            Thread.sleep(20);
        }
        Logger log = Logger.getLogger("latchd");
        log.setFilter(line -> {
            never.acquireUninterruptibly();
            return false;
        });
        LatchClient client = settings.build();
        Grant kept = client.acquire(names[0], options);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            kept.close();
            client.close();
            log.setFilter(null);
        }));
        Grant brief = client.acquire(names[1], options.ttl(Duration.ofSeconds(3)));
        System.out.println("holds");
        System.in.read();
        System.out.println(brief.isValid() + " " + kept.isValid());
        kept.draining().await();
    }
}
