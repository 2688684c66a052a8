import HashTreeCollections

/// Leases, and the latches that they acquire and release.
extension LatchMachine {
    mutating func grantLease(
        timeoutMilliseconds: UInt64, longest: UInt64 = Limits.maximumTimeoutMilliseconds,
        margin: UInt64 = 0, _ step: inout Step
    ) -> Answer {
        if let rejection = sessionLimit { return .refused(rejection) }
        let id = addSession(
            on: nil, timeoutMilliseconds: timeoutMilliseconds, longest: longest, margin: margin,
            step)
        state.leases.insert(Lease(), for: id)
        state.renewalsPerKilosecond += state.sessions[id]?.renewalsPerKilosecond ?? 0
        return .leaseGranted(id)
    }

    /// Takes a latch or a place in its queue. A repetition reports the present place.
    mutating func acquire(_ request: Acquisition, _ step: inout Step) -> Answer {
        let key = request.key
        guard request.isValid else { return .refused(.invalid) }
        guard request.also.isEmpty else { return acquire(group: request, &step) }
        if isClosed(request.latch), state.isLiveLease(key.owner),
            state.leases[key.owner]?.hasUsed(key.requestID) == false
        {
            return .refused(.beingDeleted)
        }
        guard !state.hasEnded(key.owner),
            let (isNew, count) = state.leases.update(
                key.owner, { ($0.use(key.requestID), $0.latches.count) })
        else { return .refused(.unknownSession) }
        guard isNew else { return repeated(request, &step) }
        if let rejection = acquisitionLimit(inLease: count) ?? use(request.latch, &step) {
            return .refused(rejection)
        }
        return enter(request, groupSize: 0, &step)
    }

    /// Puts an acquisition into its latch, which is in use, and into its lease.
    mutating func enter(_ request: Acquisition, groupSize: Int, _ step: inout Step) -> Answer {
        let key = request.key
        let answer = enqueue(request, groupSize: groupSize, &step)
        guard case .placed(let place) = answer, place.session != 0 else { return answer }
        state.leases.update(key.owner) { $0.latches.insert(request.latch, for: key.requestID) }
        state.acquisitions += 1
        step.outcomes.append(.acquisitionBegan)
        if case .queued = place.standing, request.waitMilliseconds != Acquisition.withoutLimit {
            let end = state.time.deadline(timeout: request.waitMilliseconds)
            setTimeLimit(Lease.TimeLimit(milliseconds: end, isWithdrawn: false), of: key)
        }
        return answer
    }

    private mutating func enqueue(
        _ request: Acquisition, groupSize: Int, _ step: inout Step
    ) -> Answer {
        if let rejection = addSlot(for: request, &step) { return .refused(rejection) }
        let wishes = Wishes(
            request.mode, intervalMilliseconds: request.intervalMilliseconds, groupSize: groupSize,
            asksSince: state.isRevised ? logTimeMilliseconds : 0)
        let participant = Participant(
            key: request.key, session: state.entryNumber(at: step.index), name: request.participant,
            value: request.value, wishes: wishes)
        let limit = limits.contendersPerLatch
        var (since, place): (UInt64?, Place) = (nil, Place(.out(nil)))
        let effect = changeLatch(request.latch, &step) { latch, turnover in
            if let rejection = latch.objection(toSlots: request.slots) {
                return .refused(rejection)
            }
            latch.keep(for: request.intervalMilliseconds, at: turnover.moment)
            since = latch.tooSoon(for: request.intervalMilliseconds, at: turnover.moment)
            guard since == nil, !latch.isBusy(for: request) else { return .unchanged }
            return latch.join(participant, slots: request.slots, limit: limit, &turnover)
        } settled: {
            place = $0.place($0.queue.ticket(of: request.key))
        }
        if case .refused(let rejection) = effect { return .refused(rejection) }
        if place.session == 0 {
            place.standing = since.map { .skipped(sinceMilliseconds: $0) } ?? .busy
        }
        return .placed(place)
    }

    /// Gives the latch one more ledger if the request needs a slot that was never held. Returns
    /// the reason if it cannot.
    mutating func addSlot(for request: Acquisition, _ step: inout Step) -> Rejection? {
        guard request.slots > 1 || request.mode.isShared else { return nil }
        let new = state.primitives[request.latch].flatMap { box -> Int? in
            let isNew = box.value.needsLedger(for: request, limit: limits.contendersPerLatch)
            return isNew ? box.value.ledgerCount : nil
        }
        guard let new else { return nil }
        if let rejection = makeRoom(&step) { return rejection }
        let slot = Slot(term: state.highestForgottenTerm)
        state.change(request.latch) { $0.changeExtras { $0.slots.insert(slot, for: new) } }
        state.extraSlots += 1
        return nil
    }

