import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// A program that uses latches. It opens sessions, joins, watches, reads and renews. It repeats a
/// call on other nodes until it gets an answer, and sometimes it just dies.
final class SimulatedClient {
    /// The latches that all clients share.
    static let names = ["a", "b", "c"].map { PrimitiveName(namespace: "sim", name: $0) }

    struct Call {
        let number: Int
        let request: Request
        var attempts = 0
        var retryAt: UInt64 = 0
        var lastNode: Int?
        /// The number of the call in the history.
        var operation: Int
    }

    /// One attempt of a call.
    private struct Attempt {
        let call: Int
        let operation: Int
        let sentAt: UInt64
    }

    /// The view of a latch that a client of `latchd.v1` gets after its command.
    enum Sight {
        case nothing
        /// The latch right after the command.
        case latch(PrimitiveName)
        /// The place of a participant, and then its news.
        case changes(Interest, (Place, _ index: UInt64) -> Void = { _, _ in })
    }

    enum Request {
        case command(Command, slot: Int = 0, showing: Sight = .nothing)
        case renew(Renewal)
        case read(ReadQuery)
        case localView(PrimitiveName)
        /// The state of a lease, and then its news.
        case watch(LeaseID, (LeaseReport) -> Void)
        /// A keep-alive, a watch and a stale read of etcd's API.
        case renewKeys(KeyLeaseID)
        case watchKeys(KeyInterest, () -> Void)
        case localKeys(KeyQuery)
        /// Asks for a revision up to which all watches of keys have their events.
        case keyProgress
    }

    let simulation: Simulation
    let number: Int
    var name = SimulatedClient.names[0]
    var session: SessionID?
    var timeoutMilliseconds: UInt64 = 0
    var nextRequestID: UInt64 = 1
    var answeredRequestID: UInt64 = 0
    var streams: [UInt64: ClientStream] = [:]
    /// The state of the latch in the last answer.
    var lastState = LatchState()
    private var seenIndex: UInt64 = 0
    /// The calls that wait for an answer.
    private(set) var calls: [Call] = []
    private var callCount = 0
    /// Whether this client has stopped without closing its session. The session must expire.
    private var isSilent = false
    /// Whether the client is like a stock Atomix client. It never reopens a stream that ended, and
    /// opens it with the newest index that it has seen.
    let isStock: Bool
    /// Whether the client sees latches as clients of `latchd.v1` do.
    let seesLatches: Bool
    /// The name of the client in its certificate, if the cluster has some.
    let caller: Caller
    /// The only server that the client can reach for now.
    var favourite: Int?

    init(_ simulation: Simulation, number: Int) {
        self.simulation = simulation
        self.number = number
        caller = simulation.caller(ofClient: number)
        isStock = simulation.generator.happens(
            permille: simulation.options.clients.stockPermille)
        seesLatches =
            !isStock
            && simulation.generator.happens(permille: simulation.options.clients.sightPermille)
    }

    // MARK: Time

    func schedule() {
        let range = simulation.options.clients.pauseMilliseconds
        var pause =
            favourite == nil
            ? simulation.generator.draw(from: range) : simulation.generator.draw(from: 2...15)
        // A healthy cluster answers at once. At the pace of the faults, most calls would come when
        // nothing can go wrong any more.
        if simulation.areFaultsOver {
            pause = max(pause, simulation.generator.draw(from: 50...200))
        }
        simulation.time.after(pause) { [self] in
            schedule()
            tick()
        }
    }

    private func tick() {
        tendStreams()
        if simulation.areClientsStopped { return }
        let reads = favourite == nil ? simulation.options.clients.readPermille : 700
        if !isSilent, simulation.generator.happens(permille: reads) { readAside() }
        if simulation.options.clients.identities > 1 { trySessionOfAnother() }
        for open in calls where open.retryAt <= simulation.now {
            if open.attempts > 25 { return giveUp() }
            attempt(open.number)
        }
        guard calls.isEmpty else { return beginAnother() }
        if isSilent {
            if simulation.generator.happens(permille: 100) {
                isSilent = false
                forgetSession()
            }
            return
        }
        begin(nextRequest())
    }

