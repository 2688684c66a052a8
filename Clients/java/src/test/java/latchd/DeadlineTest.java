package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Predicate;
import java.util.stream.Stream;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.Test;

class DeadlineTest extends Fixture {
    private static final long PROMISE = HOUR.toMillis() * 999 / 1000;
    private static final Json VALID = new Json().put("state", "GRANT_STATE_VALID");

    @Test
    void aDeadlineCountsFromTheSending() throws Exception {
        AtomicLong latest = new AtomicLong();
        Relay.Rule slow = request -> {
            latest.accumulateAndGet(request.at() + PROMISE, Math::max);
            pass(request.at() + 100);
            return Relay.ok(Relay.body(request.forward()).put("validForMs", PROMISE));
        };
        relay.on("GrantLease", slow);
        relay.on("Renew", slow);
        Grant grant = client.acquire(name, LONG);
        assertTrue(Clock.now() + grant.remaining().toMillis() <= latest.get());
        renew(grant.place.lease);
        assertTrue(Clock.now() + grant.remaining().toMillis() <= latest.get());
    }

    /** Starts a call whose answers stay in the relay until the gate opens. */
    private Job<Grant> acquireLate(Options options, CountDownLatch gate) throws InterruptedException {
        CompletableFuture<String> first = new CompletableFuture<>();
        relay.on("PollAcquire", request -> {
            if (request.requestId() > 1) {
                return request.forward();
            }
            first.complete(request.forward());
            gate.await();
            return first.get();
        });
        Job<Grant> job = spawn(() -> client.acquire(name, options));
        Threads.join(first, Clock.NEVER);
        return job;
    }

    @Test
    void aRenewalBeforeTheAnswerDoesNotCountForANewGrant() throws Exception {
        CountDownLatch gate = new CountDownLatch(1);
        Job<Grant> job = acquireLate(LONG, gate);
        long before = client.lease(LONG.ttl).deadline();
        renew(client.lease(LONG.ttl));
        gate.countDown();
        assertEquals(before, job.get().place.deadline());
    }

    @Test
    void aRenewalMovesOnlyTheGrantsThatItNames() throws Exception {
        Grant named = client.acquire(name, LONG);
        long before = named.place.deadline();
        CountDownLatch gate = new CountDownLatch(1);
        relay.on("Renew", request -> gate.await(1, TimeUnit.HOURS) ? request.forward() : "");
        named.place.lease.renewSoon();
        until(() -> !relay.seen("Renew").isEmpty());
        Grant later = client.acquire(name + 2, LONG);
        gate.countDown();
        until(() -> named.place.deadline() > before);
        assertEquals(before, later.place.deadline());
    }

    @Test
    void aGrantThatWasLostOnItsWayNeverBeginsAndIsNoSkippedJob() throws Exception {
        CountDownLatch gate = new CountDownLatch(1);
        Job<Grant> job = acquireLate(LONG.minInterval(HOUR), gate);
        NODE.evict(name);
        until(() -> !relay.seen("Renew").isEmpty());
        gate.countDown();
        assertEquals("outcome-unknown", fails(Kind.UNAVAILABLE, job::get).reason());
    }

    @Test
    void withoutRenewalsTheLossIsSignalledAndTheLatchPassesOn() throws Exception {
        Grant grant = client.acquire(name, SHORT);
        // The lease lives on, so only a release can free the latch.
        relay.on("Renew", request -> request.forward().substring(0, 5));
        grant.jeopardy().await();
        loses(grant, "deadline");
        rival.acquire(name, RIVAL);
        assertTrue(relay.seen("Release").stream().allMatch(release -> release.at() >= grant.place.deadline()));
    }

    /** A granted place in a lease without threads, so that no timer acts. */
    private Place unattended(long left) {
        Place place = new Lease(client, LONG.ttl).enter(Request.of(name, LONG));
        leave(place, left);
        return place;
    }

    private void leave(Place place, long left) {
        place.hold(List.of(new Grant.Part(name, 1, 1, 0)), Clock.now() + left);
    }

