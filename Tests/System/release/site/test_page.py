"""The status page in a real browser, on three real nodes, while nodes are killed and come back.

The pages of all three nodes stay open from the first scene to the last and are never loaded again: on a desktop, on a
phone, light and dark. So a scene that is selected alone plays the earlier ones first.
"""
import json, re, subprocess
from urllib.parse import quote

import pytest
from harness import Latchd, expect, must, until

from .browser import Browser

EVIL = "<img/src=x/onerror=document.title='owned'>"
LONG = "a-name-that-is-far-too-long-for-any-column-" + "x" * 90
ODD = "a+b & c=d#e?f/%41 ü"
LATCHES = 7
SCENES = ("search", "addresses", "ledger", "pointing", "ends", "selection", "outage", "sameness", "jobs", "shutdown")


def lane(name):
    """The selector of a latch's lane."""
    return f"#lanes .lane[data-key$={json.dumps(json.dumps(name, ensure_ascii=False) + ']', ensure_ascii=False)}]"


def count(tab, selector):
    return tab.run(f"document.querySelectorAll({json.dumps(selector)}).length")


class Story:
    def __init__(self, cluster, browser):
        self.cluster, self.browser, self.begun, self.passed = cluster, browser, 0, 0
        self.tabs = {
            1: browser.open(cluster.url(1), 1280, 1000),
            2: browser.open(cluster.url(2), 390, 844, is_dark=True),
            3: browser.open(cluster.url(3), 390, 844),
        }
        self.dark = browser.open(cluster.url(1), 1280, 1000, is_dark=True)
        for tab in self.all():
            until("the page", 20, lambda: tab.text("#verdict") == "ready")
            tab.run("window.wasLoadedOnce = true")

    def all(self):
        return [*self.tabs.values(), self.dark]

    def check_pages(self, name):
        """Checks that no text overflows and that no page was loaded again."""
        for tab in self.all():
            expect(f"the page was not loaded again ({name})", tab.run("window.wasLoadedOnce === true"))
            wide = tab.run("document.documentElement.scrollWidth")
            expect(f"nothing is wider than the page of {tab.width} ({name}): {wide}", wide <= tab.width)

    def names(self, tab):
        return tab.texts("#lanes .latch .name")

    def latchctl(self, verb, *words, code=0):
        must(f"{self.cluster.programs}/latchctl", verb, *words, code=code, env=self.cluster.environment(), timeout=30)

    def visit(self, n, address, check):
        """Opens an address in a new tab, as the reader of a ticket does, and waits until `check` passes."""
        tab = self.browser.open(self.cluster.url(n, address), 1280, 1000)
        until(f"the page of {address}", 20, lambda: check(tab))
        tab.close()

    # The story

    def search(self):
        for tab in (self.tabs[1], self.tabs[2]):
            names = lambda: self.names(tab)
            until("all latches", 20, lambda: len(names()) == LATCHES)
            tab.type("#search", "SHARD")
            until("the latches of that name", 10, lambda: names() == ["shard-01", "shard-02"])
            self.visit(3, tab.run("location.hash"), lambda other: self.names(other) == names())
            tab.type("#search", "cron-1")
            until("the latch of that holder", 10, lambda: names() == ["nightly-report"])
            tab.type("#search", "no-such")
            until("word of no hit", 10, lambda: "No latch has “no-such”" in tab.text("#summary"))
        self.check_pages("search")
        for tab in (self.tabs[1], self.tabs[2]):
            tab.type("#search", "")
            until("all latches again", 10, lambda: len(self.names(tab)) == LATCHES)
            expect("names are text", tab.run("document.querySelector('img, main script') === null"))
            expect("no name ran as a script", "owned" not in tab.run("document.title"))

    def addresses(self):
        """Checks that every name survives its address, and that an address stays text."""
        tab = self.tabs[1]
        for name in (EVIL, ODD):
            address = tab.run(f"document.querySelector({json.dumps(lane(name) + ' a')}).hash")
            self.visit(2, address, lambda other: other.text("#title") == name and count(other, "#terms tr") == 1)
        markup = quote("<img src=x>")
        self.visit(2, f"#latch={markup}&namespace={markup}&token={markup}&from=x&last=constructor&slot=-1",
                   lambda other: "does not exist" in other.text("#facts") and "<img src=x>" in other.text("#summary")
                   and count(other, "img") == 0)

    def ledger(self):
        for tab in self.tabs.values():
            tab.click(lane("payments-primary") + " a")
            until(f"the ledger on a page of {tab.width}", 20, lambda: tab.texts("#terms .holder .name") == ["host-a"])
            for fact in ("host-b, host-c", "5.0 s, renewed", "no certificate"):
                expect(f"the latch's page tells {fact}", fact in tab.text("#facts"))
            expect(f"the time zone is told: {tab.text('#zone')}", "UTC+05:30" in tab.text("#zone"))
        token = int(self.tabs[1].texts("#terms .token")[0])
        self.cluster.leave("host-a")
        for tab in self.tabs.values():
            until("the next term, live", 20, lambda: tab.texts("#terms .holder .name") == ["host-b", "host-a"])
            expect("the token grew", int(tab.texts("#terms .token")[0]) > token)
            expect(f"the end has its cause: {tab.text('#terms')}", "released it" in tab.texts("#terms .ended")[1])
        self.latchctl("evict", "--force", "--yes", "payments-primary", "host-b")
        for tab in self.tabs.values():
            until("the eviction", 20, lambda: "was evicted by an operator" in tab.texts("#terms .ended")[1])
            expect("the overlap is at the beginning of the next term", "overlap up to" in tab.text("#terms .began")
                   and "overlap" not in "".join(tab.texts("#terms .ended")))
            expect("both are drawn", count(tab, "#lanes .overlap") == count(tab, "#lanes .forced") == 1)
        self.check_pages("ledger")
        address = self.tabs[1].run("[...document.querySelectorAll('#terms a')][1].hash")
        self.visit(2, address, lambda other: other.texts("#terms .marked .holder .name") == ["host-b"])
        for tab in self.tabs.values():
            tab.run("history.back()")
            until("all latches after Back", 10, lambda: len(self.names(tab)) == LATCHES)

    def pointing(self):
        """Checks the tip of a bar with a mouse, a keyboard and a finger, and the zoom."""
        tab, bars = self.tabs[1], lane("payments-primary") + " .term"
        tab.mouse("mouseMoved", *tab.middle(bars))
        until("the tip", 5, lambda: "host-a held payments-primary" in tab.text("#tip"))
        expect(f"it tells token, length and cause: {tab.text('#tip')}",
               re.search(r"token\s+\d+\s+for\s+\d.*it was free.*released it", tab.text("#tip"), re.DOTALL))
        tab.mouse("mouseMoved", 0, 0)
        tab.run(f"document.querySelector({json.dumps(lane('payments-primary') + ' a')}).focus()")
        tab.press("Tab", 9)
        until("the tip of the newest term", 5, lambda: "host-c holds" in tab.text("#tip"))
        tab.press("ArrowLeft", 37)
        until("the tip of the term before", 5, lambda: "host-b held" in tab.text("#tip"))
        tab.press("Enter", 13)
        until("the link in the tip", 5, lambda: tab.run("document.activeElement.innerText") == "Open this term")
        self.tabs[2].click(bars)
        until("the tip after a tap", 5, lambda: "host-a held" in self.tabs[2].text("#tip"))
        self.check_pages("tip")
        tab.press("Escape", 27)
        self.tabs[2].click("#title")
        until("no tips", 5, lambda: count(tab, "#tip[hidden]") == count(self.tabs[2], "#tip[hidden]") == 1)
        x, y = tab.middle(bars)
        for kind, at in (("mousePressed", x - 10), ("mouseMoved", x + 10), ("mouseReleased", x + 10)):
            tab.mouse(kind, at, y)
        until("the zoom", 5, lambda: "from=" in tab.run("location.hash") and tab.texts(bars) == ["host-a"])
        tab.click("#periods a")
        until("all bars again", 5, lambda: count(tab, bars) == 3)

    def ends(self):
        """Checks an expiry, the jobs of a semaphore, a deletion, and their lines in the log."""
        paused = self.tabs[1]
        paused.click("#pause")
        self.cluster.clients["worker-7"].kill()
        self.latchctl("run", "--slots", "2", "--min-interval", "1h", "--participant", "outer", "pool", "--",
                      "latchctl", "run", "--slots", "2", "--participant", "inner", "pool", "--", "sh", "-c", "exit 3", code=3)
        self.latchctl("delete", "--force", "--yes", EVIL)
        until("the expiry on another page", 20, lambda: count(self.dark, lane("shard-01") + " .expired"))
        expect("a paused page keeps its lanes", "pool" not in self.names(paused))
        paused.click("#pause")
        for tab in self.tabs.values():
            until("the expiry", 20, lambda: count(tab, lane("shard-01") + " :is(.gap, .expired, .free)") == 3)
            # On a busy machine the expiry comes before the jobs and the deletion.
            until("the lane of the deleted latch", 20, lambda: tab.text(lane(EVIL) + " .now") == "deleted")
            expect("each slot has a track", count(tab, lane("pool") + " .track .failed") == 2
                   and count(tab, lane("pool") + " .track") == 2)
            for words in ("worker-7 expired after 5.", "inner failed with exit status 3. Nobody took slot 1",
                          "deleted while <script>"):
                expect(f"the changes tell {words}: {tab.text('#changes')}", words in tab.text("#changes"))
            for words in ("host-b was evicted", "worker-7 expired", "inner failed with exit status 3"):
                expect(f"the bad ends tell {words}: {tab.text('#incidents')}", words in tab.text("#incidents"))
        self.check_pages("ends")
        self.visit(3, "#latch=pool", lambda other: "59 min" in other.text("#facts") and "skips" in other.text("#facts"))
        log = self.cluster.output(1)
        for line in (r"latch has a new holder cause=evicted .*holder=host-c .*overlap_ms=\d+ previous=host-b ",
                     r"latch is free cause=expired .*latch=shard-01 ", r'latch was deleted .*latch="<img'):
            expect(f"the log has {line}", re.search(line, log))

    def sameness(self):
        """Checks that all nodes tell the same story, although two of them were killed."""
        def story(tab):
            return tab.run("[...document.querySelectorAll('#chart .term')].map((bar) => bar.ariaLabel)")
        until("the same lanes everywhere", 20, lambda: story(self.tabs[1]) == story(self.tabs[2]) == story(self.tabs[3]))
        expect("the elections are drawn", count(self.tabs[1], "#leaders .term") >= 3
               and count(self.tabs[1], "#grid .election") >= 2)
        expect("the time without a quorum is marked", count(self.tabs[1], "#leaders .gap") >= 1)
        self.check_pages("sameness")

    def jobs(self):
        """Checks that violations stand first, and that a pause tells who, why and since when."""
        until("no list without jobs", 20, lambda: count(self.dark, "#attention[hidden]") == 1)
        self.cluster.clients["hung"] = subprocess.Popen(
            ["latchctl", "run", "--quiet", "--participant", "cron-2", "vacuum", "--", "cat"], stdin=subprocess.PIPE, env=self.cluster.environment())
        self.latchctl("expect", "vacuum", "--max-held", "1s")
        self.latchctl("run", "--slots", "2", "pool", "--", "sh", "-c", "exit 118", code=118)
        self.latchctl("expect", "pool", "--success-every", "1s")
        self.latchctl("expect", "scheduler", "--held", "--grace", "1s")
        self.latchctl("pause", "import", "--reason", EVIL, "--for", "2h")
        self.cluster.hold("import", "patient")
        for tab in self.all():
            until("the jobs", 30, lambda: tab.texts("#jobs .latch") == ["pool", "scheduler", "vacuum", "import"])
            for words in ("3 violated, 1 paused", "late: no success for .*118 .--max-time", "vacant: no holder for", "hung: held for",
                          rf"paused by \S+ since .+ until .+: “{re.escape(EVIL)}”"):
                expect(f"the page begins with {words}: {tab.text('main > *')}", re.search(words, tab.text("main > *")))
            until("a waiter without a holder", 20, lambda: re.fullmatch(r"no holder\s+· paused\s+· 1 waiting", tab.text(lane("import") + " .now")))
            expect("a pause is no term", count(tab, lane("import") + " .halt") == 1 and count(tab, lane("import") + " .term") == 0)
            expect("violated lanes come first", self.names(tab)[:2] == ["pool", "vacuum"])
        self.check_pages("jobs")
        self.visit(2, "#latch=scheduler", lambda other: re.search(r"(?s)vacant: .*at most 1.0 s.*does not exist", other.text("#facts")))
        self.visit(2, "#latch=import", lambda other: re.search(r"(?s)since .*<img.*held by\s+nobody\s+in line\s+patient", other.text("#facts")))
        self.latchctl("resume", "import")
        self.cluster.clients["hung"].stdin.close()
        until("the end of two", 30, lambda: self.dark.texts("#jobs .latch") == ["pool", "scheduler"])
        expect("the waiter holds", self.dark.text(lane("import") + " .now") == "patient")
        self.cluster.leave("patient")

    def selection(self):
        """Checks that the page redraws only changes, so that selected text stays selected."""
        tab = self.tabs[1]
        for place in ("#lanes", "#changes"):
            tab.run(f"getSelection().selectAllChildren(document.querySelector('{place} .name'))")
            marked = tab.run("getSelection().toString()")
            expect("something is marked", marked != "")
            seen = {tab.text("#age")}
            until("four answers more", 20, lambda: seen.add(tab.text("#age")) or len(seen) > 4)
            expect(f"{place} is not drawn again", tab.run("getSelection().toString()") == marked)

    def kill(self, n, rest, verdict):
        """Kills a node with kill -9 while all pages are open."""
        before = self.names(self.tabs[n])
        self.cluster.kill(n)
        for tab in [self.tabs[other] for other in rest]:
            until(f"word that node {n} is gone", 15, lambda: f"node {n} is not reached" in tab.text("#others"))
            until("the card", 10, lambda: "not reached" in tab.run(
                f"[...document.querySelectorAll('.card')][{n - 1}].innerText"))
            until(f"the verdict {verdict}", 15, lambda: tab.text("#verdict") == verdict)
            expect("it is as of now", not tab.run("document.body.classList.contains('stale')"))
            until("the event", 10, lambda: f"link to node {n} is down" in tab.run("events.textContent"))
        tab = self.tabs[n]
        until("no answer", 10, lambda: tab.text("#verdict") == "no answer")
        until("that it is old", 10, lambda: tab.run("document.body.classList.contains('stale')")
              and tab.text("#age").endswith(" ago"))
        expect("it says whose page it is", f"node {n}, which serves this page, does not answer"
               in tab.text("#source"))
        expect("what it said stays", self.names(tab) == before)
        self.check_pages(f"node{n}-killed")

    def restart(self, n, up):
        self.cluster.start(n)
        for other in up:
            tab = self.tabs[other]
            until("recovery without a reload", 20, lambda: tab.text("#verdict") == "ready")
            until("that it is as of now", 10, lambda: not tab.run("document.body.classList.contains('stale')"))
            until("the link", 10, lambda: f"node {n} is not" not in tab.text("#others"))
        self.check_pages(f"node{n}-is-back")

    def outage(self):
        first = until("a leader", 10, self.cluster.leader)
        last, second = [n for n in self.cluster.ids if n != first]
        self.kill(first, [last, second], "ready")
        leader = self.cluster.leader()
        until("the new leader", 10, lambda: f"node {leader} leads" in self.tabs[last].text("#source"))
        until("its election", 20, lambda: f"node {leader} was elected" in self.tabs[last].text("#changes li"))
        self.kill(second, [last], "no quorum")
        tab = self.tabs[last]
        expect("nobody leads, and the age", "nobody leads: what is shown may be" in tab.text("#source"))
        expect("the check tells how many are needed", "2 of 3 members are needed" in tab.text("#members"))
        until("the advice", 10, lambda: "latchd recover" in tab.text("#advice") and "--join" not in tab.text("#members"))
        expect("the latches are still there", len(self.names(tab)) == LATCHES + 1)
        tab.type("#search", "host-b")
        until("search without a quorum", 10, lambda: self.names(tab) == ["payments-primary"])
        tab.type("#search", "")
        self.restart(second, [last, second])
        self.restart(first, self.cluster.ids)
        for tab in self.tabs.values():
            until("nobody is missing", 10, lambda: " is not " not in tab.text("#others"))

    def shutdown(self):
        for n in self.cluster.ids:
            code, complaints = self.cluster.stop(n)
            expect(f"node {n} stops cleanly, its page open: {code} {complaints}", (code, complaints) == (0, []))
        for tab in self.all():
            until("no answer", 10, lambda: tab.text("#verdict") == "no answer")


@pytest.fixture(scope="module")
def story(programs):
    with Latchd(programs, settings="log: {holders: true}\n") as cluster, Browser() as browser:
        for name, participant in [
            ("payments-primary", "host-a"), ("payments-primary", "host-b"), ("payments-primary", "host-c"),
            ("nightly-report", "cron-1"), ("shard-01", "worker-7"), ("shard-02", "worker-9"),
            (EVIL, "<script>document.title='owned'</script>"), (LONG, "zürich-\u202etxt"), (ODD, "odd"),
        ]:
            cluster.hold(name, participant)
        yield Story(cluster, browser)


@pytest.mark.full
@pytest.mark.parametrize("scene", SCENES)
def test_page(story, scene):
    if story.begun > story.passed:
        pytest.skip(f"the scene {SCENES[story.passed]} has failed")
    for name in SCENES[story.passed:SCENES.index(scene) + 1]:
        story.begun += 1
        getattr(story, name)()
        assert story.browser.errors == []
        story.passed += 1
