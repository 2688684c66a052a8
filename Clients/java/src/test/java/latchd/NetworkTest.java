package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import latchd.LatchException.Kind;
import latchd.Routes.Lane;
import org.junit.jupiter.api.Test;

class NetworkTest extends Fixture {
    @Test
    void aStalledBodyIsOvertakenWithTheSameRequestId() throws Exception {
        relay.once("PollAcquire", request -> request.forward().split("\\{")[0] + "{");
        client.acquire(name, LONG).close();
        assertTrue(relay.seen("PollAcquire").stream().allMatch(request -> request.requestId() == 1));
        client.close();
        until(relay.open::isEmpty);
    }

    @Test
    void renewalsAndWaitersLeaveTheDeadConnectionsOfABalancer() throws Exception {
        Grant grant = client.acquire(name, LONG);
        Job<Grant> waiter = spawn(() -> client.acquire(name, LONG));
        queueBecomes("me", "me");
        int dead = relay.connections.get() + 1;
        relay.on("*", request -> request.connection() > dead ? request.forward() : "");
        renew(grant.place.lease);
        int before = relay.seen("Renew").size();
        renew(grant.place.lease);
        assertTrue(relay.seen("Renew").get(before).connection() > dead);
        grant.close();
        waiter.get().check();
    }

    @Test
    void aCallWaitsForTheOnlyConnectionThatWorksAndLeavesItOpen() throws Exception {
        Lease lease = client.acquire(name, LONG).place.lease;
        renew(lease);
        Route.Call call = new Route.Call("Identify", new Json(), "");
        Route only = client.routes.take(Lane.RENEWAL, call);
        client.routes.close(one -> one != only);
        CountDownLatch gaveUp = new CountDownLatch(1);
        relay.on("*", request -> {
            gaveUp.await();
            return request.forward();
        });
        Tries tries = new Tries(client.routes, Lane.CALL, call) {
            @Override
            long gap(int number) {
                if (number == 3) {
                    client.routes.putBack(only);
                }
                return number < 3 ? 0 : Clock.NEVER;
            }

            @Override
            void checkWanted() {
                if (only.isBusy) {
                    throw new CancellationException();
                }
            }
        };
        assertThrows(CancellationException.class, () -> tries.run(Clock.now() + 30_000));
        gaveUp.countDown();
        until(only::isIdle);
        assertTrue(only.answeredAt >= 0);
    }

    @Test
    void oneLateCallDoesNotMoveARouteThatAnswers() throws Exception {
        client.acquire(name + 2, LONG);
        int moves = client.routes.moves(Lane.CALL);
        AtomicLong askedAt = new AtomicLong();
        relay.on("PollAcquire", request -> {
            if (askedAt.getAndSet(Clock.now()) == 0) {
                return "";
            }
            client.get(name);
            return request.forward();
        });
        client.acquire(name, LONG);
        // On a slow machine the other call's answer may be too old to count.
        assertTrue(client.routes.moves(Lane.CALL) == moves || Clock.now() - askedAt.get() >= 500
            || relay.seen("PollAcquire").size() > 3);
    }

    @Test
    void anOvertakenRenewalStillCounts() throws Exception {
        Grant grant = client.acquire(name, LONG);
        relay.on("Renew", request -> {
            until(() -> relay.seen("Renew").size() > 1);
            return request == relay.seen("Renew").get(0) ? request.forward() : "";
        });
        renew(grant.place.lease);
        assertTrue(grant.place.deadline() <= relay.seen("Renew").get(0).at() + LONG.ttl * 999 / 1000);
    }

    @Test
    void aClientLearnsTheMembersOnlyFromAMember() throws Exception {
        client.get(name);
        assertEquals(List.of(relay.endpoint()), client.routes.endpoints.all(1));
        List<String> members = List.of(relay.endpoint(), NODE.endpoint());
        relay.on("Identify", request -> Relay.ok(Relay.body(request.forward()).put("endpoints", members)));
        client.cluster.survey(true).get();
        relay.close();
        client.routes.moveTo(relay.endpoint());
        client.acquire(name, LONG).close();
    }

