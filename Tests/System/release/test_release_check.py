""".ci/release-check in a repository whose targets only note that they ran."""
import os
import re
import shutil
import subprocess

import pytest
from harness import ROOT, must

RECIPES = {
    "good": 'test -z "$$LAN$$LATCH_SEED" && echo "3 passed, 0 failed, 0 skipped"',
    "bad": "false",
    "partial": "echo '=== 3 passed, 1 skipped in 2.0s ==='",
    "stopped": "! mkdir .build/once || kill -INT 0",
    "edits": "touch new",
}


def commit(folder):
    must("git", "add", ".", cwd=folder)
    must("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--no-gpg-sign", "-m", "test", cwd=folder)


@pytest.fixture
def check(tmp_path):
    """Returns the exit code, the table, and all targets that have run so far."""
    (tmp_path / ".ci").mkdir()
    script = shutil.copy(ROOT / ".ci/release-check", tmp_path / ".ci")
    (tmp_path / ".gitignore").write_text(".build\n")
    (tmp_path / "Makefile").write_text("".join(f"{name}:\n\t@echo $@ >> .build/ran; {text}\n" for name, text in RECIPES.items()))
    must("git", "init", cwd=tmp_path)
    commit(tmp_path)

    def run(*targets):
        end = subprocess.run([script, *targets], capture_output=True, text=True, start_new_session=True, check=False,
                             env=dict(os.environ, LAN="-k one", LATCH_SEED="1"))
        table = dict(re.findall(r"(?m)^\| ([a-z]+) +\| (\w+)", end.stdout.partition("Commit")[2]))
        return end.returncode, table, (tmp_path / ".build/ran").read_text().split()
    return run


def test_it_goes_on_after_a_failure_and_resumes_after_an_interruption(check):
    assert check("bad", "stopped", "good") == (130, {}, ["bad", "stopped"])
    assert check("bad", "stopped", "good") == (
        1, {"bad": "FAILED", "stopped": "passed", "good": "passed"}, ["bad", "stopped", "stopped", "good"])


def test_a_skipped_check_is_not_green(check):
    assert check("partial") == (1, {"partial": "SKIPPED"}, ["partial"])


def test_a_result_belongs_to_one_clean_commit(check, tmp_path):
    assert check("good", "edits") == check("good") == (1, {}, ["good", "edits"])
    commit(tmp_path)
    assert check("good") == (0, {"good": "passed"}, ["good", "edits", "good"])
