import LatchMachine
import LatchNode
import RaftCore
import Sockets

// The connection between clients and nodes, and the checks of the answers.

extension Simulation {
    /// Delivers a request to a process and its answer to the client, unless one of them is lost.
    func submit(
        to process: SimulatedProcess, _ request: SimulatedClient.Request, as caller: Caller,
        canAskElsewhere: Bool = true,
        answer: @escaping (NodeResult) -> Void = { _ in }
    ) {
        time.after(generator.draw(from: 0...5)) { [self] in
            guard process.isAlive, let node = process.node, let edge = process.edge else { return }
            guard let request = process.level == 1 ? request.atLevelOne : request else {
                return answer(.failed(.notUnderstood))
            }
            let call = GivenCall(
                .request(request), to: process, by: caller, canAskElsewhere: canAskElsewhere,
                in: self)
            let judge = noteGiven(request, as: call)
            let sink = AnswerSink(
                call, loop: edge, showing: request.shownLatch, onTwice: { [self] in failTwice() }
            ) { [self] result in
                judge(result)
                guard !losesReply() else { return }
                time.after(generator.draw(from: 0...5)) { answer(result) }
            }
            noteAsked(process)
            node.submit(request.forNode(sink, of: process, in: self), from: caller)
            expectAnswer(to: request, on: sink, from: process)
            expectGivingUp(on: sink)
        }
    }

    /// C17: a node without a leader gives a renewal up in time for another node.
    private func expectGivingUp(on sink: AnswerSink) {
        let call: GivenCall = sink.call
        guard let patience = call.patience(at: call.applied), call.process.stops == 0,
            !options.hasSmallTurns
        else { return }
        // The node collects keep-alives first, and looks at them every 20 ms.
        let delay: UInt64 = collectingMilliseconds(of: call) + 110
        after((patience + delay) * 106 / 100, ifUndisturbed: call.process) {
            call.expect(
                sink.isCompleted || call.record.knewLeaderAt >= call.givenAt
                    || call.record.applied > call.applied, "C17 answered once",
                "has no leader, and keeps a renewal")
        }
    }

    /// The longest time for which a node lets a keep-alive wait for others: a thirtieth of the TTL.
    private func collectingMilliseconds(of call: GivenCall) -> UInt64 {
        guard case .request(.renew(let renewal)) = call.purpose else { return 0 }
        // The node may apply the opening of an unknown session before it takes the call.
        let ttl: UInt64 = call.log[call.applied].sessions[renewal.session]?.timeout ?? .max
        let bounds: ClosedRange<UInt64> = options.renewalDelayMilliseconds
        return min(max(ttl / 30, bounds.lowerBound), bounds.upperBound)
    }

    /// Renews many unknown sessions at once. The node then collects keep-alives for a while.
    func scheduleCrowd() {
        guard generator.happens(permille: 200) else { return }
        time.after(generator.draw(upTo: options.faultMilliseconds)) { [self] in
            mark(.crowdedRenewals)
            let process = server()
            for incarnation: UInt64 in 2..<20 {
                let renewal = Renewal(
                    primitive: SimulatedClient.names[0], session: incarnation << 48 | 1,
                    acknowledgedRequestID: 0, streams: [])
                submit(to: process, .renew(renewal), as: operatorCaller)
            }
        }
    }

