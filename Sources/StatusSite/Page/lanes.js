// Draws the lanes: a bar for each term, under the Raft leaders and on the same axis.

// A holder keeps its colour in all lanes. It gets the least used one that its neighbours do not have.
const hues = [255, 180, 300, 220, 150, 275, 325];
const hueOfHolder = new Map();
const hueUses = new Map(hues.map((one) => [one, 0]));
function hue(name, neighbours = []) {
  if (!hueOfHolder.has(name)) {
    if (hueOfHolder.size >= 10000) hueOfHolder.clear();
    const taken = neighbours.map((term) => hueOfHolder.get(term?.holder));
    const [chosen] = hues.filter((one) => !taken.includes(one)).sort((one, other) => hueUses.get(one) - hueUses.get(other));
    hueUses.set(chosen, hueUses.get(chosen) + 1);
    hueOfHolder.set(name, chosen);
  }
  return hueOfHolder.get(name);
}

// The holder of an etcd lock is a key: the lock's name and a lease's id. Only the end of it tells holders apart.
const brief = (lane, holder, pixels = Infinity) => element("bdi", "holder", lane.namespace !== "etcd.v3" ? holder
  : holder.replace(/^.*\/[0-9a-f]{4,}([0-9a-f]{4})$/s, pixels < 100 ? "…$1" : "lease …$1"));

function tinted(name, made) {
  made.style.setProperty("--hue", hue(name));
  return made;
}

// Places shapes on the axis of `period`, which is `width` pixels wide.
class Painter {
  constructor(period, width, marked) {
    Object.assign(this, period, { width, marked });
  }

  share(time) { return Math.min(Math.max((time - this.from) / (this.to - this.from), 0), 1); }
  pixels(from, to) { return (this.share(to) - this.share(from)) * this.width; }

  // Returns null if the shape is outside of the period.
  place(key, from, to, make) {
    if (to < this.from || from > this.to) return null;
    const made = keyed(key, make());
    made.style.left = (this.share(from) * 100).toFixed(3) + "%";
    if (to > from) made.style.width = ((this.share(to) - this.share(from)) * 100).toFixed(3) + "%";
    return made;
  }

  shape(className, key, from, to = from, text = "") {
    return this.place(className + key, from, to, () => span(className, this.pixels(from, to) > text.length * 7 && text));
  }

  button(bar, className, text, label) {
    return this.place(bar.key, bar.from, bar.to, () => {
      const made = element("button", "term " + className + (this.marked.includes(bar.key) ? " marked" : ""),
        this.pixels(bar.from, bar.to) >= 34 && text);
      made.tabIndex = -1;
      made.setAttribute("aria-label", visible(label + ", from " + clock(bar.from)));
      made.setAttribute("aria-describedby", "tip");
      return bar.term ? tinted(bar.term.holder, made) : made;
    });
  }

  // The Tab key stops at one bar of a track. The arrows lead to the others.
  row(buttons, ...shapes) {
    const shown = buttons.filter(Boolean);
    const stop = shown.find((button) => button.dataset.key === document.activeElement?.dataset.key) ?? shown.at(-1);
    if (stop) stop.tabIndex = 0;
    return element("div", "track", shown, shapes);
  }

  // Bars that are too thin to be told apart would hide each other. One band covers each run of them.
  bands(bars) {
    const runs = [];
    for (const bar of bars.filter(({ from, to }) => to >= this.from && from <= this.to && this.pixels(from, to) < 6)) {
      const run = runs.at(-1);
      if (run && this.pixels(run.to, bar.from) < 3) Object.assign(run, { to: bar.to, count: run.count + 1 }); else runs.push({ ...bar, count: 1 });
    }
    return runs.filter(({ count }) => count > 1).map(({ key, term, from, to }) => tinted(term.holder, this.shape("dense", key, from, to)));
  }

