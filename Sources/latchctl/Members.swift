import ArgumentParser
import CommandGuard
import LatchClient

/// `latchctl members`.
struct Members: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows the members of the cluster, removes one, or sets their number.",
        discussion: """
            A new machine joins by itself: latchd --config FILE --join. With the number of a dead node it takes that \
            node's place. With --observer it serves clients and reads, and never votes.

            Examples:
              latchctl members
              latchctl members list --json
              latchctl members remove 4
              latchctl members size 5

            Exit codes: 0 done, 1 the cluster refused or did not answer.
            """,
        subcommands: [ListMembers.self, RemoveMember.self, ResizeMembers.self],
        defaultSubcommand: ListMembers.self)
}

/// `latchctl members`.
struct ListMembers: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Shows who votes, who waits, and who is silent.",
        discussion: """
            A spare has no vote. It takes the next free place. An observer never gets a vote. To make node 4 a voter, \
            remove it (latchctl members remove 4), and let it join again without --observer: latchd --config FILE \
            --join --set-aside. STATE says what to do about a silent member.

            Examples:
              latchctl members list
              latchctl members list --json

            Exit codes: 0 done, 1 no node answered.
            """)

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let status = try await cluster.status()
            try status.requireAnswer()
            output.show(membersText(status, .output), ["members": status.members.map(\.json)])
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

            Exit codes: 0 done, 1 the cluster refused or did not answer.
            """)

    @Argument(help: ArgumentHelp("The numbers of the nodes.", valueName: "node"))
    var nodes: [UInt32]

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var telling: TellingOptions

    @Flag(help: "Remove it even if the others cannot stand one more loss then.")
    var force = false

    func run() async throws {
        try await cluster.withCluster { cluster in
            for node in nodes {
                try await cluster.removeMember(node, force: force)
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

            Exit codes: 0 done, 1 the cluster did not answer.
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
                "The cluster wants \(count) members that vote.",
                ["done": "resized", "size": count])
        }
    }
}

extension ClusterStatus {
    /// The members as the leader knows them, else as the first node that answered.
    fileprivate var members: [MemberStatus] {
        (leader ?? nodes.lazy.compactMap(\.status).first)?.members ?? []
    }
}

extension MemberStatus {
    fileprivate var json: JSONObject {
        [
            "id": id, "role": standing.rawValue, "leaving": isLeaving, "address": peerAddress,
            "client_address": clientAddress,
            "last_heard_ms": replication?.sinceHeard.map(milliseconds),
        ]
    }
}

/// Returns the members as text for the user.
func membersText(_ status: ClusterStatus, _ paint: Paint = .none) -> String {
    var table = Table([
        ("NODE", .right), ("ROLE", .left), ("ADDRESS", .left), ("STATE", .left),
    ])
    for member in status.members {
        let (state, tone) = memberState(member, status)
        table.add(
            [String(member.id), member.standing.rawValue, member.peerAddress, state],
            tones: [3: tone])
    }
    return ([table.rendered(paint)] + [status.upgradeNote].compactMap(\.self))
        .joined(separator: "\n")
}

/// Says what a member does, and what to do about it.
func memberState(_ member: MemberStatus, _ status: ClusterStatus) -> (text: String, tone: Tone) {
    guard let leader = status.leader else { return ("unknown: no leader answers", .doubtful) }
    if member.id == leader.id { return (member.isLeaving ? "leads, and leaves" : "leads", .good) }
    let silence = member.replication?.sinceHeard
    let flag = member.standing == .observer ? " --observer" : ""
    guard let silence, silence <= .seconds(5) else {
        let time = silence.map { " for \(readable($0))" } ?? ""
        return (
            member.isLeaving
                ? "SILENT\(time), and leaves"
                : "SILENT\(time). If it is lost, replace it: latchd --config FILE --join\(flag), on any "
                    + "machine, with node: \(member.id)", .bad
        )
    }
    if member.isLeaving { return ("leaves as soon as the others can do without it", .doubtful) }
    let behind = leader.commitIndex - min(leader.commitIndex, member.replication?.matchIndex ?? 0)
    guard behind <= 1_000 else { return ("learns: \(behind) entries behind", .doubtful) }
    switch member.standing {
    case .learner: return ("ready, a spare", .good)
    case .observer: return ("ready, never votes", .good)
    case .voter, .unknown: return ("ready", .good)
    }
}