    private func giveUp() {
        simulation.mark(.abandonedCall)
        forgetSession()
    }

    /// Begins anew. The outcome of the open calls stays unknown.
    func forgetSession() {
        session = nil
        calls = []
        nextRequestID = 1
        answeredRequestID = 0
        streams = [:]
    }

    // MARK: Choosing

    private func nextRequest() -> Request {
        guard let session else {
            let count = simulation.options.clients.latchNames
            name = SimulatedClient.names[simulation.generator.below(count)]
            timeoutMilliseconds = simulation.generator.draw(
                from: simulation.options.clients.sessionTimeoutMilliseconds)
            return .command(.openSession(name, timeoutMilliseconds: timeoutMilliseconds))
        }
        if simulation.generator.happens(permille: simulation.options.clients.movePermille) {
            return seeing(move(session))
        }
        let wish = simulation.generator.below(100)
        let mayLeave = simulation.generator.happens(
            permille: simulation.options.clients.leavePermille)
        switch wish {
        case 84..<97 where !mayLeave: return renewal(of: session)
        case 0..<36: return renewal(of: session)
        case 36..<66: return latch(session)
        case 66..<74:
            openStream(session)
            return renewal(of: session)
        case 74..<82:
            let isBehind = simulation.generator.happens(permille: 200)
            return .read(
                .get(
                    name, session, requestID: isBehind ? nextRequestID : answeredRequestID))
        case 82..<84:
            // This request id is never sent, so it is missing for ever.
            _ = takeRequestID()
            return latch(session)
        case 84..<92: return .command(.closeSession(name, session))
        case 92..<94: return .command(.delete([name]))
        case 94..<97:
            isSilent = true
            simulation.mark(.abandonedSession)
            return renewal(of: session)
        default: return latch(session)
        }
    }

    private func openStream(_ session: SessionID) {
        let stream = takeRequestID()
        var seen = seenIndex
        if !isStock {
            // The low 48 bits are the log index of the session's opening.
            seen = simulation.generator.happens(permille: 500) ? session & 0xFFFF_FFFF_FFFF : 0
        }
        streams[stream] = ClientStream(seen: seen)
        tendStreams()
    }

    private func latch(_ session: SessionID) -> Request {
        if simulation.generator.happens(permille: simulation.options.clients.unsequencedPermille) {
            simulation.mark(.unsequenced)
            return seeing(.join(name, session, requestID: 0, participant: "u\(number)"))
        }
        let isShared = simulation.generator.happens(permille: 100)
        if isShared { simulation.mark(.sharedName) }
        var participant = isShared ? "shared" : "p\(number)-\(session)"
        // The cluster refuses this one for good.
        if simulation.generator.happens(
            permille: simulation.options.clients.callsAtOnce > 1 ? 50 : 0)
        {
            participant = ""
        }
        return seeing(
            .join(name, session, requestID: takeRequestID(), participant: participant))
    }

    func takeRequestID() -> UInt64 {
        defer { nextRequestID += 1 }
        return nextRequestID
    }

    private func renewal(of session: SessionID) -> Request {
        if let cancelled = streams.keys.sorted().first,
            simulation.generator.happens(permille: 20)
        {
            streams[cancelled] = nil
        }
        let listed = streams.keys.sorted().compactMap { id in
            streams[id].map { StreamAcknowledgement(stream: id, responseID: $0.last) }
        }
        return .renew(
            Renewal(
                primitive: name, session: session, acknowledgedRequestID: answeredRequestID,
                streams: listed))
    }

    // MARK: Asking

    private func begin(_ request: Request) {
        callCount += 1
        calls.append(Call(number: callCount, request: request, operation: note(request)))
        attempt(callCount)
    }

    /// Sends another command or keep-alive although earlier ones wait for their answers. The later
    /// one may arrive first.
    private func beginAnother() {
        guard let session, !isSilent, calls.count < simulation.options.clients.callsAtOnce,
            calls.allSatisfy(\.request.allowsOthers)
        else { return }
        simulation.mark(.severalCalls)
        let moves = simulation.options.clients.movePermille > 0
        switch simulation.generator.below(4) {
        case 0: begin(renewal(of: session))
        case 1 where moves: begin(seeing(move(session)))
        default: begin(latch(session))  // default: open set (a draw)
        }
    }

