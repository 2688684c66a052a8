"""Reads the commands of a page, and judges their output."""
import re
import shlex
from collections import Counter
from dataclasses import dataclass, field

from harness import expect

PROMPT = re.compile(r"(\w+)@\{?([\w,]+)\}?:~[#$] (.+)")
OMITTED = "…"


@dataclass
class Step:
    place: str
    user: str
    machines: list
    command: str
    shown: list = field(default_factory=list)
    has_run: bool = False


def read(name, text):
    r"""Returns the blocks under each heading. A block is a list of steps.

    >>> read("A.md", "# A\n  ```sh\n  date\n  ```")
    Traceback (most recent call last):
    harness.waiting.Failure: A.md:3: a block must begin with a prompt, such as root@host1:~#
    """
    sections, blocks, block = {}, [], None
    for number, line in enumerate(text.splitlines(), 1):
        place = f"{name}:{number}"
        if line.lstrip().startswith(("```", "~~~")):
            block = [] if block is None else blocks.append(block)
        elif block is None:
            if line.startswith("#"):
                blocks = sections.setdefault(line.lstrip("# "), [])
        elif found := PROMPT.fullmatch(line):
            block.append(Step(place, found[1], found[2].split(","), found[3]))
        else:
            expect(f"{place}: a block must begin with a prompt, such as root@host1:~#", block)
            if line.startswith("> "):
                block[-1].command += "\n" + line[2:]
            else:
                block[-1].shown.append(line)
    expect(f"{name}: the last block does not end", block is None)
    return sections


def shape(line):
    """Keeps the words and IP addresses. Drops figures, and which node leads."""
    if line.isdecimal() and int(line) <= 2:
        return line
    line = re.sub(r"\b(leader|follower|(pre-?)?[cC]andidate)\b", "role", line)
    # Only a node that has led knows how long another one is silent.
    line = re.sub(r"  leads$", "  ready", line).replace("SILENT for", "SILENT")
    line = re.sub(r"(?<=\d) participants?( was| were)?\b", "0", line)
    line = re.sub(r"(?<=\d) (ms|s|m|bytes|k?B|latch(es)?)\b|\b[0-9a-f]{8,}\b", "0", line)
    line = re.sub(r"(\d+\.\d+\.\d+\.\d+)|\w*\d[\w.]*", lambda found: found[1] or "", line)
    return " ".join(word.rstrip(".") for word in line.split() if word != "-")


def fits(shown, output):
    r"""Whether the output has the shown lines, and others only if the page leaves some out.

    >>> [fits(["1 10.0.0.1 leader ready"], f"2 10.0.0.{end}") for end in (
    ...     "1  follower ready", "1 leader down", "2 leader ready", "1 leader ready\nwarning")]
    [True, False, False, False]
    >>> fits(["a", "…"], "a\nb"), fits(["a", "…"], "b"), fits(["17"], ""), fits(["0"], "1"), fits([], "error")
    (True, False, False, False, False)
    """
    wanted, got = (Counter(shape(line) for line in lines if line.strip() and line != OMITTED)
                   for lines in (shown, output.splitlines()))
    return wanted <= got if OMITTED in shown else wanted == got


def count(step):
    """The commands that a reader types. Copying a folder is free.

    >>> [count(Step("", "root", ["a", "b"], line)) for line in ("a 'b; c' && d | e", "for n in 1 2 3; do scp a b; c; done")]
    [6, 6]
    """
    loop = re.fullmatch(r"for \w+ in (.+?); do (.+); done", step.command)
    words = [";", *shlex.shlex(loop[2] if loop else step.command, posix=True, punctuation_chars=True)]
    programs = [word for at, word in enumerate(words[1:]) if words[at] in (";", "&&", "||", "|", "&")]
    return sum(word != "scp" for word in programs) * len(step.machines) * (len(loop[1].split()) if loop else 1)


def advice(output):
    r"""The commands that a message advises for a machine with the package, except those with a blank to fill in.

    >>> advice("Now: systemctl start latchd\n  latchctl a    # here\nOr: latchd-bootstrap FOLDER (or: rm -r b)")
    ['systemctl start latchd', 'latchctl a', 'rm -r b']
    """
    # A help text has examples.
    if "\nUSAGE: " in output:
        return []
    found = re.findall(r"(?m)(?:^ +|: +)((?:latchctl|latchd-bootstrap|systemctl|echo|rm) .*?)(?=  | [#(]|\)|\. |\.?$)", output)
    return [command for command in found if not re.search(r"\b[A-Z]{3,}\b", command)]
