import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// The calls that stand in for those of a lease, on a cluster that grants none. The session is a
/// ``SharedLease`` with one member, and Join is its Acquire.
final class JoinedSession: Sendable {
    let wire: Latchd_V1_Session
    /// The lifetime at the opening.
    let lifetime: Lifetime
    private let calls: Calls
    /// The request id of the Join. The servers execute a repetition with the same id only once.
    private let joinID = Mutex<UInt64>(1)

    /// Opens a session. If the answer is lost, that session has no participant, and it expires.
    init(_ request: ParticipationRequest, calls: Calls) async throws {
        let message = Latchd_V1_OpenSessionRequest.with {
            $0.latch = request.name.wire
            $0.ttlMs = UInt64(clamping: milliseconds(request.ttl))
        }
        self.calls = calls
        (wire, lifetime) = try await calls.perform(calls.planToJoin) { attempt in
            let sentAt: ContinuousClock.Instant = calls.now
            let response = try await attempt.latches.openSession(message, options: attempt.options)
            guard response.session.id != 0,
                case .alive(let validFor) = Lifetime.Answer(response.life)
            else { throw Refusal(.other(""), "the node answered without a session") }
            return (
                response.session, Lifetime(ttl: request.ttl, validFor: validFor, sentAt: sentAt)
            )
        }
    }

    func close(in attempt: Calls.Attempt) async throws {
        let message = Latchd_V1_CloseSessionRequest.with { $0.session = wire }
        try await calls.call(
            Latchd_V1_LatchService.Method.CloseSession.descriptor, message, in: attempt)
    }

    /// Reads the session's part in the answer to a beat.
    func read(_ lives: [UInt64: Latchd_V1_SessionLife], sentAt: ContinuousClock.Instant)
        -> SharedLease.Reading
    {
        guard let life = lives[wire.id], let answer = Lifetime.Answer(life) else {
            return (false, { _, _ in })
        }
        return (
            answer != .jeopardy,
            {
                $0.renew(
                    answer, showing: .init(life), isDenied: life.denied, sentAt: sentAt, at: $1)
            }
        )
    }

    // MARK: The member

    /// The queue knows the member by the id of its session. Runs under the lock of the lease.
    func identify(_ requestID: UInt64, in rules: inout LeaseRules, at now: LeaseRules.Instant) {
        rules.update(requestID, at: now) { member in
            member.report.sessionID = wire.id
            return []
        }
    }

    /// The user of a hold ends a Join itself, after it has asked for the name of the holder.
    func waitWithoutLimit(_ member: Acquisition) {
        member.lease.change { rules, _ in rules.waitWithoutLimit(member.requestID) }
    }

    /// Stops the renewals. Only its owner closes a session, so a waiter stays as it is.
    func abandon(_ member: Acquisition) {
        let lease: SharedLease = member.lease
        guard member.current.held != nil else {
            lease.close()
            return member.watchers.ring()
        }
        lease.keeper.remove(lease)
        lease.change { $0.abandon(member.requestID, at: $1) }
    }

    /// The work of a former holder may still run. Its caller leaves, or its session expires.
    func noteEnd(of member: Acquisition, _ last: ParticipantTracker) {
        member.lease.close()
        if !last.hasBegun, last.end != .resigned {
            LibraryThread.releases.start { await member.tryToLeave() }
        }
    }

    // MARK: Join

    /// Takes the place in the queue, and follows it in the background from then on. After a failure
    /// the session is no longer renewed.
    func join(_ member: Acquisition) async throws {
        do {
            try await takePlace(member)
        } catch {
            member.lease.close()
            throw error
        }
    }

    /// Attempts share one request id. If a node has stored a refusal for the id (a limit), the next
    /// attempt uses a new id. Once the place is taken, the id stays the same.
    private func takePlace(_ member: Acquisition) async throws {
        let ask: LeaseRules.Ask = member.ask()
        let response = try await calls.perform(calls.planToJoin) {
            attempt -> Latchd_V1_JoinResponse in
            // Another log may have given the id to another client.
            guard !member.lifetime.isOver else {
                throw Refusal(.unknownSession, "session \(self.wire.id) is over")
            }
            do {
                return try await attempt.latches.join(
                    self.request(of: member, noWait: true), options: attempt.options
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
        receive(response, to: ask, member.lease)
        let following = LibraryThread.releases.start { await self.follow(member, ask) }
        LibraryThread.releases.start {
            await member.watchers.wait { member.end != nil || member.lease.isClosed }
            // The node ends the stream with the session.
            if member.end == .resigned { await following.wait(atMost: DirectCall.grace) }
            following.cancel()
        }
    }

    private func request(of member: Acquisition, noWait: Bool = false) -> Latchd_V1_JoinRequest {
        .with {
            $0.session = wire
            $0.participant = member.request.participant
            $0.requestID = joinID.withLock { $0 }
            $0.noWait = noWait
        }
    }

    /// The place is safe when the stream breaks: session, participant and request id stay the same.
    private func follow(_ member: Acquisition, _ ask: LeaseRules.Ask) async {
        let lease: SharedLease = member.lease
        // Prefer the node of the keep-alives, so that both streams leave a dead node together.
        try? await lease.stream.run(preferring: { lease.keeper.endpoint }) { attempt in
            guard member.end == nil else { return }
            try await attempt.latches.join(self.request(of: member), options: attempt.options) {
                response in
                for try await message in response.messages {
                    lease.stream.noteHeard()
                    self.receive(message, to: ask, lease)
                    if let end = member.end, end != .resigned { return }
                }
                throw RPCError.endOfStream
            }
        } onBreak: { error, _, _ in
            // Only the end of the session or of this client is final. Any other status may come
            // from a proxy or from a node of another version, and another node may do better.
            lease.change { $0.fail(ask, with: RPCError.endOfStream, at: $1) }
            if let error = error as? LatchError, error.code == .shutDown {
                lease.endLocally(.failed(error.description))
            }
            let refusal = (error as? RPCError).flatMap { Refusal(trailers: $0.metadata) }
            if refusal?.reason == .unknownSession { lease.noteEnd() }
            // The servers executed this Join and no longer keep its answer. The participant is in
            // the queue, so a Join without an id cannot add it twice.
            if refusal?.reason == .alreadyAcknowledged { joinID.withLock { $0 = 0 } }
            if member.end != nil { throw error }
        }
    }

    private func receive(
        _ response: Latchd_V1_JoinResponse, to ask: LeaseRules.Ask, _ lease: SharedLease
    ) {
        guard !response.heartbeat, let place = ParticipantTracker.Place(response) else { return }
        lease.change {
            $0.receive(
                .place(place), index: response.index, to: ask,
                holder: response.state == .queued ? response.holder : nil, at: $1)
        }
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
