import LatchMachine
import LatchNode
import RaftCore

// I44: a node fails a call, or ends a stream, only if it had the cause for it while the call was
// there. It is not enough that the seed makes the reason possible.
extension GivenCall {
    func judge(_ failure: NodeFailure) {
        expect(isEntitled(to: failure), "I44 refusals", "says \(failure) without a reason")
        noteAnswer()
        end()
    }

    private func had(_ cause: KeyPath<NodeRecord.Causes, UInt64>) -> Bool {
        record.causes[keyPath: cause] >= givenAt
    }

    /// Returns `condition`, and sets the mark if it holds.
    private func reaches(_ mark: Mark, if condition: Bool) -> Bool {
        if condition { simulation.mark(mark) }
        return condition
    }

    private var isOverdue: Bool { waited >= options.requestTimeoutMilliseconds }

    var renewsElsewhere: Bool {
        if case .request(.renew) = purpose { canAskElsewhere } else { false }
    }

    /// The wait after which a node at `index` gives this renewal up, if it is out of touch with the
    /// leader. Nil for all other calls.
    func patience(at index: UInt64) -> UInt64? {
        guard renewsElsewhere, case .request(.renew(let renewal)) = purpose else { return nil }
        return min(max((log[index].sessions[renewal.session]?.timeout ?? .max) / 5, 50), 1_000)
    }

    /// The other calls that waited for their answers at some time beside this one.
    private var others: [NodeRecord.Visit] {
        before.unanswered.map { record.visits[$0] } + record.visits[(number + 1)...]
    }

    /// Whether the call may count as a large request of etcd's API.
    var isPaced: Bool {
        guard options.thresholds.smallKeyEffort < Thresholds().smallKeyEffort else { return false }
        return record.visits[number].isKeyed
    }

    private func isEntitled(to failure: NodeFailure) -> Bool {
        if let wasServedInStop { return mayEndStream(as: failure, wasServedInStop) }
        switch failure {
        case .shuttingDown: return record.isShutDown || process.isRetiring && mayBeNew
        case .noLeader:
            // A read may lose any of its frames. A command leaves as soon as there is a way.
            return isOverdue
                && (purpose.command == nil || had(\.leaderless) || process.stops > 0
                    || needsQuorumForDenial && caller.map(isDenied) == true
                    || reaches(.waitedForWindow, if: mayWaitForWindow))
        case .outcomeUnknown:
            // ``GivenWish`` judges those of the members.
            if case .members = purpose { return true }
            if had(\.leaderless), window.contains(where: { waited >= patience(at: $0) ?? .max }) {
                simulation.mark(.gaveUpRenewal)
                return true
            }
            return purpose.command != nil && had(\.handed) && !hasSeenOutcome
                && (isOverdue || record.installs > before.installs
                    || record.isShutDown && (record.wasCutShort || isPaced))
        case .leftOut: return canAskElsewhere && had(\.leftOut)
        case .stuckDisk: return reaches(.refusedForDisk, if: canAskElsewhere && had(\.stuckDisk))
        case .denied(let denial): return mayDeny(denial)
        case .notUnderstood:
            if case .request(.read(.jobs)) = purpose {
                return simulation.members.configuration(at: applied).level < 4
            }
            guard var command = purpose.command else { return false }
            // A node leaves out the brief form at level 1, but never a slot.
            if case .brief = command { command = command.plain }
            if case .acquire = command { command = command.plain }
            if case .release = command { command = command.plain }
            var level = command == NextRelease.command ? NextRelease.level : command.documentedLevel
            if case .request(.command(_, 1..., _)) = purpose { level = 2 }
            return simulation.members.configuration(at: applied).level < level
        // No second cluster runs here.
        case .standsBack: return false
        case .gap: return isGapOpen
        case .leaseLimit:
            return canAskElsewhere && purpose.command?.opensLease == true
                && window.contains { log[$0].renewalsPerSecond >= options.maximumRenewalsPerSecond }
        case .overloaded:
            return isNodeFull || purpose.command != nil && had(\.fullLog)
                || room != .participant && isRoomFull || isTooLarge
                || reaches(.refusedForQueue, if: hasLongQueue)
                || reaches(.refusedForBytes, if: mayLackBytes)
        }
    }