    private mutating func repeated(_ request: Acquisition, _ step: inout Step) -> Answer {
        let key = request.key
        guard let lease = state.leases[key.owner], let name = lease.latches[key.requestID] else {
            return .placed(Place(.out(nil)))
        }
        guard let latch = state.primitives[name]?.value,
            let ticket = ticket(repeatedBy: request, groupSize: 0)
        else { return .refused(.requestMismatch) }
        guard !isWithdrawnForGood(key) else { return .placed(Place(.out(.evicted))) }
        // The node lets a repetition in only with the right to the latch, so that right is back.
        if lease.timeLimits[key.requestID]?.isWithdrawn == true { setTimeLimit(nil, of: key) }
        let place: Place = latch.place(ticket)
        if let time = preemption(restoredBy: request, at: ticket, in: latch.queue) {
            changeLatch(name, &step) { latch, turnover in
                latch.preempt(by: ticket, within: time, &turnover)
                return .unchanged
            }
        }
        return .placed(place)
    }

    /// The time limit of the preemption that a repeated request begins; nil if it begins none.
    func preemption(
        restoredBy request: Acquisition, at ticket: Queue.Ticket, in queue: Queue
    ) -> UInt64? {
        guard state.isRevised, Queue.slot(of: ticket) == nil, let waiter = queue[ticket],
            !waiter.mode.preempts, waiter.intervalMilliseconds == 0
        else { return nil }
        return request.mode.preemptMilliseconds
    }

    /// The place of the acquisition that a request repeats; nil if its id belongs to another one.
    /// It may hear drains only now, because the cluster was upgraded in between.
    func ticket(repeatedBy request: Acquisition, groupSize: Int) -> Queue.Ticket? {
        guard latch(of: request.key) == request.latch,
            let queue = state.primitives[request.latch]?.value.queue,
            let ticket = queue.ticket(of: request.key, named: request.participant),
            let present = queue[ticket], present.groupSize == groupSize,
            present.mode.isShared == request.mode.isShared,
            present.mode.priority == request.mode.priority
        else { return nil }
        return ticket
    }

    func acquisitionLimit(inLease count: Int, adding more: Int = 1) -> Rejection? {
        if count + more > limits.acquisitionsPerLease {
            return .limit(
                "acquisitions: the lease has \(limits.acquisitionsPerLease), which is the limit; "
                    + "release some, or use another lease")
        }
        guard state.acquisitions + more > limits.acquisitions else { return nil }
        return .limit(
            "acquisitions: all leases have \(limits.acquisitions), which is the limit; release "
                + "those that nobody needs")
    }

    /// Ends an acquisition or its group. The request id is used up even if it has not come yet.
    mutating func release(
        _ key: ParticipantKey, exitStatus: UInt8?, isAbandoned: Bool, _ step: inout Step
    ) -> Answer {
        guard key.isOfLease else { return .refused(.invalid) }
        let name = state.leases.update(key.owner) { lease in
            lease.use(key.requestID)
            return lease.latches[key.requestID]
        }
        if endGroup(of: key, .closed, exitStatus: exitStatus, isAbandoned: isAbandoned, &step) {
            return .closed
        }
        if case let name?? = name {
            dismiss(
                key, from: name, .closed, exitStatus: exitStatus, isAbandoned: isAbandoned, &step)
        }
        return .closed
    }

    /// Ends acquisitions whose owner has lost the right to them. A waiter goes at once. A holder
    /// may still act until the present deadline of its lease, so it goes then.
    mutating func withdraw(_ requestIDs: [UInt64], of id: LeaseID, _ step: inout Step) {
        guard let session = state.sessions[id] else { return }
        let end = state.time.effectiveDeadline(of: session)
        for requestID in requestIDs {
            let key = ParticipantKey(lease: id, requestID: requestID)
            guard let name = state.leases[id]?.latches[requestID],
                state.leases[id]?.timeLimits[requestID]?.isWithdrawn != true,
                !endGroup(of: key, .expired, &step)
            else { continue }
            if let token = token(of: key, in: name) {
                noteLoss(of: key, token: token, .expired, &step)
                setTimeLimit(Lease.TimeLimit(milliseconds: end, isWithdrawn: true), of: key)
            } else {
                dismiss(key, from: name, .expired, &step)
            }
        }
    }

