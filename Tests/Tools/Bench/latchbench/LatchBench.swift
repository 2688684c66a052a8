import Foundation
import LatchClient
import Synchronization

/// Counts how often the tasks of one program pass through `withLatch`.
///
/// It takes the shapes of `lockload cycles`, makes the same checks and prints the same two lines.
/// It uses only the public API of the library.
@main
final class LatchBench: Sendable {
    private enum Names: String {
        case own, new, one
        /// All tasks read one latch.
        case readers
        /// Every tenth task writes one latch, and the others read it.
        case mixed
    }

    /// Stands for the resource that a latch protects.
    private final class Resource: Sendable {
        private let users: Mutex<(readers: Int, writers: Int, floor: UInt64, last: UInt64)> =
            Mutex((0, 0, 0, 0))

        /// A reader's token must be above that of each writer, and a writer's above all.
        func use(token: UInt64, shared: Bool, slowly: Bool) async throws {
            users.withLock { users in
                if users.writers > 0 || !shared && users.readers > 0 {
                    fail("two holders at once, the second with token \(token)")
                }
                let least: UInt64 = shared ? users.floor : users.last
                if token <= least { fail("token \(token) follows token \(least)") }
                users.last = max(users.last, token)
                if shared { users.readers += 1 } else { (users.writers, users.floor) = (1, token) }
            }
            defer { users.withLock { if shared { $0.readers -= 1 } else { $0.writers = 0 } } }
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
    /// The times from a call to its body. Nil outside the measurement.
    private let waits: Mutex<[Duration]?> = Mutex(nil)
    /// Holders stay for a moment at first. Otherwise a second holder would hardly ever meet one.
    private let isSlow: Atomic<Bool> = Atomic(true)

    private init(cluster: LatchCluster, names: Names) {
        self.cluster = cluster
        self.names = names
    }

    static func main() async throws {
        let words: [String] = CommandLine.arguments
        if words.dropFirst() == ["play"] { return try HistoryPlayer.run() }
        guard words.count == 6, let tasks = Int(words[2]), let names = Names(rawValue: words[3]),
            let warmUp = Double(words[4]), let seconds = Double(words[5])
        else {
            fail("usage: latchbench ENDPOINTS TASKS own|new|one|readers|mixed WARM_UP SECONDS")
        }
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
        waits.withLock { $0 = [] }
        try await Task.sleep(for: duration)
        let count: Int = cycles.load(ordering: .relaxed) - before
        let seconds: Double = (.now - began) / .seconds(1)
        let times: [Duration] = (waits.withLock { $0.take() } ?? []).sorted()
        if count == 0 || times.isEmpty { fail("no cycle has ended") }
        let shares: [String] = [50, 99].map {
            #""p\#($0)_ms": \#(times[times.count * $0 / 100] / .milliseconds(1))"#
        }
        report(
            #"{"cycles": \#(count), "seconds": \#(seconds), \#(shares.joined(separator: ", "))}"#)
    }

    private func run(task: Int) async {
        let own: Resource = Resource()
        let reads: Bool = names == .readers || names == .mixed && task % 10 != 0
        var cycle: Int = 0
        while !Task.isCancelled {
            let (name, resource): (String, Resource) =
                switch names {
                case .own: ("\(prefix)-\(task)", own)
                case .new: ("\(prefix)-\(task)-\(cycle)", Resource())
                case .one, .readers, .mixed: (prefix, shared)
                }
            let asked: ContinuousClock.Instant = .now
            do {
                try await cluster.withLatch(
                    name, namespace: "bench", participant: "client-\(task)", ttl: .seconds(30),
                    shared: reads
                ) { grant in
                    self.waits.withLock { $0?.append(.now - asked) }
                    try await resource.use(
                        token: grant.fencingToken, shared: reads,
                        slowly: self.isSlow.load(ordering: .relaxed))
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
