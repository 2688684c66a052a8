import LatchAPI

/// The Raft role of a node.
public enum NodeRole: String, Sendable, Hashable {
    /// The node follows a leader, or waits for one.
    case follower
    /// The node asks whether it could win an election.
    case preCandidate = "pre-candidate"
    /// The node stands for election.
    case candidate
    /// The node leads.
    case leader
    /// This version does not know the role.
    case unknown
}

/// The status of one node, as the node reports it.
public struct NodeStatus: Sendable, Hashable {
    /// The name of the cluster.
    public var cluster: String
    /// The node's server id.
    public var id: UInt32
    /// The version of the node's program.
    public var version: String
    /// The node's role in ``currentTerm``.
    public var role: NodeRole
    /// Whether the node knows a leader and answers calls.
    public var isReady: Bool
    /// The time since the node's process started.
    public var uptime: Duration
    /// The newest Raft term that the node knows.
    public var currentTerm: UInt64
    /// The leader of ``currentTerm``. Nil if the node knows none.
    public var leaderID: UInt32?
    /// The index of the last log entry that the node knows to be committed.
    public var commitIndex: UInt64
    /// The index of the last log entry that the node has applied.
    public var lastApplied: UInt64
    /// The index of the last entry in the node's log.
    public var lastLogIndex: UInt64
    /// The last index that the newest snapshot contains. 0 if there is no snapshot.
    public var snapshotIndex: UInt64
    /// The number of open sessions.
    public var sessions: UInt64
    /// The number of latches.
    public var latches: UInt64
    /// A checksum over the applied state. Nodes with equal ``lastApplied`` have equal checksums.
    public var stateDigest: UInt64
    /// All members, this node included, in ascending order of their ids.
    public var members: [MemberStatus]
    /// The certificate of the node. Nil if it has none.
    public var certificate: CertificateStatus?
    /// Whether the node also serves strangers.
    public var isInsecure = false
    /// The level of the cluster, as the node knows it. It rises at the end of an upgrade.
    public var level: UInt32 = 1
    /// The newest level that the node's program knows.
    public var knownLevel: UInt32 = 1
    /// The time since the node last took its settings from its configuration file.
    public var sinceConfiguration = Duration.zero
    /// The first mistake of the file, if the node refused it when it was last asked to read it. Nil
    /// if there was none.
    public var configurationProblem: String?
    /// The reasons why the node cannot do its part, as texts for the user. The keys are kinds, such
    /// as `disk`, `commit`, `state` and `clients`.
    public var problems: [String: String] = [:]
    /// The last index that is on the node's disk. Nil if its version does not report it.
    public var durableIndex: UInt64?
    /// The number of voters that the cluster wants. Nil if the node's version does not report it.
    public var size: Int?
    /// The servers whose number a newer member has. They keep their vote until it takes their
    /// place.
    public var replaced: [MemberStatus] = []
    /// Nil unless the client has asked in order to compare the nodes.
    var identity: NodeIdentity?
    /// The time of a disk sync. Nil if the node's version does not report it.
    package var sync: Duration?
    /// The shortest TTL of a client. Only a node with a slow disk reports it.
    var shortestTTL: Duration?
}

/// The certificate of a node, and those of its clients.
public struct CertificateStatus: Sendable, Hashable {
    /// The time until the node's certificate or an authority above it ends. Negative after that.
    public var timeLeft: Duration
    /// The number of the authority that has issued it.
    public var authority: UInt64
    /// Some of the node's clients that show the certificate of another authority, with their
    /// addresses.
    public var outdatedClients: [String]
    /// The reason why the newest files cannot be used, so that the older ones stay in use. Nil if
    /// they are in use.
    public var problem: String?
    /// A sentence for each certificate that is near its end or past it: the node's own, an
    /// authority, or a client's. Nodes that know only level 1 send none.
    public var warnings: [String] = []
    /// A digest of each authority that the node trusts. Nil if its version does not report them.
    package var trustedAuthorities: [UInt64]?
    /// Whether the node trusts both authorities of a rotation.
    package var trustsOldAuthority: Bool = false
}

/// The status of one member, as another node sees it.
public struct MemberStatus: Sendable, Hashable {
    /// How a leader sends entries to a follower.
    public enum Pace: String, Sendable, Hashable {
        /// The leader looks for the last entry that both logs have.
        case probe
        /// The leader sends new entries as they come.
        case replicate
        /// The leader sends a snapshot.
        case snapshot
        /// This version does not know the state.
        case unknown
    }

