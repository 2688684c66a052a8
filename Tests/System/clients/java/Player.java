package latchd;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.logging.LogManager;
import java.util.stream.IntStream;
import latchd.LatchException.Kind;

/**
 * Plays the shared histories. It stands in for the library's threads, and for the node that turns losses and drains
 * into verdicts. ../histories/README.md has the protocol.
 */
final class Player {
    private record Beat(double at, List<Place> named) { }

    private static volatile long now;

    private final Map<Integer, Beat> beats = new HashMap<>();
    private final Map<Long, Member> members = new TreeMap<>();
    private final Lease lease;
    private final Race race;

    private Player(LatchClient client, Json event) {
        lease = new Lease(client, event.number("ttl"));
        lease.open(reply(time(event, "sent"), event.number("valid")));
        race = lease.race;
    }

    private static double time(Json event, String key) {
        return Double.parseDouble(event.text(key));
    }

    /** A node takes a thousandth off its promise, for the drift of the clocks. */
    private static Route.Reply reply(double sentAt, long valid) {
        return new Route.Reply(null, (long) sentAt, new Json().put("validForMs", valid * 999 / 1000), null);
    }

    private static LatchException failure(String reason) {
        return switch (reason) {
            case "denied" -> new LatchException(Kind.DENIED, reason, "");
            case "invalid" -> new LatchException(Kind.INVALID, reason, "");
            case "limit" -> new LatchException(Kind.UNAVAILABLE, reason, "");
            case "slots-mismatch", "unknown-session" -> new LatchException(Kind.REFUSED, reason, "");
            default -> new LatchException(Kind.UNAVAILABLE, reason, "", 0);
        };
    }

    private Json play(Json event) throws InterruptedException {
        int number = (int) event.number("n");
        Member member = members.get(event.number("who"));
        switch (event.text("do")) {
            case "join" -> members.put(event.number("who"), new Member(event));
            case "ask" -> member.promised = lease.deadline();
            case "place" -> member.step(() -> member.take(event));
            case "fail" -> member.step(() -> {
                member.silence = failure(event.text("reason"));
                throw member.silence;
            });
            case "release" -> member.release();
            case "released" -> lease.forget(member.place);
            case "beat" -> {
                beats.put(number, new Beat(time(event, "at"), lease.claims()));
                lease.aim();
                race.sent(number, time(event, "at"));
            }
            case "renewed" -> {
                learn(event);
                if ("alive".equals(event.text("state"))) {
                    race.confirmed(number, beats.get(number).at(), time(event, "at"));
                    confirm(beats.get(number), event.number("valid"));
                } else {
                    race.failed(number);
                }
            }
            case "news" -> {
                learn(event);
                lease.changes++;
                fetchVerdicts();
            }
            case "changed" -> lease.end("ended", "");
            default -> { }
        }
        for (Member one : members.values()) {
            one.step(one::goOn);
        }
        long wake = lease.tick(now);
        Json state = new Json().put("members", members.values().stream().map(Member::describe).toList());
        state.fields().addProperty("renew", race.due());
        state.fields().addProperty("wake", members.values().stream().filter(Member::isAcquiring)
            .mapToLong(one -> one.acquisition.end()).reduce(wake, Math::min));
        return state;
    }

    private void learn(Json report) {
        if ("lost".equals(report.text("state"))) {
            lease.note(failure("unknown-session"));
        }
        members.values().forEach(member -> member.reports.add(report));
    }

    /** After news, the library renews at once. The history has no such renewal, so this one promises no time. */
    private void fetchVerdicts() {
        confirm(new Beat(0, lease.claims()), 0);
    }

    private void confirm(Beat beat, long valid) {
        if (!lease.isOver()) {
            Route.Reply reply = reply(beat.at(), valid);
            reply.body().put("grants", beat.named().stream().map(place -> members.get(place.id).verdict()).toList());
            lease.confirm(beat.named(), reply);
        }
    }

    /** One request id. It is over where the library would go on under a new one. */
    private final class Member {
        private final List<Json> reports = new ArrayList<>();
        private final Acquisition acquisition;
        private final Place place;
        private final int size;
        private long promised;
        /** What the open call throws at the end of its time. */
        private LatchException silence = failure("timeout");
        private Grant grant;
        private String end;

