package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Five relays stand for the members, and the client has a connection to each. */
class SparesTest extends Fixture {
    private final List<Relay> relays = new ArrayList<>();
    private final List<String> members = new ArrayList<>();

    private Lease hold(String host) throws Exception {
        while (relays.size() < 5) {
            Relay one = new Relay(NODE.endpoint());
            one.on("Identify", request ->
                Relay.ok(Relay.body(request.forward()).put("endpoints", members).put("leader", false)));
            relays.add(one);
            members.add(one.endpoint().replace("127.0.0.1", host));
        }
        client = at(members.get(0)).build();
        Lease lease = client.acquire(name, LONG).place.lease;
        until(() -> client.cluster.confirmed.containsAll(members));
        return lease;
    }

    @AfterEach
    void closeMembers() throws IOException {
        client.close();
        for (Relay one : relays) {
            one.close();
        }
    }

    private void onRenewal(Function<Relay, Relay.Rule> onOld, Relay.Rule onNew) {
        for (Relay one : relays) {
            int old = one.connections.get();
            one.on("Renew", request -> (request.connection() > old ? onNew : onOld.apply(one)).answer(request));
        }
    }

    @Test
    void aRenewalPassesTwoSilentMembersWithoutAHandshakeAlsoByName() throws Exception {
        Lease lease = hold("localhost");
        List<Relay> asked = new CopyOnWriteArrayList<>();
        onRenewal(one -> asked.add(one) && asked.indexOf(one) < 2 ? Relay.SILENCE : Relay.Seen::forward, Relay.SILENCE);
        renew(lease);
        assertEquals(3, asked.stream().limit(3).distinct().count());
    }

    @Test
    void aRenewalDialsBesideTheSparesThatAFirewallHasForgotten() throws Exception {
        Lease lease = hold("127.0.0.1");
        Set<Relay> vain = ConcurrentHashMap.newKeySet();
        onRenewal(one -> {
            vain.add(one);
            return Relay.SILENCE;
        }, Relay.Seen::forward);
        renew(lease);
        assertTrue(vain.size() < relays.size());
    }

    @Test
    void aSpareThatLosesARaceServesTheNextOne() throws Exception {
        Lease lease = hold("127.0.0.1");
        List<Relay> asked = new CopyOnWriteArrayList<>();
        CountDownLatch won = new CountDownLatch(1);
        onRenewal(one -> request -> {
            if (asked.add(one) && asked.indexOf(one) < 2) {
                won.await();
            }
            return request.forward();
        }, Relay.SILENCE);
        renew(lease);
        onRenewal(one -> one == asked.get(1) ? Relay.Seen::forward : Relay.OUTAGE, Relay.SILENCE);
        won.countDown();
        renew(lease);
    }

    @Test
    void aCallThatMovesLeavesTheSpareToTheRenewal() throws Exception {
        Lease lease = hold("127.0.0.1");
        onRenewal(one -> one == relays.get(1) ? Relay.Seen::forward : Relay.OUTAGE, Relay.SILENCE);
        relays.get(0).on("PollLatch", Relay.OUTAGE);
        relays.forEach(one -> one.on("PollAcquire", Relay.SILENCE));
        client.get(name);
        spawn(() -> client.acquire(name + 2, LONG));
        until(() -> !relays.get(1).seen("PollAcquire").isEmpty());
        renew(lease);
    }
}
