import ClusterHarness
import GRPCCore
import HistoryChecker
import LatchAPI
import SeededRandom
import Synchronization

/// Clients of several kinds that call a cluster through all its nodes. Every call is recorded.
package final class ChaosClients: Sendable {
    /// The number of clients of each kind, and their speed.
    package struct Mix: Sendable {
        package var privateWorkers = 24
        package var contendersPerLatch = 4
        package var sharedLatches = 3
        package var watchersPerLatch = 1
        package var leaseWorkers = 8
        package var leaseContendersPerLatch = 2
        /// The number of clients of a semaphore, of jobs with an interval, and of the modes.
        package var sharers = 4
        /// The pause between two calls of one client.
        package var pause: Duration = .milliseconds(20)

        package init() {}
    }

    static let namespace = "chaos"
    let connections: [NodeConnection]
    let recorder: Recorder
    private let mix: Mix
    private let chance: Mutex<SplitMix>
    /// The nodes that have just failed a call, by position.
    private let avoidedUntil = Mutex<[Int: ContinuousClock.Instant]>([:])
    private let isEnding = Mutex(false)

    private init(_ connections: [NodeConnection], _ recorder: Recorder, _ mix: Mix, seed: UInt64) {
        self.connections = connections
        self.recorder = recorder
        self.mix = mix
        chance = Mutex(SplitMix(seed: seed))
    }

    /// Runs `body` while the clients work.
    package static func run<Result: Sendable>(
        through endpoints: [String], recorder: Recorder, mix: Mix = Mix(), seed: UInt64,
        _ body: (ChaosClients) async throws -> Result
    ) async throws -> Result {
        try await NodeConnection.withEach(of: endpoints) { connections in
            let clients = ChaosClients(connections, recorder, mix, seed: seed)
            let work = Task { await clients.work() }
            do {
                let result = try await body(clients)
                await clients.end(work)
                return result
            } catch {
                await clients.end(work)
                throw error
            }
        }
    }

    /// Waits for the current calls, so that their outcome is known, and then cancels the rest.
    private func end(_ work: Task<Void, Never>) async {
        isEnding.withLock { $0 = true }
        let limit = Task {
            try await Task.sleep(for: .seconds(4))
            work.cancel()
        }
        await work.value
        limit.cancel()
    }

    private func work() async {
        await withTaskGroup { group in
            for worker in 0..<mix.privateWorkers {
                group.addTask { await self.workAlone(client: worker) }
            }
            for worker in 0..<mix.leaseWorkers {
                group.addTask { await self.leaseAlone(client: 4_000 + worker) }
            }
            for worker in 0..<mix.sharers {
                group.addTask { await self.workInPool(client: 6_000 + worker) }
                group.addTask { await self.runJob(client: 7_000 + worker) }
                group.addTask { await self.contendInMode(client: 8_000 + worker) }
            }
            if mix.sharers > 0 {
                group.addTask { await self.stepDown(client: 9_000) }
                group.addTask { await self.maintain(client: 9_001) }
            }
            for number in 0..<mix.sharedLatches {
                for contender in 0..<mix.leaseContendersPerLatch {
                    let client = 5_000 + number * 100 + contender
                    group.addTask { await self.contendWithLease(client: client, for: number) }
                }
                for contender in 0..<mix.contendersPerLatch {
                    let client = 1_000 + number * 100 + contender
                    group.addTask { await self.contend(client: client, for: number) }
                }
                group.addTask {
                    // Only one of the latches is deleted. With deletes, the checker cannot check
                    // that each term has one holder.
                    await self.operate(
                        client: 3_000 + number, on: number, deletes: number == 0)
                }
                for watcher in 0..<mix.watchersPerLatch {
                    let client = 2_000 + number * 100 + watcher
                    group.addTask { await self.watch(client: client, number) }
                }
            }
        }
    }

    /// Returns the current name of a shared latch. It changes each minute, because the checker's
    /// work grows with the square of a latch's commands.
    func sharedLatch(_ number: Int) -> String {
        "shared-\(number)-\(recorder.now() / 60_000_000_000)"
    }

    var continues: Bool { !Task.isCancelled && !isEnding.withLock { $0 } }

    func random(below bound: Int) -> Int {
        chance.withLock { Int.random(in: 0..<bound, using: &$0) }
    }

    func pause(times factor: Int = 1) async {
        // The pauses are random, so that the clients do not act at the same moments.
        let base = mix.pause * factor
        try? await Task.sleep(for: base / 2 + base * random(below: 1_000) / 1_000)
    }

    /// Returns a random node, but for a while none that has just failed a call.
    func pickNode() -> Int {
        let now = ContinuousClock.now
        let avoided = avoidedUntil.withLock { $0.filter { $0.value > now }.keys }
        let good = connections.indices.filter { !avoided.contains($0) }
        return good.isEmpty ? random(below: connections.count) : good[random(below: good.count)]
    }

    func avoid(_ node: Int) {
        let until = ContinuousClock.now + .milliseconds(400 + random(below: 400))
        avoidedUntil.withLock { $0[node] = until }
    }

    func attempt(at node: Int) -> AtomixAttempt {
        AtomixAttempt(connections[node], timeout: .milliseconds(1_500))
    }
}
