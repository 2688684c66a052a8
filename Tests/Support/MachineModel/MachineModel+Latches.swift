import LatchMachine

// The model's latches: their slots, their queues and their ledgers.
extension MachineModel {
    // MARK: Terms

    private func edge(_ cause: Cause) -> Edge {
        Edge(cause: cause, index: index, raftTerm: raftTerm, logTime: logTime, wallTime: wallTime)
    }

    /// Ends the term of a slot's holder.
    ///
    /// - Parameter idleSince: The last sign of life of a holder that has expired.
    private mutating func vacate(
        _ number: Int, of name: PrimitiveName, _ cause: Cause, byOperator: Bool = false,
        idleSince: UInt64? = nil, exitStatus: UInt8? = nil
    ) {
        guard var slot = latches[name]?.slots[number], let former = slot.holder.take() else {
            return
        }
        let last = slot.ledger.count - 1
        slot.ledger[last].ended = edge(cause)
        slot.ledger[last].endedBy = byOperator ? caller : ""
        slot.ledger[last].exitStatus = exitStatus
        slot.idleSince = idleSince ?? logTime
        slot.believedUntil = (byOperator ? sessions[former.key.owner] : nil).map(lastMoment) ?? 0
        latches[name]?.slots[number] = slot
        endedGrants.append((former.key, slot.token, byOperator))
        if number > 0 { outcomes.append(.slotChanged(name, number)) }
        if byOperator { noteLoss(of: former.key, token: slot.token, cause) }
    }

    /// Gives a free slot to the first waiter whose interval is over. Those before it depart.
    private mutating func fill(_ slot: Int, of name: PrimitiveName, _ cause: Cause) {
        while let next = latches[name]?.waiters.first {
            latches[name]?.waiters.removeFirst()
            if let cause = remains[next.key.owner]?.cause {
                marks.append(.passedEndedWaiter)
                depart(next.key, .out(cause))
                continue
            }
            guard let since = latches[name]?.tooSoon(for: next.interval, at: logTime) else {
                if next.key.isOfLease { marks.append(.acquiredAfterWait) }
                return grant(slot, of: name, to: next, cause)
            }
            marks.append(.skippedAtTurn)
            latches[name]?.start(interval: next.interval)
            depart(next.key, .skipped(sinceMilliseconds: since))
        }
    }

    private mutating func grant(
        _ number: Int, of name: PrimitiveName, to holder: Participant, _ cause: Cause
    ) {
        guard var latch = latches[name] else { return }
        var slot = latch.slots[number]
        noteMarks(ofGrant: number, in: latch, to: holder)
        (slot.holder, slot.term, slot.token) = (holder, slot.term + 1, self.number)
        slot.ledger.append(
            Record(
                holder: holder.name, slot: number, term: slot.term, token: slot.token,
                session: holder.id, began: edge(cause),
                gap: slot.ledger.isEmpty ? 0 : logTime - slot.idleSince,
                overlap: max(slot.believedUntil, logTime) - logTime))
        let kept = max(2, min(64, limits.termsInAllLedgers / slotTotal, 1_024 / latch.slotCount))
        if slot.ledger.count > kept {
            slot.ledger.removeFirst(slot.ledger.count - kept)
            slot.hasDroppedRecords = true
        }
        (latch.slots[number], latch.newestBeginning) = (slot, logTime)
        latch.start(interval: holder.interval)
        latches[name] = latch
        if number > 0 { outcomes.append(.slotChanged(name, number)) }
    }

    private mutating func noteMarks(ofGrant slot: Int, in latch: Latch, to holder: Participant) {
        if slot > 0 { marks.append(.grantedFurtherSlot) }
        if latch.slots.contains(where: { $0.token == number }) { marks.append(.filledSeveralSlots) }
        if holder.interval > 0, latch.newestBeginning != nil { marks.append(.ranAfterInterval) }
        guard let former = endedGrants.last?.key, former.isOfLease != holder.key.isOfLease else {
            return
        }
        marks.append(former.isOfLease ? .passedFromLeaseToSession : .passedFromSessionToLease)
    }

