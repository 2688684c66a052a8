import GRPCCore
import LatchAPI
import Testing

@testable import LatchClient

@Suite("The timeout after a write")
struct SlowWriteTests {
    @Test("it grows after a write without an answer, unless it is fixed", arguments: [false, true])
    func unanswered(stretches: Bool) async throws {
        let settings = LatchSettings.patient { $0.stretchesTimeout = stretches }
        try await ScriptedLeases.with(settings: settings) { leases, _, client in
            let calls = client.calls
            func release(within time: Duration) async throws {
                let overlap = Overlap()
                defer { overlap.close() }
                let _: Latchd_V1_ReleaseResponse = try await calls.withAttempt(
                    at: calls.endpoints[0], timeout: time, isOfSession: false, in: .calls,
                    overlap: overlap
                ) {
                    try await calls.write(
                        LatchMethod.Release.descriptor, Latchd_V1_ReleaseRequest(), in: $0
                    ).response
                }
            }
            try await release(within: long)
            #expect(calls.plan.timeout == settings.timeout)

            leases.change { $0.areReleasesUnanswered = true }
            await #expect(throws: RPCError.self) { try await release(within: .milliseconds(10)) }
            #expect(calls.plan.timeout == settings.timeout * (stretches ? 3 : 1))

            leases.change { $0.areReleasesUnanswered = false }
            try await release(within: long)
            #expect(calls.plan.timeout == settings.timeout)
        }
    }
}
