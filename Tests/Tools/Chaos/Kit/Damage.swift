package import HistoryChecker

/// A deliberate error in a recorded history. A checker that finds none of them would call any run
/// good. So each run damages its own history and shows that the checker finds the errors.
package enum Damage: String, CaseIterable, Sendable {
    /// The holder is a participant that never joined.
    case strangerHolds = "a stranger holds"
    /// Two answers of one term name different holders.
    case twoHolders = "two holders of one term"
    /// One answer lacks a participant that is in the latch before and after it.
    case lostGrant = "a lost grant"
    case termFalls = "a term that falls"
    case aliveAfterClose = "alive after its close"
    /// A repeated request gets a different answer than the first time.
    case otherAnswer = "another answer to a repeat"
    /// A participant that has left is still in the latch.
    case staysAfterLeave = "in the latch after its leave"
    /// The latch shows a value that no holder has published.
    case inventedValue = "a value that nobody published"
    /// A late copy of an Acquire holds the latch.
    case holdsAfterRelease = "held after its release"
    /// All renewals of a lease are silent about a grant that an operator has evicted.
    case concealedLoss = "a concealed loss"
    /// A holder is still in its latch after its lease was revoked.
    case outlivesLease = "held after its lease"
    /// A second participant gets a slot while its holder has it.
    case slotGivenTwice = "a slot given twice"
    /// A job begins at once after its last run.
    case runsTwice = "twice within the interval"
    /// A reader gets a slot of its own while a writer holds.
    case readsBesideWriter = "a reader beside a writer"
    case grantedInPause = "a grant in a pause"

    /// Returns the operations of one latch and its leases with this damage, or nil if the history
    /// does not allow it.
    package func done(to history: [ClientOperation]) -> [ClientOperation]? {
        let latches = Dictionary(
            grouping: history.filter { !$0.call.namesOnlyLease }, by: \.call.latch)
        let leases = Dictionary(grouping: history.filter(\.call.namesOnlyLease), by: \.lease)
        for latch in latches.keys.sorted().reversed() {
            // After a delete the terms start again, so some of these errors could be true.
            guard let own = latches[latch], !own.contains(where: \.isDelete) else { continue }
            guard own.contains(where: \.isPause) == (self == .grantedInPause) else { continue }
            let needsSharing = [.slotGivenTwice, .runsTwice, .readsBesideWriter].contains(self)
            guard own.contains(where: \.isSharing) == needsSharing else { continue }
            let ids = Set(own.compactMap(\.call.lease)).sorted()
            if let damaged = damage(own + ids.flatMap { leases[$0] ?? [] }) { return damaged }
        }
        return nil
    }

    private func damage(_ operations: [ClientOperation]) -> [ClientOperation]? {
        switch self {
        case .strangerHolds: strangerHolds(operations)
        case .twoHolders: twoHolders(operations)
        case .lostGrant: lostGrant(operations)
        case .termFalls: termFalls(operations)
        case .aliveAfterClose: aliveAfterClose(operations)
        case .otherAnswer: otherAnswer(operations)
        case .staysAfterLeave: staysAfterLeave(operations)
        case .inventedValue:
            change(operations, where: { $0.value?.isEmpty == false }) { $0.value = "nobody's" }
        case .holdsAfterRelease: holdsAfterRelease(operations)
        case .concealedLoss: concealedLoss(operations)
        case .outlivesLease: outlivesLease(operations)
        case .grantedInPause: grantedInPause(operations)
        case .slotGivenTwice: grantAgain(operations, isReleased: false) { $0.slots > 1 }
        case .runsTwice: grantAgain(operations, isReleased: true) { $0.intervalMilliseconds > 100 }
        case .readsBesideWriter:
            grantAgain(operations, isReleased: false) {
                $0.hasMode && !$0.isReader && $0.group == nil
            }
        }
    }

    private func strangerHolds(_ operations: [ClientOperation]) -> [ClientOperation]? {
        change(operations, where: { $0.holder != nil }) { view in
            view.holder = "nobody"
            view.participants = ["nobody"] + view.participants
        }
    }

    private func twoHolders(_ operations: [ClientOperation]) -> [ClientOperation]? {
        var seen: [UInt64: Int] = [:]
        for view in operations.compactMap(\.view) where view.holder != nil {
            seen[view.term, default: 0] += 1
        }
        // Both participants have joined, so only their order is wrong.
        return change(
            operations, where: { $0.participants.count > 1 && (seen[$0.term] ?? 0) > 1 }
        ) { view in
            view.participants.swapAt(0, 1)
            view.holder = view.participants.first
        }
    }

    /// Changes a read between two answers that both name the participant of a session.
    private func lostGrant(_ operations: [ClientOperation]) -> [ClientOperation]? {
        let reads = operations.indices.filter { operations[$0].isSessionRead }
        for position in reads {
            let read = operations[position]
            guard let holder = read.view?.holder, let returned = read.returned,
                operations.contains(where: {
                    ($0.returned ?? .max) < read.invoked && $0.joins(holder)
                }),
                operations.contains(where: {
                    $0.invoked > returned && $0.view?.participants.contains(holder) == true
                })
            else { continue }
            return replaced(operations, at: position, by: LatchView(term: read.view?.term ?? 0))
        }
        return nil
    }

    private func termFalls(_ operations: [ClientOperation]) -> [ClientOperation]? {
        for (position, later) in operations.enumerated().reversed() {
            guard var view = later.view, view.holder != nil, later.isRead,
                let before = operations.first(where: {
                    ($0.returned ?? .max) < later.invoked && ($0.view?.term ?? 0) > 0
                })?.view
            else { continue }
            view.term = before.term - 1
            return replaced(operations, at: position, by: view)
        }
        return nil
    }

    private func aliveAfterClose(_ operations: [ClientOperation]) -> [ClientOperation]? {
        let closed = operations.first { operation in
            if case .closeSession = operation.call { operation.outcome == .closed } else { false }
        }
        guard let closed, let session = closed.call.session else { return nil }
        let call = Call.keepAlive(latch: closed.call.latch, session: session)
        return operations + [operations.next(call, .alive, index: nil)]
    }

    private func otherAnswer(_ operations: [ClientOperation]) -> [ClientOperation]? {
        guard let first = operations.first(where: \.isAnsweredJoin), var view = first.view else {
            return nil
        }
        view.term += 1
        return operations + [operations.next(first.call, .state(view), index: first.index)]
    }

    /// Changes a read after an answered leave. Each name joins only once.
    private func staysAfterLeave(_ operations: [ClientOperation]) -> [ClientOperation]? {
        for leave in operations {
            guard case .leave(_, _, _, let name) = leave.call, leave.outcome == .done,
                let returned = leave.returned,
                operations.contains(where: {
                    ($0.returned ?? .max) < leave.invoked && $0.joins(name)
                }),
                let position = operations.firstIndex(where: {
                    $0.isRead && $0.invoked > returned && $0.view?.holder != nil
                }), var view = operations[position].view
            else { continue }
            view.participants.append(name)
            return replaced(operations, at: position, by: view)
        }
        return nil
    }

    // MARK: Leases

    private func holdsAfterRelease(_ operations: [ClientOperation]) -> [ClientOperation]? {
        let released = Set(operations.filter { $0.outcome == .done }.map(\.call))
        for held in operations {
            guard case .acquire(_, let lease, let request, _, _, _, _) = held.call,
                let outcome = held.outcome, case .acquired(.holding) = outcome,
                released.contains(.release(lease: lease, requestID: request))
            else { continue }
            return operations + [operations.next(held.call, outcome, index: nil)]
        }
        return nil
    }

    private func concealedLoss(_ operations: [ClientOperation]) -> [ClientOperation]? {
        for held in operations {
            guard case .acquire(_, let lease, _, let name, _, _, _) = held.call,
                case .acquired(.holding(_, _, let token, _)) = held.outcome,
                let evicted = operations.first(where: {
                    $0.call
                        == .evict(
                            latch: held.call.latch, participant: name, session: nil, token: token)
                        && $0.outcome == .done
                })?.returned,
                operations.contains(where: { $0.renews(lease) && $0.invoked > evicted })
            else { continue }
            return operations.map { operation in
                var silent = operation
                if operation.renews(lease) { silent.outcome = .renewed(RenewalAnswer()) }
                return silent
            }
        }
        return nil
    }

    /// Repeats the last read after all other operations, with the holder of a revoked lease in it.
    private func outlivesLease(_ operations: [ClientOperation]) -> [ClientOperation]? {
        let revoked = Set(operations.filter { $0.outcome == .closed }.compactMap(\.call.lease))
        for held in operations.reversed() {
            guard case .acquire(let latch, let lease, _, let name, _, _, _) = held.call,
                case .acquired(.holding) = held.outcome, revoked.contains(lease),
                var view = operations.last(where: { $0.isRead && $0.view?.token != nil })?.view
            else { continue }
            view.participants.append(name)
            view.holder = view.participants.first
            let read = Call.read(latch: latch, session: nil)
            return operations + [operations.next(read, .state(view), index: nil)]
        }
        return nil
    }

    /// Ends the history with a grant that came at once, and adds the next term of its slot.
    private func grantAgain(
        _ operations: [ClientOperation], isReleased: Bool, where isFit: (Sharing) -> Bool
    ) -> [ClientOperation]? {
        for held in operations {
            guard case .acquire(let latch, let lease, let id, _, _, _, let sharing) = held.call,
                case .acquired(.holding(let session, let term, let token, let slot)) = held.outcome,
                isFit(sharing), session == token, let seen = held.returned,
                !isReleased || seen - held.invoked < sharing.intervalMilliseconds * 900_000,
                operations.first(where: { $0.call == held.call })?.id == held.id
            else { continue }
            var damaged = operations.filter { $0.lease == lease && $0.returned ?? .max <= seen }
            let renewal = Call.renewLease(lease: lease, knownLosses: 0)
            damaged.append(damaged.next(renewal, .renewed(RenewalAnswer()), index: nil))
            if isReleased {
                damaged.append(
                    damaged.next(.release(lease: lease, requestID: id), .done, index: nil))
            }
            var twin = sharing
            twin.isReader = self == .readsBesideWriter
            let call = Call.acquire(
                latch: latch, lease: lease, requestID: id + 1, participant: "twin", value: "",
                wait: nil, sharing: twin)
            let again = AcquireAnswer.holding(
                session: token + 2, term: term + 1, token: token + 2,
                slot: twin.isReader ? 1 : slot)
            return damaged + [damaged.next(call, .acquired(again), index: nil)]
        }
        return nil
    }

    /// Takes the end from an answered pause, and leaves its resume out.
    private func grantedInPause(_ operations: [ClientOperation]) -> [ClientOperation]? {
        guard var pause = operations.first(where: { $0.isPause && $0.outcome == .done }),
            operations.contains(where: {
                if case .acquired(.holding) = $0.outcome { true } else { false }
            })
        else { return nil }
        pause.call = .pause(latch: pause.call.latch, milliseconds: nil)
        return operations.filter { $0.lease != nil } + [pause]
    }

    // MARK: Tools

    /// Changes the last view that fulfils `isFit`.
    private func change(
        _ operations: [ClientOperation], where isFit: (LatchView) -> Bool,
        _ change: (inout LatchView) -> Void
    ) -> [ClientOperation]? {
        let position = operations.lastIndex { $0.view.map(isFit) ?? false }
        guard let position, var view = operations[position].view else { return nil }
        change(&view)
        return replaced(operations, at: position, by: view)
    }

    private func replaced(
        _ operations: [ClientOperation], at position: Int, by view: LatchView
    ) -> [ClientOperation] {
        var damaged = operations
        damaged[position].outcome = .state(view)
        return damaged
    }
}

