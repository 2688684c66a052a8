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
        /// The entry and the log time since which preemptors ask; nil before level 4.
        var began: (index: UInt64, time: UInt64)?

        var heir: Participant? { kind == .handOver ? successor : nil }
    }

    /// A ``DrainRecord`` that the model can make.
    struct Request: Equatable, Sendable {
        let kind: DrainKind
        let names: [String]
        let times: [UInt64]
        let isInPause: Bool
        var isCalledOff = false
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

    private mutating func change(_ slot: Int, of name: PrimitiveName, _ body: (inout Slot) -> Void)
    {
        guard var held = latches[name]?.slots[slot] else { return }
        body(&held)
        if held.order != nil, held.preemption != nil { marks.append(.askedByBoth) }
        latches[name]?.slots[slot] = held
        if let key = held.holder?.key { noteDrainNews(for: key) }
        outcomes.append(.changed(name))
    }

    /// The trace that a drain leaves from level 4 on.
    private func trace(of drain: Drain, by author: String, in name: PrimitiveName) -> Request? {
        guard isRevised else { return nil }
        let names = [drain.successor?.name ?? "", author]
        return Request(
            kind: drain.kind, names: names, times: [logTime, wallTime],
            isInPause: latches[name]?.pause != nil)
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
            guard latch.pause == nil else { return .refused(.paused) }
            successor = self.successor(named: target, in: latch)
            guard successor.map({ mayHold($0, in: latch) }) == true else {
                return .refused(.noSuchParticipant)
            }
        }
        var deadline = logTime + order.milliseconds
        if latch.slots[slot].drain != nil { marks.append(.replacedDrain) }
        let kind: DrainKind = successor == nil ? .eviction : .handOver
        var old = isRevised ? latch.slots[slot].asked[kind] : latch.slots[slot].order
        if isRevised, let successor, let heir = old?.heir,
            isAtLevel5 ? heir.name != successor.name : !heir.isSame(as: successor)
        {
            old = nil
        }
        if let old { deadline = min(deadline, old.deadline) }
        let new = Drain(kind: kind, deadline: deadline, successor: successor, author: caller)
        change(slot, of: name) { [isRevised, request = trace(of: new, by: caller, in: name)] in
            if !isRevised { $0.asked = [:] }
            if old == nil { $0.callOff(kind) }
            $0.asked[kind] = new
            $0.note(request)
        }
        settle(name)
        return fullAnswer(name)
    }

    mutating func callOffHandOvers(in name: PrimitiveName) {
        guard isRevised, let latch = latches[name] else { return }
        for (slot, held) in latch.slots.enumerated() {
            guard let heir = held.order?.heir,
                latch.pause != nil || !latch.waiters.contains(where: heir.isSame)
            else {
                continue
            }
            marks.append(.drainLapsed)
            change(slot, of: name) { $0.callOff(.handOver) }
        }
    }

    /// Calls off the evictions that nobody had asked for before a pause.
    mutating func callOffEvictions(in name: PrimitiveName) {
        for (slot, held) in (latches[name]?.slots ?? []).enumerated()
        where held.asked[.eviction] != nil {
            let running = held.ledger.last?.requests.filter {
                $0.kind == .eviction && !$0.isCalledOff
            }
            guard running?.min(by: { $0.times[0] < $1.times[0] })?.isInPause == true else {
                continue
            }
            change(slot, of: name) { $0.callOff(.eviction) }
        }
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
            let rival = isRevised ? latch.waiters.first(where: \.mode.preempts) : nil
            let key = slot.flatMap { latch.slots[$0].holder?.key } ?? rival?.key
            guard tally.add(key.map { crowd(around: $0, in: name) } ?? 0, upTo: limits.workPerEntry)
            else { return }
            if let slot { force(slot, of: name, latch) }
            outcomes.append(.changed(name))
            settle(name)
        }
    }

    private mutating func force(_ slot: Int, of name: PrimitiveName, _ latch: Latch) {
        guard let drain = latch.slots[slot].nextToForce, let holder = latch.slots[slot].holder
        else {
            return
        }
        change(slot, of: name) { $0.asked[drain.kind]?.isForced = true }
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
            change(slot, of: name) { $0.callOff(.handOver) }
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
        let rivals = latch.pause == nil ? rivals(in: latch) : [:]
        if latch.slots.allSatisfy({ $0.holder?.mode.mayBeAsked != true }),
            latch.waiters.contains(where: \.mode.preempts)
        {
            marks.append(.sparedDeafHolder)
        }
        let unwanted = latch.heldSlots.filter {
            latch.slots[$0].preemption?.isForced == false && rivals[$0] == nil
        }
        for slot in unwanted { change(slot, of: name) { $0.callOff(.preemption) } }
        if !unwanted.isEmpty {
            marks.append(.preemptionCalledOff)
            if let culprit { noteFailure(of: culprit, began: logTime, in: name) }
        }
        let pause = latches[name]?.failures.flatMap { $0.isPaused ? $0.priority : nil }
        for (slot, asking) in rivals.sorted(by: { $0.key < $1.key }) {
            let held = latch.slots[slot]
            let mayBegin = pause.map { isRevised && $0 < asking[0].mode.priority } ?? true
            if held.preemption == nil, mayBegin, isRevised || held.order == nil {
                ask(slot, of: name, for: asking, since: (index, logTime))
                marks.append(latch.isRead ? .preemptedReader : .beganPreemption)
                if latch.slotCount > 1 { marks.append(.preemptedInSemaphore) }
                if held.holder?.mode.keepsGrant == true { marks.append(.onlyAsked) }
            } else if isRevised, let old = held.preemption, !old.isForced {
                let first = asking.first { $0.key == old.successor?.key } ?? asking[0]
                let began = old.deadline - min(old.deadline, first.mode.preemptMilliseconds ?? 0)
                ask(slot, of: name, for: asking, since: old.began ?? (0, min(began, logTime)))
            }
        }
    }

    /// The preemptors that ask the holder of each slot.
    private func rivals(in latch: Latch) -> [Int: [Participant]] {
        func rank(_ slot: Int) -> (Int, UInt64, Int, Int, Int) {
            let (held, mode) = (latch.slots[slot], latch.slots[slot].holder?.mode ?? Mode())
            guard isRevised else {
                return (Int(mode.priority), 0, held.drain == nil ? 1 : 0, 0, slot)
            }
            let isGone = held.preemption?.isForced == true && !latch.isRead
            let asked = held.preemption == nil ? UInt64.max : held.preemption?.began?.index ?? 0
            let (unordered, keeping) = (held.order == nil ? 1 : 0, mode.keepsGrant ? 1 : 0)
            return (isGone ? Int.min : Int(mode.priority), asked, unordered, keeping, slot)
        }
        let hearing = latch.heldSlots.filter { latch.slots[$0].holder?.mode.mayBeAsked == true }
            .sorted { rank($0) < rank($1) }
        if isRevised, latch.isRead, hearing.count < latch.heldSlots.count { return [:] }
        let all = latch.waiters.filter(\.mode.preempts)
        var rivals: [Int: [Participant]] = [:]
        for rival in all.prefix(latch.slotCount + (isRevised ? 63 : 0)) {
            let lower = hearing.filter { rank($0).0 < Int(rival.mode.priority) }
            let own = lower.first { rivals[$0] == nil } ?? (isRevised ? lower.first : nil)
            for slot in lower where latch.isRead || slot == own {
                rivals[slot, default: []].append(rival)
            }
        }
        return rivals
    }

    /// Gives a holder the earliest deadline of those who ask.
    private mutating func ask(
        _ slot: Int, of name: PrimitiveName, for rivals: [Participant],
        since began: (index: UInt64, time: UInt64)
    ) {
        let (old, now) = (latches[name]?.slots[slot].preemption, logTime)
        let wishes: [Drain] = rivals.map { rival in
            let time = rival.mode.preemptMilliseconds ?? 0
            var end = max(began.time, rival.asksSince) + time
            if let old, end < old.deadline { end = min(old.deadline, now + time) }
            return Drain(
                kind: .preemption, deadline: end, successor: rival, began: isRevised ? began : nil)
        }
        func urgency(_ wish: Drain) -> (UInt64, UInt64) {
            (wish.deadline, wish.successor?.mode.preemptMilliseconds ?? 0)
        }
        guard let first = wishes.indices.min(by: { urgency(wishes[$0]) < urgency(wishes[$1]) })
        else { return }
        let new = wishes[first]
        let traces: [Request?] = zip(wishes, rivals).map {
            trace(of: $0, by: sessions[$1.key.owner]?.owner ?? "", in: name)
        }
        let isNew = old?.began == nil || old?.successor?.key != new.successor?.key
        // A lease that has ended has no owner, so only the participant's name is known.
        let known = rivals.map { [$0.name, sessions[$0.key.owner]?.owner].compactMap { $0 } }
        latches[name]?.slots[slot].mark(.preemption, except: known)
        if isNew { latches[name]?.slots[slot].note(traces[first]) }
        for (one, names) in zip(traces, known).prefix(4) where names.count == 2 {
            latches[name]?.slots[slot].note(one, needsRoom: true)
        }
        guard isNew || old?.deadline != new.deadline else { return }
        if old != nil { marks.append(.movedDeadline) }
        change(slot, of: name) { $0.asked[.preemption] = new }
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
        if isRevised, !failures.isPaused { failures.priority = priority }
        failures.priority =
            isRevised ? max(failures.priority, priority) : min(failures.priority, priority)
        let length = max(10_000, logTime - began) << UInt64(failures.count - 2)
        (failures.end, failures.isPaused) = (max(failures.end, logTime + length), true)
        latches[name]?.failures = failures
        marks.append(.pausedPriorities)
    }
}

