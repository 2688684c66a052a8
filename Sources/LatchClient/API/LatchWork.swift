import Synchronization

/// Runs the work of a ``Latch``, once for each grant. Two runs never overlap.
final class LatchWork: Sendable {
    private struct State {
        var task: Task<Void, Never>?
        var failure: (any Error)?
    }

    private let body: (@Sendable (Grant) async throws -> Void)?
    private let request: ParticipationRequest
    private let log: ClientLog
    private let state = Mutex(State())

    init(
        _ body: (@Sendable (Grant) async throws -> Void)?, of request: ParticipationRequest,
        log: ClientLog
    ) {
        self.request = request
        self.log = log
        self.body = body
    }

    /// The error that the work threw under a valid grant.
    var failure: (any Error)? { state.withLock { $0.failure } }

    /// Starts the work for each new grant, and cancels it when the grant is over. Returns when the
    /// states end or the task is cancelled. If the work fails, ends the participation.
    func follow(_ hold: LatchHold) async {
        var latest: Grant?
        for await state in hold.states {
            if let grant = state.grant {
                if grant != latest { start(grant, of: hold.participation) }
                latest = grant
            } else {
                cancel()
            }
        }
    }

    /// Starts the work for `grant` after the work for the grant before has ended.
    private func start(_ grant: Grant, of participation: any Participation) {
        guard let body else { return }
        state.withLock { state in
            let before = state.task
            before?.cancelAside()
            state.task = Task {
                await self.waitForEnd(of: before)
                // The grant may be lost by now, because the earlier work took long to end.
                guard grant.isValid, !Task.isCancelled else { return }
                do {
                    try await ParticipantLog.work(under: grant, of: self.request.name, body)
                } catch {
                    guard !Task.isCancelled, grant.isValid else { return }
                    self.state.withLock { $0.failure = error }
                    participation.endLocally(.resigned)
                }
            }
        }
    }

    /// Cancels the work.
    func cancel() {
        state.withLock { $0.task }?.cancelAside()
    }

    /// Waits until the work has ended.
    func waitForEnd() async {
        await waitForEnd(of: state.withLock { $0.task })
    }

    private func waitForEnd(of task: Task<Void, Never>?) async {
        guard let task else { return }
        let wait: UInt64 = log.beginWait(of: request) { "still waiting for cancelled work to end" }
        await task.value
        log.endWait(wait)
    }
}
