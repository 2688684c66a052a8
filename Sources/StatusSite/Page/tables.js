// The texts around the lanes: the violations and newest changes of many latches, or the facts and the terms of one.

const changesShown = 50;

const noTerm = "no term yet. Is the name right?";

function jobWords(job) {
  const isBad = job.violations.length > 0;
  if (!isBad && !job.pause) return [span("name warn", "unknown"), ": " + noTerm];
  return [violationWords(job), job.pause ? [isBad ? ". Paused " : span("name warn", "paused "), pauseWords(job.pause)]
    : job.lastCrashed ? ". The last holder crashed" : job.lastExitStatus > 0 && ". The last run " + failure(job.lastExitStatus),
  job.holderCount > 0 && [". Held by ", named(job.holder), job.holderCount > 1 && " and " + number(job.holderCount - 1) + " more"],
  job.unused && !job.violations.some(({ kind }) => kind === "unused") && ". It has had " + noTerm];
}

// The jobs that need attention. Their latches need not exist. No list means that all is well, so old data gets one too.
function drawJobs(answer, story, isLost) {
  const lists = [["violated", "bad"], ["paused", "warn"], ["unknown", "warn"]].map(([word, tone]) => ({ word, tone, ...answer?.[word] })).filter(({ found }) => found);
  const doubt = isLost ? "this node gives no answer" : answer && (answer.ageMs ?? Infinity) > pace.stale && "this node is behind";
  byId("attention").hidden = !lists.length && !doubt;
  show(byId("jobs-title"), "Jobs: ", lists.map(({ word, tone, found }, position) => [position > 0 && ", ", span(tone, number(found) + " " + word)]),
    doubt && span("warn", lists.length ? " as of " + clock(story.known) : "not known", ", because " + doubt));
  show(byId("jobs"), lists.map(({ word, found, jobs }) => [
    jobs.map((job) => keyed(laneKey(job), element("li", "", anchor(latchLink(job), "latch", latchName(job)), span("told", jobWords(job))))),
    found > jobs.length && element("li", "nothing", "and " + number(found - jobs.length) + " more " + word + ". Search for a name, or run: latchctl check"),
  ]));
}

const jobFacts = (job) => [
  job.violations.length > 0 && ["violated", violationWords(job)],
  job.pause && ["paused", span("warn", pauseWords(job.pause))],
  expectedWords(job) && ["expected", expectedWords(job)],
  job.successEveryMs && ["last success", job.lastSuccess ? clock(job.lastSuccess) : "none yet"],
];

function drawChanges(story, period, marked) {
  const changes = story.changes.filter(({ time }) => time >= period.from && time <= period.to);
  show(byId("changes"), changes.slice(0, changesShown).map((change) => keyed(change.key,
    element("li", marked.includes((change.bar ?? change.leader)?.key) ? "marked" : "", element("time", "", clock(change.time)),
      change.lane ? anchor(latchLink(change.lane, change.bar?.term), "latch", latchName(change.lane)) : span("dim", "Raft leader"),
      span("told", sentence(change)), change.bar && span("token dim", "token " + change.bar.term.token)))),
  !changes.length && element("li", "nothing", "Nothing moved in this period."),
  changes.length > changesShown && element("li", "nothing", counted(changes.length - changesShown, "older change", "older changes") + " in this period. Zoom in or search to read them."));
}

// They stay in the list while "Fit" follows the newest changes. The page of one latch has those that its terms lack.
function drawIncidents(story, view, period) {
  const isChosen = (time) => !(view.fixed || view.last) || (time >= period.from && time <= period.to);
  const shown = story.incidents.filter(({ term, isDrawn }) => (view.latch ? !isDrawn : isChosen(term.ended.time)));
  byId("trouble").hidden = !shown.length;
  show(byId("incidents"), shown.map(({ key, kind, lane, term, next }) => keyed(key, element("li", "", element("time", "", clock(term.ended.time)),
    anchor(latchLink(lane, term), "latch", latchName(lane)),
    span("told", named(term.holder), " ", ending(term, next ?? { overlapBoundMs: kind === "forced" })), span("token dim", "token " + term.token)))));
}

function drawFacts(lane) {
  const deletion = lane.deletions.at(-1);
  const more = lane.waitingCount - lane.waiting.length;
  const single = !crowd(lane) && lane.first?.holder && lane.first;
  const waiters = lane.waiting.map((name, place) => {
    const mode = modeWords(lane.waitingModes?.[place]);
    return [place > 0 && ", ", element("bdi", "", name), mode && span("dim", " (" + mode + ")")];
  });
  show(byId("facts"), facts([
    ...(lane.job ? jobFacts(lane.job) : []),
    !lane.exists && !deletion && !lane.deletedBy && ["state", "This latch does not exist. It was never used, or it was deleted or forgotten."],
    lane.exists && [lane.slots > 1 ? "held" : "held by", single ? named(single.terms.at(-1).holder) : crowd(lane) ?? "nobody"],
    ...(single ? [["token", span("token", single.terms.at(-1).token)], ...tenure(single.holder)] : []),
    lane.exists && ["in line", lane.waitingCount ? [waiters, more > 0 && " and " + number(more) + " more"] : "nobody"],
    lane.priorityPauseMs && ["preemption", span("warn", "backs off for " + duration(lane.priorityPauseMs) + ": preemptors failed again and again")],
    lane.intervalMs && ["minimum interval", duration(lane.intervalMs) + " left. Runs that it skips leave no term"],
    (deletion || lane.deletedBy) && ["last deletion", deletedBy(deletion ? deletion.by : lane.deletedBy), deletion && " at " + clock(deletion.edge.time)],
  ]));
}

function drawTerms(lane, marked) {
  // With several slots, an open term can be older than closed ones. The holders stand first.
  const bars = lane.tracks.flatMap((track) => track.bars).sort((one, other) =>
    Boolean(one.term.ended) - Boolean(other.term.ended) || (one.term.ended ? other.term.began.index - one.term.began.index : 0));
  const cell = (name, ...parts) => element("td", name, parts);
  const edge = (time, words) => [element("time", "", clock(time, true)), " ", words];
  show(byId("terms"), bars.map((bar) => {
    const { term, track } = bar;
    const held = !term.ended && crowd(lane) && tenure(track.holder).filter((row) => row && (row[0] !== "identity" || track.holder.identity));
    return keyed(bar.key, element("tr", marked.includes(bar.key) ? "marked" : "",
      cell("holder", tinted(term.holder, span("dot")), named(term.holder), span("dim", inSlot(term), term.shared && " reader")),
      cell("began", edge(term.began.time, beginning(bar))),
      cell("ended", term.ended ? edge(term.ended.time, ending(term, bar.next))
        : [span("good", "holds"), held && held.map(([name, value]) => span("dim", " · " + name + " ", value))]),
      cell("length", duration(bar.to - bar.from)),
      cell("token", anchor(latchLink(lane, term), "", term.token))));
  }));
}
