"""Kills holders under real supervisors. No lease expires here. With `-s`, each test prints the gap in the work."""
from pathlib import Path

import pytest
from harness import ROOT

pytestmark = pytest.mark.full
GUARD = "latchctl guard --kill-mode mixed --"
# A daemon has the lock, and outlasts SIGTERM for a second.
WORK = """#!/bin/sh
setsid flock --no-fork /opt/busy sh -c 'trap "sleep 1; exit" TERM; sleep 1000 & wait' & wait
"""
SUPERVISORS = {
    "systemd": "systemd-run --property KillMode=mixed {}",
    "supervisord": "printf '[supervisord]\\n[program:a]\\nautorestart=false\\nstartsecs=0\\ncommand={}' > a && supervisord -c a",
    "tini": "systemd-run unshare --pid --fork --mount-proc tini -- {}",
    "process 1": "systemd-run unshare --pid --fork --mount-proc {}",
}
HOLDERS = {"crash": "python3 /opt/holder.py job /opt/work", "run": "latchctl run --ttl 1h job -- /opt/work"}
STARTS = {f"{name}, {kind}": line.format(f"{GUARD} {holder}")
          for name, line in SUPERVISORS.items() for kind, holder in HOLDERS.items()} | {
    "latch-run@": "echo 'LATCH=job\nCOMMAND=/opt/work\nLATCHCTL_OPTIONS=--ttl 1h' > /etc/latchd/run/a.env; systemctl start latch-run@a",
    "nightly-report": """sed 's/--quiet/--ttl 1h/' nightly-report | install /dev/stdin /usr/local/bin/nightly-report
        sed 's|^Environment=.*|Environment=NIGHTLY_LATCH=job NIGHTLY_COMMAND=/opt/work|' *.service > /etc/systemd/system/a.service
        systemctl start --no-block a""",
}


@pytest.mark.parametrize("start", STARTS)
def test_the_successor_follows_the_last_process(system, start):
    folder = Path(f"/proc/{system.children()[0]}/root/opt")
    for file in Path(__file__).with_name("holder.py"), *ROOT.glob("Examples/cron/nightly-report*"):
        (folder / file.name).write_text(file.read_text())
    (folder / "work").write_text(WORK)
    system.run(f"cd /opt; chmod 755 work; touch busy; {STARTS[start]}")
    system.soon("pgrep -x sleep")
    holder = int(system.run("pgrep -f '^(python3 /opt/holder|(/usr/bin/)?latchctl run)'").stdout)
    system.run("""cd /opt; exec > /dev/null 2>&1; flock --shared busy date +%s%3N > ended &
        latchctl run --participant heir job -- sh -c 'flock --shared --nonblock busy date +%s%3N || echo both' > began &""")
    system.soon("latchctl queue job | grep heir")
    system.run(f"kill -KILL {holder}")
    system.soon("test -s /opt/began -a -s /opt/ended")
    began, ended = ((folder / name).read_text() for name in ("began", "ended"))
    assert began != "both\n"
    print(f"{start}: a gap of {int(began) - int(ended)} ms")
