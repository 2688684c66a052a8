import Dispatch
import LocalMachine
import Synchronization
import Testing

@testable import LatchClient

/// `Tests/System/clients/application` has the trait, and tests the way to swift-metrics.
@Suite("The metrics of the client")
struct MetricsTests {
    @Test("behind a blocked backend the counts stay exact, and the memory bounded")
    func blocked() async throws {
        let reports = Mutex<[ClientMetrics.Report]>([])
        let gate = DispatchSemaphore(value: 0)
        let metrics = ClientMetrics { report in
            reports.withLock { $0.append(report) }
            gate.wait()
            gate.signal()
        }
        let meter = ParticipantMeter(metrics)
        try await until("the backend blocks") { reports.withLock { $0.count == 1 } }
        let grants = ClientMetrics.capacity / 2 + 1
        for number in 0..<grants {
            meter.note(.began(token: 1, term: 1, slot: 0))
            meter.note(.ended(number == 0 ? .resigned : .failed("latch \(number)")))
            meter.note(.queued(position: 2))
        }
        // This participant never gets a lease.
        _ = ParticipantMeter(metrics)
        gate.signal()
        let last = try await eventually("the report") { reports.withLock { $0.dropFirst().first } }
        #expect(last.counts == ["grants_total": grants, "dropped_times_total": 2])
        #expect(last.losses == ["failed": grants - 1])
        #expect(last.gauges == ["waiters": 1, "holders": 0])
        #expect(last.times.count == ClientMetrics.capacity)
        meter.note(.over(.resigned))
        try await until("the end") { reports.withLock { $0.last?.gauges["waiters"] == 0 } }
    }
}
