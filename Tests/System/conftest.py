"""The options, fixtures and reports of all system tests. pytest.ini explains the markers."""
import contextlib
import functools
import os
import random
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

import pytest
from harness import IS_LONG, ROOT, Failure, Servers, calm_nodes
from harness.network import Network, is_isolated, isolation
from harness.waiting import interrupt

SEED = int(os.environ.get("LATCH_SEED") or random.randrange(10**9))
# The one test of a pytest that `run_isolated` has started.
ISOLATED_TEST = os.environ.pop("LATCH_ISOLATED_TEST", None)


@pytest.fixture(scope="session")
def programs(pytestconfig):
    """The folder of latchd and latchctl."""
    return os.path.abspath(pytestconfig.option.bin)


@pytest.fixture
def nodes(programs):
    """Three running nodes without TLS, for this test alone."""
    with calm_nodes(programs, is_secure=False) as cluster:
        yield cluster


@pytest.fixture
def stack():
    """Ends what the test enters into it: `stack.enter_context(Latchd(programs, 5))`."""
    with contextlib.ExitStack() as exits:
        yield exits


@pytest.fixture
def network():
    """None for a test that may run without namespaces, where the system allows none."""
    return Network() if is_isolated() else None


@pytest.fixture(scope="session")
def seed():
    return SEED


def pytest_addoption(parser):
    parser.addoption("--bin", default=f"{ROOT}/.build/debug", help="the folder of the programs under test")
    parser.addoption("--full", action="store_true", help="also run the tests that are marked long or full")


def pytest_configure(config):
    # Both signals let the fixtures clean up. A handler also keeps children from inheriting an ignored SIGINT.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, interrupt)
    # The user's own cluster and proxy are not under test.
    for name in [name for name in os.environ if name.startswith("LATCHCTL_")]:
        del os.environ[name]
    for name in ("no_proxy", "NO_PROXY"):
        os.environ[name] = f"127.0.0.1,localhost,{os.environ.get(name, '')}".rstrip(",")
    if ISOLATED_TEST:
        config.args = [ISOLATED_TEST]


def pytest_collection_modifyitems(config, items):
    too_long = () if config.option.full else ("full",) if IS_LONG else ("full", "long")
    left_out = [item for item in items if any(map(item.get_closest_marker, too_long))]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]
    for item in items:
        if not ISOLATED_TEST and (item.get_closest_marker("isolated") or "network" in item.fixturenames):
            wishes = item.get_closest_marker("isolated", pytest.mark.isolated).kwargs
            item.setup = item.teardown = lambda: None
            item.runtest = functools.partial(run_isolated, item, **wishes)


def run_isolated(item, before=lambda config: None, as_root=False, if_allowed=False):
    """Runs the test, with all its fixtures, in a pytest of its own, and takes over the properties that it records.

    The marker `isolated` gives the arguments. `before` runs outside, so it can download. `as_root` uses sudo instead of
    a user namespace. With `if_allowed`, the test runs in this process where the system allows no namespaces.
    """
    before(item.config)
    try:
        prefix = isolation(as_root)
    except Failure as refusal:
        if not if_allowed:
            raise
        item.warn(UserWarning(f"the test runs on loopback, because {refusal}"))
        del item.setup, item.runtest, item.teardown
        item.setup()
        return item.runtest()
    call = item.config.invocation_params
    with tempfile.TemporaryDirectory(dir=ROOT / ".build") as folder:
        results = Path(folder, "results.xml")
        process = subprocess.Popen(
            [*prefix, "env", f"LATCH_ISOLATED_TEST={item.config.rootpath}/{item.nodeid}", f"LATCH_SEED={SEED}", sys.executable,
             "-B", "-m", "pytest", *call.args, "-s", "--verbosity=-2", f"--junitxml={results}"], cwd=call.dir)
        try:
            process.wait()
        except KeyboardInterrupt:
            # unshare passes no signal on, and some fixtures leave traces outside of the namespaces.
            with contextlib.suppress(OSError, ValueError, subprocess.TimeoutExpired):
                os.kill(int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()), signal.SIGTERM)
                process.wait(20)
            raise
        if results.exists():
            item.user_properties += [(one.get("name"), one.get("value")) for one in ElementTree.parse(results).iter("property")]
            assert "<skipped" not in results.read_text(), "the isolated test was skipped"
    if process.returncode:
        pytest.fail(f"the isolated test ended with status {process.returncode}", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        report.sections += [(f"the nodes in {cluster.folder}", cluster.last_lines()) for cluster in Servers.running]
        if "seed" in item.fixturenames:
            report.sections.append(("to repeat the choices", f"LATCH_SEED={SEED}"))
    return report