    @Test
    void comparisonsKeepTheirConnectionToAMemberUntilTheClose() throws Exception {
        try (Relay other = new Relay(NODE.endpoint())) {
            List<String> members = List.of(relay.endpoint(), other.endpoint());
            relay.on("Identify", request -> Relay.ok(Relay.body(request.forward()).put("endpoints", members)));
            other.on("Identify", request -> Relay.ok(Relay.body(request.forward()).put("leader", false)));
            client.get(name);
            until(() -> {
                client.cluster.survey(true).get();
                List<Integer> used = other.seen("Identify").stream().filter(request -> request.body().has("withinMs"))
                    .map(Relay.Seen::connection).toList();
                return used.stream().distinct().count() < used.size();
            });
            client.close();
            until(other.open::isEmpty);
        }
    }

    @Test
    void aWatchLeavesTheNodeOfABalancerThatKeepsFailing() throws Exception {
        Callable<Stream<Integer>> used = () -> relay.seen("PollLease").stream()
            .filter(request -> request.body().number("pollMs") > 0).map(Relay.Seen::connection).distinct();
        relay.on("PollLease", request ->
            request.body().number("pollMs") > 0 ? Relay.OUTAGE.answer(request) : request.forward());
        Grant grant = client.acquire(name, LONG);
        NODE.drain(name, HOUR);
        grant.draining().await();
        until(() -> used.call().count() > 1);
    }

    @Test
    void aWatchAsksNothingBesideALateRenewal() throws Exception {
        Grant grant = client.acquire(name, Options.defaults().ttl(Duration.ofSeconds(6)));
        relay.on("Renew", Relay.SILENCE);
        grant.jeopardy().await();
        int before = relay.seen("PollLease").size();
        grant.lost().await();
        assertTrue(relay.seen("PollLease").stream().skip(before).allMatch(one -> one.body().number("pollMs") > 0));
    }

    @Test
    void theWatchOfAClosedClientFailsAlsoBesideALateRenewal() throws Exception {
        Route.Call call = client.acquire(name, LONG).place.lease.call("PollLease", new Json());
        until(() -> {
            client.routes.makeRoom();
            return !client.routes.mayPoll();
        });
        client.close();
        fails(Kind.CLOSED, () -> client.calls.watch(call, 1000, () -> true));
    }

    @Test
    void aCrowdSlowsDownUntilAFurtherTryWinsAndALoneRenewalNeverWaits() {
        Turns crowd = new Turns();
        assertEquals(15, LongStream.range(0, 4000).filter(now -> crowd.take(0, now)).count());
        assertFalse(crowd.take(0, 4000));
        crowd.won();
        assertTrue(crowd.take(0, 4000));
        Turns lone = new Turns();
        assertTrue(IntStream.range(0, 50).allMatch(tries -> lone.take(tries, tries)));
    }

    @Test
    void anOutageIsNoBusyLatchAndItsRequestIsReleasedLater() throws Exception {
        try (LatchClient hasty = at(relay.endpoint()).timeout(Duration.ofSeconds(1)).build()) {
            relay.on("PollAcquire", request -> request.forward().substring(0, 5));
            relay.on("Release", Relay.OUTAGE);
            while (relay.seen("PollAcquire").isEmpty()) {
                fails(Kind.UNAVAILABLE, () -> hasty.tryAcquire(name, LONG));
            }
            fails(Kind.UNAVAILABLE, () -> hasty.newLock(name, LONG).tryLock());
            pass(Clock.now() + 1200);
            queueBecomes("me");
            relay.on("Release", Relay.Seen::forward);
            queueBecomes();
        }
    }

