"""Finds the examples and README programs of a release in the history, and builds them with the libraries of this tree."""
import dataclasses
import json
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from harness import ROOT, expect

WORK = Path(__file__).resolve().with_name("work")
GO = ROOT / "Clients" / "go" / "debian-go"
PAGES = ("README.md", "Docs/Languages.md", "Clients/*/README.md", "Sources/LatchClient/Documentation.docc/*.md")
GO_TEST = 'package report\nimport ("context"; "testing"; "example.com/latchd/latchdtest")\n'
JARS = ":".join([f"{ROOT}/.build-java/classes", *(f"/usr/share/java/{name}.jar" for name in (
    "gson", "junit-jupiter-api", "junit-jupiter-engine", "junit-platform-commons", "junit-platform-console",
    "junit-platform-engine", "junit-platform-launcher", "apiguardian-api", "opentest4j", "picocli"))])


@dataclasses.dataclass
class Program:
    name: str
    language: str
    # A later release with the same text adds no program.
    text: str
    # A "job" works until it is finished, and a "service" until SIGTERM. A "moment" prints its token, and ends.
    # A "check" judges itself. "lines" are typed into a shell one by one.
    kind: str
    command: list = dataclasses.field(default_factory=list)
    latch: str = ""
    build: Callable[[], None] | None = None
    takes_certificates: bool = True
    # The examples of 0.1 for Python and Go speak gRPC themselves. They hear no drain. That for Node hears it.
    has_library: bool = True


def run(*command, folder):
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    expect(f"the program in {folder} builds:\n{done.stdout}{done.stderr}", done.returncode == 0)


def unpack(commit, tree, *paths):
    archive = subprocess.run(["git", "archive", commit, *paths], cwd=ROOT, capture_output=True, check=False)
    expect(f"this clone has commit {commit}. In a shallow clone: git fetch --unshallow", archive.returncode == 0)
    tree.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", tree], input=archive.stdout, check=True)


def build_java(folder):
    run(ROOT / "Tests/System/clients/java/build", folder=folder)
    run("javac", "-proc:none", "-cp", JARS, *folder.glob("*.java"), folder=folder)


def build_swift(folder, products, *more):
    """Links the objects that latchctl was made of. A package of its own would compile all dependencies again."""
    plan, objects = products / "description.json", products / "latchctl.product" / "Objects.LinkFileList"
    expect(f"{products} is the folder in which SwiftPM has built latchctl", plan.exists() and objects.exists())
    # That target is compiled as an application is.
    words = next(one["otherArguments"] for one in json.loads(plan.read_text())["swiftCommands"].values()
                 if one["moduleName"] == "ReleasedAPI")
    flags = [word for before, word in zip(["", *words], words) if word == "-static-stdlib" or "-Xcc" in (before, word)]
    (folder / "objects").write_text(re.sub(r".*/(latchctl|C(Latch)?Program)\.build/.*\n", "", objects.read_text()))
    run("swiftc", "-swift-version", "6", "-wmo", "-I", products / "Modules", *flags, *folder.glob("*.swift"),
        *more, "@objects", "-Xlinker", "--strip-debug", "-o", "program", folder=folder)


def build_go_example(folder, has_library):
    if not has_library:
        # Debian's package protoc-gen-go would remove the etcd packages that the benchmark needs.
        for generator in ("protobuf/cmd/protoc-gen-go", "grpc/cmd/protoc-gen-go-grpc"):
            run(GO, "build", f"google.golang.org/{generator}", folder=folder)
    run("sh", "-c", 'PATH="$PWD:$PATH" ./run --build', folder=folder)


def with_tls(*command):
    return ["sh", "-c", 'exec "$@" --name old --tls "$LATCHCTL_TLS"', "sh", *command]


