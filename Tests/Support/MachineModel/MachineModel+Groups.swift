package import LatchMachine

// The model's groups: several latches under one request (I56).
extension MachineModel {
    struct Group: Sendable {
        let latches: [PrimitiveName]
        /// Whether it has held all its latches.
        var isComplete = false
        var completion: Stamp?
        /// The grants of its members. At level 3 those after its end count too.
        var grants = 0
        /// Why it has ended.
        var end: Departure?
        var isReleased = false
        var exitStatus: UInt8?
    }

    /// The members that are still in their latches.
    func members(of first: ParticipantKey) -> [ParticipantKey] {
        first.keys(groups[first]?.latches.count ?? 0).filter { stay($0) != nil }
    }

    /// The members of ended groups that must still go, or be withdrawn.
    var unfinishedMembers: [(key: ParticipantKey, group: Group)] {
        groups.filter { $1.end != nil }.sorted { $0.key < $1.key }.flatMap { first, group in
            let goes = group.isReleased || !group.isComplete
            let isOver = remains[first.owner] != nil
            return members(of: first).filter { goes || !isOver && stay($0)?.finalCause == nil }
                .map { ($0, group) }
        }
    }

    package var leasesOfEndingGroups: [LeaseID] { unfinishedMembers.map(\.key.owner) }

    /// The place that the client of a participant must be told. Nil if it is gone.
    package func place(of key: ParticipantKey, named participant: String, in name: PrimitiveName)
        -> Place?
    {
        if let group = groups[key] { return place(ofGroup: key, group) }
        guard let latch = latches[name], let position = latch.position(of: key, named: participant)
        else { return nil }
        guard stay(key)?.finalCause != nil else { return latch.place(at: position) }
        return Place(.out(.evicted))
    }

    private func place(ofGroup first: ParticipantKey, _ group: Group) -> Place {
        if let end = group.end {
            if case .out(let cause) = end { return Place(.out(cause)) }
            return Place(.busy)
        }
        let places = members(of: first).compactMap(find).map { $0.latch.place(at: $0.position) }
        var grants: [GroupGrant] = []
        for var place in places {
            guard case .holding(let token, let term) = place.standing else {
                place.waitsFor = grants.count
                return place
            }
            grants.append(GroupGrant(fencingToken: token, term: term, slot: place.slot))
        }
        var place = places[0]
        place.grants = grants
        return place
    }

    /// The first latch that a living group waits for.
    func lack(of first: ParticipantKey) -> PrimitiveName? {
        guard groups[first]?.end == nil, sessions[first.owner] != nil else { return nil }
        return members(of: first).compactMap(find).first { $0.latch.slot(at: $0.position) == nil }?
            .name
    }

    mutating func noteGrant(inGroup first: ParticipantKey, isExtra: Bool) {
        if !isRevised || groups[first]?.end == nil { groups[first]?.grants += 1 }
        guard let group = groups[first], group.end == nil else { return }
        let held = members(of: first).compactMap(find).filter {
            $0.latch.slot(at: $0.position) != nil
        }
        guard held.count == group.latches.count else { return }
        groups[first]?.isComplete = true
        if isRevised { groups[first]?.completion = Stamp(log: logTime, wall: 0) }
        for name in group.latches where isRevised && !isExtra {
            latches[name]?.newestBeginning = logTime
        }
        guard stay(first)?.since != index else { return marks.append(.groupHeldAtOnce) }
        marks.append(.groupHeldAfterWait)
        notices.insert(.groupChanged(first))
    }

    // MARK: Arrival

