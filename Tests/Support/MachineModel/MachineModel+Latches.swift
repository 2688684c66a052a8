import LatchMachine

// The model's latches: the commands that change their participants.
extension MachineModel {
    /// Adds a participant: in the lowest free slot, or else among the waiters.
    mutating func add(_ new: Participant, to name: PrimitiveName, slots: Int) -> Rejection? {
        if let slot = latches[name]?.slot(forNew: new.mode, among: slots) {
            guard latches[name]?.slots[slot].token != number else { return .limit("grants") }
        }
        if latches[name]?.slotCount != slots { marks.append(.changedSlotCount) }
        latches[name]?.slotCount = slots
        settle(name, newcomer: new)
        announce(name)
        return nil
    }

    /// Takes the participant at a position out. Returns false if that needs a second grant.
    @discardableResult
    mutating func remove(
        at position: Int, from name: PrimitiveName, _ cause: Cause, as departure: Departure? = nil,
        exitStatus: UInt8? = nil
    ) -> Bool {
        guard let latch = latches[name] else { return false }
        let key = latch.queue[position].key
        // The end of a grant that is withdrawn for good is no operator's act.
        let byOperator = cause == .evicted && departure == nil
        if byOperator { endGroup(of: key, .out(.evicted)) }
        // Only an operator changes the end of a lease that is over.
        let over = byOperator ? nil : remains[key.owner]
        let (cause, exitStatus) = (over?.cause ?? cause, over == nil ? exitStatus : nil)
        if let slot = latch.slot(at: position) {
            guard latch.waiters.isEmpty || latch.slots[slot].token != number else { return false }
            vacate(
                slot, of: name, cause, byOperator: byOperator, idleSince: over?.idleSince,
                exitStatus: exitStatus)
        } else {
            removeWaiters(from: name, where: latch.queue[position].isSame)
        }
        settle(name)
        announce(name)
        depart(key, departure ?? .out(cause))
        return true
    }

    mutating func depart(_ key: ParticipantKey, _ departure: Departure) {
        outcomes.append(.departed(key, departure))
        sessions[key.owner]?.stays[key.requestID] = nil
        remains[key.owner]?.stays[key.requestID] = nil
    }

    // MARK: Commands of sessions

    mutating func change(
        _ name: PrimitiveName, by command: SessionCommand, of id: SessionID, isBrief: Bool
    ) -> Answer {
        if let rejection = attempt(command, of: id, on: name, isBrief: isBrief) {
            return .refused(rejection)
        }
        return isBrief ? .applied(index: index) : fullAnswer(name)
    }

    func fullAnswer(_ name: PrimitiveName) -> Answer {
        .latched(latches[name]?.state ?? LatchState(), index: index)
    }

    private mutating func attempt(
        _ command: SessionCommand, of id: SessionID, on name: PrimitiveName, isBrief: Bool
    ) -> Rejection? {
        let (key, latch, slot) = (ParticipantKey(session: id), latches[name], namedSlot)
        switch command {
        case .join(let participant):
            guard let latch, !participant.text.isEmpty else { return .invalid }
            guard !isClosed(name) else { return .limit("deletion") }
            defer { settle(name) }
            if latch.position(of: key, named: participant.text) != nil { return nil }
            if let mismatch = latch.mismatch(with: 1) {
                marks.append(.joinedSemaphore)
                return mismatch
            }
            let limit = isBrief ? limits.contendersPerLatch : limits.participantsPerLatch
            guard latch.queue.count < limit else { return .limit("participants") }
            return add(Participant(key: key, id: id, name: participant.text), to: name, slots: 1)
        case .leave(let participant):
            guard let position = latch?.position(of: key, named: participant.text) else {
                return nil
            }
            return remove(at: position, from: name, .resigned) ? nil : .limit("grants")
        case .handOver(let token, let target):
            guard latch?.holder(of: slot, under: token)?.key.owner == id else { return .tokenMoved }
            return handOver(name, to: target.text, byOperator: false)
        case .publish(let token, let value):
            guard let holder = latch?.holder(of: slot, under: token), holder.key.owner == id else {
                return .tokenMoved
            }
            if holder.key.isOfLease { marks.append(.publishedUnderLease) }
            settle(name)
            guard holder.value != value.text else { return nil }
            latches[name]?.slots[slot].holder?.value = value.text
            announce(name)
            return nil
        case .openStream:
            return .limit("request id")
        }
    }

