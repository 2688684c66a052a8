import Foundation
import LatchClient

/// Decides for latchctl what happens from the Join to the end of the command. A value: time is an
/// argument. The guard decides independently, and either of the two is enough to end the command.
struct RunCore {
    enum Input: Hashable, Sendable {
        /// `latch` is the one that a group waits for.
        case queued(position: Int, holder: String?, latch: String? = nil, pause: LatchPause? = nil)
        case holding(RunGrant)
        /// A renewal was acknowledged. The latch is certainly held until this moment.
        case renewed(BootTime)
        /// The cluster has renewed the place, whether it holds or waits.
        case heard
        /// Whether the servers renew nothing, because the right to the latch was withdrawn.
        case lacksRight(Bool)
        /// The holder is asked to release the latch before this moment. The moment may change.
        case draining(String, until: BootTime, isEviction: Bool = false)
        case drainCalledOff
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
        /// The grant has too little time left, so the command starts after the next renewal.
        case granted(RunGrant)
        case running(RunGrant)
        case over
    }

    private let rules: RunRules
    private let waitUntil: BootTime?
    private var phase = Phase.waiting
    private var loss: String?
    private var end: ProcessEnd?
    /// The end of the last drain that the command was told of.
    private var drainEnd: BootTime?
    private var isCalledOff: Bool = false
    private var isEvicted: Bool = false
    private var isOvertime: Bool = false
    private var failure: String?
    /// The last SIGINT or SIGTERM for the command. After such a signal, a loss of the latch does
    /// not start the command again. SIGHUP and SIGQUIT do not count, because many commands survive
    /// them.
    private var ending: Int32?
    /// See ``GuardReport/told``.
    private var wasTold: Bool = false
    private var isStarted = false
    /// Whether latchctl kills the command itself, at every tick until no process is left.
    private var isKilling = false
    /// Whether the guard is gone and all its reports are read.
    private var isVanished = false
    private var isOverdue = false
    private var lacksRight: Bool = false
    private var obstacle: Program.Obstacle?
    private var silence: Silence
    private var lastTick: BootTime?
    /// The moment to report processes that the ended command has left, and that outlast SIGKILL.
    private var lingeringAt: BootTime?
    /// Whether the latch was granted.
    private(set) var wasGranted: Bool = false
    /// Whether the command may have started.
    private(set) var didStart: Bool = false

    static let earlyDeath: String = """
        the guard of the command was killed before it had started the command; \
        journalctl -k shows whether memory was short
        """

    private static let lateness: String = "the deadline came before the command was started"

    /// The signals that end a wait.
    static let endingSignals = [SIGINT, SIGTERM, SIGHUP, SIGQUIT]

    init(rules: RunRules, waitUntil: BootTime?) {
        self.rules = rules
        self.waitUntil = waitUntil
        silence = Silence(ttl: rules.budget.ttl)
    }

    mutating func handle(_ input: Input, at now: BootTime) -> [Action] {
        switch phase {
        case .waiting: return handleWaiting(input, now)
        case .granted(let grant): return handleGranted(input, grant, now)
        case .running(let grant): return handleRunning(input, grant, now)
        case .over: return []
        }
    }

    private mutating func handleWaiting(_ input: Input, _ now: BootTime) -> [Action] {
        switch input {
        case .queued(let position, let holder, let latch, let pause):
            if rules.isOnlyIfFree { return finish(.busy(holder: holder, pause: pause)) }
            let text = waitingText(position: position, holder: holder, latch: latch, pause: pause)
            return [.say(text)] + checkWait(now)
        case .holding(let grant):
            wasGranted = true
            let actions = startIfFresh(grant, now)
            return actions.isEmpty ? [.say("granted; waiting for a renewal first")] : actions
        case .draining(_, _, let isEviction):
            wasGranted = true
            return finish(.drained(nil, isEviction: isEviction))
        case .lost(let reason): return finish(.lost(reason))
        case .skipped(let since): return finish(.skipped(sinceLastTerm: since))
        case .refused(let reason, let isWorthRetrying):
            return finish(.refused(reason, isWorthRetrying: isWorthRetrying))
        case .signal(let number):
            return Self.endingSignals.contains(number) ? finish(.interrupted(number)) : []
        case .heard:
            silence.end()
            return []
        case .tick:
            // A longer gap is a pause of this process, and no silence of the cluster.
            let isSilent = silence.last(for: min(now - (lastTick ?? now), .seconds(1)))
            lastTick = now
            guard isSilent else { return checkWait(now) }
            return [waitUntil == nil ? .warn(Silence.words) : .say(Silence.words)] + checkWait(now)
        case .renewed, .lacksRight, .report, .notStarted, .guardVanished, .killed, .drainCalledOff:
            return []
        }
    }

    /// Starts the command, unless the grant is in jeopardy: the command would be ended at once.
    private mutating func startIfFresh(_ grant: RunGrant, _ now: BootTime) -> [Action] {
        guard now < grant.deadline - rules.budget.timing.jeopardyLead else {
            phase = .granted(grant)
            return []
        }
        phase = .running(grant)
        didStart = true
        return [.publish(grant), .start(grant)]
    }