extension MachineModel.Slot {
    /// The log time after which its drain is forced.
    fileprivate var deadline: UInt64 { nextToForce?.deadline ?? .max }

    private var requests: [MachineModel.Drain] {
        asked.isEmpty ? [] : [DrainKind.handOver, .eviction, .preemption].compactMap { asked[$0] }
    }

    fileprivate var nextToForce: MachineModel.Drain? {
        let all = requests.filter { $0.kind != .preemption || holder?.mode.keepsGrant != true }
        return all.filter { !$0.isForced }.min { $0.deadline < $1.deadline }
    }

    /// The request that the holder is shown.
    var drain: MachineModel.Drain? {
        requests.first(where: \.isForced) ?? nextToForce ?? preemption
    }

    fileprivate mutating func note(_ request: MachineModel.Request?, needsRoom: Bool = false) {
        guard let request, let old = ledger.last?.requests else { return }
        let running = old.filter { !$0.isCalledOff && $0.kind == request.kind }
        guard !running.map(\.names).contains(request.names) else { return }
        var kept = old
        if old.count == 4 {
            let over = (1...3).first { old[$0].isCalledOff }
            guard over != nil || !needsRoom else { return }
            kept.remove(at: over ?? 1)
        }
        ledger[ledger.count - 1].requests = kept + [request]
    }

    fileprivate mutating func callOff(_ kind: DrainKind) {
        asked[kind] = nil
        mark(kind, except: [])
    }

    fileprivate mutating func mark(_ kind: DrainKind, except asking: [[String]]) {
        let last = ledger.count - 1
        for (number, one) in ledger[last].requests.enumerated()
        where one.kind == kind && !asking.contains(where: { one.names.starts(with: $0) }) {
            ledger[last].requests[number].isCalledOff = true
        }
    }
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
