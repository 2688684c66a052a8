import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// A participation on a cluster without leases: a session of its own with its keep-alives, and a
/// Join stream.
final class JoinedSession: Participation {
    let request: ParticipationRequest
    let calls: Calls
    let schedule: KeepAliveSchedule
    let wire: Latchd_V1_Session
    private let ownTracker: SessionTracker
    /// The Join stream.
    let stream: StreamFollower
    private let keeper: SessionKeeper
    /// The request id of the Join. The servers execute a repetition with the same id only once.
    private let joinID = Mutex<UInt64>(1)
    private let facts: Mutex<ParticipationReport>
    /// Whether the Join stream has broken since its last message.
    private let isCutOff: Atomic<Bool> = Atomic(false)
    /// The key of this session in the keeper.
    private let key: Mutex<UInt64?> = Mutex(nil)
    /// Rings with each change of the tracker.
    private let progress: Alarm

    /// Opens a session. If the answer is lost, that session has no participant, and it expires.
    init(
        _ request: ParticipationRequest, calls: Calls, keeper: SessionKeeper,
        listener: @escaping SharedTracker.Listener
    ) async throws {
        let message = Latchd_V1_OpenSessionRequest.with {
            $0.latch = request.name.wire
            $0.ttlMs = UInt64(clamping: milliseconds(request.ttl))
        }
        let lifetime: Lifetime
        (wire, lifetime) = try await calls.perform(calls.planToJoin) { attempt in
            let sentAt = ContinuousClock.now
            let response = try await attempt.latches.openSession(message, options: attempt.options)
            guard response.session.id != 0,
                case .alive(let validFor) = Lifetime.Answer(response.life)
            else { throw Refusal(.other(""), "the node answered without a session") }
            return (
                response.session, Lifetime(ttl: request.ttl, validFor: validFor, sentAt: sentAt)
            )
        }
        self.request = request
        self.calls = calls
        self.keeper = keeper
        schedule = calls.settings.schedule(for: request.ttl)
        stream = StreamFollower(
            calls, patience: calls.settings.streamPatience, on: .releases, isOfSession: true)
        let progress = Alarm()
        self.progress = progress
        facts = Mutex(ParticipationReport(sessionID: wire.id))
        ownTracker = SessionTracker(
            ParticipantTracker(lifetime: lifetime, isForOneGrant: request.isForOneGrant)
        ) { change, tracker in
            listener(change, tracker)
            progress.ring()
        }
    }

    var tracker: any SharedTracker { ownTracker }
    var owner: ParticipationOwner { .session(wire) }
    var report: ParticipationReport { facts.withLock { $0 } }

    // MARK: Taking part

    func run() async throws {
        key.withLock { $0 = keeper.add(.session(self)) }
        defer { abandon() }
        try await join()
        await withTaskExecutorPreference(LibraryThread.renewals) { await keepPlace() }
    }

    func waitForGrant() async throws {
        key.withLock { $0 = keeper.add(.session(self)) }
        do {
            try await join()
        } catch {
            abandon()
            throw error
        }
        // The task ends with the participation.
        LibraryThread.renewals.start {
            await self.keepPlace()
            self.abandon()
        }
        let limit = tracker.current.hasBegun ? nil : limitWait()
        defer { limit?.cancel() }
        while case let last = tracker.current, !last.hasBegun, last.end == nil, !Task.isCancelled {
            await progress.wait()
        }
    }

    /// Starts a task that resigns after the time to wait, unless a grant has begun by then.
    private func limitWait() -> Task<Void, any Error>? {
        request.waitsUntil.map { limit in
            Task(executorPreference: LibraryThread.releases) {
                try await rest(until: limit)
                self.tracker.update { tracker, now in
                    guard !tracker.hasBegun, tracker.end == nil else { return [] }
                    // An outage must not look like a busy latch.
                    if self.isCutOff.load(ordering: .relaxed) || tracker.lifetime.isInDoubt(at: now)
                    {
                        self.facts.withLock { $0.failure = .cutOff(self.request) }
                    }
                    return tracker.resign(.resigned, at: now)
                }
            }
        }
    }

    /// Follows the place and the time until the participation is over or the task is cancelled.
    private func keepPlace() async {
        let following = LibraryThread.releases.start { await self.follow() }
        await ownTracker.watchTime()
        if tracker.end == .resigned {
            // The node ends the stream with the session.
            LibraryThread.releases.start {
                await following.wait(atMost: DirectCall.grace)
                following.cancel()
            }
        } else {
            following.cancel()
        }
        // Close the session only if the participant never held the latch. The work of a former
        // holder may still run, and no other participant may hold the latch before its end. So the
        // caller closes that session, or it ends after its TTL. After `leave` it is closed anyway.
        let last = tracker.current
        if let end = last.end, end != .resigned, !last.lifetime.isOver, !last.hasBegun {
            await tryToLeave()
        }
    }

