import GRPCEdge
import LatchMachine
import LatchMeters
import LatchNode
import RaftCore
import Sockets

/// One node as `/api/node` shows it. `Docs/Reference/Routes.md` describes the fields.
struct NodePicture: Codable, Sendable {
    struct Check: Codable, Sendable {
        var name: String
        var passes: Bool
        var reason: String
    }

    struct Peer: Codable, Sendable {
        var id: UInt16
        var connected: Bool
        /// Only set by the leader.
        var lagEntries: UInt64?
        var lastHeardMs: UInt64?
    }

    var id: UInt16
    var cluster: String
    var version: String
    /// Milliseconds since 1970.
    var time: UInt64
    var healthy: Bool
    var checks: [Check]
    /// The texts of the node's problems, by kind. Nil if the node did not answer, or is older.
    var problems: [String: String]?
    /// A sentence for each certificate near its end. Nil if the node has none, or is older.
    var certificateWarnings: [String]?
    /// A sorted id for each CA that the node trusts. Nil if the node has none, or is older.
    var trustedCAs: [String]?
    /// Nil if the node did not answer.
    var role: String?
    var term: UInt64?
    var leader: UInt16?
    var commitIndex: UInt64?
    var appliedIndex: UInt64?
    var lastLogIndex: UInt64?
    var snapshotIndex: UInt64?
    var snapshotBytes: UInt64?
    var leaderChanges: UInt64?
    var latches: Int?
    var sessions: Int?
    var eventStreams: Int?
    var pendingCalls: Int?
    var connections: Int?
    var uptimeMs: UInt64?
    /// The time of all disk writes since the start, in milliseconds. Nil before the first write.
    var diskMedianMs: Double?
    var diskP99Ms: Double?
    var diskWaitMs: UInt64?
    /// How old the node's data may be. Nil if the node was never up to date.
    var ageMs: UInt64?
    var cpuSeconds: Double?
    var residentBytes: UInt64?
    var digest: String?
    var peers: [Peer] = []

    init(_ reading: Reading, _ health: Health, _ settings: SiteSettings, _ node: NodeSettings) {
        id = node.server.number
        cluster = settings.cluster
        version = settings.version
        time = reading.wallMilliseconds
        healthy = health.passes
        checks = health.checks.map {
            Check(name: $0.name.rawValue, passes: $0.passes, reason: $0.reason)
        }
        certificateWarnings = settings.credentials?.current.nearEnds.map(\.warning)
        let authorities: [UInt64]? = settings.credentials?.current.trustedAuthorities
        trustedCAs = authorities?.sorted().map { String($0, radix: 16) }
        connections = reading.edge?.connections
        cpuSeconds = reading.process.cpuSeconds
        residentBytes = reading.process.residentBytes
        if let read = reading.node { take(read, node) }
    }

    private mutating func take(_ read: NodeReading, _ node: NodeSettings) {
        let (status, raft) = (read.status, read.status.raft)
        problems = status.problems.reduce(into: [:]) { $0[$1.kind.rawValue] = $1.text }
        role = raft.role.description
        term = raft.currentTerm.rawValue
        leader = raft.leader?.number
        commitIndex = raft.commitIndex.rawValue
        appliedIndex = status.lastApplied
        lastLogIndex = raft.lastLogIndex.rawValue
        snapshotIndex = raft.snapshotIndex.rawValue
        snapshotBytes = read.meters.snapshotBytes
        leaderChanges = read.meters.leaderChanges
        latches = status.primitives
        sessions = status.sessions
        eventStreams = status.subscribers
        pendingCalls = status.pendingCalls
        uptimeMs = status.uptimeMilliseconds
        diskMedianMs = read.meters.persists.quantile(0.5).map { Double($0) / 1e6 }
        diskP99Ms = read.meters.persists.quantile(0.99).map { Double($0) / 1e6 }
        diskWaitMs = read.diskWaitMilliseconds
        ageMs = read.ageMilliseconds
        digest = String(status.digest, radix: 16)
        for member in status.members where member.id != node.server {
            var peer = Peer(
                id: member.id.number, connected: status.connectedPeers.contains(member.id))
            if let follower = raft.followers.first(where: { $0.id == member.id }) {
                let (last, match) = (raft.lastLogIndex.rawValue, follower.matchIndex.rawValue)
                peer.lagEntries = last >= match ? last - match : 0
                peer.lastHeardMs = status.moment.milliseconds(since: follower.lastHeard)
            }
            peers.append(peer)
        }
    }
}
