import ClusterSharing
import Dispatch
import Foundation
import GRPCEdge
import LatchAPI
import LocalMachine
import Logging
import NIOCore
import NIOPosix
import Sockets
import Synchronization
import Testing

@testable import LatchClient

@Suite("The program cannot delay the library", .working)
struct IndependenceTests {
    @Test("a blocked log and a blocked cancellation handler delay no loss, renewal or release")
    func blockedProgram() async throws {
        try await RecordedLog.with(settings: .renewing) { leases, log, client in
            log.gate.enter()
            let isBlocked = Atomic(false)
            let blocker = Task {
                try await client.withLatch("a", ttl: long) { _ in
                    try await withTaskCancellationHandler {
                        leases.lose(1, token: 10, .evicted)
                        try await leases.tellWatches()
                        try await Task.sleep(for: long)
                    } onCancel: {
                        isBlocked.store(true, ordering: .relaxed)
                        log.gate.wait()
                    }
                }
            }
            do {
                defer { log.gate.leave() }
                try await log.expect("token 10 is lost")
                try await until("the handler blocks") { isBlocked.load(ordering: .relaxed) }
                let error = await #expect(throws: LatchError.self) {
                    try await client.withLatch("b", ttl: long) { grant in
                        let deadline = grant.deadline
                        try await until("it is renewed") { grant.deadline > deadline }
                        leases.lose(2, token: 20, .handedOver)
                        try await leases.tellWatches()
                        try await Task.sleep(for: long)
                    }
                }
                #expect(error?.code == .grantLost && leases.seen.released.contains(2))
                #expect(log.lines.count == 1)
            }
            try await log.expect("token 20 is lost")
            _ = await blocker.result
        }
    }

    @Test("a blocked log keeps a limited number of messages, and counts the others")
    func boundedLog() async throws {
        let log = RecordedLog()
        let queue = ClientLog(log.added(to: .patient()))
        let request = try ParticipationRequest("a", namespace: "", participant: nil, ttl: long)
        log.gate.enter()
        for _ in 0..<ClientLog.capacity + 3 { queue.say(.warning, "text", of: request) }
        log.gate.leave()
        try await until("all are written") { log.lines.count == ClientLog.capacity + 1 }
        #expect(log.lines[1] == "warning: 3 messages were dropped: the log is too slow")
    }

    @Test("only a few waiters share the connection of the renewals, and only a few releases")
    func lanes() async throws {
        try await RecordedLog.with { _ in
            .queued(position: 1, index: 5)
        } _: { leases, _, client in
            var holds: [LatchHold] = []
            for _ in 0..<120 { holds.append(try await client.hold("a", ttl: long)) }
            func load(_ lane: LatchClient.Lane) throws -> Int {
                try client.calls.channels.channel(for: client.endpoints[0], in: lane).transport.load
            }
            try await until("two streams and six waiters are there") {
                try load(.renewals) == 8
            }
            #expect(try load(.calls) >= 114)
            leases.change { $0.areReleasesUnanswered = true }
            let leaving = holds.map { hold in Task { try await hold.leave(within: long) } }
            try await until("all are sent") { Set(leases.seen.released).count == 120 }
            #expect(try load(.renewals) < 50)
            for task in leaving { task.cancel() }
        }
    }

    @Test("renewals reach a node again while its name server is silent")
    func silentNameServer() async throws {
        try await ScriptedLeases.with { _, node, _ in
            let silence = DispatchGroup()
            var settings = LatchSettings.renewing
            settings.names = HostNames { _ in
                silence.wait()
                return .success((try? [SocketAddress(ipAddress: "127.0.0.1", port: 0)]) ?? [])
            }
            let client = try LatchCluster(
                endpoints: ["node.test:\(node.seen.port)"], settings: settings)
            let hold = try await client.hold("a", ttl: long)
            silence.enter()
            defer { silence.leave() }
            await node.stop()
            let mark = ContinuousClock.now
            try await node.start()
            try await until("it is renewed") { hold.deadline > mark + hold.ttl }
            #expect(hold.grant != nil)
            await client.shutdown()
        }
    }

    @Test("a source that fails gives its last value, if it has one")
    func failedSource() async throws {
        let (known, loop) = (LastKnown<Int>(), MultiThreadedEventLoopGroup.singleton.next())
        let failed: EventLoopFuture<Int> = loop.makeFailedFuture(Missed(what: "an answer"))
        await #expect(throws: Missed.self) { try await known.newest(of: failed).get() }
        #expect(try await known.newest(of: loop.makeSucceededFuture(7)).get() == 7)
        #expect(try await known.newest(of: failed).get() == 7)
    }

    /// Each case has a process of its own, because it stops all other tasks.
    @Test("renewals, releases and losses go on while the program has all shared threads")
    func starvation() async {
        await #expect(processExitsWith: .success) { try await starve(hasLeases: true) }
        await #expect(processExitsWith: .success) { try await starve(hasLeases: false) }
    }

    @Test("a burst of jobs goes on while the program blocks all threads of Dispatch")
    func blockedQueues() async {
        await #expect(processExitsWith: .success) {
            for _ in 0..<1_000 {
                DispatchQueue(label: "blocked").async { Thread.sleep(forTimeInterval: 3_600) }
            }
            let steps = Starvation()
            DispatchQueue(label: "last").async { steps.hasPoolRun.store(true, ordering: .relaxed) }
            LibraryThread.renewals.start {
                for _ in 0..<1_000 { await Task.yield() }
                steps.mayFinish.store(true, ordering: .relaxed)
            }
            steps.wait("the jobs") { steps.mayFinish.load(ordering: .relaxed) }
            precondition(!steps.hasPoolRun.load(ordering: .relaxed), "Dispatch had a thread left")
            _exit(0)
        }
    }
}

