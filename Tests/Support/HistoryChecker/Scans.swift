// Layer 3: checks of single promises. Each one reads the history once and gives a clear report.
extension HistoryChecker {
    static func scan(
        _ history: [ClientOperation], _ partitions: [Partition], _ leases: Leases, _ budget: Budget
    ) -> Report? {
        let ordinary =
            leases.shared.isEmpty
            ? history : history.filter { !leases.shared.contains($0.call.latch) }
        return answersFitCalls(history)
            ?? sessionsEndOnce(history, partitions)
            ?? sessionsOpenOnce(history)
            ?? scanCommands(ordinary)
            ?? indexesFollowTime(history)
            ?? streamsHaveNoGaps(history)
            ?? streamsMissNothing(ordinary)
            ?? LeaseScans(leases).run()
            ?? SlotScans(facts: leases, tolerance: budget.expiryTolerance).run()
    }

    private static func scanCommands(_ history: [ClientOperation]) -> Report? {
        commandsApplyOnce(history)
            ?? commandsApplyInOrder(history)
            ?? holdersAreOldest(history)
            ?? tokensNameOneGrant(history)
            ?? tokensGrow(history)
    }

    private static func fail(
        _ claim: String, _ positions: [Int], _ history: [ClientOperation]
    ) -> Report {
        report(.scan, claim, positions, of: history)
    }

    /// Checks that each answer is of a kind that its call can get. The layers below ignore other
    /// answers, so they must fail here.
    private static func answersFitCalls(_ history: [ClientOperation]) -> Report? {
        for (position, operation) in history.enumerated() {
            guard let outcome = operation.outcome else { continue }
            let fits =
                switch (operation.call, outcome) {
                case (_, .refused), (.openSession, .opened), (.keepAlive, .alive),
                    (.closeSession, .closed), (.deleteLatch, .closed), (.join, .state),
                    (.join, .done), (.leave, .state), (.leave, .done),
                    (.handOver, .state), (.handOver, .done), (.handOver, .denied),
                    (.publish, .state), (.publish, .done), (.publish, .denied(.tokenMoved)),
                    (.evict, .state), (.evict, .done), (.evict, .denied),
                    (.drain, .state), (.drain, .done), (.drain, .denied), (.read, .state),
                    (.frame, .state), (.frame, .streamOpened), (.frame, .streamClosed):
                    true
                case (.grantLease, .opened), (.renewLease, .renewed), (.revokeLease, .closed),
                    (.acquire, .acquired), (.release, .done), (.handOverUnderLease, .state),
                    (.handOverUnderLease, .done), (.handOverUnderLease, .denied),
                    (.publishUnderLease, .state), (.publishUnderLease, .done),
                    (.publishUnderLease, .denied(.tokenMoved)), (.pause, .done), (.resume, .done):
                    true
                case (_, .unknownSession): (operation.call.session ?? operation.call.lease) != nil
                default: false  // default: open set (pairs)
                }
            if !fits { return fail("an answer fits its call", [position], history) }
        }
        return nil
    }

    // MARK: Sessions

    /// Checks that a session never returns after its end (I15) and never ends early (I16).
    private static func sessionsEndOnce(
        _ history: [ClientOperation], _ partitions: [Partition]
    ) -> Report? {
        for partition in partitions {
            let placed = partition.unplaced
            let deleteFrom = partition.deletes.map(\.invoked).min() ?? .max
            for (number, facts) in placed.sessions.enumerated()
            where facts.overBy < .max && !facts.isOfLease {
                if facts.aliveFrom > facts.overBy {
                    return fail(
                        "a session never comes back after its end: session \(facts.id) was told "
                            + "to be over by \(HistoryText.time(facts.overBy)) and answered a call "
                            + "sent at \(HistoryText.time(facts.aliveFrom))",
                        positions(of: facts.id, in: partition, history), history)
                }
                let ends = min(
                    partition.sessions[number].expiresFrom ?? 0, facts.unplacedCloseFrom,
                    deleteFrom)
                if facts.overBy < ends {
                    return fail(
                        "a session never expires early: session \(facts.id) was over by "
                            + "\(HistoryText.time(facts.overBy)); it could end from "
                            + "\(HistoryText.time(ends)) on",
                        positions(of: facts.id, in: partition, history), history)
                }
            }
        }
        return nil
    }

    private static func positions(
        of session: UInt64, in partition: Partition, _ history: [ClientOperation]
    ) -> [Int] {
        history.indices.filter {
            if case .opened(session) = history[$0].outcome { return true }
            return history[$0].call.latch == partition.latch
                && history[$0].call.session == session
        }
    }

