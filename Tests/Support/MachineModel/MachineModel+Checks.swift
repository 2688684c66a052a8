package import LatchMachine

// I42: the real machine must give the outcomes and the reads of the model.
extension MachineModel {
    private func expect<Value: Equatable>(
        _ actual: Value, _ expected: Value, _ subject: @autoclosure () -> String
    ) throws(Violation) {
        try require(
            actual == expected, "I42 model",
            "\(subject()) at \(index): the machine has \(actual), the model \(expected)")
    }

    /// Compares the outcomes of the newest entry, and the latches that it has changed.
    package func compare(
        _ actual: [Outcome], of command: Command, by machine: LatchMachine
    ) throws(Violation) {
        var changes: [KeyChange] = []
        try expect(notices.filter { !actual.contains($0) && !isMoot($0) }, [], "\(command)")
        let outcomes = outcomes.filter { !isNotice($0) }
        let actual = actual.compactMap { outcome -> Outcome? in
            if isNotice(outcome) { return nil }
            guard case .keysChanged(let events) = outcome else { return outcome.withoutProse }
            changes += events.map { KeyChange($0) }
            return nil
        }
        let told = actual.filter(\.isChange)
        try expect(
            actual.last?.isAnswer == true
                && actual.dropLast().suffix(told.count).allSatisfy(\.isChange),
            true, "the changes right before the answer to \(command)")
        // With leases and keys, one entry may come back to a latch.
        if layout == 6 { try expect(told.count, Set(told).count, "the number of changes") }
        // Only a sweep notices that other commands have done the rest of a group's end.
        if needsSweep || command == .sweep || groups.values.allSatisfy({ $0.end == nil }) {
            try expect(machine.needsSweep, needsSweep, "the need for a sweep after \(command)")
        }
        try expect(changes, keyChanges, "the events of \(command)")
        if actual != outcomes {
            try expect(actual.filter(\.isAnswer), outcomes.filter(\.isAnswer), "\(command)")
            try expect(Set(actual), Set(outcomes), "\(command)")
            try expect(
                actual.count(where: \.isCounted), outcomes.count(where: \.isCounted),
                "the number of outcomes of \(command)")
            for key in Set(outcomes.compactMap(\.stream)).sorted() {
                try expect(
                    actual.filter { $0.stream == key }, outcomes.filter { $0.stream == key },
                    "the order of \(key)")
            }
        }
        for case .changed(let name) in outcomes { try compare(machine.view(name), of: name) }
        if layout >= 10 { try compare(jobsOf: machine) }
    }

    /// I58: a reader's clock may be behind the leader's, equal to it, or a day ahead.
    private func compare(jobsOf machine: LatchMachine) throws(Violation) {
        let (all, wall) = (machine.jobs(), [0, wallTime, wallTime + 86_400_000][Int(index % 3)])
        try expect(all.map(\.name), jobs.keys.sorted(), "the jobs")
        for one in all {
            try expect(one.job, jobs[one.name], "the job \(one.name)")
            try expect(
                one.violations(atWallTime: wall).map(\.kind), violations(of: one.name, at: wall),
                "the violations of \(one.name)")
        }
    }

    /// Whether the machine may give the outcome any number of times.
    private func isNotice(_ outcome: Outcome) -> Bool {
        if case .groupChanged = outcome { return true }
        guard case .leaseChanged(let id) = outcome else { return false }
        return notices.contains(outcome) || !drains(of: id).isEmpty
    }

    /// Whether a notice is for a lease that ended in an earlier entry.
    private func isMoot(_ notice: Outcome) -> Bool {
        guard case .leaseChanged(let id) = notice else { return false }
        return sessions[id] == nil && !outcomes.contains(notice)
    }

    private func compare(modesOf view: LatchView, _ latch: Latch) throws(Violation) {
        let (name, queue) = (view.name, latch.queue)
        try expect(view.drains.map { KnownDrain($0) }, drains(in: latch), "the drains of \(name)")
        try expect(view.isShared, latch.isRead, "the reading of \(name)")
        let pause = latch.failures.flatMap { $0.isPaused ? remaining(until: $0.end) : nil }
        try expect(view.priorityPauseMilliseconds, pause ?? 0, "the pause of \(name)")
        let modes = view.modes()
        let positions = queue.indices.filter { queue[$0].mode != Mode() || queue[$0].group != nil }
        try expect(modes.map(\.position), positions, "the modes in \(name)")
        for shown in modes {
            let known = queue[shown.position]
            try expect(shown.mode, known.mode, "the mode of \(known)")
            let other = latch.slot(at: shown.position) == nil ? nil : known.group.flatMap(lack(of:))
            try expect(shown.waitsFor, other, "the latch that \(known) waits for")
            if let size = known.group.map({ groups[$0]?.latches.count }) ?? 0 {
                try expect(shown.groupSize, size, "the group of \(known)")
            }
        }
    }

