package latchd;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** A condition of a grant. A program can ask it, wait for it, or be called. */
public final class Signal {
    private final Threads threads;
    private final Runnable readClock;
    private final List<Threads.Task> actions = new ArrayList<>();
    private volatile CountDownLatch state = new CountDownLatch(1);
    private boolean fired;
    private int started;

    Signal(Threads threads, Runnable readClock) {
        this.threads = threads;
        this.readClock = readClock;
    }

    /** Reads the clock, so the answer is right at once after a pause of the JVM. */
    public boolean isSet() {
        readClock.run();
        return state.getCount() == 0;
    }

    public void await() throws InterruptedException {
        state.await();
    }

    /** Waits at most so long, and returns whether the signal was set. */
    public boolean await(Duration limit) throws InterruptedException {
        return isSet() || state.await(Clock.millis(limit), TimeUnit.MILLISECONDS) || isSet();
    }

    /** Runs the action whenever the signal is set, and at once if it is set now. Each action gets its own thread. */
    public synchronized void onSet(Runnable action) {
        actions.add(Objects.requireNonNull(action)::run);
        startActions();
    }

    synchronized void set(boolean runsActions) {
        state.countDown();
        fired |= runsActions;
        try {
            startActions();
        } catch (OutOfMemoryError full) {
            // The lease sets the signal again. Its other signals must not wait for that.
        }
    }

    synchronized boolean owesActions() {
        return fired && started < actions.size();
    }

    synchronized void startActions() {
        for (; owesActions(); started++) {
            threads.start(actions.get(started));
        }
    }

    synchronized void clear() {
        if (fired) {
            fired = false;
            started = 0;
            state = new CountDownLatch(1);
        }
    }
}
