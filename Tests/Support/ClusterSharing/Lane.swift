import Foundation
package import Testing

/// Limits how many tests run at once, so that they do not overrun two cores. Every suite with real
/// clusters or clients is in one lane. A test that runs for five minutes ends the process.
package struct Lane: SuiteTrait, TestTrait, TestScoping {
    private actor Places {
        private var free: Int
        private var waiters: [CheckedContinuation<Void, Never>] = []

        init(_ count: Int) { free = count }

        func take() async {
            free -= 1
            if free < 0 { await withCheckedContinuation { waiters.append($0) } }
        }

        func giveBack() {
            free += 1
            if !waiters.isEmpty { waiters.removeFirst().resume() }
        }
    }

    private let places: Places
    package let isRecursive = true

    fileprivate init(width: Int) { places = Places(width) }

    package func provideScope(
        for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
    ) async throws {
        await places.take()
        defer { Task { await places.giveBack() } }
        // `.timeLimit` would count the wait for a place.
        let watchdog = Task {
            try await Task.sleep(for: .seconds(300))
            Issue.record("the test hangs")
            exit(1)
        }
        defer { watchdog.cancel() }
        try await function()
    }
}

private let (waitingLane, workingLane) = (Lane(width: 5), Lane(width: 2))

extension Trait where Self == Lane {
    /// For tests that mostly wait for a timer.
    package static var waiting: Lane { waitingLane }
    /// For tests that keep a core busy.
    package static var working: Lane { workingLane }
}
