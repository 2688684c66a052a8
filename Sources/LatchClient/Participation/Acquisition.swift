import GRPCCore
import LatchAPI
import NIOCore
import SwiftProtobuf
import Synchronization

/// A participation under a ``SharedLease``: one Acquire and one Release. It has a stream only while
/// it waits. It makes the calls, and the ``LeaseRules`` of its lease decide what they mean.
///
/// Call either ``run()`` or ``waitForGrant()``, once. Then leave. It never joins again.
final class Acquisition: Sendable {
    /// Receives each change once and in order. It runs under the lock of the lease, so it must not
    /// ask an acquisition, or block.
    typealias Listener = @Sendable (ParticipantTracker.Change, Acquisition) -> Void
    private typealias Method = Latchd_V1_LatchService.Method

    /// The lock of the lease comes before the lock of this state.
    private struct State {
        var requestID: UInt64 = 0
        /// The state of the member until it has joined, and after its end.
        var member: MemberRules
        var calls: [(end: DirectCall.End, endpoint: Endpoint, began: ContinuousClock.Instant)] = []
    }

    /// An earlier attempt has used up the request id, and its answer was lost. The next attempt
    /// has a new id.
    private struct UsedUp: Error, CustomStringConvertible {
        let description: String = "the request was refused or over before an answer came"
    }

    let request: ParticipationRequest
    /// Rings after each change, without a lock.
    let watchers: Watchers = Watchers()
    let lease: SharedLease
    private let listener: Listener
    private let state: Mutex<State>
    /// Rings after each notice.
    private let alarm: Alarm = Alarm()

    init(_ member: MemberRules, under lease: SharedLease, listener: @escaping Listener) {
        request = member.request
        self.lease = lease
        self.listener = listener
        state = Mutex(State(member: member))
    }

    var calls: Calls { lease.calls }
    var report: ParticipationReport { look { member, _ in member.report } }
    private var isPlaced: Bool { look { member, _ in member.isPlaced } }
    var requestID: UInt64 { state.withLock { $0.requestID } }

    // MARK: The member in the rules

    private func look<Value: Sendable>(
        _ body: (MemberRules, ContinuousClock.Instant) -> Value
    ) -> Value {
        lease.read { rules, now in
            state.withLock { body(rules.members[$0.requestID] ?? $0.member, now) }
        }
    }

    /// The clock is read under the lock. So a token that is over for one task is never valid for
    /// another task later.
    func read<Value: Sendable>(
        _ body: (ParticipantTracker, ContinuousClock.Instant) -> Value
    ) -> Value {
        look { body($0.tracker, $1) }
    }

    func update(
        _ body: (inout ParticipantTracker, ContinuousClock.Instant) -> [ParticipantTracker.Change]
    ) {
        lease.change { rules, now in rules.update(requestID, at: now) { body(&$0.tracker, now) } }
    }

    /// Applies the passing of time, and reports the changes to the listener.
    func advance() {
        update { $0.advance(to: $1) }
    }

    /// A copy of the tracker.
    var current: ParticipantTracker { read { tracker, _ in tracker } }
    var end: LossReason? { current.end }
    var lifetime: Lifetime { current.lifetime }

    func holds(_ token: UInt64) -> Bool {
        read { $0.holds(token, at: $1) }
    }

    func note(exitStatus: UInt8, of token: UInt64) {
        update { tracker, _ in
            tracker.note(exitStatus: exitStatus, of: token)
            return []
        }
    }

    func deadline(of token: UInt64) -> ContinuousClock.Instant {
        read { $0.deadline(of: token, at: $1) }
    }

    func ask() -> LeaseRules.Ask { lease.change { $0.ask(requestID, at: $1) } }

    /// Takes a request id. Runs under the lock of the lease.
    func join(_ rules: inout LeaseRules, at now: ContinuousClock.Instant) -> UInt64 {
        state.withLock { state in
            state.requestID = rules.join(request, after: state.member.report.unseen, at: now)
            lease.session?.identify(state.requestID, in: &rules, at: now)
            return state.requestID
        }
    }

    /// Tells the listener. Runs under the lock of the lease.
    func record(_ notice: LeaseRules.Notice) {
        if let last = notice.last { state.withLock { $0.member = last } }
        for change in notice.changes { listener(change, self) }
    }

    /// Wakes and starts tasks. Runs after ``record(_:)``, without a lock.
    func react(to notice: LeaseRules.Notice) {
        if notice.last?.isUsedUp == false {
            for call in state.withLock({ $0.calls }) { call.end.fail(CancellationError()) }
        }
        if let index = notice.withdrawal {
            LibraryThread.releases.start { await self.outlast(withdrawal: index) }
        }
        if let last = notice.last { lease.session?.noteEnd(of: self, last.tracker) }
        alarm.ring()
        watchers.ring()
    }

    // MARK: Taking part

    /// Takes the place and keeps it, until the participation is over or the task is cancelled.
    /// If the caller does not leave after that, the latch is free after the TTL. A failed Acquire
    /// is in ``report``, and a failed Join throws.
    func run() async throws {
        defer { if look({ member, _ in member.release != .afterBlock }) { abandon() } }
        lease.session?.waitWithoutLimit(self)
        try await follow(untilGrant: false)
    }

    /// Takes the place, and keeps it until the caller leaves. Returns when the first grant has
    /// begun, the participation is over, or the task is cancelled.
    func waitForGrant() async throws {
        try await follow(untilGrant: true)
    }

    /// Takes the place, and asks for it again whenever a stream breaks or a hand-over moves it.
    private func follow(untilGrant: Bool) async throws {
        try await takePlace()
        while case let last = current, last.end == nil, !Task.isCancelled {
            if untilGrant, last.hasBegun { return }
            if last.awaitsGrant, lease.session == nil {
                await askAgain()
            } else {
                await alarm.wait()
            }
        }
    }

