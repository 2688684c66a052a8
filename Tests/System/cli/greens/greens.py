#!/usr/bin/env python3
"""Plays the table of greens on real nodes, and prints it. Each subcommand, health route and alert must have a row."""
import argparse
import importlib
import json
import re
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import ROOT, calm_nodes, expect
from table import ROWS, Stage


def subcommands(command, before=""):
    name = f"{before} {command['commandName']}".strip()
    inner = [one for one in command.get("subcommands", ()) if one["commandName"] != "help" and one["shouldDisplay"]]
    return [leaf for one in inner for leaf in subcommands(one, name)] or [name]


def places(nodes):
    alerts = re.findall(r"- alert: (\w+)", (ROOT / "Config/monitoring/alerts.yaml").read_text())
    helps = [json.loads(nodes.run(program, "--experimental-dump-help")) for program in ("latchctl", "latchd")]
    return {"/livez", "/readyz", "grpc.health", *alerts, *(leaf for one in helps for leaf in subcommands(one["command"]))}


def failure(row, nodes):
    try:
        with Stage(nodes) as stage:
            row.play(stage)
    except Exception:  # noqa: BLE001 (the other rows go on)
        return f"✘ {row.play.__name__}\n{traceback.format_exc(-2)}"
    return ""


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", help="the folder of latchd and latchctl")
    parser.add_argument("--site", action="store_true", help="play the rows that need the packages of `make site` instead")
    parser.add_argument("--only", default="", help="a pattern for the names of the rows")
    options = parser.parse_args()
    for file in sorted(Path(__file__).parent.glob("rows_*.py")):
        importlib.import_module(file.stem)
    rows = [row for row in ROWS if row.is_for_site == options.site and re.search(options.only, row.play.__name__)]
    expect("no row has such a name", rows)
    with calm_nodes(options.programs, is_secure=False, count=1) as nodes, ThreadPoolExecutor(3) as pool:
        faults = [f"✘ {place} has no row" for place in sorted(places(nodes).difference(*(row.places for row in ROWS)))]
        for row, fault in zip(rows, pool.map(lambda row: failure(row, nodes), rows)):
            print("✘" if fault else "✔", ", ".join(row.places), "|", row.conclusion, "|", row.way.value, flush=True)
            faults += [fault] if fault else []
    print(*faults, f"{len(rows)} rows, {len(faults)} faults", sep="\n")
    sys.exit(bool(faults))


if __name__ == "__main__":
    main()
