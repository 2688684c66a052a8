"""The tests in the READMEs for Python and Go, in a user's own folder, and Go's package `latchdtest`."""
import os
import sys
from pathlib import Path
from subprocess import check_call, check_output

from harness import ROOT, tools

EXAMPLE = Path(__file__).with_name("example")


def test_python(tmp_path):
    (tmp_path / "test_readme.py").write_bytes(check_output([EXAMPLE, "python"]))
    check_call([sys.executable, "-m", "pytest", "-q", "test_readme.py"], cwd=tmp_path)


def test_go_and_latchdtest(tmp_path):
    tools.install("clients")
    head = b'package report\n\nimport (\n"context"\n"testing"\n\n"example.com/latchd/latchdtest"\n)\n\n'
    (tmp_path / "readme_test.go").write_bytes(head + check_output([EXAMPLE, "go"]))
    there = {"cwd": tmp_path, "env": dict(os.environ, GO111MODULE="on", GOFLAGS="", GOPROXY="off", GOWORK="off")}
    check_call(["go", "mod", "init", "report"], **there)
    check_call([ROOT / "Clients/go/debian-go", "replace"], **there)
    check_call(["go", "test", "-count=1", "-vet=off", "-parallel=8", "-timeout=300s", ".", "example.com/latchd/latchdtest"],
               **there)
