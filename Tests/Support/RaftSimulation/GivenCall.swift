import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// One call, from the moment at which a node gets it to the end of its answer or stream.
///
/// The node decides in some turn in between. So its decision must be right in one of the states
/// that it had meanwhile: the rights (I43), and the cause of a refusal (I44).
final class GivenCall: @unchecked Sendable {
    enum Purpose {
        case request(SimulatedClient.Request)
        case stream(Command)
        case observe(PrimitiveName)
        /// A change of the members, or a copy of the whole state.
        case members, copy
    }

    /// The kinds of calls that a node counts apart.
    enum Room: Int, CaseIterable { case call, stream, participant, watch, keyWatch, observer }

    let process: SimulatedProcess
    let record: NodeRecord
    let purpose: Purpose
    /// The caller's name. Nil in a cluster without certificates.
    let caller: String?
    let canAskElsewhere: Bool
    unowned let simulation: Simulation
    let room: Room
    private var isOver = false
    /// Its position among the visits of the record.
    let number: Int
    /// Whether the node had been told to stop when it served the call. Nil until it serves.
    private(set) var wasServedInStop: Bool?
    /// The index of the newest state that the node has shown.
    private var shownIndex: UInt64 = 0
    /// The time at which the client cancelled the stream, and the pauses of the process until then.
    private var cancelled: (at: UInt64, stops: Int)?

    // The moment at which the node got the call.
    let givenAt: UInt64
    let trueTime: UInt64
    let applied: UInt64
    /// The highest index that any node had committed.
    let committed: UInt64
    let before: (installs: Int, ended: Int, turns: Int, cancels: Int, unanswered: [Int])
    private let wasStopping: Bool
    private let knewRules: Bool
    private let ledTerm: Term?

    init(
        _ purpose: Purpose, to process: SimulatedProcess, by caller: Caller,
        canAskElsewhere: Bool = true, in simulation: Simulation
    ) {
        (self.purpose, self.process, self.simulation) = (purpose, process, simulation)
        let record = process.record
        (self.record, self.canAskElsewhere, room) = (record, canAskElsewhere, purpose.room)
        if case .known(let identity) = caller {
            self.caller = identity.name
        } else {
            self.caller = nil
        }
        (givenAt, trueTime, applied) = (process.clock, simulation.now, record.applied)
        committed = simulation.observer.commitIndex.rawValue
        before = (
            record.installs, record.ended[room.rawValue], record.turns, record.cancels.whenTurning,
            record.unanswered
        )
        number = record.visits.count
        (wasStopping, knewRules) = (record.isStopping, record.knowsRules)
        ledTerm = record.leading?.term
        record.begun[room.rawValue] += 1
        record.visits.append(purpose.visit(at: givenAt))
        record.unanswered.append(number)
        if record.unanswered.count > options.thresholds.callsPerTurn {
            simulation.mark(.callsOverSeveralTurns)
        }
    }

    /// Notes that the node has ended the call, or that its client has told the node to.
    func end() {
        if !isOver { record.ended[room.rawValue] += 1 }
        isOver = true
    }

    func noteAnswer() {
        guard record.visits[number].answeredAt == nil else { return }
        record.visits[number].answeredAt = process.clock
        record.unanswered.removeAll { $0 == number }
    }

    /// Notes that the client tells the node to forget its stream.
    func cancel() {
        // The call itself may still be in the inbox.
        record.cancels.count += record.visits[number].answeredAt == nil ? 2 : 1
        noteAnswer()
        if process.isRunning, !options.hasSmallTurns { cancelled = (process.clock, process.stops) }
    }

    /// I19: a node forgets a stream that was cancelled. Only news on their way may still arrive.
    func judgeNews() {
        guard let cancelled, cancelled.stops == process.stops else { return }
        expect(
            process.clock - cancelled.at <= 3 * Simulation.deliveryDelay, "I19 bounds",
            "goes on with a stream that was cancelled")
    }

