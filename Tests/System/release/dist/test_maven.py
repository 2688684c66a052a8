"""Follows the Java README from the files of a release to a tested program, in a new Maven project.

Maven starts with an empty repository, and Debian's jars stand in for Maven Central.
"""
import os
import re
import subprocess
import zipfile

import pytest
from harness import ROOT, must, printed

pytestmark = pytest.mark.full
LIBRARY = ROOT / "Clients/java"
README = "Clients/java/README.md"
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


def shell(script, folder):
    return must("bash", "-ec", f'mvn() {{ "$0" "$@"; }}\n{script}', LIBRARY / "debian-mvn", cwd=folder,
                stderr=subprocess.STDOUT, timeout=600)


def test_the_jar_has_the_classes_of_its_sources_for_java_17(dist):
    pom, = dist.glob("*.pom")
    with zipfile.ZipFile(pom.with_suffix(".jar")) as jar, zipfile.ZipFile(dist / f"{pom.stem}-sources.jar") as sources:
        classes = [name for name in jar.namelist() if name.endswith(".class")]
        written = {name for name in sources.namelist() if name.endswith(".java")}
        assert {re.sub(r"[$.].*", ".java", name) for name in classes} ^ written <= {"latchd/package-info.java"}
        assert {jar.read(name)[7] for name in classes} == {61}
        # Otherwise two builds would differ.
        assert len({entry.date_time for entry in jar.infolist() + sources.infolist()}) == 1


def test_the_readme_leads_to_a_tested_program(dist, archive, work, monkeypatch):
    for name in [name for name in os.environ if name.startswith("LATCHD_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PATH", f"{archive}/bin", prepend=":")
    monkeypatch.setenv("LATCHD_MAVEN_REPOSITORY", f"{work}/repository")
    shell(printed(README, "sh", "Install")[0], dist)
    assert list(work.glob("repository/latchd/latchd/*/*-sources.jar"))

    # Debian has one version of each plugin.
    plugins = re.findall(r"<plugin>\s*<artifactId>.*\s*<version>.*", (LIBRARY / "pom.xml").read_text())
    (work / "pom.xml").write_text(POM.format(dependency=printed(README, "xml")[0], plugins="</plugin>".join([*plugins, ""])))
    for file, heading in (("main/java/Report.java", ""), ("test/java/ReportTest.java", "Test your program")):
        (work / "src" / file).parent.mkdir(parents=True)
        (work / "src" / file).write_text(printed(README, "java", heading)[0])
    output = shell("mvn package", work)
    assert re.search(r"Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0", output), output

    # The program needs only the library and Gson.
    pom, = dist.glob("*.pom")
    gson, = work.glob("repository/com/google/code/gson/gson/*/*.jar")
    monkeypatch.setenv("CLASSPATH", f"target/report-1.jar:{pom.with_suffix('.jar')}:{gson}")
    with subprocess.Popen(["latchd", "--dev", "--free-ports"], stdout=subprocess.PIPE, text=True) as node:
        try:
            monkeypatch.setenv("LATCHCTL_ENDPOINTS", re.search(r"127\.0\.0\.1:\d+", node.stdout.readline())[0])
            output = shell("java Report; java Report", work)
        finally:
            node.terminate()
    tokens = list(map(int, re.findall(r"page 3, token (\d+)", output)))
    assert len(tokens) == 2 and tokens[0] < tokens[1], output
