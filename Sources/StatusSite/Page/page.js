// The only script of the page. It shows every text from outside through `textContent`.
"use strict";

const byId = (id) => document.getElementById(id);
const state = { after: [], next: null, latch: null, kind: "", overview: null, answeredAt: 0 };

// Milliseconds between two requests, and the age at which the page marks its data as old.
const pace = { good: 1000, bad: 2000, stale: 3500 };

function element(tag, className, text) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  if (text !== undefined) made.textContent = visible(String(text));
  return made;
}

// Escapes control and direction characters, which could make one name look like another.
function visible(text) {
  return text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu,
    (c) => c.split("").map((unit) => "\\u" + unit.charCodeAt(0).toString(16).padStart(4, "0")).join(""));
}

// Returns whether `value` differs from the last one under `name`. The page does not draw equal values again, so that
// a selection stays and screen readers are silent.
const drawn = {};
function isNews(name, value) {
  const text = JSON.stringify(value);
  if (drawn[name] === text) return false;
  drawn[name] = text;
  return true;
}

function write(id, text, className) {
  if (!isNews("#" + id, [text, className])) return;
  byId(id).textContent = visible(text);
  if (className !== undefined) byId(id).className = className;
}

const label = (latch) => (latch.namespace ? latch.namespace + "/" : "") + latch.name;
const number = (value) => (value === undefined || value === null ? "–" : value.toLocaleString("en"));
const entries = (count) => number(count) + (count === 1 ? " entry" : " entries");

function duration(ms) {
  if (ms === undefined || ms === null) return "–";
  if (ms < 1000) return (ms < 10 && ms % 1 ? ms.toFixed(1) : Math.round(ms)) + " ms";
  if (ms < 60000) return (ms / 1000).toFixed(1) + " s";
  if (ms < 3600000) return Math.floor(ms / 60000) + " min";
  if (ms < 172800000) return Math.floor(ms / 3600000) + " h";
  return Math.floor(ms / 86400000) + " days";
}

function bytes(count) {
  if (count === undefined || count === null) return "–";
  return count < 1048576 ? Math.round(count / 1024) + " KiB" : Math.round(count / 1048576) + " MiB";
}

function clock(time) {
  if (!time) return "–";
  const date = new Date(time);
  const two = (part) => String(part).padStart(2, "0");
  const day = date.toDateString() === new Date().toDateString() ? ""
    : two(date.getMonth() + 1) + "-" + two(date.getDate()) + " ";
  return day + date.toTimeString().slice(0, 8);
}

// The error text of the node.
class Refusal extends Error {}

async function get(path) {
  const response = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(5000) });
  if (!response.ok) throw new Refusal((await response.text()).trim() || "status " + response.status);
  return response.json();
}

const roles = { learner: "a spare, without a vote", observer: "an observer, never votes" };

// Returns the state of a member, as the node of this page sees it.
function standing(member, me) {
  const node = member.node;
  if (node) return { word: node.role || "not answering", tone: !node.healthy ? "bad" : Object.keys(node.problems || {}).length || (node.certificateWarnings || []).length ? "warn" : "good" };
  const seen = me.peers.find((peer) => peer.id === member.id);
  if (!seen || !seen.connected) return { word: "not reached", tone: "bad" };
  return { word: me.leader === member.id ? "leader" : "linked", tone: "warn" };
}

function card(member, overview) {
  const node = member.node;
  const own = element("article", "card" + (node && node.role === "leader" ? " leads" : ""));
  const bar = element("div", "bar");
  const title = element("h2", "", "Node " + member.id + (member.isSelf ? " (this one)" : ""));
  const me = overview.members.find((other) => other.isSelf).node;
  const { word, tone } = standing(member, me);
  bar.append(title, element("span", "pill " + tone, word));
  own.append(bar);
  const list = element("dl");
  const add = (name, value) => list.append(element("dt", "", name), element("dd", "", value));
  const leader = overview.members.map((other) => other.node).find((other) => other && other.role === "leader");
  const behind = leader && leader.peers.find((peer) => peer.id === member.id);
  if (node && node.role) {
    add("term", number(node.term));
    add("applied", number(node.appliedIndex) + " of " + number(node.lastLogIndex));
    if (behind) add("behind the leader", entries(behind.lagEntries));
    add("disk write p50 / p99", "≤ " + duration(node.diskMedianMs) + " / ≤ " + duration(node.diskP99Ms));
    add("sessions, calls", number(node.sessions) + ", " + number(node.pendingCalls));
    add("memory", bytes(node.residentBytes));
    add("up", duration(node.uptimeMs));
  } else if (behind) {
    // A new leader does not know yet how far the member is.
    add("behind the leader", "at most " + entries(behind.lagEntries));
    add("last heard", duration(behind.lastHeardMs) + " ago");
  }
  add("clients", member.clientAddress);
  if (member.standing !== "voter") add("role", roles[member.standing] || member.standing);
  own.append(list);
  if (node) for (const check of node.checks) {
    if (!check.passes) own.append(element("p", "why", check.name + ": " + check.reason));
  }
  // A failed check has shown the other kinds.
  if (node && node.problems) for (const kind of ["state", "clients", "rival"]) {
    if (node.problems[kind]) own.append(element("p", "why", kind + ": " + node.problems[kind]));
  }
  if (node) for (const warning of node.certificateWarnings || []) own.append(element("p", "why", warning));
  if (tone === "bad" && !node && member.standing !== "leaving") {
    const flags = member.standing === "observer" ? "--join --observer" : "--join";
    own.append(element("p", "why", "If it is lost, replace it: latchd --config FILE " + flags + ", with node: " + member.id));
  }
  if (member.otherCluster) own.append(element("p", "why", "its page is of cluster " + member.otherCluster));
  if (member.page && !member.isSelf) {
    const link = element("a", "", "its page");
    link.href = member.page;
    own.append(link);
  }
  return own;
}

