import LatchMachine

// The model's latches: their queues, their ledgers, and the acquisitions of leases.
extension MachineModel {
    struct Latch {
        /// The holder comes first.
        var queue: [QueueModel.Participant] = []
        var term: UInt64
        var token: UInt64 = 0
        var changedAt: UInt64 = 0
        var ledger: [Record] = []
        var hasDroppedRecords = false
        /// The log time from which the next gap counts.
        var idleSince: UInt64 = 0
        /// The log time until which the last holder may believe that it holds.
        var believedUntil: UInt64 = 0
        var unusedSince: UInt64?

        var state: LatchState {
            LatchState(
                term: term, holder: queue.first?.name, participants: queue.map(\.name),
                fencingToken: token, value: queue.first?.value ?? "")
        }

        func isHeld(under token: UInt64) -> Bool { !queue.isEmpty && token == self.token }

        /// The place at a position of the queue. Nil stands for a participant that is not there.
        func place(at position: Int?) -> Place {
            var place = Place(.out(nil))
            (place.holder, place.participants) = (queue.first?.name ?? "", queue.count)
            guard let position else { return place }
            place.session = queue[position].id
            place.standing =
                position == 0 ? .holding(token: token, term: term) : .queued(position: position)
            return place
        }
    }

    /// A ``TermRecord`` without its chain.
    struct Record: Equatable {
        let holder: String
        let term, token, session: UInt64
        let began: Edge
        var ended: Edge?
        var endedBy = ""
        let gap, overlap: UInt64
    }

    struct Edge: Equatable {
        let cause: Cause
        let index, raftTerm, logTime, wallTime: UInt64
    }

    // MARK: Terms

    private func edge(_ cause: Cause) -> Edge {
        Edge(cause: cause, index: index, raftTerm: raftTerm, logTime: logTime, wallTime: wallTime)
    }

    /// Gives a latch a new queue, and ends and begins terms as its first participant changes.
    /// Returns false if the entry would grant the latch a second time.
    ///
    /// - Parameter idleSince: The last sign of life of a holder that has expired.
    @discardableResult
    private mutating func setQueue(
        of name: PrimitiveName, to queue: [QueueModel.Participant], _ cause: Cause,
        byOperator: Bool = false, idleSince: UInt64? = nil
    ) -> Bool {
        guard var latch = latches[name] else { return false }
        let (former, next) = (latch.queue.first, queue.first)
        let passesOn = former?.key != next?.key || former?.name != next?.name
        if passesOn, next != nil, latch.token == number { return false }
        latch.queue = queue
        if passesOn, let former {
            latch.ledger[latch.ledger.count - 1].ended = edge(cause)
            latch.ledger[latch.ledger.count - 1].endedBy = byOperator ? caller : ""
            latch.idleSince = idleSince ?? logTime
            let deceived = byOperator ? sessions[former.key.owner] : nil
            latch.believedUntil = deceived.map(lastMoment) ?? 0
        }
        if passesOn, let next { grant(&latch, to: next, cause) }
        latches[name] = latch
        announce(name)
        return true
    }

    private func grant(_ latch: inout Latch, to holder: QueueModel.Participant, _ cause: Cause) {
        latch.term += 1
        latch.token = number
        latch.ledger.append(
            Record(
                holder: holder.name, term: latch.term, token: number, session: holder.id,
                began: edge(cause), gap: latch.ledger.isEmpty ? 0 : logTime - latch.idleSince,
                overlap: max(latch.believedUntil, logTime) - logTime))
        let kept = max(2, min(64, limits.termsInAllLedgers / latches.count))
        guard latch.ledger.count > kept else { return }
        latch.ledger.removeFirst(latch.ledger.count - kept)
        latch.hasDroppedRecords = true
    }

    private func queue(of name: PrimitiveName) -> [QueueModel.Participant] {
        latches[name]?.queue ?? []
    }

    /// Takes the participant at a position out. Returns false if that needs a second grant.
    @discardableResult
    private mutating func remove(
        at position: Int, from name: PrimitiveName, _ cause: Cause, as departure: Departure? = nil
    ) -> Bool {
        var queue = queue(of: name)
        let gone = queue.remove(at: position)
        guard setQueue(of: name, to: queue, cause, byOperator: cause == .evicted) else {
            return false
        }
        outcomes.append(.departed(gone.key, departure ?? .out(cause)))
        sessions[gone.key.owner]?.stays[gone.key.requestID] = nil
        return true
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
        let key = ParticipantKey(session: id)
        var queue = queue(of: name)
        func holds(_ token: UInt64) -> Bool {
            latches[name]?.isHeld(under: token) == true && queue[0].key.owner == id
        }
        switch command {
        case .join(let participant):
            if participant.text.isEmpty { return .invalid }
            if queue.contains(where: { $0.key == key && $0.name == participant.text }) {
                return nil
            }
            let limit = isBrief ? limits.contendersPerLatch : limits.participantsPerLatch
            guard queue.count < limit else { return .limit("participants") }
            queue.append(QueueModel.Participant(key: key, id: id, name: participant.text))
            return setQueue(of: name, to: queue, .joined) ? nil : .limit("grants")
        case .leave(let participant):
            let position = queue.firstIndex { $0.key == key && $0.name == participant.text }
            guard let position else { return nil }
            return remove(at: position, from: name, .resigned) ? nil : .limit("grants")
        case .handOver(let token, let target):
            return holds(token) ? handOver(name, to: target.text, byOperator: false) : .tokenMoved
        case .publish(let token, let value):
            guard holds(token) else { return .tokenMoved }
            guard queue[0].value != value.text else { return nil }
            latches[name]?.queue[0].value = value.text
            announce(name)
            return nil
        case .openStream:
            return .limit("request id")
        }
    }

