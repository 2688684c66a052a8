package import LatchMachine
import PeerTransport
package import RaftCore
package import Sockets

/// The settings of a node, beyond those of its Raft server. Times are in milliseconds.
package struct NodeSettings: Sendable {
    package var server: ServerID
    /// The first members of the cluster.
    package var members: [Member]
    /// This node's own disk and addresses. The leader writes them into the log.
    package var introduction: Member
    /// The newest level that this node knows. Only tests change it: they play the next release.
    package var level = ClusterConfiguration.newestLevel
    /// The level that brought a command. Only tests change it, like `level`.
    package var levelOfCommand: @Sendable (CommandEnvelope) -> UInt8 = { $0.level }
    package var raft = RaftSettings()
    package var tuning = NodeTuning()
    /// The time for which an early command waits for missing request ids of its session (AQ3).
    package var gapTimeoutMilliseconds: UInt64 = 1_000
    /// The time for which a keep-alive in a crowd waits for others to share its entry: a
    /// twentieth of the session's remaining time, within these bounds. It ends with the crowd.
    package var renewalDelayMilliseconds: ClosedRange<UInt64> = 5...500
    /// The longest time for which an acquisition of a busy latch waits for the next release.
    package var releasePatienceMilliseconds: UInt64 = 5
    /// The largest number of observers of latches on this node.
    package var maximumObservers = 20_000
    /// The largest number of participants that follow their place on this node, and of watches of
    /// leases.
    package var maximumContenders = 50_000
    /// The largest number of watches of etcd's API on this node.
    package var maximumKeyWatches: Int = 100_000
    /// The effort of the large requests of etcd's API that may be under way, and likewise that of
    /// its watches. It takes some tens of milliseconds.
    package var keyEffortAtOnce: Int = 16_384
    /// The effort and the bytes of the large requests that may wait. More are refused.
    package var maximumWaitingKeyEffort: Int = 5_000_000
    package var maximumWaitingKeyBytes: Int = 64 << 20
    /// The longest time for which calls wait behind others before the node refuses new work.
    package var longestQueueMilliseconds: UInt64 = 500
    /// The node refuses a new lease while all leases together need so many renewals. Three nodes on
    /// two cores can serve that beside other work.
    package var maximumRenewalsPerSecond = 30_000
    package var thresholds: Thresholds = Thresholds()
    /// The time after which an undecided call fails, either not started or with an unknown outcome.
    package var requestTimeoutMilliseconds: UInt64 = Self.usualRequestTimeoutMilliseconds
    static let usualRequestTimeoutMilliseconds: UInt64 = 5_000
    /// The largest number of entries applied in one turn. Time limits them as well.
    package var maximumEntriesPerTurn = 4_096
    /// Members compare the digests of their states at multiples of this index (I8).
    package var digestEveryEntries: UInt64 = 1_024
    /// The limits of the replicated state. They are the same on every member.
    package var limits = Limits.standard
    /// Whether to serve callers without a right, and to report them. Only changes of the rules need
    /// their right all the same.
    package var servesStrangers = false
    /// The time for which the only voter listens for rivals before its first election.
    package var lookoutMilliseconds: UInt64 = 0
    /// The wall clock, in milliseconds since 1970. Entries carry it for people to read; it decides
    /// nothing.
    package var wallClock: @Sendable () -> UInt64 = WallClock.now

    package init(server: ServerID, members: [Member]) {
        self.server = server
        self.members = members
        introduction = Member(id: server)
    }
}