    /// Checks that each session id is new and is the log index of its Create.
    private static func sessionsOpenOnce(_ history: [ClientOperation]) -> Report? {
        var opened: [UInt64: Int] = [:]
        for (position, operation) in history.enumerated() {
            guard case .opened(let session) = operation.outcome else { continue }
            if let first = opened.updateValue(position, forKey: session) {
                return fail(
                    "a session's id is never used again: \(session)", [first, position], history)
            }
            if let index = operation.index, index > 0, index != session & 0xFFFF_FFFF_FFFF {
                return fail(
                    "a session's id is the log index of its Create", [position], history)
            }
        }
        return nil
    }

    private struct CommandKey: Hashable {
        let session: UInt64
        let request: UInt64

        /// Returns nil if the call is no sequenced command.
        init?(_ call: Call) {
            guard let session = call.session, let request = call.requestID, request > 0 else {
                return nil
            }
            self.session = session
            self.request = request
        }
    }

    private static func isAnswer(_ outcome: Outcome?) -> Bool {
        switch outcome {
        case .state, .done, .denied: true
        case nil, .opened, .alive, .closed, .unknownSession, .refused, .streamOpened,
            .streamClosed, .acquired, .renewed:
            false
        }
    }

    /// Checks that a command is applied once: all its answers are the same (AQ1).
    private static func commandsApplyOnce(_ history: [ClientOperation]) -> Report? {
        var answered: [CommandKey: Int] = [:]
        for (position, operation) in history.enumerated() {
            guard let key = CommandKey(operation.call), isAnswer(operation.outcome) else {
                continue
            }
            guard let first = answered[key] else {
                answered[key] = position
                continue
            }
            if history[first].outcome != operation.outcome
                || history[first].index != operation.index
            {
                return fail(
                    "a repeated command gets its first answer: session \(key.session), request "
                        + "\(key.request)", [first, position], history)
            }
        }
        return nil
    }

    /// Checks that a session's commands are applied in the order of their request ids (AQ3).
    private static func commandsApplyInOrder(_ history: [ClientOperation]) -> Report? {
        var answered: [UInt64: [(request: UInt64, position: Int)]] = [:]
        for (position, operation) in history.enumerated() {
            guard let key = CommandKey(operation.call), isAnswer(operation.outcome),
                operation.index ?? 0 > 0
            else { continue }
            answered[key.session, default: []].append((key.request, position))
        }
        for (session, commands) in answered {
            let sorted = commands.sorted { $0.request < $1.request }
            for (first, second) in zip(sorted, sorted.dropFirst())
            where history[first.position].index ?? 0 > history[second.position].index ?? 0 {
                return fail(
                    "a session's commands are applied in the order of their request ids: session "
                        + "\(session), requests \(first.request) and \(second.request)",
                    [first.position, second.position], history)
            }
        }
        return nil
    }

    // MARK: Latches

    private static func views(
        _ history: [ClientOperation]
    ) -> [(position: Int, latch: String, view: LatchView)] {
        history.enumerated().compactMap { position, operation in
            operation.shownHead.map { (position, operation.call.latch, $0) }
        }
    }

    /// Checks that the holder is the oldest participant and has a term and a token.
    private static func holdersAreOldest(_ history: [ClientOperation]) -> Report? {
        for (position, _, view) in views(history) {
            if view.holder != view.participants.first {
                return fail("the holder is the oldest participant", [position], history)
            }
            if view.holder != nil, view.term == 0 || view.token == 0 {
                return fail("a grant has a term and a token", [position], history)
            }
        }
        return nil
    }

    private struct GrantKey: Hashable {
        let latch: String
        let number: UInt64
    }

    /// Checks that each token has only one holder, so that there are never two at once (I13).
    /// Without deletes, the same holds for terms.
    private static func tokensNameOneGrant(_ history: [ClientOperation]) -> Report? {
        var deleted: Set<String> = []
        for operation in history {
            if case .deleteLatch(let latch) = operation.call { deleted.insert(latch) }
        }
        var byToken: [GrantKey: Int] = [:]
        var byTerm: [GrantKey: Int] = [:]
        for (position, latch, view) in views(history) {
            guard let holder = view.holder else { continue }
            if let token = view.token {
                let first = byToken[GrantKey(latch: latch, number: token)] ?? position
                byToken[GrantKey(latch: latch, number: token)] = first
                if let other = history[first].shownHead,
                    other.holder != holder || other.term != view.term
                {
                    return fail(
                        "a token is granted once: token \(token) of latch "
                            + HistoryText.quote(latch), [first, position], history)
                }
            }
            guard !deleted.contains(latch) else { continue }
            let first = byTerm[GrantKey(latch: latch, number: view.term)] ?? position
            byTerm[GrantKey(latch: latch, number: view.term)] = first
            if let other = history[first].shownHead, other.holder != holder {
                return fail(
                    "at most one participant holds a latch in one term: term \(view.term) of "
                        + "latch \(HistoryText.quote(latch))", [first, position], history)
            }
        }
        return nil
    }

