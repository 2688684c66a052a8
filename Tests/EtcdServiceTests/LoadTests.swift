import EtcdService
import Foundation
import LatchMachine
import NIOEmbedded
import SwiftProtobuf
import Testing

@testable import LatchNode

/// Time stands still until a test lets it pass, so the node does only its first slice of long work.
@Suite("etcd's API: much work at once")
struct LoadTests {
    /// A node with the 100 keys `k0` to `k99`, and room for a read of all of them.
    private func filled(_ change: (inout NodeSettings) -> Void = { _ in }) throws -> EtcdStage {
        let stage = try EtcdStage {
            $0.keyEffortAtOnce = 100
            change(&$0)
        }
        try stage.grant(1)
        try #require(stage.end(of: "KV/Txn", putsRequest("k", count: 100)) == "0 ")
        return stage
    }

    private func readAll(_ stage: EtcdStage, isSerializable: Bool = false) -> EtcdCall {
        var request = rangeRequest("k", "l")
        request.serializable = isSerializable
        return stage.open("KV/Range").send(request, waits: false)
    }

    private func watches(_ stage: EtcdStage, _ count: Int, _ request: Etcd_WatchRequest) throws
        -> EtcdCall
    {
        let stream = stage.open("Watch/Watch")
        for _ in 0..<count { stream.send(request) }
        try #require(try stream.lines().count == count)
        return stream
    }

    // MARK: Requests

    @Test("large reads take turns, and small ones pass them", arguments: [true, false])
    func reads(isSerializable: Bool) throws {
        let stage = try filled()
        let calls = (0..<5).map { _ in readAll(stage, isSerializable: isSerializable) }
        var page = rangeRequest("k", "l")
        page.limit = 10
        #expect(stage.end(of: "KV/Range", page) == "0 ")
        #expect(calls.map(\.end) == ["0 ", nil, nil, nil, nil])
        stage.pass(milliseconds: 5)
        for call in calls {
            #expect(try call.read(Etcd_RangeResponse.self).map(\.kvs.count) == [100])
        }
    }

    @Test("a request is large by the keys that it may look at, change or list")
    func efforts() throws {
        let machine = try filled().node.machine
        let all = KeyRange(prefix: ByteString("k"))
        func effort(_ change: (inout RangeQuery) -> Void) -> Int {
            var query = RangeQuery(all)
            query.limit = 1
            change(&query)
            return machine.effort(of: Transaction(else: [.range(query)]))
        }
        #expect(effort { _ in } == 2 && effort { $0.detail = .count } == 1)
        let scans = [
            effort { $0.limit = 0 }, effort { $0.limit = .max }, effort { $0.isDescending = true },
            effort { $0.order = .value }, effort { $0.order = .createRevision },
            effort { $0.minimumModRevision = 99 }, effort { $0.maximumCreateRevision = 1 },
            machine.effort(of: Transaction(if: [KeyComparison(all, .version, .greater)])),
            machine.effort(of: KeyQuery.timeToLive(1, listsKeys: true)),
        ]
        #expect(scans.allSatisfy { $0 == 100 }, "\(scans)")
        #expect(machine.effort(of: Transaction(then: [.delete(all)])) == 800)
        let long = KeyOperation.range(
            RangeQuery(KeyRange(ByteString(Array(repeating: 1, count: 1_024)))))
        #expect(machine.effort(of: Transaction(then: Array(repeating: long, count: 20))) == 100)
    }

