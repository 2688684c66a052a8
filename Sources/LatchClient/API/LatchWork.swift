import Synchronization

/// Runs the work of a ``Latch``, once for each grant. Two runs never overlap.
final class LatchWork: Sendable {
    private struct State {
        var task: Task<Void, Never>?
        var failure: (any Error)?
    }

    private let body: (@Sendable (Grant) async throws -> Void)?
    private let request: ParticipationRequest
    /// The shortest time that the work has to end after a request to drain.
    private let patience: Duration
    private let log: ClientLog
    private let state = Mutex(State())

    init(
        _ body: (@Sendable (Grant) async throws -> Void)?, of request: ParticipationRequest,
        patience: Duration, log: ClientLog
    ) {
        self.patience = patience
        self.request = request
        self.log = log
        self.body = body
    }

    /// The error that the work threw under a valid grant.
    var failure: (any Error)? { state.withLock { $0.failure } }

    /// Starts the work for each new grant, and cancels it when the grant is over. Returns when the
    /// states end or the task is cancelled. If the work fails, ends the participation.
    /// - Returns: The last grant.
    func follow(_ hold: LatchHold) async -> Grant? {
        var latest: Grant?
        var steppingDown: Task<Void, Never>?
        defer { steppingDown?.cancel() }
        for await state in hold.states {
            guard let grant = state.grant else {
                cancel()
                continue
            }
            guard grant != latest else { continue }
            latest = grant
            // Without `body` the program works elsewhere, and nobody knows when it has stopped.
            guard body != nil else { continue }
            start(grant, of: hold.participation)
            steppingDown?.cancel()
            steppingDown = LibraryThread.releases.start { [work = current] in
                await self.stepDown(from: grant, of: hold, after: work)
            }
        }
        return latest
    }

    /// Waits for a request to drain. Then ends `work`, and after that the participation.
    private func stepDown(from grant: Grant, of hold: LatchHold, after work: Task<Void, Never>?)
        async
    {
        guard let drain = await grant.draining() else { return }
        work?.cancelAside()
        let limit: ContinuousClock.Instant = .now + max(drain.remaining, patience)
        let impatience: Task<Bool, Never> = LibraryThread.releases.start {
            guard self.request.mode.hearsDrain else {
                return await self.end(overdue: grant, of: hold)
            }
            // The request may be called off, and work that never ends must not keep the latch then.
            if (try? await rest(until: limit)) != nil, grant.isValid { hold.stopRenewing() }
            return false
        }
        await waitForEnd(of: work)
        impatience.cancel()
        let held: UInt64? = await impatience.value ? nil : grant.fencingToken
        hold.participation.update { tracker, now in
            tracker.held == held ? tracker.resign(.resigned, at: now) : []
        }
    }

    /// Ends the grant when a preemptor's time is over, because the work may watch nothing else. The
    /// renewals go on, so the latch stays held. Returns whether that time has come.
    private func end(overdue grant: Grant, of hold: LatchHold) async -> Bool {
        while (try? await rest(for: .milliseconds(100))) != nil, grant.isValid {
            guard let drain = grant.runningDrain, drain.kind == .preemption,
                drain.remaining == .zero
            else { continue }
            hold.participation.update { tracker, now in
                tracker.held == grant.fencingToken ? tracker.endGrant(.preempted, at: now) : []
            }
            return true
        }
        return false
    }

    private var current: Task<Void, Never>? { state.withLock { $0.task } }

    /// Starts the work for `grant` after the work for the grant before has ended.
    private func start(_ grant: Grant, of participation: Acquisition) {
        guard let body else { return }
        state.withLock { state in
            let before = state.task
            before?.cancelAside()
            state.task = Task {
                await self.waitForEnd(of: before)
                // The grant may be lost by now, because the earlier work took long to end.
                guard grant.isValid, !grant.isDraining, !Task.isCancelled else { return }
                do {
                    try await ParticipantLog.work(under: grant, of: self.request, body)
                } catch {
                    guard !Task.isCancelled, grant.isValid, !grant.isDraining else { return }
                    self.state.withLock { $0.failure = error }
                    participation.endLocally(.resigned)
                }
            }
        }
    }

    /// Cancels the work.
    func cancel() {
        current?.cancelAside()
    }

    /// Waits until the work has ended.
    func waitForEnd() async {
        await waitForEnd(of: current)
    }

    private func waitForEnd(of task: Task<Void, Never>?) async {
        if let task { await log.outwait(task, of: request) }
    }
}
