"""Takes the commands out of Docs/Kubernetes.md, and runs them."""
import re
import subprocess

from harness import ROOT, expect


def blocks(heading, kinds="sh|console"):
    """The blocks under a heading. Of a `console` block it returns only the commands."""
    section = re.search(rf"(?ms)^#+ {heading}\n(.*?)^##", (ROOT / "Docs/Kubernetes.md").read_text())
    expect(f"Docs/Kubernetes.md has the section {heading}", section)
    return ["\n".join(re.findall(r"(?m)^\$ (.*)", text)) if kind == "console" else text
            for kind, text in re.findall(rf"(?s)```({kinds})\n(.*?)```", section[1])]


def shell(commands, folder, functions, fails=False):
    """Returns all output. `functions` lead the programs of the page to those of the test."""
    done = subprocess.run(["bash", "-ec", f"set -o pipefail\n{functions}\n{commands}"], cwd=folder, text=True,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=400,
                          check=False)
    expect(f"{commands}\nended with {done.returncode}:\n{done.stdout}", bool(done.returncode) == fails)
    return done.stdout
