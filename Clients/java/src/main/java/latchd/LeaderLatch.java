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
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import latchd.LatchException.Kind;

/**
 * An election. It outlasts outages, and queues again after a loss or a drain.
 *
 * <p>Do the work in {@link #runAsLeader} or {@link #runIfLeader}. The latch is released only when the work has ended:
 * all blocks have returned, all listeners have returned from {@code notLeader}, and each other thread that was told
 * that it leads has asked again, has closed the election, or has ended its task. A latch that is lost in the cluster
 * passes on after one TTL, and the election queues again when its blocks and listeners have returned.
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

    private final LatchClient client;
    private final Request request;
    private final Object monitor = new Object();
    private final Set<LeaderLatchListener> listeners = new HashSet<>();
    private final Workers workers = new Workers();
    private final Changes changes = new Changes();
    /** These are made early, for the reason given at {@link Threads#outlastFullHeap}. */
    private final Threads.Task ending = this::endAfterFailure;
    private final BooleanSupplier follows = () -> !isLeader();
    private Throwable fatal;
    private volatile boolean finished;
    /** What the blocks of this term have done. */
    private boolean hasSucceeded;
    private boolean hasFailed;
    private int busyListeners;
    private volatile boolean started;
    private Thread waiting;
    private volatile Grant grant;
    private volatile RuntimeException end;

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

    /**
     * Runs the block in this thread if this participant leads. A drain and the close wait for it, so a long block
     * should return when {@link #isLeader} is false. A block that throws does not end the term.
     *
     * @return whether the block has run to its end under a valid grant. The loss that {@link Grant#check} throws in the
     *     block gives false.
     */
    public <E extends Exception> boolean runIfLeader(LatchClient.Task<E> block) throws E {
        return runBlock(block).orElse(false);
    }

    /** Waits until this participant leads, and goes on like {@link #runIfLeader}. It throws as {@link #await} does. */
    public <E extends Exception> boolean runAsLeader(LatchClient.Task<E> block) throws E, InterruptedException {
        // No new term can begin while the caller belongs to the work of this one.
        if (workers.enclosesCaller()) {
            return runIfLeader(block);
        }
        Optional<Boolean> result = Optional.empty();
        while (result.isEmpty()) {
            awaitTerm(Clock.NEVER);
            result = runBlock(block);
        }
        return result.get();
    }

    /** Is empty if this participant does not lead. */
    private <E extends Exception> Optional<Boolean> runBlock(LatchClient.Task<E> block) throws E {
        Thread thread = Thread.currentThread();
        Grant held;
        boolean isOutermost;
        synchronized (monitor) {
            if (!leadsOrForgets()) {
                return Optional.empty();
            }
            held = grant;
            isOutermost = workers.blocks.add(thread);
        }
        boolean isWhole = false;
        boolean hasReturned = false;
        try {
            block.run(held);
            hasReturned = true;
            isWhole = held.isValid();
        } catch (LatchException failure) {
            if (held.isValid() || !held.place.loss().getMessage().equals(failure.getMessage())) {
                throw failure;
            }
        } finally {
            synchronized (monitor) {
                hasSucceeded |= isWhole;
                hasFailed |= !isWhole || thread.isInterrupted();
                if (isOutermost) {
                    workers.blocks.remove(thread);
                }
            }
            if (isOutermost && (!hasReturned || thread.isInterrupted())) {
                held.place.noteFailure();
            }
        }
        return Optional.of(isWhole);
    }

    /** Reads the clock, and has no effect. It is false after a loss, a drain or the close. It protects no work. */
    public boolean isLeader() {
        Grant held = grant;
        return end == null && held != null && held.isValid() && !held.draining().isSet();
    }

    /**
     * Like {@link #isLeader}, but after true the release waits for this thread: while the grant is valid, and for one
     * TTL more. Ask it between the steps of the work. Prefer {@link #runIfLeader}, which sees the end of the work.
     *
     * <p><b>After false, this thread's work counts as ended</b>, even if it began with {@link #await}. The next holder
     * may then begin at once. So use {@link #isLeader} in a log line.
     */
    public boolean hasLeadership() {
        return grant().isPresent();
    }

    /** Like {@link #hasLeadership}, but with the grant, for its token. The election closes that grant itself. */
    public Optional<Grant> grant() {
        return tellCaller(false);
    }

    private Optional<Grant> tellCaller(boolean hasWaited) {
        synchronized (monitor) {
            if (!leadsOrForgets()) {
                return Optional.empty();
            }
            if (!workers.enclosesCaller()) {
                if (!workers.told.add(Thread.currentThread())) {
                    workers.retold.add(Thread.currentThread());
                }
                hasFailed = true; // Nobody sees how this work ends.
                if (hasWaited) {
                    workers.awaited.add(Thread.currentThread());
                }
            }
            return Optional.of(grant);
        }
    }

    /** A thread that hears that it does not lead has ended its work. */
    private boolean leadsOrForgets() {
        boolean leads = isLeader();
        if (!leads && workers.forget(Thread.currentThread())) {
            changes.announce();
        }
        return leads;
    }

    /**
     * Waits until this participant leads. Throws if the election is closed, or was refused for good. The release waits
     * for this thread as after {@link #hasLeadership}, but after a close until its task has ended. Prefer
     * {@link #runAsLeader}.
     */
    public Grant await() throws InterruptedException {
        return awaitUntil(Clock.NEVER).orElseThrow();
    }

    /** The same, but it returns false after this time. */
    public boolean await(long time, TimeUnit unit) throws InterruptedException {
        return awaitUntil(Clock.now() + Math.min(unit.toMillis(time), Clock.NEVER)).isPresent();
    }

    private Optional<Grant> awaitUntil(long until) throws InterruptedException {
        Optional<Grant> held = Optional.empty();
        while (held.isEmpty() && awaitTerm(until)) {
            held = tellCaller(true);
        }
        return held;
    }

    private boolean awaitTerm(long until) throws InterruptedException {
        if (Thread.interrupted()) {
            workers.forget(Thread.currentThread());
            throw new InterruptedException();
        }
        return changes.await(() -> {
            boolean leads = leadsOrForgets();
            if (!leads && end != null) {
                throw end instanceof LatchException known ? known.here() : end;
            } else if (!started) {
                throw new IllegalStateException("the election was not started");
            }
            return leads;
        }, Clock.NEVER, until);
    }

    /** The listener also hears of a term that has begun already. */
    public void addListener(LeaderLatchListener listener) {
        synchronized (monitor) {
            if (listeners.add(Objects.requireNonNull(listener)) && isLeader()) {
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

    private void run() throws InterruptedException {
        try {
            Threads.outlastFullHeap(this::serveTerms);
        } catch (InterruptedException | RuntimeException | Error failure) {
            fatal = failure;
            Threads.outlastFullHeap(ending);
        } finally {
            finished = true;
            changes.announce();
        }
    }

    private void endAfterFailure() {
        synchronized (monitor) {
            boolean isNews = end == null && !client.threads.isClosed();
            // The close ends this thread with an interrupt, and stays the cause.
            if (end == null) {
                end = fatal instanceof RuntimeException known ? known : new IllegalStateException(fatal);
            }
            if (grant != null) {
                // The work may still run, so the latch passes on only after a TTL.
                grant.place.lose("failed", "the thread of the election has failed");
            }
            if (isNews) {
                client.threads.warn("the election for " + request + " has ended: " + fatal.getMessage());
            }
        }
    }

    private void serveTerms() throws InterruptedException {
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
    }

    /** Queues after the pause, and serves one term. Returns the least pause before the next one. */
    private long participate(long pause) throws InterruptedException {
        try {
            Grant won = queue(pause);
            try {
                lead(won);
            } finally {
                if (grant == null) {
                    won.abandon();
                }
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
                return acquisition.runForElection();
            }
        } finally {
            synchronized (monitor) {
                waiting = null;
                Thread.interrupted();
            }
        }
    }

    private void lead(Grant won) throws InterruptedException {
        Threads.Task term = this::awaitEndOfWork;
        try {
            synchronized (monitor) {
                won.place.enclose(workers, true);
                won.lost().onSet(changes::announce);
                won.draining().onSet(changes::announce);
                hasSucceeded = false;
                hasFailed = false;
                grant = won;
                if (isLeader()) {
                    listeners.forEach(this::tell);
                }
            }
        } catch (Error failure) {
            won.place.stop("failed", "a listener could not start");
            throw failure;
        } finally {
            if (grant != null) {
                Threads.outlastFullHeap(term);
            }
        }
        // Only the close ends a term with a valid grant and no drain.
        if (hasSucceeded && !won.draining().isSet()) {
            won.close();
        }
    }

    private void awaitEndOfWork() throws InterruptedException {
        changes.announce();
        while (!changes.await(follows, 1000, Clock.now() + 1000)) {
            workers.told.stream().filter(thread -> !thread.isAlive()).forEach(workers::forget);
        }
        if (!changes.await(this::hasWorkEnded, 50, Clock.now() + 10_000)) {
            client.threads.warn("the election for " + request + " waits for " + workers.describe());
            changes.await(this::hasWorkEnded, 50, Clock.NEVER);
        }
        if (Workers.mayWork(workers.told)) {
            client.threads.warn(request + " passes on, although " + workers.told + " may still work: use runIfLeader");
        }
        synchronized (monitor) {
            workers.told.clear();
            workers.awaited.clear();
            workers.retold.clear();
            grant = null;
        }
    }

    private boolean hasWorkEnded() {
        synchronized (monitor) {
            LatchException loss = grant.place.loss();
            boolean isInTime = loss == null || Clock.now() < grant.place.validUntil() + request.options().ttl;
            boolean isClosed = loss != null && loss.is("closed");
            return busyListeners == 0 && !workers.hasBlock() && !(isInTime && Workers.mayWork(workers.told))
                && !(isClosed && workers.mayWorkAfterAwait());
        }
    }

    private void tell(LeaderLatchListener listener) {
        Place place = grant.place;
        CountDownLatch returned = new CountDownLatch(1);
        // All that stops the work is linked before the work begins.
        Threads.Task awaitReturn = returned::await;
        Threads.Task awaitEnd = () -> {
            changes.await(follows, 1000, Clock.NEVER);
            returned.await(100, TimeUnit.MILLISECONDS);
        };
        Threads.Task tellEnd = () -> {
            Threads.outlastFullHeap(awaitEnd);
            if (returned.getCount() > 0) {
                listener.notLeader();
                Threads.uninterruptibly(awaitReturn);
            }
            listener.notLeader();
        };
        AtomicBoolean canTellEnd = new AtomicBoolean();
        callListener(() -> {
            // The caller holds the monitor until it has tried to start both threads.
            synchronized (monitor) {
                if (!canTellEnd.get()) {
                    return;
                }
            }
            try {
                listener.isLeader();
            } catch (Throwable failure) {
                client.threads.warn("a listener of " + request + " has failed", failure);
                place.stop("failed", "a listener has thrown");
            } finally {
                returned.countDown();
            }
        });
        callListener(tellEnd);
        canTellEnd.set(true);
    }

    private void callListener(Threads.Task call) {
        client.threads.start(() -> {
            try {
                workers.listeners.add(Thread.currentThread());
                call.run();
            } finally {
                synchronized (monitor) {
                    workers.listeners.remove(Thread.currentThread());
                    busyListeners--;
                }
                changes.announce();
            }
        });
        busyListeners++;
    }

    /**
     * Leaves the election. It waits for the work and the release, at most for the client's timeout. Both go on after
     * that. It does not wait for a listener that calls {@link System#exit}, whose latch passes on after the TTL.
     *
     * <p>The term counts as a success if all its work was in blocks, and they have all ended well before this call.
     */
    @Override
    public void close() {
        synchronized (monitor) {
            workers.forget(Thread.currentThread());
            boolean isIdle = busyListeners == 0 && workers.blocks.isEmpty() && workers.told.isEmpty();
            if (grant != null && !(isIdle && hasSucceeded && !hasFailed)) {
                grant.place.stop("closed", "the election is closed");
            }
            end = LatchException.closed("election");
            if (waiting != null) {
                waiting.interrupt();
            }
        }
        changes.announce();
        long until = Clock.now() + client.timeout;
        Threads.uninterruptibly(() -> changes.await(() -> !started || finished || !workers.canCallerWait(), 50, until));
        Grant kept = grant;
        if (kept != null && Clock.now() >= until) {
            kept.place.warnIfKept();
            client.threads.flush();
        }
    }
}
