package import PeerTransport
package import RaftCore

/// A small status of the node, for status pages, health checks and metrics.
package struct NodeStatus: Sendable {
    package var raft: Status
    package var sessions: Int
    package var leases: Int
    /// The acquisitions of all leases. `sessions` includes them.
    package var acquisitions = 0
    package var renewalsPerSecond = 0
    /// The holders of all latches.
    package var holders = 0
    package var primitives: Int
    package var subscribers: Int
    package var pendingCalls: Int
    package var lastApplied: UInt64
    package var logTimeMilliseconds: UInt64
    package var digest: UInt64
    /// Milliseconds since the node started.
    package var uptimeMilliseconds: UInt64
    /// Peers with a working link from this node.
    package var connectedPeers: [ServerID]
    package var readiness: Readiness
    /// The moment of this status, on the same clock as `lastHeard` in `raft.followers`.
    package var moment: Instant
    /// The members in force, ascending by number, with the newest addresses that this node knows.
    /// If a server has a successor, only the successor is in the list.
    package var members: [Member]
    package var tuning: NodeTuning
    package var file: FileStatus
    package var problems: [NodeProblem] = []
    package var rivalry: Rivalry = Rivalry()
    /// The keys of etcd's API, and their watches on this node.
    package var keys: Int = 0
    package var keyWatches: Int = 0
    /// The bytes of the snapshot, and of the commands in the log.
    package var storedBytes: Int = 0
    /// Whether the committed members give this node a vote.
    package var hasCommittedVote: Bool = true
    /// False if a restart would not find the data.
    package var hasFiles: Bool = true
    package var syncMilliseconds: UInt64 = 0
    /// The shortest TTL of a client. Only a node with a slow disk tells it, on request.
    package var shortestTTLMilliseconds: UInt64?
    /// This process, and those at the ends of its links. Only the answer to a request has them.
    package var sightings: [ProcessSighting] = []

    /// The readiness that operators see. A node without its files still serves its clients.
    package var isSound: Bool { readiness == .ready && hasFiles }

    /// The servers that have a successor. They keep their vote until it takes their place.
    package var replaced: [Member] {
        raft.configuration.members.filter { old in members.contains { $0.succeeds(old) } }
    }

    /// Whether this node is to get a vote. It serves clients, but another node must not stop yet.
    package var awaitsVote: Bool {
        guard !hasCommittedVote else { return false }
        let all: [Member] = raft.configuration.members
        guard let own = raft.configuration[raft.id] else {
            return raft.id.admittedAt > raft.commitIndex
        }
        // After a restart, only a leader can tell a voter what is committed.
        if own.kind == .voter { return raft.leader != nil }
        guard own.kind == .learner, own.departure == .stays else { return false }
        if all.contains(where: { $0.kind == .voter && own.succeeds($0) }) { return true }
        let voters: Int = all.count { $0.kind == .voter && $0.departure == .stays }
        // Three voters do not grow while one of them is down.
        let linked: Int = all.count { $0.kind == .voter && connectedPeers.contains($0.id) }
        if voters >= 3, voters % 2 == 1, linked <= (voters + 1) / 2 { return false }
        let learners: Int = all.count {
            $0.kind == .learner && $0.departure == .stays
                && ($0.id == own.id || connectedPeers.contains($0.id))
        }
        let missing: Int = min((voters + 1) | 1, raft.configuration.wantedVoters) - voters
        return missing > 0 && learners >= missing
    }
}

/// The result of the node's last look at its configuration file.
package struct FileStatus: Sendable {
    /// The moment at which the node last took its settings from the file.
    package var readAt: Instant
    /// Why the node did not take them when it was last asked to. Empty if it did.
    package var refusal = ""
}
