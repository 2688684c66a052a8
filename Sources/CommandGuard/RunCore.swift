import Foundation
import LatchClient

/// The result of one attempt to run the command under the latch.
enum RunEnd: Hashable, Sendable {
    /// The command ended by itself.
    case ended(ProcessEnd)
    /// The latch was lost. If the command ran, it was ended because of that.
    case lost(String)
    /// Another participant holds the latch, and the user did not want to wait.
    case busy(holder: String?)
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

    /// The exit code of latchctl.
    var code: Int32 {
        switch self {
        case .ended(let end): end.code
        case .lost: RunExit.lost
        case .busy: RunExit.busy
        case .notInTime: RunExit.notInTime
        case .skipped: RunExit.skipped
        case .interrupted(let number): 128 + number
        case .refused: RunExit.unreachable
        case .failed: RunExit.failure
        }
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
    /// `--slots`.
    package var slots: Int = 1
    /// `--min-interval`. Zero: none.
    package var minimumInterval: Duration = .zero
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

    /// Returns the pause before the next attempt. Nil: there is no further attempt.
    ///
    /// - Parameters:
    ///   - end: The result of the last attempt.
    ///   - waited: The time since this wait for the latch began.
    ///   - isCutShort: Whether a loss has ended the command in an earlier attempt.
    func pause(after end: RunEnd, waited: Duration, isCutShort: Bool = false) -> Duration? {
        switch end {
        case .skipped(let sinceLastTerm):
            // The lost term counts too, so the repetition has to wait for the end of its interval.
            let rest = max(minimumInterval - sinceLastTerm, .milliseconds(100))
            return isCutShort && wait.map { waited + rest < $0 } != false ? rest : nil
        case .ended, .busy, .notInTime, .interrupted, .failed: return nil
        case .lost: return isRetried ? .milliseconds(100) : nil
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
        case .ended, .lost, .interrupted, .refused, .failed: end.code
        }
    }
}

/// Decides for latchctl what happens from the Join to the end of the command. A value: time is an
/// argument. The guard decides independently, and either of the two is enough to end the command.
struct RunCore {
    enum Input: Hashable, Sendable {
        case queued(position: Int, holder: String?)
        case holding(RunGrant)
        /// A renewal was acknowledged. The latch is certainly held until this moment.
        case renewed(BootTime)
        /// Whether the servers renew nothing, because the right to the latch was withdrawn.
        case lacksRight(Bool)
        case lost(String)
        case skipped(sinceLastTerm: Duration)
        case refused(String, isWorthRetrying: Bool)
        case signal(Int32)
        case report(GuardReport)
        /// The guard could not be started.
        case notStarted(String)
        /// The guard died without the report that the command is gone. No further report follows.
        case guardVanished
        /// The answer to ``Action/kill``.
        case killed(isAnyLeft: Bool)
        case tick
    }

    enum Action: Hashable, Sendable {
        case say(String)
        /// Reports something important, even with `--quiet`.
        case warn(String)
        case start(RunGrant)
        case order(GuardOrder)
        /// Write the deadline to the file for the command.
        case publish(RunGrant)
        /// Kill the guard and every process of the command. Answer with
        /// ``Input/killed(isAnyLeft:)``.
        case kill
        case finish(RunEnd)
    }

    private enum Phase {
        case waiting
        case running(RunGrant)
        case over
    }

    private let rules: RunRules
    private let waitUntil: BootTime?
    private var phase = Phase.waiting
    private var loss: String?
    private var end: ProcessEnd?
    private var failure: String?
    /// The last SIGINT or SIGTERM for the command. After such a signal, a loss of the latch does
    /// not start the command again. SIGHUP and SIGQUIT do not count, because many commands survive
    /// them.
    private var ending: Int32?
    private var isStarted = false
    /// Whether latchctl kills the command itself, at every tick until no process is left.
    private var isKilling = false
    /// Whether the guard is gone and all its reports are read.
    private var isVanished = false
    private var isOverdue = false
    private var lacksRight: Bool = false

    /// The signals that end a wait.
    static let endingSignals = [SIGINT, SIGTERM, SIGHUP, SIGQUIT]

    init(rules: RunRules, waitUntil: BootTime?) {
        self.rules = rules
        self.waitUntil = waitUntil
    }

    mutating func handle(_ input: Input, at now: BootTime) -> [Action] {
        switch phase {
        case .waiting: return handleWaiting(input, now)
        case .running(let grant): return handleRunning(input, grant, now)
        case .over: return []
        }
    }

    private mutating func handleWaiting(_ input: Input, _ now: BootTime) -> [Action] {
        switch input {
        case .queued(let position, let holder):
            if rules.isOnlyIfFree { return finish(.busy(holder: holder)) }
            let name = holder.map(printable) ?? "nobody"
            return [.say("waiting, position \(position) behind \(name)")] + checkWait(now)
        case .holding(let grant):
            phase = .running(grant)
            return [.publish(grant), .start(grant)]
        case .lost(let reason): return finish(.lost(reason))
        case .skipped(let since): return finish(.skipped(sinceLastTerm: since))
        case .refused(let reason, let isWorthRetrying):
            return finish(.refused(reason, isWorthRetrying: isWorthRetrying))
        case .signal(let number):
            return Self.endingSignals.contains(number) ? finish(.interrupted(number)) : []
        case .tick: return checkWait(now)
        case .renewed, .lacksRight, .report, .notStarted, .guardVanished, .killed: return []
        }
    }