    /// Hands the slot that the command names to a waiter.
    private mutating func handOver(
        _ name: PrimitiveName, to target: String, byOperator: Bool
    ) -> Rejection? {
        let slot = namedSlot
        guard let latch = latches[name], let former = latch.slots[slot].holder else {
            return .noSuchParticipant
        }
        guard byOperator || former.group == nil else { return .wrongMode("") }
        if let rejection = objection(toHanding: former, in: latch, to: target) {
            return byOperator || former.key.isOfLease ? rejection : .noSuchParticipant
        }
        if latch.pause != nil {
            marks.append(.handOverInPause)
            return .paused
        }
        guard latch.slots[slot].token != number else { return .limit("grants") }
        guard let next = successor(named: target, in: latch), mayHold(next, in: latch) else {
            return .noSuchParticipant
        }
        if former.key.isOfLease, !byOperator { marks.append(.handedOverUnderLease) }
        handOver(slot, of: name, to: next, byOperator: byOperator)
        return nil
    }

    /// The waiter of a name that can take a latch over: no reader, and in no group. It is the first
    /// one, and from level 5 on the first with the newest sign of life.
    func successor(named target: String, in latch: Latch) -> Participant? {
        let able = latch.waiters.filter {
            $0.name == target && remains[$0.key.owner] == nil && !$0.mode.isShared
                && $0.group == nil
        }
        let newest = able.compactMap { sessions[$0.key.owner]?.lastSign }.max()
        return able.first { !isAtLevel5 || sessions[$0.key.owner]?.lastSign == newest }
    }

    func objection(toHanding holder: Participant, in latch: Latch, to target: String) -> Rejection?
    {
        guard !holder.mode.isShared else { return .wrongMode("") }
        guard successor(named: target, in: latch) == nil else { return nil }
        let waits = latch.waiters.contains {
            $0.name == target && remains[$0.key.owner] == nil
        }
        return waits ? .wrongMode("") : .noSuchParticipant
    }

    /// The former holder waits again, unless it is in a group or withdrawn for good.
    mutating func handOver(
        _ slot: Int, of name: PrimitiveName, to next: Participant, byOperator: Bool
    ) {
        guard var former = latches[name]?.slots[slot].holder else { return }
        let leaves = former.group != nil || stay(former.key)?.finalCause != nil
        endGroup(of: former.key, .out(.evicted))
        vacate(slot, of: name, .handedOver, byOperator: byOperator, loss: leaves ? .evicted : nil)
        former.value = ""
        if isRevised { former.mode.preemptMilliseconds = nil }
        if !leaves { enqueue(former, in: name) }
        turnover.heirs = [(slot, next)]
        settle(name)
        announce(name)
        guard !leaves else { return depart(former.key, .out(.evicted)) }
        outcomes.append(.departed(former.key, .handedOver))
        if stay(former.key)?.isWithdrawn == false { setLimit(nil, of: former.key) }
    }

    /// Ends sessions and leases together. Each of their slots passes on once, the lowest first.
    mutating func end(_ ids: [SessionID], _ cause: Cause) {
        var idleSince: [SessionID: UInt64] = [:]
        var tally = Tally()
        var ended: [SessionID: Session] = [:]
        defer { deleteKeys(of: ended, cause) }
        // A session settles its latch, even if nobody leaves it.
        let names: Set<PrimitiveName> = Set(ids.compactMap { sessions[$0]?.latch })
        for id in ids.sorted() {
            guard let session = remove(session: id) else { continue }
            if !keepsStays(of: id, session, cause, &tally) {
                let wasSilent = cause == .expired && !crashedLeases.contains(id)
                idleSince[id] = wasSilent ? session.deadline - session.timeout : logTime
                for requestID in session.stays.keys {
                    depart(ParticipantKey(lease: id, requestID: requestID), .out(cause))
                }
            }
            guard session.isLease else { continue }
            ended[id] = session
            let causes: [Cause: Mark] = [.restored: .restoredLease, .expired: .expiredLease]
            marks.append(causes[cause] ?? .revokedLease)
            if Set(session.stays.values.map(\.latch)).count > 1 {
                marks.append(.endedSeveralLatches)
            }
        }
        for name in names.sorted()
        where latches[name]?.queue.contains(where: { idleSince[$0.key.owner] != nil }) == false {
            settle(name)
        }
        if !idleSince.isEmpty { takeOut(cause) { idleSince[$0.owner] } }
    }

