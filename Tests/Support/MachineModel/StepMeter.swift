package import LatchMachine

/// Builds a large state in one machine, and measures the longest of the steps that follow.
package struct StepMeter {
    /// The largest inputs: those of the manual, or a small copy of them.
    package struct Scale: Sendable {
        package var limits = Limits()
        /// The latches of one `Delete`.
        var deleted = 100
        var slots = Limits.slotsPerLatch
        /// The Atomix streams that one node serves.
        var streams = 50_000

        package static let full = Scale()
        /// A portion is as large beside a queue and beside the keys of a lease as in `full`.
        package static let small: Scale = {
            var scale = Scale(deleted: 12, slots: 32, streams: 16)
            (scale.limits.workPerEntry, scale.limits.participantsPerWork) = (8, 4)
            (scale.limits.sessionsPerExpiry, scale.limits.contendersPerLatch) = (8, 32)
            (scale.limits.acquisitionsPerLease, scale.limits.sessions) = (400, 400)
            (scale.limits.keysPerLease, scale.limits.keysInAll) = (16, 400)
            scale.limits.jobs = 400
            return scale
        }()
    }

    let scale: Scale
    var limits: Limits { scale.limits }
    /// The holders of a crowded latch. As many waiters fit behind them, and one more.
    var crowd: Int { min(scale.slots, (limits.contendersPerLatch - 1) / 2) }
    var machine: LatchMachine
    var time: UInt64 = 0
    private let isPortioned: Bool
    private let clock: (() -> UInt64)?
    private var outcomes: [Outcome] = []

    /// The number of measured steps, and the most that one has taken.
    package private(set) var steps = 0
    package private(set) var nanoseconds: UInt64 = 0
    /// The most work of one entry: its outcomes and changed keys, the participants and ledgers that
    /// it removes, the drains that it begins or ends, or the names in its frames.
    package private(set) var work = 0
    /// The first command that the machine has refused. The counts then mean nothing.
    package private(set) var refusal: String?

    /// - Parameters:
    ///   - isPortioned: False for the commands of a cluster below level 3.
    ///   - clock: The CPU time in nanoseconds. With it, the meter counts no work, because that
    ///     needs a copy of the machine, which makes each change slower.
    package init(_ scale: Scale, isPortioned: Bool = true, clock: (() -> UInt64)? = nil) {
        (self.scale, self.isPortioned, self.clock) = (scale, isPortioned, clock)
        machine = LatchMachine(limits: scale.limits)
    }

    /// Applies a command without measuring it. Returns the number of its entry.
    @discardableResult
    mutating func apply(_ command: Command) -> UInt64 {
        let index = machine.lastApplied + 1
        var envelope =
            isPortioned ? CommandEnvelope(command.revised).portioned : CommandEnvelope(command)
        envelope.beginsLevel5 = isPortioned && machine.level < 5
        let record = LogRecord(
            origin: 1, number: index, logTimeMilliseconds: time, envelope: envelope)
        outcomes.removeAll(keepingCapacity: true)
        machine.apply(record, at: index, raftTerm: 1, into: &outcomes)
        switch outcomes.last {
        case .answer(.refused)?, .answer(.keyed(.refused, _))?:
            refusal = refusal ?? "the machine refuses \(command): \(outcomes.suffix(1))"
        default: break  // default: open set (all other answers)
        }
        return index
    }

    @discardableResult
    mutating func measure<Value>(_ body: (inout Self) -> Value) -> Value {
        let began = clock?() ?? 0
        let value = body(&self)
        (steps, nanoseconds) = (steps + 1, max(nanoseconds, (clock?() ?? 0) - began))
        return value
    }

    mutating func measure(_ command: Command) {
        let before = clock == nil ? machine : nil
        measure { $0.apply(command) }
        guard let before else { return }
        func size(_ latch: LatchView?) -> Int {
            latch.map { $0.holderCount + $0.waiterCount + $0.ledgerCount } ?? 0
        }
        var (told, removed, asked, names) = (outcomes.count, 0, 0, 0)
        for outcome in Set(outcomes) {
            if case .keysChanged(let events) = outcome { told += events.count }
            if case .changed(let name) = outcome {
                removed += size(before.view(name)) - size(machine.view(name))
                let drains = [before, machine].map { $0.view(name)?.drains.count ?? 0 }
                asked += abs(drains[0] - drains[1])
            }
            if case .frame(_, let frame) = outcome, case .changed(let state) = frame.content {
                names += state.participants.count
            }
        }
        work = max(work, told, removed, asked, names)
    }

    /// Lets time pass, and measures what the leader then does by itself, until nothing is left.
    mutating func lead(after milliseconds: UInt64 = 0) {
        time += milliseconds
        while true {
            if machine.nextExpiryMilliseconds ?? .max < time {
                let due = measure { $0.machine.expiredSessions(at: $0.time) }
                if !due.isEmpty || machine.hasOverdueWork(at: time) { measure(.expire(due)) }
            } else if machine.needsSweep {
                measure(.sweep)
            } else {
                return
            }
        }
    }

    /// Measures the search and the withdrawal of each portion, as a node makes them.
    mutating func withdraw(
        from lease: LeaseID, looks: Int = LatchMachine.looksPerPortion,
        where isForbidden: (PrimitiveName) -> Bool
    ) {
        var start: UInt64? = 0
        while let first = start {
            let (found, next) = measure {
                $0.machine.acquisitions(of: lease, from: first, looks: looks, where: isForbidden)
            }
            if !found.isEmpty { measure(.withdraw(lease, requestIDs: found.map(\.requestID))) }
            start = next
        }
    }

    // MARK: Large states

    static func name(_ number: Int) -> PrimitiveName {
        PrimitiveName(namespace: "default", name: "order-\(number)")
    }

    /// Grants a lease with `count` acquisitions, which go round the first `latches` latches.
    @discardableResult
    mutating func lease(
        _ count: Int, in latches: Range<Int>, timeout: UInt64 = 86_400_000,
        wait: UInt64 = Acquisition.withoutLimit, slots: Int = 1, mode: Mode = Mode(),
        also: Range<Int> = 0..<0
    ) -> LeaseID {
        let lease = apply(.grantLease(timeoutMilliseconds: timeout))
        for number in 0..<count {
            let request = Acquisition(
                Self.name(latches.lowerBound + number % latches.count), lease: lease,
                requestID: UInt64(number * (also.count + 1) + 1), participant: "host-4711-9c1e",
                waitMilliseconds: wait, slots: slots, mode: mode, also: also.map(Self.name))
            apply(.acquire(request))
        }
        return lease
    }

    @discardableResult
    mutating func session(
        on latch: Int, timeout: UInt64 = 1_000, participants: Int = 0, hasStream: Bool = false
    ) -> SessionID {
        let name = Self.name(latch)
        let session = apply(.openSession(name, timeoutMilliseconds: timeout))
        for number in 0..<participants {
            apply(Command.join(name, session, requestID: 0, participant: "p\(number)").briefly)
        }
        if hasStream { apply(.openStream(name, session, requestID: 1, index: .max)) }
        return session
    }

    mutating func order(_ order: JobOrder, for latches: Range<Int>) {
        for number in latches { apply(.job(Self.name(number), order)) }
    }

    /// Fills the keys of the cluster with full leases, which all wait in the returned latch.
    @discardableResult
    mutating func fillKeys() -> PrimitiveName {
        for id in 1...Int64(limits.keysInAll / limits.keysPerLease) {
            apply(.keyed(.grant(id, seconds: 5)))
            for number in 0..<limits.keysPerLease {
                let key = ByteString(number == 0 ? "lock/\(id)" : "key-\(number)-\(id)")
                let put = KeyPut(key, value: ByteString("\(id)"), lease: id)
                apply(.keyed(.transact(Transaction(then: [.put(put)]))))
            }
        }
        return PrimitiveName(key: ByteString("lock"))
    }
}
