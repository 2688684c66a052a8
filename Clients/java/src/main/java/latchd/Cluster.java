package latchd;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import latchd.LatchException.Kind;
import latchd.Routes.Lane;

/** Makes sure that all endpoints belong to one cluster, because two would grant the same latch twice. */
final class Cluster {
    /** The time between two comparisons. They also keep the spare connections in use. */
    static final long PERIOD = 25_000;
    /** A periodic comparison races only after this time. With the period, it stays below the manual's 30 s. */
    private static final long LEISURE = 4000;
    /** The time that an endpoint has for its answer. */
    private static final long WITHIN = 10_000;

    /** The addresses at which this client's cluster has ever answered. */
    final Set<String> confirmed = ConcurrentHashMap.newKeySet();
    private final LatchClient client;
    private final Routes routes;
    private final Map<String, LatchException> strangers = new ConcurrentHashMap<>();
    private volatile String identity = "";
    private volatile String name;
    private volatile FutureTask<Void> survey;

    Cluster(LatchClient client) {
        this.client = client;
        routes = client.routes;
    }

    /** Returns the identity for a call. Throws while the endpoints differ. */
    String identity(long until) throws InterruptedException {
        client.threads.checkOpen();
        if (identity.isEmpty() || !strangers.isEmpty()) {
            Future<Void> earlier = survey;
            Future<Void> joined = survey(false);
            try {
                // The survey ends a moment after its first caller's time, and knows the cause.
                Threads.join(joined, until + 500);
            } catch (LatchException failure) {
                if (joined != earlier || failure.kind() != Kind.MIXED_CLUSTERS) {
                    throw failure;
                }
                // Its answers may be older than this call, and the mixture may be over.
                Threads.join(survey(false), until + 500);
            }
        }
        return identity;
    }

    boolean isKnown() {
        return !identity.isEmpty();
    }

    /** Starts a comparison, unless one is under way. */
    synchronized Future<Void> survey(boolean isPeriodic) {
        if (survey == null) {
            client.threads.start(() -> Threads.outlastFullHeap(() -> {
                while (client.threads.sleep(PERIOD)) {
                    survey(true);
                }
            }));
        }
        if (survey == null || survey.isDone()) {
            FutureTask<Void> next = new FutureTask<>(() -> {
                compareAll(isPeriodic);
                return null;
            });
            // If no thread can start, no caller may be left to wait for this one.
            client.threads.start(next::run);
            survey = next;
        }
        return survey;
    }

    private void compareAll(boolean isPeriodic) throws InterruptedException {
        routes.refresh();
        Route.Reply first;
        boolean isOwn = true;
        try {
            first = isPeriodic && isKnown() && strangers.isEmpty() ? identifyAtLeisure() : identify(identity);
        } catch (LatchException failure) {
            if (identity.isEmpty() || !failure.is("other-cluster")) {
                throw failure;
            }
            first = identify("");
            isOwn = false;
        }
        String told = first.body().text("cluster");
        if (!isOwn && (!told.equals(name) || !routes.endpoints.isListed(first.route().address))) {
            throw new LatchException(Kind.MIXED_CLUSTERS, "other-cluster",
                "only the cluster " + Json.quote(told) + " answers");
        }
        compareWith(first, isOwn);
        for (LatchException mixture : strangers.values()) {
            throw mixture;
        }
        name = told;
        identity = first.body().text("identity");
        if (!isOwn) {
            client.endLeases("ended", "the cluster was restored, or founded anew");
        }
    }

    private static Route.Call question(String known) {
        return new Route.Call("Identify", new Json().put("identity", known), "");
    }

    /** No call waits for this answer, and the handshakes of a race would take the processor from late renewals. */
    private Route.Reply identifyAtLeisure() throws InterruptedException {
        long until = Clock.now() + LEISURE;
        try {
            return new Tries(routes, Lane.CALL, question(identity)) {
                @Override
                long gap(int number) {
                    return LEISURE;
                }

                @Override
                boolean isHopeless(Route.Reply reply) {
                    return true;
                }
            }.run(until);
        } catch (LatchException failure) {
            if (failure.is("no-leader")) {
                client.threads.sleep(until - Clock.now());
            }
            return identify(identity);
        }
    }

