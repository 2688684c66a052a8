package import LatchMachine

// The model's leases: their acquisitions (I39) and their losses (I40).
extension MachineModel {
    var acquisitionCount: Int { allStays.reduce(0) { $0 + $1.stays.count } }

    /// The acquisitions of each lease, also of one that is over.
    var allStays: [(lease: LeaseID, stays: [UInt64: Stay])] {
        sessions.map { ($0, $1.stays) } + remains.map { ($0, $1.stays) }
    }

    /// Each lease needs three renewals for each TTL. Shorter TTLs than 100 ms count as that.
    package var renewalsPerSecond: Int {
        let leases = sessions.values.lazy.filter(\.isLease)
        return leases.reduce(0) { $0 + Int(3_000_000 / max($1.timeout, 100)) } / 1_000
    }

    package func stay(_ key: ParticipantKey) -> Stay? {
        (sessions[key.owner]?.stays ?? remains[key.owner]?.stays)?[key.requestID]
    }

    /// The latch of an acquisition, and its position there.
    func find(_ key: ParticipantKey) -> (name: PrimitiveName, latch: Latch, position: Int)? {
        guard let name = stay(key)?.latch, let latch = latches[name] else { return nil }
        return latch.queue.firstIndex { $0.key == key }.map { (name, latch, $0) }
    }

    mutating func acquire(_ request: Acquisition) -> Answer {
        let (key, name) = (request.key, request.latch)
        guard key.requestID > 0, !request.participant.isEmpty, (1...1_000).contains(request.slots),
            request.intervalMilliseconds <= 400 * 86_400_000, request.makesSense
        else { return .refused(.invalid) }
        guard let lease = session(key.owner), lease.isLease else {
            return .refused(.unknownSession)
        }
        guard request.also.isEmpty else { return acquireGroup(request, under: lease) }
        if !lease.usedRequestIDs.contains(key.requestID), isClosed(name) {
            return .refused(.beingDeleted)
        }
        guard sessions[key.owner]?.usedRequestIDs.insert(key.requestID).inserted == true else {
            return repeated(request)
        }
        if let rejection = objection(toMore: 1, under: lease) { return .refused(rejection) }
        guard !isForKeys(name) else { return .refused(.onlyForKeys) }
        guard use(name), let latch = latches[name] else { return .refused(.limit("latches")) }
        if let mismatch = latch.mismatch(with: request.slots) {
            marks.append(.slotsMismatch)
            settle(name)
            return .refused(mismatch)
        }
        let slot = latch.slot(forNew: request.mode, among: request.slots)
        // The end of a pause cannot refuse a waiter, so each one brings its slot.
        let bringsSlot =
            latch.pause != nil && request.waitMilliseconds > 0 && latch.slots.count < request.slots
            && latch.slots.count <= latch.queue.count
            && latch.queue.count < limits.contendersPerLatch
        if slot == latch.slots.count || bringsSlot, !request.mode.isShared {
            guard makeRoom() else { return .refused(.limit("latches")) }
            latches[name]?.slots.append(Slot(term: highestForgottenTerm))
        }
        return enter(latch, for: request)
    }

    mutating func objection(toMore count: Int, under lease: Session) -> Rejection? {
        let room = min(
            limits.acquisitionsPerLease - lease.stays.count, limits.acquisitions - acquisitionCount)
        guard count > room else { return nil }
        marks.append(.acquisitionLimit)
        return .limit("acquisitions")
    }

    /// Gives the latch a slot for each of its readers, and this one. Returns false without room.
    mutating func reserveSlot(in name: PrimitiveName, for mode: Mode) -> Bool {
        guard mode.isShared, let latch = latches[name],
            latch.slots.count < min(1_000, latch.queue.count(where: \.mode.isShared) + 1)
        else { return true }
        guard makeRoom() else { return false }
        latches[name]?.slots.append(Slot(term: highestForgottenTerm))
        return true
    }

