import LatchAPI
import Logging
import SwiftProtobuf
import Synchronization

/// One participation in one latch: a place in the queue, which keep-alives preserve.
///
/// ```swift
/// let hold = try await cluster.hold("payments/primary")
/// for await state in hold.states {
///     if case .holding(let grant) = state { print("holds with token", grant.fencingToken) }
/// }
/// ```
///
/// A hold never joins again after a loss. ``Latch`` and
/// ``LatchCluster/withLatch(_:namespace:participant:ttl:wait:_:)`` do.
///
/// ``grant`` is nil by its deadline, even if no node can be reached. See ``Grant`` for how the
/// deadline counts. A participant that waits keeps its place as long as its lease lives on the
/// servers, even while they cannot be reached.
public final class LatchHold: Sendable {
    /// The namespace of the latch.
    public var namespace: String { participation.request.name.namespace }
    /// The name of the latch.
    public var name: String { participation.request.name.name }
    /// The participant's name in the queue.
    public var participant: String { participation.request.participant }
    /// How long the lease lives after its last keep-alive, in whole milliseconds.
    public var ttl: Duration { participation.request.ttl }

    let participation: Acquisition
    /// The file and line of the call that made this hold. Nil if they are not known.
    private let origin: String?
    private let board = StateBoard()
    /// Joins, and keeps the place. Throws if it could not join.
    private let running: Task<Void, any Error>
    /// The attempt to leave that runs or has succeeded. Nil after a failed one.
    private let leaving = Mutex<Task<Void, any Error>?>(nil)

    /// Begins to join. The state is ``ParticipantState/idle`` until the participant has a place.
    /// - Parameter onState: Receives each state. It runs under a lock, so it must not use the hold.
    init(
        _ request: ParticipationRequest, on cluster: LatchCluster,
        after unseen: UnseenTerm = UnseenTerm(), origin: String? = nil,
        onState: @escaping @Sendable (ParticipantState) -> Void = { _ in }
    ) async throws {
        self.origin = origin
        let board = board
        let participation = try await cluster.participate(request, after: unseen) {
            change, tracker in
            let state = board.current.next(after: change, of: tracker)
            board.show(state)
            onState(state)
            if case .over = change { board.finish() }
        }
        self.participation = participation
        running = Task {
            defer { board.finish() }
            try await participation.run()
        }
    }

    /// Warns, and stops the renewal, so the latch is free after the TTL. Prefer ``leave()``.
    deinit {
        if participation.end == nil {
            participation.calls.log.say(
                .warning,
                "the hold\(origin.map { " from \($0)" } ?? "") was dropped without leave(), so it is given up",
                of: participation.request)
        }
        stopRenewing()
    }

    func stopRenewing() {
        participation.abandon()
        running.cancel()
    }

    /// Returns as soon as the participant is in the queue. If that fails, takes it out again.
    func waitForPlace() async throws -> LatchHold {
        for await state in states where state != .idle { return self }
        running.cancel()
        await participation.tryToLeave()
        _ = try await waitForEnd()
        return self
    }

    /// Waits for the end of the participation.
    /// - Throws: ``LatchError`` if it could not join, `CancellationError` if this task is already
    ///   cancelled.
    func waitForEnd() async throws -> LossReason {
        try Task.checkCancellation()
        try await running.value
        return participation.end ?? .removed
    }

    /// The id of this participant in ``LatchInfo/sessionIDs`` and in the ledger. Participants that
    /// share a lease have different ids.
    public var sessionID: UInt64 { participation.report.sessionID }

    /// The name of the lease in the report of a crash. Nil for a session, and from an older node.
    package var ticket: String? { participation.lease.ticket?.text }

    /// The latch that the position and ``holderName()`` describe. A group waits for one at a time.
    package var awaitedLatch: String { participation.awaitedLatch.name }

    /// The pause that keeps this participant waiting. ``states`` repeats the place when it changes.
    public var pause: LatchPause? { participation.report.pause }

    /// Whether the participant only tried, and the latch was not free. It is not in the queue.
    package var isBusy: Bool { participation.report.isBusy }

    /// Whether the hold is over because a term began within its minimum interval while it waited.
    /// Its state is then ``ParticipantState/lost(_:)``, with the reason `failed`.
    public var isSkipped: Bool { skip != nil }

    package var skip: LatchError? { failure?.reason == .skipped ? failure : nil }

    /// The error that has ended the hold before any grant: a skip, a refusal, or an outage.
    package var failure: LatchError? { participation.report.failure }

    /// Whether the cluster publishes the value of the request by itself, with the first grant.
    package var publishesValue: Bool { participation.lease.session == nil }

    /// Whether a group was asked to drain, even if it still waited.
    package var isGroupAsked: Bool { participation.current.drains.kind(of: 0) != nil }

    /// Whether the servers renew nothing, because the right to the latch was withdrawn.
    package var lacksRight: Bool { participation.current.lacksRight }

    /// The moment until which the place is certainly alive.
    public var deadline: ContinuousClock.Instant { participation.lifetime.deadline }

    /// The current state.
    public var state: ParticipantState {
        // A deadline may have passed since the last message. Apply it first.
        participation.advance()
        return board.current
    }

    /// The current state and all later ones. Each call creates a new sequence, which ends with the
    /// participation. Its last state is ``ParticipantState/lost(_:)``, with the reason `resigned`
    /// after ``leave()``.
    public var states: ParticipantStates { board.states() }

    /// The current grant. Nil if this participant does not hold the latch at this moment.
    public var grant: Grant? { state.grant.flatMap { $0.isValid ? $0 : nil } }

