// Asks the node, and draws the answers as the address wants them. The other scripts of this folder come before it.

// `lanes` is the answer to the request `path`. `story` and `period` are what the page has drawn of it.
const state = { overview: null, answeredAt: 0, lanes: null, path: null, failure: null, isPaused: false, story: null, period: null };

// Milliseconds between two requests, and the age at which the page marks its data as old.
const pace = { good: 1000, bad: 2000, slowest: 10000, stale: 3500 };

// The error text of the node.
class Refusal extends Error {}

async function get(path, patience) {
  const response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(patience) });
  if (!response.ok) throw new Refusal((await response.text()).trim() || "status " + response.status);
  return response.json();
}

// Says which latches the lanes are, or why there are none.
function summary(view, answer, story) {
  if (state.failure) return span("bad", (answer ? "The lanes are as of " + clock(answer.time) : "No lanes") + ": " + state.failure);
  if (!answer) return "loading …";
  if (view.latch) return view.token !== null && !story.chosen && view.skip <= view.slot && view.slot < view.skip + pageSize
    && span("warn", "The history has no term with the token " + view.token + " (any more).");
  if (!answer.found && (answer.violated?.found || answer.paused?.found || answer.unknown?.found)) return "The latches above do not exist.";
  if (!answer.found) return view.q ? ["No latch has “", element("bdi", "", view.q), "” in its name or among its holders."] : "No latches yet. Try: latchctl hold my-latch";
  const all = counted(answer.found, "latch", "latches") + (view.q ? (answer.found === 1 ? " matches" : " match") : "");
  if (answer.lanes.length === answer.found) return all;
  if (!answer.lanes.length) return all + ", but none is this far back";
  if (!view.skip && answer.lanes.some(isViolated)) return all + ". These " + answer.lanes.length + " are violated or changed last.";
  return all + ". These " + (view.skip ? "are " + number(view.skip + 1) + " to " + number(view.skip + answer.lanes.length) + " by their last change." : answer.lanes.length + " changed last.");
}

function drawControls(view, answer) {
  const choice = (text, href, isCurrent, label) => {
    const made = anchor(href, "", text);
    if (isCurrent) made.setAttribute("aria-current", "true");
    if (label) made.ariaLabel = made.title = label;
    return made;
  };
  const live = (last) => link({ last, from: null, to: null });
  show(byId("periods"), choice("Fit", live(null), !view.last && !view.fixed),
    Object.keys(periods).map((last) => choice(last, live(last), !view.fixed && view.last === last)));
  show(byId("zoom"), answer && [["‹", 1, -0.5, "Earlier"], ["−", 2, 0, "Zoom out"], ["+", 0.5, 0, "Zoom in"], ["›", 1, 0.5, "Later"]]
    .map(([text, factor, shift, label]) => choice(text, periodLink(moved(state.period, answer.time, factor, shift)), false, label)));
  show(byId("period"), answer && clock(state.period.from) + " to " + (state.period.to === answer.time && !state.isPaused && !state.failure ? "now" : clock(state.period.to)));
  const slots = view.latch && answer?.lanes[0].trackCount > pageSize && answer.lanes[0].trackCount;
  const next = slots ? view.skip + pageSize < slots && view.skip + pageSize : answer?.next;
  show(byId("pages"), view.skip > 0 && anchor(link({ skip: Math.max(view.skip - pageSize, 0) }), "", slots ? "‹ Lower slots" : "‹ Changed later"),
    next && keyed("next", anchor(link({ skip: next }), "", slots ? "Higher slots ›" : "Changed earlier ›")));
}