    /// Adds one latch of a request. A request grants each latch once, so this cannot fail.
    mutating func admit(_ key: ParticipantKey, to name: PrimitiveName, for request: Acquisition) {
        let (wait, group) = (request.waitMilliseconds, request.also.isEmpty ? nil : request.key)
        let waits = latches[name]?.slot(forNew: request.mode, among: request.slots) == nil
        sessions[key.owner]?.stays[key.requestID] = Stay(
            latch: name, since: index, limit: waits && wait != .max ? logTime + wait : nil,
            group: group)
        let new = Participant(
            key: key, id: number, name: request.participant, value: request.value,
            interval: request.intervalMilliseconds, mode: request.mode, group: group,
            asksSince: isRevised ? logTime : 0)
        _ = add(new, to: name, slots: request.slots)
        outcomes.append(.acquisitionBegan)
    }

    private mutating func enter(_ latch: Latch, for request: Acquisition) -> Answer {
        let (key, name, wait) = (request.key, request.latch, request.waitMilliseconds)
        let interval = request.intervalMilliseconds
        let isFull = latch.slot(forNew: request.mode, among: request.slots) == nil
        latches[name]?.start(interval: interval)
        let since = latch.tooSoon(for: interval, at: logTime)
        if since != nil || isFull && wait == 0 {
            marks.append(since == nil ? .failedTry : .skippedAtOnce)
            if latch.holder == nil, since == nil { marks.append(.triedInPause) }
            settle(name)
            var place = latch.place(at: nil)
            place.standing = since.map { .skipped(sinceMilliseconds: $0) } ?? .busy
            return .placed(place)
        }
        guard latch.queue.count < limits.contendersPerLatch else {
            settle(name)
            return .refused(.limit("participants"))
        }
        guard reserveSlot(in: name, for: request.mode) else { return .refused(.limit("latches")) }
        admit(key, to: name, for: request)
        return .placed(find(key).map { $0.latch.place(at: $0.position) } ?? Place(.out(nil)))
    }

    private mutating func repeated(_ request: Acquisition) -> Answer {
        let key = request.key
        guard let (name, latch, position) = find(key) else {
            marks.append(.lateAcquire)
            return .placed(Place(.out(nil)))
        }
        let known = latch.queue[position]
        guard name == request.latch, known.name == request.participant, known.group == nil,
            known.mode.isShared == request.mode.isShared,
            known.mode.priority == request.mode.priority
        else { return .refused(.requestMismatch) }
        guard stay(key)?.finalCause == nil else { return .placed(Place(.out(.evicted))) }
        let isWithdrawn = stay(key)?.isWithdrawn == true
        marks.append(isWithdrawn ? .withdrawalTakenBack : .repeatedAcquire)
        if isWithdrawn { setLimit(nil, of: key) }
        if isRevised, request.mode.preempts, !known.mode.preempts, known.interval == 0,
            let waiter = latch.waiters.firstIndex(where: known.isSame)
        {
            let time = request.mode.preemptMilliseconds
            latches[name]?.waiters[waiter].mode.preemptMilliseconds = time
            latches[name]?.waiters[waiter].asksSince = logTime
            settle(name)
        }
        return .placed(latch.place(at: position))
    }

    mutating func release(_ key: ParticipantKey, exitStatus: UInt8?, isAbandoned: Bool) -> Answer {
        guard key.requestID > 0 else { return .refused(.invalid) }
        guard session(key.owner)?.isLease == true || remains[key.owner] != nil else {
            return .closed
        }
        if sessions[key.owner]?.usedRequestIDs.insert(key.requestID).inserted == true {
            marks.append(.releasedBeforeAcquire)
        }
        if let first = group(around: key), remains[key.owner] == nil {
            release(group: first, exitStatus: exitStatus, isAbandoned: isAbandoned)
        } else if let (name, _, position) = find(key) {
            sessions[key.owner]?.stays[key.requestID]?.isAbandoned = isAbandoned
            remove(at: position, from: name, .closed, exitStatus: exitStatus)
        }
        return .closed
    }