    private func currentGrant() throws -> Grant {
        guard let grant else {
            throw LatchError(.grantLost, "this participant does not hold \(quoted(name))")
        }
        return grant
    }

    /// Publishes a short text for those who read the latch, such as an address. The text disappears
    /// when the latch changes hands. A group publishes it on its first latch.
    /// - Throws: ``LatchError``: `grantLost` if this participant does not hold the latch,
    ///   `tokenMoved` if the cluster has already ended the grant, `invalidArgument` if the text has
    ///   more than 1024 bytes.
    public func publish(_ value: String) async throws {
        let grant = try currentGrant()
        try LatchName.check(value, "the value")
        // This needs no request id: to publish the same value twice under one token is harmless.
        let message = Latchd_V1_PublishRequest.with {
            if let session = participation.lease.session {
                $0.session = session.wire
            } else {
                ($0.leaseID, $0.latch) = (participation.lease.id, participation.request.name.wire)
            }
            $0.fencingToken = grant.fencingToken
            $0.slot = UInt32(grant.slot)
            $0.value = value
        }
        let calls = participation.calls
        try await calls.perform(calls.plan) {
            try await calls.call(LatchMethod.Publish.descriptor, message, in: $0)
        }
    }

    /// Passes the latch, or its own slot, to a participant that waits. This participant goes to the
    /// end of the queue.
    ///
    /// The call first checks that `participant` waits, and that the latch is not paused. Then
    /// ``grant`` is nil.
    /// - Throws: ``LatchError``: `grantLost` if this participant does not hold the latch,
    ///   `notFound` if no such participant waits. If the check fails, the latch stays held. After a
    ///   later error the participant leaves and the hold is over; `outcomeUnknown` means that the
    ///   latch may have been passed on. `invalidArgument` for a reader or a group.
    public func handOver(to participant: String) async throws {
        guard !participation.request.mode.isShared, !participation.request.mode.isGroup else {
            throw LatchError(.invalidArgument, "a reader or a group cannot hand over: it can leave")
        }
        let grant = try currentGrant()
        let (calls, name) = (participation.calls, participation.request.name)
        let latch: LatchInfo = try await calls.readLatch(name)
        if let pause: LatchPause = latch.pause {
            throw LatchError(.refused, "\(quoted(name.name)) is \(pause)", reason: .paused)
        }
        // Compare the bytes, as the servers do: `==` also accepts equivalent spellings.
        guard latch.waiting.contains(where: { $0.utf8.elementsEqual(participant.utf8) }) else {
            throw LatchError(
                .notFound, "no participant \(quoted(participant)) waits for \(quoted(name.name))")
        }
        participation.update { $0.endGrant(at: $1) }
        let message = Latchd_V1_HandOverRequest.with {
            $0.latch = name.wire
            if let session = participation.lease.session {
                $0.session = session.wire
            } else {
                $0.leaseID = participation.lease.id
            }
            $0.fencingToken = grant.fencingToken
            $0.slot = UInt32(grant.slot)
            $0.to = participant
        }
        do {
            try await calls.performUnnumbered(on: name) {
                try await calls.call(LatchMethod.HandOver.descriptor, message, in: $0)
            }
        } catch {
            // The servers may still count this participant as the holder, but its user knows that
            // the token has ended.
            await participation.tryToLeave()
            throw error
        }
        participation.update { $0.passOn(grant.fencingToken, at: $1) }
    }

    /// Leaves the latch. The next participant holds it at once.
    ///
    /// ``grant`` is nil as soon as the call begins. The call continues when the calling task is
    /// cancelled. Call it after a loss too: the servers may still keep it in the queue.
    ///
    /// The term counts as a success for `latchctl expect`, unless the grant was lost, the task is
    /// cancelled, or ``Grant/report(exitStatus:)`` has told of a failure.
    /// - Throws: ``LatchError`` if no node confirms it in time. The latch is then free after the
    ///   TTL. You may call this method again.
    public func leave() async throws {
        grant?.finish()
        let task = leaving.withLock { leaving in
            if let leaving { return leaving }
            participation.endLocally(.resigned)
            running.cancel()
            let task = Task(executorPreference: LibraryThread.releases) { [participation] in
                try await participation.leaveInTime()
            }
            leaving = task
            return task
        }
        do {
            try await task.value
        } catch {
            leaving.withLock { if $0 == task { $0 = nil } }
            throw error
        }
    }

    /// Ends the grant, so that the ``leave()`` after it is no success.
    package func giveUp() { participation.endLocally(.resigned) }

    /// Leaves the latch, and waits at most `timeout` for the cluster.
    /// - Throws: ``LatchError`` if no node confirms it in time.
    package func leave(within timeout: Duration) async throws {
        participation.endLocally(.resigned)
        running.cancel()
        try await participation.leave(within: timeout)
    }

    /// Returns the name of the holder that this participant waits for, for people. A node names it
    /// with the place. Only an older node does not, and the latch is read: the result is then nil
    /// after half a second, or as soon as this participant no longer waits.
    package func holderName() async -> String? {
        let report = participation.report
        guard report.holder.isEmpty, !report.isBusy, report.pause == nil else {
            return report.holder.isEmpty ? nil : report.holder
        }
        return await withTaskGroup(of: String?.self) { group in
            group.addTask { await self.readHolder() }
            group.addTask {
                for await state in self.states {
                    guard case .queued = state else { break }
                }
                return nil
            }
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
    }

    private func readHolder() async -> String? {
        let calls = participation.calls
        var plan = calls.plan
        plan.timeout = .milliseconds(500)
        plan.isOfSession = true
        let latch = try? await calls.readLatch(participation.awaitedLatch, plan)
        return latch?.sessionIDs.first == sessionID ? nil : latch?.holder
    }
}