    var log: ModelLog { simulation.truth.models }
    var options: SwarmOptions { simulation.options }
    var window: ClosedRange<UInt64> { applied...record.applied }
    var waited: UInt64 { process.clock - givenAt }

    func expect(
        _ condition: Bool, _ invariant: String, _ text: @autoclosure () -> String
    ) {
        guard !condition else { return }
        let detail =
            "\(process.id) \(text()), \(waited) ms after \(caller ?? "a client") asked at entry "
            + "\(applied): \(purpose)"
        simulation.fail(Violation(invariant, detail))
    }

    // MARK: Answers

    func judge(_ result: NodeResult) {
        if case .failed(let failure) = result { return judge(failure) }
        judgeService()
        if !result.beginsStream || room == .call { end() }
        guard case .request(let request) = purpose else { return }
        switch (request, result) {
        case (.watchKeys, .answer(_, let index)): shownIndex = index
        case (.read(.primitives), .primitives(let names)):
            expect(names.count <= options.thresholds.namesOfRead, "I19 bounds", "lists \(names)")
        case (.command(let command, _, _), .answer(_, let index)),
            (.command(let command, _, _), .view(_, let index)):
            expect(
                !command.plain.hasAuthor || log[index].caller == caller ?? "", "I43 rights",
                "writes entry \(index) in the name of \"\(log[index].caller)\"")
            judgeCompletion(of: command.plain, at: index)
            guard command.opensLease, canAskElsewhere else { return }
            expect(
                window.contains { log[$0].renewalsPerSecond < options.maximumRenewalsPerSecond },
                "I19 bounds", "grants a lease above the limit of renewals")
        case (.renew(let renewal), .lease(let report)) where report.losses != nil:
            expectWithdrawals(from: renewal.session, upTo: report.index)
        // default: open set (all other pairs)
        default: break
        }
    }

    /// I39: the answer to a revocation or a deletion comes after its last portion.
    private func judgeCompletion(of command: Command, at index: UInt64) {
        guard log[index].isUnfinished(command) else { return }
        simulation.mark(.answeredAfterPortions)
        expect(
            (index...max(index, record.applied)).contains { !log[$0].isUnfinished(command) },
            "I39 leases", "answers before the last portion")
    }

    /// Checks that the node may serve the call.
    func judgeService() {
        noteAnswer()
        wasServedInStop = process.isRetiring
        expect(!wasStopping || !purpose.needsLeader, "I47 clean stop", "serves while it stops")
        guard let caller else { return }
        // A keep-alive passes while the node does not know the rules.
        if case .request(.renew) = purpose, !knewRules { return }
        if case .request(.renewKeys) = purpose, !knewRules { return }
        expect(verdicts(on: caller).contains(nil), "I43 rights", "serves a call without the right")
        guard purpose.needsCurrentRules else { return }
        record.knowsRules = true
        expect(mayJudge, "I43 rights", "judges by rules that may be old")
    }

    /// Whether the node knows the rules well enough to judge the call by them.
    var mayJudge: Bool {
        guard purpose.needsCurrentRules else { return purpose.isLocal || record.freshAt != nil }
        let bound = 2 * options.settings.electionTimeoutMilliseconds.upperBound
        return record.freshAt.map { $0 + bound >= givenAt } == true
    }

    /// Checks a view for an observer. The rules at its very index count.
    func judgeView(at index: UInt64) {
        judgeNews()
        shownIndex = index
        expect(isAllowed(at: index), "I43 rights", "shows entry \(index) without the right")
    }

    func isAllowed(at index: UInt64) -> Bool {
        caller.flatMap { lacking($0, under: log[index].rules) } == nil
    }

    /// The verdicts in the states that the node has had since it got the call. Nil: it may serve.
    func verdicts(on caller: String) -> [Denial?] {
        let known = purpose.isLocal ? nil : record.rulesKnownFrom
        let window = min(max(applied, shownIndex, known ?? 0), record.applied)...record.applied
        guard case .request(.renewKeys(let id)) = purpose else {
            return log.rules(in: window).map { lacking(caller, under: $0) }
        }
        return window.map { index in
            log[index].seen(by: caller).forbiddenLatch(of: id).map {
                Denial(caller: caller, right: .hold, latch: $0)
            }
        }
    }