    func leave(within timeout: Duration) async throws {
        endLocally(.resigned)
        guard !tracker.lifetime.isOver else { return }
        let message = Latchd_V1_CloseSessionRequest.with { $0.session = wire }
        try await calls.perform(calls.planToLeave(within: timeout)) {
            try await self.calls.call(
                Latchd_V1_LatchService.Method.CloseSession.descriptor, message, in: $0)
        }
    }

    func abandon() {
        key.withLock { $0.take() }.map(keeper.remove)
    }

    func endLocally(_ reason: LossReason) {
        tracker.update { $0.resign(reason, at: $1) }
    }

    // MARK: The Join

    /// The Join request of this participation.
    private func joinRequest(noWait: Bool = false) -> Latchd_V1_JoinRequest {
        .with {
            $0.session = wire
            $0.participant = request.participant
            $0.requestID = joinID.withLock { $0 }
            $0.noWait = noWait
        }
    }

    /// Takes the place in the queue. Attempts share one request id, so the servers execute only one
    /// of them. If a node has stored a refusal for the id (a limit), the next attempt uses a new
    /// id. Once the place is taken, the id stays the same.
    private func join() async throws {
        let plan = calls.planToJoin
        let response = try await calls.perform(plan) { attempt -> Latchd_V1_JoinResponse in
            // Another log may have given the id to another client.
            guard !self.tracker.lifetime.isOver else {
                throw Refusal(.unknownSession, "session \(self.wire.id) is over")
            }
            do {
                return try await attempt.latches.join(
                    self.joinRequest(noWait: true), options: attempt.options
                ) { response in
                    for try await message in response.messages { return message }
                    throw RPCError.endOfStream
                }
            } catch let error as RPCError {
                let refusal = Refusal(trailers: error.metadata)
                if refusal?.reason.spendsRequestID == true { self.joinID.withLock { $0 += 1 } }
                throw error
            }
        }
        receive(response)
    }

    /// Follows the participant's place over the Join stream, until the participation is over. The
    /// place is safe when the stream breaks: session, participant and request id stay the same.
    private func follow() async {
        // Prefer the node of the keep-alives, so that both streams leave a dead node together.
        try? await stream.run(preferring: { keeper.endpoint }) { attempt in
            guard self.tracker.end == nil else { return }
            try await attempt.latches.join(
                self.joinRequest(), options: attempt.options
            ) { response in
                for try await message in response.messages {
                    self.stream.noteHeard()
                    self.receive(message)
                    if let end = self.tracker.end, end != .resigned { return }
                }
                throw RPCError.endOfStream
            }
        } onBreak: { error, _, _ in
            isCutOff.store(true, ordering: .relaxed)
            try judge(error)
        }
    }

    /// Judges an error of the Join stream. The place is taken, so only the end of the session or of
    /// this client is final. Any other status may come from a proxy or from a node of another
    /// version, and another node may do better.
    private func judge(_ error: any Error) throws {
        if let error = error as? LatchError, error.code == .shutDown {
            endLocally(.failed(error.description))
        }
        let refusal = (error as? RPCError).flatMap { Refusal(trailers: $0.metadata) }
        if refusal?.reason == .unknownSession {
            tracker.update { $0.receive(.lost, sentAt: $1, at: $1) }
        }
        if refusal?.reason == .alreadyAcknowledged {
            // The servers executed this Join and no longer keep its answer. The participant is in
            // the queue, so a Join without an id cannot add it twice.
            joinID.withLock { $0 = 0 }
        }
        if tracker.end != nil { throw error }
    }

    private func receive(_ response: Latchd_V1_JoinResponse) {
        guard !response.heartbeat, let place = ParticipantTracker.Place(response) else { return }
        isCutOff.store(false, ordering: .relaxed)
        if response.state == .queued { facts.withLock { $0.holder = response.holder } }
        tracker.update { $0.receive(place, index: response.index, at: $1) }
    }
}

extension Calls {
    /// A queue has only 1,024 places at level 1. Programs with more participants rely on the
    /// repetition after a `limit`.
    fileprivate var planToJoin: Plan {
        var plan = plan
        plan.outlastsLimit = true
        return plan
    }
}
