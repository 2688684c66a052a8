import Synchronization

/// A ``ParticipantTracker`` that several tasks share. Every access reads the clock under the lock.
/// So a token that is over for one task is never valid for another task later.
protocol SharedTracker: AnyObject, Sendable {
    /// Receives each change once and in order. It runs under the lock, so it must not use a tracker
    /// or block.
    typealias Listener = @Sendable (ParticipantTracker.Change, any SharedTracker) -> Void

    /// Rings after each change, without a lock.
    var watchers: Watchers { get }

    func read<Value: Sendable>(
        _ body: (ParticipantTracker, ContinuousClock.Instant) -> Value
    ) -> Value

    /// Changes the tracker, and reports the changes to the listener.
    func update(
        _ body: (inout ParticipantTracker, ContinuousClock.Instant) -> [ParticipantTracker.Change]
    )
}

extension SharedTracker {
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
}

/// The tracker of a session. An ``Acquisition`` keeps its own in the rules of its lease.
final class SessionTracker: SharedTracker {
    let watchers: Watchers = Watchers()
    private let tracker: Mutex<ParticipantTracker>
    private let listener: Listener
    /// Rings after each change.
    private let alarm = Alarm()

    init(_ tracker: ParticipantTracker, listener: @escaping Listener) {
        self.tracker = Mutex(tracker)
        self.listener = listener
    }

    func read<Value: Sendable>(
        _ body: (ParticipantTracker, ContinuousClock.Instant) -> Value
    ) -> Value {
        tracker.withLock { body($0, .now) }
    }

    func update(
        _ body: (inout ParticipantTracker, ContinuousClock.Instant) -> [ParticipantTracker.Change]
    ) {
        let isChanged = tracker.withLock { tracker in
            let changes = body(&tracker, .now)
            for change in changes { listener(change, self) }
            return !changes.isEmpty
        }
        guard isChanged else { return }
        alarm.ring()
        watchers.ring()
    }

    /// Applies each deadline when it passes; this needs no network. Returns when the participation
    /// is over or the task is cancelled.
    func watchTime() async {
        while !Task.isCancelled {
            advance()
            let current = current
            if current.end != nil { return }
            await alarm.wait(until: current.nextMoment)
        }
    }
}
