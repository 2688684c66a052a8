package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.Test;

class LockTest extends Fixture {
    private int counter;

    @Test
    void onlyTheOwnerReentersAndUnlocks() throws Exception {
        LatchLock lock = client.newLock(name, LONG);
        lock.lock();
        assertTrue(lock.tryLock());
        assertFalse(spawn(lock::tryLock).get());
        assertFalse(spawn(() -> lock.tryLock(50, TimeUnit.MILLISECONDS)).get());
        spawn(() -> assertThrows(IllegalMonitorStateException.class, lock::unlock)).get();
        Thread.currentThread().interrupt();
        assertThrows(InterruptedException.class, lock::lockInterruptibly);
        lock.unlock();
        assertTrue(lock.isHeldByCurrentThread());
        assertEquals(NODE.holder(name).token(), lock.grant().token());
        lock.unlock();
        queueBecomes();
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void anInterruptDoesNotCostThePlace() throws Exception {
        Grant grant = rival.acquire(name, RIVAL);
        LatchLock lock = client.newLock(name, LONG);
        Job<Boolean> waiter = spawn(() -> {
            lock.lock();
            return Thread.interrupted() && lock.grant().place.id == 1;
        });
        queueBecomes("rival", "me");
        waiter.thread().interrupt();
        until(() -> !waiter.thread().isInterrupted());
        grant.close();
        assertTrue(waiter.get());
    }

    @Test
    void aLossIsNeverSilent() throws Exception {
        LatchLock lock = client.newLock(name, LONG);
        lock.lock();
        lock.lock();
        NODE.evict(name);
        lock.grant().lost().await();
        assertTrue(lock.isHeldByCurrentThread());
        fails(Kind.LOST, lock::lock);
        fails(Kind.LOST, lock::unlock);
        fails(Kind.LOST, lock::unlock);
        assertTrue(lock.tryLock());
    }

    @Test
    void aSkippedLockThrows() throws Exception {
        client.acquire(name, LONG).close();
        LatchLock lock = client.newLock(name, LONG.minInterval(HOUR));
        assertFalse(lock.tryLock());
        fails(Kind.SKIPPED, lock::lock);
    }

    @Test
    void threadsExcludeEachOther() throws Exception {
        LatchLock lock = rival.newLock(name, LONG);
        Callable<Object> count = () -> {
            lock.lockInterruptibly();
            int before = counter;
            lock.grant().publish("counting");
            counter = before + 1;
            lock.unlock();
            return null;
        };
        for (Job<?> job : Stream.generate(() -> spawn(count)).limit(8).toList()) {
            job.get();
        }
        assertEquals(8, counter);
    }

    @Test
    void aSilentClusterDoesNotGetTheClientsTimeoutFromATimedTry() throws Exception {
        try (LatchClient patient = at(relay.endpoint()).timeout(HOUR).build()) {
            patient.acquire(name, LONG).close();
            relay.on("PollAcquire", Relay.SILENCE);
            fails(Kind.UNAVAILABLE, () -> patient.newLock(name, LONG).tryLock(200, TimeUnit.MILLISECONDS));
        }
    }
}
