"""The Java library still has the public API of each release.

    PYTHONPATH=Tests/System .build/python-system/bin/python -m clients.java.test_released    prints its API

released.txt has the printed facts of all releases, and never loses a line. An addition only adds facts. A new abstract
method or a new constant of an enum is no such addition: a program's class or `switch` would no longer compile.
"""
import re
import subprocess
from pathlib import Path

import pytest
from harness import tools

SAMPLE = """public class latchd.A implements java.lang.AutoCloseable {
  public static final int MOST = 3;
  public void take(int) throws java.lang.InterruptedException;
  public abstract void hear();
}
public final class latchd.Kind extends java.lang.Enum<latchd.Kind> {
  public static final latchd.Kind BUSY;
}
"""


def listing():
    classes = Path(tools.java_worker()).parent.glob("classes/latchd/*.class")
    return subprocess.check_output(["javap", "-J-XX:TieredStopAtLevel=1", "-protected", "-constants", *classes], text=True)


def facts(text):
    types = re.findall(r"(?ms)^public ([a-z ]+) (latchd\.[\w$]+)(.*?) \{\n(.*?)^\}", text)
    names, found = {name for _, name, _, _ in types}, set()
    for kind, name, parents, body in types:
        if name.partition("$")[0] not in names:
            continue
        members = [re.sub(r"\b(synchronized|volatile) ", "", line.strip(" ;")) for line in body.splitlines()]
        own = [f"is a public {kind}", *(f"has {member}" for member in members)]
        own += [f"names {parent} in its head" for parent in re.findall(r"\w+\.[\w.$]+(?:<.*?>)?", parents)]
        if "final" not in kind:
            own.append(f"has only {sum('abstract ' in member for member in members)} abstract methods")
        if "java.lang.Enum<" in parents:
            own.append("has only " + ", ".join(member.split()[-1] for member in members if "(" not in member))
        found.update(f"{name} {fact}" for fact in own)
    return found


def test_every_released_fact_holds():
    released = Path(__file__).with_name("released.txt").read_text().splitlines()
    broken = sorted(set(released) - facts(listing()))
    assert not broken, "\n".join(broken)


@pytest.mark.parametrize(("old", "new", "breaks"), [
    ("public class", "class", True), ("public class", "public final class", True), ("= 3", "= 4", True),
    ("AutoCloseable", "Runnable", True), ("(int)", "(long)", True), ("InterruptedException", "Exception", True),
    ("hear();", "hear();\n  public abstract void more();", True),
    ("BUSY;", "BUSY;\n  public static final latchd.Kind MORE;", True),
    ("hear();", "hear();\n  public void more();", False), ("void take", "synchronized void take", False),
    ("AutoCloseable", "AutoCloseable,java.lang.Runnable", False),
])
def test_only_a_change_takes_a_fact_away(old, new, breaks):
    assert bool(facts(SAMPLE) - facts(SAMPLE.replace(old, new))) == breaks


if __name__ == "__main__":
    print(*sorted(facts(listing())), sep="\n")
