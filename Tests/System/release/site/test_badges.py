"""The badges and lists of the page, in a browser."""
import contextlib

import pytest
from cli.greens.table import Way, row
from harness import PATIENCE, ROOT, calm_nodes, expect, until

from .browser import Browser

pytestmark = pytest.mark.full


@contextlib.contextmanager
def page_of(nodes):
    with Browser() as browser:
        yield browser.open(nodes.url(1), 1280, 1000)
        expect(f"the page's script fails: {browser.errors}", not browser.errors)


def shows(tab, selector, words):
    until(f"{words!r} in {selector}", PATIENCE, lambda: words in tab.text(selector))


@row("the page's lanes, the page's jobs", "the jobs that I do not see are well", Way.PART)
def test_page_of_a_hung_job(stage):
    """Leaves a picture in .build."""
    nodes = stage.use(calm_nodes(stage.programs, is_secure=False, count=1))
    stage.join("vacuum", "cron-2")
    stage.type("latchctl expect vacuum --max-held 1s && latchctl expect reprot --max-held 1h")
    for number in range(30):
        stage.term(f"idle-{number}")
    with page_of(nodes) as tab:
        shows(tab, "#lanes .lane .who", "hung")
        shows(tab, "#jobs li", "Held by cron-2")
        shows(tab, "#jobs li + li", "unknown: no term yet")
        tab.photograph(ROOT / ".build/hung-job.png")
        stage.term("reprot")
        until("a known name", PATIENCE, lambda: tab.texts("#jobs .latch") == ["vacuum"])


@row("the page's badge, the page's jobs", "all nodes and jobs are well", Way.SILENT)
def test_page_of_silent_nodes(stage):
    nodes = stage.use(calm_nodes(stage.programs, is_secure=False))
    with page_of(nodes) as tab:
        shows(tab, "body:has(#attention[hidden]) #verdict.good", "ready")
        nodes.kill(3)
        shows(tab, "#verdict.warn", "ready")
        nodes.kill(2)
        shows(tab, "#attention:not([hidden])", "not known, because this node is behind")
        nodes.kill(1)
        shows(tab, "#verdict.bad", "no answer")
        shows(tab, "#attention:not([hidden])", "not known, because this node gives no answer")
