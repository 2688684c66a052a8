import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import SwiftProtobuf
import Synchronization
import Testing

@testable import LatchClient

@Suite("Readers, groups, priorities and drains", .working)
struct ModeTests {
    @Test("a request that makes no sense is refused before any call")
    func nonsense() async throws {
        try await ScriptedLeases.with { leases, _, client in
            let many = (1...64).map { "latch-\($0)" }
            let wrong: [(String, @Sendable () async throws -> Void)] = [
                ("no slots", { _ = try await client.hold("a", slots: 2, shared: true) }),
                ("no priority", { _ = try await client.hold("a", also: ["b"], priority: -1) }),
                ("no preemption", { _ = try await client.hold("a", shared: true, preempt: true) }),
                (
                    "interval",
                    { _ = try await client.hold("a", also: ["b"], minimumInterval: long) }
                ),
                (
                    "interval",
                    { _ = try await client.hold("a", minimumInterval: long, preempt: true) }
                ),
                ("32 bits", { _ = try await client.hold("a", priority: .min) }),
                ("24 h", { _ = try await client.hold("a", preempt: true, drain: .zero) }),
                ("tries", { try await client.withLatch("a", wait: .zero, preempt: true) { _ in } }),
                ("twice", { try await client.withLatches(["a", "b", "a"]) { _ in } }),
                ("empty", { try await client.withLatches(["a", ""]) { _ in } }),
                ("at least one", { try await client.withLatches([]) { _ in } }),
                ("not 65", { try await client.withLatches(many + ["a"]) { _ in } }),
                (
                    "24 h",
                    { try await client.evict(holderOf: "a", fencingToken: 1, drain: long * 25) }
                ),
            ]
            for (words, call) in wrong {
                let error = await #expect(throws: LatchError.self) { try await call() }
                #expect(error?.code == .invalidArgument && error?.message.contains(words) == true)
            }
            #expect(leases.seen.grantCalls == 0 && leases.seen.drainRequests.isEmpty)
        }
    }

