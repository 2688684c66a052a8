import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import Logging
import SeededRandom
import ServiceLifecycle
import Synchronization
import Testing

/// A value that the tasks of a test share.
private final class Shared<Value: Sendable>: Sendable {
    private let value: Mutex<Value>

    init(_ value: sending Value) { self.value = Mutex(value) }

    func withLock<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
        value.withLock { value in
            var copy = value
            let result = body(&copy)
            value = copy
            return result
        }
    }
}

/// In the short form, the scenario `killed-leader` of Tests/System/clients does the killing.
private let nodeFaults: [Int32] = effort(short: [SIGSTOP], long: [SIGKILL, SIGSTOP])

/// The Swift library with real nodes that are killed, stopped and operated.
@Suite("The Swift library", .waiting)
struct LatchLibraryTests {
    /// The TTL of holds whose end or renewal is not the subject.
    private static let long = Duration.seconds(600)

    /// Runs `body` with a cluster of its own, and a client of it.
    private static func withClient(
        timing: TestCluster.Timing = .patient,
        _ body: (TestCluster, LatchCluster) async throws -> Void
    ) async throws {
        try await TestCluster.withCluster(timing: timing) { try await body($0, $0.client()) }
    }

    @Test("withLatch runs one body at a time, in order of arrival, with growing tokens")
    func oneAtATime() async throws {
        try await SharedCluster.withClient { _, client in
            let inside = Shared(0)
            let tokens = Shared<[UInt64]>([])
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<5 {
                    group.addTask {
                        try await client.withLatch("one", ttl: Self.long) { grant in
                            #expect(
                                inside.withLock { count in
                                    count += 1
                                    return count
                                } == 1)
                            #expect(grant.isValid && grant.remaining > .seconds(2))
                            tokens.withLock { $0.append(grant.fencingToken) }
                            try await Task.sleep(for: .milliseconds(30))
                            inside.withLock { $0 -= 1 }
                        }
                    }
                }
                try await group.waitForAll()
            }
            let seen = tokens.withLock { $0 }
            #expect(seen.count == 5)
            #expect(seen == seen.sorted() && Set(seen).count == 5)
            try await #expect(client.latch("one").participants == [])
        }
    }

    @Test("a cancelled caller leaves the queue, and its running body is cancelled")
    func cancellation() async throws {
        try await SharedCluster.withClient { _, client in
            let hold = try await client.hold("cancel", participant: "holder")
            let waiting = Task {
                try await client.withLatch("cancel", participant: "waiter") { _ in }
            }
            try await until("the waiter waits") {
                try await client.latch("cancel").participants == ["holder", "waiter"]
            }
            waiting.cancel()
            await #expect(throws: CancellationError.self) { try await waiting.value }
            try await #expect(client.latch("cancel").participants == ["holder"])
            try await hold.leave()

            let isRunning = Shared(false)
            let wasCancelled = Shared(false)
            let running = Task {
                try await client.withLatch("cancel") { _ in
                    isRunning.withLock { $0 = true }
                    do { try await Task.sleep(for: .seconds(60)) } catch {
                        wasCancelled.withLock { $0 = true }
                        throw error
                    }
                }
            }
            try await until("the body runs") { isRunning.withLock { $0 } }
            running.cancel()
            await #expect(throws: CancellationError.self) { try await running.value }
            #expect(wasCancelled.withLock { $0 })
            try await #expect(client.latch("cancel").holder == nil)
        }
    }

    @Test("a caller that waits too long gets an error and leaves the queue")
    func waitedTooLong() async throws {
        try await SharedCluster.withClient { _, client in
            let hold = try await client.hold("too-long")
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("too-long", wait: .milliseconds(300)) { _ in }
            }
            #expect(error?.code == .waitedTooLong)
            try await #expect(client.latch("too-long").participants.count == 1)
            try await hold.leave()
        }
    }

    @Test(
        "after an eviction withLatch cancels its body and gives the reason, and a Latch joins again"
    )
    func evicted() async throws {
        try await SharedCluster.withClient { _, client in
            let task = Task {
                try await client.withLatch("evict", participant: "a") { _ in
                    try await Task.sleep(for: .seconds(60))
                }
            }
            _ = try await eventually("a holds") { try await client.latch("evict").holder }
            try await client.evict("a", from: "evict")
            let error = await #expect(throws: LatchError.self) { try await task.value }
            #expect(error?.code == .grantLost)
            #expect("\(String(describing: error))".contains("operator"))

            var configuration = Latch.Configuration()
            configuration.participant = "b"
            configuration.rejoin.evictionPause = .milliseconds(200)
            let latch = try Latch("evict", on: client, configuration: configuration)
            try await Self.whileRunning(latch) {
                var states = latch.states.makeAsyncIterator()
                let first = try await Self.grant(&states)
                try await client.evict("b", from: "evict")
                #expect(await Self.next(&states) { $0 == .lost(.evicted) })
                #expect(!first.isValid)
                let second = try await Self.grant(&states)
                #expect(second.fencingToken > first.fencingToken)
                let history = try await client.history("evict")
                #expect(history.terms.compactMap(\.ended?.cause) == [.evicted, .evicted])
                try await #expect(
                    client.checkToken(first.fencingToken, of: "evict").verdict == .outdated)
            }
        }
    }

    @Test(
        "a hold keeps its token when its node is killed or frozen",
        arguments: nodeFaults)
    func nodeFails(signal: Int32) async throws {
        try await Self.withClient(timing: signal == SIGKILL ? .patient : .quick) {
            cluster, client in
            var holds: [LatchHold] = []
            for name in ["kill-1", "kill-2", "kill-3"] {
                holds.append(try await client.hold(name, participant: "holder", ttl: .seconds(8)))
            }
            let tokens = try holds.map { try #require($0.grant).fencingToken }
            let waiter = try await client.hold("kill-1", participant: "waiter")
            for id in cluster.ids {
                if signal == SIGKILL {
                    await cluster.kill(id)
                } else {
                    await cluster.signal(id, signal)
                }
                _ = try await cluster.leader(except: [id])
                let mark = ContinuousClock.now
                try await until("every session is confirmed again") {
                    holds.allSatisfy { $0.deadline > mark + .milliseconds(7_992) }
                }
                #expect(holds.map { $0.grant?.fencingToken } == tokens)
                if signal == SIGKILL {
                    try await cluster.start(id)
                } else {
                    await cluster.signal(id, SIGCONT)
                }
                try await cluster.catchUp(id)
            }
            // The participant has also kept its place in the queue.
            try await holds[0].leave()
            _ = try await eventually("the waiter holds") { waiter.grant }
            for hold in holds.dropFirst() + [waiter] { try await hold.leave() }
        }
    }

    @Test(
        "without a quorum a holder is in jeopardy, and keeps the latch if the quorum returns in time"
    )
    func jeopardy() async throws {
        try await Self.withClient { cluster, client in
            var configuration = Latch.Configuration()
            configuration.ttl = .seconds(6)
            let latch = try Latch("jeopardy", on: client, configuration: configuration)
            try await Self.whileRunning(latch) {
                var states = latch.states.makeAsyncIterator()
                let grant = try await Self.grant(&states)
                for id in [1, 2] { await cluster.signal(id, SIGSTOP) }
                #expect(await Self.next(&states) { $0 == .jeopardy(grant) })
                #expect(grant.isValid)
                for id in [1, 2] { await cluster.signal(id, SIGCONT) }
                #expect(await Self.next(&states) { $0 == .holding(grant) })
                #expect(latch.grant == grant)
            }
        }
    }

    @Test("without a quorum for long the body ends at its deadline, before anybody else holds")
    func quorumLost() async throws {
        try await Self.withClient { cluster, client in
            let grantBox = Shared<Grant?>(nil)
            let task = Task {
                try await client.withLatch("lost", participant: "a", ttl: .seconds(2)) {
                    grant in
                    grantBox.withLock { $0 = grant }
                    do { try await Task.sleep(for: .seconds(60)) } catch {
                        #expect(!grant.isValid)
                        #expect(ContinuousClock.now >= grant.deadline)
                        throw error
                    }
                }
            }
            _ = try await eventually("it holds") { grantBox.withLock { $0 } }
            for id in [1, 2] { await cluster.signal(id, SIGSTOP) }
            let cut = ContinuousClock.now
            _ = try await eventually("the grant is over") {
                grantBox.withLock { $0?.isValid == false ? true : nil }
            }
            #expect(grantBox.withLock { $0.map { $0.deadline <= cut + .seconds(2) } } == true)
            for id in [1, 2] { await cluster.signal(id, SIGCONT) }
            let error = await #expect(throws: LatchError.self) { try await task.value }
            #expect(error?.code == .grantLost)
            let next = try await client.withLatch("lost", participant: "b") { $0.fencingToken }
            #expect(next > (grantBox.withLock { $0?.fencingToken } ?? .max))
        }
    }

    @Test(
        "a holder passes the latch to the participant of its choice, and becomes the last in line"
    )
    func handOver() async throws {
        try await SharedCluster.withClient { _, client in
            let a = try await client.hold("hand", participant: "a")
            let b = try await client.hold("hand", participant: "b")
            let c = try await client.hold("hand", participant: "c")
            let first = try #require(a.grant)
            try await a.publish("10.0.0.1:80")
            try await #expect(client.latch("hand").value == "10.0.0.1:80")
            let nobody = await #expect(throws: LatchError.self) {
                try await a.handOver(to: "nobody")
            }
            #expect(nobody?.code == .notFound && a.grant == first)
            try await a.handOver(to: "c")
            #expect(!first.isValid && a.grant == nil)
            let second = try await eventually("c holds") { c.grant }
            let after = try await client.latch("hand")
            #expect(after.participants == ["c", "b", "a"])
            #expect(after.value == "")
            try await until("a waits") {
                a.state == .queued(position: 3)
            }
            let error = await #expect(throws: LatchError.self) {
                try await client.handOver("hand", fencingToken: first.fencingToken, to: "b")
            }
            #expect(error?.code == .tokenMoved)
            try await client.handOver("hand", fencingToken: second.fencingToken, to: "b")
            _ = try await eventually("b holds") { b.grant }
            try await until("c knows") { c.grant == nil }
            for hold in [a, b, c] { try await hold.leave() }
        }
    }

    @Test("on graceful shutdown the work ends, and then the latch passes on without an expiry")
    func gracefulShutdown() async throws {
        try await SharedCluster.withClient { _, client in
            let heir = try await Self.runUntilShutdown(client)
            let grant = try await eventually("the heir holds") { heir.grant }
            #expect(grant.isValid)
            let terms = try await client.history("graceful").terms
            #expect(terms.first?.ended.map { [.closed, .resigned].contains($0.cause) } == true)
            try await heir.leave()
        }
    }

    private static func runUntilShutdown(_ client: LatchCluster) async throws -> LatchHold {
        let steps = Shared<[String]>([])
        var configuration = Latch.Configuration()
        (configuration.ttl, configuration.shutdownPatience) = (long, long)
        let latch = try Latch("graceful", on: client, configuration: configuration) { grant in
            steps.withLock { $0.append("begin") }
            try? await Task.sleep(for: long)
            #expect(grant.isValid)
            steps.withLock { $0.append("end") }
        }
        let group = ServiceGroup(
            configuration: .init(
                services: [.init(service: latch)], logger: Logger(label: "test")))
        let running = Task { try await group.run() }
        // Work that has not begun at the shutdown never runs.
        try await until("it works") { steps.withLock { !$0.isEmpty } }
        let heir = try await client.hold("graceful", participant: "heir", ttl: long)
        await group.triggerGracefulShutdown()
        try await running.value
        #expect(latch.state == .idle)
        #expect(steps.withLock { $0 } == ["begin", "end"])
        return heir
    }

    @Test("an observer sees every term while node after node is killed")
    func observe() async throws {
        try await Self.withClient { cluster, client in
            let (seen, isObserving) = (Shared<[UInt64]>([]), Shared(false))
            let watching = Task {
                for try await observation in try client.observe("observed") {
                    #expect(!observation.isReset)
                    isObserving.withLock { $0 = true }
                    seen.withLock { seen in
                        seen += observation.terms.filter { $0.ended != nil }.map(\.fencingToken)
                    }
                }
            }
            // An observer gets no term that has ended before its first observation.
            try await until("it observes") { isObserving.withLock { $0 } }
            var granted: [UInt64] = []
            for id in cluster.ids {
                for _ in 0..<3 {
                    granted.append(
                        try await client.withLatch("observed") { $0.fencingToken })
                }
                await cluster.kill(id)
                _ = try await cluster.leader(except: [id])
                for _ in 0..<3 {
                    granted.append(
                        try await client.withLatch("observed") { $0.fencingToken })
                }
                try await cluster.start(id)
                try await cluster.catchUp(id)
            }
            let expected = granted
            try await until("the last term is seen") { seen.withLock { $0.last } == expected.last }
            #expect(seen.withLock { $0 } == expected)
            watching.cancel()
            let stale = try await client.latch("observed", consistency: .stale)
            #expect(stale.age != nil)
        }
    }

    // MARK: Helpers

    private static func whileRunning(
        _ latch: Latch, _ body: () async throws -> Void
    ) async throws {
        let running = Task { try await latch.run() }
        do { try await body() } catch {
            running.cancel()
            throw error
        }
        running.cancel()
        try await running.value
        #expect(latch.state == .idle)
    }

    private static func grant(
        _ states: inout ParticipantStates.AsyncIterator
    ) async throws -> Grant {
        while let state = await states.next() {
            if case .holding(let grant) = state { return grant }
        }
        throw HarnessError("the states ended before it held")
    }

    /// Reads states until the first one that fits.
    private static func next(
        _ states: inout ParticipantStates.AsyncIterator, _ isIt: (ParticipantState) -> Bool
    ) async -> Bool {
        while let state = await states.next() {
            if isIt(state) { return true }
        }
        return false
    }
}
