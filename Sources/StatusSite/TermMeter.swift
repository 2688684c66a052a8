package import LatchMachine
import LatchMeters
import LatchNode
import NIOCore
import Sockets

/// Collects the terms of latches that one node has seen: counts by cause, gaps, and the newest
/// changes and deletions.
///
/// Only the node's loop may use it. A node applies old entries again after a start, so terms of
/// those entries are not counted.
package final class TermMeter: TermObserver, @unchecked Sendable {
    /// One line of the timeline. The numbers count from 1.
    typealias Change = (number: UInt64, term: TermChange)

    /// A copy of the collected data.
    struct Reading: Sendable {
        /// The number of terms, by the number of the cause of their beginning.
        var terms: [UInt64] = Array(repeating: 0, count: Cause.allCases.count + 1)
        /// The time from the last sign of life of an expired holder to the next grant, in
        /// milliseconds.
        var gaps = Histogram(bounds: Histogram.millisecondBounds)
        /// The longest time for which an evicted or replaced holder may have continued to act, in
        /// milliseconds.
        var overlaps = Histogram(bounds: Histogram.millisecondBounds)
        /// The number of terms that ended during a drain.
        var drains: [DrainEnd: UInt64] = [:]
        /// The changes, oldest first.
        var changes: [Change] = []
        /// The newest deleted latches, oldest first. Their numbers count with those of `changes`.
        var deletions: [(number: UInt64, deleted: DeletedLatch)] = []
        var incidents = Incidents()
        fileprivate var count: UInt64 = 0
    }

    private let lastOldIndex: UInt64
    private var reading = Reading()

    /// - Parameter lastOldIndex: The last log entry that the node had at its start. A time would
    ///   not work here, because each entry has the wall clock of a different leader.
    package init(after lastOldIndex: UInt64) {
        self.lastOldIndex = lastOldIndex
    }

    package func termChanged(_ change: consuming TermChange) {
        reading.note(change, after: lastOldIndex)
    }

    package func latchDeleted(_ deleted: DeletedLatch) {
        reading.count += 1
        if reading.deletions.count == Self.deletionsKept { reading.deletions.removeFirst() }
        reading.deletions.append((reading.count, deleted))
        if let slot = deleted.latch.holders.first?.slot, let last = deleted.ledger(of: slot).last {
            reading.incidents.note(last, of: deleted.latch.name)
        }
    }

    private static let deletionsKept = 128

    /// Returns a copy of the collected data, made on the node's loop.
    func read(on loop: any EventLoop) async throws -> Reading {
        try await loop.submit { [self] in reading }.get()
    }
}

extension TermMeter.Reading {
    /// The page shows fewer than half of them.
    private static let changesKept = 256

    fileprivate mutating func note(_ change: consuming TermChange, after lastOldIndex: UInt64) {
        measure(change, after: lastOldIndex)
        count += 1
        if changes.count >= Self.changesKept { changes.removeFirst(Self.changesKept / 2) }
        changes.append((count, change))
    }

    /// It stays a call, so that its caller can move the change and need not copy it.
    @inline(never)
    private mutating func measure(_ change: TermChange, after lastOldIndex: UInt64) {
        let (cause, isNews) = (change.edge.cause, change.edge.index > lastOldIndex)
        for record in change.unusualEnds {
            incidents.note(record, of: change.name, overlap: change.overlapBoundMilliseconds)
            if let drain = record.drain, isNews { drains[drain, default: 0] &+= 1 }
        }
        if isNews, !change.isEnd {
            terms[Int(cause.rawValue)] &+= 1
            switch cause {
            case .expired: gaps.record(change.gapMilliseconds)
            case .evicted, .handedOver: overlaps.record(change.overlapBoundMilliseconds)
            case .joined, .resigned, .closed, .deleted, .restored: break
            }
        }
    }
}
