"""The Python package in other installations: that of a new user, and one with the lowest versions of its dependencies."""
import os
import pathlib
import re
import subprocess
import tomllib

import pytest
from harness import ROOT, tools

pytestmark = pytest.mark.full
PROGRAM, COMMANDS = re.search(r"(?s)```python\n(.*?)```.*?```sh\n(.*?)```", (ROOT / "README.md").read_text()).groups()
AGAIN = "venv/bin/pip uninstall -y latchd && venv/bin/pip install {} && venv/bin/python report.py"
WAYS = {
    "the README": COMMANDS,
    "a wheel": 'venv/bin/pip wheel --no-deps "$LATCHD/Clients/python" && ' + AGAIN.format("latchd-*.whl"),
    "a git URL": AGAIN.format('"git+file://$LATCHD#subdirectory=Clients/python"'),
}


def test_the_readmes_program_runs_after_each_way_to_install(nodes, tmp_path):
    (tmp_path / "report.py").write_text(PROGRAM)
    environment = dict(os.environ, LATCHD=str(ROOT), LATCHCTL_ENDPOINTS=nodes.endpoints, LATCHCTL_TLS="", PYTHONPATH="")
    for way, command in WAYS.items():
        output = subprocess.check_output(["sh", "-c", command], cwd=tmp_path, env=environment, text=True, timeout=600)
        token = re.search(r"writing with token (\d+)\n$", output)
        assert token, f"{way}: {output}"
        assert token[1] in nodes.latchctl("history", "report", "--json"), way
        assert list(tmp_path.glob("venv/lib/*/site-packages/latchd/py.typed")), way


@pytest.mark.parametrize("name", ["released", "parts", "rules", "races", "certificates", "modes", "process", "contract", "jobs"])
def test_the_lowest_versions_pass(programs, name):
    needs = tomllib.loads((ROOT / "Clients/python/pyproject.toml").read_text())["project"]["dependencies"]
    lowest = [need.partition(",")[0].replace(">=", "==") for need in needs]
    python = tools.python_with("lowest", "latchd", f"pytest=={pytest.__version__}", *lowest)
    subprocess.run([python, "-m", "pytest", pathlib.Path(__file__).with_name(f"test_{name}.py"), f"--bin={programs}", "--full"], check=True)