    private func compare(_ view: LatchView?, of name: PrimitiveName) throws(Violation) {
        try expect(view?.state, latches[name]?.shownState, "\(name)")
        guard let view, let latch = latches[name] else { return }
        try expect(view.participantSessions, latch.queue.map(\.id), "the ids in \(name)")
        try expect(view.pause, jobs[name]?.pause, "the operator's pause of \(name)")
        if layout >= 9 { try compare(modesOf: view, latch) }
        let ledgers = view.ledgers
        try expect(
            [view.slotCount, ledgers.count] + view.holders.map(\.slot),
            [latch.slotCount, latch.slots.count] + latch.heldSlots, "the slots of \(name)")
        for (number, slot) in latch.slots.enumerated() {
            let ledger = ledgers[number]
            try expect(ledger.map(Record.init), slot.ledger, "the ledger of \(name)")
            try expect(view.newestTerm(of: number), ledger.last, "the newest term of \(name)")
            try expect(
                ledger.first?.beginsLedger ?? true, !slot.hasDroppedRecords, "the chain of \(name)")
        }
        for holder in view.holders {
            let slot = latch.slots[holder.slot]
            try expect([holder.fencingToken, holder.term], [slot.token, slot.term], "\(holder)")
            try expect(holder.value, slot.holder?.value, "\(holder)")
            let isLive = slot.holder.map { remains[$0.key.owner] == nil }
            try expect(view.hasLiveHolder(in: holder.slot), isLive, "the life of \(holder)")
        }
    }

    /// Compares everything that a node can read from a machine.
    package func compare(with machine: LatchMachine) throws(Violation) {
        try expect(
            [machine.lastApplied, machine.logTimeMilliseconds, UInt64(machine.incarnation)],
            [index, logTime, UInt64(incarnation)], "index, log time and incarnation")
        try expect(
            [
                machine.sessionCount, machine.leaseCount, machine.acquisitionCount,
                machine.primitiveCount, machine.renewalsPerSecond, machine.holderCount,
            ], counts, "the counts")
        for id in remains.keys.sorted() { try expect(machine.losses(of: id), nil, "lease \(id)") }
        try expect(rules.matches(machine.access), true, "the rules \(machine.access.rules)")
        for (name, latch) in latches.sorted(by: { $0.key < $1.key }) {
            try compare(machine.view(name), of: name)
            try compare(queueOf: latch, name, with: machine)
        }
        try compare(jobsOf: machine)
        try compare(pastWith: machine)
        try expect(machine.keyCount, etcd.keys.count, "the number of keys")
        if !etcd.keys.isEmpty {
            let all = KeyQuery.read(Transaction(then: [.range(RangeQuery(.everything))]))
            try expect(machine.answer(all, for: nil), answer(all, for: nil), "the keys")
        }
        for name in deleters.keys.sorted() + latches.keys.sorted() {
            try expect(machine.deleter(of: name), deleters[name], "the deleter of \(name)")
        }
        for (id, session) in sessions.sorted(by: { $0.key < $1.key }) {
            try compare(session, id, with: machine)
            if session.isLease { try compare(lease: session, id, with: machine) }
        }
    }

    /// The numbers of sessions as clients see them, leases, acquisitions, latches, renewals
    /// and holders.
    package var counts: [Int] {
        let (leases, acquisitions) = (sessions.values.count(where: \.isLease), acquisitionCount)
        return [
            sessions.count - leases + acquisitions, leases, acquisitions, latches.count,
            renewalsPerSecond, latches.values.reduce(0) { $0 + $1.heldSlots.count },
        ]
    }

