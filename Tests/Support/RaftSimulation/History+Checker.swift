package import HistoryChecker
import LatchMachine

// Translates the clients' history for the checker, which shares no code with the product.

extension History {
    private static let nanoseconds: UInt64 = 1_000_000

    /// The search accepts this many operations of one latch. It may need exponential time.
    private static let searchedOperations = 300
    /// The same for a history with leases, whose waits overlap with many other calls.
    private static let searchedOperationsWithLeases = 60
    /// A history with leases is judged until so many commands have an unknown outcome.
    private static let unknownCommandsWithLeases = 25

    /// Checks that the answers to clients are linearizable, for each latch and its sessions.
    ///
    /// If a latch has too many operations for the search, the checker replays its whole history and
    /// searches only the beginning.
    ///
    /// - Parameters:
    ///   - tolerance: the milliseconds by which a fast clock may end a session early.
    ///   - ends: the time up to which a latch's history counts. It is set for latches that were
    ///     forgotten, or were created again after others were forgotten. Clients cannot know that.
    ///   - withdrawnAt: the time of the first withdrawal of a right, or of the first work in
    ///     portions. The checker has no such events.
    func checkLinearizability(
        tolerance: UInt64, until ends: [PrimitiveName: UInt64], withdrawnAt: UInt64?,
        _ marks: inout Marks
    ) throws(Violation) {
        var history = forChecker
        let hasLeases = history.contains(where: \.call.namesOnlyLease)
        let searched = hasLeases ? Self.searchedOperationsWithLeases : Self.searchedOperations
        var budget = Budget.standard
        budget.expiryTolerance = tolerance * Self.nanoseconds
        budget.searchedOperations = searched
        budget.searchBytes = 64 << 20
        // Only work is counted, so that the verdict is the same on any machine.
        (budget.searchSteps, budget.search) = (50_000, .seconds(Int32.max))
        let granted = Self.beginning(
            of: hasLeases ? history : [], before: withdrawnAt.map { $0 * Self.nanoseconds } ?? .max)
        if let report = HistoryChecker.scanSlots(granted, budget: budget) {
            throw Violation("I50 slots and intervals", report.description)
        }
        // A lease links its latches, so their histories end together.
        let crowdedAt = unknownCommandTimes.dropFirst(Self.unknownCommandsWithLeases).first
        if hasLeases, let end = (ends.values + [withdrawnAt, crowdedAt].compactMap { $0 }).min() {
            history = Self.beginning(of: history, before: end * Self.nanoseconds)
        }
        let ends = Dictionary(
            uniqueKeysWithValues: ends.map { ("\($0)", $1 * Self.nanoseconds) })
        history = Dictionary(grouping: history, by: \.call.latch)
            .sorted { $0.key < $1.key }.flatMap { latch, operations in
                ends[latch].map { Self.beginning(of: operations, before: $0) } ?? operations
            }
        let statistics = try Self.judge(history, budget, &marks)
        marks.latches += statistics.partitions
        marks.searchedLatches += statistics.searchedPartitions
        guard statistics.searchedPartitions < statistics.partitions else { return }
        var latches = Dictionary(grouping: history, by: \.call.latch)
        let ofLeases = latches.removeValue(forKey: "") ?? []
        latches = latches.mapValues { $0 + ofLeases }
        for (_, operations) in latches.sorted(by: { $0.key < $1.key })
        where operations.count > searched {
            let ordered = operations.map(\.invoked).sorted()
            let beginning = Self.beginning(
                of: operations, before: ordered[searched - 1])
            marks.searchedBeginnings += try Self.judge(beginning, budget, &marks).searchedPartitions
        }
    }

    /// The sending time of each command of unknown outcome, in ascending order.
    private var unknownCommandTimes: [UInt64] {
        operations.compactMap { operation in
            if case .ofLease(.renewLease) = operation.kind { return nil }
            return switch operation.kind {
            case .command, .ofLease: operation.result == nil ? operation.invoked : nil
            case .renewal, .get, .frame: nil
            }
        }.sorted()
    }

    private static func judge(
        _ history: [ClientOperation], _ budget: Budget, _ marks: inout Marks
    ) throws(Violation) -> Statistics {
        switch HistoryChecker.check(history, budget: budget) {
        case .violation(let report):
            throw Violation("I18 linearizability", report.description)
        case .linearizable(let statistics):
            return statistics
        case .undecided(_, let statistics):
            marks.undecidedHistories += statistics.undecidedPartitions
            return statistics
        }
    }

    /// Returns the history up to a time. Any prefix of a linearizable history is linearizable.
    /// Operations that had not returned by then may or may not have taken effect.
    private static func beginning(
        of operations: [ClientOperation], before end: UInt64
    ) -> [ClientOperation] {
        let ordered = operations.sorted { ($0.invoked, $0.id) < ($1.invoked, $1.id) }
        return ordered.filter { $0.invoked < end }.compactMap { operation in
            guard let returned = operation.returned, returned >= end else { return operation }
            if case .frame = operation.call { return nil }
            return ClientOperation(
                id: operation.id, client: operation.client, invoked: operation.invoked,
                returned: nil, call: operation.call, outcome: nil, index: nil)
        }
    }

    /// All operations in the form of the checker.
    package var forChecker: [ClientOperation] {
        operations.enumerated().compactMap { number, operation in
            if case .dropped = operation.result { return nil }
            var outcome = operation.outcome
            var returned = operation.returned.map { $0 * Self.nanoseconds }
            if outcome == nil || returned == nil {
                outcome = nil
                returned = nil
            }
            return ClientOperation(
                id: number, client: operation.client,
                invoked: operation.invoked * Self.nanoseconds, returned: returned,
                call: operation.call, outcome: outcome, index: operation.checkedIndex)
        }
    }
}

