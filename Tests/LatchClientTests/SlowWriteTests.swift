import ClusterSharing
import GRPCCore
import LatchAPI
import Synchronization
import Testing

@testable import LatchClient

@Suite("The timeout after a write", .working)
struct SlowWriteTests {
    enum Write: CaseIterable {
        case withResponse, withoutResponse, stream

        func make(by calls: Calls, within time: Duration) async throws {
            let overlap = Overlap()
            defer { overlap.close() }
            try await calls.withAttempt(
                at: calls.endpoints[0], timeout: time, isOfSession: false, in: .calls,
                overlap: overlap
            ) { attempt in
                let release = LatchMethod.Release.descriptor
                switch self {
                case .withResponse:
                    let _: Latchd_V1_ReleaseResponse = try await calls.write(
                        release, Latchd_V1_ReleaseRequest(), in: attempt
                    ).response
                case .withoutResponse:
                    try await calls.call(release, Latchd_V1_ReleaseRequest(), in: attempt)
                case .stream:
                    try await calls.call(
                        LatchMethod.Acquire.descriptor, Latchd_V1_AcquireRequest(), in: attempt,
                        isStream: true, onResponse: { _ in true })
                }
            }
        }
    }

    @Test(
        "it grows after a write without an answer, unless it is fixed",
        arguments: Write.allCases, [false, true])
    func unanswered(write: Write, stretches: Bool) async throws {
        let settings = LatchSettings.patient { $0.stretchesTimeout = stretches }
        let isSilent = Mutex(false)
        try await ScriptedLeases.with(settings: settings) { _ in
            isSilent.withLock { $0 } ? .silent : .holding(token: 10)
        } _: { leases, _, client in
            let calls = client.calls
            try await write.make(by: calls, within: long)
            #expect(calls.plan.timeout == settings.timeout)

            leases.change { $0.areReleasesUnanswered = true }
            isSilent.withLock { $0 = true }
            await #expect(throws: RPCError.self) {
                try await write.make(by: calls, within: .milliseconds(10))
            }
            #expect(calls.plan.timeout == settings.timeout * (stretches ? 3 : 1))

            leases.change { $0.areReleasesUnanswered = false }
            isSilent.withLock { $0 = false }
            try await write.make(by: calls, within: long)
            #expect(calls.plan.timeout == settings.timeout)
        }
    }
}
