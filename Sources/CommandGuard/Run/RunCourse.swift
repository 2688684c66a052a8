import LatchClient

/// Decides what follows each attempt of `latchctl run`. A value: time is an argument.
///
/// Invariant: latchctl reports a skip, a busy latch or the end of `--wait` only if the history
/// shows that none of its own requests has begun a term without the command.
struct RunCourse {
    enum Request: Hashable, Sendable {
        /// The request that the user's options describe.
        case usual
        /// One try after a `--wait` in which the cluster gave no answer.
        case lastTry
        /// One try without the interval, in place of an unused term. The command starts only if the
        /// history allows it after the grant too.
        case takeover
    }

    /// The result of an attempt.
    struct Outcome: Hashable, Sendable {
        var end: RunEnd
        var sessions: Set<UInt64> = []
        var isAnyUnanswered: Bool = false
        var wasGranted: Bool = false
        /// Whether the command may have started.
        var didStart: Bool = false
    }

    enum Step: Hashable, Sendable {
        case attempt(Request)
        /// Report the result, pause, and make a usual attempt.
        case retry(RunEnd, after: Duration)
        /// Read the history after this pause, and answer with ``RunCourse/read(_:at:)``.
        case readHistory(after: Duration)
        case exit(RunEnd)
    }

    /// The limit ends a series of terms that all come too late for the command.
    static let mostTakeovers: Int = 3
    static let unusedTerm: String = """
        latchctl: the command did not run: a request of this latchctl may have begun a term, and \
        latchctl could not safely get the latch again
        """

    private let rules: RunRules
    /// The time limit for an answer of the cluster.
    private let timeout: Duration
    private(set) var own: OwnRequests
    /// Whether an attempt may have started the command.
    private(set) var hasRun: Bool = false
    private var wasGranted: Bool = false
    private var waitsSince: BootTime
    private var request: Request = .usual
    private var takeovers: Int = 0
    /// The result that the history must confirm, and its moment.
    private var doubted: (outcome: Outcome, since: BootTime)?

    init(rules: RunRules, timeout: Duration, own: OwnRequests) {
        self.rules = rules
        self.timeout = timeout
        self.own = own
        waitsSince = own.since
    }

    /// Returns the end of the wait for an attempt that begins at `now`. Nil: no limit.
    func waitUntil(at now: BootTime) -> BootTime? {
        // A single try has the time for a lease, an Acquire and the history.
        rules.wait.map {
            request == .usual ? waitsSince + $0 : max(waitsSince + $0, now + timeout * 3)
        }
    }

    /// Returns the warning for a last result that leaves an interval unused. Nil if there is none.
    func warning(after end: RunEnd) -> String? {
        guard rules.minimumInterval > .zero, !hasRun else { return nil }
        let isRefused = if case .refused = end { true } else { false }
        guard wasGranted || isRefused && own.mayHaveTerm else { return nil }
        return """
            a term may have begun without the command, so all machines may skip it for \
            \(TimeSpan(rules.minimumInterval)); latchctl history shows the terms
            """
    }

    mutating func ended(_ outcome: Outcome, at now: BootTime) -> Step {
        own.sessions.formUnion(outcome.sessions)
        if outcome.isAnyUnanswered { own.isAnyUnanswered = true }
        if outcome.wasGranted { wasGranted = true }
        if outcome.didStart { hasRun = true }
        var outcome = outcome
        if request == .lastTry, case .busy = outcome.end {
            outcome.end = .notInTime
        } else if request != .usual, outcome.end == .notInTime {
            outcome.end = .refused("latchctl: the cluster did not answer", isWorthRetrying: false)
        }
        let step = proceed(after: outcome.end, now)
        guard case .exit = step, mayHideTerm(outcome.end) else { return step }
        doubted = (outcome, now)
        return .readHistory(after: .zero)
    }

    /// Takes the answer to ``Step/readHistory(after:)``.
    mutating func read(_ answer: Result<OwnRequests.History, Refused>, at now: BootTime) -> Step {
        guard let (outcome, since) = doubted else { preconditionFailure("nothing is in doubt") }
        let history: OwnRequests.History
        switch answer {
        case .success(let read): history = read
        case .failure(let refused): return proceed(after: refused.end, now)
        }
        switch own.judge(history, interval: rules.minimumInterval, at: now) {
        case .noTerm:
            // Without a place in the queue, nothing shows that the latch was busy.
            guard outcome.end == .notInTime, outcome.sessions.isEmpty, request == .usual else {
                return .exit(outcome.end)
            }
            request = .lastTry
            return .attempt(request)
        case .open(let isCertain):
            // The library is releasing a request that it gave up.
            if now - since < timeout { return .readHistory(after: .milliseconds(250)) }
            return proceed(after: .refused(Self.unusedTerm, isWorthRetrying: isCertain), now)
        case .mayRun where takeovers < Self.mostTakeovers:
            takeovers += 1
            if case .lost = outcome.end, mayQueueAgain(at: now) {
                request = .usual
                return .retry(outcome.end, after: .zero)
            }
            request = .takeover
            return .attempt(request)
        case .mayRun, .unsafe: return .exit(.refused(Self.unusedTerm, isWorthRetrying: false))
        }
    }

    private mutating func proceed(after end: RunEnd, _ now: BootTime) -> Step {
        guard let pause = rules.pause(after: end, waited: now - waitsSince, isCutShort: hasRun)
        else { return .exit(end) }
        if case .lost = end { waitsSince = now + pause }
        if case .drained = end { waitsSince = now + pause }
        request = .usual
        return .retry(end, after: pause)
    }

    /// Without an interval an unused term costs nothing, and a try would find the next holder.
    private func mayQueueAgain(at now: BootTime) -> Bool {
        rules.minimumInterval == .zero && !rules.isOnlyIfFree
            && rules.wait.map { now < waitsSince + $0 } != false
    }

    private func mayHideTerm(_ end: RunEnd) -> Bool {
        guard !hasRun, own.mayHaveTerm else { return false }
        switch end {
        case .busy, .notInTime, .skipped: return true
        case .lost: return wasGranted || rules.minimumInterval > .zero
        case .ended, .overtime, .drained, .interrupted, .refused, .failed, .notExecuted:
            return false
        }
    }
}

/// The cluster did not answer a question, or refused it.
struct Refused: Error, Hashable {
    let reason: String
    let isWorthRetrying: Bool

    var end: RunEnd { .refused(reason, isWorthRetrying: isWorthRetrying) }
}
