import ClusterHarness
import LocalMachine
import Synchronization

@testable import LatchClient

/// A time that never ends during a test. No renewal is due with such a TTL.
let long = Duration.seconds(3_600)

extension LatchSettings {
    /// Settings with short pauses, and with time limits that only a hang reaches.
    static func patient(_ change: (inout LatchSettings) -> Void = { _ in }) -> LatchSettings {
        var settings = LatchSettings()
        (settings.timeout, settings.attemptTimeout) = (.seconds(60), .seconds(60))
        (settings.patience, settings.streamPatience, settings.silentWait) = (long, long, long)
        settings.initialBackoff = .milliseconds(5)
        settings.maximumBackoff = .milliseconds(200)
        change(&settings)
        return settings
    }

    /// Patient settings with which renewals come often, even if the TTL cannot run out.
    static var renewing: LatchSettings { patient { $0.longestPeriod = .milliseconds(100) } }
}

struct Missed: Error {
    let what: String
}

extension LatchCluster {
    /// Runs a latch whose work ignores cancellation, and shuts it down. The work ends after `body`.
    /// - Returns: The last state of the latch.
    @discardableResult
    func withStubbornWork(
        ttl: Duration, patience: Duration, _ body: (Grant) async throws -> Void
    ) async throws -> ParticipantState {
        var configuration = Latch.Configuration()
        (configuration.ttl, configuration.shutdownPatience) = (ttl, patience)
        let (mayEnd, endWork) = AsyncStream<Void>.makeStream()
        defer { endWork.finish() }
        let grants = Mutex<[Grant]>([])
        let latch = try Latch("a", on: self, configuration: configuration) { grant in
            grants.withLock { $0.append(grant) }
            // This separate task is not cancelled.
            await Task { for await _ in mayEnd {} }.value
        }
        let running = Task { try await latch.run() }
        try await until("it works") { grants.withLock { !$0.isEmpty } }
        running.cancel()
        try await body(grants.withLock { $0[0] })
        endWork.finish()
        try await running.value
        return latch.state
    }
}