    /// The first right that the caller lacks for the call.
    private func lacking(_ caller: String, under rules: RuleModel) -> Denial? {
        if case .request(.command(.grantLease, _, _)) = purpose {
            let holdsAnywhere = rules.allows(caller, .hold) { _ in true }
            return holdsAnywhere ? nil : Denial(caller: caller, right: .hold, latch: nil)
        }
        func denial(_ right: Right, keys: String) -> Denial {
            Denial(
                caller: caller, right: right, latch: PrimitiveName(namespace: "etcd.v3", name: keys)
            )
        }
        if case .request(.command(.keyed(.grant), _, _)) = purpose {
            return rules.allowsSomeKey(caller) ? nil : denial(.hold, keys: "*")
        }
        // Each range of a cluster's clients is one key, or all keys with a prefix.
        for (right, range) in purpose.keyNeeds where !rules.allows(caller, right, onKeys: range) {
            return denial(right, keys: range.key.ascii + (range.end.isEmpty ? "" : "*"))
        }
        return purpose.needs.first { !rules.allows(caller, $0.right, on: $0.latch) }
            .map { Denial(caller: caller, right: $0.right, latch: $0.latch) }
    }

    /// A leader that renews a lease withdraws its forbidden acquisitions first. On another node,
    /// or without room, the withdrawal may be lost, and the next renewal brings it again.
    private func expectWithdrawals(from lease: LeaseID, upTo index: UInt64) {
        guard let caller, knewRules, ledTerm != nil, ledTerm == record.leading?.term,
            waited < options.requestTimeoutMilliseconds, process.maximumPendingCalls >= 100,
            record.causes.fullLog < givenAt,
            let stays = log[applied].sessions[lease]?.stays
        else { return }
        // One look at a large lease serves all its renewals for 250 ms.
        let isRepeated =
            record.visits.count {
                $0.subject == record.visits[number].subject
                    && ($0.answeredAt ?? .max) >= givenAt - 250
            } > 1
        if isRepeated, options.thresholds.smallLease < 4 {
            return simulation.mark(.renewedLargeLease)
        }
        let rules = log.rules(in: window)
        for (requestID, stay) in stays where !stay.isWithdrawn {
            let key = ParticipantKey(lease: lease, requestID: requestID)
            // A promise may pass a withdrawal in the log. I59 checks that it hides no loss.
            if simulation.timeOfPromisable(lease, for: self) != nil,
                simulation.promises.withdrawals[key] ?? 0 > index
            {
                continue
            }
            expect(
                rules.contains { $0.allows(caller, .hold, on: stay.latch) }
                    || log[index].stay(key) == nil || log.withdrawals[key] ?? 0 > applied,
                "I43 rights", "renews \(key), whose right is gone")
        }
    }

}

// The rights that calls need, as `Docs/Security.md` lists them.
extension GivenCall.Purpose {
    var command: Command? {
        switch self {
        case .request(let request): request.command
        case .stream(let command): command
        case .observe, .members, .copy: nil
        }
    }

    fileprivate var room: GivenCall.Room {
        switch self {
        case .request(.command(_, _, .changes)): .participant
        case .request(.watch): .watch
        case .request(.watchKeys): .keyWatch
        case .stream: .stream
        case .observe: .observer
        case .request, .members, .copy: .call
        }
    }

    fileprivate func visit(at clock: UInt64) -> NodeRecord.Visit {
        var (isRenewal, subject) = (false, StreamKey?.none)
        if case .stream(let command) = self { subject = command.request }
        if case .request(.renewKeys) = self { isRenewal = true }
        if case .request(.renew(let renewal)) = self {
            (isRenewal, subject) = (true, StreamKey(session: renewal.session, stream: 0))
        }
        var isKeyed = room == .call && !keyNeeds.isEmpty
        if case .request(.read(.keyed)) = self { isKeyed = true }
        return NodeRecord.Visit(
            isRenewal: isRenewal, isCommand: command != nil, isKeyed: isKeyed, subject: subject,
            givenAt: clock)
    }

