package import LatchMachine

// The model's expectations and pauses (I57, I58).
extension MachineModel {
    private static let day: UInt64 = 86_400_000

    private var now: Stamp { Stamp(log: logTime, wall: wallTime) }

    mutating func order(_ order: JobOrder, for name: PrimitiveName) -> Answer {
        if let rejection = objection(to: order, for: name) { return .refused(rejection) }
        var job = jobs[name] ?? newJob(for: name)
        switch order {
        case .expect(let new):
            if job.expectation == nil, new != nil { job.expectedSince = now }
            job.expectation = new
        case .pause(let reason, let author, let time):
            if job.pause != nil { marks.append(.replacedPause) }
            job.pause = Pause(
                author: caller.isEmpty ? author : caller, reason: reason,
                since: job.pause?.since ?? now,
                end: time > 0 ? Stamp(log: logTime + time, wall: wallTime + time) : nil)
        case .resume:
            if job.pause != nil { (job.pause, job.idleSince) = (nil, now) }
        }
        let remains = job.expectation != nil || job.pause != nil
        if remains, jobs[name] == nil, job.lastSuccess != nil { marks.append(.successFromHistory) }
        jobs[name] = remains ? job : nil
        setPause(job.pause, of: name)
        return .applied(index: index)
    }

    private mutating func objection(to order: JobOrder, for name: PrimitiveName) -> Rejection? {
        let others = jobs.filter { $0.key != name }.values
        switch order {
        case .expect(nil), .resume: return nil
        case .expect(let new?):
            let times = [
                new.successEveryMilliseconds, new.maxHeldMilliseconds, new.maxVacantMilliseconds,
            ]
            if times == [0, 0, 0] || times.contains(where: { $0 > 400 * Self.day }) {
                return .invalid
            }
            guard others.count(where: { $0.expectation != nil }) >= limits.jobs else { return nil }
            marks.append(.jobLimit)
            return .limit("expectations")
        case .pause(_, _, let time):
            if time > 400 * Self.day { return .invalid }
            if name.isOfEtcd { return .onlyForKeys }
            return others.count { $0.pause != nil } >= limits.jobs ? .limit("pauses") : nil
        }
    }

    private mutating func setPause(_ pause: Pause?, of name: PrimitiveName) {
        guard let before = latches[name] else { return }
        if pause == nil, before.pause != nil { callOffEvictions(in: name) }
        latches[name]?.pause = pause
        outcomes.append(.changed(name))
        settle(name)
        guard let after = latches[name] else { return }
        if after.waiters.count < before.waiters.count { announce(name) }
        let granted = after.heldSlots.count - before.heldSlots.count
        if granted > 0 { marks.append(.grantedAfterPause) }
        if granted > 1 { marks.append(after.isRead ? .readersAfterPause : .slotsAfterPause) }
        for (old, new) in zip(before.slots, after.slots) {
            if new.asked.count < old.asked.count { marks.append(.pauseCalledOffDrain) }
            if new.asked.count > old.asked.count { marks.append(.preemptedAfterPause) }
        }
    }

    /// The pauses with an end, the earliest first.
    var pauseEnds: [(time: UInt64, name: PrimitiveName)] {
        jobs.compactMap { name, job in job.pause?.end.map { ($0.logMilliseconds, name) } }
            .sorted(by: <)
    }

    mutating func endOverduePauses() {
        var tally = Tally()
        for (time, name) in pauseEnds where time < logTime {
            let crowd = (latches[name]?.queue.count ?? 0) + streamCount(of: name)
            guard tally.add(crowd, upTo: limits.workPerEntry) else { return }
            marks.append(.pauseRanOut)
            _ = order(.resume, for: name)
        }
    }

    // MARK: Successes