    /// Checks that tokens never go back in the clients' time (I14).
    private static func tokensGrow(_ history: [ClientOperation]) -> Report? {
        let isRepeated = repeatedCommands(history)
        var latches: [String: [Int]] = [:]
        for (position, latch, view) in views(history) where view.token ?? 0 > 0 {
            // A frame may arrive much later than its change.
            if case .frame = history[position].call { continue }
            if isRepeated(position) { continue }
            latches[latch, default: []].append(position)
        }
        func token(_ position: Int) -> UInt64 { history[position].shownHead?.token ?? 0 }
        for positions in latches.values {
            if let (first, second) = regression(
                positions, history, value: token, isCommand: { _ in false })
            {
                return fail(
                    "tokens only grow: \(token(second)) was answered to a call sent after "
                        + "\(token(first)) was known", [first, second], history)
            }
        }
        return nil
    }

    // MARK: Time

    /// Checks that an answer includes everything that was answered before its call was sent (I18).
    private static func indexesFollowTime(_ history: [ClientOperation]) -> Report? {
        let isRepeated = repeatedCommands(history)
        var positions: [Int] = []
        for (position, operation) in history.enumerated() {
            if case .frame = operation.call { continue }
            if operation.index ?? 0 > 0, !isRepeated(position) { positions.append(position) }
        }
        func isCommand(_ position: Int) -> Bool {
            switch history[position].call {
            case .openSession, .join, .leave, .handOver, .publish, .evict, .grantLease,
                .handOverUnderLease, .publishUnderLease, .drain, .pause, .resume:
                true
            case .keepAlive, .closeSession, .deleteLatch, .read, .frame, .renewLease, .revokeLease,
                .acquire, .release, .keyed:
                false
            }
        }
        guard
            let (first, second) = regression(
                positions, history, value: { history[$0].index ?? 0 }, isCommand: isCommand)
        else { return nil }
        return fail(
            "what was answered before a call was sent is in the call's answer: index "
                + "\(history[second].index ?? 0) was answered to a call sent after index "
                + "\(history[first].index ?? 0) was known", [first, second], history)
    }

    /// Returns a test for repeated commands. They get the answer of their first attempt, which says
    /// nothing about the current state.
    private static func repeatedCommands(_ history: [ClientOperation]) -> (Int) -> Bool {
        var firstAttempts: [CommandKey: UInt64] = [:]
        for operation in history {
            guard let key = CommandKey(operation.call) else { continue }
            firstAttempts[key] = min(firstAttempts[key] ?? .max, operation.invoked)
        }
        return { position in
            guard let key = CommandKey(history[position].call) else { return false }
            return firstAttempts[key] ?? .max < history[position].invoked
        }
    }

    /// Finds two operations of which the first was answered before the second was sent, but the
    /// second has a smaller value. For a command, an equal value is wrong too.
    static func regression(
        _ positions: [Int], _ history: [ClientOperation], value: (Int) -> UInt64,
        isCommand: (Int) -> Bool
    ) -> (Int, Int)? {
        let sent = positions.sorted { history[$0].invoked < history[$1].invoked }
        let answered = positions.sorted {
            history[$0].returned ?? .max < history[$1].returned ?? .max
        }
        var next = 0
        var highest: Int?
        for position in sent {
            while next < answered.count,
                history[answered[next]].returned ?? .max < history[position].invoked
            {
                if highest.map({ value($0) < value(answered[next]) }) ?? true {
                    highest = answered[next]
                }
                next += 1
            }
            guard let highest else { continue }
            let (known, told) = (value(highest), value(position))
            if told < known || (told == known && isCommand(position)) { return (highest, position) }
        }
        return nil
    }
}

extension ClientOperation {
    /// The latch in the answer. An Acquire that holds shows only the head of the queue.
    var shownHead: LatchView? {
        if case .state(let view) = outcome { return view }
        guard case .acquire(_, _, _, let name, _, _, _) = call,
            case .acquired(.holding(_, let term, let token, _)) = outcome
        else { return nil }
        return LatchView(term: term, token: token, holder: name, participants: [name])
    }
}
