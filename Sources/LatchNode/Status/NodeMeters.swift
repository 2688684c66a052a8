import LatchMachine
package import LatchMeters
import PeerTransport
package import RaftCore
import Sockets

/// The counters of a node since its start. The node's loop updates them, and readers get a copy
/// (``LatchNode/read()``). Only the watch of the disk decides by them.
package struct NodeMeters: Sendable {
    /// Changes from one leader to another, as seen by this node.
    package var leaderChanges: UInt64 = 0
    /// Elections that this node started, without pre-votes.
    package var electionsStarted: UInt64 = 0
    /// Elections that this node won.
    package var electionsWon: UInt64 = 0
    /// Times this node stopped leading because it heard no majority.
    package var quorumLosses: UInt64 = 0
    /// Commands that this node appended as leader.
    package var proposals: UInt64 = 0
    /// Commands that this node refused as leader.
    package var proposalsRefused: UInt64 = 0
    /// Entries applied to the latch machine.
    package var applied: UInt64 = 0
    /// Keep-alives in applied entries.
    package var renewals: UInt64 = 0
    /// Sessions that ended because no keep-alive came in time.
    package var expiries: UInt64 = 0
    /// Sessions opened. Here and in the counters beside it, an acquisition is a session.
    package var sessionsOpened: UInt64 = 0
    /// Sessions that ended for any reason.
    package var sessionsEnded: UInt64 = 0
    /// Acquisitions that were skipped for their minimum interval.
    package var skips: UInt64 = 0
    /// The time until a step for the disk is durable (queue, write and fsync), in nanoseconds.
    package var persists = Histogram(bounds: Histogram.nanosecondBounds)
    /// The number of log entries in one step for the disk. Steps without entries do not count.
    package var persistedEntries = Histogram(bounds: Histogram.sizeBounds)
    /// The duration of the loop's turns, in nanoseconds.
    package var turns = Histogram(bounds: Histogram.nanosecondBounds)
    /// Snapshots that this node took itself.
    package var snapshotsTaken: UInt64 = 0
    /// Snapshots that this node received from a leader.
    package var snapshotsInstalled: UInt64 = 0
    /// The size of the newest snapshot in bytes; 0 before the first of this process.
    package var snapshotBytes: UInt64 = 0
    /// The time to encode a snapshot, in nanoseconds.
    package var snapshots = Histogram(bounds: Histogram.nanosecondBounds)
    /// Requests refused for lack of a right, for each right in its order.
    package var refusals = [UInt64](repeating: 0, count: Right.allCases.count)
    /// Links to peers that were lost.
    package var linksLost: UInt64 = 0
    /// The time of the newest stored backup, in milliseconds since 1970; 0 before the first.
    package var backupMilliseconds: UInt64 = 0

    /// The newest events, oldest first.
    package var events: [TimedEvent] = []
    var eventsSeen: UInt64 = 0

    /// The steps that the disk has not confirmed, oldest first. Their start is in nanoseconds on
    /// the loop's clock.
    var persistsUnderWay: [(id: PersistID, began: UInt64)] = []
    /// The end of the disk's last sync, and the durations of its last two, in nanoseconds.
    var syncs: (ended: UInt64, older: UInt64, newer: UInt64) = (0, 0, 0)
    var snapshotBegan: UInt64 = 0
    var lastLeader: ServerID?
    /// Decides when to warn that there is no leader.
    var leaderless = Reminder()

    package init() {}
}

/// A node's numbers at one moment.
package struct NodeReading: Sendable {
    package var status: NodeStatus
    package var meters: NodeMeters
    /// How long the oldest step has waited for the disk, in milliseconds; 0 if none waits.
    package var diskWaitMilliseconds: UInt64
    /// How long entries have waited without any commit, in milliseconds; 0 if none waits.
    package var commitWaitMilliseconds: UInt64
    /// The longest time for which they may wait, in milliseconds.
    package var longestWaitMilliseconds: UInt64
    /// The age of the applied state, in milliseconds: 0 on a leader that serves, nil on a node that
    /// was never up to date.
    package var ageMilliseconds: UInt64?
    /// The moment of the reading in nanoseconds, on the same clock as the events.
    package var nanoseconds: UInt64
}

