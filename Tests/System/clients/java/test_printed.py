"""Runs the manual's Java programs. ../python/test_process.py and ../go/test_go.py run those of their languages."""
import re
import subprocess

import pytest
from harness import PATIENCE, calm_nodes, printed, tools, until

LOCK = printed("Docs/Languages.md", "java")[0]
REPORT, ELECTION = printed("Clients/java/README.md", "java")[:2]
# The work of each program is to print a line. This class makes that a long step.
READER = """import latchd.*;
class Reader {
    public static void main(String[] words) throws Exception {
        System.setOut(new java.io.PrintStream(System.out, true) {
            public void println(String line) {
                super.println(line);
                new java.util.concurrent.CompletableFuture<>()
                    .completeOnTimeout(0, Long.parseLong(words[1]), java.util.concurrent.TimeUnit.MILLISECONDS).join();
                super.println("the step has ended");
            }
        });
        switch (words[0]) { %s }
    }

    static void scheduleOneJob(long token) { System.out.println("token " + token); }
}"""


@pytest.fixture(scope="module")
def classes(tmp_path_factory):
    folder, jar = tmp_path_factory.mktemp("printed"), tools.java_worker()
    bodies = {"lock": LOCK, "report": "Report.main(words);", "election": ELECTION, "careless": re.sub(r".*ShutdownHook.*", "", ELECTION)}
    (folder / "Report.java").write_text(REPORT)
    (folder / "Reader.java").write_text(READER % "".join(f'case "{name}" -> {{ {body} }}' for name, body in bodies.items()))
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-cp", jar, "Report.java", "Reader.java"], cwd=folder, check=True)
    return f"{folder}:{jar}:/usr/share/java/gson.jar"


@pytest.mark.parametrize(("name", "latch"), [("lock", "report"), ("report", "report"), ("election", "scheduler"), ("careless", "scheduler")])
def test_only_the_printed_hook_lets_sigterm_wait_for_the_step_and_release(programs, classes, stack, tmp_path, name, latch):
    nodes, log, has_hook = stack.enter_context(calm_nodes(programs, False, 1)), tmp_path / "log", name != "careless"
    program = stack.enter_context(subprocess.Popen(
        ["java", "-XX:TieredStopAtLevel=1", "-cp", classes, "Reader", name, "700" if has_hook else "600000"],
        env=nodes.environment(), stdout=stack.enter_context(log.open("w"))))
    stack.callback(program.kill)
    token = until("a token", PATIENCE, lambda: re.search(r"token (\d+)\n", log.read_text()))[1]
    program.terminate()
    program.wait(PATIENCE)
    (term,) = nodes.read("LatchService/History", latch={"namespace": "default", "name": latch})["terms"]
    assert term["fencingToken"] == token
    assert log.read_text().endswith("the step has ended\n") == has_hook
    assert ("ended" in term and term["ended"]["cause"] != "CAUSE_EXPIRED") == has_hook
