import Synchronization

/// Counts the waits, grants and losses of one participant. A group of latches counts once.
final class ParticipantMeter: Sendable {
    /// The raw value names the gauge.
    private enum Role: String {
        case waiters
        case holders
    }

    private let metrics: ClientMetrics
    private let state: Mutex<(role: Role?, since: ContinuousClock.Instant)> = Mutex((nil, .now))

    init(_ metrics: ClientMetrics) {
        self.metrics = metrics
        become(.waiters)
    }

    /// A participant that gets no lease ends without any change.
    deinit { become(nil) }

    func note(_ change: ParticipantTracker.Change) {
        switch change {
        case .queued: become(.waiters)
        case .began:
            count("grants_total")
            become(.holders)
        case .ended(let reason):
            if let label = Self.label(of: reason) {
                metrics.add { $0.losses[label, default: 0] += 1 }
            }
            become(nil)
        case .over: become(nil)
        case .jeopardy: count("jeopardies_total")
        case .draining: count("drains_total")
        case .confirmed: break
        }
    }

    private func count(_ name: String) {
        metrics.add { $0.counts[name, default: 0] += 1 }
    }

    private func become(_ role: Role?) {
        state.withLock { state in
            guard state.role != role else { return }
            let (old, time): (Role?, Duration) = (state.role, state.since.duration(to: .now))
            state = (role, .now)
            metrics.add { report in
                if let old { report.gauges[old.rawValue, default: 0] -= 1 }
                if let role { report.gauges[role.rawValue, default: 0] += 1 }
                if old == .holders { report.times.append(("hold_seconds", time)) }
                if role == .holders { report.times.append(("wait_seconds", time)) }
            }
        }
    }

    /// Nil if the end is no loss. The text of a failure may contain names, so it is left out.
    private static func label(of reason: LossReason) -> String? {
        switch reason {
        case .resigned: nil
        case .sessionEnded: "session_ended"
        case .deadlinePassed: "deadline_passed"
        case .removed: "removed"
        case .evicted: "evicted"
        case .handedOver: "handed_over"
        case .deleted: "deleted"
        case .restored: "restored"
        case .failed: reason == .preempted ? "preempted" : "failed"
        }
    }
}