    private mutating func handOver(
        _ name: PrimitiveName, to target: String, byOperator: Bool
    ) -> Rejection? {
        var queue = queue(of: name)
        var former = queue.removeFirst()
        former.value = ""
        guard let position = queue.firstIndex(where: { $0.name == target }) else {
            return .noSuchParticipant
        }
        let next = queue.remove(at: position)
        guard setQueue(of: name, to: [next] + queue + [former], .handedOver, byOperator: byOperator)
        else { return .limit("grants") }
        outcomes.append(.departed(former.key, .handedOver))
        if stay(former.key)?.isWithdrawn == false {
            sessions[former.key.owner]?.stays[former.key.requestID]?.limit = nil
        }
        return nil
    }

    /// Ends sessions and leases together. Each of their latches passes on once.
    mutating func end(_ ids: [SessionID], _ cause: Cause) {
        var lastSigns: [SessionID: UInt64] = [:]
        for id in ids {
            guard let session = remove(session: id) else { continue }
            lastSigns[id] = session.deadline - session.timeout
            for requestID in session.stays.keys {
                let key = ParticipantKey(lease: id, requestID: requestID)
                outcomes.append(.departed(key, .out(cause)))
            }
        }
        for (name, latch) in latches {
            let rest = latch.queue.filter { lastSigns[$0.key.owner] == nil }
            guard rest.count < latch.queue.count else { continue }
            let lastSign = cause == .expired ? lastSigns[latch.queue[0].key.owner] : nil
            setQueue(of: name, to: rest, cause, idleSince: lastSign)
        }
    }

    // MARK: Commands of operators

    mutating func handOverByOperator(
        _ name: PrimitiveName, token: UInt64, to target: String
    ) -> Answer {
        guard let latch = latches[name] else { return .refused(.noSuchPrimitive) }
        guard latch.isHeld(under: token) else { return .refused(.tokenMoved) }
        if let rejection = handOver(name, to: target, byOperator: true) {
            return .refused(rejection)
        }
        noteLoss(ofHolderIn: latch, .handedOver)
        return fullAnswer(name)
    }

    mutating func evict(
        _ participant: String, _ id: SessionID, from name: PrimitiveName, token: UInt64
    ) -> Answer {
        guard let latch = latches[name] else { return .refused(.noSuchPrimitive) }
        guard token == 0 || latch.isHeld(under: token) else { return .refused(.tokenMoved) }
        let position = latch.queue.firstIndex { $0.name == participant && (id == 0 || $0.id == id) }
        guard let position else { return .refused(.noSuchParticipant) }
        remove(at: position, from: name, .evicted)
        if position == 0 { noteLoss(ofHolderIn: latch, .evicted) }
        return fullAnswer(name)
    }

    mutating func delete(_ name: PrimitiveName, evenIfHeld: Bool) -> Deletion {
        guard let latch = latches[name] else { return .missing }
        guard evenIfHeld || latch.queue.isEmpty else { return .spared }
        noteLoss(ofHolderIn: latch, .deleted)
        for key in latch.queue.map(\.key) where key.isOfLease {
            outcomes.append(.departed(key, .out(.deleted)))
            sessions[key.owner]?.stays[key.requestID] = nil
        }
        for (id, session) in sessions where session.latch == name { _ = remove(session: id) }
        latches[name] = nil
        outcomes.append(.changed(name))
        if !caller.isEmpty { deleters[name] = caller }
        return .deleted
    }

    // MARK: Unused latches

    /// Creates a latch if it is new. Returns false if all latches are in use and there is no room.
    mutating func makeRoom(for name: PrimitiveName) -> Bool {
        guard latches[name] == nil else { return true }
        if latches.count >= limits.primitives {
            guard let oldest = unused.first else { return false }
            forget(oldest.name)
        }
        latches[name] = Latch(term: highestForgottenTerm)
        outcomes.append(.changed(name))
        return true
    }

    mutating func forgetUnused() {
        for (since, name) in unused.prefix(limits.sessionsPerExpiry)
        where since + limits.forgetAfterMilliseconds < logTime { forget(name) }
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
        let term = latches.removeValue(forKey: name)?.term ?? 0
        highestForgottenTerm = max(highestForgottenTerm, term)
        outcomes.append(.changed(name))
    }