    /// The term has begun, so `--wait` does not apply. The deadline limits this phase.
    private mutating func handleGranted(
        _ input: Input, _ grant: RunGrant, _ now: BootTime
    ) -> [Action] {
        switch input {
        case .holding(let newest): return startIfFresh(newest, now)
        case .renewed(let deadline):
            var grant = grant
            grant.deadline = max(grant.deadline, deadline)
            return startIfFresh(grant, now)
        case .queued, .skipped: return finish(.lost("the latch was handed over"))
        case .tick: return now < grant.deadline ? [] : finish(.lost(Self.lateness))
        case .draining, .lost, .refused, .signal: return handleWaiting(input, now)
        case .heard, .lacksRight, .report, .notStarted, .guardVanished, .killed, .drainCalledOff:
            return []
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
        case .heard: return []
        case .lacksRight(let isLacking):
            lacksRight = isLacking
            return []
        case .draining(let reason, let moment, let isEviction):
            isEvicted = isEviction
            return drain(reason, until: moment)
        case .drainCalledOff:
            guard drainEnd != nil, end == nil, loss == nil else { return [] }
            isCalledOff = true
            return [.say("the drain was called off")]
        case .queued, .skipped: return lose("the latch was handed over")
        case .lost(let reason), .refused(let reason, _): return lose(reason)
        case .signal(let number):
            if number == SIGINT || number == SIGTERM { ending = number }
            return [.order(.signal(number))]
        case .report(let report): return handleReport(report, now)
        case .notStarted(let reason):
            didStart = false
            return finish(.failed(reason))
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
            if isKilling { return [.kill] }
            guard let moment = lingeringAt, now >= moment else { return [] }
            lingeringAt = nil
            return [
                .warn("processes of the command outlast SIGKILL; the latch stays held for them")
            ]
        }
    }

    private mutating func vanish() -> [Action] {
        // If `isKilling` is set, latchctl itself killed the guard, because it was late.
        if !isKilling {
            failure =
                isStarted
                ? "the guard of the command was killed, so latchctl has killed the command"
                : Self.earlyDeath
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

    /// A command that already ends for another reason gets no further signal.
    private mutating func drain(_ reason: String, until moment: BootTime) -> [Action] {
        if let old = drainEnd, !isCalledOff {
            drainEnd = moment
            lingeringAt = lingeringAt.map { max($0, moment + Silence.patience) }
            return old == moment ? [] : [.order(.moveDrain(moment))]
        }
        guard end == nil else { return [.order(.drain(moment))] }
        guard drainEnd != moment, loss == nil, !isOvertime, ending != SIGTERM else { return [] }
        (drainEnd, isCalledOff) = (moment, false)
        return [.order(.drain(moment)), .say("DRAINING: \(reason); the command gets SIGTERM")]
    }

    private mutating func lose(_ reason: String) -> [Action] {
        // During a drain, processes that the command has left still work.
        guard end == nil || drainEnd != nil else { return [.order(.end)] }
        guard loss == nil else { return [] }
        loss = reason
        return [.order(.end), .say("LOST: \(reason); ending the command")]
    }

    private mutating func handleReport(_ report: GuardReport, _ now: BootTime) -> [Action] {
        switch report {
        case .started(let pid):
            isStarted = true
            return [.say("the command runs as process \(pid)")]
        case .failed(let need, let number):
            failure = need.failure(errno: number)
            didStart = false
            return []
        case .notExecuted(let reason):
            obstacle = reason
            didStart = false
            return []
        case .late:
            loss = Self.lateness
            didStart = false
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
        case .ending(.overtime):
            isOvertime = true
            lingeringAt = now + rules.budget.killGrace + Silence.patience
            return [
                .warn("--max-time \(TimeSpan(rules.maxTime ?? .zero)) is over; ending the command")
            ]
        case .leftBehind(let names):
            let text: String = "the command left processes behind; ending them: \(names)"
            return [wasInterrupted ? .say(text) : .warn(text)]
        case .told:
            wasTold = true
            return []
        case .ready, .ending(.finished), .ending(.told), .ending(.orphaned): return []
        case .exited(let how):
            end = how
            // A command that has outlived the time of such a drain keeps its own code. But it may
            // have ended because of the SIGTERM, so a service starts again.
            if isCalledOff, !rules.isRetried, let moment = drainEnd, moment <= now {
                drainEnd = nil
            }
            lingeringAt = max(now, drainEnd ?? now) + rules.budget.killGrace + Silence.patience
            guard wasTold, ending == nil, conclusion == .ended(.exited(0)) else { return [] }
            return [.warn("the command ended soon after a signal, so its run counts as abandoned")]
        case .gone: return finish(conclusion)
        }
    }

    /// Whether the command was told to end, so that even status 0 is no success.
    var wasInterrupted: Bool { wasStopped || drainEnd != nil }

    /// Whether a signal did that, and no drain. Its sender waits for the end of latchctl.
    var wasStopped: Bool { ending != nil || wasTold && drainEnd == nil }

    /// The result of the attempt, once no process is left.
    private var conclusion: RunEnd {
        // The guard reports only its first reason. A later loss must not repeat a hung command.
        if isOvertime { return .overtime }
        if let failure {
            let isCutShort: Bool = isStarted && (end == nil || loss != nil || drainEnd != nil)
            return rules.isRetried && isCutShort ? .lost(failure) : .failed(failure)
        }
        if let obstacle { return .notExecuted(obstacle) }
        if let loss { return .lost(loss) }
        // latchctl killed the command itself, after the guard was late.
        if isKilling, end == nil || end == .signaled(SIGKILL) {
            return .lost("the deadline passed")
        }
        guard let end else { return .failed("the command ended without a code") }
        return drainEnd == nil || ending != nil ? .ended(end) : .drained(end, isEviction: isEvicted)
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
    /// The grants of the further latches of a group.
    var also: [GrantPart] = []

    /// The grants of all latches, in the order of the command line.
    var parts: [GrantPart] {
        [GrantPart(fencingToken: fencingToken, term: term, slot: slot)] + also
    }
}