    /// Withdraws a grant that no repetition brings back. Its holder may still act until the present
    /// deadline of its lease, so it goes then or with its release, and never overlaps the next one.
    mutating func withdrawForGood(
        _ key: ParticipantKey, from name: PrimitiveName, _ cause: Cause, _ step: inout Step
    ) {
        guard let session = state.sessions[key.owner], let token = token(of: key, in: name),
            !isWithdrawnForGood(key)
        else { return }
        let earlier = timeLimit(of: key).flatMap { $0.isWithdrawn ? $0.milliseconds : nil }
        let end = earlier ?? state.time.effectiveDeadline(of: session)
        noteLoss(of: key, token: token, .expired, &step)
        setTimeLimit(
            Lease.TimeLimit(milliseconds: end, isWithdrawn: true, finalCause: cause), of: key)
    }

    func isWithdrawnForGood(_ key: ParticipantKey) -> Bool { timeLimit(of: key)?.finalCause != nil }

    // MARK: Time limits

    func timeLimit(of key: ParticipantKey) -> Lease.TimeLimit? {
        state.limited.isEmpty ? nil : state.leases[key.owner]?.timeLimits[key.requestID]
    }

    /// Ends the acquisitions whose time is over, up to the limit for one entry.
    mutating func endOverdueAcquisitions(_ step: inout Step) {
        var portion = Portion(size: limits.workPerEntry)
        for _ in 0..<limits.sessionsPerExpiry {
            guard let first = state.limited.first, first.milliseconds < state.time.nowMilliseconds,
                let name = state.leases[first.key.owner]?.latches[first.key.requestID]
            else { return }
            let key = first.key
            if step.isPortioned, !portion.admit(crowd: crowd(around: key, in: name)) { return }
            if state.leases[key.owner]?.timeLimits[key.requestID]?.isWithdrawn == true {
                // This entry may have granted the latch already. Then the next one goes on.
                let cause = timeLimit(of: key)?.finalCause ?? .expired
                guard dismiss(key, from: name, cause, &step) else { return }
            } else if token(of: key, in: name) != nil
                || endGroup(of: key, .expired, hasTimedOut: true, &step)
            {
                setTimeLimit(nil, of: key)
            } else {
                dismiss(key, from: name, .expired, as: .timedOut, &step)
            }
        }
    }

    private mutating func setTimeLimit(_ limit: Lease.TimeLimit?, of key: ParticipantKey) {
        let old = state.leases.update(key.owner) { lease in
            defer { if let limit { lease.timeLimits.insert(limit, for: key.requestID) } }
            return lease.timeLimits.remove(key.requestID)
        }
        if case let old?? = old {
            state.limited.remove(LimitedAcquisition(milliseconds: old.milliseconds, key: key))
        }
        if let limit {
            state.limited.insert(LimitedAcquisition(milliseconds: limit.milliseconds, key: key))
        }
    }

    // MARK: Departures

    /// The token under which the acquisition holds its latch; nil if it waits.
    func token(of key: ParticipantKey, in name: PrimitiveName) -> UInt64? {
        guard let latch = state.primitives[name]?.value,
            let slot = latch.queue.ticket(of: key).flatMap(Queue.slot(of:))
        else { return nil }
        return latch[slot: slot]?.fencingToken
    }

    /// Takes an acquisition out of its latch. Returns false if that needs a second grant.
    @discardableResult
    mutating func dismiss(
        _ key: ParticipantKey, from name: PrimitiveName, _ cause: Cause,
        as departure: Departure? = nil, exitStatus: UInt8? = nil, isAbandoned: Bool = false,
        _ step: inout Step
    ) -> Bool {
        // A lease that is over has no owner, so nobody may tell another end than the true one.
        var end: TermEnd =
            state.endedLeases[key.owner]
            ?? TermEnd(
                cause: cause, idleSinceMilliseconds: logTimeMilliseconds, exitStatus: exitStatus)
        end.isAbandoned =
            isAbandoned || state.hasEnded(key.owner) || timeLimit(of: key)?.isWithdrawn == true
        let effect = changeLatch(name, &step) { latch, turnover in
            guard let ticket = latch.queue.ticket(of: key),
                latch.objection(toRemoving: ticket, at: turnover.moment) == nil
            else { return .unchanged }
            latch.remove(ticket, end, &turnover)
            turnover.departure = (key, departure ?? .out(end.cause))
            return .changed
        }
        return if case .changed = effect { true } else { false }
    }