    /// Takes out all participants for which `idleSince` knows the beginning of the gap.
    mutating func takeOut(_ cause: Cause, idleSince: (ParticipantKey) -> UInt64?) {
        for (name, latch) in latches where latch.queue.contains(where: { idleSince($0.key) != nil })
        {
            removeWaiters(from: name) { idleSince($0.key) != nil }
            for (number, slot) in latch.slots.enumerated() {
                guard let holder = slot.holder, let since = idleSince(holder.key) else { continue }
                vacate(number, of: name, cause, idleSince: since)
            }
            settle(name)
            announce(name)
        }
    }

    /// Makes the keys of etcd's API the participants of their latch.
    ///
    /// - Parameter formerLease: The lease of the holder, if this entry has ended it.
    mutating func show(_ keys: [Key], in name: PrimitiveName, _ cause: Cause, formerLease: Session?)
    {
        var all = keys.map { key in
            Participant(
                key: ParticipantKey(session: key.pair.createRevision), id: key.pair.createRevision,
                name: key.participant)
        }
        if !all.isEmpty {
            if !latches.keys.contains(where: \.isOfEtcd) { etcd.ownsNamespace = true }
            _ = use(name)
            latches[name]?.showsKeys = true
        }
        let former = latches[name]?.slots[0].holder
        let passesOn = former?.id != all.first?.id || former?.name != all.first?.name
        if passesOn, former != nil {
            let lastSign = formerLease.map { $0.deadline - $0.timeout }
            let isEvicted = cause == .evicted
            vacate(
                0, of: name, cause, byOperator: isEvicted,
                idleSince: cause == .expired ? lastSign : nil)
            let believed = isEvicted ? formerLease.map(lastMoment) : nil
            latches[name]?.slots[0].believedUntil = believed ?? 0
            noteForced(outOf: name, until: believed ?? 0)
        }
        if let first = keys.first?.pair {
            let holder = all.removeFirst()
            if passesOn {
                grant(0, of: name, to: holder, first.createRevision == index ? .joined : cause)
            }
            latches[name]?.slots[0].holder?.value = first.value.ascii
        } else if jobs[name] == nil {
            latches[name]?.unusedSince = logTime
        }
        latches[name]?.waiters = all
        tellJob(of: name, turnover.verdicts)
        turnover = Change()
        announce(name)
    }

    // MARK: Commands of operators

    mutating func handOverByOperator(
        _ name: PrimitiveName, token: UInt64, to target: String
    ) -> Answer {
        guard let latch = latches[name] else { return .refused(.noSuchPrimitive) }
        guard !latch.showsKeys else { return .refused(.onlyForKeys) }
        guard latch.holder(of: namedSlot, under: token) != nil else { return .refused(.tokenMoved) }
        return handOver(name, to: target, byOperator: true).map { .refused($0) } ?? fullAnswer(name)
    }

