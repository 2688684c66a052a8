/// Requests for several latches at once.
///
/// A group enters all its queues in one entry, and holds each latch as it comes to it. So any two
/// groups stand in the same order in every queue, and the oldest one never waits for another.
extension LatchMachine {
    mutating func acquire(group request: Acquisition, _ step: inout Step) -> Answer {
        let (first, names) = (request.key, request.latches)
        let group = Group(size: names.count, waiting: names.count, lacking: names)
        let members = zip(group.members(from: first), names).map(request.member)
        guard state.isLiveLease(first.owner) else { return .refused(.unknownSession) }
        let isNew = !hasUsedAnyID(of: request)
        if isNew, names.contains(where: isClosed) { return .refused(.beingDeleted) }
        state.leases.update(first.owner) { lease in
            for member in members { lease.use(member.key.requestID) }
        }
        guard isNew else { return repeated(group: members) }
        let count = acquisitionCount(of: first.owner)
        if let rejection = acquisitionLimit(inLease: count, adding: names.count) {
            return .refused(rejection)
        }
        if let answer = objection(to: members) ?? prepare(members, &step) { return answer }
        state.groups.insert(group, for: first)
        for member in members { _ = enter(member, groupSize: group.size, &step) }
        return .placed(place(ofGroup: first) ?? Place(.out(nil)))
    }

    func hasUsedAnyID(of request: Acquisition) -> Bool {
        guard let lease = state.leases[request.key.owner] else { return false }
        return (0...UInt64(request.also.count)).contains {
            lease.hasUsed(request.key.requestID.addingSaturated($0))
        }
    }

    /// The answer to a group that cannot enter all its latches. It changes nothing.
    private func objection(to members: [Acquisition]) -> Answer? {
        for (position, member) in members.enumerated() {
            if isOnlyForKeys(member.latch) { return .refused(.onlyForKeys) }
            // A name can be paused before its latch exists.
            var latch: Primitive = state.primitives[member.latch]?.value ?? Primitive()
            latch.mirror(state.jobs.value[member.latch])
            if let rejection = latch.objection(toSlots: 1) { return .refused(rejection) }
            if latch.isBusy(for: member) {
                var place = latch.place(nil)
                (place.standing, place.waitsFor) = (.busy, position)
                return .placed(place)
            }
            if let rejection = latch.objection(toMoreThan: limits.contendersPerLatch) {
                return .refused(rejection)
            }
        }
        return nil
    }

    /// Creates the latches and slots of a group. If there is no room, it leaves them unused.
    private mutating func prepare(_ members: [Acquisition], _ step: inout Step) -> Answer? {
        for (position, member) in members.enumerated() {
            guard let rejection = use(member.latch, &step) ?? addSlot(for: member, &step) else {
                continue
            }
            for used in members[...position] {
                changeLatch(used.latch, &step) { _, _ in .unchanged }
            }
            return .refused(rejection)
        }
        return nil
    }

    private func repeated(group members: [Acquisition]) -> Answer {
        let (first, present) = (members[0].key, members.filter { latch(of: $0.key) != nil })
        guard !present.isEmpty else { return .placed(place(ofGroup: first) ?? Place(.out(nil))) }
        guard present.allSatisfy({ ticket(repeatedBy: $0, groupSize: members.count) != nil }),
            let place = place(ofGroup: first)
        else { return .refused(.requestMismatch) }
        return .placed(place)
    }

    /// The place of the group with this first key; nil if there is none.
    func place(ofGroup first: ParticipantKey) -> Place? {
        guard let group = state.groups[first] else { return nil }
        if let end = group.end { return Place(end.hasTimedOut ? .busy : .out(end.cause)) }
        var (whole, grants): (Place?, [GroupGrant]) = (nil, [])
        for key in group.members(from: first) {
            guard let name = latch(of: key), let latch = state.primitives[name]?.value else {
                return Place(.out(nil))
            }
            var place = latch.place(latch.queue.ticket(of: key))
            guard case .holding(let token, let term) = place.standing else {
                place.waitsFor = grants.count
                return place
            }
            whole = whole ?? place
            grants.append(GroupGrant(fencingToken: token, term: term, slot: place.slot))
        }
        whole?.grants = grants
        return whole
    }

    mutating func noteGrant(
        of name: PrimitiveName, toMember key: ParticipantKey, _ step: inout Step
    ) {
        guard let (first, group) = state.group(of: key), group.end == nil || !state.isRevised
        else { return }
        let since: UInt64? = state.isRevised && group.waiting == 1 ? logTimeMilliseconds : nil
        state.groups.update(first) {
            $0.waiting -= 1
            $0.completeSinceMilliseconds = since
            if let position = $0.lacking.firstIndex(of: name) { $0.lacking.remove(at: position) }
        }
        if group.waiting == 1 { step.outcomes.append(.groupChanged(first)) }
    }

    // MARK: The end

    /// Ends the group of an acquisition. Its members go in ``finishGroups(_:)``, so the command
    /// that calls this sees no other latch change. The cause `closed` stands for a release.
    ///
    /// Returns false if there is no such group, or if its members go with their lease.
    @discardableResult
    mutating func endGroup(
        of key: ParticipantKey, _ cause: Cause, hasTimedOut: Bool = false, exitStatus: UInt8? = nil,
        isAbandoned: Bool = false,
        _ step: inout Step
    ) -> Bool {
        guard let (first, group) = state.group(of: key), !state.hasEnded(key.owner) else {
            return false
        }
        guard group.end == nil || cause == .closed else { return true }
        let wasCutShort: Bool = group.end.map { $0.cause != .closed || $0.isAbandoned } ?? false
        let end = Group.End(
            cause: cause, isAtOnce: cause == .closed || group.waiting > 0, hasTimedOut: hasTimedOut,
            exitStatus: exitStatus, isAbandoned: isAbandoned || wasCutShort && state.isRevised)
        state.groups.update(first) { $0.end = end }
        state.endingGroups.insert(first)
        step.outcomes.append(.groupChanged(first))
        step.finishesGroups = true
        return true
    }

    /// Takes out or withdraws the members of ended groups, as the last work of an entry. A sweep
    /// goes on with those that do not fit, and with holders that this entry has granted.
    mutating func finishGroups(_ step: inout Step) {
        var portion = Portion(size: limits.workPerEntry)
        for first in state.endingGroups {
            guard let group = state.groups[first], let end = group.end else { continue }
            var isDone = true
            for key in group.members(from: first) {
                guard let name = latch(of: key) else { continue }
                if end.isAtOnce {
                    guard portion.admit(crowd: crowd(around: key, in: name)) else { return }
                    let cause = state.endedLeases[key.owner]?.cause ?? end.cause
                    let isOut = dismiss(
                        key, from: name, .closed, as: end.hasTimedOut ? .timedOut : .out(cause),
                        exitStatus: end.exitStatus, isAbandoned: end.isAbandoned, &step)
                    isDone = isDone && isOut
                } else if !isWithdrawnForGood(key), !state.hasEnded(key.owner) {
                    guard portion.admit(crowd: 0) else { return }
                    let cause: Cause = end.cause == .expired ? .expired : .evicted
                    withdrawForGood(key, from: name, cause, &step)
                }
            }
            if isDone { state.endingGroups.remove(first) }
        }
    }
}

extension Acquisition {
    /// The part of a group's request for one of its latches.
    func member(_ key: ParticipantKey, _ name: PrimitiveName) -> Acquisition {
        Acquisition(
            name, lease: key.owner, requestID: key.requestID, participant: participant,
            value: value, waitMilliseconds: waitMilliseconds, mode: mode)
    }
}
