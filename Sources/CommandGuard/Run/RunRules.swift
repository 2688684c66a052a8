package import LatchClient

/// The result of one attempt to run the command under the latch.
enum RunEnd: Hashable, Sendable {
    /// The command ended by itself.
    case ended(ProcessEnd)
    /// The command was ended at `--max-time`.
    case overtime
    /// The latch was lost. If the command ran, it was ended because of that.
    case lost(String)
    /// The holder was asked to drain, and the command has ended. Nil: it had not started.
    case drained(ProcessEnd?, isEviction: Bool = false)
    /// The latch is held or paused, and the user did not want to wait.
    case busy(holder: String?, pause: LatchPause? = nil)
    /// The latch was not granted in time.
    case notInTime
    /// A term began within the minimum interval, this long ago.
    case skipped(sinceLastTerm: Duration)
    /// A signal arrived before the command ran, or before it lost the latch.
    case interrupted(Int32)
    /// The cluster did not answer, or refused.
    case refused(String, isWorthRetrying: Bool)
    /// latchctl or its guard failed.
    case failed(String)
    /// The command cannot be executed.
    case notExecuted(Program.Obstacle)

    /// The exit code of latchctl.
    var code: Int32 {
        switch self {
        case .ended(let end): end.code
        case .overtime: RunExit.overtime
        case .lost: RunExit.lost
        case .drained: RunExit.drained
        case .busy: RunExit.busy
        case .notInTime: RunExit.notInTime
        case .skipped: RunExit.skipped
        case .interrupted(let number): 128 + number
        case .refused: RunExit.unreachable
        case .failed: RunExit.failure
        case .notExecuted(let obstacle): obstacle.code
        }
    }

    /// The exit status for the history: that of the command, if it ran.
    var status: UInt8 {
        if case .drained(let end?, _) = self { return UInt8(clamping: end.code) }
        return UInt8(clamping: code)
    }
}

/// The user's options for `latchctl run`.
package struct RunRules: Sendable {
    var budget: RunBudget
    /// `--wait`: the longest time to wait for the latch. Nil: no limit.
    var wait: Duration?
    /// `--if-free`.
    package var isOnlyIfFree = false
    /// `--retry`.
    var isRetried = false
    /// `--max-time`, for each start of the command. Nil: no limit.
    package var maxTime: Duration?
    /// `--kill-mode mixed`.
    package var sparesChildren: Bool = false
    /// Whether a killed latchctl keeps its latch until the lease expires.
    package var holdsIfKilled: Bool = false
    /// `--slots`.
    package var slots: Int = 1
    /// `--min-interval`. Zero: none.
    package var minimumInterval: Duration = .zero
    /// `--shared`, `--also`, `--priority`, `--preempt` and `--extra`.
    package var mode: ParticipationMode = ParticipationMode()
    /// `--conflict-exit-code`. Nil: each conflict has its own code.
    package var conflictCode: Int32?

    package init(
        budget: RunBudget, wait: Duration? = nil, isOnlyIfFree: Bool = false,
        isRetried: Bool = false
    ) {
        self.budget = budget
        self.wait = wait
        self.isOnlyIfFree = isOnlyIfFree
        self.isRetried = isRetried
    }

    /// Whether to wait for a holder that may make a missing command. A preemptor would end that
    /// holder, and a term would use up the interval.
    var waitsForCommand: Bool { minimumInterval == .zero && mode.preempt == nil }

    /// Whether that wait may be in the queue. A waiting group holds latches, and a waiting service
    /// gets hand-overs.
    var queuesWithoutCommand: Bool { isOnlyIfFree || mode.also.isEmpty && !isRetried }

    /// Returns the pause before the next attempt. Nil: there is no further attempt.
    ///
    /// - Parameters:
    ///   - end: The result of the last attempt.
    ///   - waited: The time since this wait for the latch began.
    ///   - isCutShort: Whether a loss or a drain has ended the command in an earlier attempt.
    func pause(after end: RunEnd, waited: Duration, isCutShort: Bool = false) -> Duration? {
        switch end {
        case .skipped(let sinceLastTerm):
            // The lost term counts too, so the repetition has to wait for the end of its interval.
            let rest = max(minimumInterval - sinceLastTerm, .milliseconds(100))
            return isCutShort && wait.map { waited + rest < $0 } != false ? rest : nil
        case .ended, .overtime, .busy, .notInTime, .interrupted, .failed, .notExecuted: return nil
        // The operator wants this participant gone, so it leaves the others time to come.
        case .drained(_, isEviction: true): return isRetried ? .milliseconds(2_500) : nil
        case .lost, .drained: return isRetried ? .milliseconds(100) : nil
        case .refused(_, let isWorthRetrying):
            guard isWorthRetrying else { return nil }
            if let wait { return waited < wait ? .milliseconds(500) : nil }
            return isRetried ? .milliseconds(500) : nil
        }
    }

    /// Returns the exit code of latchctl after its last attempt. The code for conflicts never hides
    /// that the command was cut short.
    func code(after end: RunEnd, isCutShort: Bool) -> Int32 {
        switch end {
        case .skipped where isCutShort: RunExit.lost
        case .busy, .notInTime, .skipped: isCutShort ? end.code : conflictCode ?? end.code
        case .ended, .overtime, .lost, .drained, .interrupted, .refused, .failed, .notExecuted:
            end.code
        }
    }
}