    // MARK: Leases

    var acquisitionCount: Int { sessions.values.reduce(0) { $0 + $1.stays.count } }

    /// Each lease needs three renewals for each TTL. Shorter TTLs than 100 ms count as that.
    var renewalsPerSecond: Int {
        let leases = sessions.values.lazy.filter(\.isLease)
        return leases.reduce(0) { $0 + Int(3_000_000 / max($1.timeout, 100)) } / 1_000
    }

    func stay(_ key: ParticipantKey) -> Stay? { sessions[key.owner]?.stays[key.requestID] }

    /// The latch of an acquisition, and its position there.
    private func find(_ key: ParticipantKey) -> (name: PrimitiveName, position: Int)? {
        guard let name = stay(key)?.latch else { return nil }
        return queue(of: name).firstIndex { $0.key == key }.map { (name, $0) }
    }

    mutating func acquire(_ request: Acquisition) -> Answer {
        let (key, name, wait) = (request.key, request.latch, request.waitMilliseconds)
        guard key.requestID > 0, !request.participant.isEmpty else { return .refused(.invalid) }
        guard let lease = session(key.owner), lease.isLease else {
            return .refused(.unknownSession)
        }
        guard sessions[key.owner]?.usedRequestIDs.insert(key.requestID).inserted == true else {
            return repeated(request)
        }
        guard lease.stays.count < limits.acquisitionsPerLease,
            acquisitionCount < limits.acquisitions
        else { return .refused(.limit("acquisitions")) }
        guard makeRoom(for: name), let latch = latches[name] else {
            return .refused(.limit("latches"))
        }
        let position = latch.queue.count
        if position > 0, wait == 0 {
            var place = latch.place(at: nil)
            place.standing = .busy
            return .placed(place)
        }
        guard position < limits.contendersPerLatch else { return .refused(.limit("participants")) }
        let new = QueueModel.Participant(
            key: key, id: number, name: request.participant, value: request.value)
        setQueue(of: name, to: latch.queue + [new], .joined)
        let limit = position > 0 && wait != .max ? logTime + wait : nil
        sessions[key.owner]?.stays[key.requestID] = Stay(latch: name, since: index, limit: limit)
        outcomes.append(.acquisitionBegan)
        return .placed((latches[name] ?? latch).place(at: position))
    }

    private mutating func repeated(_ request: Acquisition) -> Answer {
        let key = request.key
        guard let (name, position) = find(key), let latch = latches[name] else {
            return .placed(Place(.out(nil)))
        }
        guard name == request.latch, latch.queue[position].name == request.participant else {
            return .refused(.requestMismatch)
        }
        if stay(key)?.isWithdrawn == true { setLimit(nil, of: key) }
        return .placed(latch.place(at: position))
    }

    mutating func release(_ key: ParticipantKey) -> Answer {
        guard key.requestID > 0 else { return .refused(.invalid) }
        guard session(key.owner)?.isLease == true else { return .closed }
        sessions[key.owner]?.usedRequestIDs.insert(key.requestID)
        if let (name, position) = find(key) { remove(at: position, from: name, .closed) }
        return .closed
    }

    mutating func withdraw(_ key: ParticipantKey) {
        guard let (name, position) = find(key), stay(key)?.isWithdrawn == false,
            let lease = sessions[key.owner], let latch = latches[name]
        else { return }
        if position > 0 {
            remove(at: position, from: name, .expired)
        } else {
            noteLoss(ofHolderIn: latch, .expired)
            setLimit(lastMoment(of: lease), of: key)
        }
    }

    /// Sets the end of a withdrawn grant, or takes any time limit away.
    private mutating func setLimit(_ limit: UInt64?, of key: ParticipantKey) {
        sessions[key.owner]?.stays[key.requestID]?.limit = limit
        sessions[key.owner]?.stays[key.requestID]?.isWithdrawn = limit != nil
    }

    mutating func endOverdueStays() {
        var overdue: [(UInt64, ParticipantKey)] = []
        for (id, session) in sessions {
            for (requestID, stay) in session.stays {
                guard let limit = stay.limit, limit < logTime else { continue }
                overdue.append((limit, ParticipantKey(lease: id, requestID: requestID)))
            }
        }
        for (_, key) in overdue.sorted(by: <).prefix(limits.sessionsPerExpiry) {
            guard let (name, position) = find(key) else { continue }
            if stay(key)?.isWithdrawn == true {
                guard remove(at: position, from: name, .expired) else { return }
            } else if position > 0 {
                remove(at: position, from: name, .expired, as: .timedOut)
            } else {
                setLimit(nil, of: key)
            }
        }
    }

    private mutating func noteLoss(ofHolderIn latch: Latch, _ cause: Cause) {
        guard let key = latch.queue.first?.key, key.isOfLease else { return }
        let loss = QueueModel.KnownLoss(
            requestID: key.requestID, token: latch.token, cause: cause, index: index)
        sessions[key.owner]?.losses.append(loss)
        outcomes.append(.leaseChanged(key.owner))
    }
}
