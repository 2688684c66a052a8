import Logging
import Synchronization

/// Logs the losses of one participant, and each long wait without a time limit.
final class ParticipantLog: Sendable {
    private struct State {
        weak var participation: Acquisition?
        var token: UInt64 = 0
        var wait: UInt64?
    }

    /// The grants under which the current task works.
    @TaskLocal private static var held: [(name: LatchName, grant: Grant)] = []

    private let request: ParticipationRequest
    private let log: ClientLog
    /// A grant of the same latch, under which the caller works.
    private let outer: Grant?
    private let state: Mutex<State> = Mutex(State())

    init(_ request: ParticipationRequest, to log: ClientLog) {
        self.request = request
        self.log = log
        outer = Self.held.last { request.names.contains($0.name) }?.grant
    }

    /// Runs the program's work, so that the log can tell if it waits for its own latch.
    /// Reports the failure of a preferred participant, by which the cluster sees a crash loop.
    static func work<Value>(
        under grant: Grant, of request: ParticipationRequest,
        _ body: @Sendable (Grant) async throws -> Value
    ) async throws -> Value {
        do {
            let value: Value = try await $held.withValue(held + request.names.map { ($0, grant) }) {
                try await body(grant)
            }
            // An election steps down even if its drain is called off.
            if !request.isStandby || !grant.isDraining { grant.finish() }
            return value
        } catch {
            let isPreferred: Bool = request.mode.priority != 0 || request.mode.preempt != nil
            if isPreferred, !(error is CancellationError), !Task.isCancelled, !grant.isDraining {
                grant.reportFailure()
            }
            throw error
        }
    }

    func watch(_ participation: Acquisition) {
        state.withLock { state in
            state.participation = participation
            beginWait(&state)
        }
    }

    func note(_ change: ParticipantTracker.Change) {
        state.withLock { state in
            switch change {
            case .queued: beginWait(&state)
            case .began(let token, _, _):
                state.token = token
                state.wait.take().map(log.endWait)
            case .ended(let reason):
                guard reason != .resigned else { return }
                log.say(
                    .warning, "the grant with token \(state.token) is lost: \(reason)", of: request)
            case .draining:
                log.say(
                    .info, "the holder of token \(state.token) is asked to release it", of: request)
                guard request.mode.keepsGrant, !(request.isStandby && request.isBlock) else {
                    return
                }
                LibraryThread.releases.start { [token = state.token] in
                    await self.warnIfOverdue(token)
                }
            case .over: state.wait.take().map(log.endWait)
            case .jeopardy, .confirmed: break
            }
        }
    }

    /// Warns once if the holder keeps a preemptor waiting beyond the time of its drain.
    private func warnIfOverdue(_ token: UInt64) async {
        while (try? await rest(for: .milliseconds(250))) != nil,
            let last = state.withLock({ $0.participation })?.current, last.held == token
        {
            guard last.drains.running?.kind == .preemption,
                last.drains.drain(of: token, at: .now)?.remaining == .zero
            else { continue }
            let text: String =
                "a preemptor still waits. To yield, watch Grant.isDraining, use elect, or pass "
                + "priority: -1. To refuse, pass preemptible: false"
            return log.say(.warning, text, of: request)
        }
    }

    private func beginWait(_ state: inout State) {
        guard state.wait == nil, request.waitsUntil == nil else { return }
        state.wait = log.beginWait(of: request) { self.waitText }
    }

    private var waitText: String? {
        guard let participation = state.withLock({ $0.participation }),
            participation.end == nil
        else { return nil }
        if outer?.isValid == true {
            return "still waiting for itself: the call was made under a grant of the same latch"
        }
        if let pause: LatchPause = participation.report.pause {
            return "still waiting; it was \(pause)"
        }
        let holder: String = participation.report.holder
        return holder.isEmpty || !participation.current.awaitsGrant
            ? "still waiting for the cluster" : "still waiting; \(quoted(holder)) held it last"
    }
}
