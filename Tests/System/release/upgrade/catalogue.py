"""Finds the examples and README programs of a release in the history, and builds them with the libraries of this tree."""
import dataclasses
import fnmatch
import io
import json
import re
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path

from harness import ROOT, expect, must, tools

WORK = Path(__file__).resolve().with_name("work")
GO = ROOT / "Clients" / "go" / "debian-go"
PAGES = ("README.md", "Docs/Languages.md", "Clients/*/README.md", "Sources/LatchClient/Documentation.docc/*.md")
GO_TEST = 'package report\nimport ("context"; "testing"; "example.com/latchd/latchdtest")\n'
JARS = ":".join([f"{ROOT}/.build-java/classes", *(f"/usr/share/java/{name}.jar" for name in (
    "gson", "junit-jupiter-api", "junit-jupiter-engine", "junit-platform-commons", "junit-platform-console",
    "junit-platform-engine", "junit-platform-launcher", "apiguardian-api", "opentest4j", "picocli",
    "spring3-beans", "spring3-context"))])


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


def archive(commit, *paths):
    done = subprocess.run(["git", "archive", commit, *paths], cwd=ROOT, capture_output=True, check=False)
    expect(f"this clone has commit {commit}. In a shallow clone: git fetch --unshallow", done.returncode == 0)
    return done.stdout


def texts(commit, *paths):
    with tarfile.open(fileobj=io.BytesIO(archive(commit, *paths))) as tar:
        return {file.name: tar.extractfile(file).read().decode(errors="replace") for file in tar if file.isfile()}


def unpack(commit, tree, *paths):
    tree.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", tree], input=archive(commit, *paths), check=True)


def build_java(folder):
    tools.java_worker()
    tools.install("spring")
    must("javac", "-proc:none", "-cp", JARS, *folder.glob("*.java"), cwd=folder)


def build_swift(folder, products, *more):
    """Links the objects that latchctl was made of. A package of its own would compile all dependencies again."""
    plan, objects = products / "description.json", products / "latchctl.product" / "Objects.LinkFileList"
    expect(f"{products} is the folder in which SwiftPM has built latchctl", plan.exists() and objects.exists())
    # That target is compiled as an application is.
    words = next(one["otherArguments"] for one in json.loads(plan.read_text())["swiftCommands"].values()
                 if one["moduleName"] == "ReleasedAPI")
    flags = [word for before, word in zip(["", *words], words) if word == "-static-stdlib" or "-Xcc" in (before, word)]
    (folder / "objects").write_text(re.sub(r".*/(latchctl|C(Latch)?Program)\.build/.*\n", "", objects.read_text()))
    must("swiftc", "-swift-version", "6", "-wmo", "-I", products / "Modules", *flags, *folder.glob("*.swift"),
         *more, "@objects", "-Xlinker", "--strip-debug", "-o", "program", cwd=folder)


def build_go_example(folder, has_library):
    if not has_library:
        # Debian's package protoc-gen-go would remove the etcd packages that the benchmark needs.
        for generator in ("protobuf/cmd/protoc-gen-go", "grpc/cmd/protoc-gen-go-grpc"):
            must(GO, "build", f"google.golang.org/{generator}", cwd=folder)
    must("sh", "-c", 'PATH="$PWD:$PATH" ./run --build', cwd=folder)


def framed(file, lines):
    return (WORK / f"{file}.in").read_text().replace("// The program.", lines)


def with_tls(*command):
    return ["sh", "-c", 'exec "$@" --name old --tls "$LATCHCTL_TLS"', "sh", *command]


