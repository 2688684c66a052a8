import ClusterHarness
import LatchClient
import Synchronization
import Testing

/// The load of an operator's session: it takes and leaves a latch all the time. No call may fail.
final class SteadyWriter: Sendable {
    private let grants = Atomic(0)
    /// Its result is the longest time for one grant.
    private let task = Mutex<Task<Duration, any Error>?>(nil)

    init(_ client: LatchCluster) {
        task.withLock { $0 = Task { try await write(client) } }
    }

    private func write(_ client: LatchCluster) async throws -> Duration {
        var longest = Duration.zero
        while !Task.isCancelled {
            let began = ContinuousClock.now
            do {
                try await client.withLatch("load", ttl: .seconds(10)) { _ in }
            } catch  where Task.isCancelled { break }
            longest = max(longest, .now - began)
            grants.wrappingAdd(1, ordering: .relaxed)
        }
        return longest
    }

    /// Waits for twenty more grants.
    func progress() async throws {
        let goal = grants.load(ordering: .relaxed) + 20
        _ = try await eventually("more grants") {
            grants.load(ordering: .relaxed) >= goal ? true : nil
        }
    }

    func cancel() { task.withLock { $0 }?.cancel() }

    /// Ends the load. Its longest pause may be a few elections, because test machines are slow.
    func finish() async throws {
        cancel()
        let longest = try #require(try await task.withLock { $0 }?.value)
        #expect(longest < .seconds(5))
    }
}
