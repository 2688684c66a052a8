/// The jobs by name, with what follows from them.
struct Jobs: Sendable {
    private(set) var rows: SortedTable<PrimitiveName, Job> = SortedTable()
    private(set) var expectations: Int = 0
    private(set) var pauses: Int = 0
    private(set) var pauseEnds: SortedChunks<Alarm> = SortedChunks()
    var log: PauseLog = PauseLog()

    /// A job with neither an expectation nor a pause is not kept.
    subscript(name: PrimitiveName) -> Job? {
        get { rows[name] }
        set {
            if let old: Job = rows.remove(name) { count(old, name, by: -1) }
            guard let new: Job = newValue, new.expectation != nil || new.pause != nil else {
                return
            }
            rows.insert(new, for: name)
            count(new, name, by: 1)
        }
    }

    private mutating func count(_ job: Job, _ name: PrimitiveName, by change: Int) {
        if job.expectation != nil { expectations += change }
        if job.pause != nil { pauses += change }
        guard let end: Stamp = job.pause?.end else { return }
        let alarm: Alarm = Alarm(milliseconds: end.logMilliseconds, name: name, slot: 0)
        if change > 0 { pauseEnds.insert(alarm) } else { pauseEnds.remove(alarm) }
    }
}

/// Expectations and pauses (Docs/Internals/Decisions/0021-jobs.md).
extension LatchMachine {
    mutating func order(_ order: JobOrder, for name: PrimitiveName, _ step: inout Step) -> Answer {
        let now: Stamp = stamp(of: step)
        var job: Job = self.job(toChange: name, step)
        var change: PauseChange?
        switch order {
        case .expect(let expectation):
            guard expectation?.isValid != false else { return .refused(.invalid) }
            if job.expectation == nil, expectation != nil {
                guard state.jobs.value.expectations < limits.jobs else {
                    return .refused(
                        .limit("expectations: \(limits.jobs) exist, which is the limit; drop some"))
                }
                job.expectedSince = now
            }
            job.expectation = expectation
        case .pause(let reason, let author, let time):
            guard time <= Limits.maximumIntervalMilliseconds else { return .refused(.invalid) }
            // The clients of etcd's API work out for themselves who holds.
            guard !name.isInKeyNamespace else { return .refused(.onlyForKeys) }
            guard job.pause != nil || state.jobs.value.pauses < limits.jobs else {
                return .refused(
                    .limit("pauses: \(limits.jobs) exist, which is the limit; resume some latches"))
            }
            let end: Stamp = Stamp(
                log: state.time.deadline(timeout: time),
                wall: now.wallMilliseconds.addingSaturated(time))
            let pause: Pause = Pause(
                author: step.caller.isEmpty ? author : step.caller, reason: reason,
                since: job.pause?.since ?? now, end: time == 0 ? nil : end,
                person: step.level >= 5 && !step.caller.isEmpty ? author : "")
            if step.level >= 5 { job.add(pause) } else { job.pause = pause }
            change = PauseChange(
                name: name, kind: .paused, author: pause.signature,
                wallMilliseconds: now.wallMilliseconds, reason: reason, milliseconds: time)
        case .resume:
            guard let pause: Pause = job.pause.take() else { break }
            (job.idleSince, job.shorterPauses) = (now, [])
            job.tally?.failedStarts = 0
            change = PauseChange(
                name: name, kind: pause.endMilliseconds < now.logMilliseconds ? .expired : .resumed,
                author: step.caller, wallMilliseconds: now.wallMilliseconds)
        }
        if let change, step.level >= 5 { state.jobs.value.log.note(change) }
        state.jobs.value[name] = job
        applyJob(to: name, &step)
        return .applied(index: step.index)
    }

    /// Ends the pauses whose time is over, up to the limit for one entry. Their latches have
    /// granted nothing in this entry.
    mutating func endOverduePauses(_ step: inout Step) {
        var portion: Portion = Portion(size: limits.workPerEntry)
        while let end: Alarm = state.jobs.value.pauseEnds.first,
            end.milliseconds < logTimeMilliseconds,
            portion.admit(
                crowd: state.primitives[end.name].map {
                    $0.value.queue.count + $0.value.cursors.count
                } ?? 0)
        {
            _ = order(.resume, for: end.name, &step)
        }
    }

    func stamp(of step: Step) -> Stamp {
        Stamp(log: logTimeMilliseconds, wall: step.wallTimeMilliseconds)
    }

    /// Tells the job of a latch of the terms that one change has ended, by slot.
    mutating func note(_ ended: [EndedTerm], of name: PrimitiveName, _ step: Step) {
        var job: Job = self.job(toChange: name, step)
        for one in ended.sorted(by: { $0.term.slot < $1.term.slot }) {
            job.note(one.term, lived: one.livedMilliseconds)
        }
        state.jobs.value[name] = job
    }

    /// A new job learns its facts from the history of its latch, and one of level 4 its tally.
    private func job(toChange name: PrimitiveName, _ step: Step) -> Job {
        var known: Job? = state.jobs.value[name]
        if let known, known.tally != nil || step.level < 5 { return known }
        var new: Job = Job(at: stamp(of: step))
        if step.level >= 5 { new.tally = Job.Tally() }
        let terms: [TermRecord] = view(name)?.ledger ?? []
        for term in terms.sorted(by: { $0.ended?.index ?? 0 < $1.ended?.index ?? 0 })
        where term.ended?.index != step.index {
            // Without an expectation, every term is proven.
            new.note(term, lived: 0)
        }
        known?.tally = new.tally
        return known ?? new
    }

    private mutating func applyJob(to name: PrimitiveName, _ step: inout Step) {
        guard state.primitives[name] != nil else { return }
        let job: Job? = state.jobs.value[name]
        if job != nil { beginUse(of: name) }
        step.latchChanged(name)
        changeLatch(name, &step) { latch, turnover in
            turnover.concernsPreemption = latch.pause != job?.pause
            if job?.pause == nil { latch.callOffEvictionsOfPause(&turnover) }
            latch.mirror(job)
            return latch.nextInTurn(isRevised: true) == nil ? .unchanged : .changed
        }
    }
}

extension Primitive {
    var pause: Pause? { hasJob ? extras?.value.pause : nil }

    /// Calls off the evictions that were asked for in the pause, because its end lets the next
    /// holder begin beside one that is forced out.
    fileprivate mutating func callOffEvictionsOfPause(_ turnover: inout Turnover) {
        guard pause != nil else { return }
        for (slot, drain) in drains where drain[.eviction] != nil {
            let first: DrainRecord? = extras?.value.drainRecords[slot]?.first {
                $0.kind == .eviction && !$0.isCalledOff
            }
            if first?.isInPause == true { callOff(.eviction, in: slot, &turnover) }
        }
    }

    /// Copies what grants need to know, so that no other latch pays for a search among the jobs.
    mutating func mirror(_ job: Job?) {
        if pause != job?.pause { changeExtras { $0.pause = job?.pause } }
        hasJob = job != nil
    }
}
