// The head of the page, the cards of the nodes, and the events of this node.

const roles = { learner: "a learner, without a vote", observer: "an observer, never votes" };

// Returns the state of a member, as the node of this page sees it.
function standing(member, me) {
  const node = member.node;
  if (node) return { word: node.role || "not answering", tone: !node.healthy ? "bad" : Object.keys(node.problems || {}).length || (node.certificateWarnings || []).length ? "warn" : "good" };
  const seen = me.peers.find((peer) => peer.id === member.id);
  if (!seen || !seen.connected) return { word: "not reached", tone: "bad" };
  return { word: me.leader === member.id ? "leader" : "linked", tone: "warn" };
}

function card(member, overview, me) {
  const node = member.node;
  const { word, tone } = standing(member, me);
  const leader = overview.members.map((other) => other.node).find((other) => other && other.role === "leader");
  const behind = leader && leader.peers.find((peer) => peer.id === member.id);
  const lag = behind && counted(behind.lagEntries, "entry", "entries");
  const figures = node && node.role ? [
    ["Raft term", number(node.term)],
    ["applied", number(node.appliedIndex) + " of " + number(node.lastLogIndex)],
    behind && ["behind the leader", lag],
    ["disk write p50 / p99", "≤ " + duration(node.diskMedianMs) + " / ≤ " + duration(node.diskP99Ms)],
    ["participants", number(node.sessions)],
    ["open calls", number(node.pendingCalls)],
    ["memory", bytes(node.residentBytes)],
    ["up", duration(node.uptimeMs)],
    // A new leader does not know yet how far the member is.
  ] : behind ? [["behind the leader", "at most " + lag], ["last heard", duration(behind.lastHeardMs) + " ago"]] : [];
  const flags = member.standing === "observer" ? "--join --observer" : "--join";
  const troubles = [
    (node?.checks ?? []).filter((check) => !check.passes).map((check) => check.name + ": " + check.reason),
    // A failed check has shown these two kinds.
    Object.keys(node?.problems ?? {}).filter((kind) => !["disk", "commit"].includes(kind)).map((kind) => kind + ": " + node.problems[kind]),
    node?.certificateWarnings,
    // Without a leader no node can join.
    (leader || me.leader) && tone === "bad" && !node && member.standing !== "leaving"
      && "If it is lost, replace it: latchd --config FILE " + flags + ", with node: " + member.id
        + " (with the package: latchd-bootstrap node-" + member.id + " " + flags + ")",
    member.otherCluster && "its page is of cluster " + member.otherCluster,
  ];
  return element("article", "card",
    element("div", "bar", element("h3", "", "Node " + member.id, " ",
      member.isSelf ? span("dim", "this one") : member.page && anchor(member.page + location.hash, "", "its page")),
    span("pill " + tone, word)),
    facts([...figures, ["clients", member.clientAddress],
      member.standing !== "voter" && ["role", roles[member.standing] || member.standing]]),
    troubles.flat().filter(Boolean).map((text) => element("p", "why", text)));
}

// What to do if too few voters are up.
function majorityAdvice(overview, me) {
  const voters = overview.members.filter((member) => member.standing === "voter");
  const up = voters.filter((member) => member.node || standing(member, me).tone !== "bad");
  if (!me.role || me.leader || !voters.length || 2 * up.length > voters.length) return null;
  const [newest] = overview.members.map((member) => member.node).filter((node) => node?.role).sort((one, other) => other.lastLogIndex - one.lastLogIndex);
  return !newest.lastLogIndex ? "The cluster is new, and waits for its other nodes. Start them."
    : ["Start the missing nodes: then nothing is lost. If they are lost for ever, stop the others, and run on node " + newest.id + ": ",
      element("code", "", "latchd recover --config FILE"), " With the package: ",
      element("code", "", "systemctl stop latchd && latchd recover --config /etc/latchd/latchd.yaml")];
}

function showVerdict(word, tone, source, others, advice) {
  show(byId("advice"), advice);
  show(byId("verdict"), word);
  byId("verdict").className = "pill " + tone;
  show(byId("source"), source);
  show(byId("others"), others);
}

function showNodes(overview) {
  const me = overview.members.find((member) => member.isSelf).node;
  show(byId("cluster"), overview.cluster);
  show(byId("version"), "latchd " + overview.version + ", cluster version " + (overview.level || "?") + ", node " + overview.me);
  const lost = me.checks.some((check) => check.name === "quorum" && !check.passes);
  const ill = overview.members.filter((member) => !member.isSelf && standing(member, me).tone === "bad");
  // The cards are far below, so the head must not be greener than they are.
  const doubtful = overview.members.filter((member) => (member.node || member.page) && standing(member, me).tone === "warn");
  const notes = [...ill.map((member) => "node " + member.id + (member.node ? " is not ready" : " is not reached")),
    ...doubtful.map((member) => "node " + member.id + (member.node ? " has a problem" : " gives no status"))];
  if (new Set(overview.members.map((member) => member.node?.trustedCAs?.join()).filter(Boolean)).size > 1) notes.push("the nodes trust different CAs");
  showVerdict(me.healthy ? "ready" : me.role && lost ? "no quorum" : "not ready", !me.healthy ? "bad" : notes.length ? "warn" : "good",
    me.leader ? "node " + me.leader + " leads in Raft term " + me.term
      : "nobody leads: what is shown may be " + (me.ageMs == null ? "old" : duration(me.ageMs) + " old"),
    notes.join(", "), majorityAdvice(overview, me));
  show(byId("members"), overview.members.map((member) => card(member, overview, me)));
  show(byId("events"), overview.serverEvents.map((event) => keyed(event.key, element("li", "",
    element("time", "", clock(event.time)), span(/nobody|down/.test(event.text) ? "bad" : "", event.text)))));
}
