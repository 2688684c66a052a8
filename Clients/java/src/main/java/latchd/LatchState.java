package latchd;

import java.util.List;
import java.util.Optional;

/**
 * A latch as the cluster saw it a moment ago. The participants are in the order of the queue, with the holders first.
 */
public record LatchState(List<Holder> holders, List<String> participants, boolean paused) {
    /** A holder, and the text that it has published. */
    public record Holder(String name, long token, int slot, String value) { }

    static LatchState of(Json state) {
        List<Json> held = state.has("holder") && !state.has("holders")
            ? List.of(state.put("name", state.text("holder"))) : state.children("holders");
        List<Holder> holders = held.stream()
            .map(one ->
                new Holder(one.text("name"), one.number("fencingToken"), (int) one.number("slot"), one.text("value")))
            .toList();
        return new LatchState(holders, List.copyOf(state.texts("participants")), state.has("pause"));
    }

    /** The holder of the lowest held slot. */
    public Optional<Holder> holder() {
        return holders.stream().findFirst();
    }
}
