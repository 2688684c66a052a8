// Turns an answer of the node into bars and changes, and tells them in words.

const laneKey = (lane) => JSON.stringify([lane.namespace, lane.name]);
const latchName = (lane) => [lane.namespace !== "default" && span("namespace", element("bdi", "", lane.namespace), "/"), named(lane.name)];

const isViolated = (lane) => lane.job?.violations.length > 0;

// Returns the lanes by violation and name with a bar for each term, the bars of the Raft leaders, and all changes, newest first.
function tell(answer, view) {
  // An open term is known to last only until the node last heard of the cluster.
  const known = answer.ageMs == null ? answer.raftTerms.at(-1)?.last ?? 0 : answer.time - answer.ageMs;
  const byName = new Intl.Collator("en", { numeric: true }).compare;
  const shown = ({ tracks }) => (view.latch && tracks.length > pageSize ? tracks.slice(view.skip, view.skip + pageSize) : tracks);
  const lanes = answer.lanes.map((lane) => ({ ...lane, first: lane.tracks[0], tracks: shown(lane).map((track) => ({ ...track, bars: termBars(lane, track, known) })) }))
    .sort((one, other) => isViolated(other) - isViolated(one) || byName(one.namespace, other.namespace) || byName(one.name, other.name));
  const bars = lanes.flatMap((lane) => lane.tracks.flatMap((track) => track.bars));
  const leaders = leaderBars(answer.raftTerms, bars, known);
  const changes = [
    bars.flatMap(changesOf),
    lanes.flatMap((lane) => lane.deletions.map(({ edge, by }) => ({ key: "deleted" + edge.index + laneKey(lane), time: edge.time, index: edge.index, lane, by }))),
    leaders.filter((bar) => bar.raft.hasBeginning).map((bar) => ({ key: bar.key, time: bar.from, index: 0, leader: bar, outageMs: leaders[leaders.indexOf(bar) - 1]?.outageMs })),
  ].flat().sort((one, other) => other.time - one.time || other.index - one.index);
  const chosen = view.latch && bars.find(({ term }) => term.token === view.token && (term.slot ?? 0) === view.slot);
  const incidents = incidentsOf(answer, bars, view);
  for (const lane of lanes) lane.incidents = incidents.filter((incident) => laneKey(incident.lane) === laneKey(lane));
  return { now: answer.time, known, lanes, leaders, changes, incidents, chosen, bars: new Map([...leaders, ...bars].map((bar) => [bar.key, bar])) };
}

// The terms that ended badly, newest first. The node keeps them longer than a history does, but not across a restart.
function incidentsOf(answer, bars, view) {
  const key = (lane, term) => laneKey(lane) + (term.slot ?? 0) + "@" + term.token;
  const found = new Map((answer.incidents ?? []).map(({ kind, term, ...lane }) => [key(lane, term), { key: key(lane, term), kind, term, lane }]));
  const counts = new Map();
  for (const { lane, term, next } of [...bars].reverse()) {
    const kind = !term.ended ? null : isForced(term, next) ? "forced" : term.ended.cause === "expired" ? "expired" : hasFailed(term) && "failed";
    if (!kind) continue;
    // A latch that fails all the time must not hide the others.
    const count = (counts.get(kind + laneKey(lane)) ?? 0) + 1;
    counts.set(kind + laneKey(lane), count);
    if (count <= 3 || view.latch || found.has(key(lane, term))) found.set(key(lane, term), { key: key(lane, term), kind, term, lane, next, isDrawn: true });
  }
  return [...found.values()].sort((one, other) => other.term.ended.index - one.term.ended.index);
}

function termBars(lane, track, known) {
  return track.terms.map((term, position) => {
    // The tracks of readers give a writer no slot.
    term.isWriter = lane.slots === 1 && lane.tracks.some(({ terms }) => terms[0]?.shared || terms.at(-1)?.shared);
    const [before, after] = [track.terms[position - 1], track.terms[position + 1]];
    return {
      key: laneKey(lane) + track.slot + "@" + term.token, lane, track, term,
      // The clocks of two leaders may differ.
      from: term.began.time, to: Math.max(term.ended?.time ?? known, term.began.time),
      // After an expiry the ledger's gap includes the silence of the holder before.
      freeMs: term.gapMs - (before?.silentMs ?? 0),
      previous: before?.ended.index === term.began.index ? before : null,
      next: after?.began.index === term.ended?.index ? after : null,
    };
  });
}