    /// A stream that has begun lasts until the node ends, or its caller loses the right to watch.
    /// Only the reports of a participant may be refused together with its answer.
    private func mayEndStream(as failure: NodeFailure, _ wasServedInStop: Bool) -> Bool {
        let isRefusable = room == .participant && record.visits[number].answeredAt == process.clock
        if case .overloaded = failure { return isRefusable && isRoomFull }
        if case .denied(let denial) = failure { return denial.right == .observe && mayDeny(denial) }
        return failure == .shuttingDown && (record.isShutDown || isRefusable && wasServedInStop)
    }

    private func mayDeny(_ denial: Denial) -> Bool {
        mayJudge && caller.map { verdicts(on: $0).contains(denial) } == true
            && (!needsQuorumForDenial || isPaced || record.applied >= committed)
    }

    private func isDenied(_ caller: String) -> Bool { verdicts(on: caller).contains { $0 != nil } }

    /// Whether the node makes a linearizable read before it denies the call, as etcd does.
    private var needsQuorumForDenial: Bool {
        if case .request(.command(.keyed, _, _)) = purpose { return true }
        return if case .request(.read(.keyed)) = purpose { true } else { false }
    }

    /// Whether the call may have come to its beginning after the order to stop. A node finishes the
    /// calls that it has taken.
    private var mayBeNew: Bool {
        if case .request(.renewKeys) = purpose { return true }
        return record.turnsBeforeStop <= before.turns || options.hasSmallTurns || caller != nil
            || room == .watch || room == .keyWatch
    }

    /// Whether the node has applied the call's entry in time.
    private var hasSeenOutcome: Bool {
        guard let command = purpose.command, !record.visits[number].isRenewal,
            record.installs == before.installs
        else { return false }
        let last = record.applied(before: givenAt + options.requestTimeoutMilliseconds)
        return simulation.truth.answers(command, of: process.id, after: applied, upTo: last)
    }

    /// Whether this is a Get that has waited its whole time for an earlier request id.
    private var isGapOpen: Bool {
        guard case .request(.read(.get(_, let id, let requestID))) = purpose else { return false }
        let patience = options.requestTimeoutMilliseconds
        let known = max(committed, record.applied(before: givenAt + patience))
        return isOverdue && log[known].sessions[id].map { $0.decided < requestID } == true
    }

    // MARK: Limits

    /// Whether the inbox, or the table for this kind of call, can have been full. Keep-alives have
    /// their own room in the inbox, and as much again among the commands.
    private var isNodeFull: Bool {
        let (others, limit) = (others, process.maximumPendingCalls)
        let commands = others.count(where: \.isCommand)
        if purpose.command != nil, limit < 100, had(\.ownCommands) { return true }
        if case .request(.renew) = purpose {
            return others.count(where: \.isRenewal) >= limit || commands >= 2 * limit
        }
        // A keep-alive of etcd's API has no subject, and may come again as a command.
        let requests = others.count { !$0.isRenewal || $0.subject == nil }
        return requests + record.cancels.count - before.cancels >= limit
            || purpose.command != nil && commands >= limit
    }

    /// Whether other requests can have used up the bytes. A stream needs none, and a participant
    /// only if it is a group.
    private var mayLackBytes: Bool {
        var needsBytes = room == .call
        if case .acquire(let request)? = purpose.command, !request.also.isEmpty {
            needsBytes = true
        }
        return options.hasSmallRoom && needsBytes && (!others.isEmpty || had(\.ownCommands))
    }