    @Test("only a mode uses the new call, and only a priority lets a preemptor end the work")
    func requests() async throws {
        try await ScriptedLeases.with { leases, _, client in
            try await client.withLatches(["a"], ttl: long) { #expect($0.count == 1) }
            try await client.withLatch("a", ttl: long, drain: long) { _ in }
            #expect(leases.seen.callsInMode == 0)
            try await client.withLatch("a", ttl: long, shared: true) { _ in }
            try await client.withLatch("a", ttl: long, priority: -3) { _ in }
            try await client.withLatch("a", ttl: long, wait: long, preempt: true) { _ in }
            let seen = leases.seen.acquires
            #expect(leases.seen.callsInMode == 3)
            #expect(seen.map(\.hearsDrain) == [false, false, false, true, true])
            #expect(seen.map(\.keepsGrant) == [true, true, true, false, false])
            #expect(seen.map(\.shared) == [false, false, true, false, false])
            #expect(seen.map(\.priority) == [0, 0, 0, -3, 0])
            #expect(seen.map(\.preemptDrainMs) == [0, 0, 0, 0, 30_000])

            try await client.withLatch("a", ttl: long, priority: 1, preemptible: false) { _ in }
            try await client.withLatches(["a"], ttl: long, preemptible: false) { _ in }
            try await client.hold("a", ttl: long, preemptible: false).leave()
            let refusing = leases.seen.acquires.dropFirst(seen.count)
            #expect(refusing.map { $0.hearsDrain || $0.keepsGrant } == [false, false, false])

            try await client.withLatch("a", ttl: long, wait: .nanoseconds(1), preempt: true) { _ in
            }
            let late = try #require(leases.seen.acquires.last)
            #expect(late.hasWaitMs && late.waitMs == 0 && !late.hasPreemptDrainMs)

            try await client.handOver("a", slot: 2, fencingToken: 7, to: "b", drain: .seconds(3))
            try await client.evict(holderOf: "a", fencingToken: 8, drain: .seconds(1))
            let drains = leases.seen.drainRequests.map {
                "\($0.slot) \($0.fencingToken) \($0.to) \($0.drainMs) \($0.evict)"
            }
            #expect(drains == ["2 7 b 3000 false", "0 8  1000 true"])
        }
    }

    @Test("an old node or a cluster without leases gives no plain lock", arguments: [true, false])
    func oldCluster(hasLeases: Bool) async throws {
        try await ScriptedLeases.with { leases, node, client in
            leases.change {
                $0.hasModes = false
                if !hasLeases { $0.grantRefusal = (.failedPrecondition, "upgrade-needed") }
            }
            var configuration = Latch.Configuration()
            configuration.priority = 1
            let latch = try Latch("a", on: client, configuration: configuration)
            let calls: [@Sendable () async throws -> Void] = [
                { try await client.withLatch("a", shared: true) { _ in } },
                { _ = try await client.hold("a", also: ["b"]) }, { try await latch.run() },
                { try await client.evict(holderOf: "a", fencingToken: 1, drain: long) },
            ]
            for call in calls {
                let error = await #expect(throws: LatchError.self) { try await call() }
                #expect(error?.reason == .upgradeNeeded)
            }
            #expect(leases.seen.acquires.isEmpty && node.seen.sessions == 0)
        }
    }

    @Test("a group has a token for each latch, and ends with any of them")
    func group() async throws {
        try await ScriptedLeases.with {
            // The first answer lacks a grant.
            $0 <= 2 ? .group(tokens: Array([12, 10, 11].prefix($0 + 1))) : .holding(token: 20)
        } _: { leases, _, client in
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatches(["c", "a", "b"], ttl: long) { grants in
                    #expect(grants.map(\.fencingToken) == [12, 10, 11])
                    #expect(grants.map(\.isValid) == [true, true, true])
                    try await leases.drain(3, token: 11, .eviction)
                    #expect(await grants[1].draining()?.kind == .eviction)
                    leases.lose(1, token: 12, .expired)
                    leases.lose(3, token: 11, .evicted)
                    try await leases.tellWatches()
                    try? await Task.sleep(for: long)
                    #expect(!grants.contains { $0.isValid } && leases.seen.released.isEmpty)
                    throw CancellationError()
                }
            }
            #expect(error?.message.hasSuffix(LossReason.evicted.description) == true)
            try await client.withLatch("a", ttl: long) { _ in }
            #expect(leases.seen.acquires.map(\.requestID) == [1, 1, 4])
            #expect(leases.seen.acquires.first?.also.map(\.name) == ["a", "b"])
            #expect(leases.seen.released == [1, 4])
        }
    }

