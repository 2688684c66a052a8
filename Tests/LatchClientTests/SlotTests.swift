import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import SwiftProtobuf
import Synchronization
import Testing

@testable import LatchClient

@Suite("Slots, intervals and exit statuses in the library", .working)
struct SlotTests {
    @Test("impossible slots and intervals are refused before any call")
    func limits() async throws {
        try await ScriptedLeases.with { leases, _, client in
            let wrong: [(Int, Duration)] = [
                (0, .zero), (-1, .zero), (1_001, .zero), (1, .seconds(-1)),
                (1, .seconds(401 * 86_400)),
            ]
            for (slots, interval) in wrong {
                let error = await #expect(throws: LatchError.self) {
                    try await client.hold("a", slots: slots, minimumInterval: interval)
                }
                #expect(error?.code == .invalidArgument)
            }
            let error = await #expect(throws: LatchError.self) {
                try await client.checkToken(1, of: "a", slot: -1)
            }
            #expect(error?.code == .invalidArgument && leases.seen.grantCalls == 0)
            // An interval is rounded up, so that it never becomes none.
            try await client.withLatch(
                "a", ttl: long, slots: 1_000, minimumInterval: .microseconds(1)
            ) { _ in
            }
            #expect(
                leases.seen.acquires.map { [UInt64($0.slots), $0.minIntervalMs] } == [[1_000, 1]])
        }
    }

    @Test("a skip on arrival or at the turn is typed, runs no body, and needs no Release")
    func skip() async throws {
        try await ScriptedLeases.with {
            $0 <= 2 ? .skipped(sinceMilliseconds: 1_500) : .queued(position: 1, index: 5)
        } _: { leases, _, client in
            let interval = Duration.seconds(240)
            let first = await #expect(throws: LatchError.self) {
                try await client.withLatch("a", ttl: long, minimumInterval: interval) { _ in
                    _ = Issue.record("the body ran")
                }
            }
            #expect(first?.reason == .skipped && first?.sinceLastTerm == .milliseconds(1_500))
            let second = await #expect(throws: LatchError.self) {
                try await client.hold("a", ttl: long, minimumInterval: interval)
            }
            #expect(second?.reason == .skipped)
            let hold = try await client.hold("a", ttl: long, slots: 3, minimumInterval: interval)
            #expect(hold.state == .queued(position: 4) && !hold.isSkipped)
            leases.answerOpen(.skipped(sinceMilliseconds: 0))
            for await _ in hold.states {}
            try await hold.leave()
            #expect(hold.isSkipped && leases.seen.acquires.count == 3 && leases.seen.released == [])
        }
    }

    @Test("a Latch joins again when the interval is over, and ends with a mismatch")
    func service() async throws {
        let times = Mutex<[ContinuousClock.Instant]>([])
        try await ScriptedLeases.with { number in
            times.withLock { $0.append(.now) }
            return number == 1
                ? .skipped(sinceMilliseconds: 3_599_500)
                : .refused(.failedPrecondition, reason: "slots-mismatch")
        } _: { _, _, client in
            var configuration = Latch.Configuration()
            (configuration.ttl, configuration.minimumInterval) = (long, .seconds(3_600))
            let latch = try Latch("a", on: client, configuration: configuration)
            let error = await #expect(throws: LatchError.self) { try await latch.run() }
            #expect(error?.code == .refused && error?.reason == .slotsMismatch)
        }
        let asked = times.withLock { $0 }
        try #require(asked.count == 2)
        #expect(asked[1] - asked[0] >= .milliseconds(500))
    }

    @Test(
        "without a lease, slots and intervals fail, and no session is opened",
        arguments: ["upgrade-needed", "denied", nil])
    func withoutLease(reason: String?) async throws {
        try await ScriptedLeases.with { leases, node, client in
            leases.change {
                $0.grantRefusal = (reason == nil ? .unimplemented : .failedPrecondition, reason)
            }
            for (slots, interval) in [(2, Duration.zero), (1, .seconds(1))] {
                let error = await #expect(throws: LatchError.self) {
                    try await client.withLatch("a", slots: slots, minimumInterval: interval) { _ in
                    }
                }
                #expect(
                    reason == "denied" ? error?.code == .denied : error?.reason == .upgradeNeeded)
            }
            #expect(node.seen.sessions == 0)
        }
    }

    @Test("a Release has the exit status of its own grant, also when it is repeated")
    func exitStatus() async throws {
        try await ScriptedLeases.with { leases, _, client in
            try await client.withLatch("a", ttl: long) { $0.report(exitStatus: 0) }
            try await client.withLatch("a", ttl: long) { _ in }

            let passed = try await client.hold("a", ttl: long)
            let old = try #require(passed.grant)
            old.report(exitStatus: 1)
            leases.lose(3, token: 30, .handedOver)
            try await leases.tellWatches()
            try await until("the next grant") { passed.grant?.fencingToken == 40 }
            old.report(exitStatus: 2)
            try await passed.leave()

            let late = try await client.hold("a", ttl: long)
            late.grant?.report(exitStatus: 255)
            leases.change { $0.isReleaseRefused = true }
            await #expect(throws: LatchError.self) { try await late.leave() }
            leases.change { $0.isReleaseRefused = false }
            try await until("it is repeated") { leases.seen.releases.count == 4 }
            #expect(leases.seen.exitStatuses == [0, nil, nil, 255])
        }
    }

    @Test("a lost grant claims no success, and a shutdown reports one before it revokes")
    func successes() async throws {
        try await ScriptedLeases.with(settings: .patient { $0.shutdownTime = .seconds(10) }) {
            leases, _, client in
            try await client.withLatch("a", ttl: long) { grant in
                leases.lose(1, token: grant.fencingToken, .handedOver)
                try await leases.tellWatches()
                await grant.draining()
            }
            leases.change { $0.isReleaseRefused = true }
            try await client.withLatch("a", ttl: long) { _ in }
            leases.change { $0.isReleaseRefused = false }
            await client.shutdown()
            #expect(Set(leases.seen.released) == [1, 2] && leases.seen.successes == [2])
            #expect(leases.seen.revoked == [1])
        }
    }

    @Test("work that throws has the exit status 1, but only with a priority or preemption")
    func failedWork() async throws {
        struct Crash: Error {}
        try await ScriptedLeases.with { leases, _, client in
            let crash: @Sendable (Grant) async throws -> Void = { _ in throw Crash() }
            let cancelled: @Sendable (Grant) async throws -> Void = { _ in
                throw CancellationError()
            }
            let reporting: @Sendable (Grant) async throws -> Void = { grant in
                grant.report(exitStatus: 7)
                throw Crash()
            }
            try? await client.withLatch("a", ttl: long, priority: 5, crash)
            try? await client.withLatch("a", ttl: long, preempt: true, crash)
            try? await client.withLatch("a", ttl: long, crash)
            try? await client.withLatch("a", ttl: long, priority: 5, cancelled)
            try? await client.withLatch("a", ttl: long, priority: 5, reporting)
            try await client.withLatch("a", ttl: long, priority: 5) { _ in }
            try await until("all are released") { leases.seen.releases.count == 6 }
            let expected: [UInt32?] = [1, 1, nil, nil, 7, nil]
            #expect(leases.seen.exitStatuses == expected)
        }
    }

    @Test("grants of two slots differ, even with one token")
    func identity() {
        let grants = [0, 1, 1].map { Grant(fencingToken: 7, term: 1, slot: $0, deadline: .now) }
        #expect(grants[0] != grants[1] && Set(grants).count == 2)
    }

    // MARK: Observers

    /// Each token is also the index at which its term began.
    private func term(slot: UInt32, _ token: UInt64, ended: UInt64? = nil) -> Latchd_V1_Term {
        .with {
            ($0.slot, $0.fencingToken, $0.began.index) = (slot, token, token)
            if let ended { $0.ended.index = ended }
        }
    }

    @Test("an observer gets the end of an old term after newer terms, and nothing twice")
    func observer() {
        var place = ObserverPlace(afterToken: 0)
        func news(at index: UInt64, _ terms: [Latchd_V1_Term]) -> [LatchTerm]? {
            place.receive(.with { ($0.index, $0.terms, $0.state.slots) = (index, terms, 3) })
        }
        #expect(news(at: 5, []) == [])
        let early = [term(slot: 1, 7, ended: 9), term(slot: 2, 7), term(slot: 1, 9)]
        #expect(news(at: 9, early) == early.map { LatchTerm($0) })
        let late = [term(slot: 0, 3, ended: 12), term(slot: 2, 7, ended: 12)]
        #expect(news(at: 12, early + late) == late.map { LatchTerm($0) })
        #expect(news(at: 11, late) == nil && news(at: 12, late) == [])
        #expect(place.afterToken == 0 && place.index == 12)
    }

    @Test("a slow reader keeps the terms of two slots that have one token")
    func merging() {
        func observation(_ terms: [Latchd_V1_Term]) -> LatchObservation {
            LatchObservation(
                latch: nil, terms: terms.map { LatchTerm($0) }, isReset: false, interruption: nil,
                index: 9)
        }
        let merged = observation([term(slot: 0, 7), term(slot: 1, 7)])
            .merged(with: observation([term(slot: 1, 7, ended: 9)]), atMost: 9)
        #expect(merged == observation([term(slot: 0, 7), term(slot: 1, 7, ended: 9)]))
    }
}
