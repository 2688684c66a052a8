import LatchMachine
import MachineModel
import SeededRandom
import Testing

@Suite("Random logs against the model")
struct DrillTests {
    @Test("the machine does what its model does, and the logs reach the rare states (I12-I22, I42)")
    func agreement() {
        var reached: Set<String> = []
        for seed in 0..<effort(short: 32, long: 400) as Range<UInt64> {
            var drill = MachineDrill(seed: seed)
            var broken: [String] = []
            do {
                try drill.run(entries: 300) { record, outcomes, drill in
                    broken += drill.machine.brokenInvariants()
                    reached.formUnion(Self.marks(of: record.command, outcomes, drill.machine))
                    for mark in drill.model.marks { reached.insert(mark.name) }
                }
            } catch {
                broken.append("\(error)")
            }
            #expect(broken.first == nil, "seed \(seed)")
        }
        #expect(Self.rareStates.subtracting(reached) == [])
    }

    @Test(
        "the drills with modes agree with the model, and reach each mode and mix (I54-I56)",
        arguments: [false, true])
    func modes(isRevised: Bool) {
        var reached: Set<Mark> = []
        for seed in 0..<effort(short: 24, long: 400) as Range<UInt64> {
            let themes = seed.isMultiple(of: 4) ? [Theme.priorities] : Theme.allCases
            var drill = MachineDrill(
                seed: 1_000 + seed, themes: themes, revisedFrom: isRevised ? seed % 3 * 60 : .max)
            do {
                try drill.run(entries: 300) { reached.formUnion($2.model.marks) }
            } catch {
                Issue.record("seed \(seed): \(error)")
            }
        }
        let new: [Mark] = [.groupNeverWorked, .onlyAsked, .movedDeadline, .askedByBoth]
        let wanted =
            isRevised
            ? new + [.pausedPriorities, .pauseEnded] : Mark.ofModes.filter { !new.contains($0) }
        #expect(wanted.filter { !reached.contains($0) } == [])
    }

    @Test("the drills with jobs agree with the model, and mix pauses with each mode (I57, I58)")
    func jobs() {
        var reached: Set<Mark> = []
        for seed in 0..<effort(short: 24, long: 400) as Range<UInt64> {
            let mixes: [[[Theme]?]] = [
                [nil], [nil, [.readers]], [Theme.allCases], [[.priorities, .drains]],
            ]
            for themes in mixes[Int(seed % 4)] {
                var drill = MachineDrill(
                    seed: 2_000 + seed, themes: themes, revisedFrom: 0, hasJobs: true)
                do {
                    try drill.run(entries: 300) { reached.formUnion($2.model.marks) }
                } catch {
                    Issue.record("seed \(seed): \(error)")
                }
            }
        }
        #expect(Mark.ofJobs.filter { !reached.contains($0) } == [])
    }

    @Test("the drills agree with the model across the switch to cluster version 5 (I57, I58)")
    func level5() {
        var reached: Set<Mark> = []
        let mixes: [[Theme]?] = [nil, [.readers], nil, Theme.allCases]
        for seed in 0..<effort(short: 24, long: 400) as Range<UInt64> {
            var drill = MachineDrill(
                seed: 3_000 + seed, themes: mixes[Int(seed % 4)], revisedFrom: 0, hasJobs: true,
                reachesLevel5: true)
            do {
                try drill.run(entries: 300) { reached.formUnion($2.model.marks) }
            } catch {
                Issue.record("seed \(seed): \(error)")
            }
        }
        #expect(Mark.ofLevel5.filter { !reached.contains($0) } == [])
    }

    @Test(
        "drills that once differed from the model",
        arguments: [287, 324, 950, 1943, 3282] as [UInt64])
    func kept(seed: UInt64) throws {
        var drill = MachineDrill(seed: seed)
        try drill.run(entries: 300)
    }

    static let rareStates: Set<String> = [
        "early", "early answer", "stored answer", "gap", "requestMismatch", "alreadyAcknowledged",
        "unknownSession", "limit", "invalid", "tokenMoved", "noSuchParticipant", "noSuchPrimitive",
        "replay", "initial state", "lagged", "close frame", "ended by expire", "ended by delete",
        "ended by restore", "spared", "missing", "removed by expire", "removed by openSession",
        "gap in time", "overlap", "joined", "resigned", "closed", "expired", "evicted",
        "handedOver", "queue of keys", "expired key", "evicted key", "timed out",
        "withdrawal ended", "ended several latches", "ended in portions", "passed ended waiter",
        "deleted in portions", "refused during deletion",
    ]

    static func marks(of command: Command, _ outcomes: [Outcome], _ machine: LatchMachine)
        -> [String]
    {
        var found: [String] = []
        for outcome in outcomes {
            if case .answer(let answer) = outcome { found += Self.marks(of: answer, machine) }
            if case .earlyAnswer = outcome { found.append("early answer") }
            if case .sessionEnded = outcome { found.append("ended by " + kind(of: command)) }
            if case .frame(_, let frame) = outcome, frame.content == .close {
                found.append("close frame")
            }
            if case .streamTaken = outcome, outcomes.last == .answer(.refused(.alreadyAcknowledged))
            {
                found.append("lagged")
            }
            guard case .changed(let name) = outcome else { continue }
            guard let view = machine.view(name) else {
                found.append("removed by " + kind(of: command))
                continue
            }
            if name.isOfEtcd, view.waiterCount >= 3 { found.append("queue of keys") }
            guard let term = view.newestTerm else { continue }
            found.append("\(term.began.cause)")
            if term.gapMilliseconds > 0 { found.append("gap in time") }
            if term.overlapBoundMilliseconds > 0 { found.append("overlap") }
        }
        return found
    }

    private static func marks(of answer: Answer, _ machine: LatchMachine) -> [String] {
        if case .refused(let rejection) = answer { return [kind(of: rejection)] }
        if case .deleted(let deletions) = answer { return deletions.map { "\($0)" } }
        if let index = answer.appliedAt, index < machine.lastApplied { return ["stored answer"] }
        if case .streamOpened(_, let frames) = answer, let first = frames.first {
            if first.index < machine.lastApplied { return ["replay"] }
            if frames.count > 1 { return ["initial state"] }
        }
        return answer == .early ? ["early"] : []
    }

    /// The name of an enum's case.
    private static func kind(of value: Any) -> String {
        Mirror(reflecting: value).children.first?.label ?? "\(value)"
    }
}
