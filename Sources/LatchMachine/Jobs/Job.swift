/// The limits within which a latch is healthy, in real time. 0 stands for no such limit.
package struct Expectation: Hashable, Sendable {
    package let successEveryMilliseconds: UInt64
    package let maxHeldMilliseconds: UInt64
    package let maxVacantMilliseconds: UInt64

    package init(successEvery: UInt64 = 0, maxHeld: UInt64 = 0, maxVacant: UInt64 = 0) {
        successEveryMilliseconds = successEvery
        maxHeldMilliseconds = maxHeld
        maxVacantMilliseconds = maxVacant
    }

    package var isValid: Bool {
        (1...Limits.maximumIntervalMilliseconds).contains(
            max(successEveryMilliseconds, maxHeldMilliseconds, maxVacantMilliseconds))
    }
}

/// An operator's change of a ``Job``.
package enum JobOrder: Hashable, Sendable {
    /// Nil drops the expectation.
    case expect(Expectation?)
    /// `by` counts only without a caller. A pause of 0 ms has no end.
    case pause(reason: String, by: String, milliseconds: UInt64)
    case resume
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

    package init(author: String, reason: String, since: Stamp, end: Stamp?) {
        (self.author, self.reason, self.since, self.end) = (author, reason, since, end)
    }

    package static func == (left: Pause, right: Pause) -> Bool {
        (left.author, left.reason, left.since, left.end)
            == (right.author, right.reason, right.since, right.end)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(since) }
}

/// The expectation and the pause of a name, with the facts by which a reader judges them. It
/// lasts as long as it has one of the two, whether its latch exists or not.
package struct Job: Hashable, Sendable {
    package var expectation: Expectation?
    package var pause: Pause?
    /// The moment at which it last got an expectation while it had none.
    package var expectedSince: Stamp
    /// The last end of a term or a pause, or else the beginning of the job.
    package var idleSince: Stamp
    package var lastSuccess: Stamp?
    /// This status belongs to the last term that ended. A success gives 0. A failure gives the
    /// status that its holder reported, or nil.
    package var lastExitStatus: UInt8?

    package init(at now: Stamp) { (expectedSince, idleSince) = (now, now) }

    /// Notes a term that has ended.
    mutating func note(_ term: TermRecord) {
        guard let end: TermEdge = term.ended, !term.isIncomplete else { return }
        idleSince = Stamp(log: end.logTimeMilliseconds, wall: end.wallTimeMilliseconds)
        // A holder that a drain has cut short says so itself.
        let isReleased: Bool = end.cause == .closed || end.cause == .resigned
        if isReleased, term.shortfall == nil, term.exitStatus ?? 0 == 0 {
            (lastSuccess, lastExitStatus) = (idleSince, 0)
        } else {
            lastExitStatus = term.exitStatus == 0 ? nil : term.exitStatus
        }
    }
}
