package import LatchMachine
import LatchNode
import Meters
import NIOCore
import Sockets

/// Collects the terms of latches that one node has seen: counts by cause, gaps, and the newest
/// changes and deletions.
///
/// Only the node's loop may use it. A node applies old entries again after a start, so terms of
/// those entries are not counted.
package final class TermMeter: TermObserver, @unchecked Sendable {
    /// One line of the timeline: the beginning of a term, or an end after which the latch is empty.
    struct Change: Sendable {
        /// Counts from 1.
        let number: UInt64
        let name: PrimitiveName
        let record: TermRecord
        /// Whether the term ended and left the latch empty.
        let isEnd: Bool
    }

    /// A copy of the collected data.
    struct Reading: Sendable {
        /// The number of terms, by the cause of their beginning.
        var terms: [Cause: UInt64] = [:]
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
    }

    private let lastOldIndex: UInt64
    private var reading = Reading()
    private var count: UInt64 = 0

    /// - Parameter lastOldIndex: The last log entry that the node had at its start. A time would
    ///   not work here, because each entry has the wall clock of a different leader.
    package init(after lastOldIndex: UInt64) {
        self.lastOldIndex = lastOldIndex
    }

    package func termBegan(_ record: TermRecord, of name: PrimitiveName) {
        append(Change(number: count + 1, name: name, record: record, isEnd: false))
        guard record.began.index > lastOldIndex else { return }
        reading.terms[record.began.cause, default: 0] &+= 1
        switch record.began.cause {
        case .expired:
            reading.gaps.record(record.gapMilliseconds)
        case .evicted, .handedOver:
            reading.overlaps.record(record.overlapBoundMilliseconds)
        case .joined, .resigned, .closed, .deleted, .restored:
            break
        }
    }

    package func termEnded(_ record: TermRecord, of name: PrimitiveName) {
        append(Change(number: count + 1, name: name, record: record, isEnd: true))
        noteEnd(record, of: name, overlap: 0)
    }

    package func termPassedOn(_ record: TermRecord, of name: PrimitiveName, to next: TermRecord) {
        noteEnd(record, of: name, overlap: next.overlapBoundMilliseconds)
    }

    private func noteEnd(_ record: TermRecord, of name: PrimitiveName, overlap: UInt64) {
        reading.incidents.note(record, of: name, overlap: overlap)
        guard let drain = record.drain, record.ended?.index ?? 0 > lastOldIndex else { return }
        reading.drains[drain, default: 0] &+= 1
    }

    package func latchDeleted(_ deleted: DeletedLatch) {
        count += 1
        if reading.deletions.count == Self.deletionsKept { reading.deletions.removeFirst() }
        reading.deletions.append((count, deleted))
        if let slot = deleted.latch.holders.first?.slot, let last = deleted.ledger(of: slot).last {
            reading.incidents.note(last, of: deleted.latch.name)
        }
    }

    private static let changesKept = 512
    private static let deletionsKept = 128

    private func append(_ change: Change) {
        count = change.number
        if reading.changes.count >= Self.changesKept {
            reading.changes.removeFirst(Self.changesKept / 4)
        }
        reading.changes.append(change)
    }

    /// Returns a copy of the collected data, made on the node's loop.
    func read(on loop: any EventLoop) async throws -> Reading {
        try await loop.submit { [self] in reading }.get()
    }
}
