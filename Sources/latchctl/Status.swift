import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl status`.
struct Status: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows the leader and the state of every node.",
        discussion: """
            latchctl asks all nodes, also those that --endpoints does not name. If this machine cannot reach a node, \
            latchctl shows what the other nodes report about it. It also writes one entry that changes nothing, and \
            names every node that does not store it.

            Root needs no options on a machine with an installed node: if nothing answers at the default addresses, \
            latchctl asks that node, with its certificate. So do members, upgrade, doctor and backup.

            TERM is the Raft term. LAG is the number of committed entries that a node has not applied yet. MATCH is \
            the last entry that the leader knows to be on the node's disk. HEARD is the time since the leader last \
            heard the node. CONFIG is the time since the node last read its configuration file.

            Examples:
              latchctl status
              latchctl status --endpoints 10.0.0.2:7401
              latchctl status --json | jq -r .leader_id

            Exit status: 0 the cluster commits writes, 2 it does not, or no node answered, \
            1 the endpoints belong to different clusters, or meet another one of their name.
            """)

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        let options: ClusterOptions = await cluster.orInstalledNode()
        try await options.withCluster { cluster in
            let status = options.relevant(try await cluster.statusAfterWrite())
            output.show(statusText(status, .output), status.json)
            if let rivalry = cluster.rivalry { throw rivalry }
            guard case .healthy = status.health else { throw Exit.unhealthy }
        }
    }
}

/// Returns the status as text for the user.
func statusText(_ status: ClusterStatus, _ paint: Paint = .none) -> String {
    var table = Table([
        ("NODE", .right), ("ADDRESS", .left), ("ROLE", .left), ("TERM", .right),
        ("COMMIT", .right), ("APPLIED", .right), ("LAG", .right), ("MATCH", .right),
        ("HEARD", .right), ("SNAPSHOT", .right), ("UP", .right), ("CONFIG", .right),
        ("STATE", .left),
    ])
    for node in status.nodes {
        table.add(statusRow(node, in: status), tones: [table.columns.count - 1: tone(node, status)])
    }
    let tone: Tone = if case .healthy = status.health { .good } else { .bad }
    let warnings = status.nodes.compactMap(\.status).flatMap(warnings).map { paint($0, .doubtful) }
    let troubles = status.troubles.map { paint($0.text, $0.tone) }
    let lines = [paint(verdict(status), tone), "", table.rendered(paint)] + troubles + warnings
    let comparesTrust: Bool =
        tone == .good && status.nodes.contains { $0.status?.certificate?.trustedAuthorities != nil }
    let notes: [String?] = [
        comparesTrust ? status.trustNote : nil, status.majorityAdvice, status.upgradeNote,
    ]
    return (lines + notes.compactMap(\.self)).joined(separator: "\n")
}

/// Returns a sentence for each file of the node that cannot be used, now or soon.
func fileWarnings(_ node: NodeStatus) -> [String] {
    var warnings: [String] = []
    var ends: [String] = node.certificate?.warnings ?? []
    // A released node tells only the time that is left.
    if node.knownLevel < 2, let left = node.certificate?.timeLeft.components.seconds {
        let end: CertificateEnd = CertificateEnd(
            name: "the certificate of node \(node.id)", secondsLeft: Int(left), lifetime: .max)
        if end.isNear { ends = [end.warning] }
    }
    for end in ends {
        warnings.append("Node \(node.id) warns: \(printable(end)); \(CertificateEnd.advice).")
    }
    if let problem = node.certificate?.problem {
        warnings.append(
            "Node \(node.id) cannot use its newest certificate: \(printable(problem)). Copy its files again."
        )
    }
    if let problem = node.configurationProblem {
        warnings.append(
            "Node \(node.id) refused its changed configuration, and goes on as before: \(printable(problem))"
        )
    }
    return warnings
}

private func warnings(_ node: NodeStatus) -> [String] {
    var warnings: [String] = fileWarnings(node)
    if node.isInsecure {
        warnings.append("Node \(node.id) also serves strangers: its file says insecure: true")
    }
    return warnings
}

extension ClusterStatus {
    /// Whether no node that answers has a log yet, as before the first election.
    var isNew: Bool { nodes.allSatisfy { ($0.status?.lastLogIndex ?? 0) == 0 } }

    /// Names the nodes that do not say whom they trust. Nil if all do, or without certificates.
    var trustNote: String? {
        let mute: [UInt32] = nodes.filter { $0.status?.certificate?.trustedAuthorities == nil }
            .compactMap(\.id)
        guard !mute.isEmpty, nodes.contains(where: { $0.status?.certificate != nil }) else {
            return nil
        }
        let ids: String = mute.map { String($0) }.joined(separator: ", ")
        return "The trusted CAs of node \(ids) are unknown: no answer, or an older release."
    }

    /// The advice if too few voters are up. Nil if a majority is, or if no node answers.
    var majorityAdvice: String? {
        if case .healthy = health { return nil }
        let answers = nodes.compactMap(\.status)
        guard let newest = answers.max(by: { $0.lastLogIndex < $1.lastLogIndex }) else {
            return nil
        }
        let voters = newest.members.filter { $0.standing == .voter }
        let up = voters.count { voter in
            nodes.contains { $0.id == voter.id && ($0.status != nil || !links(to: $0).isEmpty) }
        }
        guard !voters.isEmpty, 2 * up <= voters.count else { return nil }
        guard !isNew else {
            return "The cluster is new, and waits for its other nodes. Start them."
        }
        return """
            Start the missing nodes: then nothing is lost. If they are lost for ever, stop the others, and run on \
            node \(newest.id): latchd recover --config FILE
            With the package: \(Installation.stop) && latchd recover --config \(Installation.configuration)
            """
    }

    /// Returns the leader's record of a node. Nil for the leader itself, or without a leader.
    func replication(of node: Node) -> MemberStatus.Replication? {
        leader?.members.first { $0.id == node.id }?.replication
    }
}

private func tone(_ node: ClusterStatus.Node, _ status: ClusterStatus) -> Tone {
    guard let own = node.status else { return status.links(to: node).isEmpty ? .bad : .doubtful }
    guard alarm(of: own, in: status) == nil else { return .bad }
    guard own.isReady, !status.awaitsVote(own.id) else { return .doubtful }
    switch status.replication(of: node)?.pace {
    case .snapshot, .probe: return .doubtful
    case .replicate, .unknown, nil: return .good
    }
}

private func statusRow(_ node: ClusterStatus.Node, in status: ClusterStatus) -> [String] {
    let id = node.id.map(String.init) ?? "?"
    let address = node.endpoint?.description ?? "-"
    let replication = status.replication(of: node)
    let match = replication.map { String($0.matchIndex) } ?? "-"
    let heard = replication?.sinceHeard.map(readable) ?? "-"
    guard let own = node.status else {
        let state = unreached(node, status)
        return [id, address, "-", "-", "-", "-", "-", match, heard, "-", "-", "-", state]
    }
    return [
        id, address, role(of: own, in: status), String(own.currentTerm), String(own.commitIndex),
        String(own.lastApplied), status.lag(of: node).map(String.init) ?? "-", match, heard,
        own.snapshotIndex == 0 ? "-" : String(own.snapshotIndex), readable(own.uptime),
        readable(own.sinceConfiguration),
        alarm(of: own, in: status) ?? nodeState(own, replication, in: status),
    ]
}

/// The role in the term, or the reason why the node can have none.
private func role(of own: NodeStatus, in status: ClusterStatus) -> String {
    let standing = (status.leader ?? own).members.first { $0.id == own.id }?.standing
    switch standing {
    case .learner: return status.awaitsVote(own.id) ? "learner" : "spare"
    case .observer: return "observer"
    case .voter, .unknown, nil: return own.role.rawValue
    }
}

/// Describes a node that did not answer, with the reports of the other nodes.
private func unreached(_ node: ClusterStatus.Node, _ status: ClusterStatus) -> String {
    let reason = node.failure ?? "no answer"
    let links = status.links(to: node)
    if !links.isEmpty {
        return "up, as \(names(links)) says; not reachable from here: \(reason)"
    }
    // No other node knows an address that belongs to no member.
    let others = node.id == nil ? [] : status.nodes.compactMap(\.status?.id)
    let places = others.isEmpty ? "here" : "here and from \(names(others))"
    return "UNREACHABLE from \(places): \(reason)"
}

/// `node 1`, or `node 1, 2`.
private func names(_ ids: [UInt32]) -> String {
    "node " + ids.map(String.init).joined(separator: ", ")
}

/// Names the worst problem of a node in a few words. Nil if it has none of its own.
private func alarm(of own: NodeStatus, in status: ClusterStatus) -> String? {
    if own.lacksFiles { return "FILES ARE GONE" }
    let kinds = status.problems(of: own.id).map(\.kind)
    let alarms: KeyValuePairs<String, String> = [
        "disk": "DISK HANGS", "state": "STATE DIFFERS", "commit": "CANNOT COMMIT",
        "clients": "REFUSES CLIENTS", "slow": "DISK IS SLOW",
    ]
    return alarms.first { kinds.contains($0.key) }?.value
}

private func nodeState(
    _ own: NodeStatus, _ replication: MemberStatus.Replication?, in status: ClusterStatus
) -> String {
    guard own.isReady else {
        guard let leader = own.leaderID else { return "not ready: knows no leader" }
        let isLinked = own.members.contains { $0.id == leader && $0.isLinked }
        return isLinked ? "not ready: catching up" : "not ready: no link to the leader"
    }
    if status.awaitsVote(own.id) { return "waits for its vote" }
    switch replication?.pace {
    case .snapshot: return "receives a snapshot"
    case .probe: return "ready, being probed"
    case .replicate, .unknown, nil: return "ready"
    }
}

extension ClusterStatus {
    /// - Throws: Exit code 1, after a message, if no node answered.
    func requireAnswer() throws {
        guard case .unreachable = health else { return }
        Console.complain("latchctl: \(verdict(self))")
        throw Exit.failure
    }
}

private func verdict(_ status: ClusterStatus) -> String {
    let name = status.cluster.map { "Cluster \(printable($0)): " } ?? ""
    switch status.health {
    case .healthy(let leader):
        let view = status.leader ?? status.nodes.lazy.compactMap(\.status).first
        let counts =
            view.map {
                ", \(counted($0.latches, "latch", "latches")), \(counted($0.sessions, "participant", "participants"))"
            } ?? ""
        let place = status.leader == nil ? " (not reachable from here)" : ""
        return "\(name)node \(leader) leads in Raft term \(status.currentTerm)\(place)\(counts)."
    case .noQuorum(let leader, let followers, let needed):
        if status.nodes.contains(where: { $0.status?.lacksFiles == true }) {
            return
                "\(name)DATA AT RISK: restart no node before latchctl backup has saved the state."
        }
        if let failure = status.trial?.failure {
            return
                "\(name)CANNOT COMMIT: node \(leader) leads in Raft term \(status.currentTerm), but a write "
                + "failed: \(printable(failure))"
        }
        return
            "\(name)NO QUORUM: node \(leader) claims to lead Raft term \(status.currentTerm), but only \(followers) of "
            + "the \(counted(needed, "node", "nodes")) it needs follow it and store its entries."
    case .noLeader:
        let knowing = names(status.nodes.compactMap(\.status?.id))
        return
            "\(name)NO LEADER, as far as \(knowing) can tell. A majority of the nodes must be up and reach each other."
    case .unreachable:
        if let trouble = status.certificateTrouble { return "NO CONNECTION: \(printable(trouble))" }
        return
            "NO NODE ANSWERED. Check that they run and that --endpoints names their client addresses."
    }
}