// The ledgers name the Raft term of each change. They stand in where this node's log does not reach.
function leaderBars(raftTerms, bars, known) {
  const terms = new Map(raftTerms.map((raft) => [raft.term, { ...raft }]));
  for (const edge of bars.flatMap(({ term }) => [term.began, term.ended]).filter((one) => one?.time)) {
    if (!terms.has(edge.raftTerm)) terms.set(edge.raftTerm, { term: edge.raftTerm, first: edge.time, last: edge.time });
    const raft = terms.get(edge.raftTerm);
    Object.assign(raft, { first: Math.min(raft.first, edge.time), last: Math.max(raft.last, edge.time) });
  }
  return [...terms.values()].sort((one, other) => one.term - other.term).map((raft, position, all) => {
    const next = all[position + 1];
    const to = !next ? known : next.hasBeginning ? next.first : raft.last;
    // While a latch is held, a leader commits an entry every second. A longer silence was an outage.
    const wasOut = next?.hasBeginning && raft.hasBeginning !== undefined && to - raft.last > 2000
      && bars.some((bar) => bar.from <= raft.last && bar.to >= to);
    return { key: "raft" + raft.term, raft, isNewest: !next, outageMs: wasOut ? to - raft.last : 0, from: raft.first, to: Math.max(to, raft.first) };
  });
}

// A term's beginning, and its end unless a successor or a deletion tells of it.
function changesOf(bar) {
  const { began, ended } = bar.term;
  const isLeftFree = ended && !bar.next && ended.cause !== "deleted";
  return [{ key: bar.key, time: began.time, index: began.index, lane: bar.lane, bar },
    ...(isLeftFree ? [{ key: bar.key + "end", time: ended.time, index: ended.index, lane: bar.lane, bar, isEnd: true }] : [])];
}

// Words

const author = (by) => (by ? named(by) : "an operator");
// Any client may delete a latch.
const deletedBy = (by) => ["deleted", by && [" by ", named(by)]];
// A holder that hands over knows it, so there is no overlap.
const isForced = (term, next) => term.drain === "forced" || term.ended?.cause === "evicted"
  || (term.ended?.cause === "handed_over" && Boolean(term.endedBy || next?.overlapBoundMs));

// A job that is asked to finish may end with any status.
const hasFailed = (term) => term.crashed || (term.exitStatus > 0 && !term.drain);

const failure = (status) => "failed with exit status " + status + (status === 118 ? " (--max-time)" : "");

const requester = ({ kind, participant, by }) => (kind === "preemption" ? ["the preemptor ", named(participant), by && [" (", named(by), ")"]] : author(by));

// The end of the sentence "the holder …".
function ending(term, next) {
  if (term.crashed) return span("bad", "crashed");
  const status = term.exitStatus;
  const request = term.drains?.filter(({ kind }) => !term.drain || (kind === "preemption") === Boolean(term.preempted)).at(-1);
  const asker = request ? requester(request) : term.preempted ? "a waiter of higher priority" : author(term.endedBy);
  if (term.incomplete && term.ended.cause === "closed") return "left without work: its group never had all its latches";
  if (request?.calledOff && term.ended.cause === "closed") return ["ended", status > 0 && " with exit status " + status, ", after ", asker, " had asked it to finish and called that off"];
  if (term.drain === "forced") return span("bad", "lost it: ", asker, " had asked it to finish, and the time ran out");
  if (term.drain && term.ended.cause === "closed") return ["finished in time, as ", asker, " had asked", status > 0 && " (exit status " + status + ")"];
  if (term.abandoned && !status) return "released it with its work unfinished";
  switch (term.ended.cause) {
    case "closed": return status ? span("bad", failure(status)) : status === 0 ? "finished with exit status 0" : "released it";
    case "resigned": return "resigned";
    case "expired": return span("warn", "expired" + (term.silentMs ? " after " + duration(term.silentMs) + " of silence" : ""));
    case "evicted": return span("bad", "was evicted by ", author(term.endedBy));
    case "handed_over": return isForced(term, next) ? span("bad", "was replaced by ", author(term.endedBy)) : "handed it over";
    case "deleted": return span("bad", "lost it: the latch was ", deletedBy(term.endedBy));
    case "restored": return span("warn", "lost it in a restore from a backup");
    default: return term.ended.cause;
  }
}

// Why a term began. A gap and an overlap belong to the beginning.
function beginning({ lane, term, previous, freeMs }) {
  const { cause } = term.began;
  const overlap = term.overlapBoundMs > 0 && span("bad", ", overlap up to " + duration(term.overlapBoundMs));
  if (cause === "joined") return term.shared ? ["no writer held it", overlap] : ["it was free", freeMs > 0 && " for " + duration(freeMs), overlap];
  // A reader may have had another slot.
  const crashed = !previous && lane?.tracks.some(({ terms }) => terms.some((one) => one.crashed && one.ended.index === term.began.index));
  const before = previous ?? { ended: { cause }, silentMs: term.gapMs, crashed };
  return [previous ? element("bdi", "", previous.holder) : "the holder before", " ", ending(before, term), overlap];
}

