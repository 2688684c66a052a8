import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl members`.
struct Members: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows the members of the cluster, removes one, or sets their number.",
        discussion: """
            A new machine joins by itself: latchd --config FILE --join, or with the package latchd-bootstrap \
            DIRECTORY --join. With the number of a dead node it takes that \
            node's place. With --observer it serves clients and reads, and never votes.

            Examples:
              latchctl members
              latchctl members list --json
              latchctl members ok-to-stop 2
              latchctl members remove 4
              latchctl members size 5

            Exit status: 0 done, 1 the cluster refused or did not answer.
            """,
        subcommands: [
            ListMembers.self, RemoveMember.self, ResizeMembers.self, OkToStop.self,
            AwaitMembers.self,
        ],
        defaultSubcommand: ListMembers.self)
}

/// `latchctl members`.
struct ListMembers: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Shows who votes, who waits, and who is silent.",
        discussion: """
            A learner has no vote yet. It takes the next free place of a voter. An observer never gets a vote. \
            To make node 4 a voter, remove it (latchctl members remove 4), and let it join again without --observer: \
            \(Installation.waysToRejoin). STATE says what to do about a silent member.

            Examples:
              latchctl members list
              latchctl members list --json

            Exit status: 0 done, 1 no node answered.
            """)

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await cluster.orInstalledNode().withCluster { cluster in
            let status = try await cluster.statusAfterWrite()
            try status.requireAnswer()
            output.show(membersText(status, .output), status.membersJSON)
        }
    }
}

/// `latchctl members remove`.
struct RemoveMember: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove",
        abstract: "Removes a member, as soon as the others can do without it.",
        discussion: """
            The node learns it, and ends with exit status 67. The cluster refuses if the others could not stand one \
            more loss. Several nodes leave in the order of the list, and the first refusal ends the command.

            Examples:
              latchctl members remove 4
              latchctl members remove 4 5

            Exit status: 0 done, 1 the cluster refused or did not answer.
            """)

    @Argument(help: ArgumentHelp("The numbers of the nodes.", valueName: "node"))
    var nodes: [UInt32]

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var telling: TellingOptions

    @Flag(
        help:
            "Remove it even if the others cannot stand one more loss then, or if their disks are slow."
    )
    var force = false

    @Flag(help: "Succeed for a node that is no member, so that a script can repeat the command.")
    var ifMember: Bool = false

    func run() async throws {
        try await cluster.withCluster { cluster in
            for node in nodes {
                if !force, let harm = (try? await cluster.status())?.harm(ofRemoving: node) {
                    Console.complain("latchctl: node \(node) leads. \(harm) --force removes it.")
                    throw Exit.failure
                }
                do {
                    try await cluster.removeMember(node, force: force)
                } catch let error as LatchError where ifMember && error.code == .refused {
                    let members: [MemberStatus]? = try await cluster.status().leader?.members
                    guard let members, !members.contains(where: { $0.id == node }) else {
                        throw error
                    }
                    telling.say("Node \(node) is no member.", ["done": "nothing", "node": node])
                    continue
                }
                telling.say("Node \(node) leaves the cluster.", ["done": "removed", "node": node])
            }
        }
    }
}

/// `latchctl members size`.
struct ResizeMembers: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "size", abstract: "Sets the number of members that vote.",
        discussion: """
            Members without a vote fill free places. To make the cluster smaller, remove members too.

            Examples:
              latchctl members size 5

            Exit status: 0 done, 1 the cluster did not answer.
            """)

    @Argument(
        help: ArgumentHelp(
            "3, 5 or 7; 1 for a cluster that may lose everything.", valueName: "count"))
    var count: Int

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var telling: TellingOptions

    func validate() throws {
        guard [1, 3, 5, 7].contains(count) else {
            throw ValidationError("The size is 1, 3, 5 or 7: an even number stands no more losses.")
        }
    }

    func run() async throws {
        try await cluster.withCluster { cluster in
            try await cluster.resize(toVoters: count)
            telling.say(
                "The cluster wants \(counted(count, "member that votes", "members that vote")).",
                ["done": "resized", "size": count])
        }
    }
}

extension ClusterStatus {
    fileprivate func harm(ofRemoving node: UInt32) -> String? {
        guard let view, view.leaderID == node else { return nil }
        let others: [MemberStatus] = view.members.filter { $0.standing == .voter && $0.id != node }
        return harm(ofElectionAmong: others.map(\.id))
    }

    /// The answer of the leader, else of the first node that answered.
    fileprivate var view: NodeStatus? { leader ?? nodes.lazy.compactMap(\.status).first }

    /// Each member with its state. A server that is being replaced stands before its successor.
    fileprivate var memberStates: [(member: MemberStatus, text: String, tone: Tone)] {
        (view?.members ?? []).flatMap { member in
            var (text, tone): (String, Tone) = memberState(member, self)
            // A node that trusts too much still does its part, so its state stays in sight.
            if let trust = problems(of: member.id).first(where: { $0.kind == "trust" }) {
                text += "; \(trust.text)"
                if tone == .good { tone = .doubtful }
            }
            let older = (view?.replaced ?? []).filter { $0.id == member.id }
            return older.map { (member: $0, text: replacedState($0), tone: Tone.bad) }
                + [(member: member, text: text, tone: tone)]
        }
    }

    /// One sentence for each member that cannot do its part.
    var troubles: [(text: String, tone: Tone)] {
        memberStates.filter { $0.tone != .good && $0.text != noLeaderState }
            .map { ("Node \($0.member.id): \(printable($0.text))", $0.tone) }
    }

    /// The numbers of voters that the cluster has and wants. Nil if none is missing.
    var shortage: (voters: Int, wanted: Int)? {
        let voters: Int = memberStates.count { $0.member.standing == .voter }
        guard let wanted = view?.size, voters < wanted else { return nil }
        return (voters, wanted)
    }

    fileprivate var membersJSON: JSONObject {
        [
            "members": (view?.members ?? []).map { $0.json(problems(of: $0.id)) },
            "replaced": (view?.replaced ?? []).map { $0.json([]) }, "size": view?.size,
        ]
    }
}

extension MemberStatus {
    fileprivate func json(_ problems: [ClusterStatus.Problem]) -> JSONObject {
        [
            "id": id, "role": standing.rawValue, "leaving": isLeaving, "address": peerAddress,
            "client_address": clientAddress,
            "last_heard_ms": replication?.sinceHeard.map(milliseconds),
            "problems": problems.map(\.json),
        ]
    }
}

/// Returns the members as text for the user.
func membersText(_ status: ClusterStatus, _ paint: Paint = .none) -> String {
    var table = Table([
        ("NODE", .right), ("ROLE", .left), ("ADDRESS", .left), ("STATE", .left),
    ])
    for (member, state, tone) in status.memberStates {
        table.add(
            [String(member.id), member.standing.rawValue, member.peerAddress, state],
            tones: [3: tone])
    }
    let voters = status.memberStates.count { $0.member.standing == .voter }
    let size = status.view?.size.map { "Voters: \(voters). The cluster wants \($0)." }
    return [table.rendered(paint), size, status.upgradeNote].compactMap(\.self)
        .joined(separator: "\n")
}

private let noLeaderState: String = "unknown: no leader answers"

private func silence(of member: MemberStatus) -> String {
    "SILENT" + (member.replication?.sinceHeard.map { " for \(readable($0))" } ?? "")
}

private func replacedState(_ member: MemberStatus) -> String {
    "\(silence(of: member)), and is being replaced"
}

/// Says what a member does, and what to do about it.
private func memberState(
    _ member: MemberStatus, _ status: ClusterStatus
) -> (text: String, tone: Tone) {
    let problems = status.problems(of: member.id).filter { $0.kind != "trust" }
    let node = status.nodes.first { $0.id == member.id }
    if let node, node.status == nil {
        let isGone =
            status.leader == nil
            ? status.links(to: node).isEmpty : problems.contains { $0.kind == "silent" }
        let flag = member.standing == .observer ? " --observer" : ""
        let advice =
            ". If it is lost, replace it: latchd --config FILE --join\(flag), on any machine, with "
            + "node: \(member.id) (with the package: latchd-bootstrap node-\(member.id) --join\(flag))"
        // Without a leader no node can join.
        let rest = member.isLeaving ? ", and leaves" : status.leader == nil ? "" : advice
        if isGone { return (silence(of: member) + rest, .bad) }
    }
    guard problems.isEmpty else {
        let isMild = problems.allSatisfy { $0.kind == "links" || $0.kind == "slow" }
        return (problems.map(\.text).joined(separator: "; "), isMild ? .doubtful : .bad)
    }
    guard let leader = status.leader else { return (noLeaderState, .doubtful) }
    if member.id == leader.id { return (member.isLeaving ? "leads, and leaves" : "leads", .good) }
    if member.isLeaving { return ("leaves as soon as the others can do without it", .doubtful) }
    let behind = leader.commitIndex - min(leader.commitIndex, member.replication?.matchIndex ?? 0)
    guard behind <= 1_000 else { return ("learns: \(behind) entries behind", .doubtful) }
    guard node?.status?.isReady != false else { return ("not ready", .doubtful) }
    if status.awaitsVote(member.id) { return ("waits for its vote", .doubtful) }
    switch member.standing {
    case .learner: return ("ready, without a vote", .good)
    case .observer: return ("ready, never votes", .good)
    case .voter, .unknown: return ("ready", .good)
    }
}