/// The steps of a program that computes on all threads of the cooperative pool.
private final class Starvation: Sendable {
    let working = Atomic(0)
    let mayFinish = Atomic(false)
    let isCancelled = Atomic(false)
    let hasPoolRun = Atomic(false)

    func compute(until isDone: () -> Bool) {
        while !isDone() { sched_yield() }
    }

    /// Blocks until a condition is true. Ends the process if it stays false.
    func wait(_ what: String, _ holds: () -> Bool) {
        let limit = ContinuousClock.now + .seconds(60)
        while !holds() {
            if .now > limit { fatalError("missed: \(what)") }
            Thread.sleep(forTimeInterval: 0.002)
        }
    }
}

private func starve(hasLeases: Bool) async throws {
    let leases = ScriptedLeases { .holding(token: UInt64($0) * 10) }
    let node = ScriptedNode(leases: hasLeases ? leases : nil)
    try await node.start(on: MultiThreadedEventLoopGroup(numberOfThreads: 1))
    let client = try LatchCluster(
        endpoints: [node.endpoint], settings: RecordedLog().added(to: .renewing))
    let steps = Starvation()
    let lost = Task {
        try await client.withLatch("lost", ttl: .seconds(1)) { _ in
            try await withTaskCancellationHandler {
                steps.working.add(1, ordering: .relaxed)
                try await Task.sleep(for: long)
            } onCancel: {
                steps.isCancelled.store(true, ordering: .relaxed)
            }
        }
    }
    try await until("it works") { steps.working.load(ordering: .relaxed) == 1 }
    Thread.detachNewThread {
        steps.wait("both work") { steps.working.load(ordering: .relaxed) == 2 }
        for loop in MultiThreadedEventLoopGroup.singleton.makeIterator() {
            loop.execute { Thread.sleep(forTimeInterval: 3_600) }
        }
        for _ in 0..<System.coreCount * 4 { Task { steps.compute { false } } }
        Task { steps.hasPoolRun.store(true, ordering: .relaxed) }
        let beats = node.seen.beats
        steps.wait("renewals") { node.seen.beats >= beats + 3 }
        steps.mayFinish.store(true, ordering: .relaxed)
        steps.wait("the release") { leases.seen.released.count + node.seen.closes > 0 }
        node.ignoreBeats()
        steps.wait("the loss") { steps.isCancelled.load(ordering: .relaxed) }
        precondition(!steps.hasPoolRun.load(ordering: .relaxed), "the pool was not full")
        _exit(0)
    }
    try await client.withLatch("released", ttl: long) { grant in
        steps.working.add(1, ordering: .relaxed)
        steps.compute { steps.mayFinish.load(ordering: .relaxed) }
        let deadline = grant.deadline
        steps.compute { grant.deadline > deadline }
    }
    try await lost.value
    Issue.record("the pool was not full")
}
