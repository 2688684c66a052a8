"""The table of greens is complete. The rows that need Prometheus or a browser are in release/site."""
import importlib
import json
import re
from pathlib import Path

from harness import ROOT
from release.site.test_quiet_alerts import CASES, alerts


def subcommands(command, before=""):
    name = f"{before} {command['commandName']}".strip()
    inner = [one for one in command.get("subcommands", ()) if one["commandName"] != "help" and one["shouldDisplay"]]
    return [leaf for one in inner for leaf in subcommands(one, name)] or [name]


def places(nodes):
    names = re.findall(r"- alert: (\w+)", (ROOT / "Config/monitoring/alerts.yaml").read_text())
    helps = [json.loads(nodes.run(program, "--experimental-dump-help")) for program in ("latchctl", "latchd")]
    return {"/livez", "/readyz", "grpc.health", *names, *(leaf for one in helps for leaf in subcommands(one["command"]))}


def test_each_subcommand_route_and_alert_has_a_row(node):
    modules = [importlib.import_module(f"cli.greens.{file.stem}") for file in Path(__file__).parent.glob("test_*.py")]
    rows = [getattr(test, "places", ()) for module in modules for name, test in vars(module).items() if name.startswith("test_")]
    rows += [alerts(names) for names, *_ in CASES]
    missing = places(node).difference(*rows)
    assert not missing
