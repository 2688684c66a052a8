import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl upgrade`.
struct Upgrade: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows how far an upgrade is, and finishes it.",
        discussion: """
            Install the new release on one node after the other. It may know a new cluster version, which says what \
            the log may contain. The cluster stays at its version, so each node can still go back to the release \
            before. --finish raises the cluster version, if every node is up and knows it. Then there is no way back \
            but a backup.

            Examples:
              latchctl upgrade
              latchctl upgrade --finish

            Exit status: 0 done, 1 the cluster refused or did not answer.
            """)

    @Flag(help: "Raise the cluster version. No node can go back afterwards.")
    var finish = false

    @OptionGroup var cluster: ClusterOptions

    @OptionGroup var output: OutputOptions

    func run() async throws {
        let options: ClusterOptions = finish ? cluster : await cluster.orInstalledNode()
        try await options.withCluster { cluster in
            var status = options.relevant(try await cluster.status())
            try status.requireAnswer()
            if finish, let newest = status.newestLevel, newest > status.level {
                try await cluster.raise(toLevel: newest)
                status = options.relevant(try await cluster.status())
            }
            output.show(upgradeText(status), status.upgradeJSON)
            if !output.json, let note = status.releaseNote(beside: latchctlVersion) {
                Console.complain(note)
            }
        }
    }
}

extension ClusterStatus {
    /// The level of the cluster.
    fileprivate var level: UInt32 { nodes.compactMap(\.status?.level).max() ?? 0 }
    /// The newest level that any node knows. Nil if no node answered.
    fileprivate var newestLevel: UInt32? { nodes.compactMap(\.status?.knownLevel).max() }

    fileprivate var upgradeJSON: JSONObject {
        [
            "level": level, "newest_level": newestLevel,
            "nodes": nodes.map { node -> JSONObject in
                [
                    "id": node.id, "version": node.status?.version,
                    "known_level": node.status?.knownLevel,
                ]
            },
        ]
    }

    /// The text that says what is left to do in an upgrade. Nil if nothing is left.
    var upgradeNote: String? {
        // A new cluster gets its version at its first election.
        guard let newest = newestLevel, !isNew else { return nil }
        // A node that does not answer may know anything.
        let late = nodes.filter { ($0.status?.knownLevel ?? level) < newest }
        guard late.isEmpty else {
            let (old, silent) = (late.filter { $0.status != nil }, late.filter { $0.status == nil })
            let reasons: [String?] = [
                names(old).map { "cluster version \(newest) is not known on node \($0)" },
                names(silent).map { "there is no answer from node \($0)" },
            ]
            let reason = reasons.compactMap(\.self).joined(separator: ", and ")
            return "An upgrade is not complete: \(reason). The cluster is at version \(level)."
        }
        guard newest > level else { return nil }
        return
            "All nodes know cluster version \(newest), and the cluster is at version \(level). Each node can go "
            + "back to the release before, until you say: latchctl upgrade --finish"
    }

    /// Names the nodes that may lack a release, although no cluster version is due.
    func releaseNote(beside own: String) -> String? {
        guard upgradeNote == nil else { return nil }
        let others: [Node] = nodes.filter { ($0.status?.version ?? own) != own }
        return names(others).map {
            "This latchctl is \(own), unlike node \($0). A node runs a new release only after its restart."
        }
    }

    /// The last sentence if no cluster version is due.
    fileprivate var conclusion: String {
        let silent: [Node] = nodes.filter {
            $0.id != nil && $0.status == nil && links(to: $0).isEmpty
        }
        return names(silent).map { "The release of node \($0) is unknown." }
            ?? "Nothing is left to do."
    }

    private func names(_ nodes: [Node]) -> String? {
        nodes.isEmpty ? nil : nodes.map { $0.id.map(String.init) ?? "?" }.joined(separator: ", ")
    }
}

/// Returns the versions of all nodes as text for the user.
func upgradeText(_ status: ClusterStatus) -> String {
    var table = Table([("NODE", .right), ("VERSION", .left), ("KNOWS", .left)])
    for node in status.nodes {
        table.add([
            node.id.map(String.init) ?? "?", node.status.map { printable($0.version) } ?? "-",
            node.status.map { "cluster version \($0.knownLevel)" } ?? node.failure ?? "no answer",
        ])
    }
    let rest =
        status.isNew
        ? "The cluster is new, and gets its version at its first election."
        : status.upgradeNote ?? "The cluster is at version \(status.level). \(status.conclusion)"
    return table.rendered() + "\n\n" + rest
}