    @Test("a plain grant only shows a drain, and a preemption ends it when the time is over")
    func signal() async throws {
        try await ScriptedLeases.with { leases, _, client in
            let hold = try await client.hold("a", ttl: long)
            let other = try await client.hold("b", ttl: long)
            let (grant, undisturbed) = (try #require(hold.grant), try #require(other.grant))
            async let first = grant.draining()
            async let second = grant.draining()
            async let never = undisturbed.draining()
            try await leases.drain(1, token: 10, .preemption)
            let drains = await [first, second]
            #expect(drains.map { $0?.successor } == ["next", "next"])
            #expect(grant.isValid && grant.drain?.remaining ?? .zero > long / 2)
            leases.lose(1, token: 10, .expired)
            try await leases.tellWatches()
            for await _ in hold.states {}
            #expect(hold.state == .lost(.preempted) && grant.isDraining)
            #expect(leases.seen.released.isEmpty && leases.seen.acquires.count == 2)
            try await hold.leave()
            try await other.leave()
            let missing = await never
            #expect(missing == nil && leases.seen.released == [1, 2])
        }
    }

    @Test("a Latch ends its work under a valid grant, then leaves, and joins again")
    func stepDown() async throws {
        try await ScriptedLeases.with { leases, _, client in
            let steps = Mutex<[String]>([])
            var configuration = Latch.Configuration()
            // A hand-over is no eviction, and the time of the request replaces the patience.
            (configuration.ttl, configuration.rejoin.evictionPause) = (long, long)
            configuration.shutdownPatience = .zero
            let latch = try Latch("a", on: client, configuration: configuration) { grant in
                steps.withLock { $0.append("began \(grant.fencingToken)") }
                try? await Task.sleep(for: long)
                // This call gives a release that comes too early the time to show.
                _ = await Task { try? await client.status() }.value
                steps.withLock { $0.append("\(grant.isValid) \(leases.seen.released)") }
                throw Missed(what: "nothing: an error after the request ends no service")
            }
            let running = Task { try await latch.run() }
            try await until("the work begins") { steps.withLock { $0.count == 1 } }
            try await leases.drain(1, token: 10, .handOver)
            try await until("it begins again") { steps.withLock { $0.count == 3 } }
            #expect(steps.withLock { $0 } == ["began 10", "true []", "began 20"])
            #expect(leases.seen.released == [1])
            running.cancel()
            try await running.value
        }
    }

    @Test(
        "a plain Latch renews until its work ends, and only a preemptor's deadline ends its grant",
        arguments: [true, false])
    func slowWork(preemptible: Bool) async throws {
        try await ScriptedLeases.with { leases, _, client in
            let (gate, opener) = AsyncStream<Void>.makeStream()
            let slow = Task { for await _ in gate {} }
            let began = Mutex(false)
            var configuration = Latch.Configuration()
            (configuration.ttl, configuration.shutdownPatience) = (.seconds(3), .zero)
            configuration.preemptible = preemptible
            let latch = try Latch("a", on: client, configuration: configuration) { _ in
                began.withLock { $0 = true }
                await slow.value
            }
            func renewals(_ count: Int) async throws {
                let before = leases.seen.renewals.count
                try await until("it renews") { leases.seen.renewals.count >= before + count }
            }
            let running = Task { try await latch.run() }
            try await until("the work begins") { began.withLock { $0 } }
            let grant = try #require(latch.grant)
            try await leases.drain(1, token: 10, .handOver, within: 0)
            try await renewals(preemptible ? 1 : 4)
            #expect(grant.isValid)
            if preemptible {
                try await leases.drain(1, token: 10, .preemption, within: 0)
                try await until("the grant ends") { !grant.isValid }
                try await renewals(4)
            }
            #expect(leases.seen.released.isEmpty)
            opener.finish()
            try await until("it releases") { leases.seen.released == [1] }
            running.cancel()
            try await running.value
        }
    }

    @Test("a follower of drains hears of each new deadline")
    func movedDeadline() async throws {
        try await ScriptedLeases.with { leases, _, client in
            let hold = try await client.hold("a", ttl: long)
            let grant = try #require(hold.grant)
            let heard = Mutex<Duration>(.zero)
            let following = Task {
                await grant.followDrains { drain in
                    heard.withLock { $0 = drain?.remaining ?? .zero }
                }
            }
            for time: UInt64 in [600_000, 3_600_000, 200_000] {
                try await leases.drain(1, token: 10, .preemption, within: time)
                let near: ClosedRange<Duration> = .milliseconds(time / 2) ... .milliseconds(time)
                try await until("it hears") { heard.withLock { near.contains($0) } }
            }
            try await hold.leave()
            await following.value
        }
    }

    @Test("a Latch stays out after a drained eviction")
    func eviction() async throws {
        try await ScriptedLeases.with { leases, _, client in
            var configuration = Latch.Configuration()
            (configuration.ttl, configuration.rejoin.initialPause) = (long, .zero)
            configuration.rejoin.evictionPause = .milliseconds(600)
            let latch = try Latch("a", on: client, configuration: configuration) { _ in }
            let running = Task { try await latch.run() }
            try await until("it holds") { latch.grant != nil }
            let asked = ContinuousClock.now
            try await leases.drain(1, token: 10, .eviction)
            try await until("it holds again") { latch.grant?.fencingToken == 20 }
            #expect(leases.seen.released == [1] && .now - asked >= .milliseconds(300))
            running.cancel()
            try await running.value
        }
    }

    @Test("a Latch without work only shows a drain, because its program may still work")
    func withoutWork() async throws {
        try await ScriptedLeases.with { leases, _, client in
            var configuration = Latch.Configuration()
            configuration.ttl = long
            let latch = try Latch("a", on: client, configuration: configuration)
            let running = Task { try await latch.run() }
            try await until("it holds") { latch.grant != nil }
            let grant = try #require(latch.grant)
            try await leases.drain(1, token: 10, .preemption)
            #expect(await grant.draining()?.kind == .preemption)
            // This cycle gives a wrong release the time to show.
            try await client.withLatch("b", ttl: long) { _ in }
            #expect(grant.isValid && !leases.seen.released.contains(1))
            running.cancel()
            try await running.value
        }
    }

    @Test("a late report gives a holder no more time")
    func remaining() {
        var book = DrainBook(isOfGroup: false)
        let (start, drain) = (
            ContinuousClock.now, Drain(.eviction, fencingToken: 5, remaining: long)
        )
        book.note(drain, at: start)
        book.note(drain, at: start + long / 2)
        #expect(book.drain(of: 5, at: start + long / 2)?.remaining == long / 2)
        #expect(book.drain(of: 5, at: start + long * 2)?.remaining == .zero)
        #expect(book.drain(of: 6, at: start) == nil)
        for token in UInt64(6)...21 {
            book.note(Drain(.eviction, fencingToken: token, remaining: long), at: start)
        }
        #expect(book.kind(of: 5) == nil && book.kind(of: 6) == .eviction)
    }

    @Test("views show the modes, and a time that runs is no change")
    func views() {
        func view(_ change: (inout Latchd_V1_LatchState) -> Void = { _ in }) -> LatchInfo {
            var state = Latchd_V1_LatchState()
            state.modes = [.with { ($0.position, $0.priority, $0.groupSize) = (1, -4, 2) }]
            state.drains = [.with { ($0.kind, $0.remainingMs) = (.handOver, 900) }]
            state.priorityPauseMs = 50
            change(&state)
            return LatchInfo(LatchName(namespace: "", name: "a"), state, index: 1)
        }
        #expect([0, 1].map { view().mode(at: $0).priority } == [0, -4])
        #expect(view().drains == [Drain(.handOver, fencingToken: 0, remaining: .milliseconds(900))])
        let later = view { ($0.drains[0].remainingMs, $0.priorityPauseMs) = (800, 40) }
        #expect(later.shows(view()) && later != view())
        let changed = [
            view { $0.shared = true }, view { $0.modes = [] }, view { $0.priorityPauseMs = 0 },
            view { $0.drains[0].kind = .eviction }, view { $0.drains[0].successor = "b" },
        ]
        #expect(changed.filter { $0.shows(view()) }.isEmpty)
        let term = LatchTerm(
            .with { ($0.shared, $0.drainEnd, $0.preempted) = (true, .forced, true) })
        #expect(term.isShared && term.isPreempted && term.drainEnd == .forced)
        #expect(term != LatchTerm(Latchd_V1_Term()))
    }

    @Test("records of drains differ by each field, and by the bytes of their names")
    func records() {
        let wires: [Latchd_V1_DrainRecord] = [
            .init(), .with { $0.kind = .eviction }, .with { $0.logTimeMs = 1 },
            .with { $0.wallTimeMs = 1 }, .with { $0.calledOff = true }, .with { $0.inPause = true },
            .with { $0.participant = "\u{E9}" }, .with { $0.by = "\u{E9}" },
            .with { $0.by = "e\u{301}" },
        ]
        let records = wires.map { LatchTerm.DrainRecord($0) }
        #expect(records.compactMap { records.firstIndex(of: $0) } == Array(records.indices))
    }
}
