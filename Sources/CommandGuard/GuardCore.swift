import Foundation

/// The times of a ``RunBudget`` that a guard needs.
struct GuardTiming: Hashable, Sendable {
    /// The time from SIGTERM to SIGKILL.
    var killGrace: Duration
    /// The time from SIGKILL to the deadline.
    var margin: Duration
    /// The time from the report of jeopardy to the deadline.
    var jeopardyLead: Duration
    /// The time from the start of the command to SIGTERM. Nil: no limit.
    var maxTime: Duration?
}

/// Decides what the guard of a command does, and when. A value: time is an argument.
///
/// Invariant: from `deadline - margin` on, every look at the time returns SIGKILL for all processes
/// of the command, until none is left.
struct GuardCore {
    enum Input: Hashable {
        case commandStarted
        case order(GuardOrder)
        /// The pipe from latchctl is closed, so latchctl is gone.
        case orphaned
        case commandEnded(ProcessEnd)
        /// The answer to ``Action/lookForLeft``.
        case left(Bool)
        /// Time has passed.
        case tick
    }

    enum Action: Hashable {
        /// Signal the process group.
        case signalGroup(Int32)
        /// Signal every descendant, whatever its group is. SIGCONT follows SIGTERM: a stopped
        /// process handles SIGTERM only after it continues.
        case signalAll(Int32)
        /// Find out whether a process of the command is left, and answer with ``Input/left(_:)``.
        /// Follows only after ``Input/commandEnded(_:)``.
        case lookForLeft
        case startJeopardyCommand
        case report(GuardReport)
        /// End the guard.
        case finish
    }

    /// The pause between two checks for processes that are left.
    static let lookingPeriod: Duration = .milliseconds(10)

    private let timing: GuardTiming
    private var deadline: BootTime
    private var overtimeAt: BootTime = BootTime(nanoseconds: .max)
    private var isWarned = false
    /// Set once the command is being ended. `killAt` is the latest moment for SIGKILL.
    private var ending: (reason: GuardReason, killAt: BootTime)?
    private var end: ProcessEnd?
    /// The end of the last drain. It never delays the signals of the deadline.
    private var drainEnd: BootTime?
    private var wasTerminated = false
    private var isOver = false

    init(timing: GuardTiming, deadline: BootTime) {
        self.timing = timing
        self.deadline = deadline
    }

    private var killAt: BootTime { deadline - timing.margin }
    private var termAt: BootTime { killAt - timing.killGrace }
    private var jeopardyAt: BootTime { deadline - timing.jeopardyLead }

    /// Whether the processes that the command has left may go on. At a drain a shell script dies
    /// at once, and its children need the time.
    private func isPatient(at now: BootTime) -> Bool {
        drainEnd.map { now < $0 - timing.margin - timing.killGrace } ?? false
    }

    /// From this moment on it is too late to start the command.
    var latestStart: BootTime { termAt }

    /// From this moment on SIGKILL is due. Slower work must stop here.
    var latestKill: BootTime { ending?.killAt ?? killAt }

    /// Whether processes are being ended only because the command has left them behind.
    var isEndingLeftovers: Bool { ending?.reason == .finished }

    /// Returns the latest moment for the next ``Input/tick``.
    func wake(after now: BootTime) -> BootTime {
        guard let ending else {
            let due = min(isWarned ? termAt : min(jeopardyAt, termAt), overtimeAt)
            return end == nil ? due : min(due, now + Self.lookingPeriod)
        }
        if end == nil, now < ending.killAt { return ending.killAt }
        return now + Self.lookingPeriod
    }

    mutating func handle(_ input: Input, at now: BootTime) -> [Action] {
        guard !isOver else { return [] }
        switch input {
        case .commandStarted:
            if let limit: Duration = timing.maxTime { overtimeAt = now + limit }
            return []
        case .order(.deadline(let moment)):
            guard moment > deadline else { return check(now) }
            deadline = moment
            isWarned = now >= jeopardyAt && isWarned
            return check(now)
        case .order(.end): return begin(.told, now) + check(now)
        case .order(.drain(let moment)):
            guard drainEnd != moment else { return check(now) }
            drainEnd = moment
            return (ending == nil ? [.signalAll(SIGTERM)] : []) + check(now)
        case .order(.moveDrain(let moment)):
            drainEnd = moment
            return check(now)
        case .order(.signal(let number)): return [.signalGroup(number)] + check(now)
        case .orphaned: return begin(.orphaned, now) + check(now)
        case .commandEnded(let how):
            guard end == nil else { return check(now) }
            end = how
            let actions: [Action] = [.report(.exited(how))]
            // Look before sending signals: usually the command has left nothing behind.
            noteFinish(now)
            return actions + [.lookForLeft]
        case .left(let isAnyLeft): return looked(isAnyLeft)
        case .tick: return check(now)
        }
    }

    private mutating func noteFinish(_ now: BootTime) {
        guard end != nil else { return }
        if ending == nil, !isPatient(at: now) {
            ending = (.finished, min(now + timing.killGrace, killAt))
        }
        // Processes that the command has left must not make even a short drain run out.
        guard let drainEnd, now < drainEnd, let due = ending?.killAt else { return }
        ending?.killAt = min(due, drainEnd - timing.margin)
    }

    private mutating func begin(_ reason: GuardReason, _ now: BootTime) -> [Action] {
        guard ending == nil || (ending?.reason == .finished && !wasTerminated) else { return [] }
        ending = (reason, min(now + timing.killGrace, killAt))
        wasTerminated = true
        return [.report(.ending(reason)), .signalAll(SIGTERM)]
    }

    private mutating func check(_ now: BootTime) -> [Action] {
        var actions: [Action] = []
        noteFinish(now)
        // A guard that wakes late reports the reason that came first.
        if ending == nil, overtimeAt <= min(now, termAt) { actions += begin(.overtime, now) }
        if ending == nil {
            if !isWarned, now >= jeopardyAt {
                isWarned = true
                actions += [.report(.jeopardy), .startJeopardyCommand]
            }
            guard now >= termAt else { return end == nil ? actions : actions + [.lookForLeft] }
            actions += begin(.deadline, now)
        }
        guard let ending else { return actions }
        // A later deadline does not move `killAt`, and deadlines never get earlier.
        if now >= ending.killAt { actions.append(.signalAll(SIGKILL)) }
        if end != nil { actions.append(.lookForLeft) }
        return actions
    }

    private mutating func looked(_ isAnyLeft: Bool) -> [Action] {
        guard isAnyLeft else {
            isOver = true
            return [.report(.gone), .finish]
        }
        guard ending != nil, !wasTerminated else { return [] }
        wasTerminated = true
        return [.report(.ending(.finished)), .signalAll(SIGTERM)]
    }
}
