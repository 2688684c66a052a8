/// The settings of a server. Times are in milliseconds, sizes in bytes.
package struct RaftSettings: Sendable, Equatable {
    /// The range of the random election timeout: a follower campaigns after such a silence (§5.2).
    package var electionTimeoutMilliseconds: ClosedRange<UInt64> = 300...600
    package var heartbeatIntervalMilliseconds: UInt64 = 50
    /// The delay of a campaign after evidence that the leader's process is gone. It is multiplied
    /// by the server's rank among the members. A random part is added.
    package var unreachableLeaderDelayMilliseconds: UInt64 = 8
    /// The silence after which a server gives way to its successor with the same number.
    package var silenceBeforeSuccessionMilliseconds: UInt64 = 10_000
    /// The largest number of entries in one AppendEntries.
    package var maximumEntriesPerAppend = 2_048
    /// The largest number of payload bytes in one AppendEntries. A single entry may exceed it.
    /// Nothing else is heard while it travels, so a thin link must carry it within a timeout.
    package var maximumBytesPerAppend = 32 << 10
    /// The limit for unacknowledged payload bytes on the way to one follower. The leader then
    /// pauses.
    package var maximumInFlightBytes = 8 << 20
    /// The limit for unacknowledged AppendEntries with entries on the way to one follower.
    package var maximumInFlightAppends = 64
    /// The limit for payload bytes that are uncommitted, or not yet on the leader's own disk. The
    /// leader refuses more as overloaded. One proposal may exceed the limit alone.
    package var maximumUncommittedBytes = 64 << 20
    package var snapshotChunkBytes = 256 << 10
    /// The number of entries kept before the snapshot's index, for followers that are a little
    /// behind.
    package var entriesKeptBehindSnapshot = 10_000
    /// The limit for the payload bytes of those entries.
    package var bytesKeptBehindSnapshot: Int = 10 << 20
    /// The largest number of waiting reads. A leader that reaches it is cut off.
    package var maximumWaitingReads: Int = 100_000
    /// The number of waiting batches from which on a message gets no batch of its own.
    package var maximumQueuedBatches: Int = 1_000

    package init() {}
}
