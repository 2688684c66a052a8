"""Installs the Python package as a new user does, in an empty folder, and holds a latch with the README's program.

    test_install.py BINARIES
"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from harness import ROOT, calm_nodes, expect

program, commands = re.search(r"(?s)```python\n(.*?)```.*?```sh\n(.*?)```", (ROOT / "README.md").read_text()).groups()
AGAIN = "venv/bin/pip uninstall -y latchd && venv/bin/pip install {} && venv/bin/python report.py"
WAYS = {
    "the README": commands,
    "a wheel": 'venv/bin/pip wheel --no-deps "$LATCHD/Clients/python" && ' + AGAIN.format("latchd-*.whl"),
    "a git URL": AGAIN.format('"git+file://$LATCHD#subdirectory=Clients/python"'),
}

with calm_nodes(sys.argv[1], is_secure=False) as nodes, tempfile.TemporaryDirectory() as folder:
    pathlib.Path(folder, "report.py").write_text(program)
    environment = dict(os.environ, LATCHD=str(ROOT), LATCHCTL_ENDPOINTS=nodes.endpoints, LATCHCTL_TLS="", PYTHONPATH="")
    for way, command in WAYS.items():
        done = subprocess.run(["sh", "-c", command], cwd=folder, env=environment, capture_output=True, text=True,
                              timeout=600, check=False)
        token = re.search(r"writing with token (\d+)\n$", done.stdout)
        expect(f"the program runs after {way}:\n{done.stdout}{done.stderr}", done.returncode == 0 and token)
        expect(f"the ledger has token {token[1]}", token[1] in nodes.latchctl("history", "report", "--json"))
        expect("the package has its types", list(pathlib.Path(folder).glob("venv/lib/*/site-packages/latchd/py.typed")))
        print(f"✔ installed from {way}", flush=True)
