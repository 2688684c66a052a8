"""mutants.py with a simulator that only notes its calls, and ends as it is told."""
import runpy

import pytest
from harness import ROOT


@pytest.fixture
def attempt(tmp_path):
    def run(ending, number=1):
        program = tmp_path / "latchsim"
        program.write_text(f'#!/bin/sh\necho >> "$0.calls"\n{ending}\n')
        program.chmod(0o755)
        tool = runpy.run_path(str(ROOT / "Tests/Tools/Mutants/mutants.py"))
        result = tool["attempt"](str(program), number, 5, 10, False)
        return result.seed, result.oracle, (tmp_path / "latchsim.calls").read_text().count("\n")

    return run


def test_a_result_is_kept_for_its_mutant_and_its_simulator(attempt):
    violation = "echo 'violation: I1 seed 7'; exit 1"
    assert attempt(violation) == (7, "I1", 1)
    assert attempt(violation) == (7, "I1", 1)
    assert attempt(violation, number=2) == (7, "I1", 2)
    assert attempt("exit 0") == (None, None, 3)


@pytest.mark.parametrize("signal", ["TERM", "KILL"])
def test_an_interruption_kills_no_mutant(attempt, tmp_path, signal):
    with pytest.raises(SystemExit):
        attempt(f"kill -{signal} $$")
    assert not list(tmp_path.glob("latchsim-results/*/*"))