const inSlot = (term) => (term.slot == null || term.shared || term.isWriter ? "" : " slot " + term.slot);
const asReader = (term) => (term.shared ? " as a reader" : "");

// What a participant has asked for, or "".
const modeWords = (mode) => [mode?.shared && "reader", mode?.priority && "priority " + mode.priority, mode?.preempts && "preempts",
  mode?.groupSize && "group of " + mode.groupSize + " latches", mode?.waitsFor && "waits for " + mode.waitsFor].filter(Boolean).join(", ");

const drainWords = ({ kind, remainingMs, successor }) => span("warn", "asked to finish",
  successor && [" for ", element("bdi", "", successor)], kind === "preemption" && ", by priority", remainingMs ? ": " + duration(remainingMs) + " left" : ": the time is over");

const pauseWords = ({ by, reason, since, until }) => ["by ", author(by), " since " + clock(since), until && " until " + clock(until),
  reason && [": “", element("bdi", "", reason), "”"]];
const violationWords = ({ violations }) => violations.map(({ kind, text }, position) => [position > 0 && "; ", span("name bad", kind), ": " + text]);
const expectedWords = (job) => [job.successEveryMs && "a success every " + duration(job.successEveryMs),
  job.maxHeldMs && "held for at most " + duration(job.maxHeldMs), job.maxVacantMs && "vacant for at most " + duration(job.maxVacantMs),
  job.maxFailures === 0 ? "no failure" : job.maxFailures && "at most " + counted(job.maxFailures, "failure", "failures") + " in a row"].filter(Boolean).join(", ");

// How many hold a latch that has several holders. Null for any other.
const crowd = (lane) => (lane.shared ? counted(lane.holderCount, "reader", "readers")
  : lane.slots > 1 ? lane.holderCount + " of " + counted(lane.slots, "slot", "slots") : null);
const leaderName = (raft) => (raft.leader == null ? "a node" : "node " + raft.leader);

function sentence(change) {
  if (change.leader) {
    const { raft } = change.leader;
    return [named(leaderName(raft)), " was elected for Raft term " + raft.term,
      change.outageMs > 0 && span("warn", " after " + duration(change.outageMs) + " without a commit")];
  }
  if (!change.bar) {
    const holders = change.lane.tracks.flatMap((track) => track.terms).filter((term) => term.ended?.index === change.index);
    return [span("bad", deletedBy(change.by)), holders.length > 0 && [" while ", listed(holders.map((term) => term.holder)), " held it"]];
  }
  const { term } = change.bar;
  return change.isEnd ? [named(term.holder), " ", ending(term), !term.shared && span("dim", ". Nobody took" + (inSlot(term) || " over"))]
    : [named(term.holder), " took" + (inSlot(term) || (change.bar.previous ? " over" : " it")) + asReader(term) + ": ", beginning(change.bar)];
}

// The facts of the session or lease under which a slot is held now.
const tenure = (holder) => [
  holder.drain && ["drain", drainWords(holder.drain)],
  modeWords(holder.mode) && ["mode", modeWords(holder.mode)],
  holder.value && ["says", element("bdi", "", holder.value)],
  holder.ttlMs != null && ["TTL", duration(holder.ttlMs) + ", renewed " + (holder.silentMs < 1000 ? "just now" : duration(holder.silentMs) + " ago")],
  ["identity", holder.identity ? element("bdi", "", holder.identity) : span("dim", "none: no certificate")],
];

// The title and the facts of a bar.
function describe(bar) {
  const { term, raft } = bar;
  if (raft) {
    return {
      title: [named(leaderName(raft)), " in Raft term " + raft.term],
      rows: [
        ["elected", raft.hasBeginning ? clock(bar.from, true) : "before " + clock(bar.from) + ". This node's log does not reach back to that"],
        ["led for", !raft.hasBeginning && "at least ", duration(bar.to - bar.from - bar.outageMs), bar.isNewest && " so far"],
        bar.outageMs && ["then", span("warn", "nothing was committed for " + duration(bar.outageMs))],
      ],
    };
  }
  return {
    title: [named(term.holder), (term.ended ? " held " : " holds "), inSlot(term) && "slot " + term.slot + " of ", latchName(bar.lane), asReader(term)],
    rows: [
      ["token", span("token", term.token)], ["for", duration(bar.to - bar.from) + (term.ended ? "" : " so far")],
      ["began", element("time", "", clock(term.began.time, true)), " ", beginning(bar)],
      ...(term.ended ? [["ended", element("time", "", clock(term.ended.time, true)), " ", ending(term, bar.next)]] : tenure(bar.track.holder)),
    ],
  };
}