    /// Adds a participant: in the lowest free slot, or else behind the waiters.
    mutating func add(_ new: Participant, to name: PrimitiveName, slots: Int) -> Rejection? {
        if let slot = latches[name]?.freeSlot(among: slots) {
            guard latches[name]?.slots[slot].token != number else { return .limit("grants") }
            if latches[name]?.slotCount != slots { marks.append(.changedSlotCount) }
            latches[name]?.slotCount = slots
            if new.key.isOfLease { marks.append(.acquiredAtOnce) }
            grant(slot, of: name, to: new, .joined)
        } else {
            latches[name]?.waiters.append(new)
        }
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
        // Only an operator changes the end of a lease that is over.
        let over = cause == .evicted ? nil : remains[latch.queue[position].key.owner]
        let (cause, exitStatus) = (over?.cause ?? cause, over == nil ? exitStatus : nil)
        if let slot = latch.slot(at: position) {
            guard latch.waiters.isEmpty || latch.slots[slot].token != number else { return false }
            vacate(
                slot, of: name, cause, byOperator: cause == .evicted && over == nil,
                idleSince: over?.idleSince, exitStatus: exitStatus)
            fill(slot, of: name, cause)
        } else {
            latches[name]?.waiters.remove(at: position - latch.heldSlots.count)
        }
        announce(name)
        depart(latch.queue[position].key, departure ?? .out(cause))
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

    private func fullAnswer(_ name: PrimitiveName) -> Answer {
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
        guard let latch = latches[name], var former = latch.slots[slot].holder,
            let position = latch.waiters.firstIndex(where: {
                $0.name == target && remains[$0.key.owner] == nil
            })
        else { return .noSuchParticipant }
        let next = latch.waiters[position]
        guard latch.slots[slot].token != number else { return .limit("grants") }
        guard latch.tooSoon(for: next.interval, at: logTime) == nil else {
            return .noSuchParticipant
        }
        if former.key.isOfLease, !byOperator { marks.append(.handedOverUnderLease) }
        vacate(slot, of: name, .handedOver, byOperator: byOperator)
        former.value = ""
        latches[name]?.waiters.remove(at: position)
        latches[name]?.waiters.append(former)
        grant(slot, of: name, to: next, .handedOver)
        announce(name)
        outcomes.append(.departed(former.key, .handedOver))
        if stay(former.key)?.isWithdrawn == false { setLimit(nil, of: former.key) }
        return nil
    }

    /// Ends sessions and leases together. Each of their slots passes on once, the lowest first.
    mutating func end(_ ids: [SessionID], _ cause: Cause) {
        var idleSince: [SessionID: UInt64] = [:]
        var tally = Tally()
        var ended: [SessionID: Session] = [:]
        defer { deleteKeys(of: ended, cause) }
        for id in ids.sorted() {
            guard let session = remove(session: id) else { continue }
            if !keepsStays(of: id, session, cause, &tally) {
                idleSince[id] = cause == .expired ? session.deadline - session.timeout : logTime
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
        if !idleSince.isEmpty { takeOut(cause) { idleSince[$0.owner] } }
    }

    /// Takes out all participants for which `idleSince` knows the beginning of the gap.
    mutating func takeOut(_ cause: Cause, idleSince: (ParticipantKey) -> UInt64?) {
        for (name, latch) in latches where latch.queue.contains(where: { idleSince($0.key) != nil })
        {
            latches[name]?.waiters.removeAll { idleSince($0.key) != nil }
            for (number, slot) in latch.slots.enumerated() {
                guard let holder = slot.holder, let since = idleSince(holder.key) else { continue }
                vacate(number, of: name, cause, idleSince: since)
                fill(number, of: name, cause)
            }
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
        }
        if let first = keys.first?.pair {
            let holder = all.removeFirst()
            if passesOn {
                grant(0, of: name, to: holder, first.createRevision == index ? .joined : cause)
            }
            latches[name]?.slots[0].holder?.value = first.value.ascii
        } else {
            latches[name]?.unusedSince = logTime
        }
        latches[name]?.waiters = all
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

    /// A holder of that name must have the token. For a waiter, any holder must have it.
    mutating func evict(
        _ participant: String, _ id: SessionID, from name: PrimitiveName, token: UInt64
    ) -> Answer {
        guard let latch = latches[name] else { return .refused(.noSuchPrimitive) }
        func fits(_ slot: Int) -> Bool { token == 0 || latch.slots[slot].token == token }
        guard token == 0 || latch.heldSlots.contains(where: fits) else {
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
        }
        for key in latch.queue.map(\.key) where key.isOfLease { depart(key, .out(.deleted)) }
        for (id, session) in sessions where session.latch == name { _ = remove(session: id) }
        latches[name] = nil
        outcomes.append(.changed(name))
        if !caller.isEmpty { deleters[name] = caller }
        return .deleted
    }

    // MARK: Unused latches

    /// The slots of all latches. Each counts as a latch for the limits.
    private var slotTotal: Int { latches.values.reduce(0) { $0 + $1.slots.count } }

    /// Creates a latch if it is new. Returns false if there is no room.
    mutating func use(_ name: PrimitiveName) -> Bool {
        latches[name]?.unusedSince = nil
        guard latches[name] == nil else { return true }
        guard makeRoom() else { return false }
        latches[name] = Latch(slots: [Slot(term: highestForgottenTerm)])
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