    private Route.Reply identify(String known) throws InterruptedException {
        return new Tries(routes, Lane.CALL, question(known)) {
            private final Set<String> failed = new HashSet<>();
            private int refusals;

            /**
             * At the first contact, an old node or a wrong certificate is told quickly, unless another node may serve.
             */
            @Override
            boolean isHopeless(Route.Reply reply) {
                boolean refuses = reply.failure().kind() != Kind.UNAVAILABLE;
                if (refuses || reply.failure().is("unreachable")) {
                    failed.add(reply.route().address);
                }
                return identity.isEmpty() && refuses && ++refusals > 3 && failed.containsAll(routes.endpoints.all(1));
            }
        }.run(Clock.now() + (known.isEmpty() ? client.timeout : 2000 + 3 * routes.patience()));
    }

    /** Waits only a little for a silent endpoint, whose answer still counts later. A new cluster must wait for all. */
    private void compareWith(Route.Reply first, boolean isOwn) throws InterruptedException {
        long began = Clock.now();
        long took = began - first.sentAt();
        if (isOwn) {
            accept(first);
        }
        List<String> others = new ArrayList<>(routes.endpoints.all(2));
        others.remove(first.route().address);
        strangers.keySet().retainAll(others);
        Json question = new Json().put("identity", first.body().text("identity")).put("withinMs", took + WITHIN);
        Map<String, CountDownLatch> answers = new HashMap<>();
        Route.Call call = new Route.Call("Identify", question, "");
        for (String address : others) {
            CountDownLatch answered = new CountDownLatch(1);
            answers.put(address, answered);
            // A name may lead the next connection elsewhere.
            routes.idle(call, one -> one.lane == null && one.address.equals(address) && Endpoints.isNumeric(address))
                .orElseGet(() -> routes.fresh(call, address)).start(call, reply -> {
                    judge(first, reply, isOwn, Clock.now() - began <= WITHIN);
                    routes.close(one -> one == reply.route() && reply.failure() != null);
                    routes.putBack(reply.route());
                    answered.countDown();
                });
        }
        client.threads.start(() -> {
            client.threads.sleep(WITHIN);
            routes.close(one -> one.owner == call);
        });
        for (String address : others) {
            long least = routes.endpoints.isMember(address) ? 100 : 1000;
            long patience = isOwn ? least + Math.min(2 * took, 2000) : WITHIN;
            answers.get(address).await(began + patience - Clock.now(), TimeUnit.MILLISECONDS);
        }
    }

    /** After {@code withinMs} a node may take its own restart for a copy, so a later refusal proves nothing. */
    private void judge(Route.Reply first, Route.Reply reply, boolean isOwn, boolean isInTime) {
        String address = reply.route().address;
        boolean differs = isInTime && reply.failure() != null && reply.failure().is("other-cluster");
        if (differs && (!isOwn || routes.endpoints.isListed(address))) {
            String text = first.route().address + " is not of one cluster with " + reply.failure().getMessage();
            strangers.put(address, new LatchException(reply.failure().kind(), "other-cluster", text, 500));
            // Another client with these endpoints may hold the same latches there.
            if (isOwn && reply.failure().kind() == Kind.MIXED_CLUSTERS && !confirmed.contains(address)) {
                client.endLeases("mixed", text);
            }
            return;
        }
        strangers.remove(address);
        if (isOwn && reply.failure() == null) {
            accept(reply);
        }
    }

    private void accept(Route.Reply reply) {
        String address = reply.route().address;
        confirmed.add(address);
        routes.endpoints.learn(address, reply.body().texts("endpoints"));
        if (reply.body().flag("leader") && routes.endpoints.isMember(address)) {
            routes.moveTo(address);
        }
    }
}
