import Logging
import PeerTransport
import RaftCore
import Sockets

/// The nodes of other clusters with this cluster's name, and what this node does about them.
package struct Rivalry: Sendable, Equatable {
    var rivals: [Rival] = []
    /// Whether this node serves no client, because the rivals may grant the same latches.
    package var standsBack: Bool = false

    package init() {}

    /// Only a cluster with one voter stands back. A restore, a recovery and a repeated bootstrap
    /// make such a cluster, and no stray node can stop a majority of several.
    ///
    /// It stands back for a cluster of at least its own size. One node alone counts only if the
    /// file names it, and if it is not left from before a restore.
    ///
    /// - Parameter listed: The numbers of the nodes in the configuration file.
    init(_ rivals: [Rival], of configuration: ClusterConfiguration, listed: Set<UInt16>) {
        self.rivals = rivals
        let clusters = Dictionary(grouping: rivals.filter { $0.life != nil }, by: \.life).values
        standsBack =
            configuration.voters.count == 1
            && clusters.contains { nodes in
                nodes.count >= configuration.members.count
                    && (nodes.count > 1 || listed.contains(nodes[0].number) && !nodes[0].isFormer)
            }
    }

    /// The rivals, each as in "node 2 at 10.0.0.2:7400".
    package var names: [String] { rivals.map(\.description) }

    /// The problem, as a text for the user.
    package var reason: String {
        (standsBack ? "this node serves no client while " : "")
            + "another cluster of its name runs: \(names.joined(separator: ", "))"
    }
}

/// The state of a node's look-out for rivals.
struct RivalWatch {
    /// The rivals as the transport last told them.
    var met: [Rival] = []
    var rivalry: Rivalry = Rivalry()
    var visited: [PeerTransport.Peer] = []
    var reminder: Reminder = Reminder()
    /// The earliest moment for the first election. Nil if the node need not wait any more.
    var lookoutEnd: Instant?
}

extension LatchNode {
    /// Delays the first election of the only voter, which would serve clients before it hears a
    /// rival. A node that has led before, and whose file names no other node, does not wait.
    func beginLookout() {
        let isNew: Bool = raft.log.lastIndex == raft.log.snapshotIndex
        guard settings.lookoutMilliseconds > 0, raft.configuration.voters == [settings.server],
            isNew || tuning.addresses.count > 1
        else { return }
        peers.rivalWatch.lookoutEnd = now.advanced(byMilliseconds: settings.lookoutMilliseconds)
    }

    /// Judges the rivals, and visits the nodes that may be some. Call it when the rivals, the
    /// members or the file have changed.
    func watchRivals() {
        let configuration = raft.configuration
        let before = peers.rivalWatch.rivalry
        let rivalry = Rivalry(
            peers.rivalWatch.met, of: configuration, listed: Set(tuning.addresses.keys))
        peers.rivalWatch.rivalry = rivalry
        if rivalry.rivals.isEmpty {
            if !before.rivals.isEmpty { logger.notice("over: \(Self.rivalMessage)") }
        } else if rivalry.standsBack != before.standsBack
            || rivalry.rivals.map(\.number) != before.rivals.map(\.number)
        {
            warnOfRivals()
        }
        // A file may name nodes that were removed long ago, so a larger cluster only returns
        // visits.
        let isAlone = configuration.voters.count == 1 && configuration[settings.server] != nil
        let members = Set(configuration.members.map(\.id.number) + [settings.server.number])
        let visited = tuning.addresses.sorted { $0.key < $1.key }.compactMap {
            number, node -> PeerTransport.Peer? in
            let isSuspect =
                isAlone || rivalry.rivals.contains { $0.number == number && $0.life != nil }
            guard isSuspect, !members.contains(number) else { return nil }
            return Endpoint(node.peer).map { PeerTransport.Peer(id: node.id, endpoint: $0) }
        }
        if visited != peers.rivalWatch.visited { transport.visit(visited) }
        peers.rivalWatch.visited = visited
    }

    /// Ends the look-out in its time, and repeats the warning at longer and longer intervals.
    func remindOfRivals(at now: Instant) {
        // Calls wait for the election, and would be served after it.
        if let end = peers.rivalWatch.lookoutEnd, now >= end, !peers.rivalWatch.rivalry.standsBack {
            peers.rivalWatch.lookoutEnd = nil
        }
        let isThere = !peers.rivalWatch.rivalry.rivals.isEmpty
        if case .lasts = peers.rivalWatch.reminder.look(isThere: isThere, at: now.milliseconds) {
            warnOfRivals()
        }
    }

    private static let rivalMessage: String = "another cluster has the same name"

    private func warnOfRivals() {
        let rivalry = peers.rivalWatch.rivalry
        logger.warning(
            "\(Self.rivalMessage)",
            metadata: [
                "nodes": "\(rivalry.names.joined(separator: ", "))",
                "clients": "\(rivalry.standsBack ? "refused" : "served")",
                "check": """
                these nodes do not share this node's log. Keep one cluster, stop the nodes of the others, and let \
                them join it: \(Installation.waysToRejoin)
                """,
            ])
    }
}
