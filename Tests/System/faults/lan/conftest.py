"""The stages of the scenes, and the tables at the end of `make lan`."""
import json
import random
import resource

import pytest
from harness import ROOT, team, tools
from harness.relay import in_thread

from . import report
from .stage import Stage


def pytest_addoption(parser):
    parser.addoption("--on-etcd", action="store_true", help="only play the table, with `etcdctl lock` on etcd")
    parser.addoption("--by-hand", action="store_true", help="only keep the empty machines of the runbooks up")


def pytest_configure(config):
    for option, word in {"on_etcd": "table", "by_hand": "each_runbook"}.items():
        if config.getoption(option, False):
            config.option.keyword = f"{word} and ({config.option.keyword or word})"


@pytest.fixture
def new_stage(request, network, programs, seed, stack):
    """Starts a `Stage` with these settings. `row` is its row in the tables."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    commands = team.commands(programs, tools.go_worker())
    commands["python"] = commands["threads"]
    # By default the JVM keeps a name's addresses for 30 s. A new client behind `moving` would know only the victims.
    commands["java"].append("-Dsun.net.inetaddr.ttl=5")
    test, failures = request.node, request.session.testsfailed

    def start(row="", **settings):
        stage = Stage(network, programs, commands, random.Random(f"{seed} {row or test.name}"), **settings)
        stack.enter_context(stage.nodes)
        stack.callback(end, stage, row)
        in_thread(stage.watch_stalls)
        return stage

    def end(stage, row):
        stage.is_over = True
        print(f"\n{stage.system}: {report.share(stage.verdicts)} checks failed; the longest stall took {stage.stall:.1f} s")
        result = {key: getattr(stage, key) for key in ("system", "ttl", "verdicts", "figures", "phases")}
        test.user_properties.append(("stage", json.dumps(result | {"row": row})))
        if request.session.testsfailed > failures or report.bad(stage.verdicts):
            stage.keep_logs(folder := f"{ROOT}/.build/lan-{seed}/{test.name}-{stage.system}")
            print(f"The story and the logs are in {folder}")

    return start


def pytest_terminal_summary(terminalreporter):
    # The pytest of an isolated test prints nothing here, because it learns the results after the verdict.
    tests = terminalreporter.getreports("passed") + terminalreporter.getreports("failed")
    results = [json.loads(text) for test in tests for name, text in test.user_properties if name == "stage"]
    for ttl in report.distinct(results, "ttl"):
        report.print_tables(results, ttl)
    report.print_figures(results)
