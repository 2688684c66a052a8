package latchd;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;

/** Plays the shared histories with {@link Race}. ../histories/README.md has the protocol. */
final class Player {
    private final Map<Integer, Double> sent = new HashMap<>();
    private Race race;

    private static double time(Json event, String key) {
        return Double.parseDouble(event.text(key));
    }

    private String play(Json event) {
        int number = (int) event.number("n");
        switch (event.text("do")) {
            case "lease" -> race = new Race(time(event, "ttl"), time(event, "sent"));
            case "beat" -> {
                sent.put(number, time(event, "at"));
                race.sent(number, time(event, "at"));
            }
            case "renewed" -> {
                if ("alive".equals(event.text("state"))) {
                    race.confirmed(number, sent.get(number), time(event, "at"));
                } else {
                    race.failed(number);
                }
            }
            default -> { }
        }
        return "{\"renew\": " + race.due() + "}";
    }

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().map(Json::parse)
            .map(new Player()::play).forEach(System.out::println);
    }
}
