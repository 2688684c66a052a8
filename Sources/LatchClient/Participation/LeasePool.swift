import GRPCCore
import LatchAPI
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization

/// The leases of one client. Participations with the same TTL share one.
final class LeasePool: Sendable {
    private struct State {
        var leases: [Duration: [SharedLease]] = [:]
        /// The leases that were last left without members, the newest last. Some are in use again.
        var idle: [SharedLease] = []
        /// The GrantLease calls that run, by TTL. Concurrent callers share one.
        var granting: [Duration: EventLoopFuture<SharedLease?>] = [:]
        /// The pool asks for no lease before this moment, because the cluster has refused one.
        var refusedUntil: ContinuousClock.Instant = .now
        var denial: LatchError?
        var isShutDown: Bool = false
    }

    /// The time after which a cluster without leases is asked again: its upgrade may be finished.
    private static let refusalTime: Duration = .seconds(5)
    /// The largest number of leases that wait for their next use.
    private static let mostIdle: Int = 16

    let calls: Calls
    let keeper: SessionKeeper
    private let state = Mutex(State())

    init(calls: Calls, keeper: SessionKeeper) {
        self.calls = calls
        self.keeper = keeper
    }

    /// The last refusal of a lease, if it was for lack of a right.
    var denial: LatchError? { state.withLock { $0.denial } }

    /// Returns a new acquisition under a lease with the TTL of the request. Nil if the cluster has
    /// no leases, or grants none to this caller: the refusal of a session then names the latch.
    /// - Throws: ``LatchError``, `CancellationError`.
    func admit(
        _ request: ParticipationRequest, after unseen: UnseenTerm,
        listener: @escaping Acquisition.Listener
    ) async throws -> Acquisition? {
        let start = ContinuousClock.now
        var isFirst: Bool = true
        while true {
            defer { isFirst = false }
            if state.withLock({ $0.isShutDown }) { throw LatchError.shutDown }
            let known = state.withLock { $0.leases[request.ttl] ?? [] }
            for lease in known {
                if let member = lease.admit(
                    request, after: unseen, isNew: false, listener: listener)
                {
                    return member
                }
            }
            try Task.checkCancellation()
            guard let (granting, isOwn) = grant(ttl: request.ttl, after: known) else {
                return nil
            }
            do {
                guard let lease = try await granting.getUnlessCancelled() else { return nil }
                if let member = lease.admit(request, after: unseen, isNew: true, listener: listener)
                {
                    return member
                }
            } catch let error as LatchError {
                // The mixture may have ended before this task came.
                if isFirst, !isOwn, error.code == .mixedClusters { continue }
                // The call of another task may have used up most of its time before this one came.
                guard !isOwn, error.mayPass, .now - start < calls.settings.timeout / 2 else {
                    throw error
                }
            }
        }
    }

    /// Returns the GrantLease that runs for `ttl`, and starts one if there is none.
    /// - Parameter known: The leases that the caller has tried. A newer one is returned too.
    private func grant(
        ttl: Duration, after known: [SharedLease]
    ) -> (EventLoopFuture<SharedLease?>, isOwn: Bool)? {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        return state.withLock { state in
            if let newest = state.leases[ttl]?.last, !known.contains(where: { $0 === newest }) {
                return (loop.makeSucceededFuture(newest), false)
            }
            guard state.refusedUntil <= .now else { return nil }
            if let granting = state.granting[ttl] { return (granting, false) }
            let granting = loop.makeFutureWithTask {
                // This comes before the result, so a caller that cannot use it starts a new call.
                defer { self.state.withLock { $0.granting[ttl] = nil } }
                let lease = try await self.askForLease(ttl: ttl)
                lease?.start()
                self.keep(lease, ttl: ttl)
                return lease
            }
            state.granting[ttl] = granting
            return (granting, true)
        }
    }

