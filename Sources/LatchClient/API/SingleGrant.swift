import Logging
import Synchronization

/// Runs the body of `withLatch` under the first grant of one participation.
final class SingleGrant: Sendable {
    private struct State {
        var grant: (token: UInt64, term: UInt64, slot: Int)?
        var loss: LossReason?
        var cancelWork: (@Sendable () -> Void)?
        var hasWorkEnded: Bool = false
    }

    /// The end of one attempt.
    enum Outcome<Value: Sendable> {
        case done(Value)
        /// The place in the queue or the grant was lost before the body could begin.
        case lost(LossReason, UnseenTerm)
    }

    private let state = Mutex(State())

    /// Takes part in the latch, runs `body` under the grant, and leaves.
    /// - Parameter unseen: The terms that earlier attempts of this call may have begun.
    static func run<Value: Sendable>(
        _ request: ParticipationRequest, on cluster: LatchCluster, after unseen: UnseenTerm,
        _ body: @escaping @Sendable (Grant) async throws -> Value
    ) async throws -> Outcome<Value> {
        let single = SingleGrant()
        let participation = try await cluster.participate(request, after: unseen) { change, _ in
            single.note(change)
        }
        let outcome: Result<Outcome<Value>, any Error>
        do {
            outcome = .success(try await single.takePart(in: participation, body))
        } catch {
            outcome = .failure(error)
        }
        await cluster.finishShutdown(after: participation)
        return try outcome.get()
    }

    private func takePart<Value: Sendable>(
        in participation: Acquisition, _ body: @escaping @Sendable (Grant) async throws -> Value
    ) async throws -> Outcome<Value> {
        let grant: Grant?
        do {
            grant = try await waitForGrant(in: participation)
        } catch {
            // A caller that has waited in vain should not wait for a silent cluster too.
            await participation.tryToLeave()
            throw error
        }
        if let grant, let value = try await work(under: grant, in: participation, body) {
            return .done(value)
        }
        if grant == nil { await participation.tryToLeave() }
        let reason: LossReason = participation.end ?? .removed
        participation.calls.log.say(.info, "joining again: \(reason)", of: participation.request)
        return .lost(reason, participation.report.unseen)
    }

    private func note(_ change: ParticipantTracker.Change) {
        state.withLock { state in
            switch change {
            case .began(let token, let term, let slot):
                state.grant = state.grant ?? (token, term, slot)
            case .ended(let reason):
                state.loss = state.loss ?? reason
                if !state.hasWorkEnded { state.cancelWork.take()?() }
            case .queued, .jeopardy, .confirmed, .draining, .over: break
            }
        }
    }

    private func waitForGrant(in participation: Acquisition) async throws -> Grant? {
        try await participation.waitForGrant()
        try Task.checkCancellation()
        guard let (token, term, slot) = state.withLock({ $0.grant }) else {
            if let failure = participation.report.failure { throw failure }
            // Only the end of the time to wait resigns here.
            guard participation.end == .resigned else { return nil }
            throw LatchError.waitedTooLong(
                for: participation.awaitedLatch, pause: participation.report.pause)
        }
        return Grant(fencingToken: token, term: term, slot: slot, tracker: participation)
    }

    /// Runs `body`, and leaves. Cancels `body` when the grant is lost.
    private func work<Value: Sendable>(
        under grant: Grant, in participation: Acquisition,
        _ body: @escaping @Sendable (Grant) async throws -> Value
    ) async throws -> Value? {
        let work = Task {
            var result: Result<Value?, any Error> = .success(nil)
            do {
                // This task may have waited long for a thread.
                if grant.isValid {
                    let request: ParticipationRequest = participation.request
                    result = .success(
                        try await ParticipantLog.work(under: grant, of: request, body))
                }
            } catch {
                result = .failure(error)
            }
            return (result, self.leave(participation))
        }
        let isLost = state.withLock { state in
            state.cancelWork = {
                work.cancelAside()
                LibraryThread.releases.start {
                    await participation.calls.log.outwait(work, of: participation.request)
                }
            }
            return state.loss != nil && !state.hasWorkEnded
        }
        if isLost { work.cancel() }
        let (result, leaving) = await withTaskCancellationHandler {
            await work.value
        } onCancel: {
            work.cancel()
        }
        state.withLock { $0.cancelWork = nil }
        let loss: LossReason? = await leaving.value
        // A body that stopped because of the loss is told the reason. Every other result stays.
        if case .failure(let error) = result, error is CancellationError, !Task.isCancelled,
            let loss
        {
            throw LatchError(
                .grantLost, "the grant with token \(grant.fencingToken) is over: \(loss)")
        }
        return try result.get()
    }

    /// Leaves the latch, without waiting until the caller's task gets a thread. If no node confirms
    /// it, the library goes on in the background.
    /// - Returns: The task that leaves. Its result is the loss under the work, if there was one.
    private func leave(_ participation: Acquisition) -> Task<LossReason?, Never> {
        let loss: LossReason? = state.withLock { state in
            state.hasWorkEnded = true
            return state.loss
        }
        return LibraryThread.releases.start {
            try? await participation.leaveInTime()
            if participation.end != .resigned { await participation.calls.log.flush() }
            return loss
        }
    }
}

extension LatchError {
    static func waitedTooLong(for latch: LatchName, pause: LatchPause? = nil) -> LatchError {
        LatchError(
            .waitedTooLong,
            "the latch \(quoted(latch.name)) was not granted in the time given"
                + (pause.map { ": \($0)" } ?? ""))
    }
}