        Member(Json join) {
            size = (int) Math.max(1, join.number("size"));
            List<String> names = IntStream.range(0, size).mapToObj(Integer::toString).toList();
            acquisition = new Acquisition(lease.client, new Request(names, Options.defaults(), new Throwable()),
                join.has("wait") ? join.number("wait") : Clock.NEVER);
            acquisition.enter(lease);
            place = acquisition.place;
        }

        boolean isAcquiring() {
            return grant == null && end == null;
        }

        /** One round of {@link Acquisition#run}. */
        void step(Threads.Task round) throws InterruptedException {
            if (!isAcquiring()) {
                return;
            }
            try {
                try {
                    round.run();
                    end = acquisition.place == null ? "used-up" : null;
                } catch (LatchException failure) {
                    acquisition.outlast(failure);
                    end = acquisition.place == null ? place.loss().reason() : null;
                }
            } catch (LatchException failure) {
                end = failure.kind() == Kind.UNAVAILABLE && !failure.is("limit") ? "unavailable" : failure.reason();
                acquisition.close();
            }
        }

        void take(Json event) throws InterruptedException {
            List<Json> parts = Collections.nCopies(size, new Json().put("fencingToken", event.number("token")));
            silence = failure("timeout");
            acquisition.take(new Json().put("state", "ACQUIRE_STATE_" + event.text("state").toUpperCase(Locale.ROOT))
                .put("fencingToken", event.number("token")).put("grants", parts), promised);
            if (acquisition.holds && !begins() && lease.changes > 0) {
                fetchVerdicts();
            }
        }

        void goOn() throws InterruptedException {
            lease.checkAlive();
            if (!(acquisition.holds && begins()) && now >= acquisition.end()) {
                throw silence;
            }
        }

        private boolean begins() throws InterruptedException {
            try {
                grant = place.begin(now);
            } catch (LatchException failure) {
                if (!failure.is("timeout")) {
                    throw failure;
                }
            }
            return grant != null;
        }

        void release() {
            end = isAcquiring() ? "released" : end;
            acquisition.close();
        }

        /** The words of the reported losses or drains that concern this grant. */
        private List<String> reported(String list, String word) {
            return reports.stream().flatMap(report -> report.children(list).stream())
                .filter(one -> one.number("who") >= place.id && one.number("who") < place.id + size)
                .filter(one -> size > 1 || one.number("token") == place.claim().number("fencingToken"))
                .map(one -> one.text(word)).toList();
        }

        Json verdict() {
            List<String> causes = reported("losses", "cause");
            List<String> drains = reported("drains", "kind");
            if (causes.isEmpty()) {
                return new Json().put("state", drains.isEmpty() ? "GRANT_STATE_VALID" : "GRANT_STATE_DRAINING");
            }
            String reason = causes.stream().filter(cause -> !"expired".equals(cause)).findFirst()
                .orElse(drains.contains("preemption") ? "preempted" : "denied");
            return new Json().put("state", "GRANT_STATE_GONE").put("reason", reason.isEmpty() ? "ended" : reason);
        }

        Json describe() {
            Json member =
                new Json().put("release", place.isReleased() && lease.places.contains(place) && lease.needsReleases());
            if (grant == null) {
                return member.put("state", end != null ? end : acquisition.holds ? "pending" : "waiting");
            } else if (!grant.isValid()) {
                return member.put("state", place.loss().reason());
            }
            return member.put("state", grant.jeopardy().isSet() ? "jeopardy" : "holding")
                .put("token", (int) grant.token()).put("deadline", (int) place.validUntil())
                .put("draining", grant.draining().isSet());
        }
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        LogManager.getLogManager().reset();
        Clock.system = new Clock(() -> now, () -> now, () -> -1);
        // A client without threads sends nothing.
        LatchClient client = LatchClient.builder().endpoints("127.0.0.1:1").tls(null).build();
        client.threads.tasks.shutdown();
        client.threads.chores.shutdown();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Player player = null;
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Json event = Json.parse(line);
            now = (long) time(event, "at");
            if ("lease".equals(event.text("do"))) {
                player = new Player(client, event);
            }
            System.out.println(player.play(event));
        }
    }
}
