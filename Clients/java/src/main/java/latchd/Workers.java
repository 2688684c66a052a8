package latchd;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The threads that work under one grant. The library sees the end of a block or a listener, and guesses the others. */
final class Workers {
    private static final Pattern EXITS = Pattern.compile("^java.lang.Shutdown");
    private static final Pattern IDLE = Pattern.compile(
        "ThreadPoolExecutor.getTask|ForkJoinPool.awaitWork|QueuedThreadPool.Runner.idleJobPoll|" + EXITS);
    private static final Pattern JDK = Pattern.compile("^(java|jdk)\\.");

    final Set<Thread> blocks = ConcurrentHashMap.newKeySet();
    final Set<Thread> listeners = ConcurrentHashMap.newKeySet();
    /** The other threads that were last told that they lead. */
    final Set<Thread> told = ConcurrentHashMap.newKeySet();
    /** Those of them that have waited for it. They surely work, unlike a health check. */
    final Set<Thread> awaited = ConcurrentHashMap.newKeySet();
    /** Those of them that were told more than once, as in a loop. */
    final Set<Thread> retold = ConcurrentHashMap.newKeySet();

    boolean enclosesCaller() {
        return blocks.contains(Thread.currentThread()) || listeners.contains(Thread.currentThread());
    }

    boolean forget(Thread thread) {
        awaited.remove(thread);
        retold.remove(thread);
        return told.remove(thread);
    }

    boolean hasBlock() {
        return !blocks.isEmpty();
    }

    /**
     * A thread that exits waits for the shutdown hooks, and a block may wait for that thread. Their work runs until the
     * JVM halts.
     */
    boolean canCallerWait() {
        return !enclosesCaller()
            && Stream.concat(listeners.stream(), blocks.stream()).noneMatch(thread -> isIn(EXITS, thread))
            && !(hasBlock() && isExitCalled());
    }

    /** Whether only work is left that may never end: a thread may be parked, and a listener may join one that exits. */
    boolean mayNeverEnd() {
        return !hasBlock() && (listeners.isEmpty() ? mayWork(told) : isExitCalled());
    }

    /** A signal runs the hooks without this call. If no listed thread runs them, a virtual one has called it. */
    private static boolean isExitCalled() {
        if (!Threads.isJvmEnding()) {
            return false;
        }
        List<String> methods =
            Thread.getAllStackTraces().values().stream().flatMap(Stream::of).map(Workers::method).toList();
        return methods.contains("java.lang.Runtime.exit") || methods.stream().noneMatch(EXITS.asPredicate());
    }

    /** A thread that waits in its pool has ended the task that asked. It may never ask again. */
    static boolean mayWork(Set<Thread> threads) {
        return threads.stream().anyMatch(Workers::mayWork);
    }

    private static boolean mayWork(Thread thread) {
        return thread.isAlive() && !isIn(IDLE, thread);
    }

    boolean mayWorkAfterAwait() {
        return awaited.stream().anyMatch(thread -> mayWork(thread) && !hasLeftProgram(thread));
    }

    /** The code that asked has returned if the whole stack, down to the thread's start, belongs to the JDK. */
    private static boolean hasLeftProgram(Thread thread) {
        StackTraceElement[] stack = thread.getStackTrace();
        return stack.length > 0 && "run".equals(stack[stack.length - 1].getMethodName())
            && Stream.of(stack).allMatch(frame -> JDK.matcher(String.valueOf(frame.getModuleName())).find());
    }

    private static boolean isIn(Pattern methods, Thread thread) {
        return Stream.of(thread.getStackTrace()).map(Workers::method).anyMatch(methods.asPredicate());
    }

    private static String method(StackTraceElement frame) {
        return frame.getClassName() + "." + frame.getMethodName();
    }

    /** Names each thread that keeps the latch, with the remedy. It is empty if none does. */
    String describe() {
        return Stream.of(
            describe(blocks.stream(), "runs a block: let it return when the grant is lost or draining"),
            describe(listeners.stream(), "runs a listener: let isLeader and notLeader return"),
            describe(told.stream().filter(Workers::mayWork), "was told that it leads: "
                + "let it ask hasLeadership() again or end, or use runAsLeader or runIfLeader"))
            .flatMap(texts -> texts).collect(Collectors.joining("; "));
    }

    private static Stream<String> describe(Stream<Thread> threads, String text) {
        return threads.map(thread -> "the thread " + thread + ", which " + text);
    }
}