class Release:
    """`python` has the package of this tree, and `products` is the folder of its latchctl."""

    def __init__(self, commit, python, products):
        self.commit, self.python, self.products = commit, python, products
        self.folder = ROOT / ".build" / "old-programs" / commit
        self.tree = self.folder / "tree"
        shutil.rmtree(self.folder, ignore_errors=True)
        unpack(commit, self.tree, ".", ":!Tests")
        # The examples find today's libraries beside their folder. That of 0.1 for Go makes stubs from its own .proto files.
        self.examples = (self.tree / "Examples").rename(self.folder / "Examples")
        (self.folder / "Clients").symlink_to(ROOT / "Clients")
        (self.folder / "Sources").symlink_to(self.tree / "Sources")

    def programs(self):
        yield from self.example_programs()
        for page in (page for pattern in PAGES for page in sorted(self.tree.glob(pattern))):
            text = page.read_text()
            for block in re.finditer(r"(?ms)^```(python|go|java|swift|sh|crontab)\n(.*?)^```", text):
                line = text.count("\n", 0, block.start(2)) + 1
                read = getattr(self, f"in_{block[1]}", self.in_shell)
                yield from read(f"{self.commit}:{page.relative_to(self.tree)}:{line}", block[2])

    def save(self, name, file, text):
        folder = self.folder / re.sub(r"\W", "-", name)
        folder.mkdir()
        (folder / file).write_text(text)
        return folder

    def example_programs(self):
        def example(file, language, *more, **named):
            return Program(f"{self.commit}:Examples/{file}", language, (self.examples / file).read_text(), *more, **named)

        folder, has_library = self.examples, (self.tree / "Clients").exists()
        found = {one.name for one in folder.iterdir() if one.is_dir()}
        expect(f"all examples are known here: {found}", found <= {"cron", "fencing", "go", "node", "python", "swift-service"})
        if "node" in found:
            yield example("node/worker.mjs", "node", "service", with_tls("node", folder / "node/worker.mjs"),
                          "node-worker", has_library=False)
        yield example("python/worker.py", "python", "service", with_tls(self.python, folder / "python/worker.py"),
                      "python-worker", has_library=has_library)
        yield example("go/worker.go", "go", "service", with_tls(folder / "go/worker"), "go-worker",
                      lambda: build_go_example(folder / "go", has_library), has_library=has_library)
        yield example("cron/nightly-report", "shell", "job", [
            "env", "NIGHTLY_STATE=.", f"NIGHTLY_COMMAND={WORK}/report", folder / "cron/nightly-report"], "nightly-report")
        for file in sorted(folder.glob("fencing/*.py")):
            if file.name != "stores.py":
                store = ["--store", "sqlite:shop.db"] if file.name == "race.py" else []
                yield example(f"fencing/{file.name}", "python", "check", [self.python, file, *store])
        worker = "swift-service/Sources/worker/Worker.swift"
        yield from self.in_swift(f"{self.commit}:Examples/{worker}", (folder / worker).read_text())
        if has_library:
            file = "Clients/go/example_test.go"
            yield from self.in_go(f"{self.commit}:{file}", (self.tree / file).read_text())

    def in_python(self, name, text):
        file = self.save(name, "program.py", text) / "program.py"
        if "def test_" in text:
            yield Program(name, "python", text, "check", [self.python, "-m", "pytest", "--quiet", file])
            return
        call, latch = re.search(r'client\.(\w+)\("(.+?)"', text).groups()
        kind = "service" if call == "elect" else "moment" if "print(" in text else "job"
        yield Program(name, "python", text, kind, [self.python, WORK / "work.py", file], latch)

    def in_go(self, name, text):
        if text.startswith("package main"):
            folder, kind, verb = self.save(name, "main.go", text), "moment", ["build"]
        else:
            whole = text if text.startswith("package") else GO_TEST + text
            folder, kind, verb = self.save(name, "program_test.go", whole), "check", ["test", "-c"]
        yield Program(name, "go", text, kind, [folder / "program"], re.search(r'Acquire\(.*?"(.+?)"', text)[1],
                      lambda: run(GO, *verb, "-o", "program", ".", folder=folder))

    def in_java(self, name, text):
        whole = re.search(r"(?m)^(?:public )?class (\w+)", text)
        main = whole[1] if whole else "Main"
        source = text if whole else (WORK / "Main.java.in").read_text().replace("// The program.", text)
        folder = self.save(name, f"{main}.java", source)
        words = [main]
        if "@Test" in text:
            # It tests the program before it.
            shutil.copy(next(self.folder.glob(f"*/{main.removesuffix('Test')}.java")), folder)
            words = ["org.junit.platform.console.ConsoleLauncher", "--fail-if-no-tests", "--select-class", main]
        yield Program(name, "java", text, "moment" if "writing with token" in text else "check",
                      ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{JARS}", *words], "report",
                      lambda: build_java(folder))

    def in_swift(self, name, text):
        # latchctl has no objects of LatchTesting. ReleasedAPI compiles these calls.
        if "LatchTestServer" in text:
            return
        latch = re.search(r'Latch\("(.+?)"', text)
        if "@main" in text:
            folder = self.save(name, "Program.swift", text)
        else:
            start = "" if latch else "let latch = try startLatch()\n"
            folder = self.save(name, "main.swift", f"import LatchClient\n{start}{text}")
        command = ["sh", "-c", 'exec env NAME=old ${LATCHCTL_TLS:+"TLS=$LATCHCTL_TLS"} "$0"', folder / "program"]
        yield Program(name, "swift", text, "job" if "withLatch" in text else "service", command,
                      latch[1] if latch else "payments/primary",
                      lambda: build_swift(folder, self.products, WORK / "Work.swift"),
                      takes_certificates="settings.tls" in text)

    def in_shell(self, name, text):
        """Takes the lines with latchctl. The others install or start latchd, or belong to `make etcd`."""
        lines = [] if "etcdctl" in text else re.findall(r"(?m)^(?:\S+ \* \* \* \* )?(latchctl .*)", text)
        typed = []
        for line in lines:
            if found := re.search(r"(\S+) -- (/usr/local/bin/report|\./worker)$", line):
                script = f'mount --bind "$0" /usr/local/bin && ln -s "$0/report" worker && exec {line}'
                yield Program(f"{name} ({found[1]})", "shell", line, "service" if "--retry" in line else "job",
                              ["unshare", "--mount", "sh", "-c", script, WORK], found[1])
            else:
                typed.append(line)
        if typed:
            yield Program(name, "shell", "\n".join(typed), "lines")
