import ClusterHarness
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

/// Waits until a condition is true.
func eventually(_ what: String, _ holds: () async throws -> Bool) async throws {
    let deadline = ContinuousClock.now + .seconds(60)
    while try await !holds() {
        guard ContinuousClock.now < deadline else { throw Missed(what: what) }
        try await Task.sleep(for: .milliseconds(10))
    }
}

/// Runs a test in which a real TTL must run out. It begins again with a longer TTL if that happens
/// before a call has ended, as on a stalled machine.
func withShortTTL(_ milliseconds: UInt64, _ body: (Duration) async throws -> Void) async throws {
    try await withShortTime(milliseconds) { time in
        do {
            try await body(.milliseconds(time))
        } catch let error as LatchError {
            let isLate = [.unreachable, .sessionLost, .grantLost].contains(error.code)
            throw isLate ? TooSlow(description: "\(error)") : error
        }
    }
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
        try await eventually("it works") { grants.withLock { !$0.isEmpty } }
        running.cancel()
        try await body(grants.withLock { $0[0] })
        endWork.finish()
        try await running.value
        return latch.state
    }
}
