package import LatchMachine

// The model's expectations and pauses (I57, I58).
extension MachineModel {
    /// A term that has ended, as its job sees it.
    struct Verdict: Sendable {
        let term: Record
        let isSuccess: Bool
        /// The log time for which its work showed signs of life.
        let lived: UInt64
    }

    private static let day: UInt64 = 86_400_000

    private var now: Stamp { Stamp(log: logTime, wall: wallTime) }

    mutating func order(_ order: JobOrder, for name: PrimitiveName) -> Answer {
        if let rejection = objection(to: order, for: name) { return .refused(rejection) }
        var job = jobToChange(name)
        switch order {
        case .expect(let new):
            if job.expectation == nil, new != nil { job.expectedSince = now }
            job.expectation = new
        case .pause(let reason, let author, let time):
            if job.pause != nil { marks.append(.replacedPause) }
            let new = Pause(
                author: caller.isEmpty ? author : caller, reason: reason,
                since: job.pause?.since ?? now,
                end: time > 0 ? Stamp(log: logTime + time, wall: wallTime + time) : nil,
                person: isAtLevel5 && !caller.isEmpty ? author : "")
            let all = isAtLevel5 ? job.pauses(with: new) : [new]
            (job.pause, job.shorterPauses) = (all[0], Array(all.prefix(8).dropFirst()))
            if job.pause != new { marks.append(.keptLongerPause) }
            logPause(.paused, of: name, by: new.signature, reason: reason, for: time)
        case .resume:
            guard let old = job.pause else { break }
            (job.pause, job.shorterPauses, job.idleSince) = (nil, [], now)
            job.tally?.failedStarts = 0
            logPause(old.lastMoment < logTime ? .expired : .resumed, of: name, by: caller)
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
            let isEmpty = times == [0, 0, 0] && new.maxFailures == nil
            if isEmpty || times.contains(where: { $0 > 400 * Self.day }) {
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
        let began = workBegan(of: former, in: term)?.logMilliseconds ?? .max
        let lived = max(latch.slots[slot].idleSince, began) - began
        turnover.verdicts.append(Verdict(term: term, isSuccess: isSuccess, lived: lived))
        marks.append(isSuccess ? .jobSucceeded : isCutShort ? .jobCutShort : .jobFailed)
        if latch.showsKeys { marks.append(.jobOfKeys) }
        if latch.pause != nil, !latch.waiters.isEmpty { marks.append(.vacatedInPause) }
    }

    /// From level 5 on, a deletion makes the open term of a slot a failure.
    mutating func judgeDeletedTerm(in slot: Slot, of name: PrimitiveName) {
        if !isAtLevel5 { jobs[name]?.idleSince = Stamp(log: logTime, wall: wallTime) }
        guard isAtLevel5, let holder = slot.holder, var term = slot.ledger.last,
            let began = workBegan(of: holder, in: term)?.logMilliseconds
        else { return }
        term.ended = edge(.deleted)
        tellJob(of: name, [Verdict(term: term, isSuccess: false, lived: logTime - began)])
    }

    /// It comes after the grants of a change, which may shorten the history that a job learns from.
    mutating func tellJob(of name: PrimitiveName, _ verdicts: [Verdict]) {
        for verdict in verdicts where jobs[name] != nil {
            var job = jobToChange(name)
            marks += job.note(verdict)
            jobs[name] = job
        }
    }

    /// Nil for a group that lacks a latch.
    private func workBegan(of holder: Participant, in term: Record) -> Stamp? {
        guard let group = holder.group.flatMap({ groups[$0] }) else { return term.began.stamp }
        return group.grants < group.latches.count ? nil : group.completion ?? term.began.stamp
    }

    private func hasFinished(_ holder: Participant) -> Bool {
        guard holder.key.isOfLease else { return true }
        guard let stay = sessions[holder.key.owner]?.stays[holder.key.requestID] else {
            return false
        }
        return !stay.isWithdrawn && !stay.isAbandoned
    }

    private mutating func jobToChange(_ name: PrimitiveName) -> Job {
        guard var job = jobs[name] else { return newJob(for: name) }
        if isAtLevel5, job.tally == nil {
            job.tally = newJob(for: name).tally
            marks.append(.jobFromLevelFour)
        }
        return job
    }

    private func newJob(for name: PrimitiveName) -> Job {
        var job = Job(at: now)
        if isAtLevel5 { job.tally = Job.Tally() }
        let slots = latches[name]?.slots ?? []
        func turn(_ term: Record) -> (UInt64, UInt64, Int) {
            (term.ended?.index ?? 0, term.token, term.slot)
        }
        for term in slots.flatMap(\.ledger).sorted(by: { turn($0) < turn($1) })
        where term.ended?.index != index {
            let isSuccess = slots[term.slot].successes.contains(term.token)
            _ = job.note(Verdict(term: term, isSuccess: isSuccess, lived: .max))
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
        func exceeds(_ limit: UInt64?, since: Stamp?, at moment: Stamp? = nil) -> Bool {
            guard let limit, limit > 0, let since else { return false }
            let end = moment ?? Stamp(log: logTime, wall: wall)
            if end.logMilliseconds > since.logMilliseconds + limit { return true }
            return since.wallMilliseconds > 0
                && end.wallMilliseconds > since.wallMilliseconds + limit
        }
        let wish = job.pause == nil ? job.expectation : nil
        let (slots, counts) = (latches[name]?.slots ?? [], job.tally ?? Job.Tally())
        let work = slots.compactMap { slot -> (began: Stamp, lastSign: UInt64)? in
            guard let holder = slot.holder, let term = slot.ledger.last else { return nil }
            let lastSign = tenure(of: holder, in: name)?.lastSign ?? 0
            return workBegan(of: holder, in: term).map { ($0, lastSign) }
        }
        let held = work.map(\.began).min { $0.logMilliseconds < $1.logMilliseconds }
        let grace = wish?.maxVacantMilliseconds
        let isFilled =
            held.map { counts.failedStarts == 0 || !exceeds(grace, since: job.idleSince, at: $0) }
            ?? false
        let isProven = work.contains { $0.lastSign >= $0.began.logMilliseconds + job.proof }
        let hasTrace = job.lastSuccess != nil || job.lastExitStatus != nil || counts.failures > 0
        let isUnused = slots.allSatisfy(\.ledger.isEmpty) && !hasTrace
        let needsTerms = isAtLevel5 && grace == 0 && wish?.successEveryMilliseconds == 0
        return JobViolation.Kind.allCases.filter { kind in
            switch kind {
            case .late:
                exceeds(wish?.successEveryMilliseconds, since: job.lastSuccess ?? job.expectedSince)
            case .hung: exceeds(wish?.maxHeldMilliseconds, since: held)
            case .vacant: !isFilled && !isProven && exceeds(grace, since: job.idleSince)
            case .paused: job.pause?.end == nil && exceeds(Self.day, since: job.pause?.since)
            case .failed: counts.failures > wish?.maxFailures ?? .max
            case .unused: isUnused && needsTerms && exceeds(Self.day, since: job.expectedSince)
            }
        }
    }
}

extension MachineModel.Edge {
    fileprivate var stamp: Stamp { Stamp(log: logTime, wall: wallTime) }
}

extension Pause {
    fileprivate var lastMoment: UInt64 { end?.logMilliseconds ?? .max }
}

extension Job {
    /// The log time for which a holder must show signs of life to end a vacancy.
    fileprivate var proof: UInt64 { min(expectation?.maxVacantMilliseconds ?? 0, 60_000) }

    /// One pause for each person, the latest end first. Of equal ones, the newest comes first.
    fileprivate func pauses(with new: Pause) -> [Pause] {
        let all: [Pause] = pause.map { [$0] + shorterPauses } ?? []
        let others = all.filter { ($0.author, $0.person) != (new.author, new.person) }
        let longer = others.filter { $0.lastMoment > new.lastMoment }
        return longer + [new] + others.dropFirst(longer.count)
    }

    fileprivate mutating func note(_ verdict: MachineModel.Verdict) -> [Mark] {
        let (term, isSuccess) = (verdict.term, verdict.isSuccess)
        guard let end = term.ended, !term.isIncomplete else { return [] }
        let isJudged = !term.isShared || tally?.hasWriterFailed != true
        if !term.isShared { tally?.hasWriterFailed = !isSuccess }
        if isJudged {
            if isSuccess { lastSuccess = end.stamp }
            lastExitStatus = isSuccess ? 0 : term.exitStatus.flatMap { $0 > 0 ? $0 : nil }
            if isSuccess { tally?.failures = 0 } else { tally?.failures += 1 }
        }
        let wasAsked =
            [.closed, .resigned].contains(end.cause) && term.drain?.isPreemption == false
        let hasWorked = verdict.lived >= proof || isSuccess && tally?.failures == 0
        if tally == nil || hasWorked || wasAsked || end.cause == .handedOver {
            idleSince = end.stamp
            tally?.failedStarts = 0
        } else if !isSuccess {
            tally?.failedStarts += 1
            return [.failedStart]
        }
        return isJudged ? [] : [.readerBesideWriter]
    }
}
