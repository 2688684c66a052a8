import HistoryChecker
import LatchMachine
import LatchNode
import RaftCore

// The calls of a lease's client. Each attempt goes to any node, and is an operation of the history.

extension LeaseClient {
    private typealias Kind = History.Operation.Kind

    /// Sends one attempt. `answer` gets its result, unless the node fails it or the reply is lost.
    private func send(
        _ request: SimulatedClient.Request, operations numbers: [Int] = [],
        answer: @escaping (NodeResult) -> Void = { _ in }
    ) {
        if case .command(let command, _, _) = request {
            operations += numbers.map { ($0, command.plain) }
        }
        let process = simulation.server()
        simulation.trace.note("client \(number) → \(process.id): \(request)")
        simulation.submit(to: process, request, as: caller) { [self] result in
            simulation.trace.note("client \(number) < \(process.id): \(result)")
            guard case .failed(let failure) = result else { return answer(result) }
            // A cluster has no leases at level 1, and no modes at level 2.
            failure == .notUnderstood
                ? simulation.mark(.leaseAtLevelOne) : simulation.note(failure)
            for number in numbers where failure.isDefinite { simulation.history.drop(number) }
        }
    }

    /// Drops the calls without an answer whose commands never took effect. The checker then has
    /// fewer explanations to try, and fewer excuses.
    ///
    /// The checker cannot explain an OUT after a refusal whose answer was lost. So all calls of an
    /// acquisition that a limit has refused are dropped too.
    func dropLostCalls() {
        let accepted = simulation.truth.acceptedCommands
        for (number, command) in operations {
            var isVoid =
                simulation.history.operations[number].result == nil && !accepted.contains(command)
            if case .acquire(let request) = command {
                isVoid = isVoid || simulation.truth.leases.refused.contains(request.key)
            }
            if isVoid { simulation.history.drop(number) }
        }
    }

    private func begin(_ call: Call, at time: UInt64? = nil) -> Int {
        simulation.history.begin(number, .ofLease(call), at: time ?? simulation.now)
    }

    private func end(_ operation: Int, _ outcome: CheckedOutcome, index: UInt64? = nil) {
        simulation.history.end(operation, .checked(outcome), index: index, at: simulation.now)
    }

    /// Sends a command whose answer goes into the history as it is.
    private func send(
        _ command: Command, slot: Int = 0, as kind: Kind,
        then: @escaping (Answer) -> Void = { _ in }
    ) {
        let operation = simulation.history.begin(number, kind, at: simulation.now)
        send(.command(command, slot: slot), operations: [operation]) { [self] result in
            guard case .answer(let answer, let index) = result else { return }
            simulation.history.end(operation, .answer(answer), index: index, at: simulation.now)
            then(answer)
        }
    }

    /// Passes a later message of a stream to the client, unless it is lost.
    private func deliver(_ body: @escaping () -> Void) {
        if !simulation.losesReply() { simulation.time.after(draw(0...5), body) }
    }

    // MARK: Leases

    func grant(timeout: UInt64) {
        let sentAt = simulation.now
        grantAt = nextRetry
        send(
            .grantLease(timeoutMilliseconds: timeout),
            as: .ofLease(.grantLease(ttlMilliseconds: timeout))
        ) { [self] answer in
            guard case .leaseGranted(let id) = answer, lease == nil else { return }
            lease = Lease(id: id, timeoutMilliseconds: timeout, renewAt: sentAt + timeout / 4)
            confirm(sentAt)
        }
    }

    func renew(_ lease: Lease) {
        let (sentAt, known) = (simulation.now, lease.knownLosses)
        self.lease?.renewAt = sentAt + lease.timeoutMilliseconds / 4
        let operation = begin(.renewLease(lease: lease.id, knownLosses: known))
        send(.renew(Renewal(lease: lease.id)), operations: [operation]) { [self] result in
            guard case .lease(let report) = result else { return }
            if let losses = report.losses {
                end(operation, .renewed(RenewalAnswer(losses, after: known)), index: report.index)
            } else {
                end(operation, .unknownSession)
            }
            take(report, of: lease.id, renewedAt: sentAt)
        }
    }

    /// Sends more renewals to one node than it has room for, and ignores the answers (I19).
    func flood(_ id: LeaseID) {
        let process = simulation.server()
        guard process.maximumPendingCalls < 100 else { return }
        for delay: UInt64 in 0..<30 {
            simulation.time.after(delay) { [self] in
                simulation.submit(to: process, .renew(Renewal(lease: id)), as: caller)
            }
        }
    }

    func watch(_ id: LeaseID) {
        let request = SimulatedClient.Request.watch(id) { [self] report in
            deliver { [self] in take(report, of: id, renewedAt: nil) }
        }
        send(request) { [self] result in
            if case .lease(let report) = result { take(report, of: id, renewedAt: nil) }
        }
    }

    func revoke(_ lease: Lease) {
        for wish in lease.wishes.values { doubt(wish.request.key) }
        forgetLease()
        let isCrash = simulation.options.clients.hasJobs && lease.id.isMultiple(of: 2)
        send(.revokeLease(lease.id, isCrash: isCrash), as: .ofLease(.revokeLease(lease: lease.id)))
    }

    // MARK: Acquisitions