    mutating func withdraw(_ key: ParticipantKey) {
        guard let (name, latch, position) = find(key), stay(key)?.isWithdrawn == false,
            let lease = sessions[key.owner]
        else { return }
        guard stay(key)?.group == nil else { return endGroup(of: key, .out(.expired)) }
        if let slot = latch.slot(at: position) {
            noteLoss(of: key, token: latch.slots[slot].token, .expired)
            setLimit(lastMoment(of: lease), of: key)
        } else {
            marks.append(.withdrawnWaiter)
            remove(at: position, from: name, .expired)
        }
    }

    /// Withdraws a grant so that no repetition returns it. An earlier withdrawal keeps its time.
    mutating func withdrawForGood(_ key: ParticipantKey, _ cause: Cause) {
        guard let (_, latch, position) = find(key), let slot = latch.slot(at: position),
            let lease = sessions[key.owner], stay(key)?.finalCause == nil
        else { return }
        sessions[key.owner]?.stays[key.requestID]?.finalCause = cause
        noteLoss(of: key, token: latch.slots[slot].token, .expired)
        if stay(key)?.isWithdrawn == false { setLimit(lastMoment(of: lease), of: key) }
    }

    /// Sets the end of a withdrawn grant, or takes any time limit away.
    mutating func setLimit(_ limit: UInt64?, of key: ParticipantKey) {
        sessions[key.owner]?.stays[key.requestID]?.limit = limit
        sessions[key.owner]?.stays[key.requestID]?.isWithdrawn = limit != nil
        remains[key.owner]?.stays[key.requestID]?.limit = limit
    }

    /// The acquisition whose time has been over for longest.
    private var mostOverdue: ParticipantKey? {
        var overdue: [(UInt64, ParticipantKey)] = []
        for (id, stays) in allStays {
            for (requestID, stay) in stays {
                guard let limit = stay.limit, limit < logTime else { continue }
                overdue.append((limit, ParticipantKey(lease: id, requestID: requestID)))
            }
        }
        return overdue.min(by: <)?.1
    }

    mutating func endOverdueStays() {
        var tally = Tally()
        for _ in 0..<limits.sessionsPerExpiry {
            guard let key = mostOverdue, let (name, latch, position) = find(key) else { return }
            let most = isPortioned ? limits.workPerEntry : .max
            guard tally.add(crowd(around: key, in: name), upTo: most) else { return }
            if stay(key)?.isWithdrawn == true {
                let cause = remains[key.owner]?.cause ?? stay(key)?.finalCause ?? .expired
                guard remove(at: position, from: name, cause, as: .out(cause)) else { return }
                marks.append(.withdrawalEnded)
            } else if latch.slot(at: position) != nil {
                setLimit(nil, of: key)
            } else if stay(key)?.group != nil, remains[key.owner] == nil {
                endGroup(of: key, .timedOut)
                setLimit(nil, of: key)
            } else {
                marks.append(.timedOut)
                remove(at: position, from: name, .expired, as: .timedOut)
            }
        }
    }

    /// Notes that a holder loses its grant without its consent.
    mutating func noteLoss(of key: ParticipantKey, token: UInt64, _ cause: Cause) {
        guard key.isOfLease, remains[key.owner] == nil else { return }
        sessions[key.owner]?.losses.append(
            KnownLoss(requestID: key.requestID, token: token, cause: cause, index: index))
        outcomes.append(.leaseChanged(key.owner))
        let causes: [Cause: Mark] = [
            .evicted: .lostByEviction, .handedOver: .lostByHandOver, .deleted: .lostByDeletion,
        ]
        marks.append(causes[cause] ?? .lostByWithdrawal)
    }
}

extension Acquisition {
    /// Whether its modes go together.
    fileprivate var makesSense: Bool {
        guard !mode.hearsDrain || !mode.keepsGrant else { return false }
        guard !mode.isExtra || intervalMilliseconds == 0 else { return false }
        let isPlain = slots == 1 && intervalMilliseconds == 0 && mode.priority == 0
        guard isPlain && !mode.preempts || !mode.isShared && also.isEmpty else { return false }
        if let time = mode.preemptMilliseconds {
            return (1...86_400_000).contains(time) && intervalMilliseconds == 0
                && waitMilliseconds > 0
        }
        return Set(also + [latch]).count == also.count + 1 && also.count < 64
            && key.requestID <= .max - UInt64(also.count)
    }
}
