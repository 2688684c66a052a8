import RaftCore
import Synchronization

/// The status that the node shows to other threads, and the observers of its readiness.
final class StatusPublication: Sendable {
    /// The longest time between a change and its publication, in milliseconds.
    static let interval: UInt64 = 20

    private struct State {
        var status: NodeStatus
        var leadership = Leadership()
        var moment = Instant(milliseconds: 0)
        var observers: [@Sendable (Readiness) -> Void] = []
    }

    private let state: Mutex<State>
    /// The moment of the first status.
    let started: Instant
    let beacon: Beacon = Beacon()
    /// The moment from which the next refusal for a limit may get a log line.
    let nextLimitReport: Atomic<UInt64> = Atomic(0)

    init(_ status: NodeStatus) {
        state = Mutex(State(status: status))
        started = status.moment
    }

    /// The newest published status.
    var status: NodeStatus { state.withLock { $0.status } }

    /// Calls `observer` with the present readiness and with every change of it.
    func observe(_ observer: @escaping @Sendable (Readiness) -> Void) {
        let readiness = state.withLock { state in
            state.observers.append(observer)
            return state.status.readiness
        }
        observer(readiness)
    }

    /// Whether to publish at `now`: at once after a change of leadership, otherwise after the
    /// interval.
    func isDue(_ leadership: Leadership, at now: Instant) -> Bool {
        state.withLock {
            leadership != $0.leadership || now.milliseconds(since: $0.moment) >= Self.interval
        }
    }

    func publish(_ status: NodeStatus, _ leadership: Leadership, at now: Instant) {
        let observers = state.withLock { state in
            let isChanged = state.status.readiness != status.readiness
            (state.status, state.leadership, state.moment) = (status, leadership, now)
            return isChanged ? state.observers : []
        }
        for observer in observers { observer(status.readiness) }
    }
}