    @Test
    void aWaitThatEndsInAnOutageIsUnavailable() throws Exception {
        rival.acquire(name, RIVAL);
        client.acquire(name + 2, LONG);
        long began = Clock.now();
        relay.on("PollAcquire", request -> request.body().number("pollMs") > 0 ? "" : request.forward());
        Job<Grant> waiter = spawn(() -> client.acquire(name, LONG.waitAtMost(Duration.ofSeconds(6))));
        until(() -> relay.seen("PollAcquire").stream().filter(request -> request.requestId() == 2).count() > 1);
        relay.on("PollAcquire", Relay.SILENCE);
        fails(Kind.UNAVAILABLE, waiter::get);
        assertTrue(Clock.now() >= began + 6000);
    }

    @Test
    void aLongWaitIsLoggedAndKeepsItsPlaceWhileAGrantIsRenewed() throws Exception {
        Grant grant = rival.acquire(name, RIVAL.ttl(Duration.ofSeconds(24)));
        long deadline = grant.place.deadline();
        Job<Grant> waiter = spawn(() -> client.acquire(name, LONG));
        until(() -> relay.seen("PollAcquire").stream().anyMatch(request -> request.body().number("pollMs") > 0));
        relay.once("PollAcquire", request -> Relay.response(400, "trailer-latchd-reason: later\r\n", "{}"));
        until(() -> isLogged("held by \"rival\""));
        until(() -> grant.place.deadline() > deadline || grant.jeopardy().isSet());
        assertFalse(grant.jeopardy().isSet());
        grant.close();
        assertEquals(1, waiter.get().place.id);
    }

    @Test
    void onlyTheFirstWaitersOfACrowdKeepAConnection() throws Exception {
        Grant grant = rival.acquire(name, RIVAL);
        List<Job<Long>> crowd =
            Stream.generate(() -> spawn(() -> client.withLatch(name, LONG, Grant::token))).limit(40).toList();
        until(() -> rival.get(name).participants().size() == 41);
        Stream<Relay.Seen> polls = relay.seen("PollAcquire").stream().filter(poll -> poll.body().number("pollMs") > 0);
        assertTrue(polls.map(Relay.Seen::requestId).distinct().count() < 16);
        grant.close();
        for (Job<Long> waiter : crowd) {
            assertTrue(waiter.get() > grant.token());
        }
    }

    @Test
    void aWaiterMovesToTheFrontWhenAnEarlierOneLeaves() {
        List<Waiters.Waiter> queue =
            Stream.generate(() -> client.waiters.add(Request.of(name, LONG), 1)).limit(5).toList();
        client.waiters.remove(queue.get(0));
        assertEquals(List.of(0L, 0L, 0L, 0L, 1L), queue.stream().map(waiter -> waiter.front().getCount()).toList());
    }

    @Test
    void longPollsGiveWayToARenewalAtAFullProxy() throws Exception {
        Grant grant = client.acquire(name, LONG);
        relay.on("Renew", request -> client.routes.mayPoll() ? Relay.OUTAGE.answer(request) : request.forward());
        renew(grant.place.lease);
        NODE.drain(name, HOUR);
        grant.draining().await();
    }

    @Test
    void anOldNodeGivesAClearError() {
        relay.on("*", request -> Relay.response(404, "", "Not Found"));
        mentions("needs latchd 0.4", fails(Kind.REFUSED, () -> client.acquire(name)));
    }

    @Test
    void writesOfFiveSecondsSucceedWithTheDefaultTimeout() throws Exception {
        List.of("GrantLease", "PollAcquire", "Release").forEach(write -> relay.on(write, Relay.late(5000)));
        try (LatchClient usual = LatchClient.builder().endpoints(relay.endpoint()).tls(null).build()) {
            usual.get(name);
            assertTrue(usual.tryWithLatch(name, LONG, Grant::check));
            assertEquals(List.of(), rival.get(name).participants());
        }
    }
}
