import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import latchd.Grant;
import latchd.LatchClient;
import latchd.LatchException;
import latchd.LatchLock;
import latchd.LeaderLatch;
import latchd.Options;
import latchd.Signal;

/** A command of the Java worker, and its work under a latch. */
final class Job {
    private static final long STEP = 50;
    private static final Set<String> REASONS =
        Set.of("deadline", "evicted", "handed-over", "deleted", "ended", "denied", "preempted");

    Thread thread;
    private final String[] words;
    private final String verb;
    private final String name;
    private final Map<String, String> given = new HashMap<>();
    private final Semaphore news = new Semaphore(0);
    private volatile Grant newest;
    private volatile LeaderLatch election;
    private volatile boolean isCancelled;
    private boolean isFinished;

    Job(String[] words) {
        this.words = words;
        verb = words[0];
        name = words[1];
    }

    /** An election is closed, so its work depends on the library's signal. Other jobs are interrupted. */
    void cancel() {
        isCancelled = true;
        if (!"elect".equals(verb)) {
            thread.interrupt();
            news.release();
        } else if (election != null) {
            election.close();
        }
    }

    void check() {
        Grant grant = newest;
        tell(grant != null && grant.isValid() ? "valid " + grant.remaining().toMillis() : "invalid");
    }

    void publish(String value) throws InterruptedException {
        newest.publish(value);
        tell("published");
    }

    void takePart() throws InterruptedException {
        Options options = readOptions();
        LatchClient own = has("own") ? Worker.newClient() : null;
        while (true) {
            LatchClient client = own != null ? own : Worker.CLIENT.get();
            Worker.attempt(name, () -> {
                switch (verb) {
                    case "elect" -> elect(new LeaderLatch(client, words[2], options));
                    case "lock" -> lock(client.newLock(words[2], options));
                    default -> {
                        try (Grant grant = client.acquire(words[2], options)) {
                            work(grant);
                        }
                    }
                }
            });
            tell("released");
            if (!has("again") || isFinished || isCancelled) {
                return;
            }
            Thread.sleep(STEP);
        }
    }

    private Options readOptions() {
        Options options = Options.defaults().ttl(Worker.ms(words[3])).participant(name);
        for (String word : Arrays.copyOfRange(words, 4, words.length)) {
            String key = word.split("=")[0];
            String value = word.substring(word.indexOf('=') + 1);
            given.put(key, value);
            options = switch (key) {
                case "wait" -> options.waitAtMost(Worker.ms(value));
                case "slots" -> options.slots(number(key));
                case "interval" -> options.minInterval(Worker.ms(value));
                case "shared" -> options.shared();
                case "priority" -> options.priority(number(key));
                case "preempt" -> options.preempt(Worker.ms(value));
                case "also" -> options.also(value);
                default -> options;
            };
        }
        // Java refuses preemption by default. Other jobs ask for the defaults of the other libraries.
        if (has("no-preempt")) {
            return options;
        }
        boolean isRanked = number("priority") != 0 || has("preempt");
        return options.preemption(isRanked ? Options.Preemption.ALLOW : Options.Preemption.ASK);
    }

    private void lock(LatchLock lock) throws InterruptedException {
        if (!has("wait")) {
            lock.lockInterruptibly();
        } else if (!lock.tryLock(number("wait"), TimeUnit.MILLISECONDS)) {
            tell("error busy tryLock has returned false");
            return;
        }
        work(lock.grant());
        try {
            lock.unlock();
        } catch (LatchException failure) {
            if (failure.kind() != LatchException.Kind.LOST) {
                throw failure;
            }
        }
    }

    private void elect(LeaderLatch latch) throws InterruptedException {
        try (latch) {
            latch.start();
            election = latch;
            while (!isFinished && !isCancelled) {
                work(latch.await());
            }
        } catch (LatchException failure) {
            if (!isCancelled) {
                throw failure;
            }
        }
    }

    private void work(Grant grant) {
        newest = grant;
        StringBuilder begin = new StringBuilder("begin");
        for (Grant.Part part : grant.parts()) {
            begin.append(" " + part.name() + " " + part.slot() + " " + Long.toUnsignedString(part.token()));
        }
        tell(begin.toString());
        isFinished = makeSteps(grant);
        if (!isFinished) {
            pause(number("linger"));
        }
        tell("end");
        if (isFinished && has("fails")) {
            grant.abandon();
        }
    }

    /** Returns whether the work is whole. */
    private boolean makeSteps(Grant grant) {
        AtomicBoolean lost = listen(grant.lost());
        AtomicBoolean draining = listen(grant.draining());
        boolean isAsked = false;
        int steps = number("steps");
        for (int done = 0; steps == 0 || done < steps; done++) {
            long at = Worker.now();
            boolean isSignalled = lost.get() || isCancelled && election == null;
            // The actions of two signals may run in any order.
            if (!isAsked && (draining.get() || isSignalled && grant.draining().isSet())) {
                isAsked = true;
                tell("draining");
                if (election != null || has("yields")) {
                    return false;
                }
            }
            if (isSignalled) {
                tellLoss(grant);
                return false;
            } else if (steps == 0) {
                news.acquireUninterruptibly();
            } else {
                boolean isValid = (done == 0 || !has("listens")) && grant.isValid();
                Worker.tell(at, name, isValid ? "step " + (at + grant.remaining().toNanos()) : "work");
                pause(STEP);
            }
        }
        return true;
    }

    /** {@code isSet} would read the clock, and so hide a timer that does not fire. */
    private AtomicBoolean listen(Signal signal) {
        AtomicBoolean isHeard = new AtomicBoolean();
        signal.onSet(() -> {
            isHeard.set(true);
            news.release();
        });
        return isHeard;
    }

    private void tellLoss(Grant grant) {
        long late = -grant.remaining().toMillis();
        tell("lost");
        try {
            grant.check();
        } catch (LatchException loss) {
            if (!"closed".equals(loss.reason())) {
                tell("cause " + (REASONS.contains(loss.reason()) ? loss.reason() : "other") + " " + late);
            }
        }
    }

    /** An interrupt does not shorten the pause, and the release still meets it. */
    static void pause(long millis) {
        long end = System.nanoTime() + Duration.ofMillis(millis).toNanos();
        boolean isInterrupted = false;
        while (System.nanoTime() < end) {
            isInterrupted |= Thread.interrupted();
            LockSupport.parkNanos(end - System.nanoTime());
        }
        if (isInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private boolean has(String option) {
        return given.containsKey(option);
    }

    private int number(String option) {
        return Integer.parseInt(given.getOrDefault(option, "0"));
    }

    private void tell(String text) {
        Worker.tell(name, text);
    }
}