    mutating func acquireGroup(_ request: Acquisition, under lease: Session) -> Answer {
        let (first, names) = (request.key, [request.latch] + request.also)
        let keys = first.keys(names.count)
        let isNew = keys.allSatisfy { !lease.usedRequestIDs.contains($0.requestID) }
        if isNew, names.contains(where: { isClosed($0) }) { return .refused(.beingDeleted) }
        sessions[first.owner]?.usedRequestIDs.formUnion(keys.map(\.requestID))
        guard isNew else { return repeated(request, as: keys, in: names) }
        if let rejection = objection(toMore: names.count, under: lease) {
            return .refused(rejection)
        }
        for (number, name) in names.enumerated() {
            guard !isForKeys(name) else { return .refused(.onlyForKeys) }
            let latch = latches[name] ?? Latch(slots: [Slot(term: 0)], pause: jobs[name]?.pause)
            if let mismatch = latch.mismatch(with: 1) { return .refused(mismatch) }
            if request.waitMilliseconds == 0, latch.slot(forNew: request.mode, among: 1) == nil {
                marks.append(.groupWasBusy)
                var place = latch.place(at: nil)
                (place.standing, place.waitsFor) = (.busy, number)
                return .placed(place)
            }
            guard latch.queue.count < limits.contendersPerLatch else {
                return .refused(.limit("participants"))
            }
        }
        if let full = names.firstIndex(where: {
            !use($0) || !reserveSlot(in: $0, for: request.mode)
        }) {
            for name in names[...full] { settle(name) }
            marks.append(.groupFoundNoRoom)
            return .refused(.limit("latches"))
        }
        groups[first] = Group(latches: names)
        for (key, name) in zip(keys, names) {
            if latches[name]?.queue.contains(where: { $0.group != nil }) == true {
                marks.append(.groupsMet)
            }
            admit(key, to: name, for: request)
        }
        if request.mode.isShared { marks.append(.groupOfReaders) }
        return .placed(groups[first].map { place(ofGroup: first, $0) } ?? Place(.out(nil)))
    }

    private mutating func repeated(
        _ request: Acquisition, as keys: [ParticipantKey], in names: [PrimitiveName]
    ) -> Answer {
        let present = zip(keys, names).filter { stay($0.0) != nil }
        guard !present.isEmpty else {
            // An ended group that is larger than the request may still have its last members.
            guard let group = groups[request.key], group.end != nil else {
                return .placed(Place(.out(nil)))
            }
            return .placed(place(ofGroup: request.key, group))
        }
        let fits = present.allSatisfy { key, name in
            guard let found = find(key) else { return false }
            let member = found.latch.queue[found.position]
            return found.name == name && member.name == request.participant
                && member.mode.isShared == request.mode.isShared
        }
        guard fits, let group = groups[request.key], group.latches.count == keys.count else {
            return .refused(.requestMismatch)
        }
        marks.append(.repeatedGroup)
        return .placed(place(ofGroup: request.key, group))
    }

    // MARK: Ends

    /// Ends the group of a member, if it has one. Only a release replaces an earlier end.
    mutating func endGroup(of key: ParticipantKey, _ end: Departure) {
        guard let first = stay(key)?.group, sessions[key.owner] != nil,
            groups[first]?.end == nil || end == .out(.closed)
        else { return }
        hasEndedGroup = true
        groups[first]?.end = end
        notices.insert(.groupChanged(first))
        if end == .timedOut { marks.append(.groupTimedOut) }
    }

    /// The first key of the group that a request id belongs to.
    func group(around key: ParticipantKey) -> ParticipantKey? {
        groups.first { $0.keys($1.latches.count).contains(key) }?.key
    }

    mutating func release(group first: ParticipantKey, exitStatus: UInt8?, isAbandoned: Bool) {
        guard let member = members(of: first).first else { return }
        let wasLost = isRevised && groups[first]?.end != nil && groups[first]?.isReleased == false
        for key in members(of: first) where isAbandoned || wasLost {
            sessions[key.owner]?.stays[key.requestID]?.isAbandoned = true
        }
        endGroup(of: member, .out(.closed))
        groups[first]?.isReleased = true
        groups[first]?.exitStatus = exitStatus
    }

    /// Takes out or withdraws the members of ended groups, as far as one portion goes.
    mutating func finishGroups() {
        var tally = Tally()
        for (key, group) in unfinishedMembers {
            guard let (name, _, position) = find(key), let end = group.end else { continue }
            let goes = group.isReleased || !group.isComplete
            guard tally.add(goes ? crowd(around: key, in: name) : 0, upTo: limits.workPerEntry)
            else {
                return marks.append(.groupEndedInPortions)
            }
            if goes {
                let cause = end == .timedOut ? nil : remains[key.owner]?.cause
                let departure = cause.map(Departure.out) ?? end
                remove(
                    at: position, from: name, .closed, as: departure, exitStatus: group.exitStatus)
            } else {
                marks.append(.groupWithdrawn)
                withdrawForGood(key, end == .out(.expired) ? .expired : .evicted)
            }
        }
    }
}

extension ParticipantKey {
    /// This key and those of the following request ids.
    package func keys(_ count: Int) -> [ParticipantKey] {
        (0..<UInt64(count)).map { ParticipantKey(lease: owner, requestID: requestID + $0) }
    }
}
