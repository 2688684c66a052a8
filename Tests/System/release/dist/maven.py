#!/usr/bin/env python3
"""Follows the Java README from the files of a release to a tested program, in a new Maven project.

    maven.py [DIST [PROGRAMS]]

The default of DIST is .build/dist. PROGRAMS has latchd; the default is the one in the release's archive. Maven starts
with an empty repository, and Debian's jars stand in for Maven Central.
"""
import os
import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

LIBRARY = Path(__file__).resolve().parents[3] / "Clients/java"
README = (LIBRARY / "README.md").read_text()
POM = """<project>
  <modelVersion>4.0.0</modelVersion><groupId>example</groupId><artifactId>report</artifactId><version>1</version>
  <properties><maven.compiler.release>17</maven.compiler.release></properties>
  <dependencies>
    {dependency}
    <dependency>
      <groupId>org.junit.jupiter</groupId><artifactId>junit-jupiter-engine</artifactId>
      <version>debian</version><scope>test</scope>
    </dependency>
  </dependencies>
  <build><plugins>{plugins}</plugins></build>
</project>"""


def block(language, heading=""):
    """The first such block after the heading."""
    return re.search(rf"(?s)```{language}\n(.*?)```", README[README.index(heading):])[1]


def shell(script, folder):
    done = subprocess.run(["bash", "-ec", f'mvn() {{ "$0" "$@"; }}\n{script}', LIBRARY / "debian-mvn"], cwd=folder,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600, check=False)
    assert done.returncode == 0, f"{script}\n{done.stdout}"
    return done.stdout


def jars():
    """the jar has the classes of the sources jar and no others, for Java 17"""
    pom, = dist.glob("*.pom")
    with zipfile.ZipFile(pom.with_suffix(".jar")) as jar, zipfile.ZipFile(dist / f"{pom.stem}-sources.jar") as sources:
        classes = [name for name in jar.namelist() if name.endswith(".class")]
        written = {name for name in sources.namelist() if name.endswith(".java")}
        assert {re.sub(r"[$.].*", ".java", name) for name in classes} ^ written <= {"latchd/package-info.java"}
        assert {jar.read(name)[7] for name in classes} == {61}
        # Otherwise two builds would differ.
        assert len({entry.date_time for entry in jar.infolist() + sources.infolist()}) == 1


def install():
    """the README's command installs the files"""
    shell(block("sh", "## Install"), dist)
    assert list(work.glob("repository/latchd/latchd/*/*-sources.jar"))


def test():
    """the README's test passes in a new project"""
    # Debian has one version of each plugin.
    plugins = re.findall(r"<plugin>\s*<artifactId>.*\s*<version>.*", (LIBRARY / "pom.xml").read_text())
    (work / "pom.xml").write_text(POM.format(dependency=block("xml"), plugins="</plugin>".join([*plugins, ""])))
    for file, heading in (("main/java/Report.java", ""), ("test/java/ReportTest.java", "## Test your program")):
        (work / "src" / file).parent.mkdir(parents=True)
        (work / "src" / file).write_text(block("java", heading))
    output = shell("mvn package", work)
    assert re.search(r"Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0", output), output


def program():
    """the README's program runs twice, with only the library and Gson, and its token grows"""
    pom, = dist.glob("*.pom")
    gson, = work.glob("repository/com/google/code/gson/gson/*/*.jar")
    os.environ["CLASSPATH"] = f"target/report-1.jar:{pom.with_suffix('.jar')}:{gson}"
    with subprocess.Popen(["latchd", "--dev", "--free-ports"], stdout=subprocess.PIPE, text=True) as node:
        try:
            os.environ["LATCHCTL_ENDPOINTS"] = re.search(r"127\.0\.0\.1:\d+", node.stdout.readline())[0]
            output = shell("java Report; java Report", work)
        finally:
            node.terminate()
    tokens = list(map(int, re.findall(r"page 3, token (\d+)", output)))
    assert len(tokens) == 2 and tokens[0] < tokens[1], output


dist = Path(sys.argv[1] if sys.argv[1:] else LIBRARY / "../../.build/dist").resolve()
if not list(dist.glob("*.pom")):
    sys.exit(f"{dist} has no POM. Run: make dist")
with tempfile.TemporaryDirectory() as temporary:
    work = Path(temporary)
    programs = Path(sys.argv[2]).resolve() if sys.argv[2:] else work / "bin"
    if not sys.argv[2:]:
        subprocess.run(["tar", "-C", work, "--strip-components=1", "-xf", *dist.glob("*-linux-*.tar.gz")], check=True)
    for name in [name for name in os.environ if name.startswith(("LATCHD_", "LATCHCTL_"))]:
        del os.environ[name]
    os.environ.update(PATH=f"{programs}:{os.environ['PATH']}", LATCHD_MAVEN_REPOSITORY=f"{work}/repository")
    for step in (jars, install, test, program):
        step()
        print("ok ", step.__doc__, flush=True)
