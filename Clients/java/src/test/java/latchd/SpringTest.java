package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** Runs the README's component on Debian's Spring. */
@EnabledIfEnvironmentVariable(named = "LATCH_LONG", matches = ".+")
class SpringTest extends Fixture {
    /** Debian's Spring cannot load a configuration class. So this registers the bean that EnableScheduling adds. */
    private static final String MAIN = "class Main { public static void main(String[] none) {"
        + " new org.springframework.context.annotation.AnnotationConfigApplicationContext(Outbox.class,"
        + " org.springframework.scheduling.annotation.ScheduledAnnotationBeanPostProcessor.class)"
        + ".registerShutdownHook(); } }";

    @Test
    void theJobRunsOnlyInItsOwnTermsAndTheServiceReleasesAtItsStop(@TempDir Path folder) throws Exception {
        String component = Files.readString(Path.of("README.md")).split("## Schedule a job")[1].split("```(java)?")[1];
        Path source = Files.writeString(folder.resolve("Outbox.java"), component + MAIN);
        String path = Stream.of("core", "beans", "context", "aop", "expression")
            .map(part -> ":/usr/share/java/spring3-" + part + ".jar").reduce(
                folder + ":/usr/share/java/commons-logging.jar:" + System.getProperty("java.class.path"),
                String::concat);
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-cp", path, source.toString()));
        ProcessBuilder command = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
            "-XX:TieredStopAtLevel=1", "-cp", path, "Main").redirectError(ProcessBuilder.Redirect.INHERIT);
        command.environment().put("LATCHCTL_ENDPOINTS", NODE.endpoint());
        Grant first = rival.acquire("outbox", RIVAL);
        Process service = command.start();
        try {
            until(() -> rival.get("outbox").participants().size() == 2 || !service.isAlive());
            first.close();
            String line = spawn(service.inputReader()::readLine).get();
            assertEquals("sending with token " + NODE.holder("outbox").token(), line);
            NODE.drain("outbox", HOUR);
            rival.acquire("outbox", RIVAL).close();
            String next = "sending with token " + NODE.holder("outbox").token();
            assertEquals(next, spawn(() ->
                service.inputReader().lines().dropWhile(line::equals).findFirst().orElseThrow()).get());
            service.destroy();
            service.waitFor();
            assertEquals(List.of(), rival.get("outbox").participants());
        } finally {
            service.destroyForcibly();
        }
    }
}
