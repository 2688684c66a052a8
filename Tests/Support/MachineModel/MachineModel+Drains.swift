package import LatchMachine

// The model's drains and preemptions, and its brake for programs that crash in a loop (I55).
extension MachineModel {
    struct Drain: Sendable {
        let kind: DrainKind
        let deadline: UInt64
        /// The named waiter, or the one that preempts.
        let successor: Participant?
        var author = ""
        var isForced = false

        var heir: Participant? { kind == .handOver ? successor : nil }
    }

    struct Failures: Sendable {
        var count = 1
        var priority: Int32
        var end: UInt64
        var isPaused = false
    }

    /// A ``DrainView`` that the model can make.
    package struct KnownDrain: Equatable, Sendable {
        let kind: DrainKind
        package let requestID, token: UInt64
        let slot: Int
        let remaining: UInt64
        let successor: String
    }

    func drains(in latch: Latch, of lease: LeaseID? = nil) -> [KnownDrain] {
        latch.slots.enumerated().compactMap { number, slot in
            guard let drain = slot.drain, let key = slot.holder?.key,
                lease == nil || key.owner == lease
            else { return nil }
            let successor = drain.successor.flatMap { latch.waiters.first(where: $0.isSame) }
            return KnownDrain(
                kind: drain.kind, requestID: key.requestID, token: slot.token, slot: number,
                remaining: remaining(until: drain.deadline), successor: successor?.name ?? "")
        }
    }

    /// The requests that a renewal of the lease must report.
    package func drains(of lease: LeaseID) -> [KnownDrain] {
        let all = latches.values.flatMap { drains(in: $0, of: lease) }
        return Array(all.sorted { $0.requestID < $1.requestID }.prefix(256))
    }

    mutating func noteDrainNews(for key: ParticipantKey) {
        if key.isOfLease { notices.insert(.leaseChanged(key.owner)) }
    }

    private mutating func set(_ drain: Drain?, in slot: Int, of name: PrimitiveName) {
        latches[name]?.slots[slot].drain = drain
        if let key = latches[name]?.slots[slot].holder?.key { noteDrainNews(for: key) }
        outcomes.append(.changed(name))
    }

    // MARK: Operators

    mutating func drain(_ order: DrainOrder) -> Answer {
        let (name, slot) = (order.latch, order.slot)
        guard (1...86_400_000).contains(order.milliseconds) else { return .refused(.invalid) }
        guard let latch = latches[name] else { return .refused(.noSuchPrimitive) }
        guard !latch.showsKeys else { return .refused(.onlyForKeys) }
        guard let holder = latch.holder(of: slot, under: order.fencingToken) else {
            return .refused(.tokenMoved)
        }
        var successor: Participant?
        if let target = order.successor {
            if let rejection = objection(toHanding: holder, in: latch, to: target) {
                return .refused(rejection)
            }
            successor = self.successor(named: target, in: latch)
            guard successor.map({ mayHold($0, in: latch) }) == true else {
                return .refused(.noSuchParticipant)
            }
        }
        var deadline = logTime + order.milliseconds
        if let old = latch.slots[slot].drain {
            marks.append(.replacedDrain)
            if old.kind != .preemption { deadline = min(deadline, old.deadline) }
        }
        let kind: DrainKind = successor == nil ? .eviction : .handOver
        let new = Drain(kind: kind, deadline: deadline, successor: successor, author: caller)
        set(new, in: slot, of: name)
        settle(name)
        return fullAnswer(name)
    }

    /// Ends the drains and the pauses whose time is over.
    mutating func endOverdueDrains() {
        var tally = Tally()
        for _ in 0..<limits.sessionsPerExpiry {
            let first = latches.map { ($1.nextDeadline, $0) }.min(by: <)
            guard let (time, name) = first, time < logTime, let latch = latches[name] else {
                return
            }
            let slot = latch.slots.firstIndex { $0.deadline == time }
            let key = slot.flatMap { latch.slots[$0].holder?.key }
            guard tally.add(key.map { crowd(around: $0, in: name) } ?? 0, upTo: limits.workPerEntry)
            else { return }
            if let slot { force(slot, of: name, latch) }
            outcomes.append(.changed(name))
            settle(name)
        }
    }

