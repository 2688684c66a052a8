"""Types the steps of the pages on the machines, and keeps the story."""
import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor

from harness import PATIENCE, ROOT, expect

from . import pages

PAGES = ("GettingStarted.md", "Runbooks.md")
# A reader looks again until the cluster has settled. The page says to repeat the last one. All others get one try.
REPEATED = re.compile(r"latchctl (status|members(?! ok-to-stop| wait)|upgrade --tls)|promtool query|amtool|latchctl cert rotate --finish")


class Reader:
    def __init__(self, hosts, logs):
        self.hosts, self.story = hosts, f"{logs}/story.txt"
        self.exports, self.advised, self.typed, self.complaints = {}, {}, set(), []
        self.sections = {}
        for name in PAGES:
            found = pages.read(name, (ROOT / "Docs" / name).read_text(encoding="utf-8"))
            expect("two pages have the same heading", not found.keys() & self.sections.keys())
            self.sections |= found

    def steps(self, heading, *blocks):
        """The steps of these blocks, counted from 0, or of all."""
        found = self.sections.get(heading, [])
        expect(f"the section {heading!r} lacks a block", len(found) > max(blocks, default=0))
        return [step for at in blocks or range(len(found)) for step in found[at]]

    def follow(self, heading, *blocks):
        for step in self.steps(heading, *blocks):
            self.take(step)

    def take(self, step):
        """Returns the output on the last machine."""
        step.has_run = True
        if step.command.startswith("apt-get"):
            with ThreadPoolExecutor() as pool:
                return list(pool.map(lambda machine: self.type(step, machine), step.machines))[-1]
        return [self.type(step, machine) for machine in step.machines][-1]

    def type(self, step, machine):
        who, began = f"{step.user}@{machine}", time.monotonic()
        # With -e a loop fails in any round. A line that shows its exit status is judged by its output.
        strict = "" if step.command.endswith("echo $?") else "set -e -o pipefail\n"
        while True:
            done = self.hosts[machine].shell(strict + self.exports.get(who, "") + step.command, step.user)
            fits = pages.fits(step.shown, done.stdout)
            if (fits and not done.returncode) or not REPEATED.match(step.command) or time.monotonic() > began + PATIENCE:
                break
            time.sleep(0.3)
        told = f"{step.place} ({time.monotonic() - began:.1f} s) {who}: {step.command}\n{done.stdout}"
        with open(self.story, "a", encoding="utf-8") as story:
            story.write(f"== {told}")
        expect(f"{told}It ended with {done.returncode}.", done.returncode == 0)
        if not fits:
            self.complaints.append(f"{told}The page shows other output.")
        if step.command.startswith("export "):
            self.exports[who] = f"{self.exports.get(who, '')}{step.command}\n"
        self.typed.add(step.command)
        self.advised |= dict.fromkeys(pages.advice(done.stdout), step.place)
        return done.stdout

    def obey(self, machine, begin, message=None, answer=None):
        """Runs, as root, the advised command that begins so. It comes from this message, or from an earlier step."""
        found = [one for one in (self.advised if message is None else pages.advice(message)) if one.startswith(begin)]
        expect(f"nothing advises {begin!r}: {message or list(self.advised)}", found)
        command = f"echo {answer} | script -qec {shlex.quote(found[-1])} /dev/null" if answer else found[-1]
        if machine == "desk":
            command = f"LATCHCTL_TLS=~/admin {command}"
        self.take(pages.Step("advice", "root", [machine], command, [pages.OMITTED]))
        self.typed.add(found[-1])

    def omissions(self):
        steps = [step for blocks in self.sections.values() for block in blocks for step in block]
        return [f"{step.place} was not run" for step in steps if not step.has_run] + [
            f"{place} advises a command that was not run: {command}"
            for command, place in self.advised.items() if command not in self.typed]
