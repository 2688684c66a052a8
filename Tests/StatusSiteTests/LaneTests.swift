import Foundation
import LatchMachine
import LatchNode
import Testing

@testable import StatusSite

extension RealNode {
    func lanes(_ query: String) async throws -> Lanes {
        try await json("/api/lanes?\(query)")
    }

    func lease(_ timeout: UInt64, of caller: String) async throws -> LeaseID {
        let granted = await apply(.by(caller, .grantLease(timeoutMilliseconds: timeout)))
        guard case .answer(.leaseGranted(let lease), _) = granted else { throw TookTooLong() }
        return lease
    }

    func acquire(
        _ name: String, _ lease: LeaseID, _ number: UInt64, as participant: String, slots: Int = 1
    ) async {
        let request = Acquisition(
            PrimitiveName(namespace: "app", name: name), lease: lease, requestID: number,
            participant: participant, slots: slots)
        _ = await apply(.acquire(request))
    }

    static func atNewestLevel() async throws -> RealNode {
        let node = try await start(1, isAtNewestLevel: true)[0]
        try await node.becomes(200)
        _ = await node.apply(.delete([]))
        return node
    }
}

@Suite("Status site: the lanes")
struct LaneTests {
    /// Queues three participants of a lasting lease behind a holder that never renews. Tries again
    /// with a longer TTL if the machine was too slow for that.
    private func queue(ttl: UInt64) async throws -> (RealNode, lasting: LeaseID, ttl: UInt64) {
        let node = try await RealNode.atNewestLevel()
        let lasting = try await node.lease(600_000, of: "alice")
        let began = ContinuousClock.now
        await node.acquire("pay", try await node.lease(ttl, of: "bob"), 1, as: "silent")
        for (number, participant) in [(1, "b"), (2, "c"), (3, "d")] as [(UInt64, String)] {
            await node.acquire("pay", lasting, number, as: participant)
        }
        if began.duration(to: .now) < .milliseconds(ttl) { return (node, lasting, ttl) }
        await node.stop()
        return try await queue(ttl: 3 * ttl)
    }

    @Test("an eviction stays in the answer beside many latches, and beside a flood of evictions")
    func incidents() async throws {
        let node = try await RealNode.atNewestLevel()
        let lease = try await node.lease(600_000, of: "alice")
        let name = PrimitiveName(namespace: "app", name: "pay")
        await node.acquire("pay", lease, 1, as: "victim")
        await node.acquire("pay", lease, 2, as: "next")
        for participant in ["victim", "next"] {
            _ = await node.apply(
                .by("eve", .evict(name, participant: participant, session: 0, fencingToken: 0)))
        }
        let noisy = PrimitiveName(namespace: "app", name: "noisy")
        for number in UInt64(10)..<120 {
            await node.acquire("noisy", lease, number, as: "n")
            _ = await node.apply(.evict(noisy, participant: "n", session: 0, fencingToken: 0))
        }
        for number in UInt64(200)..<230 { await node.acquire("l\(number)", lease, number, as: "p") }
        let answer = try await node.lanes("q=")
        #expect(!answer.lanes.contains { $0.name == "pay" })
        #expect(answer.incidents.map(\.term.holder) == ["n", "n", "n", "next", "victim"])
        #expect(answer.incidents.last?.term.endedBy == "eve")
        #expect(try await node.lanes("q=VICTIM").incidents.map(\.kind) == ["forced"])
        await node.stop()
    }

    @Test("a lane tells of readers, priorities and a running drain")
    func modes() async throws {
        let node = try await RealNode.atNewestLevel()
        let lease = try await node.lease(600_000, of: "alice")
        let name = PrimitiveName(namespace: "app", name: "pay")
        let reader = Mode(isShared: true, hearsDrain: true)
        let modes = [reader, reader, Mode(priority: 5, preemptMilliseconds: 600_000)]
        for (number, mode) in zip(UInt64(1)..., modes) {
            let request = Acquisition(
                name, lease: lease, requestID: number, participant: "p\(number)", mode: mode)
            _ = await node.apply(.acquire(request))
        }
        let lane = try #require(try await node.lanes("namespace=app&name=pay").lanes.first)
        #expect(lane.shared == true && lane.tracks.map(\.terms.last?.shared) == [true, true])
        #expect(lane.waitingModes?.map { $0?.priority } == [5])
        #expect(lane.tracks.map(\.holder?.drain?.kind) == ["preemption", "preemption"])

        for number in UInt64(1)...2 {
            _ = await node.apply(.release(ParticipantKey(lease: lease, requestID: number)))
        }
        try await node.poll("/metrics") { _, body in
            body.contains("latchd_drains_total{by=\"preemption\",end=\"in_time\"} 2\n") ? () : nil
        }
        await node.stop()
    }