extension History.Operation {
    fileprivate var call: Call {
        switch kind {
        case .command(let command): Self.call(of: command.plain)
        case .ofLease(let call): call
        case .renewal(let renewal):
            .keepAlive(latch: "\(renewal.primitive)", session: renewal.session)
        case .get(let name, let session): .read(latch: "\(name)", session: session)
        case .frame(let name, let key, let frame):
            .frame(
                latch: "\(name)", session: key.session, stream: key.stream,
                responseID: frame.responseID)
        }
    }

    private static func call(of command: Command) -> Call {
        switch command {
        case .openSession(let name, let timeout):
            .openSession(latch: "\(name)", timeoutMilliseconds: timeout)
        case .closeSession(let name, let session, _):
            .closeSession(latch: "\(name)", session: session)
        // The clients of the simulator delete one latch at a time.
        case .delete(let names, _): .deleteLatch(latch: names.map(\.description).joined())
        case .sequenced(let name, let session, let requestID, .join(let participant)):
            .join(
                latch: "\(name)", session: session, requestID: requestID,
                participant: participant.text)
        case .sequenced(let name, let session, let requestID, .leave(let participant)):
            .leave(
                latch: "\(name)", session: session, requestID: requestID,
                participant: participant.text)
        case .sequenced(let name, let session, let requestID, .handOver(let token, let target)):
            .handOver(
                latch: "\(name)", session: session, requestID: requestID, token: token,
                to: target.text)
        case .handOverByOperator(let name, let token, let target):
            .handOver(latch: "\(name)", session: nil, requestID: 0, token: token, to: target)
        case .sequenced(let name, let session, let requestID, .publish(let token, let value)):
            .publish(
                latch: "\(name)", session: session, requestID: requestID, token: token,
                value: value.text)
        case .evict(let name, let participant, let session, let token):
            .evict(
                latch: "\(name)", participant: participant,
                session: session > 0 ? session : nil, token: token > 0 ? token : nil)
        case .drain(let order):
            .drain(
                latch: "\(order.latch)", token: order.fencingToken, to: order.successor,
                milliseconds: order.milliseconds)
        case .job(let name, .pause(_, _, let time)):
            .pause(latch: "\(name)", milliseconds: time > 0 ? time : nil)
        case .job(let name, .resume): .resume(latch: "\(name)")
        case .leaderElected, .restore, .renew, .sequenced(_, _, _, .openStream), .closeGap, .expire,
            .changeRules, .brief, .grantLease, .acquire, .release, .withdraw, .keyed,
            .sweep, .job(_, .expect):
            // Clients send none of these as a command.
            .read(latch: "none", session: nil)
        }
    }

    fileprivate var checkedIndex: UInt64? {
        // A repeated refusal has a different log index than the first one.
        if case .answer(.refused) = result { return nil }
        return switch kind {
        case .command(.closeSession), .command(.delete), .renewal, .ofLease(.revokeLease): nil
        case .command, .get, .frame, .ofLease: index
        }
    }

    fileprivate var outcome: CheckedOutcome? {
        switch (kind, result) {
        case (.frame(_, _, let frame), _): Self.outcome(of: frame)
        case (_, nil), (_, .dropped): nil
        case (_, .checked(let outcome)): outcome
        case (_, .answer(let answer)): Self.outcome(of: answer)
        case (_, .done): .done
        case (_, .renewed(let isAlive)): isAlive ? .alive : .unknownSession
        case (_, .state(let state)): .state(CheckedView(state ?? LatchState()))
        case (_, .unknownSession): .unknownSession
        }
    }

    private static func outcome(of frame: Frame) -> CheckedOutcome {
        switch frame.content {
        case .open: .streamOpened
        case .changed(let state): .state(CheckedView(state))
        case .close: .streamClosed
        }
    }

    private static func outcome(of answer: Answer) -> CheckedOutcome? {
        switch answer {
        case .sessionOpened(let session), .leaseGranted(let session): .opened(session: session)
        case .applied: .done
        case .closed, .deleted: .closed
        case .latched(let state, _): .state(CheckedView(state))
        case .refused(.unknownSession): .unknownSession
        case .refused(.tokenMoved): .denied(.tokenMoved)
        case .refused(.noSuchParticipant), .refused(.noSuchPrimitive): .denied(.noSuchParticipant)
        case .refused(.alreadyAcknowledged): nil
        case .refused(.gap): .refused(reason: "gap")
        case .refused(.requestMismatch): .refused(reason: "mismatch")
        case .refused(.slotsMismatch): .refused(reason: "slots-mismatch")
        case .refused(.wrongMode): .refused(reason: "wrong-mode")
        case .refused(.paused): .refused(reason: "paused")
        case .refused(.invalid): .refused(reason: "invalid")
        case .refused(.limit(let text)): .refused(reason: text)
        case .refused(.tooManyEarly): .refused(reason: "too many early")
        case .refused(.beingDeleted): .refused(reason: "being deleted")
        case .done, .renewed, .early, .streamOpened, .refused(.rulesMoved),
            .placed, .refused(.onlyForKeys), .keyed:
            nil
        }
    }
}

extension CheckedView {
    fileprivate init(_ state: LatchState) {
        self.init(
            term: state.term, token: state.fencingToken, holder: state.holder,
            participants: state.participants, value: state.value)
    }
}
