"""Tests the Go package from a module outside the checkout, against real nodes. --full adds the race detector."""
import json
import os
import pathlib
import re
import shlex
import signal
import subprocess
import zipfile

import pytest
from harness import PATIENCE, ROOT, expect, must, printed, steady_nodes, tools, until

MODULE = "example.com/latchd"
PACKAGE = ROOT / "Clients" / "go"
MANUAL = (ROOT / "Docs/Languages.md").read_text()
PROGRAM = printed("Docs/Languages.md", "go")[0]


def shell(command, folder, **variables):
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("GOPRIVATE", "GONO"))}
    environment |= {"LATCHD": str(ROOT), "GO111MODULE": "on", "GOFLAGS": "", "GOPROXY": "off", "GOWORK": "off"}
    return must("sh", "-ec", command, cwd=folder, env=environment | variables, stderr=subprocess.STDOUT, timeout=900)


def follow_manual(nodes, word, folder, **variables):
    """Runs the manual's program in a new folder, with the line of commands that has the word."""
    folder.mkdir()
    (folder / "main.go").write_text(PROGRAM)
    line = re.search(rf"(?m)^go mod init .*{word}.*", MANUAL)
    expect(f"the manual has a line with `go mod init` and `{word}`", line)
    output = shell(line[0], folder, LATCHCTL_ENDPOINTS=nodes.endpoints, **variables)
    token = re.search(r"(?m)^writing with token (\d+)\n\Z", output)
    expect(f"the manual's program prints its token: {output}", token)
    assert token[1] in nodes.latchctl("history", "report", "--json")


def make_proxy(proxy, module):
    """Fills a folder that stands in for a module proxy. It has the Debian sources that the module builds with, under the
    versions that the package asks for. So it tests the commands and go.mod, but not those versions of the libraries."""
    versions = {one["Path"]: one["Version"] for one in json.loads(shell("go mod edit -json", PACKAGE))["Require"]}
    folders = {}
    for line in shell("go list -deps -f '{{with .Module}}{{.Path}} {{$.ImportPath}} {{$.Dir}}{{end}}' .", module).splitlines():
        name, package, folder = line.split(" ", 2)
        if folder.startswith("/usr/share/gocode/"):
            folders.setdefault(name, {})[package.removeprefix(name)] = pathlib.Path(folder)
    indirect = {name: "v0.1.0" for name in folders if name not in versions}
    for name, version in (versions | indirect).items():
        needs = indirect if name in versions else {}
        definition = f"module {name}\ngo 1.19\n" + "".join(f"require {other} {its}\n" for other, its in needs.items())
        home = proxy / name / "@v"
        home.mkdir(parents=True)
        (home / f"{version}.info").write_text(json.dumps({"Version": version}))
        (home / f"{version}.mod").write_text(definition)
        with zipfile.ZipFile(home / f"{version}.zip", "w") as archive:
            archive.writestr(f"{name}@{version}/go.mod", definition)
            for place, folder in folders[name].items():
                for file in folder.glob("*.[gs]*"):
                    if file.suffix in (".go", ".s") and not file.name.endswith("_test.go"):
                        archive.write(file, f"{name}@{version}{place}/{file.name}")


def selection():
    """The arguments of `go test`. LATCH_GO_TESTS is a pattern for the names of tests, or a file such as race_test.go."""
    packages, pattern = f"{MODULE} {MODULE}/internal/rules", os.environ.get("LATCH_GO_TESTS")
    if not pattern:
        return packages
    if pattern.endswith(".go"):
        text = "".join(file.read_text() for file in PACKAGE.rglob(pattern))
        pattern = "|".join(re.findall(r"(?m)^func ((?:Test|Example)\w*)", text))
    return f"-run={shlex.quote(f'^({pattern})$')} {packages} {MODULE}/latchdtest"


@pytest.fixture(scope="module")
def nodes(programs):
    tools.install("clients")
    with steady_nodes(programs, is_secure=False) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def module(tmp_path_factory):
    tools.install("clients")
    folder = tmp_path_factory.mktemp("module")
    (folder / "main.go").write_text(PROGRAM)
    shell('go mod init report && "$LATCHD/Clients/go/debian-go" replace', folder)
    return folder


@pytest.fixture
def flags(pytestconfig):
    return "-race" if pytestconfig.option.full else ""


def test_the_manuals_program_runs_with_debians_packages(nodes, flags, tmp_path):
    follow_manual(nodes, "debian-go", tmp_path / "debian", GOFLAGS=flags)


def test_the_manuals_program_ends_its_work_and_releases_at_a_signal(nodes, module, flags, stack, tmp_path):
    assert PROGRAM.count("return err\n") == 1
    (tmp_path / "main.go").write_text(PROGRAM.replace("return err\n", '<-ctx.Done(); fmt.Println("the work has ended"); return err\n'))
    shell(f'go build {flags} -o "$WORK/report" "$WORK/main.go"', module, WORK=str(tmp_path))
    log = tmp_path / "log"
    for number in signal.SIGINT, signal.SIGTERM:
        with log.open("w") as output:
            program = stack.enter_context(subprocess.Popen([tmp_path / "report"], env=nodes.environment(), stdout=output))
        stack.callback(program.kill)
        token = until("a token", PATIENCE, lambda: re.search(r"token (\d+)\n", log.read_text()))[1]
        program.send_signal(number)
        assert program.wait(PATIENCE) == 1, number
        assert log.read_text().endswith("the work has ended\n"), number
        terms = nodes.read("LatchService/History", latch={"namespace": "default", "name": "report"})["terms"]
        (term,) = (one for one in terms if one["fencingToken"] == token)
        assert "ended" in term and term["ended"]["cause"] != "CAUSE_EXPIRED", number


def test_package(nodes, module, flags):
    # The tests mostly wait, so all run at once.
    output = shell(f"go test {flags} -count=1 -vet=off -parallel=32 -timeout=300s {selection()}", module,
                   LATCHD_TEST_ENDPOINTS=nodes.endpoints, LATCHD_PROGRAM=f"{nodes.programs}/latchd")
    assert re.search(r"(?m)^ok (?!.*no tests to run)", output), output


@pytest.mark.full
def test_vet_finds_nothing(module):
    shell(f"go vet ./... {MODULE} {MODULE}/latchdv1", module)


@pytest.mark.full
def test_the_manuals_program_runs_with_a_module_proxy(nodes, module, tmp_path):
    make_proxy(tmp_path / "proxy", module)
    follow_manual(nodes, "go mod tidy", tmp_path / "tidy", GOPROXY=(tmp_path / "proxy").as_uri(), GOSUMDB="off",
                  GOMODCACHE=str(tmp_path / "cache"), GOFLAGS="-modcacherw -trimpath")
