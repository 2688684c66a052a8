package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.Test;

class BlockTest extends Fixture {
    private static final LatchClient.Task<IOException> FAILING = grant -> {
        throw new IOException();
    };

    private LeaderLatch elect(Options options) {
        LeaderLatch election = new LeaderLatch(client, name, options);
        election.start();
        return election;
    }

    /** The grant is still renewed, and no timer releases it. */
    private void staysHeld(Grant grant) throws Exception {
        renew(grant.place.lease);
        assertTrue(grant.remaining().isNegative());
        grant.place.lease.tick(Clock.NEVER - 1);
        isNotReleased();
    }

    @Test
    void aTryRunsOnlyUnderAFreeLatchAndHidesNoFailureOfItsBlock() throws Exception {
        assertTrue(client.tryWithLatch(name, LONG, grant -> assertFalse(rival.tryWithLatch(name, RIVAL, FAILING))));
        assertFalse(wasAbandoned());
        fails(Kind.BUSY, () ->
            client.tryWithLatch(name, LONG, grant -> rival.acquire(name, RIVAL.waitAtMost(Duration.ZERO))));
        assertTrue(wasAbandoned());
    }

    @Test
    void aBlockThatReturnsAfterAnInterruptIsNoSuccess() throws Exception {
        client.runWithLatch(name, LONG, grant -> Thread.currentThread().interrupt());
        assertTrue(Thread.interrupted() && wasAbandoned());
    }

    private static void closeAndFail(Grant grant) throws IOException {
        try (grant) {
            FAILING.run(grant);
        }
    }

    @Test
    void onlyABlockThatFailsAfterItsOwnSuccessIsWarned() throws Exception {
        client.runWithLatch(name, LONG, Grant::close);
        assertThrows(IOException.class, () -> client.runWithLatch(name, LONG, FAILING));
        assertThrows(IOException.class, () -> client.runWithLatch(name, LONG, grant -> {
            grant.abandon();
            closeAndFail(grant);
        }));
        assertFalse(isLogged("remove try (grant)"));
        assertThrows(IOException.class, () -> client.runWithLatch(name, LONG, BlockTest::closeAndFail));
        assertFalse(wasAbandoned());
        until(() -> isLogged("remove try (grant)"));
    }

    @Test
    void aLeaderThatFailsAfterItsOwnSuccessIsWarned() throws Exception {
        assertThrows(IOException.class, () -> elect(LONG).runAsLeader(BlockTest::closeAndFail));
        until(() -> isLogged("remove try (grant)"));
    }

    @Test
    void aGrantThatOutlivesItsClientIsNamed() throws Exception {
        client.acquire(name, LONG);
        client.close();
        until(() -> isLogged("close the grant, or unlock, before the client"));
        assertEquals(List.of("me"), rival.get(name).participants());
    }

    @Test
    void aClosedClientRenewsUntilItsBlockHasEnded() throws Exception {
        Thread hook = new Thread(client::closeAndWait);
        fails(Kind.LOST, () -> client.runWithLatch(name, LONG, grant -> {
            hook.start();
            loses(grant, "closed");
            client.closeAndWait();
            pass(Clock.now() + Calls.FAREWELL);
            staysHeld(grant);
            assertTrue(hook.isAlive());
            until(() -> isLogged(Thread.currentThread() + ", which runs a block: let it return"));
        }));
        hook.join();
        assertTrue(wasAbandoned());
        queueBecomes();
        until(relay.open::isEmpty);
    }

    @Test
    void aClosedElectionRenewsUntilItsOutermostBlockHasEnded() throws Exception {
        LeaderLatch election = elect(LONG);
        assertFalse(election.runAsLeader(grant -> {
            assertTrue(election.runIfLeader(Grant::check));
            election.close();
            client.close();
            assertFalse(election.hasLeadership() || election.runAsLeader(FAILING));
            staysHeld(grant);
            grant.check();
            fail("the grant is still valid");
        }));
        queueBecomes();
        assertTrue(wasAbandoned());
        fails(Kind.CLOSED, () -> election.runAsLeader(FAILING));
    }

    @Test
    void aBlockThatMayOnlyBeAskedKeepsItsLatchAfterTheTimeToDrain() throws Exception {
        elect(LONG.preemption(Options.Preemption.ASK)).runAsLeader(grant -> {
            spawn(() -> rival.acquire(name, RIVAL.priority(1).preempt(Duration.ofMillis(1))));
            loses(grant, "preempted");
            staysHeld(grant);
        });
        until(() -> "rival".equals(NODE.holder(name).name()));
    }

    @Test
    void aThreadDelaysNoDrainAfterItsBlock() throws Exception {
        LeaderLatch election = elect(LONG);
        assertTrue(election.runAsLeader(grant -> assertTrue(election.hasLeadership())));
        assertTrue(election.isLeader());
        NODE.drain(name, HOUR);
        rival.acquire(name, RIVAL);
        assertFalse(election.isLeader() || election.runIfLeader(FAILING));
        assertTrue(wasAbandoned());
    }

    @Test
    void aTermIsASuccessOnlyIfAllItsBlocksEndWell() throws Exception {
        for (boolean fails : List.of(false, true)) {
            try (LeaderLatch election = elect(LONG)) {
                if (fails) {
                    assertThrows(IOException.class, () -> election.runAsLeader(FAILING));
                }
                assertTrue(election.runAsLeader(Grant::check));
            }
            assertEquals(fails, wasAbandoned());
        }
    }
}