    /// Whether the answer is as old as the rules that judge the call.
    fileprivate var isLocal: Bool { !needsCurrentRules && command == nil }

    fileprivate var needsLeader: Bool {
        switch self {
        case .request(.localView), .members, .copy: false
        case .request, .stream, .observe: true
        }
    }

    fileprivate var needsCurrentRules: Bool {
        switch self {
        case .request(.localView), .request(.renew), .request(.renewKeys), .request(.localKeys),
            .request(.keyProgress),
            .copy:
            false
        case .request, .stream, .observe, .members: true
        }
    }

    fileprivate var needs: [(right: Right, latch: PrimitiveName?)] {
        switch self {
        case .request(.command(let command, _, _)), .stream(let command): command.plain.needs
        case .request(.renew(let renewal)):
            renewal.primitive == .lease ? [] : [(.hold, renewal.primitive)]
        case .request(.read(.get(let name, _, _))): [(.hold, name)]
        case .request(.read(.view(let name))), .request(.read(.history(let name))),
            .request(.localView(let name)), .observe(let name):
            [(.observe, name)]
        case .request(.read), .request(.watch), .request(.renewKeys), .request(.watchKeys),
            .request(.localKeys), .request(.keyProgress):
            []
        case .members, .copy: [(.admin, nil)]
        }
    }

    /// A transaction needs the rights of both its branches.
    fileprivate var keyNeeds: [(right: Right, range: KeyRange)] {
        switch self {
        case .request(.watchKeys(let interest, _)): return [(.observe, interest.range)]
        case .request(.command(.keyed(.transact(let whole)), _, _)),
            .request(.read(.keyed(.read(let whole)))), .request(.localKeys(.read(let whole))):
            var needs = whole.comparisons.map { (right: Right.observe, range: $0.range) }
            for operation in whole.success + whole.failure {
                needs.append((operation.isRead ? .observe : .hold, operation.range))
            }
            return needs
        case .request, .stream, .observe, .members, .copy: return []
        }
    }
}

extension Command {
    fileprivate var needs: [(right: Right, latch: PrimitiveName?)] {
        switch self {
        // An owner may always let go. A lease needs the right to any latch.
        case .closeSession, .sequenced(_, _, _, .leave), .release, .grantLease, .keyed: []
        case .openSession(let name, _), .sequenced(let name, _, _, _), .brief(let name, _, _, _):
            [(.hold, name)]
        case .acquire(let request): request.latches.map { (.hold, $0) }
        case .drain(let order): [(.operate, order.latch)]
        case .delete(let names, _): names.map { (.operate, $0) }
        case .handOverByOperator(let name, _, _), .evict(let name, _, _, _), .job(let name, _):
            [(.operate, name)]
        case .changeRules, .renew, .leaderElected, .restore, .closeGap, .expire, .withdraw,
            .sweep:
            [(.admin, nil)]
        }
    }

    var opensLease: Bool {
        if case .keyed(.grant) = self { return true }
        if case .grantLease = self { return true }
        return false
    }

    /// Whether the state keeps the name of the caller, as an owner or as an author.
    fileprivate var hasAuthor: Bool {
        switch self {
        case .openSession, .grantLease, .delete, .handOverByOperator, .evict, .changeRules, .keyed,
            .drain, .job:
            true
        case .closeSession, .sequenced, .brief, .acquire, .release, .renew, .leaderElected,
            .restore, .closeGap, .expire, .withdraw, .sweep:
            false
        }
    }
}

extension NodeResult {
    /// Whether more may follow this answer, if the call asks for that.
    fileprivate var beginsStream: Bool {
        if case .answer(.refused, _) = self { return false }
        if case .lease(let report) = self { return report.losses != nil }
        return true
    }
}
