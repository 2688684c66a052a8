/// The limits within which a latch is healthy, in real time. 0 stands for no such limit.
package struct Expectation: Hashable, Sendable {
    package let successEveryMilliseconds: UInt64
    package let maxHeldMilliseconds: UInt64
    package let maxVacantMilliseconds: UInt64
    /// The number of terms in a row that may fail; nil for no such limit. Needs level 5.
    package let maxFailures: UInt32?

    package init(
        successEvery: UInt64 = 0, maxHeld: UInt64 = 0, maxVacant: UInt64 = 0,
        maxFailures: UInt32? = nil
    ) {
        successEveryMilliseconds = successEvery
        maxHeldMilliseconds = maxHeld
        maxVacantMilliseconds = maxVacant
        self.maxFailures = maxFailures
    }

    package var isValid: Bool {
        let longest: UInt64 = max(
            successEveryMilliseconds, maxHeldMilliseconds, maxVacantMilliseconds)
        return longest <= Limits.maximumIntervalMilliseconds && (longest > 0 || maxFailures != nil)
    }

    /// Whether only a term can exceed its limits. So a wrong name would meet them for ever.
    package var needsTerms: Bool { successEveryMilliseconds == 0 && maxVacantMilliseconds == 0 }

    /// A holder that shows signs of life for this long has ended a vacancy.
    var proofMilliseconds: UInt64 { min(maxVacantMilliseconds, Failures.provenMilliseconds) }
}

/// An operator's change of a ``Job``.
package enum JobOrder: Hashable, Sendable {
    /// Nil drops the expectation.
    case expect(Expectation?)
    /// A caller replaces `by` as the author. A pause of 0 ms has no end.
    case pause(reason: String, by: String, milliseconds: UInt64)
    case resume

    var limitsFailures: Bool {
        if case .expect(let limits) = self { limits?.maxFailures != nil } else { false }
    }
}

/// A moment on both clocks of the log.
package struct Stamp: Hashable, Sendable {
    package let logMilliseconds: UInt64
    package let wallMilliseconds: UInt64

    package init(log: UInt64, wall: UInt64) { (logMilliseconds, wallMilliseconds) = (log, wall) }

    /// The real time until `now`. Log time misses outages, and a wall clock can be set back.
    package func age(at now: Stamp) -> UInt64 {
        max(
            now.logMilliseconds.subtractingToZero(logMilliseconds),
            wallMilliseconds == 0 ? 0 : now.wallMilliseconds.subtractingToZero(wallMilliseconds))
    }
}

/// An operator's stop of new grants. It is a reference, so it adds little to each ``Place``.
package final class Pause: Hashable, Sendable {
    package let author: String
    package let reason: String
    package let since: Stamp
    /// Only its log time decides.
    package let end: Stamp?
    /// The name that a caller gave itself, because people share certificates. Empty without
    /// certificates, and before level 5.
    package let person: String

    package init(author: String, reason: String, since: Stamp, end: Stamp?, person: String = "") {
        (self.author, self.reason, self.since, self.end) = (author, reason, since, end)
        self.person = person
    }

    /// The author with the person, if both fit into a name.
    package var signature: String {
        let both: String = "\(author) (\(person))"
        return person.isEmpty || both.utf8.count > Limits.nameBytes ? author : both
    }

    var endMilliseconds: UInt64 { end?.logMilliseconds ?? .max }

    /// Whether it comes from the same person as an earlier one.
    func replaces(_ old: Pause) -> Bool {
        author.hasSameBytes(as: old.author) && person.hasSameBytes(as: old.person)
    }

    package static func == (left: Pause, right: Pause) -> Bool {
        (left.author, left.reason, left.since, left.end, left.person)
            == (right.author, right.reason, right.since, right.end, right.person)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(since) }
}

/// The expectation and the pause of a name, with the facts by which a reader judges them. It
/// lasts as long as it has one of the two, whether its latch exists or not.
package struct Job: Hashable, Sendable {
    /// The counts of level 5.
    package struct Tally: Hashable, Sendable {
        /// The terms that have failed since the last success.
        package var failures: UInt32 = 0
        /// The terms that have failed since ``Job/idleSince``, too early to end the vacancy.
        package var failedStarts: UInt32 = 0
        /// Whether the last writer has failed. Until the next one, readers do not count.
        package var hasWriterFailed: Bool = false

        package init() {}
    }

    static let mostShorterPauses: Int = 7

    package var expectation: Expectation?
    /// The pause that ends last.
    package var pause: Pause?
    /// The pauses of other people, the latest end first.
    package var shorterPauses: [Pause] = []
    /// The moment at which it last got an expectation while it had none.
    package var expectedSince: Stamp
    /// The last end of a pause or a proven term, or else the beginning of the job.
    package var idleSince: Stamp
    package var lastSuccess: Stamp?
    /// This status belongs to the last term that ended. A success gives 0. A failure gives the
    /// status that its holder reported, or nil.
    package var lastExitStatus: UInt8?
    /// Nil until the job's first change at level 5.
    package var tally: Tally?

    package init(at now: Stamp) { (expectedSince, idleSince) = (now, now) }

    /// Replaces the pause of one person, and keeps those of the others.
    mutating func add(_ new: Pause) {
        var all: [Pause] = (pause.map { [$0] } ?? []) + shorterPauses
        all.removeAll(where: new.replaces)
        all.insert(new, at: all.count { $0.endMilliseconds > new.endMilliseconds })
        (pause, shorterPauses) = (all.first, Array(all.dropFirst().prefix(Self.mostShorterPauses)))
    }

    /// Notes a term that has ended, and the log time for which its work showed signs of life.
    mutating func note(_ term: TermRecord, lived: UInt64) {
        guard let end: TermEdge = term.ended, !term.isIncomplete else { return }
        let now: Stamp = Stamp(log: end.logTimeMilliseconds, wall: end.wallTimeMilliseconds)
        // A holder that a drain has cut short says so itself.
        let isReleased: Bool = end.cause == .closed || end.cause == .resigned
        let isSuccess: Bool = isReleased && term.shortfall == nil && term.exitStatus ?? 0 == 0
        var counts: Tally = tally ?? Tally()
        if !term.isShared { counts.hasWriterFailed = !isSuccess }
        if !term.isShared || !counts.hasWriterFailed {
            if isSuccess { lastSuccess = now }
            lastExitStatus = isSuccess ? 0 : term.exitStatus == 0 ? nil : term.exitStatus
            counts.failures = isSuccess ? 0 : min(counts.failures, .max - 1) + 1
        }
        let hasMadeWay: Bool =
            end.cause == .handedOver || isReleased && term.drain?.isPreemption == false
        if tally == nil || lived >= expectation?.proofMilliseconds ?? 0 || hasMadeWay
            || isSuccess && counts.failures == 0
        {
            (idleSince, counts.failedStarts) = (now, 0)
        } else if !isSuccess {
            counts.failedStarts = min(counts.failedStarts, .max - 1) + 1
        }
        if tally != nil { tally = counts }
    }
}

/// A term of a latch with a job, in the entry that ends it.
struct EndedTerm {
    let term: TermRecord
    /// The log time from the beginning of its work to its holder's last sign of life.
    let livedMilliseconds: UInt64

    init(_ term: TermRecord, of group: Group?, lastSign: UInt64) {
        self.term = term
        livedMilliseconds = lastSign.subtractingToZero(
            group?.completeSinceMilliseconds ?? term.began.logTimeMilliseconds)
    }
}
