package latchd;

import java.time.Duration;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import latchd.LatchException.Kind;

/**
 * A latch as a fair, reentrant lock. Each thread is a participant of its own. A thread reenters only the same object.
 *
 * <p>This lock can be lost while it is held. Then {@link #unlock} and each reentry throw a {@link LatchException} of
 * the kind LOST. An outage throws too, so {@code tryLock} is false only if the latch is busy or the call is skipped.
 * {@code unlock} counts as a success even after failed work, so prefer {@link LatchClient#runWithLatch}.
 */
public final class LatchLock implements Lock {
    private record Entry(Grant grant, int depth) { }

    private final LatchClient client;
    private final String name;
    private final Options options;
    /** The keys are weak, so the grant of a thread that has died gets its warning. */
    private final Map<Thread, Entry> owners = Collections.synchronizedMap(new WeakHashMap<>());

    LatchLock(LatchClient client, String name, Options options) {
        this.client = client;
        this.name = name;
        this.options = options;
    }

    /** An interrupt does not cost the place in the queue, and the thread's flag stays set. */
    @Override
    public void lock() {
        takeUninterruptibly(Clock.NEVER);
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        take(Clock.NEVER);
    }

    @Override
    public boolean tryLock() {
        return takeUninterruptibly(0);
    }

    /**
     * A silent cluster gets this time too, but at least 2 s, or more if its last writes were slow. Only a client's
     * first contact may take the client's timeout.
     */
    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        return take(Clock.millis(Duration.ofMillis(unit.toMillis(time))));
    }

    private boolean take(long wait) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        try (Acquisition acquisition = new Acquisition(client, Request.of(name, options), wait)) {
            acquisition.limitSilence(wait);
            enter(acquisition, wait);
        }
        return isHeldByCurrentThread();
    }

    private boolean takeUninterruptibly(long wait) {
        try (Acquisition acquisition = new Acquisition(client, Request.of(name, options), wait)) {
            Threads.uninterruptibly(() -> enter(acquisition, wait));
        }
        return isHeldByCurrentThread();
    }

    private void enter(Acquisition acquisition, long wait) throws InterruptedException {
        if (isHeldByCurrentThread()) {
            grant().check();
            owners.put(Thread.currentThread(), new Entry(grant(), entry().depth() + 1));
            return;
        }
        try {
            Grant grant = acquisition.run();
            try {
                owners.put(Thread.currentThread(), new Entry(grant, 1));
            } catch (OutOfMemoryError full) {
                grant.place.giveUp();
                throw full;
            }
        } catch (LatchException failure) {
            if (wait == Clock.NEVER || failure.kind() != Kind.BUSY && failure.kind() != Kind.SKIPPED) {
                throw failure;
            }
        }
    }

    /** Unlocks in any case, and then throws if the grant was lost. */
    @Override
    public void unlock() {
        Entry entry = entry();
        if (entry.depth() > 1) {
            owners.put(Thread.currentThread(), new Entry(entry.grant(), entry.depth() - 1));
            entry.grant().check();
        } else {
            owners.remove(Thread.currentThread());
            entry.grant().releaseAndReportLoss(true);
        }
    }

    /** The grant of this thread, with its token and its signals. */
    public Grant grant() {
        return entry().grant();
    }

    /**
     * Whether this thread must unlock, which it must after a loss too. Only {@link #grant} knows whether it may work.
     */
    public boolean isHeldByCurrentThread() {
        return owners.containsKey(Thread.currentThread());
    }

    private Entry entry() {
        if (!isHeldByCurrentThread()) {
            throw new IllegalMonitorStateException("this thread has not locked " + Json.quote(name));
        }
        return owners.get(Thread.currentThread());
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a latch has no conditions");
    }
}
