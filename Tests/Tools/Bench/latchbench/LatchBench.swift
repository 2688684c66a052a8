import Foundation
import LatchClient
import Synchronization

/// Counts how often the tasks of one program pass through `withLatch`.
///
/// It takes the shapes of `lockload cycles`, makes the same checks and prints the same two lines.
/// It uses only the public API of the library. `latchbench scenario` is a ``ScenarioRunner``.
@main
final class LatchBench: Sendable {
    private enum Names: String {
        case own, new, one
    }

    /// Stands for the resource that a latch protects.
    private final class Resource: Sendable {
        private let isUsed: Atomic<Bool> = Atomic(false)
        private let lastToken: Atomic<UInt64> = Atomic(0)

        func use(token: UInt64, slowly: Bool) async throws {
            if isUsed.exchange(true, ordering: .sequentiallyConsistent) {
                fail("two holders at once, the second with token \(token)")
            }
            let last: UInt64 = lastToken.exchange(token, ordering: .sequentiallyConsistent)
            if token <= last { fail("token \(token) follows token \(last)") }
            defer { isUsed.store(false, ordering: .sequentiallyConsistent) }
            if slowly { try await Task.sleep(for: .milliseconds(1)) }
        }
    }

    private let cluster: LatchCluster
    private let names: Names
    private let prefix: String = String(UInt32.random(in: 0...0xff_ffff), radix: 16) + "-order"
    private let shared: Resource = Resource()
    /// The number of tasks that have held a latch.
    private let started: Atomic<Int> = Atomic(0)
    private let cycles: Atomic<Int> = Atomic(0)
    /// Holders stay for a moment at first. Otherwise a second holder would hardly ever meet one.
    private let isSlow: Atomic<Bool> = Atomic(true)

    private init(cluster: LatchCluster, names: Names) {
        self.cluster = cluster
        self.names = names
    }

    static func main() async throws {
        let words: [String] = CommandLine.arguments
        if words.dropFirst() == ["play"] { return try HistoryPlayer.run() }
        if words.dropFirst() == ["scenario"] { return try await ScenarioRunner().run() }
        if words.dropFirst() == ["holder"] { return try await HolderWorker().run() }
        guard words.count == 6, let tasks = Int(words[2]), let names = Names(rawValue: words[3]),
            let warmUp = Double(words[4]), let seconds = Double(words[5])
        else { fail("usage: latchbench ENDPOINTS TASKS own|new|one WARM_UP_SECONDS SECONDS") }
        let cluster: LatchCluster = try LatchCluster(
            endpoints: words[1].split(separator: ",").map(String.init))
        let bench: LatchBench = LatchBench(cluster: cluster, names: names)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<tasks { group.addTask { await bench.run(task: number) } }
            try await bench.warmUp(tasks: tasks, for: .seconds(warmUp))
            try await bench.measure(for: .seconds(seconds))
            group.cancelAll()
        }
        await cluster.shutdown()
    }

    private func warmUp(tasks: Int, for duration: Duration) async throws {
        try await Task.sleep(for: duration / 2)
        isSlow.store(false, ordering: .relaxed)
        let limit: ContinuousClock.Instant = .now + .seconds(120)
        while started.load(ordering: .relaxed) < tasks {
            if .now > limit { fail("some tasks have not held a latch after 2 minutes") }
            try await Task.sleep(for: .milliseconds(50))
        }
        try await Task.sleep(for: duration / 2)
    }

    private func measure(for duration: Duration) async throws {
        report(#"{"measuring": true}"#)
        let began: ContinuousClock.Instant = .now
        let before: Int = cycles.load(ordering: .relaxed)
        try await Task.sleep(for: duration)
        let count: Int = cycles.load(ordering: .relaxed) - before
        if count == 0 { fail("no cycle has ended") }
        report(#"{"cycles": \#(count), "seconds": \#((.now - began) / .seconds(1))}"#)
    }

    private func run(task: Int) async {
        let own: Resource = Resource()
        var cycle: Int = 0
        while !Task.isCancelled {
            let (name, resource): (String, Resource) =
                switch names {
                case .own: ("\(prefix)-\(task)", own)
                case .new: ("\(prefix)-\(task)-\(cycle)", Resource())
                case .one: (prefix, shared)
                }
            do {
                try await cluster.withLatch(
                    name, namespace: "bench", participant: "client-\(task)", ttl: .seconds(30)
                ) { grant in
                    try await resource.use(
                        token: grant.fencingToken, slowly: self.isSlow.load(ordering: .relaxed))
                }
            } catch {
                if Task.isCancelled { return }
                fail("\(error)")
            }
            if cycle == 0 { started.add(1, ordering: .relaxed) }
            cycles.add(1, ordering: .relaxed)
            cycle += 1
        }
    }
}

private func report(_ line: String) {
    FileHandle.standardOutput.write(Data("\(line)\n".utf8))
}

private func fail(_ text: String) -> Never {
    FileHandle.standardError.write(Data("latchbench: \(text)\n".utf8))
    exit(1)
}
