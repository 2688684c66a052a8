/// Drains: the beginning of an operator's, and the deadlines of all.
extension LatchMachine {
    /// Asks a holder to release its latch. A repetition never gives it more time.
    mutating func drain(_ order: DrainOrder, _ step: inout Step) -> Answer {
        let (name, slot) = (order.latch, order.slot)
        guard Drain.times.contains(order.milliseconds) else { return .refused(.invalid) }
        guard let latch = state.primitives[name]?.value else { return .refused(.noSuchPrimitive) }
        guard !latch.showsKeys else { return .refused(.onlyForKeys) }
        guard latch.isCurrent(token: order.fencingToken, in: slot),
            let holder = latch.queue.holder(of: slot)
        else { return .refused(.tokenMoved) }
        var successor: Participant?
        if let participant = order.successor {
            guard let ticket = heir(named: participant, in: name) else {
                return .refused(objection(toHeir: participant, in: name))
            }
            let objection = latch.objection(
                toRemoving: Queue.Ticket(slot), for: ticket, at: moment(of: step))
            if let objection { return .refused(objection) }
            successor = latch.queue[ticket]
        }
        let kind: DrainKind = successor == nil ? .eviction : .handOver
        // Before level 4, an order repeats any other one.
        let earlier: Drain? = latch.drains[slot]?.requests.first { old in
            guard state.isRevised else { return old.kind != .preemption }
            // From level 5 on, a repetition may choose another waiter of the same name.
            return old.kind == kind && (old.successor?.key == successor?.key || state.level >= 5)
                && (old.successor?.name ?? "").hasSameBytes(as: order.successor ?? "")
        }
        let deadline = state.time.deadline(timeout: order.milliseconds)
        let drain = Drain(
            kind: kind, holder: holder.key,
            successor: successor.map { ($0.key, $0.name) },
            deadlineMilliseconds: min(deadline, earlier?.deadlineMilliseconds ?? .max),
            author: step.caller)
        changeDrain(in: slot, of: name, &step) { latch, turnover in
            latch.set(kind, to: drain, in: slot, &turnover)
            latch.markCalledOff(kind, in: slot) { _ in earlier != nil }
            latch.record(
                kind, for: order.successor ?? "", by: drain.author, in: slot, at: turnover.moment)
        }
        return .latched(latchState(name) ?? LatchState(), index: step.index)
    }

    private mutating func changeDrain(
        in slot: Int, of name: PrimitiveName, _ step: inout Step,
        _ change: (inout Primitive, inout Turnover) -> Void
    ) {
        changeLatch(name, &step) { latch, turnover in
            change(&latch, &turnover)
            turnover.concernsPreemption =
                latch.drains[slot] == nil || latch.concernsPreemption(Queue.Ticket(slot))
            return .unchanged
        }
    }

    /// Ends the drains and pauses whose time is over, up to the limit for one entry.
    ///
    /// Such a drain is older than this entry, and so is its grant. So its slot can pass on.
    mutating func endOverdueDrains(_ step: inout Step) {
        var portion = Portion(size: limits.workPerEntry)
        for _ in 0..<limits.sessionsPerExpiry {
            guard let alarm = state.alarms.first, alarm.milliseconds < logTimeMilliseconds else {
                return
            }
            let (name, slot) = (alarm.name, alarm.slot)
            let overdue = state.primitives[name]?.value.drains[slot]
            // At the end of a pause, the preemptors begin to ask.
            let first: Participant? =
                state.isRevised
                ? state.primitives[name]?.value.queue.preemptors(limit: 1).first : nil
            let key: ParticipantKey? = overdue?.holder ?? first?.key
            guard portion.admit(crowd: key.map { crowd(around: $0, in: name) } ?? 0) else { return }
            guard var drain = overdue?.requests.first(where: { !$0.isForced }) else {
                changeLatch(name, &step) { _, _ in .unchanged }
                continue
            }
            drain.isForced = true
            changeDrain(in: slot, of: name, &step) { $0.set(drain.kind, to: drain, in: slot, &$1) }
            if drain.kind == .preemption {
                endGroup(of: drain.holder, .evicted, &step)
                withdrawForGood(drain.holder, from: name, .evicted, &step)
            } else if !force(drain, in: slot, of: name, &step) {
                changeDrain(in: slot, of: name, &step) {
                    $0.callOff(drain.kind, in: slot, &$1)
                }
            }
        }
    }

    /// Lists the drains and the pause that a change has begun or ended, and tells the leases.
    mutating func noteDrains(of name: PrimitiveName, _ turnover: Turnover, _ step: inout Step) {
        step.latchChanged(name)
        for (slot, old, new) in turnover.alarms {
            if let old { state.alarms.remove(Alarm(milliseconds: old, name: name, slot: slot)) }
            if let new { state.alarms.insert(Alarm(milliseconds: new, name: name, slot: slot)) }
        }
        for (key, isAsked) in turnover.asked {
            if isAsked { state.asked.insert(key) } else { state.asked.remove(key) }
            let news = Outcome.leaseChanged(key.owner)
            if state.isLiveLease(key.owner), step.outcomes.last != news {
                step.outcomes.append(news)
            }
        }
    }

    /// The drains of a lease's grants, by request id: at most ``Limits/drainsPerReport``.
    package func drains(of id: LeaseID, from first: UInt64 = 0, through last: UInt64 = .max)
        -> [DrainView]
    {
        var found: [DrainView] = []
        var keys = state.asked.from(ParticipantKey(lease: id, requestID: first))
        while found.count < Limits.drainsPerReport, let key = keys.next(), key.owner == id,
            key.requestID <= last
        {
            guard let name = latch(of: key), let latch = state.primitives[name]?.value,
                let slot = latch.queue.ticket(of: key).flatMap(Queue.slot(of:)),
                let view = latch.view(ofDrainIn: slot, at: logTimeMilliseconds)
            else { continue }
            found.append(view)
        }
        return found
    }
}

extension ReplicatedState {
    /// Lists the drains and the pause of a whole latch, or takes them off the lists.
    mutating func list(drainsOf latch: Primitive, _ name: PrimitiveName, isThere: Bool) {
        guard latch.extras != nil else { return }
        for alarm in latch.alarms(as: name) {
            if isThere { alarms.insert(alarm) } else { alarms.remove(alarm) }
        }
        for (_, drain) in latch.drains where drain.holder.isOfLease {
            if isThere { asked.insert(drain.holder) } else { asked.remove(drain.holder) }
        }
    }
}