    /// Tells the node that a participant has lost its place, and takes it out of its lease.
    mutating func noteDeparture(
        of key: ParticipantKey, _ departure: Departure, _ step: inout Step
    ) {
        step.outcomes.append(.departed(key, departure))
        guard key.isOfLease else { return }
        let limit = timeLimit(of: key)
        // A holder that waits again has had its grant, so its wait has no limit any more.
        if let limit, departure != .handedOver || !limit.isWithdrawn { setTimeLimit(nil, of: key) }
        guard departure != .handedOver else { return }
        state.leases.update(key.owner) { $0.latches.remove(key.requestID) }
        state.acquisitions -= 1
        state.forgetEmptyGroup(of: key)
    }

    /// Notes that a holder loses its grant without its consent. Sessions need no note, because each
    /// of their renewals shows their one latch.
    mutating func noteLoss(
        of key: ParticipantKey, token: UInt64, _ cause: Cause, _ step: inout Step
    ) {
        guard key.isOfLease, !state.hasEnded(key.owner) else { return }
        let loss = Loss(
            requestID: key.requestID, fencingToken: token, cause: cause, index: step.index)
        state.leases.update(key.owner) { $0.losses.append(loss) }
        step.outcomes.append(.leaseChanged(key.owner))
    }

    /// Removes the lease of a session that was removed. Leaves its latches as they are.
    mutating func removeLease(_ id: LeaseID) -> SortedTable<UInt64, PrimitiveName> {
        guard let lease = state.leases.remove(id) else { return SortedTable() }
        for (requestID, limit) in lease.timeLimits {
            let key = ParticipantKey(lease: id, requestID: requestID)
            state.limited.remove(LimitedAcquisition(milliseconds: limit.milliseconds, key: key))
        }
        state.acquisitions -= lease.latches.count
        state.forgetGroups(of: id)
        return lease.latches
    }

    // MARK: Reads

    /// The number of leases.
    package var leaseCount: Int { state.leases.count - state.endedLeases.count }

    /// The number of acquisitions of all leases.
    package var acquisitionCount: Int { state.acquisitions }

    package func acquisitionCount(of id: LeaseID) -> Int { state.leases[id]?.latches.count ?? 0 }

    /// The renewals that all leases need in a second.
    package var renewalsPerSecond: Int { state.renewalsPerKilosecond / 1_000 }

    /// The losses of a lease; nil if there is no such lease.
    package func losses(of id: LeaseID) -> Losses? {
        state.hasEnded(id) ? nil : state.leases[id]?.losses
    }

    /// The latch of an acquisition; nil if it is in none.
    package func latch(of key: ParticipantKey) -> PrimitiveName? {
        state.leases[key.owner]?.latches[key.requestID]
    }

    /// The acquisitions whose rights take about a millisecond to check.
    package static let looksPerPortion: Int = 4_096

    /// The acquisitions of a lease whose latches satisfy `matches`, from the request id `first` on.
    /// Leaves out withdrawn ones.
    ///
    /// It stops after so many `looks`, or when it has found as many as one entry can withdraw.
    /// `next` is then the request id at which the search goes on.
    package func acquisitions(
        of id: LeaseID, from first: UInt64 = 0, looks: Int = looksPerPortion,
        where matches: (PrimitiveName) -> Bool
    ) -> (found: [(requestID: UInt64, latch: PrimitiveName)], next: UInt64?) {
        guard let lease = state.leases[id], !state.hasEnded(id) else { return ([], nil) }
        var found: [(requestID: UInt64, latch: PrimitiveName)] = []
        var (rest, left) = (lease.latches.from(first), looks)
        var portion = Portion(size: Limits.standard.workPerEntry)
        while let (requestID, name) = rest.next() {
            guard left > 0 else { return (found, requestID) }
            left -= 1
            guard matches(name), lease.timeLimits[requestID]?.isWithdrawn != true else { continue }
            let key = ParticipantKey(lease: id, requestID: requestID)
            guard portion.admit(crowd: crowd(around: key, in: name)) else {
                return (found, requestID)
            }
            found.append((requestID, name))
        }
        return (found, nil)
    }
}
