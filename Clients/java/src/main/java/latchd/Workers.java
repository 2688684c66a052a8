package latchd;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The threads that work under one grant. The library sees the end of a block or a listener, and guesses the others. */
final class Workers {
    private static final Pattern EXITS = Pattern.compile("^java.lang.Shutdown");
    private static final Pattern IDLE = Pattern.compile(
        "ThreadPoolExecutor.getTask|ForkJoinPool.awaitWork|QueuedThreadPool.Runner.idleJobPoll|" + EXITS);

    final Set<Thread> blocks = ConcurrentHashMap.newKeySet();
    final Set<Thread> listeners = ConcurrentHashMap.newKeySet();
    /** The other threads that were last told that they lead. */
    final Set<Thread> told = ConcurrentHashMap.newKeySet();
    /** Those of them that have waited for it. They surely work, unlike a health check. */
    final Set<Thread> awaited = ConcurrentHashMap.newKeySet();

    boolean enclosesCaller() {
        return blocks.contains(Thread.currentThread()) || listeners.contains(Thread.currentThread());
    }

    boolean forget(Thread thread) {
        awaited.remove(thread);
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

    /** A signal runs the hooks without this call. */
    private static boolean isExitCalled() {
        return Thread.getAllStackTraces().values().stream().flatMap(Stream::of).anyMatch(
            frame -> "java.lang.Runtime".equals(frame.getClassName()) && "exit".equals(frame.getMethodName()));
    }

    /** A thread that waits in its pool has ended the task that asked. It may never ask again. */
    static boolean mayWork(Set<Thread> threads) {
        return threads.stream().anyMatch(thread -> thread.isAlive() && !isIn(IDLE, thread));
    }

    private static boolean isIn(Pattern methods, Thread thread) {
        return Stream.of(thread.getStackTrace())
            .anyMatch(frame -> methods.matcher(frame.getClassName() + "." + frame.getMethodName()).find());
    }

    @Override
    public String toString() {
        return "the blocks in " + blocks + ", the listeners in " + listeners + " and the threads " + told;
    }
}
