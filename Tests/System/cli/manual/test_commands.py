"""Runs the `sh` blocks of README.md and Docs/Languages.md line by line, and compares the manual's output with real output.

The lines run in a temporary folder. Free ports on loopback replace the addresses, and --bin replaces the builds.
A line that this test does not know is a failure.
"""
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import NODES, ROOT, Latchd, expect, get, until

pytestmark = pytest.mark.smoke
# Debug builds on a busy machine are slow. No step depends on this time.
PATIENCE = 90
# The second page uses the nodes that the first one starts.
PAGES = ("README.md", "Docs/Languages.md")
RUN_HERE = r"(latchd|latchctl|export) .*|make (demo|release)"
# Other tests take the blocks that begin like this from the same pages: make clients, make etcd.
BLOCKS_ELSEWHERE = ("python3 -m venv ", "go mod init ", "etcdctl --endpoints ")
LINES_ELSEWHERE = {
    # These have led to this run.
    "make test", "make test-all",
    # make fresh
    "make dist && cd .build/dist",
    "tar -xzf latchd-*-linux-*.tar.gz -C /usr/local --strip-components=1 --exclude=INSTALL.md",
}


def blocks():
    """The commands of each `sh` block, without comments."""
    text = "".join((ROOT / page).read_text() for page in PAGES)
    found = [[command for line in block.splitlines() if (command := re.sub(r"(^|\s)#.*", "", line).strip())]
             for block in re.findall(r"(?s)```sh\n(.*?)```", text)]
    expect("the text has commands", found and all(found))
    return [block for block in found if not block[0].startswith(BLOCKS_ELSEWHERE)]


