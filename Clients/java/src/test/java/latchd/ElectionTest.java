package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Timer;
import java.util.TimerTask;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIf;

class ElectionTest extends Fixture {
    private final BlockingQueue<String> events = new LinkedBlockingQueue<>();
    private final Semaphore gate = new Semaphore(0);

    record Listener(Runnable begin, Runnable end) implements LeaderLatchListener {
        @Override
        public void isLeader() {
            begin.run();
        }

        @Override
        public void notLeader() {
            end.run();
        }
    }

    private LeaderLatch lead(Options options) throws InterruptedException {
        LeaderLatch election = new LeaderLatch(client, name, options);
        // If isLeader returns only after the step-down, notLeader comes once more.
        AtomicReference<String> last = new AtomicReference<>();
        Consumer<String> note = event -> {
            if (!event.equals(last.getAndSet(event)) || "leads".equals(event)) {
                events.add(event);
            }
        };
        election.addListener(new Listener(() -> note.accept("leads"), () -> note.accept("follows")));
        election.start();
        assertEquals("leads", events.take());
        return election;
    }

    @Test
    void theNextLeadsAfterTheClose() throws Exception {
        LeaderLatch first = lead(LONG);
        LeaderLatch second = new LeaderLatch(rival, name, RIVAL);
        second.start();
        queueBecomes("me", "rival");
        assertTrue(first.hasLeadership());
        assertFalse(second.await(1, TimeUnit.MILLISECONDS));
        assertEquals("me", second.getLeader().getId());
        assertEquals(new LeaderLatch.Participant("rival", false), first.getParticipants().get(1));
        Thread.currentThread().interrupt();
        assertThrows(InterruptedException.class, first::await);
        first.close();
        assertEquals("follows", events.poll());
        assertEquals(second.await().token(), NODE.holder(name).token());
        fails(Kind.CLOSED, first::await);
        assertThrows(IllegalStateException.class, second::start);
    }

    @Test
    void aClosedWaiterLeavesAndARefusalEndsTheElection() throws Exception {
        rival.acquire(name, RIVAL);
        LeaderLatch waiter = new LeaderLatch(client, name, LONG);
        try (waiter) {
            waiter.start();
            queueBecomes("rival", "me");
            relay.on("Release", Relay.late(300));
        }
        fails(Kind.CLOSED, waiter::await);
        fails(Kind.CLOSED, () -> waiter.runAsLeader(grant -> { }));
        assertEquals(List.of("rival"), rival.get(name).participants());
        LeaderLatch wrong = new LeaderLatch(client, name, LONG.slots(2));
        wrong.start();
        fails(Kind.REFUSED, wrong::await);
        assertEquals(LeaderLatch.State.CLOSED, wrong.getState());
    }

    @Test
    void aDrainWaitsForTheListenersAndThenTheElectionStaysOutAWhile() throws Exception {
        LeaderLatch election = lead(LONG);
        election.addListener(new Listener(gate::acquireUninterruptibly, gate::acquireUninterruptibly));
        NODE.drain(name, HOUR);
        assertEquals("follows", events.take());
        assertFalse(election.hasLeadership());
        gate.release();
        isNotReleased();
        long ended = Clock.now();
        gate.release(9);
        assertEquals("leads", events.take());
        assertTrue(Clock.now() >= ended + 2500);
    }

    @Test
    void aDrainWaitsForAThreadThatBelievesToLeadEvenBeyondTheTtl() throws Exception {
        LeaderLatch election = lead(SHORT);
        Grant grant = election.await();
        NODE.drain(name, HOUR);
        assertEquals("follows", events.take());
        pass(Clock.now() + SHORT.ttl + 300);
        // A slow machine may lose so short a grant.
        if (!grant.isValid()) {
            assertNotEquals("released", grant.place.loss().reason());
        }
        election.hasLeadership();
        grant.lost().await();
    }

    @Test
    void aCloseFromAnotherThreadSignalsTheLossAndWaitsForTheWork() throws Exception {
        LeaderLatch election = lead(LONG);
        Grant grant = election.await();
        new Thread(election::close).start();
        loses(grant, "closed");
        grant.place.tick(Clock.NEVER - 1);
        isNotReleased();
        assertFalse(election.hasLeadership());
        queueBecomes();
    }

    @Test
    void aThreadThatNeverAsksAgainDoesNotBlockAPreemptor() throws Exception {
        Grant grant = lead(SHORT.preemption(Options.Preemption.ASK)).await();
        rival.acquire(name, RIVAL.priority(1).preempt(Duration.ofMillis(1)));
        assertNotEquals("released", fails(Kind.LOST, grant::check).reason());
    }

    @Test
    void workInsideAListenerIsToldToStop() throws Exception {
        lead(LONG).addListener(new Listener(gate::acquireUninterruptibly, gate::release));
        NODE.drain(name, HOUR);
        rival.acquire(name, RIVAL);
        assertEquals(1, gate.availablePermits());
    }

