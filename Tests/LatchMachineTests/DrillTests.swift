import LatchMachine
import MachineModel
import SeededRandom
import Testing

@Suite("Random logs against the model")
struct DrillTests {
    /// Runs seeds until they have reached all wanted states. The long form runs all of them.
    ///
    /// - Parameter first: A few seeds that reach these states. If a change of the draws spoils
    ///   them, the test only takes longer.
    private func sweep<State: Hashable>(
        reaching wanted: Set<State>, first: [UInt64], of count: UInt64 = 400,
        _ run: (UInt64) throws -> Set<State>
    ) {
        var missing: Set<State> = wanted
        let others: [UInt64] = (0..<count).filter { !first.contains($0) }
        for seed in first + others.prefix(effort(short: 32, long: others.count)) {
            do {
                missing.subtract(try run(seed))
            } catch {
                Issue.record("seed \(seed): \(error)")
                return
            }
            if effort(short: missing.isEmpty, long: false) { break }
        }
        #expect(missing == [])
    }

    private func reached(by drill: MachineDrill) throws -> Set<Mark> {
        var drill: MachineDrill = drill
        var marks: Set<Mark> = []
        try drill.run(entries: 300) { marks.formUnion($2.model.marks) }
        return marks
    }

    @Test("the machine does what its model does, and the logs reach the rare states (I12-I22, I42)")
    func agreement() {
        sweep(reaching: Self.rareStates, first: [2, 15, 64, 78]) { seed in
            var drill = MachineDrill(seed: seed)
            var broken: [String] = []
            var states: Set<String> = []
            var marks: Set<Mark> = []
            try drill.run(entries: 300) { record, outcomes, drill in
                broken += drill.machine.brokenInvariants()
                states.formUnion(Self.marks(of: record.command, outcomes, drill.machine))
                marks.formUnion(drill.model.marks)
            }
            #expect(broken.first == nil, "seed \(seed)")
            return states.union(marks.map(\.name))
        }
    }

    @Test(
        "the drills with modes agree with the model, and reach each mode and mix (I54-I56)",
        arguments: [false, true])
    func modes(isRevised: Bool) {
        let new: [Mark] = [.groupNeverWorked, .onlyAsked, .movedDeadline, .askedByBoth]
        let wanted: [Mark] =
            isRevised
            ? new + [.pausedPriorities, .pauseEnded] : Mark.ofModes.filter { !new.contains($0) }
        sweep(reaching: Set(wanted), first: isRevised ? [42] : [0, 4, 21, 43]) { seed in
            let themes = seed.isMultiple(of: 4) ? [Theme.priorities] : Theme.allCases
            let drill = MachineDrill(
                seed: 1_000 + seed, themes: themes, revisedFrom: isRevised ? seed % 3 * 60 : .max)
            return try reached(by: drill)
        }
    }

    @Test("the drills with jobs agree with the model, and mix pauses with each mode (I57, I58)")
    func jobs() {
        let mixes: [[Theme]?] = [nil, nil, [.readers], Theme.allCases, [.priorities, .drains]]
        sweep(reaching: Set(Mark.ofJobs), first: [0, 1, 17, 25], of: 500) { seed in
            let drill = MachineDrill(
                seed: 2_000 + seed, themes: mixes[Int(seed % 5)], revisedFrom: 0, hasJobs: true)
            return try reached(by: drill)
        }
    }

    @Test("the drills agree with the model across the switch to cluster version 5 (I57, I58)")
    func level5() {
        let mixes: [[Theme]?] = [nil, [.readers], nil, Theme.allCases]
        sweep(reaching: Set(Mark.ofLevel5), first: [21]) { seed in
            let drill = MachineDrill(
                seed: 3_000 + seed, themes: mixes[Int(seed % 4)], revisedFrom: 0, hasJobs: true,
                reachesLevel5: true)
            return try reached(by: drill)
        }
    }

    @Test(
        "drills that once differed from the model",
        arguments: [287, 324, 950, 1943, 3282, 18_787] as [UInt64])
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