    private var isRoomFull: Bool {
        let others = record.begun[room.rawValue] - 1 - before.ended
        switch room {
        case .call: return false
        case .stream: return others >= options.maximumSubscribers
        case .participant, .watch: return others >= options.maximumContenders
        case .keyWatch: return reaches(.refusedKeyWatch, if: others >= options.maximumKeyWatches)
        case .observer: return others >= SwarmOptions.maximumObservers
        }
    }

    /// Whether the call asks for more than the node does at once.
    private var isTooLarge: Bool {
        // A list may wait for others until its time is over.
        if case .request(.read(.list)) = purpose { return isOverdue }
        if case .request(.read(.jobs)) = purpose { return isOverdue }
        if case .request(.read(.primitives)) = purpose, isOverdue { return true }
        if case .request(.read(.primitives(let namespace))) = purpose {
            let counts = window.map { log[$0].names(in: namespace, for: caller).count }
            return reaches(.refusedNames, if: counts.max() ?? 0 > options.thresholds.namesOfRead)
        }
        if case .request(.keyProgress) = purpose {
            let room = Room.keyWatch.rawValue
            let hasWatches =
                record.begun[room] > record.ended[room] || process.stops > 0
                || record.causes.endedWatch + 1_000 >= givenAt
            return reaches(.refusedProgress, if: options.hasSlowWatches && hasWatches)
        }
        // A read may use up its time before it comes to the queue.
        let isBehind = others.contains(where: \.isKeyed) || purpose.command == nil && isOverdue
        let isFull = isOverdue || options.maximumWaitingKeyEffort < 100
        return reaches(.refusedLargeRequest, if: isPaced && isBehind && isFull)
    }

    /// Whether enough other commands were there to hold this one back. Keep-alives pass them.
    private var mayWaitForWindow: Bool {
        if case .request(.renew) = purpose { return false }
        let window = options.leastWindow
        return others.count(where: \.isCommand) >= window || window < 100 && had(\.ownCommands)
    }

    /// Whether the call is new work, and another command has waited too long. An acquisition that
    /// has its place is not new, and neither is a join that is decided.
    private var hasLongQueue: Bool {
        guard canAskElsewhere, let command = purpose.command?.plain else { return false }
        switch command {
        case .acquire(let request):
            guard window.contains(where: { log[$0].stay(request.key) == nil }) || room == .call
            else { return false }
        case .sequenced(_, let id, let requestID, .join):
            let isNew: Bool = window.contains { log[$0].sessions[id]?.decided ?? 0 < requestID }
            guard requestID == 0 || isNew else { return false }
        case .grantLease, .keyed(.grant), .openSession: break
        // default: open set (all other commands free something, or serve a holder)
        default: return false
        }
        let commands = others.filter(\.isCommand)
        let isLong = commands.contains {
            process.clock - $0.givenAt > options.longestQueueMilliseconds
        }
        let most = options.leastWindow
        return isLong && commands.count > most / 2 || most < 100 && had(\.ownCommands)
    }

    // MARK: Streams of events

    /// Checks why an Events stream ends without a CLOSE frame.
    func judge(_ reason: AbandonReason, on sink: AnswerSink) {
        guard let key = sink.stream else {
            return expect(false, "I44 refusals", "ends a stream that it has not opened")
        }
        var isTrue = record.isShutDown
        switch reason {
        case .shuttingDown: break
        case .takenOver:
            // A late copy of this node's own command takes nothing over, since nobody waits for it.
            let isAwaited = others.contains {
                $0.subject == key && $0.answeredAt ?? .max >= process.clock
            }
            let isTakenElsewhere = log.takeovers[key]?.contains {
                $0.index > sink.openedAt && $0.index <= record.applied
                    && $0.origin != process.id.number
            }
            isTrue = isTakenElsewhere == true || isAwaited && log.openings[key]?.count ?? 0 > 1
        case .lagged(let last, let index):
            isTrue =
                last == sink.lastResponseID ?? last && index >= sink.openedAt
                && index <= record.applied && log[index].frames(of: key, after: last) == nil
        }
        expect(isTrue, "I44 refusals", "ends \(key) as \(reason) without a reason")
    }
}
