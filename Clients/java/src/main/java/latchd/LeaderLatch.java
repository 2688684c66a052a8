package latchd;

import java.io.Closeable;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import latchd.LatchException.Kind;

/**
 * An election. It outlasts outages, and queues again after a loss or a drain.
 *
 * <p>The latch is released only when the work has ended: all listeners have returned from {@code notLeader}, and each
 * thread that was told that it leads has asked again, has closed the election, or has ended its task. A thread that
 * does none of this is waited for while the grant is valid, and for one TTL after a loss or the close.
 */
public final class LeaderLatch implements Closeable {
    /** A participant. Its id is its name in the queue. */
    public record Participant(String id, boolean isLeader) {
        public String getId() {
            return id;
        }
    }

    /** An election is also CLOSED after a final refusal, which {@link #await} throws. */
    public enum State { LATENT, STARTED, CLOSED }

    private static final Pattern IDLE = Pattern.compile(
        "ThreadPoolExecutor.getTask|ForkJoinPool.awaitWork|QueuedThreadPool.Runner.idleJobPoll|^java.lang.Shutdown");

    private final LatchClient client;
    private final Request request;
    private final Object monitor = new Object();
    private final Set<LeaderLatchListener> listeners = new HashSet<>();
    /** The threads that were last told that they lead. */
    private final Set<Thread> workers = new HashSet<>();
    private final ThreadLocal<Boolean> inListener = new ThreadLocal<>();
    private final CountDownLatch finished = new CountDownLatch(1);
    private int busyListeners;
    private boolean started;
    private Thread waiting;
    private Grant grant;
    private RuntimeException end;

    public LeaderLatch(LatchClient client, String name) {
        this(client, name, Options.defaults());
    }

    public LeaderLatch(LatchClient client, String name, String id) {
        this(client, name, Options.defaults().participant(id));
    }

    public LeaderLatch(LatchClient client, String name, Options options) {
        this.client = client;
        request = Request.of(name, options);
    }

    /** Joins the election in the background. */
    public void start() {
        client.checkUsable();
        synchronized (monitor) {
            if (started || end != null) {
                throw new IllegalStateException("an election starts only once");
            }
            started = true;
            client.threads.start(this::run);
        }
    }

    /** Reads the clock. It is false after a loss, a drain or the close. Ask it between the steps of the work. */
    public boolean hasLeadership() {
        return grant().isPresent();
    }

    /** Like {@link #hasLeadership}, but with the grant, for its token. The election closes that grant itself. */
    public Optional<Grant> grant() {
        synchronized (monitor) {
            if (leads()) {
                workers.add(Thread.currentThread());
                return Optional.of(grant);
            }
            if (workers.remove(Thread.currentThread())) {
                monitor.notifyAll();
            }
            return Optional.empty();
        }
    }

    /** Waits until this participant leads. Throws if the election is closed, or was refused for good. */
    public Grant await() throws InterruptedException {
        return awaitUntil(Clock.NEVER).orElseThrow();
    }

    /** The same, but it returns false after this time. */
    public boolean await(long time, TimeUnit unit) throws InterruptedException {
        return awaitUntil(Clock.now() + Math.min(unit.toMillis(time), Clock.NEVER)).isPresent();
    }

    private Optional<Grant> awaitUntil(long until) throws InterruptedException {
        synchronized (monitor) {
            if (Thread.interrupted()) {
                workers.remove(Thread.currentThread());
                throw new InterruptedException();
            }
            while (true) {
                Optional<Grant> held = grant();
                if (end != null) {
                    throw end instanceof LatchException known ? known.here() : end;
                } else if (!started) {
                    throw new IllegalStateException("the election was not started");
                } else if (held.isPresent() || Clock.now() >= until) {
                    return held;
                }
                monitor.wait(Math.max(1, until - Clock.now()));
            }
        }
    }

    /** The listener also hears of a term that has begun already. */
    public void addListener(LeaderLatchListener listener) {
        synchronized (monitor) {
            if (listeners.add(Objects.requireNonNull(listener)) && leads()) {
                tell(listener);
            }
        }
    }

    /** The listener still hears the end of the present term. */
    public void removeListener(LeaderLatchListener listener) {
        synchronized (monitor) {
            listeners.remove(listener);
        }
    }

    public State getState() {
        synchronized (monitor) {
            return end != null ? State.CLOSED : started ? State.STARTED : State.LATENT;
        }
    }

    public String getId() {
        return request.options().fields.text("participant");
    }

    /** Asks the cluster. Without a leader, the participant has an empty id and does not lead. */
    public Participant getLeader() throws InterruptedException {
        return getParticipants().stream().filter(Participant::isLeader).findFirst().orElse(new Participant("", false));
    }

    /** Asks the cluster for the queue. */
    public List<Participant> getParticipants() throws InterruptedException {
        LatchState state = client.get(request.names().get(0), request.options());
        List<Participant> all = new ArrayList<>();
        state.participants().forEach(name -> all.add(new Participant(name, all.size() < state.holders().size())));
        return all;
    }

    private boolean leads() {
        return grant != null && grant.isValid() && !grant.draining().isSet();
    }