    private func compare(
        queueOf latch: Latch, _ name: PrimitiveName, with machine: LatchMachine
    ) throws(Violation) {
        let keys = latch.queue.map(\.key)
        try expect(machine.owners(in: name, all: true), keys, "the owners in \(name)")
        let first = [latch.slots[0].holder?.key, latch.waiters.first?.key].compactMap { $0 }
        try expect(machine.owners(in: name, all: false), first, "the holder and the next one")
        // Only its first key has the place of a group.
        for one in latch.queue where one.group ?? one.key == one.key {
            var place = self.place(of: one.key, named: one.name, in: name)
            if let cause = remains[one.key.owner]?.cause {
                place = latch.place(at: nil)
                place?.standing = .out(cause)
                place?.isOwnerOver = true
            }
            try expect(
                machine.place(of: one.key, named: one.name, in: name), place,
                "the place of \(one)")
        }
    }

    private func compare(
        _ session: Session, _ id: SessionID, with machine: LatchMachine
    ) throws(Violation) {
        try expect(machine.timeoutMilliseconds(of: id), session.timeout, "the TTL of \(id)")
        try expect(machine.isOwnerless(id), session.owner.isEmpty, "the owner of \(id)")
        var remaining: UInt64?
        if case .own(let time) = machine.ownership(of: id, for: "c0") { remaining = time }
        let isOwn = session.owner.isEmpty || session.owner == "c0"
        try expect(
            remaining, isOwn ? max(session.deadline, logTime) - logTime : nil, "the life of \(id)")
        guard let latch = latches[session.latch] else { return }
        try expect(
            [session.decided, session.decided + 1].map {
                machine.get(session.latch, session: id, requestID: $0)
            }, [.found(latch.state), .notYet], "a Get of \(id)")
        for (number, stream) in session.streams.sorted(by: { $0.key < $1.key }) {
            let (key, seen) = (StreamKey(session: id, stream: number), stream.acknowledged)
            try expect(machine.lastResponseID(of: key), UInt64(stream.frames.count), "\(key)")
            try expect(machine.frames(of: key, after: seen), frames(of: key, after: seen), "\(key)")
        }
    }

    private func compare(
        lease: Session, _ id: LeaseID, with machine: LatchMachine
    ) throws(Violation) {
        try expect(machine.drains(of: id).map { KnownDrain($0) }, drains(of: id), "lease \(id)")
        let losses = machine.losses(of: id)
        try expect(losses?.count, UInt64(lease.losses.count), "the losses of \(id)")
        for known in [0, index % 4] {
            let news = losses?.after(known).losses.map(KnownLoss.init)
            let expected = lease.losses.dropFirst(Int(known)).suffix(256)
            try expect(news, Array(expected), "the losses of \(id) after \(known)")
        }
        var (requestIDs, start): ([UInt64], UInt64?) = ([], 0)
        while let first = start {
            let (found, next) = machine.acquisitions(of: id, from: first) { _ in true }
            requestIDs += found.map(\.requestID)
            start = next
        }
        try expect(
            requestIDs,
            lease.stays.filter { !$1.isWithdrawn }.keys.sorted(), "the acquisitions of \(id)")
    }

    /// Compares the work that a leader finds at a log time. The search changes only a cache.
    func compareExpiry(at time: UInt64, with machine: inout LatchMachine) throws(Violation) {
        let (found, due) = (machine.expiredSessions(at: time), dueSessions(at: time))
        let crowd = latches.values.reduce(0) { $0 + $1.queue.count }
        if limits.sessionsPerExpiry >= sessions.keys.reduce(crowd, { $0 + 2 * size(of: $1) }) {
            try expect(found, due, "the sessions that are over by \(time)")
        }
        try expect(
            found.count <= limits.sessionsPerExpiry && found.allSatisfy(due.contains), true,
            "the expiry of \(found) by \(time)")
        try expect(machine.hasOverdueWork(at: time), nextTimeLimit < time, "work by \(time)")
        try expect(machine.needsLogTime, needsLogTime, "the need for log time")
        let next = machine.nextExpiryMilliseconds ?? .max
        try expect(min(next, nextExpiry), next, "the next expiry")
    }