    private mutating func checkWait(_ now: BootTime) -> [Action] {
        guard let waitUntil, now >= waitUntil else { return [] }
        return finish(.notInTime)
    }

    private mutating func handleRunning(
        _ input: Input, _ grant: RunGrant, _ now: BootTime
    ) -> [Action] {
        switch input {
        case .holding(let other):
            guard other.fencingToken == grant.fencingToken else {
                return lose("the latch was taken away and given back")
            }
            return renew(grant, until: other.deadline)
        case .renewed(let deadline): return renew(grant, until: deadline)
        case .lacksRight(let isLacking):
            lacksRight = isLacking
            return []
        case .queued, .skipped: return lose("the latch was handed over")
        case .lost(let reason), .refused(let reason, _): return lose(reason)
        case .signal(let number):
            if number == SIGINT || number == SIGTERM { ending = number }
            return [.order(.signal(number))]
        case .report(let report): return handleReport(report)
        case .notStarted(let reason): return finish(.failed(reason))
        case .guardVanished: return vanish()
        case .killed(isAnyLeft: true): return warnIfOverdue(grant, now)
        case .killed(isAnyLeft: false):
            // Wait for the last reports of the guard, because they decide about the result.
            return isVanished ? finish(conclusion) : []
        case .tick:
            // The guard should have killed the command half a margin ago. It does not run, so kill
            // from here.
            let backstop = grant.deadline - rules.budget.margin + rules.budget.margin / 2
            if now >= backstop { isKilling = true }
            return isKilling ? [.kill] : []
        }
    }

    private mutating func vanish() -> [Action] {
        // If `isKilling` is set, latchctl itself killed the guard, because it was late.
        if !isKilling {
            failure =
                isStarted
                ? "the guard of the command was killed, so latchctl has killed the command"
                : """
                the guard of the command was killed before it had started the command; \
                journalctl -k shows whether memory was short
                """
        }
        isVanished = true
        isKilling = true
        return [.kill]
    }

    /// Returns the warning that `/proc` cannot be read while the command is being ended.
    static func blindness(_ why: RunFailure) -> String {
        "WARNING: some processes may get no signal, and latchctl cannot see that all have ended: \(why.message)"
    }

    private mutating func warnIfOverdue(_ grant: RunGrant, _ now: BootTime) -> [Action] {
        guard now >= grant.deadline, !isOverdue else { return [] }
        isOverdue = true
        return [.warn("WARNING: processes of the command are left at the deadline")]
    }

    private mutating func renew(_ grant: RunGrant, until deadline: BootTime) -> [Action] {
        guard deadline > grant.deadline, loss == nil else { return [] }
        var grant = grant
        grant.deadline = deadline
        phase = .running(grant)
        return [.order(.deadline(deadline)), .publish(grant)]
    }

    private mutating func lose(_ reason: String) -> [Action] {
        guard loss == nil, end == nil else { return [] }
        loss = reason
        return [.order(.end), .say("LOST: \(reason); ending the command")]
    }

    private mutating func handleReport(_ report: GuardReport) -> [Action] {
        switch report {
        case .started(let pid):
            isStarted = true
            return [.say("the command runs as process \(pid)")]
        case .failed(let need, let number):
            failure =
                RunFailure("the guard of the command cannot \(need.words)", errno: number)
                .message
            return []
        case .late:
            loss = "the deadline came before the command was started"
            return []
        case .blind(let number):
            return [
                .warn(Self.blindness(RunFailure("the guard cannot read /proc", errno: number)))
            ]
        case .jeopardy:
            let reason = "no renewal was acknowledged for half of the TTL"
            return [.say("JEOPARDY: \(lacksRight ? LossReason.withdrawal : reason)")]
        case .ending(.deadline):
            guard loss == nil else { return [] }
            let reason = lacksRight ? LossReason.withdrawal : "no renewal was acknowledged in time"
            loss = reason
            return [.say("LOST: \(reason); ending the command")]
        case .ending(.finished): return [.say("the command left processes behind; ending them")]
        case .ending(.told), .ending(.orphaned): return []
        case .exited(let how):
            end = how
            return []
        case .gone: return finish(conclusion)
        }
    }

    /// The result of the attempt, once no process is left.
    private var conclusion: RunEnd {
        if let failure { return .failed(failure) }
        if let loss { return .lost(loss) }
        // latchctl killed the command itself, after the guard was late.
        if isKilling, end == nil || end == .signaled(SIGKILL) {
            return .lost("the deadline passed")
        }
        return end.map(RunEnd.ended) ?? .failed("the command ended without a code")
    }

    private mutating func finish(_ end: RunEnd) -> [Action] {
        phase = .over
        if case .lost = end, let ending { return [.finish(.interrupted(ending))] }
        return [.finish(end)]
    }
}

/// The right to run the command until a deadline.
struct RunGrant: Hashable, Sendable {
    var fencingToken: UInt64
    var term: UInt64
    /// The latch is certainly held until this moment.
    var deadline: BootTime
    var slot: Int = 0
}