    @Test("values that differ late, or only in their length, are sorted as a whole")
    func valueOrder() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        let values = ["s12345678b", "s\0", "s12345678a", "s", "s12345678a", "sz"]
        for (key, value) in values.enumerated() { try stage.put("k\(key)", value) }
        func keys(_ order: Etcd_RangeRequest.SortOrder) throws -> String {
            var request = rangeRequest("k", "l")
            (request.sortTarget, request.sortOrder) = (.value, order)
            let response: Etcd_RangeResponse = try stage.call("KV/Range", request)
            return response.kvs.map(\.key.text).joined(separator: " ")
        }
        #expect(try keys(.ascend) == "k3 k1 k2 k4 k0 k5")
        #expect(try keys(.descend) == "k5 k0 k2 k4 k1 k3")
    }

    @Test("too many waiting large requests are refused at once, with the limit")
    func refusals() throws {
        let stage = try filled {
            ($0.maximumWaitingKeyEffort, $0.maximumWaitingKeyBytes) = (1_000, 5_000)
        }
        let reads = (0..<11).map { _ in readAll(stage) }
        stage.loop.run()
        #expect(try #require(reads[10].end).hasPrefix("8 latchd: "))
        #expect(try #require(reads[10].end).contains("the limit of 1000 keys"))
        stage.pass(milliseconds: 10)
        #expect(reads.dropLast().allSatisfy { $0.end == "0 " })
        let writes = (0..<2).map {
            let request = putsRequest("\($0)", count: 10, String(repeating: "v", count: 500))
            return stage.open("KV/Txn").send(request, waits: false)
        }
        stage.loop.run()
        #expect(writes[0].end == "0 " && stage.node.machine.keyCount == 110)
        #expect(try #require(writes[1].end).contains("the limit of 5000 bytes"))
    }

    @Test("large requests that wait are judged by the rules at their turn")
    func withdrawnRight() throws {
        let stage = try filled()
        let ann = client("ann")
        stage.changeRules(adding: [("ann", .hold, "*")])
        try stage.grant(2, as: ann)
        var puts = putsRequest("p", count: 20)
        for place in puts.success.indices { puts.success[place].requestPut.lease = 2 }
        // The change of the rules needs some slices too.
        let reads = (0..<6).map { _ in
            stage.open("KV/Range", as: ann).send(rangeRequest("k", "l"), waits: false)
        }
        stage.loop.run()
        let write = stage.open("KV/Txn", as: ann).send(puts)
        try #require(reads[0].end == "0 " && reads[5].end == nil && write.end == nil)
        stage.changeRules(removing: [("ann", .hold, "*")])
        stage.pass(milliseconds: 5)
        let denied = "7 etcdserver: permission denied"
        #expect([reads[5].end, write.end] == [denied, denied])
        #expect(stage.node.machine.keyCount == 100)
    }

    @Test("a request of more than 1 MiB is refused before it is decoded")
    func size() throws {
        let stage = try EtcdStage()
        let bytes = [UInt8](repeating: 0xFF, count: 1 << 20 + 1)
        #expect(stage.open("KV/Txn").send(bytes: bytes).end == "3 etcdserver: request is too large")
    }

    @Test("a node that stops answers the large requests that wait")
    func stop() throws {
        let stage = try filled()
        let calls = (0..<2).map { _ in readAll(stage) }
        stage.loop.run()
        stage.node.stopOnLoop()
        stage.loop.run()
        #expect(calls.map(\.end) == ["0 ", "reset"])
    }

    @Test("no request of a lock is large, however long its queue is")
    func longQueue() throws {
        // Every large request is refused.
        let stage = try EtcdStage { $0.maximumWaitingKeyEffort = 0 }
        for id: Int64 in 1...100 { try stage.grant(id) }
        let calls = (1...100).map { stage.lock(lease: $0) }
        for id: Int64 in 1...99 { try stage.revoke(id) }
        #expect(calls.allSatisfy { $0.end == "0 " })
    }

    // MARK: Watches

    @Test("a crowd of watches gets its events in slices, and misses none; a waiter passes it")
    func crowd() throws {
        let stage = try filled { $0.keyEffortAtOnce = 40 }
        let crowd = try watches(stage, 200, watchRequest("a", "b"))
        let waiter = try watches(stage, 1, watchRequest("a"))
        let put = try stage.put("a")
        var lines = try crowd.lines()
        #expect((1...40).contains(lines.count))
        #expect(try waiter.lines() == ["0: +a@\(put)"])
        #expect(
            try waiter.send(watchRequest("a", from: put)).lines() == ["1: created", "1: +a@\(put)"])
        crowd.send(Etcd_WatchRequest.with { $0.cancelRequest.watchID = 199 })
        crowd.send(Etcd_WatchRequest.with { $0.progressRequest = Etcd_WatchProgressRequest() })
        _ = stage.open("KV/Put").send(putRequest("ab", lease: 1))
        stage.pass(milliseconds: 200)
        lines += try crowd.lines()
        for id in 0..<199 {
            let expected = ["\(id): +a@\(put)", "\(id): +ab@\(put + 1)"]
            #expect(lines.filter { $0.hasPrefix("\(id):") } == expected)
        }
        #expect(lines.filter { $0.hasPrefix("199:") } == ["199: canceled"] && lines.last == "-1:")
        crowd.cancel()
        #expect(stage.node.watchers.keys.count == 2)
    }

    @Test("a crowd that falls behind within a revision gets all its events in one response")
    func wholeRevision() throws {
        let stage = try filled()
        let crowd = try watches(stage, 20, watchRequest("k", "l"))
        try stage.revoke(1)
        let early = try crowd.read(Etcd_WatchResponse.self)
        stage.pass(milliseconds: 50)
        #expect(early.count <= 1)
        let all = early + (try crowd.read(Etcd_WatchResponse.self))
        #expect(all.map(\.events.count) == Array(repeating: 100, count: 20))
    }

    @Test("watches with a long past take turns, and `created` skips none of the events that wait")
    func replays() throws {
        let stage = try filled()
        let start = Int64(stage.node.machine.revision)
        let streams = (0..<5).map { _ in
            stage.open("Watch/Watch").send(watchRequest("k", "l", from: start), waits: false)
        }
        func read() throws -> [[Etcd_WatchResponse]] {
            try streams.map { try $0.read(Etcd_WatchResponse.self) }
        }
        stage.loop.run()
        let first = try read()
        #expect(first.map { $0.flatMap(\.events).count } == [100, 100, 0, 0, 0])
        #expect(first[0].first?.header.revision == start)
        #expect(first[4].first?.header.revision == start - 1)
        stage.pass(milliseconds: 5)
        #expect(try read().map { $0.flatMap(\.events).count } == [0, 0, 100, 100, 100])
    }

    @Test("ranges that share a long prefix get only their own events")
    func longPrefixes() throws {
        let stage = try filled()
        let stem = String(repeating: "p", count: 200)
        let stream = try watches(stage, 1, watchRequest(stem + "a", stem + "b"))
        try stage.put(stem + "b")
        let put = try stage.put(stem + "a1")
        #expect(try stream.lines() == ["0: +\(stem)a1@\(put)"])
    }
}
