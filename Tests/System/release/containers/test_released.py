"""The Helm chart still takes the values of each release, and has their defaults. It needs no Helm.

A new key is not required, because `helm upgrade --reuse-values` brings none.
"""
import json

import pytest
import yaml
from harness import RELEASES, ROOT

# 0.4 has the first chart.
RELEASED = {commit: ROOT / "Tests/Support/Fixtures" / commit / "chart" for commit in RELEASES[3:]}
CHART = ROOT / "Config/helm/latchd"


def changed_defaults(old, new, path=""):
    if old and isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            yield from changed_defaults(value, new.get(key), f"{path}.{key}")
    elif old != new:
        yield f"{path} is {new!r}, not {old!r}"


def narrowed_rules(old, new, path=""):
    """A changed rule of the schema counts as narrower, unless it is plainly wider."""
    for key, rules in old.get("properties", {}).items():
        if key in new.get("properties", {}):
            yield from narrowed_rules(rules, new["properties"][key], f"{path}.{key}")
        else:
            yield f"{path}.{key} is gone"
    for word, rule in new.items():
        if word == "required":
            is_kept = set(rule) <= set(old.get(word, []))
        elif word == "enum":
            is_kept = word in old and set(old[word]) <= set(rule)
        elif word == "properties":
            is_kept = old.get("additionalProperties") is False or rule.keys() <= old.get(word, {}).keys()
        else:
            is_kept = word == "description" or rule == old.get(word)
        if not is_kept:
            yield f"{path} has {word}: {rule}"


def breaks(old, new, edit=("", "")):
    found = []
    for file, read, compare in (("values.yaml", yaml.safe_load, changed_defaults),
                                ("values.schema.json", json.loads, narrowed_rules)):
        found += compare(read((old / file).read_text()), read((new / file).read_text().replace(*edit)))
    return found


@pytest.mark.parametrize("commit", RELEASED)
def test_the_chart_keeps_the_released_values(commit):
    assert breaks(RELEASED[commit], CHART) == []


def test_the_chart_has_a_copy_of_the_alerts():
    assert [file for file in CHART.rglob("*") if file.is_symlink()] == []
    assert (CHART / "files/alerts.yaml").read_text() == (ROOT / "Config/monitoring/alerts.yaml").read_text()


@pytest.mark.parametrize(("old", "new", "is_break"), [
    ("keep: 14", "keep: 7", True), ("stoppedPods:", "stopped:", True), ('"raft"', '"timing"', True),
    ("[3, 5, 7]", "[3, 5]", True), ('"minimum": 1', '"minimum": 2', True), ('["size"', '["more", "size"', True),
    ("[3, 5, 7]", "[1, 3, 5, 7]", False), ('"global"', '"more": {}, "global"', False),
    ("keep: 14", "keep: 14\n  more: 1", False),
])
def test_only_a_change_is_a_break(old, new, is_break):
    first, *_ = RELEASED.values()
    assert bool(breaks(first, first, (old, new))) == is_break