extension NodeMeters {
    /// The start of the sync that is under way, in nanoseconds. It has waited for the one before.
    var syncBegan: UInt64? { persistsUnderWay.first.map { max($0.began, syncs.ended) } }

    /// The shorter of the last two syncs. So a lasting slowness counts, and one stall does not.
    var syncMilliseconds: UInt64 { min(syncs.older, syncs.newer) / 1_000_000 }

    mutating func persistBegan(_ persist: Persist, at nanoseconds: UInt64) {
        persistsUnderWay.append((persist.id, nanoseconds))
        if !persist.append.isEmpty { persistedEntries.record(UInt64(persist.append.count)) }
    }

    mutating func persistEnded(_ id: PersistID, at nanoseconds: UInt64) {
        if let began = syncBegan {
            syncs = (nanoseconds, syncs.newer, nanoseconds - min(nanoseconds, began))
        }
        var count = 0
        while count < persistsUnderWay.count, persistsUnderWay[count].id <= id {
            persists.record(nanoseconds &- persistsUnderWay[count].began)
            count += 1
        }
        persistsUnderWay.removeFirst(count)
    }

    mutating func snapshotEnded(bytes: Int, at nanoseconds: UInt64) {
        snapshotsTaken += 1
        snapshotBytes = UInt64(bytes)
        snapshots.record(nanoseconds &- snapshotBegan)
    }

    mutating func count(_ decision: Decision) {
        switch decision {
        case .startedElection: electionsStarted += 1
        case .becameLeader: electionsWon += 1
        case .steppedDown(_, .quorumLost): quorumLosses += 1
        case .installedSnapshot: snapshotsInstalled += 1
        // default: open set of decisions; the others are not counted.
        default: break
        }
    }
}

extension NodeMeters {
    /// Counts the effects of an applied entry.
    mutating func count(_ command: Command, _ outcomes: [Outcome]) {
        if case .renew(let some) = command { renewals &+= UInt64(some.count) }
        if case .keyed(.renew) = command { renewals &+= 1 }
        let isExpiry = if case .expire = command { true } else { false }
        for outcome in outcomes {
            if case .sessionEnded = outcome {
                sessionsEnded &+= 1
                if isExpiry { expiries &+= 1 }
            } else if case .departed(let key, let departure) = outcome {
                guard key.isOfLease, departure != .handedOver else { continue }
                sessionsEnded &+= 1
                if departure == .out(.expired) { expiries &+= 1 }
                if case .skipped = departure { skips &+= 1 }
            } else if case .answer(.placed(let place)) = outcome, case .skipped = place.standing {
                skips &+= 1
            } else if case .answer(.sessionOpened) = outcome {
                sessionsOpened &+= 1
            } else if case .acquisitionBegan = outcome {
                sessionsOpened &+= 1
            }
        }
    }

    mutating func countProposals(
        _ count: Int, refused: [ServerID: [RefusedProposals.Reason: [UInt64]]]
    ) {
        var refusals = 0
        for reasons in refused.values {
            for numbers in reasons.values { refusals += numbers.count }
        }
        proposals &+= UInt64(count - refusals)
        proposalsRefused &+= UInt64(refusals)
    }

    mutating func append(_ event: NodeEvent, at nanoseconds: UInt64) {
        if events.count >= Self.eventsKept { events.removeFirst(Self.eventsKept / 4) }
        eventsSeen &+= 1
        events.append(TimedEvent(number: eventsSeen, nanoseconds: nanoseconds, event: event))
    }

    private static let eventsKept = 256
}

/// An event of a node, for operators.
package enum NodeEvent: Sendable, Equatable {
    /// The term or the leader changed. Nil means that there is no leader.
    case leadership(role: Role, term: Term, leader: ServerID?)
    case linkUp(ServerID)
    case linkDown(ServerID)
    /// The snapshot's last index and its size.
    case snapshotTaken(LogIndex, bytes: Int)
    case snapshotInstalled(LogIndex, bytes: Int)
}

/// An event of this process, with its number and moment.
package struct TimedEvent: Sendable, Equatable {
    /// Counts from 1.
    package let number: UInt64
    /// The moment, on the clock of the node's loop.
    package let nanoseconds: UInt64
    package let event: NodeEvent
}