  track(lane, track) {
    const { bars } = track;
    const buttons = bars.map((bar, position) => {
      const { holder, exitStatus, ended, shared, crashed } = bar.term;
      const asked = modeWords({ ...track.holder?.mode, shared: false });
      hue(holder, [track.terms[position - 1], track.terms[position + 1]]);
      return this.button(bar, hasFailed(bar.term) ? "failed" : ended ? "" : "open",
        [brief(lane, holder, this.pixels(bar.from, bar.to)), shared && " · reads", hasFailed(bar.term) && (crashed ? " · crashed" : " · exit " + exitStatus),
          !ended && asked && " · " + asked, !ended && track.holder?.drain && " · asked to finish"], holder + (ended ? " held " : " holds ") + lane.name);
    });
    // A holder goes on in a pause, so the mark begins at the end of its term.
    const haltedAt = lane.job?.pause && !track.holder ? Math.max(lane.job.pause.since, bars.at(-1)?.to ?? 0) : null;
    const free = (key, from, to) => this.pixels(from, to) > 4 && this.shape("free", key, from, to);
    const marks = bars.map(({ key, term, next, from, to }, position) => [
      term.ended && term.ended.cause !== "deleted" && free(key, to, bars[position + 1]?.from ?? haltedAt ?? this.known),
      term.silentMs > 0 && this.shape("gap", key, Math.max(to - term.silentMs, from), to),
      term.overlapBoundMs > 0 && this.shape("overlap", key, from, Math.min(from + term.overlapBoundMs, this.known)),
      term.ended?.cause === "expired" && this.shape(term.crashed ? "pin crashed" : "pin expired", key, to),
      isForced(term, next) && this.shape("pin forced", key, to),
      (term.ended ? term.drain === "in_time" && term.ended.cause !== "expired" : track.holder?.drain) && this.shape("pin drained", key, to),
    ]);
    const pins = { expired: "pin expired", forced: "pin forced", failed: "pin crashed" };
    const older = lane.incidents.filter(({ term, isDrawn }) => !isDrawn && (term.slot ?? 0) === track.slot && term.ended.cause !== "deleted")
      .map(({ key, kind, term }) => this.shape(pins[term.crashed ? "failed" : kind], "old" + key, term.ended.time));
    return keyed("slot" + track.slot, this.row(buttons, this.bands(bars), marks, older,
      haltedAt && this.shape("halt", "", haltedAt, this.known, " paused "),
      !track.isComplete && this.shape("unknown", "", 0, bars[0]?.from ?? 0, "older terms are not shown"),
      lane.deletions.map(({ edge }) => this.shape("pin deleted", edge.index, edge.time))));
  }

  leaders(bars) {
    return this.row(bars.map((bar) => {
      const { raft } = bar;
      const text = raft.leader == null ? "Raft term " + raft.term : ["node " + raft.leader, span("dim", " Raft term " + raft.term)];
      return this.button(bar, raft.hasBeginning ? "leader" : "leader partial", text, leaderName(raft) + " in Raft term " + raft.term);
    }), bars.map((bar) => bar.outageMs > 0 && this.shape("gap", bar.key, bar.to - bar.outageMs, bar.to)));
  }
}

// The holder and the waiters of a latch now, in a few words.
function present(lane) {
  if (!lane.exists) return span("bad", lane.deletions.length || lane.deletedBy ? "deleted" : "no such latch");
  const holder = lane.first?.holder && lane.first.terms.at(-1).holder;
  return [crowd(lane) ?? (holder ? [tinted(holder, span("dot")), brief(lane, holder)] : lane.job?.pause ? "no holder" : "free"),
  lane.job?.pause ? span("waiting warn", " · paused") : lane.job?.violations.map(({ kind }) => span("waiting bad", " · " + kind)),
  lane.tracks.some((track) => track.holder?.drain) && span("waiting warn", " · drains"),
  lane.waitingCount > 0 && span("waiting", " · " + number(lane.waitingCount) + " waiting")];
}

function drawLane(lane, painter, isAlone) {
  const hidden = isAlone ? 0 : lane.trackCount - lane.tracks.length;
  const title = anchor(latchLink(lane), "latch", latchName(lane));
  title.title = visible(lane.namespace + "/" + lane.name);
  const tracks = lane.tracks.map((track) => painter.track(lane, track));
  if (lane.trackCount > 1 && !lane.tracks.some(({ terms }) => terms.at(-1)?.shared)) tracks.forEach((row, position) => { row.dataset.slot = lane.tracks[position].slot; });
  return keyed(laneKey(lane), element("div", "lane" + (lane.trackCount > 1 ? " slots" : "") + (isAlone ? " alone" : ""),
    element("div", "who", title, element("p", "now", present(lane))),
    element("div", "tracks", tracks, hidden > 0 && anchor(latchLink(lane), "more", "and " + counted(hidden, ...(lane.slots > 1 ? ["more slot", "more slots"] : ["more track", "more tracks"]))))));
}

// `marked` has the keys of the bars that stand out.
function drawChart(story, period, view, marked) {
  const width = byId("ticks").clientWidth;
  const painter = new Painter({ ...period, known: story.known }, width, marked);
  const steps = ticks(period, width);
  show(byId("zone"), zone(period.to));
  const hasRoom = (time) => Math.min(painter.pixels(period.from, time), painter.pixels(time, period.to)) > 36;
  show(byId("ticks"), steps.filter(({ time }) => hasRoom(time)).map(({ time, text }) => painter.place("at" + time, time, time, () => span("", text))));
  show(byId("grid"), steps.map(({ time }) => painter.shape("rule", time, time)),
    story.leaders.filter((bar) => bar.raft.hasBeginning).map((bar) => painter.shape("election", bar.key, bar.from)));
  show(byId("leaders"), painter.leaders(story.leaders));
  show(byId("lanes"), story.lanes.map((lane) => drawLane(lane, painter, view.latch !== null)));
}
