import LatchText

/// A limit that a job has exceeded.
package struct JobViolation: Hashable, Sendable, CustomStringConvertible {
    /// The words stand in JSON and in labels.
    package enum Kind: String, CaseIterable, Sendable {
        case late, hung, vacant, paused, failed, unused
    }

    package let kind: Kind
    /// The facts, for people.
    package let description: String
}

/// A job with its latch. The reader brings the wall clock, so no decision depends on it.
package struct JobView: Sendable {
    /// After this time, a pause without an end is forgotten, and a name without a latch is wrong.
    static let longestDoubtMilliseconds: UInt64 = 86_400_000

    package let name: PrimitiveName
    package let job: Job
    /// Nil if the latch does not exist.
    package let latch: LatchView?
    /// A copy, so that the reader's thread does the work for each holder.
    let shared: Boxed<LatchMachine>

    private var machine: LatchMachine { shared.value }

    /// Whether a holder has ended the vacancy. After a failed start it must prove itself first.
    private var hasProvenHolder: Bool {
        guard let latch, let limits: Expectation = job.expectation else { return false }
        return latch.work.contains { slot, since in
            let silence: UInt64 = machine.tenure(of: slot, in: latch)?.silentMilliseconds ?? .max
            let lastSign: UInt64 = machine.logTimeMilliseconds.subtractingToZero(silence)
            return job.tally?.failedStarts ?? 0 == 0
                || lastSign.subtractingToZero(since.logMilliseconds) >= limits.proofMilliseconds
        }
    }

    /// Whether no term is known, so that nothing shows that the name is right.
    package var isUnused: Bool {
        latch?.primitive.value.newestBeginningMilliseconds == nil && job.lastSuccess == nil
            && job.lastExitStatus == nil && job.tally?.failures ?? 0 == 0
    }

    /// Whether the term that ended last did so by a crash. Takes time in proportion to the slots.
    package var isLastTermCrashed: Bool {
        guard let latch else { return false }
        var last: (index: UInt64, isCrashed: Bool) = (0, false)
        for slot in 0..<latch.primitive.value.ledgerCount {
            guard let term: TermRecord = latch.lastClosedTerm(of: slot),
                let index: UInt64 = term.ended?.index, index > last.index
            else { continue }
            last = (index, term.isCrashed)
        }
        return last.isCrashed
    }

    package func violations(atWallTime wall: UInt64) -> [JobViolation] {
        let now: Stamp = Stamp(log: machine.logTimeMilliseconds, wall: wall)
        func check(_ kind: JobViolation.Kind, _ fact: String, _ since: Stamp?, _ limit: UInt64)
            -> [JobViolation]
        {
            guard limit > 0, let age: UInt64 = since?.age(at: now), age > limit else { return [] }
            let text: String =
                "\(fact) for \(readable(.milliseconds(Int64(clamping: age)))), and the limit is "
                + Units.durations.spell(Int(clamping: limit))
            return [JobViolation(kind: kind, description: text)]
        }
        let day: UInt64 = Self.longestDoubtMilliseconds
        if let pause: Pause = job.pause {
            return check(.paused, "paused without an end", pause.since, pause.end == nil ? day : 0)
        }
        guard let limits: Expectation = job.expectation else { return [] }
        let tally: Job.Tally = job.tally ?? Job.Tally()
        let held: Stamp? = latch?.work.map(\.since).min { $0.logMilliseconds < $1.logMilliseconds }
        let hasReaders: Bool =
            latch?.primitive.value.extras?.value.readers.idleSinceMilliseconds ?? 0 > 0
        var found: [JobViolation] = check(
            .late, tally.hasWriterFailed && hasReaders ? "no success of a writer" : "no success",
            job.lastSuccess ?? job.expectedSince, limits.successEveryMilliseconds)
        found += check(.hung, "held", held, limits.maxHeldMilliseconds)
        // A holder that has come in time raises no alarm while it proves itself.
        if !hasProvenHolder, job.idleSince.age(at: held ?? now) > limits.maxVacantMilliseconds {
            let starts: String = counted(Int(tally.failedStarts), "failed start", "failed starts")
            let fact: String = tally.failedStarts == 0 ? "no holder" : "no holder but \(starts)"
            found += check(.vacant, fact, job.idleSince, limits.maxVacantMilliseconds)
        }
        if let most: UInt32 = limits.maxFailures, tally.failures > most {
            let fact: String = counted(Int(tally.failures), "failure", "failures in a row")
            found.append(
                JobViolation(kind: .failed, description: "\(fact), and the limit is \(most)"))
        }
        guard isUnused, limits.needsTerms, machine.level >= 5 else { return found }
        return found + check(.unused, "no term under this name", job.expectedSince, day)
    }
}

extension LatchView {
    package var pause: Pause? { primitive.value.pause }

    /// The beginning of the oldest open term. Takes time in proportion to the holders.
    package var heldSince: Stamp? {
        primitive.value.queue.holders.compactMap { primitive.value[slot: $0.slot]?.ledger.open }
            .min { $0.logTimeMilliseconds < $1.logTimeMilliseconds }
            .map { Stamp(log: $0.logTimeMilliseconds, wall: $0.wallTimeMilliseconds) }
    }

    /// The holders that work. A group begins when it is complete, which only log time tells.
    fileprivate var work: [(slot: Int, since: Stamp)] {
        primitive.value.queue.holders.compactMap { slot, holder -> (slot: Int, since: Stamp)? in
            let group: Group? = groups.group(of: holder.key)?.group
            guard group?.waiting ?? 0 == 0,
                let term: Ledger.OpenTerm = primitive.value[slot: slot]?.ledger.open
            else { return nil }
            let began: Stamp = Stamp(log: term.logTimeMilliseconds, wall: term.wallTimeMilliseconds)
            return (slot, group?.completeSinceMilliseconds.map { Stamp(log: $0, wall: 0) } ?? began)
        }
    }
}

extension LatchMachine {
    package func job(_ name: PrimitiveName) -> JobView? { jobs(named: [name]).first }

    package func jobs(named names: [PrimitiveName]) -> [JobView] {
        let copy: Boxed<LatchMachine> = Boxed(self)
        return names.compactMap { name in
            state.jobs.value[name].map {
                JobView(name: name, job: $0, latch: view(name), shared: copy)
            }
        }
    }

    /// All jobs, in the order of their names. Use a copy of the machine on another thread.
    package func jobs() -> [JobView] { jobs(named: state.jobs.value.rows.map(\.key)) }
}