class Release:
    """`products` is the folder of today's latchctl. Only `write` and the builds change the disk."""

    def __init__(self, commit, products):
        self.commit, self.products = commit, products
        self.folder = ROOT / ".build" / "old-programs" / commit
        self.texts, self.sources = texts(commit, ".", ":!Tests"), {}

    def write(self):
        shutil.rmtree(self.folder, ignore_errors=True)
        # The examples find today's libraries beside their folder. That of 0.1 for Go makes stubs from its own .proto files.
        unpack(self.commit, self.folder, "Examples", "Sources")
        (self.folder / "Clients").symlink_to(ROOT / "Clients")
        for file, text in self.sources.items():
            file.parent.mkdir(exist_ok=True)
            file.write_text(text)

    def programs(self):
        yield from self.example_programs()
        for page in (page for pattern in PAGES for page in fnmatch.filter(self.texts, pattern)):
            for block in re.finditer(r"(?ms)^```(python|go|java|swift|sh|crontab)\n(.*?)^```", self.texts[page]):
                line = self.texts[page].count("\n", 0, block.start(2)) + 1
                yield from getattr(self, f"in_{block[1]}", self.in_shell)(f"{self.commit}:{page}:{line}", block[2])

    def save(self, name, file, text):
        folder = self.folder / re.sub(r"\W", "-", name)
        self.sources[folder / file] = text
        return folder

    def example_programs(self):
        def example(file, language, *more, **named):
            return Program(f"{self.commit}:Examples/{file}", language, self.texts[f"Examples/{file}"], *more, **named)

        folder, has_library = self.folder / "Examples", bool(fnmatch.filter(self.texts, "Clients/*"))
        found = {file.split("/")[1] for file in fnmatch.filter(self.texts, "Examples/*/*")}
        expect(f"all examples are known here: {found}", found <= {"cron", "fencing", "go", "node", "python", "swift-service"})
        if "node" in found:
            yield example("node/worker.mjs", "node", "service", with_tls("node", folder / "node/worker.mjs"),
                          "node-worker", has_library=False)
        yield example("python/worker.py", "python", "service", with_tls(sys.executable, folder / "python/worker.py"),
                      "python-worker", has_library=has_library)
        yield example("go/worker.go", "go", "service", with_tls(folder / "go/worker"), "go-worker",
                      lambda: build_go_example(folder / "go", has_library), has_library=has_library)
        yield example("cron/nightly-report", "shell", "job", [
            "env", "NIGHTLY_STATE=.", f"NIGHTLY_COMMAND={WORK}/report", folder / "cron/nightly-report"], "nightly-report")
        for file in map(self.folder.joinpath, fnmatch.filter(self.texts, "Examples/fencing/*.py")):
            if file.name != "stores.py":
                store = ["--store", "sqlite:shop.db"] if file.name == "race.py" else []
                yield example(f"fencing/{file.name}", "python", "check", [sys.executable, file, *store])
        worker = "Examples/swift-service/Sources/worker/Worker.swift"
        yield from self.in_swift(f"{self.commit}:{worker}", self.texts[worker])
        if has_library:
            file = "Clients/go/example_test.go"
            yield from self.in_go(f"{self.commit}:{file}", self.texts[file])

    def in_python(self, name, text):
        file = self.save(name, "program.py", text) / "program.py"
        if "def test_" in text:
            yield Program(name, "python", text, "check", [sys.executable, "-m", "pytest", "--quiet", file])
            return
        call, latch = re.search(r'client\.(\w+)\("(.+?)"', text).groups()
        kind = "service" if call == "elect" else "moment" if "print(" in text else "job"
        yield Program(name, "python", text, kind, [sys.executable, WORK / "work.py", file], latch)

    def in_go(self, name, text):
        if text.startswith("package main"):
            folder, kind, verb = self.save(name, "main.go", text), "moment", ["build"]
        elif text.startswith("err :="):
            folder, kind, verb = self.save(name, "main.go", framed("main.go", text)), "job", ["build"]
        else:
            whole = text if text.startswith("package") else GO_TEST + text
            folder, kind, verb = self.save(name, "program_test.go", whole), "check", ["test", "-c"]
        yield Program(name, "go", text, kind, [folder / "program"], re.search(r'(?:Acquire|WithLatch)\(.*?"(.+?)"', text)[1],
                      lambda: must(GO, *verb, "-o", "program", ".", cwd=folder))

    def in_java(self, name, text):
        whole = re.search(r"(?m)^(?:public )?class (\w+)", text)
        main = whole[1] if whole else "Main"
        source = text if whole else framed("Main.java", text)
        folder = self.save(name, f"{main}.java", source)
        words = [main]
        if "@Test" in text:
            # It tests the program before it.
            tested = next(file for file in self.sources if file.stem == main.removesuffix("Test"))
            self.save(name, tested.name, self.sources[tested])
            words = ["org.junit.platform.console.ConsoleLauncher", "--fail-if-no-tests", "--select-class", main]
        elif "@Component" in text:
            # Spring would make these calls.
            self.save(name, "Main.java", framed("Main.java", f"var bean = new {main}(); bean.send(); bean.destroy();"))
            words = ["Main"]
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