    /// C17: a running node must answer each call by the call's deadline. Each portion moves the
    /// deadline of a call whose work is unfinished.
    private func expectAnswer(
        to request: SimulatedClient.Request, on sink: AnswerSink, from process: SimulatedProcess
    ) {
        guard process.isRunning else { return }
        // A keep-alive's timeout begins when the node has collected others for the same entry.
        let timeout = options.requestTimeoutMilliseconds + collectingMilliseconds(of: sink.call)
        // The node's clock may be 5 % slow.
        var bound = timeout * 106 / 100 + 200
        // A large request may wait for its turn first.
        bound *= sink.call.isPaced ? 2 : request.rounds
        if options.hasSmallTurns { bound += 4 * UInt64(process.record.unanswered.count) }
        let before = process.record.applied
        after(bound, ifUndisturbed: process) { [self] in
            guard !sink.isCompleted else { return }
            let applied = process.record.applied
            // The default timeout grows to four commits.
            if options.trial != nil, sink.call.waited < 4 * process.record.slowestCommit + 200 {
                mark(.waitedForSlowCommits)
                return expectAnswer(to: request, on: sink, from: process)
            }
            if case .command(let command, _, _) = request,
                let sweep = truth.sweeps.last(where: { $0 <= applied }), sweep > before,
                [sweep - 1, applied].contains(where: {
                    truth.models[$0].isUnfinished(command.plain)
                })
            {
                return expectAnswer(to: request, on: sink, from: process)
            }
            let text = "\(process.id) has not answered for \(bound) ms: \(request)"
            fail(Violation("C17 answered once", text))
        }
    }

    /// Runs a check later, unless the process crashes or is paused before.
    func after(
        _ milliseconds: UInt64, ifUndisturbed process: SimulatedProcess,
        _ check: @escaping () -> Void
    ) {
        let (life, stops) = (process.life, process.stops)
        time.after(milliseconds) {
            if process.life == life, process.stops == stops, process.isRunning { check() }
        }
    }

    /// The time within which a message of a node's turn reaches the client's connection.
    static let deliveryDelay: UInt64 = 12

    /// Passes each new index that the process has applied to `body`, every few milliseconds.
    func follow(
        _ process: SimulatedProcess, after last: UInt64 = 0, while goesOn: @escaping () -> Bool,
        _ body: @escaping (UInt64) -> Void
    ) {
        let life = process.life
        time.after(15) { [self] in
            guard goesOn(), process.life == life, let node = process.node else { return }
            let applied = process.isRunning ? node.machine.lastApplied : last
            if applied > last { body(applied) }
            follow(process, after: applied, while: goesOn, body)
        }
    }

    /// The time for which a session or lease certainly lives. The leader's clock may run 5 % fast.
    func certainLife(ofTimeout milliseconds: UInt64) -> UInt64 {
        milliseconds * (options.areClocksDrifting ? 950 : 1_000) / 1_000
    }

    func losesReply() -> Bool {
        guard !areFaultsOver, generator.happens(permille: options.clients.lostReplyPermille)
        else { return false }
        mark(.lostReply)
        return true
    }

    func failTwice() {
        fail(Violation("C17 answered once", "a call was answered twice"))
    }

    func note(_ failure: NodeFailure) {
        switch failure {
        case .noLeader: mark(.failedWithoutLeader)
        case .leftOut: mark(.failedLeftOut)
        case .standsBack: fail(Violation("calls", "a node stands back without a rival"))
        case .overloaded, .stuckDisk, .leaseLimit: mark(.failedOverloaded)
        case .outcomeUnknown: mark(.outcomeUnknown)
        case .gap: mark(.failedGap)
        case .shuttingDown: mark(.failedStopping)
        case .denied: mark(.denied)
        case .notUnderstood where hasUpgrades: mark(.refusedNewCommand)
        case .notUnderstood: fail(Violation("calls", "a node does not understand a command"))
        }
    }

    func noteRead(_ result: NodeResult, _ operation: Int) {
        switch result {
        case .latch(let state, let index):
            history.end(operation, .state(state), index: index, at: now)
        case .unknownSession:
            history.end(operation, .unknownSession, index: nil, at: now)
        case .view(let view, let index):
            history.end(operation, .state(view?.state), index: index, at: now)
        case .answer, .renewed, .history, .latches, .jobs, .primitives, .access, .failed, .lease:
            break
        }
    }

    // MARK: Marks