    private func note(_ request: Request) -> Int {
        let kind: History.Operation.Kind
        switch request {
        case .command(let command, _, _): kind = .command(command)
        case .renew(let renewal): kind = .renewal(renewal)
        case .read(.get(let name, let session, _)): kind = .get(name, session)
        case .read(.view(let name)), .read(.history(let name)): kind = .get(name, nil)
        case .localView(let name): kind = .get(name, nil)
        case .read(.list), .read(.primitives), .read(.access), .read(.lease), .read(.keyed),
            .read(.jobs), .read(.watch), .watch, .renewKeys, .watchKeys, .localKeys, .keyProgress:
            kind = .get(name, nil)
        }
        return simulation.history.begin(number, kind, at: simulation.now)
    }

    private func attempt(_ number: Int) {
        guard let position = calls.firstIndex(where: { $0.number == number }) else { return }
        var open = calls[position]
        open.attempts += 1
        if open.attempts > 1 { simulation.mark(.retriedCall) }
        // Each attempt may have an effect of its own, so it is a separate call in the history.
        if open.attempts > 1, !open.request.isRepeatable { open.operation = note(open.request) }
        // After the faults end, clients wait longer between retries, as real programs should.
        // Otherwise their retries could overload a slow cluster.
        let patience = simulation.areFaultsOver ? UInt64(open.attempts) : 1
        open.retryAt =
            simulation.now + patience
            * simulation.generator.draw(from: simulation.options.clients.retryMilliseconds)
        let stays = simulation.generator.happens(permille: 400)
        let target = stays ? open.lastNode : favourite
        let process = simulation.server(at: target)
        open.lastNode = process.position
        calls[position] = open
        simulation.trace.note(
            "client \(self.number) → \(process.id): \(open.request), attempt \(open.attempts)")
        let attempt = Attempt(
            call: open.number, operation: open.operation, sentAt: simulation.now)
        simulation.submit(to: process, open.request, as: caller, canAskElsewhere: !isStock) {
            [self] result in
            take(result, attempt, from: process)
        }
    }

    /// Reads without waiting for the answer. If there is an answer, it must be right.
    private func readAside() {
        if seesLatches, simulation.generator.happens(permille: 300) {
            return simulation.submit(to: pickProcess(), .localView(name), as: caller)
        }
        let query: ReadQuery
        switch simulation.generator.below(7) {
        case 0: query = .primitives(namespace: nil)
        case 1:
            let after = simulation.generator.pick([nil, nil, name])
            let limit = simulation.generator.pick([1, 10, 10])
            query = .list(namespace: "sim", prefix: "", after: after, limit: limit)
        case 2: query = .history(name)
        default:
            query = .view(
                SimulatedClient.names[
                    simulation.generator.below(simulation.options.clients.latchNames)])
        }
        var operation: Int?
        if case .view(let name) = query {
            operation = simulation.history.begin(
                1_000 + number, .get(name, nil), at: simulation.now)
        }
        simulation.submit(to: pickProcess(), .read(query), as: caller) { [self] result in
            if let operation { simulation.noteRead(result, operation) }
            if case .view(name) = query, case .view(let view?, _) = result {
                lastState = view.state
            }
        }
    }

    private func pickProcess() -> SimulatedProcess { simulation.server(at: favourite) }

    // MARK: Answers

