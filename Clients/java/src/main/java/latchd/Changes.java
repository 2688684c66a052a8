package latchd;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** Lets threads wait for a condition. Before Java 24, {@link Object#wait} blocks the carrier of a virtual thread. */
final class Changes {
    private volatile CountDownLatch next = new CountDownLatch(1);

    synchronized void announce() {
        CountDownLatch last = next;
        next = new CountDownLatch(1);
        last.countDown();
    }

    /** Asks after each change, and at least after each step. Returns false at the end of the time. */
    boolean await(BooleanSupplier condition, long step, long until) throws InterruptedException {
        for (CountDownLatch change = next; !condition.getAsBoolean(); change = next) {
            if (Clock.now() >= until) {
                return false;
            }
            change.await(Math.min(step, until - Clock.now()), TimeUnit.MILLISECONDS);
        }
        return true;
    }
}