    private void run() throws InterruptedException {
        try {
            long pause = 0;
            for (int round = 0; true; round++) {
                long began = Clock.now() + pause;
                long least = participate(pause);
                if (Clock.now() - began >= 10_000) {
                    round = 0;
                }
                long backoff = Math.min(100L << Math.min(round, 6), 5000);
                pause = Math.max(least, backoff) + ThreadLocalRandom.current().nextLong(backoff);
            }
        } catch (RuntimeException | Error failure) {
            synchronized (monitor) {
                boolean isNews = end == null && !client.threads.isClosed();
                end = failure instanceof RuntimeException known ? known : new IllegalStateException(failure);
                monitor.notifyAll();
                if (isNews) {
                    client.threads.warn("the election for " + request + " has ended: " + failure.getMessage());
                }
            }
        } finally {
            finished.countDown();
        }
    }

    /** Queues after the pause, and serves one term. Returns the least pause before the next one. */
    private long participate(long pause) throws InterruptedException {
        try {
            Grant won = queue(pause);
            try {
                lead(won);
            } finally {
                won.abandon();
            }
            return won.place.rejoinAfter();
        } catch (LatchException failure) {
            // A mixture after a good start may be a restore that is under way.
            boolean mayPass = failure.kind() == Kind.UNAVAILABLE || failure.kind() == Kind.SKIPPED
                || failure.kind() == Kind.MIXED_CLUSTERS && client.cluster.isKnown();
            if (!mayPass) {
                throw failure;
            } else if (client.waiters.mayLog(request)) {
                client.threads.warn("the election for " + request + " tries again: " + failure.getMessage());
            }
            return failure.retryAfter;
        }
    }

    /** The close interrupts this method, and no other. */
    private Grant queue(long pause) throws InterruptedException {
        synchronized (monitor) {
            if (end != null) {
                throw end;
            }
            waiting = Thread.currentThread();
        }
        try {
            client.threads.sleep(pause);
            try (Acquisition acquisition = new Acquisition(client, request, Clock.NEVER)) {
                return acquisition.run();
            }
        } finally {
            synchronized (monitor) {
                waiting = null;
                Thread.interrupted();
            }
        }
    }

    private void lead(Grant won) throws InterruptedException {
        synchronized (monitor) {
            if (end != null) {
                return;
            }
            grant = won;
            won.place.keep();
            won.lost().onSet(this::wake);
            won.draining().onSet(this::wake);
            if (leads()) {
                listeners.forEach(this::tell);
            }
            monitor.notifyAll();
            while (leads()) {
                workers.removeIf(thread -> !thread.isAlive());
                monitor.wait(1000);
            }
            monitor.notifyAll();
            awaitWork();
            workers.clear();
            grant = null;
        }
    }

    private void awaitWork() throws InterruptedException {
        long validAt = Clock.now();
        long warnAt = validAt + 10_000;
        while (busyListeners > 0
            || workers.stream().anyMatch(LeaderLatch::mayWork) && Clock.now() < validAt + request.options().ttl) {
            monitor.wait(50);
            if (grant.isValid()) {
                validAt = Clock.now();
            }
            if (Clock.now() > warnAt) {
                warnAt = Clock.NEVER;
                client.threads.warn(
                    "the release of " + request + " waits for " + busyListeners + " listeners and for " + workers);
            }
        }
    }

    /**
     * A thread that waits in its pool has ended the task that asked, such as a health check. It may never ask again.
     * A thread in {@link System#exit} never returns to its work, and waits for the hook that closes the election.
     */
    private static boolean mayWork(Thread thread) {
        return thread.isAlive() && Stream.of(thread.getStackTrace())
            .noneMatch(frame -> IDLE.matcher(frame.getClassName() + "." + frame.getMethodName()).find());
    }

    private void tell(LeaderLatchListener listener) {
        Place place = grant.place;
        CountDownLatch returned = new CountDownLatch(1);
        callListener(() -> {
            try {
                listener.isLeader();
            } catch (Throwable failure) {
                client.threads.warn("a listener of " + request + " has failed", failure);
                place.lose("failed", "a listener has thrown");
            } finally {
                returned.countDown();
            }
        });
        callListener(() -> {
            awaitStepDown();
            if (!returned.await(100, TimeUnit.MILLISECONDS)) {
                listener.notLeader();
                Threads.uninterruptibly(returned::await);
            }
            listener.notLeader();
        });
    }

    private void callListener(Threads.Task call) {
        busyListeners++;
        client.threads.start(() -> {
            inListener.set(true);
            try {
                call.run();
            } finally {
                inListener.remove();
                synchronized (monitor) {
                    workers.remove(Thread.currentThread());
                    busyListeners--;
                    monitor.notifyAll();
                }
            }
        });
    }

    private void awaitStepDown() throws InterruptedException {
        synchronized (monitor) {
            while (leads()) {
                monitor.wait();
            }
        }
    }

    private void wake() {
        synchronized (monitor) {
            monitor.notifyAll();
        }
    }

    /**
     * Leaves the election. It waits for the work and the release, at most for the client's timeout. Both go on after
     * that.
     */
    @Override
    public void close() {
        synchronized (monitor) {
            end = LatchException.closed("election");
            workers.remove(Thread.currentThread());
            if (waiting != null) {
                waiting.interrupt();
            }
            if (grant != null) {
                grant.place.lose("closed", "the election is closed");
            }
            monitor.notifyAll();
            if (!started || inListener.get() != null) {
                return;
            }
        }
        Threads.uninterruptibly(() -> finished.await(client.timeout, TimeUnit.MILLISECONDS));
    }
}
