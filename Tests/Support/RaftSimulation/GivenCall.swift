import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// One call, from the moment at which a node gets it to the end of its answer or stream.
///
/// The node decides in some turn in between. So its decision must be right in one of the states
/// that it had meanwhile: the rights (I43), and the claim of a refusal (I44).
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
    private unowned let simulation: Simulation
    private let room: Room
    private var isOver = false

    // The moment at which the node got the call.
    let givenAt: UInt64
    let applied: UInt64
    /// The highest index that any node had committed.
    let committed: UInt64
    private let before: (installs: Int, ended: Int, hearsay: Int)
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
        (givenAt, applied) = (process.clock, record.applied)
        committed = simulation.observer.commitIndex.rawValue
        before = (record.installs, record.ended[room.rawValue], record.hearsay.whenFollowing)
        (wasStopping, knewRules) = (record.isStopping, record.knowsRules)
        ledTerm = record.leading?.term
        record.begun[room.rawValue] += 1
    }

    /// Notes that the node has ended the call, or that its client has told the node to.
    func end() {
        if !isOver { record.ended[room.rawValue] += 1 }
        isOver = true
    }

    private var log: ModelLog { simulation.truth.models }
    private var options: SwarmOptions { simulation.options }
    private var window: ClosedRange<UInt64> { applied...record.applied }
    private var waited: UInt64 { process.clock - givenAt }

    private func expect(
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
        case (.command(let command, _), .answer(_, let index)),
            (.command(let command, _), .view(_, let index)):
            expect(
                !command.plain.hasAuthor || log[index].caller == caller ?? "", "I43 rights",
                "writes entry \(index) in the name of \"\(log[index].caller)\"")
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

    /// Checks that the node may serve the call.
    func judgeService() {
        expect(!wasStopping || !purpose.needsLeader, "I47 clean stop", "serves while it stops")
        guard let caller else { return }
        // A keep-alive passes while the node does not know the rules.
        if case .request(.renew) = purpose, !knewRules { return }
        if case .request(.renewKeys) = purpose, !knewRules { return }
        expect(verdicts(on: caller).contains(nil), "I43 rights", "serves a call without the right")
        guard purpose.needsCurrentRules else { return }
        record.knowsRules = true
        let bound = 2 * options.settings.electionTimeoutMilliseconds.upperBound
        expect(
            record.freshAt.map { $0 + bound >= givenAt } == true, "I43 rights",
            "judges by rules that may be old")
    }

    /// Checks a view for an observer. The rules at its very index count.
    func judgeView(at index: UInt64) {
        expect(isAllowed(at: index), "I43 rights", "shows entry \(index) without the right")
    }

    func isAllowed(at index: UInt64) -> Bool {
        caller.flatMap { lacking($0, under: log[index].rules) } == nil
    }

    /// The verdicts in the states that the node has had since it got the call. Nil: it may serve.
    private func verdicts(on caller: String) -> [Denial?] {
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
        if case .request(.command(.grantLease, _)) = purpose {
            let holdsAnywhere = rules.allows(caller, .hold) { _ in true }
            return holdsAnywhere ? nil : Denial(caller: caller, right: .hold, latch: nil)
        }
        func denial(_ right: Right, keys: String) -> Denial {
            Denial(
                caller: caller, right: right, latch: PrimitiveName(namespace: "etcd.v3", name: keys)
            )
        }
        if case .request(.command(.keyed(.grant), _)) = purpose {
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
            waited < options.requestTimeoutMilliseconds, !hasLittleRoom, !options.hasSmallLog,
            let stays = log[applied].sessions[lease]?.stays
        else { return }
        let rules = log.rules(in: window)
        for (requestID, stay) in stays where !stay.isWithdrawn {
            let key = ParticipantKey(lease: lease, requestID: requestID)
            expect(
                rules.contains { $0.allows(caller, .hold, on: stay.latch) }
                    || log[index].stay(key) == nil || log.withdrawals[key] ?? 0 > applied,
                "I43 rights", "renews \(key), whose right is gone")
        }
    }

    // MARK: Refusals and ends

    /// Checks the claim of a refusal, or of the end of a stream.
    func judge(_ failure: NodeFailure) {
        expect(isTrue(failure), "I44 refusals", "says \(failure) without a reason")
        end()
    }

    private func isTrue(_ failure: NodeFailure) -> Bool {
        let isOverdue = waited >= options.requestTimeoutMilliseconds
        switch failure {
        case .shuttingDown: return process.isRetiring
        case .noLeader: return isOverdue
        case .outcomeUnknown:
            // ``GivenWish`` judges those of the members.
            if case .members = purpose { return true }
            return purpose.command != nil
                && (isOverdue || record.installs > before.installs || record.wasCutShort)
        case .leftOut:
            return canAskElsewhere && record.hearsay.count - before.hearsay >= 2
        case .denied(let denial):
            guard let caller else { return false }
            return verdicts(on: caller).contains(denial)
        case .notUnderstood:
            guard var command = purpose.command else { return false }
            // A node leaves out the brief form at level 1, but never a slot.
            if case .brief = command { command = command.plain }
            let level = command == NextRelease.command ? NextRelease.level : command.documentedLevel
            return simulation.members.configuration(at: applied).level < level
        // No second cluster runs here.
        case .standsBack: return false
        case .gap: return isGapOpen
        case .overloaded, .stuckDisk, .leaseLimit: return isAtLimit
        }
    }

    /// Whether this is a Get that has waited its whole time for an earlier request id.
    private var isGapOpen: Bool {
        guard case .request(.read(.get(_, let id, let requestID))) = purpose else { return false }
        let patience = options.requestTimeoutMilliseconds
        let known = max(committed, record.applied(before: givenAt + patience))
        return waited >= patience && log[known].sessions[id].map { $0.decided < requestID } == true
    }

    /// A node's own commands count as calls too, so a small limit may be reached at any time.
    private var hasLittleRoom: Bool { process.maximumPendingCalls < 100 }

    private var isAtLimit: Bool {
        if hasLittleRoom || purpose.command != nil && options.hasSmallLog { return true }
        if canAskElsewhere, record.diskStuckAt >= givenAt { return true }
        if purpose.command?.opensLease == true {
            return window.contains { log[$0].renewalsPerSecond >= options.maximumRenewalsPerSecond }
        }
        if case .request(.keyProgress) = purpose { return options.hasSlowWatches }
        let others = record.begun[room.rawValue] - 1 - before.ended
        switch room {
        case .call: return others >= process.maximumPendingCalls / 2
        case .stream: return others >= options.maximumSubscribers
        case .participant, .watch: return others >= options.maximumContenders
        case .keyWatch: return false
        case .observer: return others >= SwarmOptions.maximumObservers
        }
    }

    /// Checks why an Events stream ends without a CLOSE frame.
    func judge(_ reason: AbandonReason, on sink: AnswerSink) {
        guard let key = sink.stream else {
            return expect(false, "I44 refusals", "ends a stream that it has not opened")
        }
        var isTrue = process.isRetiring
        switch reason {
        case .shuttingDown: break
        case .takenOver:
            // Two connections may have waited for one early command.
            let openings = log.openings[key] ?? []
            isTrue =
                openings.contains { $0 > sink.openedAt && $0 <= record.applied }
                || openings.count > 1 && !openings.contains(sink.openedAt)
        case .lagged(let last, let index):
            isTrue =
                last == sink.lastResponseID ?? last && index >= sink.openedAt
                && index <= record.applied && log[index].frames(of: key, after: last) == nil
        }
        expect(isTrue, "I44 refusals", "ends \(key) as \(reason) without a reason")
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
        case .request(.command(_, .changes)): .participant
        case .request(.watch): .watch
        case .request(.watchKeys): .keyWatch
        case .stream: .stream
        case .observe: .observer
        case .request, .members, .copy: .call
        }
    }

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
        case .request(.command(let command, _)), .stream(let command): command.plain.needs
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
        case .request(.command(.keyed(.transact(let whole)), _)),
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
        case .acquire(let request): [(.hold, request.latch)]
        case .delete(let names, _): names.map { (.operate, $0) }
        case .handOverByOperator(let name, _, _), .evict(let name, _, _, _): [(.operate, name)]
        case .changeRules, .renew, .leaderElected, .restore, .closeGap, .expire, .by, .withdraw,
            .inSlot:
            [(.admin, nil)]
        }
    }

    fileprivate var opensLease: Bool {
        if case .keyed(.grant) = self { return true }
        if case .grantLease = self { return true }
        return false
    }

    /// Whether the state keeps the name of the caller, as an owner or as an author.
    fileprivate var hasAuthor: Bool {
        switch self {
        case .openSession, .grantLease, .delete, .handOverByOperator, .evict, .changeRules, .keyed:
            true
        case .closeSession, .sequenced, .brief, .acquire, .release, .renew, .leaderElected,
            .restore, .closeGap, .expire, .by, .withdraw, .inSlot:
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
