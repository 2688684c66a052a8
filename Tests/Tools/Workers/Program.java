import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import latchd.Grant;
import latchd.LatchClient;
import latchd.LeaderLatch;
import latchd.Options;

/** The command `program`: the README's program, with a block that ends in a given way. */
final class Program {
    private final String job;
    private final String latch;
    private final Options options;
    private final boolean elects;
    private final String ending;
    private final Path folder;
    private final CountDownLatch begun = new CountDownLatch(1);

    Program(String[] words) {
        job = words[1];
        latch = words[2];
        options = Options.defaults().ttl(Worker.ms(words[3])).participant(job);
        elects = "elect".equals(words[4]);
        ending = words[5];
        folder = Path.of(words[6]);
    }

    void run() throws InterruptedException {
        // The program may end by an error, which is no crash of the worker.
        Thread.currentThread().setUncaughtExceptionHandler((thread, failure) -> { });
        try (LatchClient client = Worker.CLIENT.get(); LeaderLatch election = new LeaderLatch(client, latch, options)) {
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            Thread closer = new Thread(() -> closeOnDemand(client, election));
            closer.setDaemon(true);
            closer.start();
            if (!"timeout".equals(ending)) {
                takePart(client, election);
                return;
            }
            FutureTask<Void> call = new FutureTask<>(() -> takePart(client, election));
            new Thread(call).start();
            begun.await();
            try {
                call.get(100, TimeUnit.MILLISECONDS);
            } catch (TimeoutException | ExecutionException late) {
                call.cancel(true);
            }
        }
    }

    private Void takePart(LatchClient client, LeaderLatch election) throws InterruptedException {
        if (elects) {
            election.start();
            election.runAsLeader(this::work);
        } else {
            client.runWithLatch(latch, options, this::work);
        }
        return null;
    }

    private void closeOnDemand(LatchClient client, LeaderLatch election) {
        while (!Files.exists(folder.resolve("close"))) {
            Job.pause(50);
        }
        Worker.tell(job, "closing");
        election.close();
        client.close();
    }

    private void work(Grant grant) throws InterruptedException {
        Worker.tell(job, "begin " + latch + " " + grant.slot() + " " + Long.toUnsignedString(grant.token()));
        begun.countDown();
        if ("cancel".equals(ending)) {
            new Thread(Thread.currentThread()::interrupt).start();
        }
        while (!Files.exists(folder.resolve("end"))) {
            Worker.tell(job, "work");
            Job.pause(100);
        }
        Worker.tell(job, "end");
        switch (ending) {
            case "error" -> throw new IllegalStateException("the work has failed");
            case "panic" -> Worker.tell(job, "crash there is room for " + new long[Integer.MAX_VALUE].length);
            case "timeout" -> throw new InterruptedException();
            default -> { }
        }
    }
}
