import LatchMachine
import RaftCore

/// The calls whose command is applied, and whose work goes on in portions.
///
/// The answer to a revocation says that the latches are free, and that to a deletion that they are
/// gone. So it waits for the last portion, for as long as portions come.
struct UnfinishedCalls {
    struct Call {
        let command: Command
        let waiter: Waiter
        let answer: Answer
        let index: UInt64
        let deadline: Instant
    }

    /// Oldest first.
    private var calls: [Call] = []
    /// No call is overdue before this moment, because a portion was applied a short time ago.
    private var patienceEnd = Instant(milliseconds: 0)
    /// The machine's index at the last look. Not only a portion finishes a call: so does the end of
    /// the lease whose group it releases.
    private var seen: UInt64 = 0

    var count: Int { calls.count }
    var isEmpty: Bool { calls.isEmpty }
    /// A call that overtook an older one may wait for that one's deadline.
    var nextDeadline: Instant { calls.first.map { max($0.deadline, patienceEnd) } ?? .never }

    mutating func add(_ call: Call) { calls.append(call) }

    mutating func notePortion(waitingUntil end: Instant) { patienceEnd = end }

    /// Removes and returns the calls that are finished or overdue.
    mutating func removeDue(at now: Instant, by machine: LatchMachine) -> [Call] {
        guard seen != machine.lastApplied || nextDeadline <= now else { return [] }
        var due: [Call] = []
        seen = machine.lastApplied
        calls.removeAll { [patienceEnd] call in
            let isDue =
                max(call.deadline, patienceEnd) <= now || !machine.isUnfinished(call.command)
            if isDue { due.append(call) }
            return isDue
        }
        return due
    }

    mutating func removeAll() -> [Call] { calls.takeAll() }
}