    @Test
    void aGrantWithLittleTimeBeginsOnlyAfterATimelyRenewal() throws Exception {
        Place place = unattended(PROMISE / 4);
        fails(Kind.UNAVAILABLE, () -> place.begin(0));
        place.judge(VALID, Clock.now() + PROMISE / 4);
        fails(Kind.UNAVAILABLE, () -> place.begin(0));
        place.judge(VALID, Clock.now() + PROMISE);
        place.begin(0).check();
    }

    @Test
    void askingReadsTheClockAndALateRenewalRevivesNothing() throws Exception {
        List<Predicate<Grant>> questions = List.of(Grant::isValid, grant -> !grant.lost().isSet(), grant -> {
            grant.place.judge(VALID, Clock.now() + PROMISE);
            return grant.isValid();
        });
        for (Predicate<Grant> isValid : questions) {
            Grant grant = unattended(PROMISE).begin(0);
            assertTrue(isValid.test(grant));
            leave(grant.place, 250);
            assertFalse(isValid.test(grant));
        }
    }

    @Test
    void aRenewalEndsJeopardyAndAnUnknownVerdictIsALoss() throws Exception {
        Grant grant = unattended(PROMISE).begin(0);
        leave(grant.place, PROMISE * 2 / 5);
        assertTrue(grant.jeopardy().isSet() && grant.isValid());
        grant.place.judge(VALID, Clock.now() + PROMISE);
        assertFalse(grant.jeopardy().isSet());
        grant.place.judge(new Json(), Clock.now() + PROMISE);
        assertFalse(grant.isValid());
    }

    @Test
    void aLostGrantIsReleasedAtItsDeadlineAndThatOfAnElectionAfterATtl() throws Exception {
        for (boolean isKept : List.of(false, true)) {
            Place place = unattended(PROMISE * 3 / 4).begin(0).place;
            long deadline = place.deadline();
            if (isKept) {
                place.enclose(new Workers(), true);
            }
            place.lose("preempted", "");
            place.tick(deadline);
            assertFalse(place.isReleased());
            place.tick(deadline + LONG.ttl / 1000);
            assertEquals(!isKept, place.isReleased());
            place.tick(Clock.now() + LONG.ttl);
            assertTrue(place.isReleased());
        }
    }

    @Test
    void onlyALeaseWithoutGrantsEndsWhenNobodyCalls() throws Exception {
        Grant grant = client.acquire(name, LONG);
        Lease lease = grant.place.lease;
        lease.tick(Clock.now() + PROMISE / 4);
        grant.check();
        grant.close();
        lease.tick(Clock.now() + PROMISE / 4);
        assertTrue(lease.isOver());
        client.acquire(name, LONG).check();
    }

    @Test
    void moreGrantsThanFitIntoOneRenewalAreAllJudged() throws Exception {
        Lease lease = client.acquire(name, LONG).place.lease;
        List<Place> unknown = Stream.generate(() -> lease.enter(Request.of(name, LONG))).limit(1001).toList();
        unknown.forEach(place -> leave(place, PROMISE));
        lease.renewSoon();
        until(() -> unknown.stream().allMatch(place -> place.loss() != null));
        unknown.forEach(lease::forget);
    }

    @Test
    void theClockCountsASuspensionButNoStepOfTheWallClock() {
        AtomicLong wall = new AtomicLong();
        AtomicLong boot = new AtomicLong(500);
        Clock linux = new Clock(() -> 7, wall::get, boot::get);
        Clock other = new Clock(() -> 7, wall::get, () -> -1);
        wall.addAndGet(60_000);
        boot.addAndGet(60_000);
        assertEquals(List.of(60_007L, 60_007L), List.of(linux.read(), other.read()));
        wall.addAndGet(-90_000);
        assertEquals(List.of(60_007L, 60_007L), List.of(linux.read(), other.read()));
        wall.addAndGet(500_000);
        assertEquals(60_007, linux.read());
    }
}
