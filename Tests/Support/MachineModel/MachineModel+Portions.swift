package import LatchMachine

// Long work in portions (I39): ended leases that still have latches, and deletions under way.
extension MachineModel {
    /// The acquisitions of a lease that has ended.
    package struct Remains: Sendable {
        package var stays: [UInt64: Stay]
        package let cause: Cause
        let idleSince: UInt64
    }

    /// The changes of one entry so far, and the crowds that they have reached.
    struct Tally {
        var changes = 0
        var crowd = 0
        var latches: Set<PrimitiveName> = []

        mutating func add(_ more: Int, in name: PrimitiveName? = nil, upTo most: Int) -> Bool {
            let more = name.map(latches.contains) == true ? 0 : more
            guard changes < most, more == 0 || crowd < most else { return false }
            (changes, crowd) = (changes + 1, crowd + more)
            if let name, more > 0 { latches.insert(name) }
            return true
        }
    }

    package var needsSweep: Bool {
        !remains.isEmpty || !doomed.isEmpty || !unfinishedMembers.isEmpty
    }

    /// Whether the caller of a command, without its wrappers, must not have its answer yet.
    package func isUnfinished(_ command: Command) -> Bool {
        if case .closeSession(.lease, let id, _) = command { return remains[id] != nil }
        if case .release(let key, _, _) = command {
            return group(around: key).flatMap { groups[$0]?.isReleased } == true
        }
        guard case .delete(let names, _) = command else { return false }
        return names.contains { doomed[$0] != nil }
    }

    func streamCount(of name: PrimitiveName) -> Int {
        sessions.values.reduce(0) { $0 + ($1.latch == name ? $1.streams.count : 0) }
    }

    /// Streams always count. The queue counts if they get it, or if a holder leaves. So do the
    /// readers that a writer may keep waiting, and those whom preemptors may have to ask anew.
    func crowd(around key: ParticipantKey, in name: PrimitiveName) -> Int {
        guard let latch = latches[name] else { return 0 }
        let streams = streamCount(of: name)
        let counts = streams > 0 || latch.slots.contains { $0.holder?.key == key }
        let isReader = latch.queue.contains { $0.key == key && $0.mode.isShared }
        let woken = isReader ? 0 : min(1_000, latch.waiters.count(where: \.mode.isShared))
        let asking = min(latch.waiters.count(where: \.mode.preempts), latch.slotCount + 63)
        let holders = latch.slots.compactMap(\.holder)
        let own = holders.first { $0.key == key }
        let matters =
            own.map { !isReader || !$0.mode.mayBeAsked || holders.count == 1 }
            ?? latch.waiters.contains { $0.key == key && $0.mode.preempts }
        let paired = isRevised && asking > 0 && matters ? (holders.count + asking) / 2 : 0
        let looks = isRevised && own?.mode.preempts == true && own == latch.slots[0].holder
        let ledgers = looks ? latch.slots.count / limits.participantsPerWork : 0
        return streams + woken + paired + ledgers
            + (counts ? latch.queue.count / limits.participantsPerWork : 0)
    }

    /// Keeps the acquisitions of a lease that has just ended, if they do not fit the entry.
    mutating func keepsStays(
        of id: LeaseID, _ lease: Session, _ cause: Cause, _ tally: inout Tally
    ) -> Bool {
        let most = limits.workPerEntry
        guard isPortioned else { return false }
        var fits = tally.changes + lease.stays.count <= most
        for (requestID, stay) in lease.stays.sorted(by: { $0.key < $1.key }) where fits {
            let crowd = crowd(
                around: ParticipantKey(lease: id, requestID: requestID), in: stay.latch)
            fits = tally.add(crowd, in: stay.latch, upTo: most)
        }
        guard !fits else { return false }
        let wasSilent = cause == .expired && !crashedLeases.contains(id)
        let idleSince = wasSilent ? lease.deadline - lease.timeout : logTime
        remains[id] = Remains(stays: lease.stays, cause: cause, idleSince: idleSince)
        marks.append(.endedInPortions)
        return true
    }

