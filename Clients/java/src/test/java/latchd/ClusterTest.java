package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.ExecutionException;
import latchd.LatchException.Kind;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class ClusterTest extends Fixture {
    @RegisterExtension
    static final LatchdExtension OTHER = new LatchdExtension();

    @Test
    void endpointsOfTwoClustersGetNoLatch() throws Exception {
        try (LatchClient mixed = at(NODE.endpoint() + "," + OTHER.endpoint()).build()) {
            // On a slow machine the second answer may come after the first call.
            mentions(OTHER.endpoint(), fails(Kind.MIXED_CLUSTERS, () -> {
                mixed.acquire(name, LONG).lost().await();
                mixed.acquire(name, LONG);
            }));
        }
    }

    @Test
    void aClusterOfAnotherNameIsRefused() {
        try (LatchClient named = at(NODE.endpoint()).cluster("another").build()) {
            fails(Kind.MIXED_CLUSTERS, () -> named.acquire(name));
        }
    }

    @Test
    void aLateEndpointOfAnotherClusterEndsTheGrants() throws Exception {
        relay.node = OTHER.endpoint();
        relay.on("*", Relay.OUTAGE);
        try (LatchClient mixed = at(NODE.endpoint() + "," + relay.endpoint()).build()) {
            Grant grant = mixed.acquire(name, LONG);
            relay.on("*", Relay.Seen::forward);
            mixed.cluster.survey(true);
            loses(grant, "mixed");
            fails(Kind.MIXED_CLUSTERS, () -> mixed.acquire(name + 2, LONG));
        }
    }

    @Test
    void aPeriodicComparisonSendsNoTryBesideALateOne() throws Exception {
        client.get(name);
        comparesAtLeisure(Relay.late(client.routes.patience() + 500));
    }

    @Test
    void aPeriodicComparisonWaitsForTheEndOfAnElection() throws Exception {
        client.get(name);
        String fields = "trailer-latchd-reason: no-leader\r\ntrailer-latchd-retry-after-ms: 0\r\n";
        comparesAtLeisure(request -> Relay.response(503, fields, "{\"code\":\"unavailable\"}"));
    }

    private void comparesAtLeisure(Relay.Rule first) throws Exception {
        int before = relay.seen("Identify").size();
        relay.once("Identify", first);
        long began = Clock.now();
        client.cluster.survey(true).get();
        // On a stalled machine the race may still begin, after its time.
        assertTrue(relay.seen("Identify").stream().skip(before + 1).allMatch(one -> one.at() >= began + 4000));
    }

    @Test
    void aPeriodicComparisonPassesASilentConnectionAndFindsAnotherCluster() throws Exception {
        try (Relay stranger = new Relay(OTHER.endpoint())) {
            stranger.on("*", Relay.OUTAGE);
            try (LatchClient mixed = at(relay.endpoint() + "," + stranger.endpoint()).build()) {
                Grant grant = mixed.acquire(name, LONG);
                int old = relay.connections.get();
                relay.on("Identify", one -> one.connection() > old ? one.forward() : "");
                stranger.on("*", Relay.Seen::forward);
                try {
                    mixed.cluster.survey(true).get();
                } catch (ExecutionException failure) {
                    // On a slow machine the stranger's answer may come after the end.
                    mentions("is not of one cluster", failure);
                }
                loses(grant, "mixed");
            }
        }
    }

    @Test
    void aPeriodicComparisonFindsANewCluster() throws Exception {
        client.get(name);
        relay.node = OTHER.endpoint();
        client.cluster.survey(true).get();
        assertEquals(client.acquire(name, LONG).token(), OTHER.holder(name).token());
    }

    @Test
    void aGrantSkipsAnAddressThatAnotherClusterTakesOver() throws Exception {
        try (LatchClient mixed = at(NODE.endpoint() + "," + relay.endpoint()).build()) {
            Grant grant = mixed.acquire(name, LONG);
            until(() -> mixed.cluster.confirmed.contains(relay.endpoint()));
            relay.node = OTHER.endpoint();
            mixed.routes.moveTo(relay.endpoint());
            renew(grant.place.lease);
            fails(Kind.MIXED_CLUSTERS, () -> until(() -> mixed.tryAcquire(name, LONG).isPresent()));
            grant.check();
        }
    }

    @Test
    void whenOnlyANewClusterAnswersTheLeasesEndAndTheClientGoesOn() throws Exception {
        Grant grant = client.acquire(name, LONG);
        relay.node = OTHER.endpoint();
        grant.place.lease.renewSoon();
        loses(grant, "ended");
        assertEquals(client.acquire(name, LONG).token(), OTHER.holder(name).token());
    }

    @Test
    void eachCallNamesTheNewestIdentity() throws Exception {
        Grant grant = client.acquire(name, LONG);
        String first = grant.place.lease.identity();
        relay.on("Renew", request -> Relay.ok(Relay.body(request.forward()).put("identity", first + ".1-1-1-1-1")));
        renew(grant.place.lease);
        grant.close();
        for (String method : List.of("GrantLease", "PollAcquire", "Renew")) {
            assertTrue(relay.seen(method).get(0).text().contains("latchd-identity: " + first));
        }
        assertTrue(relay.seen("Release").get(0).text().contains(first + ".1-1-1-1-1"));
    }

    @Test
    void aTestCannotUseTheClusterOfTheEnvironment() {
        try (LatchClient stray = LatchClient.create()) {
            assertThrows(IllegalStateException.class, stray::checkUsable);
        }
    }

    @Test
    void aClientThatOutlivesItsTestNodeNamesTheRemedy() {
        LatchClient.TEST_NODES.add(relay.endpoint());
        try (LatchClient cached = at(relay.endpoint()).build()) {
            LatchClient.TEST_NODES.remove(relay.endpoint());
            mentions("LatchdExtension.shared()", fails(Kind.UNAVAILABLE, () -> cached.acquire(name)));
        }
    }
}
