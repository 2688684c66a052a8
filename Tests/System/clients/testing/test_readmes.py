"""The tests in the READMEs for Python and Go, in a user's own folder, and Go's package `latchdtest`."""
import os
import sys
from subprocess import check_call

from harness import ROOT, printed, tools


def test_python(tmp_path):
    (tmp_path / "test_readme.py").write_text(printed("Clients/python/README.md", "python", "Test your program")[0])
    check_call([sys.executable, "-m", "pytest", "-q", "test_readme.py"], cwd=tmp_path)


def test_go_and_latchdtest(tmp_path):
    tools.install("clients")
    head = 'package report\n\nimport (\n"context"\n"testing"\n\n"example.com/latchd/latchdtest"\n)\n\n'
    (tmp_path / "readme_test.go").write_text(head + printed("Clients/go/README.md", "go", "Test your program")[0])
    there = {"cwd": tmp_path, "env": dict(os.environ, GO111MODULE="on", GOFLAGS="", GOPROXY="off", GOWORK="off")}
    check_call(["go", "mod", "init", "report"], **there)
    check_call([ROOT / "Clients/go/debian-go", "replace"], **there)
    check_call(["go", "test", "-count=1", "-vet=off", "-parallel=8", "-timeout=300s", ".", "example.com/latchd/latchdtest"],
               **there)