    /// A holder of that name must have the token. For a waiter, any holder must have it, or
    /// it is the last one of a latch without a holder.
    mutating func evict(
        _ participant: String, _ id: SessionID, from name: PrimitiveName, token: UInt64
    ) -> Answer {
        guard let latch = latches[name] else { return .refused(.noSuchPrimitive) }
        func fits(_ slot: Int) -> Bool { token == 0 || latch.slots[slot].token == token }
        let isVacant = latch.holder == nil && !latch.isEmpty
        let isLast = isVacant && token == max(1, latch.slots[0].token)
        guard token == 0 || isLast || latch.heldSlots.contains(where: fits) else {
            return .refused(.tokenMoved)
        }
        let queue = latch.queue
        let named = queue.indices.filter {
            queue[$0].name == participant && (id == 0 || queue[$0].id == id)
        }
        guard let first = named.first else { return .refused(.noSuchParticipant) }
        let holding = named.first { latch.slot(at: $0).map(fits) == true }
        guard holding != nil || latch.slot(at: first) == nil else { return .refused(.tokenMoved) }
        let victim = queue[holding ?? first]
        if latch.showsKeys {
            revokeLeases {
                ($0.latch, $0.participant, $0.pair.createRevision) == (name, victim.name, victim.id)
            }
        } else {
            remove(at: holding ?? first, from: name, .evicted)
        }
        return fullAnswer(name)
    }

    mutating func delete(_ name: PrimitiveName, evenIfHeld: Bool) -> Deletion {
        guard let latch = latches[name] else { return .missing }
        guard evenIfHeld || latch.isEmpty else { return .spared }
        for slot in latch.slots {
            guard let key = slot.holder?.key else { continue }
            endedGrants.append((key, slot.token, true))
            noteLoss(of: key, token: slot.token, .deleted)
            noteForced(outOf: name, until: sessions[key.owner].map(lastMoment) ?? 0)
            judgeDeletedTerm(in: slot, of: name)
        }
        for key in latch.queue.map(\.key) where key.isOfLease {
            endGroup(of: key, .out(.deleted))
            depart(key, .out(.deleted))
        }
        for (id, session) in sessions where session.latch == name { _ = remove(session: id) }
        if jobs[name] != nil { marks.append(.jobOutlastedLatch) }
        latches[name] = nil
        outcomes.append(.changed(name))
        if !caller.isEmpty { deleters[name] = caller }
        return .deleted
    }

    // MARK: Unused latches

    /// The slots of all latches. Each counts as a latch for the limits.
    var slotTotal: Int { latches.values.reduce(0) { $0 + $1.slots.count } }

    /// Creates a latch if it is new. Returns false if there is no room.
    mutating func use(_ name: PrimitiveName) -> Bool {
        latches[name]?.unusedSince = nil
        guard latches[name] == nil else { return true }
        guard makeRoom() else { return false }
        latches[name] = Latch(slots: [Slot(term: highestForgottenTerm)], pause: jobs[name]?.pause)
        outcomes.append(.changed(name))
        return true
    }

    /// Makes room for a latch or a slot. Only an unused latch whose interval is over gives way.
    mutating func makeRoom() -> Bool {
        guard slotTotal >= limits.primitives else { return true }
        guard let oldest = unused.first, oldest.since <= logTime else { return false }
        forget(oldest.name)
        return true
    }

    /// Whether so many new latches would find room.
    func hasRoom(for count: Int) -> Bool {
        slotTotal + count - unused.count { $0.since <= logTime } <= limits.primitives
    }

    mutating func forgetUnused() {
        var tally = Tally()
        for (since, name) in unused.prefix(limits.sessionsPerExpiry)
        where since + limits.forgetAfterMilliseconds < logTime {
            let crowd = (latches[name]?.slots.count ?? 0) / limits.participantsPerWork
            guard tally.add(crowd, upTo: isPortioned ? limits.workPerEntry : .max) else { return }
            forget(name)
        }
    }

    /// The longest unused latch comes first.
    private var unused: [(since: UInt64, name: PrimitiveName)] {
        var unused: [(since: UInt64, name: PrimitiveName)] = []
        for (name, latch) in latches {
            if let since = latch.unusedSince { unused.append((since, name)) }
        }
        return unused.sorted { $0.since == $1.since ? $0.name < $1.name : $0.since < $1.since }
    }

    private mutating func forget(_ name: PrimitiveName) {
        let terms = latches.removeValue(forKey: name)?.slots.map(\.term) ?? []
        highestForgottenTerm = terms.reduce(highestForgottenTerm, max)
        outcomes.append(.changed(name))
    }
}
