/// The holders that the preemptors ask to drain, and the time that each gets.
extension Primitive {
    /// The number of preemptors that ask. It bounds the work of one change.
    var mostAsking: Int { slotCount + 63 }

    /// Whether the requests to other participants depend on this one. Working them out takes time
    /// in proportion to the holders, so no other change does it.
    func concernsPreemption(_ ticket: Queue.Ticket) -> Bool {
        guard let mode = queue[ticket]?.mode else { return false }
        guard Queue.slot(of: ticket) != nil else { return mode.preempts }
        return !mode.isShared || !mode.isPreemptible || queue.holderCount == 1
    }

    /// Asks the holders that stand in the way of a preemptor to drain, and no others.
    /// - Parameter identity: Gives nil for a lease that has ended. Its records stay as they are.
    mutating func updatePreemptions(_ turnover: inout Turnover, identity: (LeaseID) -> String?) {
        let moment: Moment = turnover.moment
        if moment.isRevised, extras?.value.isRevised != true {
            changeExtras { $0.isRevised = true }
        } else if !turnover.concernsPreemption {
            return
        }
        let wanted: SortedTable<Int, [Participant]> = preemptorsBySlot(isRevised: moment.isRevised)
        for (slot, drain) in drains where wanted[slot] == nil && drain.preemption?.isForced == false
        {
            callOff(.preemption, in: slot, &turnover)
            // The holder has heard the request, and may have given up its work for nothing.
            if let lost = turnover.lostPreemptor.take() { count(lost, &turnover) }
        }
        for (slot, preemptors) in wanted {
            guard let new = request(to: slot, of: preemptors, at: moment) else { continue }
            let old: Drain? = drains[slot]?.preemption
            markCalledOff(.preemption, in: slot) { record in
                preemptors.contains {
                    $0.name.hasSameBytes(as: record.participant)
                        && identity($0.key.owner)?.hasSameBytes(as: record.author) != false
                }
            }
            let isNew: Bool = new.successor?.key != old?.successor?.key || old?.began == nil
            if isNew, let (key, name) = new.successor {
                record(.preemption, for: name, by: identity(key.owner) ?? "", in: slot, at: moment)
            }
            for one in preemptors.prefix(DrainRecord.kept) {
                guard let author: String = identity(one.key.owner) else { continue }
                record(
                    .preemption, for: one.name, by: author, in: slot, at: moment, needsRoom: true)
            }
            if isNew || new.deadlineMilliseconds != old?.deadlineMilliseconds {
                set(.preemption, to: new, in: slot, &turnover)
            }
        }
    }

    /// The request with the earliest deadline; nil if the slot's drain must stay as it is.
    private func request(to slot: Int, of preemptors: [Participant], at moment: Moment) -> Drain? {
        guard let holder = queue.holder(of: slot), var first = preemptors.first else { return nil }
        guard moment.isRevised || preemptionPause == nil && drains[slot] == nil else { return nil }
        var began: (index: UInt64, milliseconds: UInt64) = (
            moment.index, moment.logTimeMilliseconds
        )
        if let running = drains[slot]?.preemption {
            guard !running.isForced else { return nil }
            // A drain of level 3 has only its deadline.
            let asker: Participant? = preemptors.first { $0.key == running.successor?.key }
            let time: UInt64 = (asker ?? first).mode.preemptMilliseconds ?? 0
            let guess: UInt64 = running.deadlineMilliseconds.subtractingToZero(time)
            began = running.began ?? (0, min(guess, began.milliseconds))
        } else if let pause = preemptionPause, first.mode.priority <= pause.priority {
            return nil
        }
        let told: UInt64 = drains[slot]?.preemption?.deadlineMilliseconds ?? 0
        var earliest: (deadline: UInt64, time: UInt64) = (.max, .max)
        for one in preemptors {
            let time: UInt64 = one.mode.preemptMilliseconds ?? 0
            let since: UInt64 = max(began.milliseconds, one.asksSinceMilliseconds)
            // One that comes from another holder gives its whole time, or keeps the known deadline.
            let notice: UInt64 = min(told, moment.logTimeMilliseconds.addingSaturated(time))
            let own: UInt64 = max(since.addingSaturated(time), notice)
            if (own, time) < earliest { (first, earliest) = (one, (own, time)) }
        }
        return Drain(
            kind: .preemption, holder: holder.key, successor: (first.key, first.name),
            deadlineMilliseconds: earliest.deadline, onlyAsks: holder.mode.keepsGrant,
            began: moment.isRevised ? began : nil)
    }

    /// Pairs the highest preemptors with the lowest holders. Those that are left over ask the first
    /// holder too. A writer needs all readers to go, so it asks none while one refuses.
    private func preemptorsBySlot(isRevised: Bool) -> SortedTable<Int, [Participant]> {
        var pairs: SortedTable<Int, [Participant]> = SortedTable()
        let preemptors: [Participant] = queue.preemptors(limit: isRevised ? mostAsking : slotCount)
        guard !preemptors.isEmpty, pause == nil else { return pairs }
        let holders: [(slot: Int, participant: Participant)] = queue.holders.filter {
            $0.participant.mode.isPreemptible
        }
        if queue.isShared {
            let asking: [Participant] = preemptors.filter { $0.mode.priority > 0 }
            if asking.isEmpty || isRevised && holders.count < queue.holderCount { return pairs }
            for (slot, _) in holders { pairs.insert(asking, for: slot) }
            return pairs
        }
        let ranks: [Rank] = holders.map { rank(of: $0.participant.mode, in: $0.slot, isRevised) }
            .sorted { $0 < $1 }
        for (holder, preemptor) in zip(ranks, preemptors) {
            guard holder.priority < preemptor.mode.priority else { break }
            pairs.insert([preemptor], for: holder.slot)
        }
        guard isRevised, let lowest = ranks.first else { return pairs }
        let rest: [Participant] = preemptors.dropFirst(pairs.count).filter {
            lowest.priority < $0.mode.priority
        }
        pairs.update(lowest.slot) { $0 += rest }
        return pairs
    }

    private typealias Rank = (priority: Int, askedAt: UInt64, reluctance: Int, slot: Int)

    /// The order in which holders are asked. One that is on its way out spares the others.
    private func rank(of mode: Mode, in slot: Int, _ isRevised: Bool) -> Rank {
        let drain: Drain? = drains[slot]
        guard isRevised else { return (Int(mode.priority), 0, drain == nil ? 1 : 0, slot) }
        let running: Drain? = drain?.preemption
        let askedAt: UInt64 = running.map { $0.began?.index ?? 0 } ?? .max
        let reluctance: Int = (drain?.hasOrder == true ? 0 : 2) + (mode.keepsGrant ? 1 : 0)
        return (running?.isForced == true ? .min : Int(mode.priority), askedAt, reluctance, slot)
    }
}