class Reader(Latchd):
    """A reader's shell. The commands of the page start the nodes."""

    patience = PATIENCE

    def start_all(self):
        # A line without endpoints must not reach another cluster on the default ports.
        self.variables = dict(os.environ, LATCHCTL_ENDPOINTS=self.endpoints, PATH=f"{self.programs}:{os.environ['PATH']}")
        # The make that runs the tests passes these on.
        for name in ("MAKEFLAGS", "MAKELEVEL"):
            self.variables.pop(name, None)
        clone = Path(self.folder)
        # The demo chooses its own ports, so make gets a folder with the files as they are.
        for folder in (".build", "Config", "make/.ci"):
            (clone / folder).mkdir(parents=True)
        links = {".build/debug": self.programs, ".build/release": self.programs, "make/.build": clone / ".build"}
        links |= {f"make/{name}": ROOT / name for name in ("Makefile", "Config", "Tests")}
        links |= {f"make/.ci/{name}": shutil.which("true") for name in ("setup", "build")}
        for link, target in links.items():
            (clone / link).symlink_to(target)
        for file in (f"Config/node{node}.yaml" for node in NODES):
            (clone / file).write_text(self.localize((ROOT / file).read_text()))

    def localize(self, text):
        """Replaces the addresses of the documents by those of this run."""
        for node in NODES:
            text = text.replace(f"127.0.0.1:730{node}", f"127.0.0.1:{self.peer[node]}")
            text = text.replace(f"127.0.0.1:740{node}", self.addresses[node])
            text = text.replace(f"127.0.0.1:750{node}", self.site[node])
        return text

    def background(self, name, *words):
        self.clients[name] = subprocess.Popen(
            words, env=self.variables, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def type(self, line):
        """Runs a line to its end, and keeps the variables that it exports."""
        if re.sub(r"^sudo (?=tar )", "", line) in LINES_ELSEWHERE:
            return
        expect(f"this test knows the line: {line}", re.fullmatch(RUN_HERE, line))
        command, variables = self.localize(line), Path(self.folder, "variables")
        addresses = set(re.findall(r"\d+(?:\.\d+){3}(?::\d+)?", command))
        expect(f"the line names only the nodes: {line}", addresses <= {*self.addresses.values(), *self.site.values()})
        folder = f"{self.folder}/make" if line.startswith("make ") else self.folder
        # The demo has many steps, and limits each of them itself.
        limit = 10 * PATIENCE if line == "make demo" else PATIENCE
        done = subprocess.run(
            ["bash", "-o", "pipefail", "-c", f'{command} && env -0 > "$0"', variables], cwd=folder,
            env=self.variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=limit, check=False)
        expect(f"{line} succeeds:\n{done.stdout}{done.stderr}", done.returncode == 0)
        self.variables = dict(one.split("=", 1) for one in variables.read_text().split("\0") if one)


def shown(page, command):
    """The output that a page shows below the command that begins so."""
    found = re.search(rf"(?ms)^\$ {re.escape(command)}[^\n]*\n(.*?)^(\$ |```)", (ROOT / "Docs" / page).read_text())
    expect(f"{page} shows {command}", found)
    return found[1]


@pytest.fixture(scope="module")
def reader(programs):
    """Has typed all lines except those of make."""
    with Reader(programs) as reader:
        for block in blocks():
            for line in block:
                if line == "latchd --dev":
                    reader.background("dev", *line.split(), "--listen", reader.addresses[1], "--page", reader.site[1])
                    reader.wait(1)
                elif start := re.fullmatch(r"latchd .*Config/node(\d)\.yaml.*", line):
                    if dev := reader.clients.pop("dev", None):
                        dev.terminate()
                        expect("latchd --dev ends well", dev.wait(PATIENCE) == 0)
                    path = reader.variables["PATH"]
                    reader.spawn(int(start[1]), ["env", "-C", reader.folder, f"PATH={path}", "bash", "-c", f"exec {line}"])
                elif not line.startswith("make "):
                    reader.type(line)
            if reader.processes:
                reader.wait()
        # The tables need a holder. A history has the column EXIT only after a command.
        reader.type("latchctl run scheduler -- true")
        reader.background("holder", "latchctl", "hold", "--participant", "web-3", "scheduler")
        until("the holder", PATIENCE, lambda: "web-3" in get(reader.url(1, "api/latch?namespace=default&name=scheduler"))[1])
        yield reader


def test_the_demo_and_the_other_lines_of_make(programs):
    lines = [line for block in blocks() for line in block if line.startswith("make ")]
    assert "make demo" in lines
    with Reader(programs) as reader:
        for line in lines:
            reader.type(line)


def test_the_commands_start_three_nodes(reader):
    assert len(reader.processes) == len(NODES)


def test_latchctl_finds_these_nodes_by_itself(reader):
    defaults = ",".join(re.findall(r"(?m)^ +client: (\S+)", (ROOT / "Config/node1.yaml").read_text()))
    assert f" {defaults}." in reader.run("latchctl", "status", "--help")


@pytest.mark.parametrize(("page", "command"), [
    ("Operations.md", "status"), ("Operations.md", "members"),
    ("CommandLine.md", "list"), ("CommandLine.md", "queue scheduler"), ("CommandLine.md", "history scheduler")])
def test_the_shown_columns(reader, page, command):
    real, printed = ([row.split() for row in re.findall(r"(?m)^[A-Z ]+$", text)]
                     for text in (reader.latchctl(*command.split()), shown(page, f"latchctl {command}")))
    assert real and real == printed


def test_the_shown_defaults(reader):
    # The defaults follow the addresses.
    defaults = reader.run("latchd", "--config", "Config/node1.yaml", "--check").partition("\nraft:")[2]
    assert defaults and shown("Reference/Configuration.md", "latchd --config").endswith(defaults), defaults


def test_the_shown_metrics(reader):
    # A node without certificates lacks some metrics.
    metrics = set(re.findall(r"(?m)^# HELP (.*)", get(reader.url(1, "metrics"))[1]))
    assert metrics and metrics <= set(shown("Reference/Metrics.md", "curl ").splitlines())
