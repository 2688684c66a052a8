import LatchCoding

/// One event for a server. Nothing else changes it, so an array of inputs with their times is the
/// whole story of a server.
package enum Input: Sendable, Equatable {
    /// A message from another server. The server ignores an invalid one and records a ``Decision``.
    case received(Message)
    /// `deadline` has passed. An earlier wake-up does no harm.
    case timerFired
    /// This ``Persist`` and all earlier ones are durable.
    case persisted(PersistID)
    /// Commands for the log, in this order.
    case propose([Proposal])
    /// A batch of linearizable reads. One quorum round confirms all of them.
    case read(ReadID)
    /// The leader's host wants to answer commands up to this one before their commit. It may do so
    /// once a later read of this term is granted. See ``Raft/lacksPromisedCommand``.
    case promise(through: LogIndex)
    case snapshotTaken(MachineImage)
    /// A request to change the members. The host has asked ``Raft/objection(to:)`` before.
    case reconfigure(ClusterConfiguration)
    /// A request to hand leadership to this server, or to the most up-to-date one if nil (thesis
    /// §3.10).
    case transferLeadership(to: ServerID?)
    /// The link to this server closed and a reconnect was refused, so its process is gone. This
    /// evidence makes an election start earlier. Safety never depends on it.
    case peerUnreachable(ServerID)
    /// The link to this server works (again), so the leader sends at once.
    case peerReachable(ServerID)
    /// Whether this server's host wants to know of each commit at once; true until the first such
    /// input. A follower tells its leader, which then announces each commit at once. Otherwise a
    /// commit comes with the next entries or heartbeat.
    case awaitsCommit(Bool)
    /// A caller waits at this follower, which has forwarded its command. The follower's next
    /// answer says so too, but that waits for its disk.
    case followerAwaitsCommit(ServerID)
}

/// The encoded state of the host's machine after `position`, an entry that it has applied.
package struct MachineImage: Sendable, Equatable {
    package let position: LogPosition
    package let data: [UInt8]
    let checksum: UInt32

    /// Takes time in proportion to the bytes, so a host calls it in the background.
    package init(after position: LogPosition, data: [UInt8]) {
        self.position = position
        self.data = data
        checksum = CRC32C.checksum(data)
    }
}

/// One command for the log.
package struct Proposal: Sendable, Equatable {
    package let id: ProposalID
    package let payload: [UInt8]
    package init(id: ProposalID, payload: [UInt8]) {
        self.id = id
        self.payload = payload
    }
}
