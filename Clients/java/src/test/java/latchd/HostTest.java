package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.OutputStream;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIf;
import org.junit.jupiter.api.io.TempDir;

class HostTest extends Fixture {
    @Test
    void aStoppedJvmKnowsItsLossAndItsShutdownHookReleases(@TempDir Path folder) throws Exception {
        // The first address of the name takes connections, and never answers.
        Path hosts = Files.writeString(folder.resolve("hosts"), "127.0.0.2 my_nodes\n127.0.0.1 my_nodes\n");
        int port = Integer.parseInt(NODE.endpoint().split(":")[1]);
        ProcessBuilder command = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
            "-XX:TieredStopAtLevel=1", "-Djava.util.concurrent.ForkJoinPool.common.parallelism=2",
            "-Dhttp.proxyHost=127.0.0.1", "-Dhttp.proxyPort=" + relay.endpoint().split(":")[1], "-Dhttp.nonProxyHosts=",
            "-Djdk.net.hosts.file=" + hosts, "-cp", System.getProperty("java.class.path"),
            HostileProgram.class.getName(), name, name + 2).redirectError(ProcessBuilder.Redirect.INHERIT);
        try (ServerSocket frozen = new ServerSocket(port, 50, InetAddress.getByName("127.0.0.2"))) {
            command.environment().put("LATCHCTL_ENDPOINTS", "my_nodes:" + frozen.getLocalPort());
            command.environment().remove("LATCHCTL_TLS");
            Process program = command.start();
            try {
                assertEquals("holds", spawn(program.inputReader()::readLine).get());
                signal("STOP", program);
                rival.acquire(name + 2, RIVAL);
                program.getOutputStream().close();
                signal("CONT", program);
                assertEquals("false true", spawn(program.inputReader()::readLine).get());
                NODE.drain(name, HOUR);
                assertEquals(0, program.waitFor());
            } finally {
                program.destroyForcibly();
            }
        }
        assertEquals(List.of(), rival.get(name).participants());
        assertEquals(0, relay.connections.get());
    }

    private String runToItsEnd(Class<?> main, int status) throws Exception {
        Process program = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-XX:TieredStopAtLevel=1",
            "-Djava.lang.invoke.MethodHandle.TRACE_METHOD_LINKAGE=" + (main == UnlinkedJob.class),
            "-Xmx16m", "-XX:+UseSerialGC", "-cp", System.getProperty("java.class.path"), main.getName(),
            NODE.endpoint(), name).redirectErrorStream(true).start();
        try {
            String output = spawn(() -> program.inputReader().lines().collect(Collectors.joining("\n"))).get();
            assertEquals(status, program.waitFor(), output);
            return output;
        } finally {
            program.destroyForcibly();
        }
    }

    @Test
    void aShutdownHookWaitsForNoThreadThatCallsExit() throws Exception {
        runToItsEnd(ExitingLeader.class, 0);
        assertEquals(List.of(), rival.get(name).participants());
        // Neither has stopped its work, which may have run until the halt.
        assertEquals(List.of("me"), rival.get(name + "-block").participants());
        assertEquals(List.of("me"), rival.get(name + "-listener").participants());
    }

    @Test
    void aShutdownHookWaitsForNoBlockWhoseHelperCallsExit() throws Exception {
        runToItsEnd(ExitingHelper.class, 0);
        assertEquals(List.of("me"), rival.get(name).participants());
    }

    @Test
    @EnabledIf("latchd.ElectionTest#hasVirtualThreads")
    void aShutdownHookWaitsForNoBlockWhoseVirtualHelperCallsExit() throws Exception {
        runToItsEnd(ExitingVirtualHelper.class, 0);
        assertEquals(List.of("me"), rival.get(name).participants());
    }

    static final class ExitingVirtualHelper {
        public static void main(String[] arguments) throws Exception {
            LatchClient client = at(arguments[0]).timeout(HOUR).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            Runnable exit = () -> System.exit(0);
            client.runWithLatch(arguments[1], LONG, grant ->
                ((Thread) Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, exit)).join());
        }
    }

    static final class ExitingHelper {
        public static void main(String[] arguments) throws InterruptedException {
            LatchClient client = at(arguments[0]).timeout(HOUR).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            client.runWithLatch(arguments[1], LONG, grant -> CompletableFuture.runAsync(() -> System.exit(0)).join());
        }
    }

    @Test
    void aShutdownHookGivesUpOnAParkedThreadButNotOnABlock() throws Exception {
        String output = runToItsEnd(ParkedLeader.class, 143);
        assertTrue(output.contains("main], which was told that it leads"), output);
        assertEquals(List.of("me"), rival.get(name).participants());
        assertEquals(List.of(), rival.get(name + "-block").participants());
    }

    @Test
    void aShutdownHookWaitsLongerForALoopThanForAParkedThread() throws Exception {
        runToItsEnd(LoopingLeader.class, 143);
        assertEquals(List.of(), rival.get(name + "-loop").participants());
    }

    static final class LoopingLeader {
        public static void main(String[] arguments) throws Exception {
            LatchClient client = at(arguments[0]).timeout(Duration.ofSeconds(5)).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            LeaderLatch parked = new LeaderLatch(client, arguments[1], LONG);
            LeaderLatch busy = new LeaderLatch(client, arguments[1] + "-loop", LONG);
            parked.start();
            busy.start();
            Place place = parked.await().place;
            busy.await();
            while (busy.hasLeadership()) {
                new ProcessBuilder("sh", "-c", "kill " + ProcessHandle.current().pid()).start();
                until(() -> !place.isLeaving());
                // A hook that gave up on this loop too would have ended by then.
                pass(Clock.now() + 1500);
            }
        }
    }

    @Test
    void aShutdownHookWaitsForABlockAfterMainHasReturned() throws Exception {
        runToItsEnd(ReturningMain.class, 0);
        assertEquals(List.of(), rival.get(name).participants());
    }

    static final class ReturningMain {
        public static void main(String[] arguments) {
            LatchClient client = at(arguments[0]).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            CompletableFuture<Grant> begun = new CompletableFuture<>();
            spawn(() -> client.tryWithLatch(arguments[1], LONG, grant -> {
                begun.complete(grant);
                grant.lost().await();
                pass(Clock.now() + Calls.FAREWELL);
            }));
            begun.join();
        }
    }

    static final class ParkedLeader {
        public static void main(String[] arguments) throws Exception {
            LatchClient client = at(arguments[0]).timeout(Duration.ofSeconds(5)).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            LeaderLatch parked = new LeaderLatch(client, arguments[1], LONG);
            LeaderLatch busy = new LeaderLatch(client, arguments[1] + "-block", LONG);
            parked.start();
            busy.start();
            Place place = parked.await().place;
            spawn(() -> busy.runAsLeader(grant -> {
                new ProcessBuilder("sh", "-c", "kill " + ProcessHandle.current().pid()).start();
                until(() -> !place.isLeaving());
                // A hook that gave up on this block too would have ended by then.
                pass(Clock.now() + 1500);
            }));
            Thread.currentThread().join();
        }
    }

    @Test
    void aShutdownHookGivesUpOnAListenerWhoseWorkerCallsExit() throws Exception {
        String output = runToItsEnd(ExitingWorker.class, 0);
        assertTrue(output.contains("which runs a listener"), output);
        assertEquals(List.of("me"), rival.get(name).participants());
    }

    static final class ExitingWorker {
        public static void main(String[] arguments) throws InterruptedException {
            LatchClient client = at(arguments[0]).timeout(Duration.ofSeconds(5)).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::closeAndWait));
            LeaderLatch election = new LeaderLatch(client, arguments[1], LONG);
            Thread worker = new Thread(() -> System.exit(0));
            election.addListener(new ElectionTest.Listener(worker::start, () -> Threads.uninterruptibly(worker::join)));
            election.start();
            Thread.currentThread().join();
        }
    }

    @Test
    void workBesideAnElectionsBlocksIsNoSuccess() throws Exception {
        try (LeaderLatch election = new LeaderLatch(client, name, LONG)) {
            election.start();
            assertTrue(election.runAsLeader(grant -> { }));
            election.await();
        }
        assertTrue(wasAbandoned());
    }

    static final class ExitingLeader {
        public static void main(String[] arguments) throws InterruptedException {
            LatchClient client = at(arguments[0]).timeout(HOUR).build();
            LeaderLatch election = new LeaderLatch(client, arguments[1], LONG);
            LeaderLatch heard = new LeaderLatch(client, arguments[1] + "-listener", LONG);
            heard.addListener(new ElectionTest.Listener(() -> { }, () -> System.exit(0)));
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                election.close();
                heard.close();
                client.closeAndWait();
            }));
            election.start();
            heard.start();
            election.await();
            heard.await();
            client.runWithLatch(arguments[1] + "-block", LONG, grant -> System.exit(0));
        }
    }

    @Test
    void aBlockThatFillsTheHeapIsReleasedAndCostsNoOtherGrant() throws Exception {
        runToItsEnd(GreedyJob.class, 0);
    }

    @Test
    void aFullHeapIsOutlastedAlsoIfTheJvmWrapsItsError() throws Exception {
        AtomicBoolean isFull = new AtomicBoolean(true);
        Threads.outlastFullHeap(() -> {
            if (isFull.getAndSet(false)) {
                throw new InternalError(new OutOfMemoryError());
            }
        });
        assertThrows(InternalError.class, () -> Threads.outlastFullHeap(() -> {
            throw new InternalError();
        }));
    }

    @Test
    void aLossIsToldAlthoughEachNewLambdaFailsForEver() throws Exception {
        runToItsEnd(UnlinkedJob.class, 0);
    }

    /** The JVM traces each call site before it links it. An error from there stays, like one from a full heap. */
    static final class UnlinkedJob {
        public static void main(String[] arguments) throws Exception {
            AtomicBoolean isFull = new AtomicBoolean();
            System.setOut(new PrintStream(OutputStream.nullOutputStream()) {
                @Override
                public void println(String line) {
                    if (isFull.get() && line.startsWith("linkCallSite")) {
                        throw new BootstrapMethodError(line);
                    }
                }
            });
            LatchClient client = at(arguments[0]).build();
            Semaphore told = new Semaphore(0);
            Semaphore mayReturn = new Semaphore(0);
            LeaderLatch election = new LeaderLatch(client, arguments[1], LONG);
            election.addListener(new ElectionTest.Listener(mayReturn::acquireUninterruptibly, told::release));
            election.start();
            Grant grant = election.await();
            grant.lost().onSet(told::release);
            client.acquire(arguments[1] + "-other", LONG).lost().onSet(told::release);
            assertThrows(BootstrapMethodError.class, () -> {
                isFull.set(true);
                spawn(() -> null);
            });
            // The first renewal needs new lambdas, so its thread fails.
            grant.place.lease.renewSoon();
            told.acquire(3);
            mayReturn.release();
            told.acquire();
        }
    }

    @Test
    void anActionThatCannotStartAtTheLossStartsBeforeTheRelease() throws Exception {
        loseWithoutThreads(false);
    }

    @Test
    void anActionThatStartsLateGetsATtlBeforeTheRelease() throws Exception {
        loseWithoutThreads(true);
    }

    private void loseWithoutThreads(boolean startsAtTheTick) throws Exception {
        Grant grant = client.acquire(name, LONG.ttl(Duration.ofMinutes(10)));
        Semaphore told = new Semaphore(0);
        ThreadFactory usual = client.threads.tasks.getThreadFactory();
        grant.lost().onSet(told::release);
        // The lease has all its threads.
        renew(grant.place.lease);
        synchronized (grant.place.lease) {
            client.threads.tasks.setThreadFactory(work -> {
                throw new OutOfMemoryError();
            });
            // Below this size, the pool uses no idle thread.
            client.threads.tasks.setCorePoolSize(1000);
            grant.place.lose("evicted", "the cluster has ended the grant");
            long due = grant.place.lease.deadline() + grant.place.lease.ttl / 1000;
            // At a full heap, the lease does not tick either.
            pass(due - grant.place.lease.ttl);
            if (startsAtTheTick) {
                client.threads.tasks.setThreadFactory(usual);
            }
            grant.place.tick(due);
            client.threads.tasks.setThreadFactory(usual);
            assertFalse(grant.place.isReleased());
        }
        told.acquire();
        synchronized (grant.place.lease) {
            grant.place.tick(Clock.NEVER - 1);
        }
        queueBecomes();
    }

    @Test
    void anElectionWhoseThreadFailsReleasesNoRunningWork() throws Exception {
        CompletableFuture<Thread> first = new CompletableFuture<>();
        ThreadFactory usual = client.threads.tasks.getThreadFactory();
        Thread caller = Thread.currentThread();
        client.threads.tasks.setThreadFactory(work -> {
            Thread thread = usual.newThread(work);
            if (Thread.currentThread() == caller) {
                first.complete(thread);
            }
            return thread;
        });
        try (LeaderLatch election = new LeaderLatch(client, name, LONG)) {
            election.start();
            election.runAsLeader(grant -> {
                first.get().interrupt();
                loses(grant, "failed");
                assertEquals(LeaderLatch.State.CLOSED, election.getState());
                assertEquals(List.of("me"), rival.get(name).participants());
            });
        }
    }

    static final class GreedyJob {
        private static Object[] rows;

        public static void main(String[] arguments) throws Exception {
            LatchClient client = at(arguments[0]).build();
            LeaderLatch election = new LeaderLatch(client, arguments[1] + "-other", LONG);
            election.start();
            Grant other = election.await();
            renew(other.place.lease);
            // The first use of a class needs memory.
            LockSupport.parkNanos(0);
            try {
                client.runWithLatch(arguments[1], LONG, grant -> {
                    try {
                        while (true) {
                            rows = new Object[] {rows, new byte[4096]};
                        }
                    } catch (OutOfMemoryError nearlyFull) {
                        while (true) {
                            rows = new Object[] {rows};
                        }
                    }
                });
            } catch (OutOfMemoryError full) {
                // Each thread of the library wakes once a second, and meets the full heap.
                LockSupport.parkNanos(1_200_000_000);
                rows = null;
            }
            client.acquire(arguments[1], LONG).close();
            renew(other.place.lease);
            other.check();
        }
    }

    @Test
    void theCloseWaitsForTheClientsThreads() throws Exception {
        CompletableFuture<Thread> action = new CompletableFuture<>();
        client.acquire(name, LONG).lost().onSet(() -> {
            action.complete(Thread.currentThread());
            LockSupport.parkNanos(200_000_000);
        });
        long began = Clock.now();
        client.close();
        assertTrue(!action.get().isAlive() || Clock.now() >= began + 900);
    }

    @Test
    void threadsHaveTheClassLoaderOfTheClientAndNotOfItsFirstCaller() throws Exception {
        Grant grant = spawn(() -> {
            Thread.currentThread().setContextClassLoader(new ClassLoader() { });
            return client.acquire(name, LONG);
        }).get();
        CompletableFuture<ClassLoader> seen = new CompletableFuture<>();
        grant.lost().onSet(() -> seen.complete(Thread.currentThread().getContextClassLoader()));
        NODE.evict(name);
        assertEquals(Thread.currentThread().getContextClassLoader(), seen.get());
    }

    /** Makes the client fail as at a limit of threads, and returns whether it has met the limit yet. */
    private static AtomicBoolean limitThreads(LatchClient scarce, int most) {
        AtomicBoolean refused = new AtomicBoolean();
        ThreadPoolExecutor pool = scarce.threads.tasks;
        ThreadFactory factory = pool.getThreadFactory();
        pool.setThreadFactory(work -> {
            Thread thread = factory.newThread(work);
            thread.setUncaughtExceptionHandler((failed, expected) -> { });
            return thread;
        });
        pool.setMaximumPoolSize(most);
        pool.setRejectedExecutionHandler((work, full) -> {
            refused.set(true);
            throw new Error("unable to create native thread");
        });
        return refused;
    }

    @Test
    void aClientWorksAgainAfterALackOfThreads() throws Exception {
        for (int most = 1; most <= 6; most++) {
            try (LatchClient scarce = at(NODE.endpoint()).build()) {
                AtomicBoolean refused = limitThreads(scarce, most);
                Future<Grant> first = spawn(() -> scarce.acquire(name, LONG.shared())).result();
                until(() -> refused.get() || first.isDone());
                scarce.threads.tasks.setMaximumPoolSize(Integer.MAX_VALUE);
                until(first::isDone);
                scarce.acquire(name, LONG.shared()).close();
            }
        }
    }

    @Test
    void aListenerBeginsNoWorkWhoseEndHasNoThread() throws Exception {
        // A listener needs two threads, so one of these limits falls between them.
        for (int most : List.of(20, 21)) {
            Set<Object> working = ConcurrentHashMap.newKeySet();
            CompletableFuture<Void> mayReturn = new CompletableFuture<>();
            try (LatchClient scarce = at(NODE.endpoint()).build();
                LeaderLatch election = new LeaderLatch(scarce, name + most, LONG)) {
                election.start();
                election.await();
                ThreadFactory usual = scarce.threads.tasks.getThreadFactory();
                Thread caller = Thread.currentThread();
                scarce.threads.tasks.setThreadFactory(work -> {
                    if (Thread.currentThread() == caller && scarce.threads.tasks.getPoolSize() >= most) {
                        throw new Error("unable to create native thread");
                    }
                    return usual.newThread(work);
                });
                assertThrows(Error.class, () -> {
                    for (int count = 0; count < most; count++) {
                        election.addListener(new LeaderLatchListener() {
                            @Override
                            public void isLeader() {
                                working.add(this);
                                mayReturn.join();
                            }

                            @Override
                            public void notLeader() {
                                working.remove(this);
                            }
                        });
                    }
                });
                scarce.threads.tasks.setThreadFactory(usual);
                mayReturn.complete(null);
            }
            assertEquals(Set.of(), working);
        }
    }

    @Test
    void aRenewalCountsWhileItsRacingThreadStandsStill() throws Exception {
        Grant grant = client.acquire(name, LONG);
        long before = grant.place.deadline();
        CompletableFuture<Void> mayAnswer = new CompletableFuture<>();
        relay.on("Renew", request -> {
            mayAnswer.join();
            return request.forward();
        });
        pass(Clock.now());
        grant.place.lease.renewSoon();
        until(() -> !relay.seen("Renew").isEmpty());
        synchronized (client.routes) {
            mayAnswer.complete(null);
            until(() -> grant.place.deadline() > before);
        }
    }

    @Test
    void aHolderHearsOfItsLossWhileNoWaiterCanLeave() throws Exception {
        Grant grant = client.acquire(name, LONG);
        for (int count = 0; count < 100; count++) {
            grant.place.lease.enter(Request.of(name, LONG));
        }
        ThreadFactory usual = client.threads.chores.getThreadFactory();
        client.threads.chores.setThreadFactory(work -> {
            throw new OutOfMemoryError("unable to create native thread");
        });
        assertThrows(OutOfMemoryError.class, () -> grant.place.lease.end("failed", "a thread has failed"));
        loses(grant, "failed");
        client.threads.chores.setThreadFactory(usual);
    }

    @Test
    void anElectionWithoutThreadsTellsItsEnd() {
        limitThreads(client, 1);
        LeaderLatch election = new LeaderLatch(client, name, LONG);
        election.start();
        mentions("native thread", assertThrows(IllegalStateException.class, election::await));
    }

    private static void signal(String signal, Process process) throws Exception {
        assertEquals(0, new ProcessBuilder("sh", "-c", "kill -" + signal + " " + process.pid()).start().waitFor());
    }
}