    /// Sets the marks for an entry that was applied for the first time.
    func note(_ record: LogRecord, _ outcomes: [Outcome]) {
        switch record.command {
        case .leaderElected: mark(.graceEntry)
        case .renew(let renewals) where renewals.count > 1:
            let isFull = renewals.count == options.thresholds.renewalsPerEntry
            mark(isFull ? .fullRenewalEntry : .renewedTogether)
        case .closeGap: mark(.closedGap)
        case .expire(let expiries) where expiries.count > 1: mark(.expiredMany)
        case NextRelease.command: mark(.newCommand)
        case .delete: mark(.deletedPrimitive)
        case .sequenced(_, _, _, .leave): mark(.left)
        case .sequenced, .handOverByOperator, .evict: noteMove(record.command, outcomes.last)
        case .changeRules: if case .answer(.done)? = outcomes.last { mark(.changedRules) }
        case .renew, .expire, .openSession, .closeSession, .restore, .brief, .grantLease,
            .acquire, .release, .withdraw, .keyed, .sweep, .drain, .job:
            break
        }
        if truth.ledgers.isFull { mark(.ledgerFull) }
        for outcome in outcomes { note(outcome, of: record.command) }
    }

    private func noteMove(_ command: Command, _ outcome: Outcome?) {
        guard case .answer(let answer) = outcome, answer.appliedAt != nil else { return }
        switch command {
        case .handOverByOperator: mark(.handedOverByOperator)
        case .sequenced(_, _, _, .handOver): mark(.handedOver)
        case .sequenced(_, _, _, .publish): mark(.published)
        case .evict: mark(.evicted)
        case .leaderElected, .restore, .openSession, .renew, .closeSession, .delete, .sequenced,
            .closeGap, .expire, .changeRules, .brief, .grantLease, .acquire, .release,
            .withdraw, .keyed, .sweep, .drain, .job:
            break
        }
    }

    private func note(_ outcome: Outcome, of command: Command) {
        switch outcome {
        case .answer(let answer):
            note(answer)
        case .earlyAnswer(_, _, let answer):
            mark(.earlyAnswer)
            note(answer)
        case .frame(_, let frame):
            if case .changed(let state) = frame.content, state.holder != nil {
                mark(.grantedToWaiter)
            }
            if case .close = frame.content, case .closeSession = command {
                mark(.closedWithSession)
            }
        case .sessionEnded:
            if case .expire = command { mark(.expiredSession) }
            if case .closeSession = command { mark(.closedHolder) }
        case .streamTaken, .changed, .departed, .acquisitionBegan, .slotChanged, .groupChanged,
            .keysChanged,
            .leaseChanged:
            break
        }
    }

    private func note(_ answer: Answer) {
        switch answer {
        case .early: mark(.earlyCommand)
        case .refused(.gap): mark(.voidedRequest)
        case .refused(.alreadyAcknowledged): mark(.alreadyAcknowledged)
        case .refused(.limit(let text)):
            if text.hasPrefix("participants") { mark(.participantLimit) }
            if text.hasPrefix("grants") { mark(.grantLimit) }
            if text.hasPrefix("latches") { mark(.latchLimit) }
        case .refused(.tooManyEarly): mark(.earlyLimit)
        case .keyed(.refused(.foreignKey), _): mark(.foreignKey)
        case .refused(.tokenMoved): mark(.tokenMoved)
        case .refused(.noSuchParticipant), .refused(.noSuchPrimitive): mark(.handOverRefused)
        case .latched(let state, _):
            if Set(state.participants).count < state.participants.count { mark(.joinedTwice) }
        case .done, .sessionOpened, .renewed, .closed, .deleted, .streamOpened,
            .refused(.unknownSession), .refused(.requestMismatch), .refused(.invalid),
            .refused(.rulesMoved), .refused(.slotsMismatch), .refused(.onlyForKeys), .applied,
            .refused(.beingDeleted), .refused(.wrongMode), .refused(.paused),
            .leaseGranted, .placed, .keyed:
            break
        }
    }
}
