package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class HostTest extends Fixture {
    @Test
    void aStoppedJvmKnowsItsLossAndItsShutdownHookReleases(@TempDir Path folder) throws Exception {
        // The first address of the name takes connections, and never answers.
        Path hosts = Files.writeString(folder.resolve("hosts"), "127.0.0.2 nodes\n127.0.0.1 nodes\n");
        int port = Integer.parseInt(NODE.endpoint().split(":")[1]);
        ProcessBuilder command = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
            "-XX:TieredStopAtLevel=1", "-Djava.util.concurrent.ForkJoinPool.common.parallelism=2",
            "-Dhttp.proxyHost=127.0.0.1", "-Dhttp.proxyPort=" + relay.endpoint().split(":")[1], "-Dhttp.nonProxyHosts=",
            "-Djdk.net.hosts.file=" + hosts, "-cp", System.getProperty("java.class.path"),
            HostileProgram.class.getName(), name, name + 2).redirectError(ProcessBuilder.Redirect.INHERIT);
        try (ServerSocket frozen = new ServerSocket(port, 50, InetAddress.getByName("127.0.0.2"))) {
            command.environment().put("LATCHCTL_ENDPOINTS", "nodes:" + frozen.getLocalPort());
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

    private static void signal(String signal, Process process) throws Exception {
        assertEquals(0, new ProcessBuilder("sh", "-c", "kill -" + signal + " " + process.pid()).start().waitFor());
    }
}
