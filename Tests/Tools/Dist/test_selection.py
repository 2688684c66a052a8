#!/usr/bin/env python3
"""What `make test ONLY=NAME` selects, builds and counts."""
import os
import select
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

CI = Path(__file__).resolve().parents[3] / ".ci"
# Each file is a script that prints its arguments. The text follows that.
TREE = {
    ".ci/build": "", ".ci/setup": "", "Tests/Tools/Clients/run": "", "Tests/Tools/Clients/java/test": "",
    "Tests/OneTests/File.swift": '@Suite("a")\nstruct Calls {\n @Test("b")\n func ends() {}\n func helps() {}\n struct Helper {}',
    "Tests/TwoTests/Other.swift": "struct PauseTests {\n @Test func ends() {}",
    "Tests/Tools/Clients/python/test_rules.py": "class Base(Case):\n    pass\nclass Rules(Base):\n    def test_one(self):",
    "Clients/go/modes_test.go": "func TestA(t)\nfunc TestB(t)",
    "Clients/java/src/test/java/latchd/LockTest.java": "@Test\n void locks() {}\n void helps() {}",
}


class Selection(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in TREE.items():
            self.write(name, f'echo "${{0##*/}} $*"; exit\n{text}')
        self.write("swift", "echo .")
        self.write("latchdPackageTests.xctest", 'printf "%s\\n" "$4" "Test run with 3 tests passed"')
        for name in ("test", "parts"):
            shutil.copy(CI / name, self.root / ".ci")

    def write(self, name, text):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(f"#!/bin/sh\n{text}\n")
        (self.root / name).chmod(0o755)

    def select(self, name, *words, status=0):
        done = subprocess.run([self.root / ".ci/test", *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              env=os.environ | {"ONLY": name, "PATH": f"{self.root}:{os.environ['PATH']}"}, check=False)
        self.assertEqual(done.returncode, status, done.stdout)
        return done.stdout

    def parts(self, name):
        return subprocess.check_output([self.root / ".ci/parts", name], text=True).splitlines()

    def test_files_suites_and_tests_are_found(self):
        for name, text in {
            "OneTests": "^OneTests", "File": "?File", "Calls": "?Calls", "PauseTests": "^TwoTests", "Rules": "test_rules Rules",
            "test_one": "test_rules test_one", "TestB": "go 'TestB'", "LockTest": "-Dtest=LockTest", "locks": "-Dtest=*#locks",
        }.items():
            self.assertEqual([text in line for line in self.parts(name)], [True], name)

    def test_a_name_builds_and_runs_only_its_tests(self):
        for name, builds, passed, text in [
            ("ends", 1, 6, "?ends"), ("test_rules", 0, 1, "test_rules\n"), ("modes_test", 2, 1, "go TestA|TestB"),
        ]:
            output = self.select(name)
            self.assertIn(text, output)
            self.assertEqual((output.count("build --"), output.splitlines()[-1]), (builds, f"{passed} passed, 0 failed, 0 skipped"))

    def test_another_name_fails_before_the_build(self):
        for name in ("Pause", "helps", "Helper", "Base", ".*", "go java"):
            self.assertRegex(self.select(name, status=2), r"(?s)\AONLY=.* selects no test.*OneTests.*terminal")

    def test_a_failure_counts(self):
        self.write("Tests/Tools/Clients/run", "exit 1")
        self.assertIn("0 passed, 1 failed", self.select("go", status=1))

    def test_the_gate_runs_all_parts(self):
        output = self.select("go", "--seeds", "1", status=1)
        for line in self.parts(""):
            self.assertEqual(output.count(f"== {line.partition('|')[0]}\n"), 1, line)

    def test_no_part_outlives_a_run_that_is_terminated_repeatedly(self):
        # make passes on a SIGTERM that its whole process group has got already.
        os.mkfifo(self.root / "alive")
        self.write("latchdPackageTests.xctest", "exec sleep 120 > alive")
        with subprocess.Popen([self.root / ".ci/test"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                              env=os.environ | {"ONLY": "OneTests", "PATH": f"{self.root}:{os.environ['PATH']}"}) as run:
            alive = self.enterContext((self.root / "alive").open())
            while run.poll() is None:
                run.terminate()
        self.assertTrue(select.select([alive], [], [], 60)[0], "the part still runs")


if __name__ == "__main__":
    unittest.main()
