"""The chart's check of the cluster's name, with a latchctl that gives prepared answers."""
import subprocess

import pytest
from harness import ROOT

FILES = ROOT / "Config/helm/latchd/files"
STUBS = """
probe() { false; }
sleep() { :; }
latchctl() { read -r name && echo "\\"cluster\\": $name"; }
NAME=latchd CLUSTER=ours
check_identity 1
"""


@pytest.mark.parametrize(("names", "refusal"), [
    ('"ours"', ""), ('null "ours"', ""), ("null " * 9, "Mend that Secret"), ('"other" null null', "Set cluster: other")])
def test_one_missed_answer_refuses_no_upgrade(names, refusal, tmp_path):
    functions = (FILES / "check.sh").read_text().partition("\ncheck_start()")[0]
    done = subprocess.run(["sh", "-c", (FILES / "common.sh").read_text() + functions + STUBS], cwd=tmp_path,
                          input=names.replace(" ", "\n") + "\n", text=True, capture_output=True, check=False)
    assert done.returncode == (78 if refusal else 0), done.stderr
    assert refusal in done.stderr