function draw() {
  const view = address();
  // The answer to another address stays until the right one comes, if it is of the same kind.
  const answer = state.path === lanesPath() || (!view.latch && state.path?.includes("?q=") && !state.failure) ? state.lanes : null;
  const story = tell(answer ?? { time: Date.now(), lanes: [], raftTerms: [] }, view);
  Object.assign(state, { story, period: period(view, story) });
  const marked = [story.chosen?.key, tip.isPinned && tip.key].filter(Boolean);
  document.body.classList.toggle("one", view.latch !== null);
  document.title = visible([view.latch?.name, state.overview?.cluster, "latchd"].filter(Boolean).join(" – "));
  show(byId("title"), view.latch ? latchName(view.latch) : "Who held what");
  show(byId("summary"), summary(view, answer, story));
  drawJobs(answer, story, state.failure !== null);
  drawControls(view, answer);
  drawChart(story, state.period, view, marked);
  const lane = view.latch && story.lanes[0];
  byId("ledger").hidden = !lane?.tracks.some(({ terms }) => terms.length);
  if (lane) drawFacts(lane); else show(byId("facts"));
  if (lane) drawTerms(lane, marked); else show(byId("terms"));
  drawChanges(view.latch ? { changes: [] } : story, state.period, marked);
  drawIncidents(story, view, state.period);
  const reach = answer?.raftTerms[0]?.first;
  show(byId("reach"), reach && ", which reaches back to " + clock(reach));
  drawTip();
}

function showAge() {
  const age = performance.now() - state.answeredAt;
  const isStale = state.overview !== null && age > pace.stale;
  document.body.classList.toggle("stale", isStale);
  show(byId("age"), state.overview && "as of " + clock(state.overview.time) + (isStale ? ", " + duration(age) + " ago" : ""));
}

// If the request fails, the old data stays on the page, with its age.
async function askForNodes() {
  let wait = pace.good;
  try {
    if (document.hidden) return;
    const overview = await get("api/overview", 5000).catch((error) => {
      wait = pace.bad;
      showVerdict("no answer", "bad", error instanceof Refusal ? error.message : state.overview
        ? "node " + state.overview.me + ", which serves this page, does not answer" : "the node does not answer");
    });
    if (!overview) return;
    Object.assign(state, { overview, answeredAt: performance.now() });
    showNodes(overview);
  } finally {
    showAge();
    setTimeout(askForNodes, wait);
  }
}

// Each request replaces the one before. A slow answer is followed by a long pause, so that the page takes little
// time of the node and of the browser.
const asking = { count: 0, path: null, timer: 0 };
async function askForLanes() {
  clearTimeout(asking.timer);
  const [count, path, began] = [++asking.count, lanesPath(), performance.now()];
  asking.path = path;
  const answer = document.hidden || (state.isPaused && path === state.path) ? null : await get(path, 15000).catch((error) => error);
  if (count !== asking.count) return;
  const isLost = answer instanceof Error;
  try {
    if (!answer) return;
    state.failure = !isLost ? null : answer instanceof Refusal ? answer.message : "the node does not answer";
    if (!isLost) Object.assign(state, { lanes: answer, path });
    draw();
  } finally {
    const pause = Math.min(Math.max(10 * (performance.now() - began), pace.good), pace.slowest);
    asking.timer = setTimeout(askForLanes, isLost ? pace.bad : pause);
  }
}

// The timer that puts the words of the search into the address. Null while nobody types.
let typing = null;

function follow() {
  if (typing === null && byId("search").value !== address().q) byId("search").value = address().q;
  closeTip();
  if (asking.path === lanesPath()) return;
  scrollTo(0, 0);
  askForLanes();
}

byId("search").addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => {
    typing = null;
    location.replace(link({ q: byId("search").value || null, skip: null }));
  }, 250);
});
// The ledger of a busy latch has new terms every second, and nobody could point at one.
byId("pause").addEventListener("click", () => {
  state.isPaused = document.body.classList.toggle("paused");
  show(byId("pause"), state.isPaused ? "Go live" : "Freeze");
  askForLanes();
  draw();
});
// A link in a ticket must show the same period later.
byId("copy").hidden = !navigator.clipboard;
byId("copy").addEventListener("click", async () => {
  const url = new URL(state.story.chosen && !address().last && !address().fixed ? location.hash : periodLink(state.period), location.href);
  show(byId("copy"), await navigator.clipboard.writeText(url.href).then(() => "Copied", () => "Not allowed"));
  setTimeout(() => show(byId("copy"), "Copy link"), 1500);
});
attendToPointers(byId("chart"));
attendToKeys(byId("chart"));
addEventListener("hashchange", follow);
addEventListener("resize", draw);
setInterval(showAge, 1000);
askForNodes();
follow();
