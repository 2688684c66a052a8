import LatchMachine
import LatchNode
import RaftCore

/// The log time of one leader in one term, from its `leaderElected` entry on. The other times are
/// on the clock of its process.
struct LeaderClock {
    let term: Term
    /// The log time is in this range. It may lag during a pause, a transfer, or a late drain.
    var logTime: ClosedRange<UInt64>
    var wasHeld = false
    var stampedAt: UInt64
    /// The index of its newest `leaderElected` or `expire` entry. The next expiry waits for it.
    var awaited: UInt64
    /// The last refusal that reached the node. It then proposes no expiry for a moment.
    var refusedAt: UInt64 = 0
    /// The times from which an expiry entry and a stamp of the log time are due.
    var expiryDueAt: UInt64?
    var stampDueAt: UInt64?
    /// The work of the model at an index, kept from turn to turn.
    var work = (index: UInt64(0), nextExpiry: UInt64.max, needsLogTime: false)
}

// I45: nothing ends late. Log time keeps pace with the leader's clock, is in the log once a second,
// and the leader proposes each expiry within moments.
extension Simulation {
    /// A leader looks at a limited number of sessions in a turn, and pauses after a refusal.
    private static let expiryDelay: UInt64 = 40
    private static let stampInterval: UInt64 = 1_000

    /// Moves a leader's log time to this turn, and checks that its own commands were not due
    /// earlier.
    func advanceLogTime(of process: SimulatedProcess, _ raft: Raft) throws(Violation) {
        let (record, clock) = (process.record, process.clock)
        guard var leading = record.leading.take(), raft.role == .leader,
            leading.term == raft.currentTerm
        else { return }
        let (step, isPaused) = (clock - record.turnedAt, record.stops != process.stops)
        let timeout = options.settings.electionTimeoutMilliseconds.lowerBound
        let isHeld: Bool =
            process.node?.holdsLogTime == true && record.applied < raft.log.lastIndex.rawValue
        let lags = isPaused || leading.wasHeld || raft.isTransferring || isHeld
        let earliest = leading.logTime.lowerBound + (lags ? 0 : step)
        leading.logTime =
            earliest...leading.logTime.upperBound + (isPaused ? min(step, timeout) : step)
        leading.wasHeld = raft.isTransferring || isHeld
        if lags { (leading.expiryDueAt, leading.stampDueAt) = (nil, nil) }
        record.leading = leading
        if let due = leading.expiryDueAt {
            try require(
                clock <= max(due, leading.refusedAt) + Self.expiryDelay, "I45 never late",
                "\(process.id) has proposed no expiry for \(clock - due) ms")
        }
        if let due = leading.stampDueAt {
            // The next heartbeat brings it.
            try require(
                clock <= due + timeout / 2 + Self.deliveryDelay, "I45 never late",
                "\(process.id) has written no log time for \(clock - leading.stampedAt) ms")
        }
    }

    /// Notes after a turn when the leader's own commands are due.
    func planDuties(of process: SimulatedProcess, _ raft: Raft) {
        let (record, clock) = (process.record, process.clock)
        guard var leading = record.leading, !options.hasSmallLog else { return }
        if leading.work.index != record.applied {
            let model = truth.models[record.applied]
            leading.work = (record.applied, model.nextExpiry, model.needsLogTime)
        }
        let (next, logTime) = (leading.work.nextExpiry, leading.logTime.lowerBound)
        let isHeldBack = options.hasSmallBacklog && record.applied < raft.commitIndex.rawValue
        if record.applied < leading.awaited || next == .max || isHeldBack {
            leading.expiryDueAt = nil
        } else if next < logTime {
            leading.expiryDueAt = min(leading.expiryDueAt ?? clock, clock)
        } else {
            leading.expiryDueAt = clock + next + 1 - logTime
        }
        let isIdle = leading.work.needsLogTime && record.applied == raft.log.lastIndex.rawValue
        leading.stampDueAt =
            isIdle ? leading.stampDueAt ?? max(clock, leading.stampedAt + Self.stampInterval) : nil
        record.leading = leading
    }

    /// Checks an entry that a leader appends: its times, and its command if a node made it.
    func checkAppended(
        _ entry: LogRecord, at index: UInt64, by process: SimulatedProcess, in term: Term
    ) throws(Violation) {
        let (record, clock, stamp) = (process.record, process.clock, entry.logTimeMilliseconds)
        func expect(_ condition: Bool, _ text: @autoclosure () -> String) throws(Violation) {
            try require(condition, "I45 never late", "\(process.id) writes \(entry): \(text())")
        }
        try expect(entry.wallTimeMilliseconds == wallTime, "the wall clock says \(wallTime)")
        if case .leaderElected(let grace, _) = entry.command {
            let last = truth.models[record.applied].logTime
            try checkGrace(grace, of: process)
            try expect(
                record.leading == nil
                    && (last...last + clock - record.timers.electedAt).contains(stamp),
                "the log time was \(last) at its election")
            record.leading = LeaderClock(
                term: term, logTime: stamp...stamp, stampedAt: clock, awaited: index)
        }
        if processes.allSatisfy({ ($0.id.number == entry.origin) == ($0 === process) }) {
            try checkWithdrawal(entry.command, number: entry.number, by: process)
        }
        if case .closeGap(let session, let requestID) = entry.command {
            let key = StreamKey(session: session, stream: requestID)
            let held = truth.models.firstEarly[key].flatMap { truth.commitTime(of: $0) }
            let waited = now - min(held ?? now, firstGets[key] ?? now)
            let half = options.requestTimeoutMilliseconds / 2
            try require(
                waited * 106 / 100 + 1 >= min(options.gapTimeoutMilliseconds, half), "I44 refusals",
                "node \(entry.origin) gives up on a request id of \(session) after \(waited) ms")
        }
        guard let logTime = record.leading?.logTime else { return }
        try expect(logTime.contains(stamp), "its clock gives the log time \(logTime)")
        record.leading?.logTime = stamp...stamp
        record.leading?.stampedAt = clock
        record.leading?.stampDueAt = nil
        guard case .expire(let listed) = entry.command else { return }
        record.leading?.awaited = index
        let model = truth.models[record.applied]
        let due = model.dueSessions(at: stamp)
        try expect(
            options.limits.sessionsPerExpiry == 1 || listed == due, "the sessions \(due) are over")
    }

    /// I43: a node withdraws only acquisitions whose owner has lacked the right, by rules that it
    /// knew to be current.
    func checkWithdrawal(
        _ command: Command, number: UInt64, by process: SimulatedProcess
    ) throws(Violation) {
        let index = observer.commitIndex.rawValue
        guard case .withdraw(let lease, let requestIDs) = command,
            let session = truth.models[index].sessions[lease]
        else { return }
        try checkRoom(forWithdrawal: number, of: process)
        for stay in requestIDs.compactMap({ session.stays[$0] }) {
            let known = process.record.rulesKnownFrom.map {
                truth.models.rules(in: max($0, stay.since)...index)
            }
            try require(
                known?.contains { !$0.allows(session.owner, .hold, on: stay.latch) } == true,
                "I43 rights",
                "\(process.id) withdraws \(stay) of \(session.owner), who has the right")
        }
    }
}
