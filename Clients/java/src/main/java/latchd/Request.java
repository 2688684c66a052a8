package latchd;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;

/** What a call of the program has asked for. The stack of {@code origin} is read only for a message. */
record Request(List<String> names, Options options, Throwable origin) {
    static Request of(String name, Options options) {
        List<String> names = new ArrayList<>();
        names.add(Options.name("name", name));
        names.addAll(options.also);
        Options.require(names.size() == 1 || Set.copyOf(names).size() == names.size(), "a group names a latch twice");
        return new Request(names, options, new Throwable());
    }

    Json latch(String name) {
        return new Json().put("namespace", options.namespace).put("name", name);
    }

    /** The AcquireRequest, without its ids and its wait. */
    Json message() {
        Json message = new Json(options.fields.fields().deepCopy()).put("latch", latch(names.get(0)));
        return options.also.isEmpty() ? message : message.put("also", options.also.stream().map(this::latch).toList());
    }

    @Override
    public String toString() {
        String caller = Stream.of(origin.getStackTrace())
            .filter(frame -> !frame.getClassName().matches("latchd\\.(Request|LatchClient|LatchLock|LeaderLatch)"))
            .findFirst().map(frame -> " (" + frame.getFileName() + ":" + frame.getLineNumber() + ")").orElse("");
        String namespace = "default".equals(options.namespace) ? "" : " in " + Json.quote(options.namespace);
        return "the latch " + Json.quote(names.get(0)) + namespace + caller;
    }
}
