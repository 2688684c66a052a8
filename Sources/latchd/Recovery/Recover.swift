import ArgumentParser
import Foundation
import LatchFiles
import LatchNode
import Logging
import RaftCore
import RaftStorage
import Sockets

/// `latchd recover`.
struct Recover: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "latchd recover",
        abstract:
            "Begins the cluster anew from this node, after a majority is lost for ever.",
        discussion: """
            If one of the lost nodes can come back, start it instead: then nothing is lost. Otherwise this node goes \
            on alone with what it knows, and new nodes join it. All leases end, and new fencing tokens are \
            larger than all before.

            It asks the other members first. It refuses if a majority lives, or if another one knows more. The old \
            data of this node is set aside, not deleted.

            Exit status: 0 recovered, 1 not confirmed, else as for latchd. Then nothing has changed.
            """)

    @OptionGroup var file: ConfigurationOption

    @Flag(help: "Do not ask for confirmation.")
    var yes = false

    func run() async throws {
        do {
            try await recover()
        } catch let failure as StartFailure {
            try await StartFailure.report { () throws(StartFailure) in throw failure }
        }
    }

    private func recover() async throws {
        let loaded = try file.load()
        let settings = loaded.configuration
        let (identity, state, starts) = try StoredState.read(settings.dataDirectory)
        guard identity.clusterName == settings.cluster,
            identity.serverID.number == settings.node
        else {
            throw StartFailure(
                .damagedData,
                "\(printable(settings.dataDirectory)) belongs to node \(identity.serverID) of \(identity.clusterName), "
                    + "and \(printable(file.config)) to node \(settings.node) of \(settings.cluster)"
            )
        }
        let members =
            state.configuration?.members
            ?? settings.addresses.values.sorted { $0.id < $1.id }
        let voters = members.filter { $0.kind == .voter }.map(\.id)
        let others = voters.filter { $0 != identity.serverID }
        let inquiry = try await Inquiry.ask(
            members.filter { $0.id != identity.serverID }, loaded, file.config, identity,
            state.position)
        let own = starts && voters.contains(identity.serverID) ? 1 : 0
        try Self.judge(inquiry, others: others, needed: voters.count / 2 + 1 - own, starts: starts)
        try confirm(settings.cluster, others.filter { !inquiry.alive.contains($0) }, state.position)
        let beginning = Beginning(
            machine: state.machine, former: state.configuration, term: state.currentTerm,
            lives: [identity.life] + identity.formerLives,
            newestTimeMilliseconds: state.newestTimeMilliseconds)
        let text: String = try beginning.write(for: settings, from: file)
        Terminal.report("Recovered as a cluster of one. \(text)")
    }

    /// Throws if the cluster can go on without a loss, or with a smaller one.
    ///
    /// - Parameters:
    ///   - others: The other members that vote.
    ///   - needed: How many of them are a majority, with this node's own vote if it has one.
    ///   - starts: Whether this node can start on its data.
    static func judge(
        _ inquiry: Inquiry.Result, others: [ServerID], needed: Int, starts: Bool = true
    ) throws(StartFailure) {
        if let refusal = inquiry.refusal {
            throw StartFailure(
                .usage,
                "another member lives, and does not accept this node: \(refusal). A recovery would begin a "
                    + "second cluster")
        }
        let alive = others.filter(inquiry.alive.contains)
        guard alive.count < needed, !inquiry.hearsLeader else {
            let answers =
                alive.isEmpty
                ? "" : "\(nodes(alive)) \(alive.count == 1 ? "answers" : "answer"). "
            throw StartFailure(
                .usage,
                starts
                    ? "\(answers)With this node that is a majority, so there is nothing to recover. Start this node "
                        + "normally (with the package: systemctl start latchd)"
                    : "\(answers)The others are a majority. Let this node join anew: \(Installation.waysToRejoin)"
            )
        }
        let mute = inquiry.alive.subtracting(inquiry.answered).sorted()
        guard mute.isEmpty else {
            throw StartFailure(
                .usage, "\(nodes(mute)) lives, but does not say what it knows. Try again")
        }
        // A spare may know more than the voters that are left.
        if let better = inquiry.knowingMore.min() {
            throw StartFailure(
                .usage,
                "node \(better.number) lives and knows more than this one. Recover that node instead"
            )
        }
    }

    private func confirm(
        _ cluster: String, _ lost: [ServerID], _ position: LogPosition
    ) throws {
        let names = Self.nodes(lost)
        let question = """
            \(names.prefix(1).uppercased() + names.dropFirst()) \(lost.count == 1 ? "does" : "do") not answer. If one \
            of them can come back, start it instead: nothing is lost then.
            This node has every entry up to \(grouped(position.index.rawValue)). You lose later entries that only the \
            lost nodes had. Keep the lost machines off: together they could go on as a second cluster.
            """
        guard !yes, !lost.isEmpty else { return }
        guard isatty(0) == 1 else {
            throw StartFailure(
                .usage, "\(question)\nThere is no terminal to ask on: --yes confirms")
        }
        FileHandle.standardError.write(
            Data("\(question) Type the cluster's name to go on: ".utf8))
        guard FileBytes.typedLine()?.trimmingCharacters(in: .whitespaces) == cluster else {
            Terminal.report("Nothing was done.")
            throw ExitCode.failure
        }
    }

    /// "node 1", or "nodes 1 and 3".
    static func nodes(_ servers: [ServerID]) -> String {
        let numbers = servers.map { String($0.number) }
        guard let last = numbers.last, numbers.count > 1 else {
            return "node \(numbers.first ?? "?")"
        }
        return "nodes \(numbers.dropLast().joined(separator: ", ")) and \(last)"
    }
}
