package latchd;

import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;

/** Orders a client's waiters as the cluster does. Only the first few of each latch need a long poll. */
final class Waiters {
    private static final int FRONT = 3;
    private static final Comparator<Waiter> ORDER = Comparator.comparingInt(Waiter::priority).reversed()
        .thenComparingLong(Waiter::session).thenComparingLong(Waiter::number);

    /** {@code front} opens when the waiter is among the first. */
    record Waiter(List<?> latch, int priority, long session, long number, CountDownLatch front) { }

    private final Map<List<?>, TreeSet<Waiter>> queues = new HashMap<>();
    private final Map<List<String>, Long> loggedAt = new HashMap<>();
    private long numbers;
    private int count;

    synchronized Waiter add(Request request, long session) {
        List<?> latch = List.of(request.options().namespace, request.names());
        Waiter waiter = new Waiter(latch, request.options().priority, session, numbers++, new CountDownLatch(1));
        queues.computeIfAbsent(latch, absent -> new TreeSet<>(ORDER)).add(waiter);
        count++;
        advance(latch);
        return waiter;
    }

    synchronized void remove(Waiter waiter) {
        queues.get(waiter.latch()).remove(waiter);
        count--;
        advance(waiter.latch());
    }

    private void advance(List<?> latch) {
        queues.get(latch).stream().limit(FRONT).forEach(waiter -> waiter.front().countDown());
        queues.remove(latch, Set.of());
    }

    /** The pause between the questions of a waiter at the back, to which an operator may hand the latch over. */
    synchronized long pause() {
        return 1000 + 10L * count;
    }

    /** The waiters of one latch get one line a minute. */
    synchronized boolean mayLog(Request request) {
        long now = Clock.now();
        loggedAt.values().removeIf(time -> now > time + 60_000);
        return loggedAt.putIfAbsent(request.names(), now) == null;
    }
}
