import Dispatch
import Synchronization

#if Metrics
import CoreMetrics
#endif

/// The metrics of all clients of a process. A backend may block, so the numbers add up here until
/// a thread of their own reports them. No method calls the backend, so all are safe under a lock.
final class ClientMetrics: Sendable {
    /// The numbers since the last report. No key comes from a user, so only the times need a bound.
    struct Report: Sendable {
        var counts: [String: Int] = [:]
        /// The lost grants, by reason.
        var losses: [String: Int] = [:]
        var times: [(name: String, time: Duration)] = []
        /// These are totals, which stay from one report to the next.
        var gauges: [String: Int] = [:]
    }

    /// The largest number of times that wait for the backend. Further ones are only counted.
    static let capacity: Int = 10_000

    #if Metrics
    static let shared: ClientMetrics? = ClientMetrics { report in
        let prefix: String = "latchd_client_"
        for (name, count) in report.counts { Counter(label: prefix + name).increment(by: count) }
        for (reason, count) in report.losses {
            Counter(label: prefix + "losses_total", dimensions: [("reason", reason)])
                .increment(by: count)
        }
        for (name, time) in report.times {
            CoreMetrics.Timer(label: prefix + name, preferredDisplayUnit: .seconds)
                .recordSeconds(time / Duration.seconds(1))
        }
        for (name, value) in report.gauges { Gauge(label: prefix + name).record(value) }
    }
    #else
    static let shared: ClientMetrics? = nil
    #endif

    private let backend: @Sendable (Report) -> Void
    private let queue: DispatchQueue = DispatchQueue(label: "latchd.metrics")
    private let state: Mutex<(report: Report, isDue: Bool)> = Mutex((Report(), false))

    init(backend: @escaping @Sendable (Report) -> Void) {
        self.backend = backend
    }

    func add(_ change: (inout Report) -> Void) {
        let wasDue: Bool = state.withLock { state in
            change(&state.report)
            while state.report.times.count > Self.capacity {
                state.report.times.removeLast()
                state.report.counts["dropped_times_total", default: 0] += 1
            }
            defer { state.isDue = true }
            return state.isDue
        }
        if !wasDue { queue.async { self.backend(self.take()) } }
    }

    private func take() -> Report {
        state.withLock { state in
            let report: Report = state.report
            state = (Report(gauges: report.gauges), false)
            return report
        }
    }
}