    /// Compares the place of a session's participant that is not in its latch.
    func compareAbsence(
        of participant: String, _ id: SessionID, from name: PrimitiveName, joinedAt: UInt64,
        with machine: LatchMachine
    ) throws(Violation) {
        let (key, latch) = (ParticipantKey(session: id), latches[name])
        guard latch?.queue.contains(where: { $0.key == key && $0.name == participant }) != true
        else { return }
        var place = latch?.place(at: nil) ?? Place(.out(.deleted))
        place.isOwnerOver = sessions[id]?.latch != name
        let end = latch?.slots[0].ledger.last { $0.session == id && $0.holder == participant }?
            .ended
        if let end, end.index > joinedAt, end.cause != .handedOver {
            place.standing = .out(end.cause)
        }
        try expect(
            machine.place(of: key, named: participant, in: name, joinedAt: joinedAt), place,
            "the absence of \(participant)")
    }

    /// The latches of a list. A nil caller sees all.
    package func names(
        in namespace: String?, prefix: String = "", after: PrimitiveName? = nil, limit: Int = .max,
        for caller: String?
    ) -> [PrimitiveName] {
        func parts(_ name: PrimitiveName) -> (String, String) { (name.namespace, name.name) }
        let listed = latches.keys.filter { name in
            if let namespace, name.namespace != namespace { return false }
            if let after, parts(name) <= parts(after) { return false }
            if let caller, !rules.allows(caller, .observe, on: name) { return false }
            return name.name.hasPrefix(prefix)
        }
        return Array(listed.sorted { parts($0) < parts($1) }.prefix(limit))
    }
}

extension MachineModel.Record {
    fileprivate init(_ record: TermRecord) {
        func edge(_ edge: TermEdge) -> MachineModel.Edge {
            MachineModel.Edge(
                cause: edge.cause, index: edge.index, raftTerm: edge.raftTerm,
                logTime: edge.logTimeMilliseconds, wallTime: edge.wallTimeMilliseconds)
        }
        self.init(
            holder: record.holder, slot: record.slot, term: record.term, token: record.fencingToken,
            session: record.session, began: edge(record.began), ended: record.ended.map(edge),
            endedBy: record.endedBy, exitStatus: record.exitStatus, gap: record.gapMilliseconds,
            overlap: record.overlapBoundMilliseconds, isShared: record.isShared,
            drain: record.drain, isIncomplete: record.isIncomplete, isCrashed: record.isCrashed,
            requests: record.drains.map {
                MachineModel.Request(
                    kind: $0.kind, names: [$0.participant, $0.author],
                    times: [$0.logTimeMilliseconds, $0.wallTimeMilliseconds],
                    isInPause: $0.isInPause, isCalledOff: $0.isCalledOff)
            })
    }
}

extension MachineModel.KnownLoss {
    package init(_ loss: Loss) {
        self.init(
            requestID: loss.requestID, token: loss.fencingToken, cause: loss.cause,
            index: loss.index)
    }
}

extension Answer {
    /// A limit keeps only its name, which stands before the colon. A mismatch keeps its numbers.
    fileprivate var withoutProse: Answer {
        if case .refused(.limit(let text)) = self {
            return .refused(.limit(String(text.prefix { $0 != ":" })))
        }
        if case .keyed(.refused(.limit), let revision) = self {
            return .keyed(.refused(.limit("")), revision: revision)
        }
        if case .refused(.wrongMode) = self { return .refused(.wrongMode("")) }
        guard case .refused(.slotsMismatch(let text)) = self else { return self }
        return .refused(.slotsMismatch(text.split { !$0.isNumber }.joined(separator: " ")))
    }
}

extension Outcome {
    fileprivate var withoutProse: Outcome {
        if case .answer(let answer) = self { return .answer(answer.withoutProse) }
        guard case .earlyAnswer(let id, let requestID, let answer) = self else { return self }
        return .earlyAnswer(id, requestID: requestID, answer.withoutProse)
    }

    fileprivate var isAnswer: Bool {
        if case .answer = self { true } else if case .earlyAnswer = self { true } else { false }
    }

    fileprivate var isChange: Bool { if case .changed = self { true } else { false } }

    /// The model tells of a latch or a slot at each of its changes, and the machine may do so once.
    fileprivate var isCounted: Bool { if case .slotChanged = self { false } else { !isChange } }

    /// The stream whose client this outcome reaches.
    fileprivate var stream: StreamKey? {
        if case .frame(let key, _) = self { return key }
        if case .streamTaken(let key) = self { return key }
        if case .earlyAnswer(_, _, .streamOpened(let key, _)) = self { return key }
        return nil
    }
}