    @Test
    void anIdleThreadOfAPoolDelaysNoDrainAndItsActionRuns() throws Exception {
        LeaderLatch election = lead(LONG);
        ThreadPoolExecutor pool = new ThreadPoolExecutor(1, 1, 1, TimeUnit.HOURS, new LinkedBlockingQueue<>());
        pool.submit(() -> election.grant().orElseThrow().lost().onSet(gate::release)).get();
        NODE.drain(name, HOUR);
        rival.acquire(name, RIVAL);
        gate.acquire();
        pool.shutdown();
    }

    @Test
    void closingTheClientGivesAnElectionTimeToRelease() throws Exception {
        lead(LONG).addListener(new Listener(() -> { }, gate::acquireUninterruptibly));
        long began = Clock.now();
        client.close();
        assertTrue(Clock.now() >= began + Calls.FAREWELL);
        gate.release(2);
        queueBecomes();
    }

    @Test
    void anElectionOutlastsALimitALossAndAFailedListener() throws Exception {
        String limit = Relay.response(429, "trailer-latchd-reason: limit\r\n", "{\"code\":\"resource_exhausted\"}");
        relay.once("PollAcquire", request -> limit);
        LeaderLatch election = lead(LONG);
        NODE.evict(name);
        assertEquals(List.of("follows", "leads"), List.of(events.take(), events.take()));
        election.addListener(new Listener(() -> List.of().get(0), election::close));
        assertEquals("follows", events.take());
        queueBecomes();
    }

    @Test
    void workThatAwaitBeganKeepsItsLatchBeyondTheTtlAfterAClose() throws Exception {
        LeaderLatch election = lead(SHORT);
        Grant grant = election.await();
        new Thread(election::close).start();
        grant.lost().await();
        pass(Clock.now() + SHORT.ttl + 300);
        // A slow machine may lose so short a grant.
        assertTrue(!grant.place.isReleased() || grant.jeopardy().isSet());
        fails(Kind.CLOSED, election::await);
        queueBecomes();
    }

    @Test
    void aClosedElectionKeepsItsLatchUntilTheTaskOfATimerHasEnded() throws Exception {
        LeaderLatch election = lead(SHORT);
        FutureTask<Grant> asked =
            new FutureTask<>(() -> election.await(1, TimeUnit.HOURS) ? election.grant().orElseThrow() : null);
        Timer timer = new Timer("ticker", true);
        timer.schedule(new TimerTask() {
            @Override
            public void run() {
                asked.run();
                gate.acquireUninterruptibly();
            }
        }, 0);
        Grant grant = asked.get();
        client.close();
        pass(grant.place.validUntil() + SHORT.ttl + 300);
        // A slow machine may lose so short a grant.
        until(() -> isLogged("ticker") && isLogged("runIfLeader") || grant.jeopardy().isSet());
        assertTrue(!grant.place.isReleased() || grant.jeopardy().isSet());
        gate.release();
        queueBecomes();
        timer.cancel();
    }

    @Test
    void aLostLatchPassesOnThoughAListenerHangs() throws Exception {
        lead(SHORT).addListener(new Listener(gate::acquireUninterruptibly, () -> { }));
        // The lease lives on, so only a release can free the latch.
        relay.on("Renew", request -> request.forward().substring(0, 5));
        rival.acquire(name, RIVAL).close();
        relay.on("Renew", Relay.Seen::forward);
        assertEquals(List.of("follows"), List.copyOf(events));
        gate.release(9);
        until(() -> events.contains("leads"));
    }

    @Test
    void standbysLeaveLongPollsToALock() throws Exception {
        rival.acquire(name, RIVAL);
        for (int number = 0; number < 16; number++) {
            rival.acquire(name + number, RIVAL);
            new LeaderLatch(client, name + number, LONG).start();
        }
        until(() -> relay.seen("PollAcquire").stream().collect(Collectors.groupingBy(Relay.Seen::requestId)).values()
            .stream().filter(requests -> requests.size() > 1).count() == 16);
        spawn(() -> client.acquire(name, LONG));
        until(() -> relay.seen("PollAcquire").stream()
            .anyMatch(request -> request.requestId() == 17 && request.body().number("pollMs") > 0));
    }

    @Test
    @EnabledIf("hasVirtualThreads")
    void waitingVirtualThreadsBlockNoOthers() throws Exception {
        rival.acquire(name, RIVAL);
        ExecutorService virtual =
            (ExecutorService) Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
        try (LeaderLatch standby = new LeaderLatch(client, name, LONG)) {
            standby.start();
            for (int number = 0; number < 300; number++) {
                virtual.submit(() -> {
                    gate.release();
                    return standby.await();
                });
            }
            assertTrue(gate.tryAcquire(300, 1, TimeUnit.MINUTES));
        }
    }

    static boolean hasVirtualThreads() {
        return Runtime.version().feature() >= 21;
    }
}