    private func keep(_ lease: SharedLease?, ttl: Duration) {
        state.withLock { state in
            guard let lease else { return state.refusedUntil = .now + Self.refusalTime }
            if !lease.isClosed { state.leases[ttl, default: []].append(lease) }
        }
    }

    /// Forgets a lease that is closed.
    func remove(_ lease: SharedLease) {
        let ttl = lease.schedule.ttl
        state.withLock { state in
            state.idle.removeAll { $0 === lease }
            state.leases[ttl]?.removeAll { $0 === lease }
            if state.leases[ttl]?.isEmpty == true { state.leases[ttl] = nil }
        }
    }

    /// Notes that a lease has no members. If too many are idle, the oldest is revoked.
    func noteIdle(_ lease: SharedLease) {
        let oldest = state.withLock { state -> SharedLease? in
            guard state.idle.last !== lease, !lease.isClosed else { return nil }
            state.idle.removeAll { $0 === lease }
            state.idle.append(lease)
            return state.idle.count > Self.mostIdle ? state.idle.removeFirst() : nil
        }
        guard let oldest else { return }
        LibraryThread.releases.start { [calls] in
            await oldest.revokeIfIdle(since: calls.now, within: calls.settings.attemptTimeout)
        }
    }

    /// If an answer is lost, that lease holds nothing, and it expires.
    private func askForLease(ttl: Duration) async throws -> SharedLease? {
        let message = Latchd_V1_GrantLeaseRequest.with {
            $0.ttlMs = UInt64(clamping: milliseconds(ttl))
        }
        return try await calls.perform(calls.plan) { attempt -> SharedLease? in
            let sentAt: ContinuousClock.Instant
            let response: Latchd_V1_GrantLeaseResponse
            do {
                (response, sentAt) = try await self.calls.write(
                    LatchMethod.GrantLease.descriptor, message, in: attempt)
            } catch let error as RPCError {
                let refusal = Refusal(trailers: error.metadata)
                let reason = refusal?.reason
                guard error.code == .unimplemented || reason == .upgradeNeeded || reason == .denied
                else { throw error }
                let denial = reason == .denied ? refusal.map { LatchError($0) } : nil
                self.state.withLock { $0.denial = denial }
                return nil
            }
            guard response.leaseID != 0 else {
                throw Refusal(.other(""), "the node answered without a lease")
            }
            let validFor = min(.milliseconds(response.validForMs), KeepAliveSchedule.longest)
            return SharedLease(
                id: response.leaseID,
                lifetime: Lifetime(ttl: ttl, validFor: validFor, sentAt: sentAt), pool: self,
                ticket: CrashTicket(
                    registering: response.ticket, at: self.calls.settings.guardSocket))
        }
    }

    /// Ends all participations of the client. Takes those without a grant out of their queues, if a
    /// node answers soon. Works in a cancelled task too.
    /// - Returns: False if a block still needs its lease.
    func shutDown() async -> Bool {
        let limit: Duration = calls.settings.shutdownTime
        let reason: LossReason = .failed(LatchError.shutDown.description)
        let leases: [SharedLease] = state.withLock { state in
            state.isShutDown = true
            return Array(state.leases.values.joined())
        }
        let ends: [Task<Bool, Never>] = (leases + keeper.joinedSessions).map { lease in
            LibraryThread.releases.start { await lease.shutDown(reason, within: limit) }
        }
        var isOver: Bool = true
        for end in ends { isOver = await end.value && isOver }
        guard isOver else { return false }
        // A second shutdown would wait for releases that no connection can carry.
        state.withLock { $0.leases.removeAll() }
        await keeper.waitIfEnding(atMost: limit)
        return true
    }
}

extension EventLoopFuture where Value: Sendable {
    /// Waits for a result that other tasks may wait for too.
    fileprivate func getUnlessCancelled() async throws -> Value {
        let own = eventLoop.makePromise(of: Value.self)
        cascade(to: own)
        return try await own.getOrFailOnCancel()
    }
}