    mutating func sweep() {
        isPortioned = true
        let leases = remains.sorted { $0.key < $1.key }.prefix(limits.workPerEntry)
        if let (id, lease) = leases.min(by: { $0.value.stays.count < $1.value.stays.count }),
            doomed.isEmpty || index.isMultiple(of: 2)
        {
            return sweep(id, lease)
        }
        defer { if doomed.keys.allSatisfy({ latches[$0] == nil }) { doomed = [:] } }
        let left = doomed.filter { latches[$0.key] != nil }
        guard let (name, author) = left.min(by: { $0.key < $1.key }) else { return }
        let queued = latches[name]?.queue.map(\.key.owner) ?? []
        caller = author
        let holder = etcd.keys(in: name).first.map { etcd.leases[$0.pair.lease] }
        var (ids, work): ([SessionID], Int) = ([], 0)
        for id in dependants(of: name) where work < limits.workPerEntry {
            if holder == nil ? queued.contains(id) : id == holder ?? nil { continue }
            ids.append(id)
            work += size(of: id)
        }
        guard ids.isEmpty else { return end(ids, holder == nil ? .deleted : .evicted) }
        revokeLeases { $0.latch == name }
        _ = delete(name, evenIfHeld: true)
        marks.append(.deletedInPortions)
    }

    private mutating func sweep(_ id: LeaseID, _ lease: Remains) {
        var (tally, gone) = (Tally(), Set<ParticipantKey>())
        for (requestID, stay) in lease.stays.sorted(by: { $0.key > $1.key }) {
            let key = ParticipantKey(lease: id, requestID: requestID)
            let crowd = crowd(around: key, in: stay.latch)
            guard tally.add(crowd, in: stay.latch, upTo: limits.workPerEntry) else { break }
            gone.insert(key)
            depart(key, .out(lease.cause))
        }
        takeOut(lease.cause) { gone.contains($0) ? lease.idleSince : nil }
        if remains[id]?.stays.isEmpty == true { remains[id] = nil }
    }

    /// Returns the answer if the deletions are too much for one entry.
    mutating func postponeDeletion(of names: [PrimitiveName], evenIfHeld: Bool) -> [Deletion]? {
        var (chosen, deletions): ([PrimitiveName], [Deletion]) = ([], [])
        var work = 0
        for name in names {
            guard let latch = latches[name], !chosen.contains(name) else {
                deletions.append(latches[name] == nil && doomed[name] != nil ? .deleted : .missing)
                continue
            }
            deletions.append(evenIfHeld || latch.isEmpty ? .deleted : .spared)
            guard deletions.last == .deleted else { continue }
            chosen.append(name)
            work += (latch.queue.count + latch.slots.count) / limits.participantsPerWork
            for id in dependants(of: name) { work += size(of: id) }
        }
        let isRepeated = names.contains { doomed[$0] != nil }
        guard isPortioned, isRepeated || work > limits.workPerEntry else { return nil }
        for name in chosen where doomed[name] == nil { doomed[name] = caller }
        return deletions
    }

    /// Whether a newcomer must stay out of the latch.
    mutating func isClosed(_ name: PrimitiveName) -> Bool {
        if doomed[name] != nil { marks.append(.refusedDuringDeletion) }
        return doomed[name] != nil
    }

    private func dependants(of name: PrimitiveName) -> [SessionID] {
        let leases = etcd.keys(in: name).compactMap { etcd.leases[$0.pair.lease] }
        return Set(leases + sessions.filter { $1.latch == name }.keys).sorted()
    }

    /// The acquisitions, keys, participants and streams of a session or lease; at least 1.
    func size(of id: SessionID) -> Int {
        guard let session = sessions[id] else { return 1 }
        let keys = etcd.keys.values.count { etcd.leases[$0.pair.lease] == id }
        let participants = latches[session.latch]?.queue.count { $0.key.owner == id } ?? 0
        return max(1, session.stays.count + keys + participants + session.streams.count)
    }
}
