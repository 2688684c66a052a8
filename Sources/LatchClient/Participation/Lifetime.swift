/// The client's certain knowledge of the life of one session or lease. Pure: time is an argument.
///
/// A confirmation counts from the moment when its request was *sent*. The servers count from a
/// later moment, so they never end the session earlier. A deadline that is certain stays certain,
/// whatever the later answers are.
package struct Lifetime: Hashable, Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// The TTL that the client has asked for. No answer promises more.
    package let ttl: Duration
    /// The session is certainly alive until this moment.
    package private(set) var deadline: Instant
    /// The moment when the newest confirmed request was sent.
    package private(set) var confirmedAt: Instant
    /// The moment from which a confirmation is overdue, and a holder is in jeopardy.
    package private(set) var doubtAt: Instant
    /// Whether a node has said since the newest confirmation that the cluster could not decide.
    package private(set) var isDoubted = false
    /// Whether the servers have said that the session is over. This is final.
    package private(set) var isOver = false
    private let lead: Duration

    /// Creates the lifetime of a session or lease that has just begun.
    /// - Parameters:
    ///   - ttl: The TTL of the request. Nil: `validFor`.
    ///   - validFor: The time that the answer promised.
    ///   - sentAt: The moment when the request was sent.
    package init(ttl: Duration? = nil, validFor: Duration, sentAt: Instant) {
        self.ttl = ttl ?? validFor
        lead = min(self.ttl / 20, .milliseconds(250))
        confirmedAt = sentAt
        deadline = sentAt + Self.certainLife(of: min(validFor, self.ttl))
        doubtAt = sentAt + self.ttl * 3 / 5
    }

    /// The end of a grant. It is a little before the deadline, because timers fire late.
    package var endsAt: Instant { deadline - lead }

    /// The answer of a node about the session.
    package enum Answer: Hashable, Sendable {
        /// The session lives at least `validFor` from the moment of sending.
        case alive(validFor: Duration)
        /// The cluster could not decide in time.
        case jeopardy
        /// The session is over.
        case lost
    }

    /// Applies an answer to a beat that was sent at `sentAt`. Answers may come late, twice, and in
    /// any order.
    package mutating func receive(_ answer: Answer, sentAt: Instant) {
        switch answer {
        case .alive(let validFor):
            guard !isOver else { return }
            deadline = max(deadline, sentAt + Self.certainLife(of: min(validFor, ttl)))
            guard sentAt >= confirmedAt else { return }
            confirmedAt = sentAt
            doubtAt = sentAt + ttl * 3 / 5
            isDoubted = false
        case .jeopardy:
            if sentAt > confirmedAt { isDoubted = true }
        case .lost:
            isOver = true
        }
    }

    /// Whether a grant may be valid: the servers cannot end the session for a short time yet.
    package func isCertain(at now: Instant) -> Bool { !isOver && now < endsAt }

    /// Whether a confirmation is overdue or the cluster could not decide.
    package func isInDoubt(at now: Instant) -> Bool { isDoubted || now >= doubtAt }

    /// Returns the certain part of a promised time. It is a thousandth shorter, and at least 1 ms,
    /// because the clocks of two machines do not run at exactly the same rate.
    package static func certainLife(of promised: Duration) -> Duration {
        promised - max(promised / 1_000, .milliseconds(1))
    }
}
