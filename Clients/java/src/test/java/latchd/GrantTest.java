package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.stream.Stream;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

class GrantTest extends Fixture {
    @Test
    void oneHoldsAtATimeAndTokensGrow() throws Exception {
        Grant first = client.acquire(name, LONG.value("a"));
        assertEquals("a", NODE.holder(name).value());
        first.publish("café\n");
        assertEquals(new LatchState.Holder("me", first.token(), 0, "café\n"), NODE.holder(name));
        assertTrue(client.tryAcquire(name, LONG).isEmpty());
        mentions("\"me\"", fails(Kind.BUSY, () -> rival.acquire(name, RIVAL.waitAtMost(Duration.ofMillis(200)))));
        assertTrue(rival.tryAcquire(name, RIVAL.namespace("other")).isPresent());
        Job<Grant> next = spawn(() -> rival.acquire(name, RIVAL));
        queueBecomes("me", "rival");
        first.close();
        loses(first, "released");
        assertTrue(first.remaining().isNegative());
        assertTrue(next.get().token() > first.token());
    }

    @Test
    void theLongestLimitsStillWait() throws Exception {
        Grant grant = rival.acquire(name, RIVAL);
        List<Job<Boolean>> waiters = Stream.of(ChronoUnit.FOREVER.getDuration(), Duration.ofNanos(Long.MAX_VALUE))
            .map(limit -> spawn(() -> {
                Optional<Grant> won = client.tryAcquire(name, LONG.waitAtMost(limit));
                won.ifPresent(Grant::close);
                return won.isPresent();
            })).toList();
        until(() -> rival.get(name).participants().size() == 3
            || waiters.stream().anyMatch(waiter -> waiter.result().isDone()));
        grant.close();
        assertTrue(waiters.get(0).get() && waiters.get(1).get());
    }

    @Test
    void onlyWorkThatEndsWellUnderAValidGrantIsASuccess() throws Exception {
        assertEquals("done", client.withLatch(name, LONG, grant -> "done"));
        assertFalse(wasAbandoned());
        assertThrows(IOException.class, () -> client.withLatch(name, LONG, grant -> {
            throw new IOException();
        }));
        assertTrue(wasAbandoned());
        fails(Kind.LOST, () -> client.withLatch(name, LONG, grant -> {
            NODE.evict(name);
            return grant.lost().await(HOUR);
        }));
        assertTrue(wasAbandoned());
    }

    @Test
    void anEvictionEndsOneGrantAndIsToldDespiteABlockedAction() throws Exception {
        Grant other = client.acquire(name + 2, LONG);
        Grant grant = client.acquire(name, LONG);
        Semaphore calls = new Semaphore(0);
        grant.lost().onSet(new Semaphore(0)::acquireUninterruptibly);
        grant.lost().onSet(calls::release);
        other.lost().onSet(calls::release);
        NODE.evict(name);
        loses(grant, "evicted");
        grant.lost().onSet(calls::release);
        calls.acquire(2);
        assertTrue(grant.remaining().isNegative());
        until(() -> isLogged("evicted"));
        isNotReleased();
        other.check();
        other.close();
        assertEquals(0, calls.availablePermits());
    }

    @Test
    void theEndOfALeaseEndsItsGrantsAndANewOneFollows() throws Exception {
        Grant grant = client.acquire(name, LONG);
        Job<Grant> waiter = spawn(() -> client.acquire(name, LONG));
        queueBecomes("me", "me");
        rival.calls.ask(grant.place.lease.call("RevokeLease", new Json()), Clock.NEVER);
        loses(grant, "ended");
        waiter.get().check();
    }

    @Test
    void aRefusedPublicationIsALoss() throws Exception {
        relay.on("PollLease", Relay.SILENCE);
        Grant grant = client.acquire(name, LONG);
        NODE.evict(name);
        fails(Kind.LOST, () -> grant.publish("late"));
    }

    @Test
    void aDrainEndsNoGrant() throws Exception {
        Grant grant = client.acquire(name, LONG);
        NODE.drain(name, HOUR);
        grant.draining().await();
        long before = grant.place.deadline();
        renew(grant.place.lease);
        assertTrue(grant.isValid() && grant.draining().isSet() && grant.place.deadline() > before);
    }

    @Test
    void workIsPreemptedOnlyIfTheProgramSaysSo() throws Exception {
        for (Options.Preemption rule : Options.Preemption.values()) {
            Options low = LONG.priority(-1);
            Grant grant = client.acquire(name, rule == Options.Preemption.REFUSE ? low : low.preemption(rule));
            Job<Grant> high = spawn(() -> rival.acquire(name, RIVAL.priority(1).preempt(Duration.ofMillis(1))));
            queueBecomes("me", "rival");
            if (rule == Options.Preemption.ALLOW) {
                loses(grant, "preempted");
            } else {
                renew(grant.place.lease);
                renew(grant.place.lease);
                grant.check();
            }
            assertEquals(rule != Options.Preemption.REFUSE, grant.draining().isSet());
            assertFalse(high.result().isDone());
            grant.close();
            high.get().close();
        }
    }

