package latchd;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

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
    void theJobRunsOnlyUnderAFreeLatchAndARunIsASuccess(@TempDir Path folder) throws Exception {
        String component = Files.readString(Path.of("README.md")).split("## Schedule a job")[1].split("```(java)?")[1];
        Path source = Files.writeString(folder.resolve("Outbox.java"), component + MAIN);
        String path = Stream.of("core", "beans", "context", "aop", "expression")
            .map(part -> ":/usr/share/java/spring3-" + part + ".jar").reduce(
                folder + ":/usr/share/java/commons-logging.jar:" + System.getProperty("java.class.path"),
                String::concat);
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-cp", path, source.toString()));
        ProcessBuilder command = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
            "-XX:TieredStopAtLevel=1", "-cp", path, "Main").redirectError(ProcessBuilder.Redirect.INHERIT);
        command.environment().put("LATCHCTL_ENDPOINTS", relay.endpoint());
        Grant first = rival.acquire("outbox", RIVAL);
        Process service = command.start();
        try {
            until(() -> relay.seen("PollAcquire").stream().anyMatch(one -> one.requestId() > 1) || !service.isAlive());
            assertFalse(service.inputReader().ready());
            first.close();
            String line = spawn(service.inputReader()::readLine).get();
            assertTrue(Long.parseLong(line.replace("sending with token ", "")) > first.token());
            until(() -> relay.seen("Release").stream().anyMatch(one -> !one.body().flag("abandoned")));
            service.destroy();
            service.waitFor();
            assertEquals(List.of(), rival.get("outbox").participants());
        } finally {
            service.destroyForcibly();
        }
    }
}
