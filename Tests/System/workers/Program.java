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
    private final String name;
    private final Options options;
    private final boolean elects;
    private final String ending;
    private final Path folder;
    private final CountDownLatch begun = new CountDownLatch(1);
    private final LatchClient own = Worker.CLIENT.get();
    private final LeaderLatch election;

    Program(String[] words) {
        job = words[1];
        name = words[2];
        options = Options.defaults().ttl(Worker.ms(words[3])).participant(job);
        elects = "elect".equals(words[4]);
        ending = words[5];
        folder = Path.of(words[6]);
        election = new LeaderLatch(own, name, options);
    }

    void run() throws InterruptedException {
        // The program may end by an error, which is no crash of the worker.
        Thread.currentThread().setUncaughtExceptionHandler((thread, failure) -> { });
        Thread closer = new Thread(this::closeOnDemand);
        closer.setDaemon(true);
        closer.start();
        if (!"timeout".equals(ending)) {
            takePart();
            return;
        }
        FutureTask<Void> call = new FutureTask<>(this::takePart);
        new Thread(call).start();
        begun.await();
        try {
            call.get(100, TimeUnit.MILLISECONDS);
        } catch (TimeoutException | ExecutionException late) {
            call.cancel(true);
        }
        close();
    }

    private Void takePart() throws InterruptedException {
        if (elects) {
            try (LatchClient client = own; LeaderLatch latch = election) {
                Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
                latch.start();
                while (begun.getCount() > 0) {
                    latch.runAsLeader(grant -> work(grant));
                }
            }
        } else {
            try (LatchClient client = own) {
                Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
                client.runWithLatch(name, options, grant -> work(grant));
            }
        }
        return null;
    }

    private void closeOnDemand() {
        while (!Files.exists(folder.resolve("close"))) {
            Job.pause(50);
        }
        Worker.tell(job, "closing");
        close();
    }

    private void close() {
        election.close();
        own.close();
    }

    private void work(Grant grant) throws InterruptedException {
        Worker.tell(job, "begin " + name + " " + grant.slot() + " " + Long.toUnsignedString(grant.token()));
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