    private func take(
        _ result: NodeResult, _ attempt: Attempt, from process: SimulatedProcess
    ) {
        guard let position = calls.firstIndex(where: { $0.number == attempt.call }) else {
            return simulation.mark(.staleAnswer)
        }
        let open = calls[position]
        simulation.trace.note("client \(number) < \(process.id): \(result)")
        if case .failed(let failure) = result {
            simulation.note(failure)
            calls[position].retryAt = simulation.now + simulation.generator.draw(from: 0...20)
            if failure == .gap { calls.remove(at: position) }
            return
        }
        calls.remove(at: position)
        if open.request.isAnsweredByAttempt {
            simulation.history.moveBegin(of: attempt.operation, to: attempt.sentAt)
        }
        switch result {
        case .answer(let answer, let index):
            // A repeated answer has the log index of the first one.
            let place = answer.appliedAt ?? index
            seenIndex = max(seenIndex, place)
            settle(open, attempt, .answer(answer), index: place)
            take(answer, of: open, attempt)
        case .renewed(let isAlive, _, _):
            settle(open, attempt, .renewed(isAlive), index: nil)
            if isAlive {
                confirm(attempt)
            } else {
                simulation.mark(.deniedRenewal)
                forgetSession()
            }
        case .view(let view?, let index) where open.request.command != nil:
            seenIndex = max(seenIndex, index)
            // If the command was repeated, the view is later than its effect.
            settle(open, attempt, .done, index: open.attempts == 1 ? index : nil)
            let read = simulation.history.begin(
                1_000 + number, .get(view.name, nil), at: attempt.sentAt)
            simulation.noteRead(result, read)
            take(.latched(view.state, index: index), of: open, attempt)
        case .latch, .unknownSession, .history, .latches, .jobs, .primitives, .access, .view,
            .lease:
            simulation.noteRead(result, attempt.operation)
            if case .unknownSession = result { forgetSession() }
        case .failed:
            break
        }
        simulation.mark(.answeredCall)
        if open.attempts > 1 { simulation.mark(.answeredAtSecondNode) }
    }

    private func settle(
        _ open: Call, _ attempt: Attempt, _ result: History.Operation.Result, index: UInt64?
    ) {
        // An earlier attempt may have been applied, so a later refusal does not tell the outcome.
        // It does if it answers all attempts.
        var isTold = true
        if open.attempts > 1, case .answer(.refused(let rejection)) = result {
            isTold = rejection.isDenial
        }
        if isTold {
            simulation.history.end(attempt.operation, result, index: index, at: simulation.now)
        }
    }

    private func confirm(_ attempt: Attempt) {
        guard let session else { return }
        let safe = simulation.certainLife(ofTimeout: timeoutMilliseconds)
        simulation.check { () throws(Violation) in
            try simulation.truth.latches.noteConfirmed(session, safeUntil: attempt.sentAt + safe)
        }
    }

    private func take(_ answer: Answer, of open: Call, _ attempt: Attempt) {
        guard case .command(let command, _, _) = open.request else { return }
        switch answer {
        case .sessionOpened(let session):
            forgetSession()
            self.session = session
            simulation.mark(.openedSession)
            confirm(attempt)
            if simulation.generator.happens(permille: simulation.options.clients.watchPermille) {
                openStream(session)
            }
        case .closed, .deleted:
            forgetSession()
        case .latched(let state, _):
            lastState = state
            noteAnswered(command.request?.stream)
        case .applied(let index):
            lastState = simulation.truth.state(of: name, at: index) ?? lastState
            noteAnswered(command.request?.stream)
        case .refused(.alreadyAcknowledged), .refused(.gap), .refused(.requestMismatch),
            .refused(.limit), .refused(.tokenMoved), .refused(.noSuchParticipant),
            .refused(.noSuchPrimitive), .refused(.invalid), .refused(.rulesMoved),
            .refused(.slotsMismatch), .refused(.onlyForKeys), .refused(.wrongMode),
            .refused(.paused):
            noteAnswered(command.request?.stream)
        case .refused(.unknownSession):
            simulation.mark(.unknownSession)
            forgetSession()
        case .done, .early, .renewed, .streamOpened, .refused(.tooManyEarly),
            .refused(.beingDeleted),
            .leaseGranted, .placed, .keyed:
            break
        }
    }

    func noteAnswered(_ requestID: UInt64?) {
        answeredRequestID = max(answeredRequestID, requestID ?? 0)
    }
}

extension Rejection {
    /// Whether this is the cluster's decision about the command, for all its attempts.
    fileprivate var isDenial: Bool {
        switch self {
        case .tokenMoved, .noSuchParticipant, .noSuchPrimitive: true
        case .unknownSession, .alreadyAcknowledged, .gap, .requestMismatch, .limit, .tooManyEarly,
            .invalid, .rulesMoved, .slotsMismatch, .onlyForKeys, .beingDeleted, .wrongMode, .paused:
            false
        }
    }
}
