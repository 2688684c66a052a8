import LatchText

/// A limit that a job has exceeded.
package struct JobViolation: Hashable, Sendable, CustomStringConvertible {
    /// The words stand in JSON and in labels.
    package enum Kind: String, CaseIterable, Sendable {
        case late, hung, vacant, paused
    }

    package let kind: Kind
    package let milliseconds: UInt64
    package let limitMilliseconds: UInt64

    package var description: String {
        let fact: String =
            switch kind {
            case .late: "no success"
            case .hung: "held"
            case .vacant: "no holder"
            case .paused: "paused without an end"
            }
        return
            "\(fact) for \(readable(.milliseconds(Int64(clamping: milliseconds)))), and the limit is "
            + Units.durations.spell(Int(clamping: limitMilliseconds))
    }
}

/// A job with its latch. The reader brings the wall clock, so no decision depends on it.
package struct JobView: Sendable {
    static let longestOpenPauseMilliseconds: UInt64 = 86_400_000

    package let name: PrimitiveName
    package let job: Job
    /// Nil if the latch does not exist.
    package let latch: LatchView?
    let logTimeMilliseconds: UInt64

    package func violations(atWallTime wall: UInt64) -> [JobViolation] {
        func check(_ kind: JobViolation.Kind, _ since: Stamp?, _ limit: UInt64) -> [JobViolation] {
            let age: UInt64 = since?.age(at: Stamp(log: logTimeMilliseconds, wall: wall)) ?? 0
            guard limit > 0, age > limit else { return [] }
            return [JobViolation(kind: kind, milliseconds: age, limitMilliseconds: limit)]
        }
        if let pause: Pause = job.pause {
            let limit: UInt64 = pause.end == nil ? Self.longestOpenPauseMilliseconds : 0
            return check(.paused, pause.since, limit)
        }
        guard let limits: Expectation = job.expectation else { return [] }
        let held: Stamp? = latch?.workingSince
        return check(.late, job.lastSuccess ?? job.expectedSince, limits.successEveryMilliseconds)
            + check(.hung, held, limits.maxHeldMilliseconds)
            + check(.vacant, held == nil ? job.idleSince : nil, limits.maxVacantMilliseconds)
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

    /// The same for the oldest work. A group begins when it is complete, which only log time tells.
    fileprivate var workingSince: Stamp? {
        primitive.value.queue.holders.compactMap { slot, holder -> Stamp? in
            let group: Group? = groups.group(of: holder.key)?.group
            guard group?.waiting ?? 0 == 0,
                let term: Ledger.OpenTerm = primitive.value[slot: slot]?.ledger.open
            else { return nil }
            return group?.completeSinceMilliseconds.map { Stamp(log: $0, wall: 0) }
                ?? Stamp(log: term.logTimeMilliseconds, wall: term.wallTimeMilliseconds)
        }.min { $0.logMilliseconds < $1.logMilliseconds }
    }
}

extension LatchMachine {
    package func job(_ name: PrimitiveName) -> JobView? {
        state.jobs.value[name].map {
            JobView(
                name: name, job: $0, latch: view(name), logTimeMilliseconds: logTimeMilliseconds)
        }
    }

    /// All jobs, in the order of their names. Use a copy of the machine on another thread.
    package func jobs() -> [JobView] { state.jobs.value.rows.compactMap { job($0.key) } }
}
