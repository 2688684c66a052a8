import CoreMetrics
import Dispatch
import LatchTesting
import MetricsTestKit
import Shop
import Synchronization
import Testing

/// A backend whose every call blocks until the gate opens.
final class BlockedBackend: MetricsFactory {
    let recorded = TestMetrics()
    let gate = DispatchSemaphore(value: 0)
    let calls = Mutex(0)

    private func pass() -> TestMetrics {
        calls.withLock { $0 += 1 }
        gate.wait()
        gate.signal()
        return recorded
    }

    func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        pass().makeCounter(label: label, dimensions: dimensions)
    }

    func makeRecorder(
        label: String, dimensions: [(String, String)], aggregate: Bool
    ) -> any RecorderHandler {
        pass().makeRecorder(label: label, dimensions: dimensions, aggregate: aggregate)
    }

    func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
        pass().makeTimer(label: label, dimensions: dimensions)
    }

    func destroyCounter(_ handler: any CounterHandler) {}
    func destroyRecorder(_ handler: any RecorderHandler) {}
    func destroyTimer(_ handler: any TimerHandler) {}
}

@Suite("An application outside the checkout", .timeLimit(.minutes(3))) @MainActor
struct ShopTests {
    private func until(_ condition: () -> Bool) async throws {
        while !condition() { try await Task.sleep(for: .milliseconds(20)) }
    }

    @Test("the application keeps its own modules, and sees Endpoint through the alias")
    func names() {
        #expect(modules == ["Files", "Sockets"])
        #expect(Endpoint("127.0.0.1:1")?.port == 1)
    }

    @Test("a blocked backend delays no renewal, loss or shutdown, and gets all numbers later")
    func metrics() async throws {
        let backend = BlockedBackend()
        MetricsSystem.bootstrap(backend)
        try await LatchTestServer.run { server in
            let (beginning, begin) = AsyncStream<Void>.makeStream()
            let report = Task { try await makeReport(on: server.client()) { begin.finish() } }
            for await _ in beginning {}
            try await until { backend.calls.withLock { $0 > 0 } }
            try await server.client().withLatch("renewed", ttl: .seconds(20)) { grant in
                let first = grant.deadline
                while grant.deadline <= first { try await Task.sleep(for: .milliseconds(20)) }
            }
            try await server.evict("report")
            let error = await #expect(throws: LatchError.self) { try await report.value }
            #expect(error?.code == .grantLost)
        }
        #expect(backend.calls.withLock { $0 } == 1)
        backend.gate.signal()

        let seen = backend.recorded
        try await until {
            ["latchd_client_holders", "latchd_client_waiters"].allSatisfy {
                (try? seen.expectGauge($0))?.lastValue == 0
            }
        }
        #expect(try seen.expectCounter("latchd_client_grants_total").totalValue == 2)
        let losses = try seen.expectCounter("latchd_client_losses_total", [("reason", "evicted")])
        #expect(losses.totalValue == 1)
        #expect(try seen.expectTimer("latchd_client_wait_seconds").values.count == 2)
        #expect(try seen.expectTimer("latchd_client_hold_seconds").values.count == 2)
    }
}