    private mutating func force(_ slot: Int, of name: PrimitiveName, _ latch: Latch) {
        guard var drain = latch.slots[slot].drain, let holder = latch.slots[slot].holder else {
            return
        }
        drain.isForced = true
        set(drain, in: slot, of: name)
        settle(name)
        caller = drain.author
        defer { caller = "" }
        switch drain.kind {
        case .eviction:
            remove(at: latch.heldSlots.count { $0 < slot }, from: name, .evicted)
        case .handOver:
            let heir = drain.heir.flatMap { latch.waiters.first(where: $0.isSame) }
            if let heir, mayHold(heir, in: latch) {
                return handOver(slot, of: name, to: heir, byOperator: true)
            }
            marks.append(.drainLapsed)
            set(nil, in: slot, of: name)
        case .preemption:
            marks.append(holder.group == nil ? .preemptedByForce : .preemptedGroup)
            endGroup(of: holder.key, .out(.evicted))
            withdrawForGood(holder.key, .evicted)
        }
    }

    // MARK: Preemption

    /// Calls off the preemptions that nobody wants any more, and begins new ones.
    ///
    /// - Parameter culprit: The priority of a preemptor that has just left the queue.
    mutating func preempt(in name: PrimitiveName, blaming culprit: Int32?) {
        guard let latch = latches[name] else { return }
        let preemptors = latch.waiters.filter(\.mode.preempts)
        func rank(_ slot: Int) -> (Int32, Int, Int) {
            let held = latch.slots[slot]
            return (held.holder?.mode.priority ?? 0, held.drain == nil ? 1 : 0, slot)
        }
        let hearing = latch.heldSlots.filter { latch.slots[$0].holder?.mode.hearsDrain == true }
        var rivals: [Int: Participant] = [:]
        for (number, slot) in hearing.sorted(by: { rank($0) < rank($1) }).enumerated() {
            let rival = preemptors.dropFirst(latch.isRead ? 0 : number).first
            if let rival, rank(slot).0 < rival.mode.priority { rivals[slot] = rival }
        }
        if hearing.isEmpty, !preemptors.isEmpty { marks.append(.sparedDeafHolder) }
        let unwanted = latch.heldSlots.filter { slot in
            let drain = latch.slots[slot].drain
            return drain?.kind == .preemption && drain?.isForced == false && rivals[slot] == nil
        }
        for slot in unwanted { set(nil, in: slot, of: name) }
        if !unwanted.isEmpty {
            marks.append(.preemptionCalledOff)
            if let culprit { noteFailure(of: culprit, began: logTime, in: name) }
        }
        guard latches[name]?.failures?.isPaused != true else { return }
        for (slot, rival) in rivals where latch.slots[slot].drain == nil {
            let deadline = logTime + (rival.mode.preemptMilliseconds ?? 0)
            set(Drain(kind: .preemption, deadline: deadline, successor: rival), in: slot, of: name)
            marks.append(latch.isRead ? .preemptedReader : .beganPreemption)
            if latch.slotCount > 1 { marks.append(.preemptedInSemaphore) }
        }
    }

    // MARK: Crash loops

    /// Counts one failed term, if the change has any. Returns whether it has.
    mutating func countFailure(among change: Change, in name: PrimitiveName) -> Bool {
        let lowest = latches[name]?.waiters.last?.mode.priority ?? .max
        let failed = change.crashes.filter { $0.hasDisplaced || lowest < $0.priority }
        guard let term = failed.min(by: { ($0.priority, $0.began) < ($1.priority, $1.began) })
        else { return false }
        noteFailure(of: term.priority, began: term.began, in: name)
        return true
    }

    private mutating func noteFailure(of priority: Int32, began: UInt64, in name: PrimitiveName) {
        guard var failures = latches[name]?.failures, began <= failures.end + 600_000 else {
            latches[name]?.failures = Failures(priority: priority, end: logTime)
            return
        }
        failures.count = min(8, failures.count + 1)
        failures.priority = min(failures.priority, priority)
        let length = max(10_000, logTime - began) << UInt64(failures.count - 2)
        (failures.end, failures.isPaused) = (max(failures.end, logTime + length), true)
        latches[name]?.failures = failures
        marks.append(.pausedPriorities)
    }
}

extension MachineModel.Slot {
    /// The log time after which its drain is forced.
    fileprivate var deadline: UInt64 { drain.flatMap { $0.isForced ? nil : $0.deadline } ?? .max }
}

extension MachineModel.Latch {
    /// The log time after which a drain or the pause is over.
    var nextDeadline: UInt64 {
        slots.reduce(failures.flatMap { $0.isPaused ? $0.end : nil } ?? .max) {
            min($0, $1.deadline)
        }
    }
}

extension MachineModel.KnownDrain {
    package init(_ view: DrainView) {
        self.init(
            kind: view.kind, requestID: view.requestID, token: view.fencingToken, slot: view.slot,
            remaining: view.remainingMilliseconds, successor: view.successor)
    }
}