    @Test("a lane tells of an expiry, an eviction and a deletion, with their authors")
    func story() async throws {
        let (node, lasting, ttl) = try await queue(ttl: 1_000)
        let name = PrimitiveName(namespace: "app", name: "pay")
        _ = try await node.overview { $0.events.contains { $0.cause == "expired" } }
        _ = await node.apply(
            .by("eve", .evict(name, participant: "b", session: 0, fencingToken: 0)))

        let answer = try await node.lanes("namespace=app&name=pay")
        #expect(answer.raftTerms.map(\.leader) == [1] && answer.raftTerms[0].hasBeginning)
        let track = try #require(answer.lanes.first?.tracks.first)
        #expect(track.terms.map(\.holder) == ["silent", "b", "c"] && track.isComplete)
        #expect(track.terms.map(\.endedBy) == [nil, "eve", nil])
        #expect(track.terms[0].silentMs == track.terms[1].gapMs && track.terms[1].gapMs >= ttl)
        #expect(track.holder?.ttlMs == 600_000 && track.holder?.identity == "alice")
        #expect((track.holder?.silentMs ?? 0) >= ttl)
        #expect(answer.lanes[0].waiting == ["d"])

        _ = await node.apply(.by("mallory", .delete([name])))
        let gone = try #require(try await node.lanes("q=SILENT").lanes.first)
        #expect(!gone.exists && gone.deletions.map(\.by) == ["mallory"])
        #expect(gone.tracks[0].terms.map(\.ended?.cause) == ["expired", "evicted", "deleted"])
        _ = try await node.overview {
            $0.events.first?.cause == "deleted" && $0.events.first?.participant == "c"
        }
        await node.acquire("pay", lasting, 4, as: "e")
        let again = try await node.lanes("q=silent")
        #expect(again.found == 1 && again.lanes.map(\.exists) == [true])
        #expect(again.lanes.first?.tracks[0].terms.map(\.holder) == ["silent", "b", "c", "e"])
        await node.stop()
    }

    @Test(
        "the list begins with the latch that changed last, and shows only a semaphore's first slots"
    )
    func list() async throws {
        let node = try await RealNode.atNewestLevel()
        let lease = try await node.lease(600_000, of: "alice")
        for number in 1...27 as ClosedRange<UInt64> {
            await node.acquire("job-\(number)", lease, number, as: "worker")
        }
        for number in 31...38 as ClosedRange<UInt64> {
            await node.acquire("pool", lease, number, as: "p\(number)", slots: 9)
        }
        let first = try await node.lanes("")
        #expect(first.found == 28 && first.next == 25 && first.lanes.count == 25)
        #expect(first.lanes.prefix(2).map(\.name) == ["pool", "job-27"])
        #expect(first.lanes[0].tracks.count == 6 && first.lanes[0].trackCount == 8)
        let rest = try await node.lanes("skip=25")
        #expect(rest.lanes.map(\.name) == ["job-3", "job-2", "job-1"] && rest.next == nil)
        #expect(try await node.lanes("q=P38").lanes.map(\.name) == ["pool"])
        #expect(try await node.lanes("q=app/job-1&skip=-4").found == 11)
        #expect(try await node.lanes("skip=\(Int.max)").lanes.isEmpty)
        #expect(try await node.lanes("namespace=app&name=pool").lanes[0].tracks.count == 8)
        let missing = try await node.lanes("name=pool")
        #expect(missing.found == 0 && missing.lanes.map(\.exists) == [false])
        await node.stop()
    }

    @Test("the newest of many names are those of a full sort")
    func newest() {
        let all = (0..<5_000 as Range<UInt64>).map {
            (index: $0 * 7_919 % 1_009, name: PrimitiveName(namespace: "", name: "\($0)"))
        }
        var newest = Newest(limit: 30)
        for row in all { newest.add(row.name, at: row.index) }
        let sorted = all.sorted { ($1.index, $0.name) < ($0.index, $1.name) }
        let names = newest.names()
        #expect(names == sorted.prefix(30).map(\.name) && newest.count == 5_000)
    }

    @Test(
        "a search ignores the case of letters and the spelling of accents",
        arguments: [
            ("ARD-0", "Shard-01", true), ("[", "{", false), ("shard-011", "shard-01", false),
            ("ZÜR", "zürich", true), ("zu\u{308}r", "zürich", true), ("ü", "u", false),
            ("rich", "zürich", true), ("", "", true),
        ])
    func words(words: String, text: String, isFound: Bool) {
        #expect(SearchWords(words).occur(inText: text) == isFound)
    }
}
