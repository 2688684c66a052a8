import Foundation

/// The times of a ``RunBudget`` that a guard needs, and the options for the end of its command.
struct GuardTiming: Hashable, Sendable {
    /// The time from SIGTERM to SIGKILL.
    var killGrace: Duration
    /// The time from SIGKILL to the deadline.
    var margin: Duration
    /// The time from the report of jeopardy to the deadline.
    var jeopardyLead: Duration
    /// The time from the start of the command to SIGTERM. Nil: no limit.
    var maxTime: Duration?
    /// Whether drains and the signals of latchctl go only to the command's first process.
    var sparesChildren: Bool = false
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
        /// Pass a signal on to the first process only.
        case signalCommand(Int32)
        /// Send SIGTERM and SIGCONT to the first process only.
        case terminateCommand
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
    /// The time in which a process may follow the command by itself, as a logger does.
    static let settling: Duration = .milliseconds(500)
    /// A command that outlives a signal by this time has not taken it as a request to end. Many
    /// reload at SIGHUP.
    static let survival: Duration = .seconds(60)

    private let timing: GuardTiming
    private var deadline: BootTime
    private var overtimeAt: BootTime = BootTime(nanoseconds: .max)
    private var isWarned = false
    /// Set once the command is being ended. `killAt` is the latest moment for SIGKILL.
    private var ending: (reason: GuardReason, killAt: BootTime)?
    private var end: ProcessEnd?
    /// The end of the last drain. It never delays the signals of the deadline.
    private var drainEnd: BootTime?
    /// The last signal for the command that may mean "end".
    private var toldAt: BootTime?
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

    /// Notes a signal that the command has probably got.
    mutating func noteSignal(_ number: Int32, at now: BootTime) {
        if RunCore.endingSignals.contains(number) { toldAt = now }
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
            toldAt = now
            let request: Action = timing.sparesChildren ? .terminateCommand : .signalAll(SIGTERM)
            return (ending == nil ? [request] : []) + check(now)
        case .order(.moveDrain(let moment)):
            drainEnd = moment
            return check(now)
        case .order(.signal(let number)):
            let pass: Action = timing.sparesChildren ? .signalCommand(number) : .signalGroup(number)
            return [pass] + check(now)
        case .orphaned: return begin(.orphaned, now) + check(now)
        case .commandEnded(let how):
            guard end == nil else { return check(now) }
            end = how
            var actions: [Action] = [.report(.exited(how))]
            if let toldAt, now < toldAt + Self.survival { actions.insert(.report(.told), at: 0) }
            // Look before sending signals: usually the command has left nothing behind.
            noteFinish(now)
            // Nobody has told the children of the drain yet.
            if timing.sparesChildren, ending == nil { actions.append(.signalAll(SIGTERM)) }
            return actions + [.lookForLeft]
        case .left(let isAnyLeft): return looked(isAnyLeft, now)
        case .tick: return check(now)
        }
    }

    private mutating func noteFinish(_ now: BootTime) {
        guard end != nil else { return }
        if ending == nil, !isPatient(at: now) {
            let settled: BootTime = max(now, min(now + Self.settling, overtimeAt))
            ending = (.finished, min(settled + timing.killGrace, killAt))
        }
        // Processes that the command has left must not make even a short drain run out.
        guard let drainEnd, now < drainEnd, let due = ending?.killAt else { return }
        ending?.killAt = min(due, drainEnd - timing.margin)
    }

    private mutating func begin(_ reason: GuardReason, _ now: BootTime) -> [Action] {
        guard !wasTerminated else { return [] }
        let first: GuardReason = ending?.reason ?? reason
        ending = (first, min(now + timing.killGrace, latestKill))
        wasTerminated = true
        return [.report(.ending(first)), .signalAll(SIGTERM)]
    }

    /// Whatever brings SIGKILL forward shortens ``settling`` first, and then the grace.
    private mutating func endLeftovers(_ now: BootTime) -> [Action] {
        isEndingLeftovers && now >= latestKill - timing.killGrace ? begin(.finished, now) : []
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
        actions += endLeftovers(now)
        guard let ending else { return actions }
        // A later deadline does not move `killAt`, and deadlines never get earlier.
        if now >= ending.killAt { actions.append(.signalAll(SIGKILL)) }
        if end != nil { actions.append(.lookForLeft) }
        return actions
    }

    private mutating func looked(_ isAnyLeft: Bool, _ now: BootTime) -> [Action] {
        guard isAnyLeft else {
            isOver = true
            return [.report(.gone), .finish]
        }
        return endLeftovers(now)
    }
}