    /// The leader's record of one follower.
    public struct Replication: Sendable, Hashable {
        /// The highest index that is known to be on the follower's disk.
        public var matchIndex: UInt64
        /// The index of the next entry to send.
        public var nextIndex: UInt64
        /// How entries are sent.
        public var pace: Pace
        /// The time since the leader last heard the follower. Nil if it has not heard it in this
        /// term.
        public var sinceHeard: Duration?
    }

    /// The part of a member in majorities.
    public enum Standing: String, Sendable, Hashable {
        /// The member counts for every majority.
        case voter
        /// The member gets all data, and takes the next free place among the voters.
        case learner
        /// The member gets all data, and never votes.
        case observer
        /// This version does not know the standing.
        case unknown
    }

    /// The member's server id.
    public var id: UInt32
    /// The member's address for other members, as `host:port`.
    public var peerAddress: String
    /// The member's address for clients, as `host:port`. Empty if it is not known.
    public var clientAddress: String
    /// Whether the reporting node has a link to the member, or is the member itself.
    public var isLinked: Bool
    /// The leader's record of the member. Nil for the leader itself, and if the reporting node does
    /// not lead.
    public var replication: Replication?
    /// The part of the member in majorities.
    public var standing = Standing.voter
    /// Whether the member is to leave the cluster.
    public var isLeaving = false
}

extension NodeStatus {
    init(_ response: Latchd_V1_StatusResponse) {
        let node = response.node
        self.init(
            cluster: response.cluster, id: node.id, version: node.version,
            role: NodeRole(node.role), isReady: node.ready,
            uptime: .milliseconds(Int64(clamping: node.uptimeMs)), currentTerm: node.currentTerm,
            leaderID: node.leaderID == 0 ? nil : node.leaderID, commitIndex: node.commitIndex,
            lastApplied: node.lastApplied, lastLogIndex: node.lastLogIndex,
            snapshotIndex: node.snapshotIndex, sessions: node.sessions, latches: node.latches,
            stateDigest: node.stateDigest, members: response.members.map(MemberStatus.init),
            certificate: node.certificateSeconds == 0
                ? nil
                : CertificateStatus(
                    timeLeft: .seconds(node.certificateSeconds), authority: node.authority,
                    outdatedClients: node.outdatedClients,
                    problem: node.certificateProblem.isEmpty ? nil : node.certificateProblem,
                    warnings: node.certificateWarnings),
            isInsecure: node.insecure, level: node.level, knownLevel: node.knownLevel,
            sinceConfiguration: .milliseconds(Int64(clamping: node.configurationAgeMs)),
            configurationProblem: node.configurationProblem.isEmpty
                ? nil : node.configurationProblem)
        if !node.trustedAuthorities.isEmpty {
            certificate?.trustedAuthorities = node.trustedAuthorities
            certificate?.trustsOldAuthority = node.trustsOldAuthority
        }
        problems = node.problems
        durableIndex = node.hasDurableIndex ? node.durableIndex : nil
        sync = node.hasSyncMs ? .milliseconds(UInt32(clamping: node.syncMs)) : nil
        shortestTTL = node.shortestTtlMs == 0 ? nil : .milliseconds(node.shortestTtlMs)
        size = response.size == 0 ? nil : Int(response.size)
        replaced = response.replaced.map(MemberStatus.init)
    }
}

extension NodeRole {
    init(_ role: Latchd_V1_Role) {
        self =
            switch role {
            case .follower: .follower
            case .preCandidate: .preCandidate
            case .candidate: .candidate
            case .leader: .leader
            case .unspecified, .UNRECOGNIZED: .unknown
            }
    }
}

extension MemberStatus {
    init(_ member: Latchd_V1_MemberStatus) {
        self.init(
            id: member.id, peerAddress: member.peerAddress, clientAddress: member.clientAddress,
            isLinked: member.linked,
            replication: member.hasReplication ? Replication(member.replication) : nil,
            standing: Standing(member.role), isLeaving: member.leaving)
    }
}

extension MemberStatus.Standing {
    init(_ role: Latchd_V1_MemberRole) {
        self =
            switch role {
            case .voter: .voter
            case .learner: .learner
            case .observer: .observer
            case .unspecified, .UNRECOGNIZED: .unknown
            }
    }
}

extension MemberStatus.Replication {
    init(_ replication: Latchd_V1_Replication) {
        let pace: MemberStatus.Pace =
            switch replication.state {
            case .probe: .probe
            case .replicate: .replicate
            case .snapshot: .snapshot
            case .unspecified, .UNRECOGNIZED: .unknown
            }
        self.init(
            matchIndex: replication.matchIndex, nextIndex: replication.nextIndex, pace: pace,
            sinceHeard: replication.hasLastHeardMs
                ? .milliseconds(Int64(clamping: replication.lastHeardMs)) : nil)
    }
}