    /// Judges the term that has just ended in a slot.
    mutating func judgeTerm(of former: Participant, in slot: Int, of name: PrimitiveName) {
        guard let latch = latches[name], let term = latch.slots[slot].ledger.last else { return }
        let isClosed = term.ended?.cause == .closed
        // Before level 4, the history does not tell a release from the other ends with its cause.
        let isCutShort = isClosed && isRevised && !latch.showsKeys && !hasFinished(former)
        let isSuccess =
            (isClosed || term.ended?.cause == .resigned) && !isCutShort && !term.isIncomplete
            && [nil, 0].contains(term.exitStatus)
        if isSuccess { latches[name]?.slots[slot].successes.append(term.token) }
        guard jobs[name] != nil else { return }
        jobs[name]?.note(term, isSuccess: isSuccess)
        marks.append(isSuccess ? .jobSucceeded : isCutShort ? .jobCutShort : .jobFailed)
        if latch.showsKeys { marks.append(.jobOfKeys) }
        if latch.pause != nil, !latch.waiters.isEmpty { marks.append(.vacatedInPause) }
    }

    private func hasFinished(_ holder: Participant) -> Bool {
        guard holder.key.isOfLease else { return true }
        guard let stay = sessions[holder.key.owner]?.stays[holder.key.requestID] else {
            return false
        }
        return !stay.isWithdrawn && !stay.isAbandoned
    }

    private func newJob(for name: PrimitiveName) -> Job {
        var job = Job(at: now)
        let slots = latches[name]?.slots ?? []
        func turn(_ term: Record) -> (UInt64, UInt64, Int) {
            (term.ended?.index ?? 0, term.token, term.slot)
        }
        for term in slots.flatMap(\.ledger).sorted(by: { turn($0) < turn($1) }) {
            job.note(term, isSuccess: slots[term.slot].successes.contains(term.token))
        }
        return job
    }

    // MARK: Reads

    /// Whether these are all jobs that the caller may see.
    package func lists(_ rows: [JobView], for caller: String?) -> Bool {
        let seen = jobs.keys.filter { rules.allows(caller ?? "admin", .observe, on: $0) }
        return rows.map(\.name) == seen.sorted() && rows.allSatisfy { $0.job == jobs[$0.name] }
    }

    /// The limits that a reader with this wall clock finds exceeded.
    func violations(of name: PrimitiveName, at wall: UInt64) -> [JobViolation.Kind] {
        guard let job = jobs[name] else { return [] }
        func exceeds(_ limit: UInt64?, since: Stamp?) -> Bool {
            guard let limit, limit > 0, let since else { return false }
            return logTime > since.logMilliseconds + limit
                || since.wallMilliseconds > 0 && wall > since.wallMilliseconds + limit
        }
        let wish = job.pause == nil ? job.expectation : nil
        let work = latches[name]?.slots.compactMap { slot -> Stamp? in
            let group = slot.holder?.group.flatMap { groups[$0] }
            if slot.holder == nil || group.map({ $0.grants < $0.latches.count }) == true {
                return nil
            }
            return group?.completion ?? slot.ledger.last?.began.stamp
        }
        let held = work?.min { $0.logMilliseconds < $1.logMilliseconds }
        return JobViolation.Kind.allCases.filter { kind in
            switch kind {
            case .late:
                exceeds(wish?.successEveryMilliseconds, since: job.lastSuccess ?? job.expectedSince)
            case .hung: exceeds(wish?.maxHeldMilliseconds, since: held)
            case .vacant: held == nil && exceeds(wish?.maxVacantMilliseconds, since: job.idleSince)
            case .paused: job.pause?.end == nil && exceeds(Self.day, since: job.pause?.since)
            }
        }
    }
}

extension MachineModel.Edge {
    fileprivate var stamp: Stamp { Stamp(log: logTime, wall: wallTime) }
}

extension Job {
    fileprivate mutating func note(_ term: MachineModel.Record, isSuccess: Bool) {
        guard let end = term.ended?.stamp, !term.isIncomplete else { return }
        idleSince = end
        if isSuccess { lastSuccess = end }
        lastExitStatus = isSuccess ? 0 : term.exitStatus.flatMap { $0 > 0 ? $0 : nil }
    }
}