    /// Repeats the Acquire until a node reports a place, and reads that stream to its end.
    private func takePlace() async throws {
        if let session = lease.session { return try await session.join(self) }
        var plan = calls.plan
        // Only the keep-alives notice a frozen node soon, and they move the streams of their node.
        plan.wanted = lease.keeper.endpoint
        do {
            try await calls.perform(plan) { attempt in
                do {
                    try await self.acquire(in: attempt)
                } catch  where self.isPlaced {
                    if self.end == nil, !Task.isCancelled {
                        self.calls.recordOutcome(of: attempt.endpoint, failed: true)
                        self.calls.distrust(attempt)
                    }
                    // The time limit of a call does not apply to a participant that waits.
                    throw CancellationError()
                }
            }
        } catch let failure as LatchError {
            lease.change { rules, now in
                // A late answer may have come after the last attempt.
                rules.update(requestID, at: now) {
                    $0.isPlaced ? [] : $0.end(with: failure, at: now)
                }
            }
        } catch  where isPlaced || (end != nil && !Task.isCancelled) {
            return
        }
    }

    /// Repeats the Acquire of a participant that has a place, until it holds or is out.
    private func askAgain() async {
        // Each call has its own limits for silence.
        let stream = StreamFollower(calls, patience: nil, isOfSession: true)
        try? await stream.run(preferring: { lease.keeper.endpoint }) { attempt in
            do {
                try await self.acquire(in: attempt)
            } catch  where self.end != nil {
                return
            }
            if self.current.awaitsGrant { throw RPCError.endOfStream }
        } onBreak: { error, _, _ in
            guard let error = error as? LatchError, error.code == .shutDown else { return }
            endLocally(.failed(error.description))
            throw error
        }
    }

    /// Repeats the Acquire of a holder whose right was withdrawn, or whose loss may be missing,
    /// until a node confirms the token or the grant ends.
    private func outlast(withdrawal index: UInt64) async {
        var plan = calls.plan
        (plan.isOfSession, plan.lane) = (true, .releases)
        var isDoubted: Bool {
            read { last, _ in last.end == nil && last.isWithdrawn && last.withdrawalIndex == index }
        }
        while isDoubted {
            try? await calls.perform(plan) { try await self.acquire(in: $0) }
            if isDoubted { await calls.pause(for: lease.schedule.pause) }
        }
    }

    /// Makes one Acquire. Returns after its last response.
    private func acquire(in attempt: Calls.Attempt) async throws {
        let ask: LeaseRules.Ask = ask()
        guard ask.isWanted else { throw CancellationError() }
        do {
            try await calls.call(
                request.mode.isExtra
                    ? Method.AcquireExtra.descriptor
                    : request.mode.isPlain
                        ? Method.Acquire.descriptor : Method.AcquireInMode.descriptor,
                request.wire(leaseID: lease.id, requestID: ask.requestID), in: attempt,
                isStream: true
            ) { end in
                let hasEnded: Bool = state.withLock { state in
                    state.calls.append((end, attempt.endpoint, .now))
                    return state.member.tracker.end != nil
                }
                end.futureResult.whenComplete { _ in
                    self.state.withLock { $0.calls.removeAll { $0.end == end } }
                }
                if hasEnded { end.fail(CancellationError()) }
            } onResponse: {
                try self.receive(Latchd_V1_AcquireResponse(serializedBytes: $0), to: ask)
            }
        } catch {
            let failure: any Error = request.mode.isPlain ? error : Refusal.ofModes(error)
            lease.change { $0.fail(ask, with: failure, at: $1) }
            throw failure
        }
    }

    /// Applies a response. Returns whether it is the last one of its stream.
    private func receive(
        _ response: Latchd_V1_AcquireResponse, to ask: LeaseRules.Ask
    ) throws -> Bool {
        guard !response.heartbeat, let answer = MemberRules.Answer(response, to: request)
        else { return false }
        let group: [ParticipantTracker.GroupGrant] = try request.group(in: response)
        lease.change { rules, now in
            rules.receive(
                answer, index: response.index, to: ask, sessionID: response.sessionID,
                holder: response.state == .holding ? nil : response.holder,
                waitsFor: min(Int(response.waitsFor), request.mode.also.count), group: group,
                pause: response.pauses.first.map(LatchPause.init), at: now)
        }
        guard requestID == ask.requestID else { throw UsedUp() }
        return response.state != .queued
    }

    /// Leaves an overtaken endpoint, if the call there began before `moment`.
    func leave(_ endpoint: Endpoint, before moment: ContinuousClock.Instant) {
        for call in state.withLock({ $0.calls })
        where call.endpoint == endpoint && call.began < moment {
            call.end.fail(
                RPCError(code: .unavailable, message: "the node does not answer keep-alives"))
        }
    }

    // MARK: The end

    /// Ends the participation without a message to the servers.
    func endLocally(_ reason: LossReason) {
        update { $0.resign(reason, at: $1) }
    }

    /// Takes no more renewals. A grant ends at its present deadline, and the latch passes on later.
    func abandon() {
        if let session = lease.session { return session.abandon(self) }
        lease.change { $0.abandon(requestID, at: $1) }
    }

    /// The participant holds nothing as soon as this call begins. A second call is harmless.
    /// - Throws: ``LatchError`` if no node confirms it in time.
    func leave(within timeout: Duration) async throws {
        try await lease.release(within: timeout) { rules, now in
            rules.release(requestID, at: now)
            return requestID
        }
    }
}