extension ClientOperation {
    fileprivate var view: LatchView? {
        if case .state(let view) = outcome { view } else { nil }
    }

    /// The lease that the call names, or that it was granted.
    fileprivate var lease: UInt64? {
        if case .opened(let id) = outcome { id } else { call.lease }
    }

    fileprivate func renews(_ lease: UInt64) -> Bool {
        if case .renewed = outcome { call.lease == lease } else { false }
    }

    fileprivate var isRead: Bool {
        if case .read = call { true } else { false }
    }

    fileprivate var isSharing: Bool {
        if case .acquire(_, _, _, _, _, _, let sharing) = call {
            sharing != Sharing()
        } else {
            false
        }
    }

    fileprivate var isPause: Bool {
        if case .pause = call { true } else { false }
    }

    fileprivate var isDelete: Bool {
        if case .deleteLatch = call { true } else { false }
    }

    fileprivate var isSessionRead: Bool { isRead && call.session != nil }

    fileprivate var isAnsweredJoin: Bool {
        if case .join = call { view != nil } else { false }
    }

    fileprivate func joins(_ name: String) -> Bool {
        if case .join(_, _, _, name) = call { view != nil } else { false }
    }
}

extension [ClientOperation] {
    /// Returns an operation that comes after all others.
    fileprivate func next(_ call: Call, _ outcome: Outcome, index: UInt64?) -> ClientOperation {
        let end = map { Swift.max($0.invoked, $0.returned ?? 0) }.max() ?? 0
        return ClientOperation(
            id: (map(\.id).max() ?? 0) + 1, client: 0, node: 1, invoked: end + 1_000,
            returned: end + 2_000, call: call, outcome: outcome, index: index)
    }
}
