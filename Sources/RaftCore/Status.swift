/// The state of a server for hosts and operators. It is small on purpose: if the host kept a copy
/// of ``Raft``, the next step would have to copy the log.
package struct Status: Sendable, Equatable {
    package var id: ServerID
    /// The members in force, committed or not.
    package var configuration: ClusterConfiguration
    package var role: Role
    package var currentTerm: Term
    package var votedFor: ServerID?
    /// The leader of `currentTerm`, if known.
    package var leader: ServerID?
    package var commitIndex: LogIndex
    package var lastLogIndex: LogIndex
    /// The index of the first entry that is still in the log.
    package var firstLogIndex: LogIndex
    /// The last entry that is known to be on this server's disk.
    package var durableIndex: LogIndex
    package var snapshotIndex: LogIndex
    /// Whether this server is a leader with a commit in its own term. Only then it answers reads
    /// (thesis §6.4).
    package var isReadyToServe: Bool
    package var transferTarget: ServerID?
    /// Every other member, ascending. Empty unless this server leads.
    package var followers: [FollowerStatus]
}

/// The leader's knowledge about one follower.
package struct FollowerStatus: Sendable, Equatable {
    package enum Mode: Sendable, Equatable {
        /// The leader looks for the last entry that matches, one message at a time.
        case probe
        /// The leader sends entries without waiting for answers.
        case replicate
        /// The leader sends the snapshot, because the log no longer holds the next entry.
        case snapshot
    }
    package var id: ServerID
    package var matchIndex: LogIndex
    package var nextIndex: LogIndex
    package var mode: Mode
    /// The moment of the follower's last message in this term.
    package var lastHeard: Instant
    /// Whether the link closed and a reconnect was refused.
    package var isUnreachable: Bool
}

extension Raft {
    package var status: Status {
        Status(
            id: id, configuration: configuration, role: role, currentTerm: currentTerm,
            votedFor: votedFor, leader: leader,
            commitIndex: commitIndex, lastLogIndex: log.lastIndex,
            firstLogIndex: log.firstIndex, durableIndex: persistence.durableIndex,
            snapshotIndex: log.snapshotIndex, isReadyToServe: isReadyToServe,
            transferTarget: leadership.transfer?.target,
            followers: followers.map { follower in
                FollowerStatus(
                    id: follower.id, matchIndex: follower.matchIndex, nextIndex: follower.nextIndex,
                    mode: follower.mode, lastHeard: follower.lastHeard,
                    isUnreachable: election.unreachable.contains(follower.id))
            })
    }

    /// Whether a follower that this leader can reach receives a snapshot, or the entries that
    /// came meanwhile. A new snapshot would delete them.
    package var isSendingSnapshot: Bool {
        followers.contains { $0.lagsAfterSnapshot && !election.unreachable.contains($0.id) }
    }

    /// The last index up to which the durable log of `server` equals this leader's. Zero if this
    /// server does not lead.
    package func matchIndex(of server: ServerID) -> LogIndex {
        position(of: server).map { followers[$0].matchIndex } ?? .zero
    }
}
