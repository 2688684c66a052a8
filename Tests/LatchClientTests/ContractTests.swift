import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import Logging
import Synchronization
import Testing

@testable import LatchClient

private final class Steps: Sendable {
    private let steps = Mutex<[String]>([])

    var all: [String] { steps.withLock { $0 } }

    func add(_ step: String) { steps.withLock { $0.append(step) } }

    func expect(_ step: String) async throws {
        try await until(step) { all.contains(step) }
    }
}

@Suite("The library tells its program the truth", .working)
struct ContractTests {
    @Test("a body that ignores its loss returns its result, and the loss is logged")
    func silentLoss() async throws {
        try await RecordedLog.with { leases, log, client in
            try await client.withLatch("quiet", ttl: long) { _ in }
            let result = try await client.withLatch("a", ttl: long) { _ in
                leases.lose(2, token: 20, .evicted)
                try await leases.tellWatches()
                try? await Task.sleep(for: long)
                return 7
            }
            try await log.expect("lost")
            #expect(result == 7)
            #expect(
                log.lines == [
                    #"warning: latch "a": the grant with token 20 is lost: \#(LossReason.evicted)"#
                ])
        }
    }

    @Test("the loss of a session's grant is logged too")
    func sessionLoss() async throws {
        try await RecordedLog.with { leases, log, client in
            leases.change { $0.grantRefusal = (.unimplemented, nil) }
            let hold = try await client.hold("a", ttl: long)
            await client.shutdown()
            #expect(hold.grant == nil)
            try await log.expect("token 5 is lost: the client was shut down")
        }
    }

    @Test("a block that keeps its latch after the shutdown is logged")
    func keptAfterShutdown() async throws {
        try await RecordedLog.with(settings: .patient { $0.silentWait = .milliseconds(50) }) {
            _, log, client in
            let steps = Steps()
            async let block: Void = client.withLatch("a", ttl: long) { _ in
                steps.add("begin")
                try await Task { try await steps.expect("go") }.value
            }
            try await steps.expect("begin")
            await client.shutdown()
            try await log.expect(#"latch "a": still waiting for cancelled work to end; it should"#)
            steps.add("go")
            try await block
        }
    }

    @Test("the work of a new grant waits for the work of the last one")
    func oneWorkAtATime() async throws {
        try await RecordedLog.with(settings: .patient { $0.silentWait = .milliseconds(50) }) {
            leases, log, client in
            let steps = Steps()
            var configuration = Latch.Configuration()
            configuration.ttl = long
            let latch = try Latch("a", on: client, configuration: configuration) { grant in
                steps.add("begin \(grant.fencingToken)")
                // A task of its own ignores the cancellation.
                try await Task { try await steps.expect("go") }.value
                steps.add("end \(grant.fencingToken)")
            }
            let running = Task { try await latch.run() }
            defer { running.cancel() }
            try await steps.expect("begin 10")
            leases.lose(1, token: 10, .handedOver)
            try await leases.tellWatches()
            try await log.expect("cancelled work")
            steps.add("go")
            try await steps.expect("end 20")
            #expect(steps.all == ["begin 10", "go", "end 10", "begin 20", "end 20"])
        }
    }

    @Test("a shutdown cancels running work, and frees its latch when it has ended")
    func shutdown() async throws {
        try await RecordedLog.with(settings: .patient { $0.shutdownTime = .seconds(10) }) {
            leases, _, client in
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("a", ttl: long) { grant in
                    await client.shutdown()
                    #expect(!grant.isValid)
                    #expect(leases.seen.released == [] && leases.seen.revoked == [])
                    try await Task.sleep(for: long)
                }
            }
            #expect(error?.code == .grantLost)
            #expect(leases.seen.released == [1] && leases.seen.revoked == [1])
            #expect(leases.seen.successes.isEmpty)
        }
    }

    @Test("an election steps down at a drain, and returns the result of work that has finished")
    func election() async throws {
        try await RecordedLog.with { leases, _, client in
            let token: UInt64 = try await client.elect("a", options: LatchOptions(ttl: long)) {
                if $0.fencingToken == 10 {
                    try await leases.drain(1, token: 10, .handOver)
                    try? await Task.sleep(for: long)
                }
                return $0.fencingToken
            }
            #expect(token == 20 && leases.seen.successes == [2])
        }
    }

    @Test("a block that keeps a preemptor waiting goes on with a warning")
    func overdueBlock() async throws {
        try await RecordedLog.with { leases, log, client in
            try await client.withLatch("a", ttl: long) { grant in
                try await leases.drain(1, token: 10, .preemption, within: 0)
                try await log.expect("a preemptor still waits")
                #expect(grant.isValid)
            }
        }
    }

    @Test("a shutdown takes waiters out of their queues, also beside a holder")
    func shutdownOfWaiters() async throws {
        try await RecordedLog.with(settings: .patient { $0.shutdownTime = .seconds(10) }) {
            $0 == 1 ? .holding(token: 10) : .queued(position: 1, index: 5)
        } _: { leases, _, client in
            var holds: [LatchHold] = []
            for ttl in [long, long, long * 2] { holds.append(try await client.hold("a", ttl: ttl)) }
            try await until("both leases are watched") { leases.seen.watches.count >= 2 }
            await client.shutdown()
            #expect(Set(leases.seen.released).subtracting([1]) == [2] && leases.seen.revoked == [2])
            #expect(holds.allSatisfy { $0.state == .lost(.failed("the client was shut down")) })
        }
    }

    @Test("a try whose leases all end does not look like a busy latch")
    func lostLeases() async throws {
        try await RecordedLog.with { _ in
            .refused(.failedPrecondition, reason: "unknown-session")
        } _: { _, _, client in
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("a", ttl: long, wait: .zero) { _ in }
            }
            #expect(error?.code == .unreachable)
        }
    }

    @Test("an evicted waiter of withLatch stays out for the pause of an eviction")
    func evictedWaiter() async throws {
        try await RecordedLog.with {
            $0 == 1 ? .queued(position: 1, index: 5) : .holding(token: 20)
        } _: { leases, _, client in
            let waiter = Task {
                try await client.withLatch("a", ttl: long) { _ in ContinuousClock.now }
            }
            try await until("it waits") { !leases.seen.openAcquires.isEmpty }
            let evictedAt = ContinuousClock.now
            leases.lose(1, token: 10, .evicted)
            try await leases.tellWatches()
            #expect(try await waiter.value >= evictedAt + .milliseconds(2_500))
        }
    }

    @Test("an observer and a release that reach no node are logged")
    func outageIsLogged() async throws {
        let log = RecordedLog()
        let settings = log.added(to: .patient { $0.silentWait = .milliseconds(300) })
        try await ScriptedLeases.with(settings: settings) { _, node, client in
            let hold = try await client.hold("a", ttl: long)
            var observations = try client.observe("b").makeAsyncIterator()
            _ = try await observations.next()
            await node.stop()
            try? await hold.leave(within: .milliseconds(10))
            try await log.expect(#"latch "a": still waiting for a node to release it"#)
            try await log.expect(#"latch "b": still waiting for a node to observe it"#)
            #expect(try await observations.next()?.interruption != nil)
        }
    }

    @Test("a dropped hold gets a warning with its origin, and one that was left gets none")
    func dropped() async throws {
        try await RecordedLog.with { _, log, client in
            try await client.hold("left", ttl: long).leave()
            _ = try await client.hold("a", ttl: long)
            try await log.expect(#"latch "a": the hold from \#(#fileID):\#(#line - 1) was dropped"#)
            // A reference to the method has no origin.
            let hold = client.hold(_:namespace:participant:ttl:)
            _ = try await hold("b", "default", nil, long)
            try await log.expect(#"latch "b": the hold was dropped"#)
            #expect(log.lines.count == 2)
        }
    }

    @Test("a long wait is logged with its cause, unless it has a limit")
    func waits() async throws {
        try await RecordedLog.with(settings: .patient { $0.silentWait = .milliseconds(300) }) {
            $0 == 3 ? .holding(token: 30) : .queued(position: 1, index: 5)
        } _: { leases, log, client in
            let limited = Task { try await client.withLatch("b", ttl: long, wait: long) { _ in } }
            try await until("it waits") { leases.seen.acquires.count == 1 }
            let hold = try await client.hold("a", ttl: long)
            try await log.expect(#"latch "a": still waiting"#)
            let nested = Task {
                try await client.withLatch("c", ttl: long) { _ in
                    try await client.withLatch("c", ttl: long) { _ in }
                }
            }
            try await log.expect(#"latch "c": still waiting for itself"#)
            #expect(!log.lines.contains { $0.contains(#"latch "b""#) })
            try await hold.leave()
            for task in [limited, nested] {
                task.cancel()
                _ = await task.result
            }
        }
    }

    @Test("a Latch logs a denial, and tries again")
    func denied() async throws {
        try await RecordedLog.with {
            $0 == 1 ? .refused(.permissionDenied, reason: "denied") : .holding(token: 10)
        } _: { _, log, client in
            let latch = try Latch("a", on: client)
            let running = Task { try await latch.run() }
            try await until("it holds") { latch.grant != nil }
            try await log.expect("joining again in")
            running.cancel()
            try await running.value
        }
    }

    @Test(
        "a term that a lost attempt may have begun is no skip",
        arguments: [
            ScriptedLeases.Answer.out, .refused(.failedPrecondition, reason: "unknown-session"),
        ],
        [false, true])
    func unseenTerm(end: ScriptedLeases.Answer, isHold: Bool) async throws {
        for (age, code) in [(UInt64(0), LatchError.Code.outcomeUnknown), (3_000_000, .refused)] {
            try await RecordedLog.with { number in
                number == 1
                    ? .refused(.unavailable, reason: nil)
                    : number == 2 ? end : .skipped(sinceMilliseconds: age)
            } _: { _, _, client in
                let error = await #expect(throws: LatchError.self) {
                    if isHold {
                        _ = try await client.hold("a", ttl: long, minimumInterval: long)
                    } else {
                        try await client.withLatch("a", ttl: long, minimumInterval: long) { _ in }
                    }
                }
                #expect(error?.code == code && (error?.reason == .skipped) == (age > 0))
            }
        }
    }

    @Test("a wait that ends in an outage does not look like a busy latch")
    func outage() async throws {
        try await RecordedLog.with {
            $0 == 1 ? .interrupted : .refused(.unavailable, reason: "no-leader")
        } _: { _, _, client in
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("a", ttl: long, wait: .seconds(2)) { _ in }
            }
            #expect(error?.code == .unreachable)
        }
    }
}