    @Test
    void slotsReadersAndIntervalsReachTheCluster() throws Exception {
        assertEquals(0, client.acquire(name, LONG.slots(2)).slot());
        Grant second = client.acquire(name, LONG.slots(2));
        second.publish("b");
        assertEquals(new LatchState.Holder("me", second.token(), 1, "b"), rival.get(name).holders().get(1));
        assertEquals("slots-mismatch", fails(Kind.REFUSED, () -> client.acquire(name, LONG)).reason());
        client.acquire(name + 2, LONG.shared());
        assertTrue(client.tryAcquire(name + 2, LONG.shared()).isPresent());
        client.acquire(name + 3, LONG.minInterval(HOUR)).close();
        fails(Kind.SKIPPED, () -> client.acquire(name + 3, LONG.minInterval(HOUR)));
        fails(Kind.INVALID, () -> client.acquire(name + 4, LONG.shared().priority(1)));
    }

    @Test
    void aGroupHasAllItsTokensAndIsLostAsOne() throws Exception {
        relay.once("PollAcquire", request -> Relay.ok(Relay.body(request.forward()).put("grants", List.of())));
        Grant group = client.acquire(name, LONG.also(name + 2));
        assertEquals(NODE.holder(name + 2).token(), group.parts().get(1).token());
        assertEquals(3, client.acquire(name + 3, LONG).place.id);
        NODE.evict(name + 2);
        loses(group, "evicted");
    }

    @Test
    void anInterruptedWaiterLeavesAndAnInterruptedHolderReleases() throws Exception {
        Grant grant = client.acquire(name, LONG);
        Job<Grant> waiter = spawn(() -> client.acquire(name, LONG));
        queueBecomes("me", "me");
        waiter.thread().interrupt();
        assertThrows(InterruptedException.class, waiter::get);
        queueBecomes("me");
        assertTrue(wasAbandoned());
        Thread.currentThread().interrupt();
        grant.close();
        assertTrue(Thread.interrupted());
        assertEquals(List.of(), rival.get(name).participants());
    }

    @Test
    void closingTheClientEndsWaitsAndTakesNoLatchFromWork() throws Exception {
        Grant grant = client.acquire(name, LONG);
        Job<Grant> waiter = spawn(() -> client.acquire(name, LONG.participant("waiter")));
        queueBecomes("me", "waiter");
        client.close();
        loses(grant, "closed");
        fails(Kind.CLOSED, waiter::get);
        fails(Kind.CLOSED, () -> client.acquire(name));
        queueBecomes("me");
        grant.close();
        queueBecomes();
    }

    @Test
    void aForgottenGrantIsLoggedAndStaysHeld() throws Exception {
        WeakReference<Grant> grant = new WeakReference<>(client.acquire(name, LONG));
        until(() -> {
            System.gc();
            return grant.refersTo(null);
        });
        until(() -> isLogged("nothing refers"));
        isNotReleased();
    }

    @Test
    void anObserverSeesChanges() throws Exception {
        BlockingQueue<LatchState> states = new LinkedBlockingQueue<>();
        Job<?> observer = spawn(() -> {
            client.observe(name, LONG, state -> states.add(state) && state.holder().isEmpty());
            return null;
        });
        assertEquals(List.of(), states.take().holders());
        assertEquals(rival.acquire(name, RIVAL).token(), states.take().holder().orElseThrow().token());
        observer.get();
    }

    @Test
    void badArgumentsAreNamed() {
        Map.<String, Executable>of(
            "empty", () -> client.acquire(""),
            "1024", () -> client.acquire("é".repeat(513)),
            "surrogate", () -> client.acquire("\ud800"),
            "twice", () -> client.acquire(name, LONG.also(name)),
            "must wait", () -> client.tryAcquire(name, LONG.preempt(HOUR)),
            "TTL", () -> LONG.ttl(Duration.ZERO),
            "slots", () -> LONG.slots(0),
            "host:port", () -> at("127.0.0.1:65536").build()
        ).forEach((word, call) -> mentions(word, assertThrows(IllegalArgumentException.class, call)));
    }

    @Test
    void numbersAreUnsigned() {
        assertEquals("{\"id\":\"18446744073709551615\"}", new Json().put("id", -1L).toString());
        assertEquals(-1, Json.parse("{\"id\":\"18446744073709551615\"}").number("id"));
    }
}
