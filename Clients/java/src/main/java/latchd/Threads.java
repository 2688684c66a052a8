package latchd;

import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;

/** The daemon threads of one client. They still take work after the close, for a late release, but none stays idle. */
final class Threads {
    /** Work that ends at an interrupt. */
    interface Task {
        void run() throws InterruptedException;
    }

    final ThreadPoolExecutor tasks = pool(0, Integer.MAX_VALUE, new SynchronousQueue<>());
    final ThreadPoolExecutor chores = pool(8, 8, new LinkedBlockingQueue<>());
    /** A log handler that blocks costs only lines. */
    private final ThreadPoolExecutor log = pool(1, 1, new LinkedBlockingQueue<>(1000));
    private final CountDownLatch closed = new CountDownLatch(1);
    private final Set<Thread> made = Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

    static {
        // The first use of a class needs memory, which outlastFullHeap does not have.
        LockSupport.parkNanos(0);
        isFullHeap(new Error());
    }

    private ThreadPoolExecutor pool(int core, int most, BlockingQueue<Runnable> queue) {
        // A thread would inherit the class loader of whichever caller needs it first, and keep that loader alive.
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        ThreadPoolExecutor pool = new ThreadPoolExecutor(core, most, 20, TimeUnit.SECONDS, queue, work -> {
            Thread thread = new Thread(null, work, "latchd", 0, false);
            thread.setDaemon(true);
            thread.setContextClassLoader(loader);
            made.add(thread);
            return thread;
        }, new ThreadPoolExecutor.DiscardPolicy());
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }

    /** Runs the task at once, in a thread of its own. */
    void start(Task task) {
        tasks.execute(runnable(task));
    }

    /** Runs the task when one of a few threads is free. */
    void enqueue(Task task) {
        chores.execute(runnable(task));
    }

    /** Both pools share one lambda, so a release at a full heap is not its first use. */
    private Runnable runnable(Task task) {
        return () -> run(task);
    }

    private void run(Task task) {
        try {
            task.run();
        } catch (InterruptedException ended) {
            Thread.currentThread().interrupt();
        } catch (RuntimeException failure) {
            warn("a callback or task has failed", failure);
        }
    }

    void warn(String message) {
        warn(message, null);
    }

    void warn(String message, Throwable cause) {
        // This is no lambda, because a loss may be its first use.
        log.execute(new Runnable() {
            @Override
            public void run() {
                System.getLogger("latchd").log(System.Logger.Level.WARNING, message, cause);
            }
        });
    }

    /** Logging frameworks close their handlers in shutdown hooks of their own. */
    void warnEvenAtExit(String message) {
        if (isJvmEnding()) {
            log.execute(() -> System.err.println("latchd: " + message));
        } else {
            warn(message);
        }
    }

    /** Gives the log a moment for its lines, because the JVM does not wait for a daemon thread. */
    void flush() {
        CountDownLatch written = new CountDownLatch(1);
        log.execute(written::countDown);
        uninterruptibly(() -> written.await(900, TimeUnit.MILLISECONDS));
    }

    /** Whether the shutdown hooks have begun. Only then does the JVM refuse to remove one. */
    static boolean isJvmEnding() {
        try {
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
            return false;
        } catch (IllegalStateException ending) {
            return true;
        } catch (SecurityException forbidden) {
            return false;
        }
    }

    /** Waits after the close for the log and all other threads. A servlet container reports those that are left. */
    void awaitEnd(long until) throws InterruptedException {
        for (Thread thread : List.copyOf(made)) {
            if (thread != Thread.currentThread()) {
                TimeUnit.MILLISECONDS.timedJoin(thread, until - Clock.now());
            }
        }
    }

    /**
     * Repeats the task while the heap is full. That hits any thread, and passes when the greedy one has failed.
     *
     * <p>A lambda or a class whose first use meets a full heap may fail for ever, and then this method throws. So the
     * code that tells a loss must not be the first to use a lambda, not even one inside the JDK.
     */
    static void outlastFullHeap(Task task) throws InterruptedException {
        while (true) {
            try {
                task.run();
                return;
            } catch (RuntimeException | Error failure) {
                if (!isFullHeap(failure)) {
                    throw failure;
                }
                LockSupport.parkNanos(50_000_000);
            }
        }
    }

    /** The JVM wraps the error in some places, such as the first use of a lambda. */
    private static boolean isFullHeap(Throwable failure) {
        return failure != null && (failure instanceof OutOfMemoryError || isFullHeap(failure.getCause()));
    }

    /** Returns false as soon as the client is closed. */
    boolean sleep(long millis) throws InterruptedException {
        return !closed.await(millis, TimeUnit.MILLISECONDS);
    }

    /** Waits for the result of another thread's call. */
    static void join(Future<?> result, long until) throws InterruptedException {
        try {
            result.get(until - Clock.now(), TimeUnit.MILLISECONDS);
        } catch (ExecutionException failure) {
            throw failure.getCause() instanceof LatchException known
                ? known.here() : new IllegalStateException(failure);
        } catch (TimeoutException late) {
            throw LatchException.silence("the cluster");
        }
    }

    /** Repeats the task after each interrupt, and sets the thread's flag again in the end. */
    static void uninterruptibly(Task task) {
        boolean interrupted = Thread.interrupted();
        try {
            while (true) {
                try {
                    task.run();
                    return;
                } catch (InterruptedException postponed) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    boolean isClosed() {
        return closed.getCount() == 0;
    }

    void checkOpen() {
        if (isClosed()) {
            throw LatchException.closed("client");
        }
    }

    void close() {
        closed.countDown();
        List.of(tasks, chores, log).forEach(pool -> pool.setKeepAliveTime(1, TimeUnit.MILLISECONDS));
    }
}