    func acquire(_ request: Acquisition) {
        let (key, sentAt) = (request.key, simulation.now)
        self[key]?.retryAt = nextRetry
        let numbers = request.calls.map { begin($0) }
        var shown = 0
        let attempt = SimulatedClient.Request.acquire(request, reportsPosition: draw(0...1) == 0) {
            [self] place, index in
            shown += 1
            let isFirst = shown == 1
            deliver { [self] in
                simulation.trace.note("client \(number) < \(key): \(place) at \(index)")
                let responses = isFirst ? numbers : request.calls.map { begin($0, at: sentAt) }
                for (member, response) in responses.enumerated() {
                    if place.isOwnerOver {
                        end(response, .unknownSession)
                    } else {
                        let answer = AcquireAnswer(place.ofMember(member), isFirst: isFirst)
                        end(response, .acquired(answer), index: index)
                    }
                }
                take(place, of: key, sentAt: sentAt, isFirst: isFirst)
            }
        }
        send(attempt, operations: numbers) { [self] result in
            guard case .answer(.refused(let rejection), _) = result else { return }
            if rejection == .unknownSession {
                for number in numbers { end(number, .unknownSession) }
                if lease?.id == key.owner { forgetLease() }
            } else {
                let isMismatch = if case .slotsMismatch = rejection { true } else { false }
                let reason = isMismatch ? "slots-mismatch" : "limit"
                for number in numbers { end(number, .refused(reason: reason)) }
                finish(key)
            }
        }
    }

    /// Sends another participant under a used request id. That changes nothing.
    func misuseRequestID(of request: Acquisition) {
        let other = Acquisition(
            request.latch, lease: request.key.owner, requestID: request.key.requestID,
            participant: "other")
        send(.acquire(other))
    }

    func release(_ key: ParticipantKey) {
        self[key]?.retryAt = nextRetry
        let operation = begin(.release(lease: key.owner, requestID: key.requestID))
        let status = simulation.options.clients.slots > 0 ? UInt8(clamping: key.requestID) : nil
        let isAbandoned = simulation.options.clients.hasJobs && key.requestID.isMultiple(of: 3)
        let command = Command.release(key, exitStatus: status, isAbandoned: isAbandoned)
        send(.command(command), operations: [operation]) { [self] result in
            guard case .answer(.closed, let index) = result else { return }
            end(operation, .done, index: index)
            finish(key)
        }
    }

    func publish(_ value: String, as wish: Wish, token: UInt64) {
        let (name, id) = (wish.request.latch, wish.request.key.owner)
        send(
            Command.publish(name, id, requestID: 0, fencingToken: token, value: value).briefly,
            slot: wish.slot,
            as: .ofLease(
                .publishUnderLease(latch: "\(name)", lease: id, token: token, value: value)))
    }

    func handOver(as wish: Wish, token: UInt64, to target: String) {
        let (name, id) = (wish.request.latch, wish.request.key.owner)
        send(
            Command.handOver(name, id, requestID: 0, fencingToken: token, to: target).briefly,
            slot: wish.slot,
            as: .ofLease(
                .handOverUnderLease(latch: "\(name)", lease: id, token: token, to: target)))
    }

    /// Sends the command of an operator.
    func command(_ command: Command, slot: Int = 0) {
        send(command, slot: slot, as: .command(command))
    }

    /// Uses the lease of another client. It must not exist for this one, on whatever node.
    func tryLeaseOfAnother() {
        let others = simulation.leaseClients.filter { $0.caller != caller }
        guard let victim = others.compactMap(\.lease).first else { return }
        let requestID = victim.wishes.keys.min() ?? victim.nextRequestID
        let thief = Acquisition(
            SimulatedClient.names[0], lease: victim.id, requestID: victim.nextRequestID,
            participant: "thief")
        let requests: [SimulatedClient.Request] = [
            .command(.revokeLease(victim.id)), .renew(Renewal(lease: victim.id)), .acquire(thief),
            .command(.release(ParticipantKey(lease: victim.id, requestID: requestID))),
            .watch(victim.id) { _ in },
        ]
        simulation.submitForeign(
            to: simulation.server(), simulation.generator.pick(requests), caller)
    }
}

extension SimulatedClient.Request {
    fileprivate static func acquire(
        _ request: Acquisition, reportsPosition: Bool = false,
        onPlace: @escaping (Place, UInt64) -> Void = { _, _ in }
    ) -> Self {
        let interest = Interest(
            request.latch, request.key, participant: request.participant,
            reportsPosition: reportsPosition, groupSize: request.keys.count)
        return .command(.acquire(request), showing: .changes(interest, onPlace))
    }
}

extension AcquireAnswer {
    /// - Parameter isFirst: Whether the place came with the answer. Only a try names the holder.
    init(_ place: Place, isFirst: Bool) {
        self =
            switch place.standing {
            case .holding(let token, let term):
                .holding(session: place.session, term: term, token: token, slot: UInt64(place.slot))
            case .queued(let position):
                .queued(session: place.session, position: UInt64(position), holder: place.holder)
            case .busy: .busy(holder: isFirst ? place.holder : nil)
            case .skipped: .skipped
            case .out: .out
            }
    }
}

extension RenewalAnswer {
    /// The checked history ends before the first withdrawal of a right.
    fileprivate init(_ losses: Losses, after known: UInt64) {
        let causes: [Cause: ReportedLoss.Cause] = [
            .evicted: .evicted, .handedOver: .handedOver, .deleted: .deleted, .expired: .withdrawn,
        ]
        let news = losses.after(known)
        self.init(
            lossCount: losses.count,
            losses: news.losses.compactMap { loss in
                causes[loss.cause].map {
                    ReportedLoss(requestID: loss.requestID, token: loss.fencingToken, cause: $0)
                }
            }, isReset: news.isIncomplete)
    }
}