function showOverview(overview) {
  const me = overview.members.find((member) => member.isSelf).node;
  state.overview = overview;
  state.answeredAt = performance.now();
  write("cluster", overview.cluster);
  document.title = visible(overview.cluster) + " – latchd";
  write("version", "latchd " + overview.version + ", level " + (overview.level || "?") + ", node " + overview.me);
  const lost = me.checks.some((check) => check.name === "quorum" && !check.passes);
  write("verdict", me.healthy ? "ready" : me.role && lost ? "no quorum" : "not ready", "pill " + (me.healthy ? "good" : "bad"));
  write("source", me.leader ? "node " + me.leader + " leads in term " + me.term
    : "nobody leads: what is shown may be " + (me.ageMs == null ? "old" : duration(me.ageMs) + " old"));
  const ill = overview.members.filter((member) => !member.isSelf && standing(member, me).tone === "bad");
  write("others", ill.map((member) => "node " + member.id + (member.node ? " is not ready" : " is not reached")).join(", "));
  byId("members").replaceChildren(...overview.members.map((member) => card(member, overview)));
  write("latch-count", me.latches === undefined ? "" : number(me.latches));
  showEvents(overview.events);
}

// Shows the error. The old data stays on the page, with its age.
function showProblem(error) {
  write("verdict", "no answer", "pill bad");
  write("source", error instanceof Refusal ? error.message : state.overview
    ? "node " + state.overview.me + ", which serves this page, does not answer" : "the node does not answer");
  write("others", "");
}

function showAge() {
  const age = performance.now() - state.answeredAt;
  const isStale = state.overview !== null && age > pace.stale;
  document.body.classList.toggle("stale", isStale);
  write("age", !state.overview ? "" : "as of " + clock(state.overview.time) + (isStale ? ", " + duration(age) + " ago" : ""));
}

function showEvents(events) {
  // The node computes the times again for each answer, and they may differ by a millisecond.
  const told = events.map((event) => ({ ...event, time: Math.round(event.time / 1000) }));
  if (!isNews("events", [state.kind, told])) return;
  const shown = events.filter((event) => !state.kind || event.kind === state.kind);
  byId("events").replaceChildren(...shown.map((event) => {
    const line = element("li");
    const time = element("time", "", clock(event.time));
    if (event.time) time.title = new Date(event.time).toISOString();
    const text = element("span");
    if (event.kind === "latch") {
      text.append(element("span", "name", label(event)), " ", element("span", "", event.participant), " ");
      let rest = (event.slot ? "(slot " + event.slot + ") " : "") + event.text;
      if (event.gapMs) rest += ", " + duration(event.gapMs) + " earlier";
      text.append(element("span", event.cause === "expired" ? "warn" : "dim", rest));
    } else {
      text.append(element("span", /nobody|down/.test(event.text) ? "bad" : "", event.text));
    }
    line.append(time, element("span", "dim", event.kind), text);
    return line;
  }));
  if (!shown.length) byId("events").append(element("li", "nothing", "nothing yet"));
}