/// The sizes from which on a node works in another way. Only the simulator changes them, because
/// its small clusters would never reach them.
package struct Thresholds: Sendable {
    /// The largest number of calls in one turn. The rest goes in the next turn, so that many calls
    /// never delay a heartbeat.
    package var callsPerTurn: Int = 4_096
    /// The number of watchers of each kind that get their news in one turn.
    package var newsPerTurn: Int = 1_024
    /// The views for observers that may be on their way to the clients' loop, and likewise the rows
    /// of lists and the answers of a flood.
    package var deliveriesUnderWay: Int = 2_048
    /// The largest number of command bytes in one frame to the leader, well under a frame's limit.
    package var bytesPerFrame: Int = 512 << 10
    /// The number of calls in flight at which only urgent ones follow. A renewal cannot pass an
    /// entry in the log, so this bounds its wait there.
    package var callsInFlight: Int = 1_024
    /// The same for the bytes of their commands.
    package var bytesInFlight: Int = 8 << 20
    /// The bytes up to which a request needs no place in the ``RequestRoom``. The calls for one
    /// latch need less, even with the longest names.
    package var smallRequestBytes: Int = 4 << 10
    /// The bytes of the unanswered larger requests, and likewise those of the keep-alives.
    package var pendingBytes: Int = 128 << 20
    /// The bytes of committed entries that wait for the machine, at which a node takes no more.
    package var unappliedBytes: Int = 64 << 20
    /// The number of stale places beyond which the table of calls deletes them.
    package var stalePlaces: Int = 64
    /// The largest number of keep-alives in one entry. Fewer than the calls that a connection may
    /// have open, so that a client with many sessions on one connection goes on.
    package var renewalsPerEntry: Int = 512
    /// The number of sessions a second that may each have their own entries; a fifth if steady.
    package var fewRenewals: Int = 16
    /// The number of acquisitions up to which each renewal of a lease looks at their rights.
    package var smallLease: Int = 64
    /// The number of a lease's acquisitions, or of watches, whose rights are checked at once.
    package var rightsPerPortion: Int = LatchMachine.looksPerPortion
    /// The number of jumps over other names that a list makes in one turn.
    package var jumpsPerTurn: Int = NameSearch.jumpsPerPortion
    /// The effort above which another thread does a request of etcd's API, on a copy.
    package var keyEffortOnLoop: Int = 8_192
    /// The effort up to which a request of etcd's API is not large. The requests of a lock that has
    /// its prefix to itself need less than half of it, whatever the length of the queue.
    package var smallKeyEffort: Int = 64
    /// The number of watches that each event reaches even without room.
    package var fewWatches: Int = 16
    /// The number of past events up to which a new watch may pass those that are behind.
    package var shortPast: Int = 1_024
    /// The largest number of names in one answer. They take some milliseconds of a turn.
    package var namesOfRead: Int = 50_000
    /// The size from which on a snapshot waits for a log of a comparable size.
    package var largeSnapshotBytes: Int = 1 << 20
    /// The wait for a commit after which a leader promises the renewals in its log.
    package var lateCommitMilliseconds: UInt64 = 100
    /// The time for one sync above which a disk is slow.
    package var slowSyncMilliseconds: UInt64 = 250
    /// The wait after which a disk or a commit is stuck, unless an election may take longer.
    package var stuckMilliseconds: UInt64 = 2_000
    /// The wait for the disk after which a leader hands over. The write of a large snapshot takes
    /// less.
    package var handOverMilliseconds: UInt64 = 5_000

    package init() {}
}

/// The settings that may change while the node runs. Times are in milliseconds.
package struct NodeTuning: Sendable {
    /// The addresses of nodes in the configuration file, by number. They may be old.
    package var addresses: [UInt16: Member] = [:]
    /// The log time after an election in which no session expires, so that clients can find the
    /// leader.
    package var graceMilliseconds: UInt64 = 2_000
    /// The largest number of unanswered calls. More are refused as overloaded.
    package var maximumPendingCalls = 50_000
    /// The largest number of Events streams on this node.
    package var maximumSubscribers = 50_000
    /// The number of applied entries after which a snapshot is due, and likewise their bytes.
    package var snapshotEveryEntries: UInt64 = 20_000
    package var snapshotEveryBytes: Int = 20 << 20
    /// Whether each change of a holder and each deletion gets a log line.
    package var logsHolders: Bool = false
}

extension Member {
    /// A voter with the addresses that the configuration names.
    ///
    /// - Parameters:
    ///   - peer: The address for the other members.
    ///   - client: The address for clients.
    package init(id: ServerID, peer: Endpoint, client: Endpoint) {
        self.init(id: id, peer: "\(peer)", client: "\(client)")
    }
}