function showLatches(page) {
  state.next = page.next || null;
  const search = byId("search").value;
  byId("next").disabled = !state.next;
  byId("previous").disabled = !state.after.length;
  if (!isNews("latches", [search, page])) return;
  const head = element("div", "row head");
  head.append(element("span", "", "latch"), element("span", "", "held by"), element("span", "", "waiting"), element("span", "", "token"));
  const rows = page.latches.map((latch) => {
    const row = element("button", "row");
    row.type = "button";
    row.latch = label(latch);
    const waiting = latch.waitingCount ? latch.waitingCount + ": " + latch.waiting.join(", ") : "nobody waits";
    const isFree = latch.holder == null;
    const held = isFree ? "nobody" : latch.slots ? latch.holderCount + " of " + latch.slots + ": " + latch.holders.join(", ") : latch.holder;
    row.append(element("span", "name", label(latch)), element("span", isFree ? "dim" : "", held),
      element("span", "dim", waiting), element("span", "token", isFree ? "–" : latch.slots ? "one for each slot" : latch.token));
    row.addEventListener("click", () => open({ namespace: latch.namespace, name: latch.name }));
    return row;
  });
  const nothing = page.next ? "none so far: go on with More"
    : search ? "no latch has “" + search + "” in its name or holder" : "no latches";
  const rest = page.latches.length ? [] : [element("p", "nothing", nothing)];
  const focused = document.activeElement.latch;
  byId("latches").replaceChildren(head, ...rows, ...rest);
  rows.find((row) => row.latch === focused)?.focus();
}

function showDetail({ ageMs, ...latch }) {
  if (!isNews("detail", latch)) return;
  write("detail-title", label(latch));
  const parts = [];
  if (!latch.exists) parts.push(element("p", "nothing", "this latch does not exist (any more)"));
  const note = (text) => parts.push(element("p", "nothing", text));
  if (latch.slots) note(latch.holders.length + " of " + latch.slots + " slots are held");
  else if (latch.value) note("says: " + latch.value);
  for (const holder of latch.holders || []) if (holder.value) note("slot " + holder.slot + " says: " + holder.value);
  const waiting = latch.participants.slice(latch.slots ? latch.holders.length : 1);
  if (waiting.length) note("in line: " + waiting.join(", "));
  if (latch.terms.length) {
    const head = element("div", "row wrap head");
    head.append(...["holder", "held", "how it ended", "token"].map((text) => element("span", "", text)));
    parts.push(head);
  }
  // With several slots, an open term can be older than closed ones. The holders stand first.
  const holding = latch.terms.filter((term) => !term.ended).sort((one, other) => one.slot - other.slot);
  for (const term of [...holding, ...latch.terms.filter((term) => term.ended)]) {
    const row = element("div", "row wrap");
    const spent = term.ended ? clock(term.began.time) + " to " + clock(term.ended.time) : "since " + clock(term.began.time);
    let why = term.ended ? "ended: " + term.ended.cause.replace("_", " ") : "holds";
    if (term.slot !== undefined) why = "slot " + term.slot + ", " + why;
    if (term.exitStatus !== undefined) why += ", exit status " + term.exitStatus;
    if (term.gapMs) why += ", gap before " + duration(term.gapMs);
    if (term.overlapBoundMs) why += ", overlap up to " + duration(term.overlapBoundMs);
    row.append(element("span", "name", term.holder), element("span", "", spent),
      element("span", term.exitStatus || term.ended?.cause === "expired" ? "warn" : "dim", why),
      element("span", "token", term.token));
    parts.push(row);
  }
  byId("terms").replaceChildren(...parts);
}

function open(latch) {
  state.latch = latch;
  byId("detail").hidden = false;
  refreshDetail().then(() => byId("detail").scrollIntoView({ block: "nearest" }));
}

const detailPath = () => state.latch && "api/latch?" + new URLSearchParams(state.latch);

function latchesPath() {
  const query = new URLSearchParams({ q: byId("search").value, limit: 25 });
  if (state.after.length) query.set("after", state.after.at(-1));
  return "api/latches?" + query;
}

// Requests `path()` and shows the answer, unless the user has chosen something else in the meantime. If the request
// fails, the next round repeats it.
async function refresh(path, show) {
  const asked = path();
  const answer = asked && await get(asked).catch(() => null);
  if (answer && path() === asked) show(answer);
}

const refreshDetail = () => refresh(detailPath, showDetail);
const refreshLatches = () => refresh(latchesPath, showLatches);

async function round(count) {
  let wait = pace.good;
  try {
    if (document.hidden) return;
    const overview = await get("api/overview").catch((error) => { showProblem(error); wait = pace.bad; });
    if (!overview) return;
    showOverview(overview);
    if (count % 2 === 0) await Promise.all([refreshLatches(), refreshDetail()]);
  } finally {
    showAge();
    setTimeout(round, wait, count + 1);
  }
}

let typing;
byId("search").addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => { state.after = []; refreshLatches(); }, 250);
});
byId("next").addEventListener("click", () => { if (state.next) { state.after.push(state.next); refreshLatches(); } });
byId("previous").addEventListener("click", () => { state.after.pop(); refreshLatches(); });
byId("close").addEventListener("click", () => { state.latch = null; byId("detail").hidden = true; });
byId("kind").addEventListener("change", () => { state.kind = byId("kind").value; if (state.overview) showEvents(state.overview.events); });
setInterval(showAge, 1000);
round(0);
