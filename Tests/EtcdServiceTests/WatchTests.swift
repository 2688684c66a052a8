import EtcdService
import Foundation
import LatchMachine
import SeededRandom
import SwiftProtobuf
import Testing

@testable import LatchNode

@Suite("etcd's API: watches")
struct WatchTests {
    @Test(
        "a stream answers creates in their order, each before its events, and outlasts a half-close"
    )
    func creates() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        let past = try stage.put("a")
        let stream = stage.open("Watch/Watch")
        for request in [
            watchRequest("a"), watchRequest("a", from: past) { $0.watchID = 1 },
            watchRequest("a") { $0.watchID = 1 }, watchRequest("b", "a"),
            watchRequest(String(repeating: "a", count: 1_025)),
            watchRequest("a", "b") { $0.filters = [.noput] },
        ] { stream.send(request, waits: false) }
        stream.halfClose()
        let lines = try stream.lines()
        #expect(lines.filter { $0.hasPrefix("1:") } == ["1: created", "1: +a@\(past)"])
        #expect(
            lines.filter { $0.contains("created") } == [
                "0: created", "1: created",
                "-1: created canceled mvcc: duplicate watch ID provided on the WatchStream",
                "-1: created canceled mvcc: watcher range is empty",
                "-1: created canceled etcdserver: request is too large", "2: created",
            ])
        let second = try stage.put("ab")
        try stage.revoke(1)
        let end = second + 1
        #expect(try stream.lines() == ["0: -a@\(end)", "1: -a@\(end)", "2: -a@\(end) -ab@\(end)"])
        #expect(stream.end == nil)
        stream.cancel()
        #expect(stage.node.watchers.keys.count == 0)
    }

    @Test("a deletion has only its key and revision, and the previous version if asked")
    func deletion() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        try stage.put("a", "v")
        let stream = stage.open("Watch/Watch").send(watchRequest("a")).send(
            watchRequest("a") { $0.prevKv = true })
        let revision = try stage.delete("a")
        let responses = try stream.read(Etcd_WatchResponse.self).dropFirst(2)
        let bare = Etcd_KeyValue.with { ($0.key, $0.modRevision) = ("a".bytes, revision) }
        #expect(responses.flatMap(\.events).map(\.kv) == [bare, bare])
        #expect(responses.flatMap(\.events).map(\.prevKv.value.text) == ["", "v"])
        #expect(responses.map(\.header.revision) == [revision, revision])
    }

    @Test("a start is inclusive, and may lie ahead; a key that went before it gets no DELETE")
    func start() throws {
        let stage = try EtcdStage()
        try stage.grant(1)
        try stage.put("a")
        let gone = try stage.delete("a")
        let stream = stage.open("Watch/Watch")
        for start in [gone, gone + 1, gone + 2] { stream.send(watchRequest("a", from: start)) }
        #expect(try stream.lines() == ["0: created", "0: -a@\(gone)", "1: created", "2: created"])
        try stage.put("a")
        #expect(try stream.lines() == ["0: +a@\(gone + 1)", "1: +a@\(gone + 1)"])
    }

    @Test("a cancel is answered, an unknown id is not, and nothing empty comes unasked")
    func cancelAndProgress() throws {
        let stage = try EtcdStage()
        let stream = stage.open("Watch/Watch").send(watchRequest("a")).send(watchRequest("a"))
        stream.send(watchRequest("a") { $0.progressNotify = true })
        for id: Int64 in [0, 0, 9] {
            stream.send(Etcd_WatchRequest.with { $0.cancelRequest.watchID = id })
        }
        stream.send(Etcd_WatchRequest.with { $0.progressRequest = Etcd_WatchProgressRequest() })
        #expect(try stream.lines().dropFirst(3) == ["0: canceled", "-1:"])
        stage.pass(milliseconds: 301_000)
        #expect(try stream.lines() == ["2:"])
    }

    @Test("progress never names a revision before the start of a watch")
    func progressBeforeStart() throws {
        let stage = try EtcdStage()
        let now = try stage.grant(1).header.revision
        let request = Etcd_WatchRequest.with { $0.progressRequest = Etcd_WatchProgressRequest() }
        let stream = stage.open("Watch/Watch").send(watchRequest("a", from: now + 2)).send(request)
        // The stream serves other requests meanwhile.
        #expect(try stream.send(watchRequest("b")).lines() == ["0: created", "1: created"])
        try stage.put("x")
        stage.pass(milliseconds: 100)
        #expect(try stream.read(Etcd_WatchResponse.self).map(\.header.revision) == [now + 1])
        stream.send(watchRequest("a", from: .max) { $0.progressNotify = true }).send(request)
        stage.pass(milliseconds: 301_000)
        #expect(try stream.lines() == ["2: created"] && stream.end == nil)
    }

    @Test("from before the history, the state answers for one key; a range is compacted")
    func oldStart() throws {
        let stage = try EtcdStage { $0.limits.keyEvents = 2 }
        try stage.grant(1)
        for key in ["still", "gone", "changed", "again"] { try stage.put(key) }
        let start = try stage.delete("gone")
        let changed = try stage.put("changed")
        try stage.delete("again")
        let again = try stage.put("again")
        let oldest = try stage.put("x")
        let now = try stage.put("x")
        let stream = stage.open("Watch/Watch")
        for key in ["still", "gone", "changed", "again"] {
            stream.send(watchRequest(key, from: start))
        }
        stream.send(watchRequest("a", "z", from: start)).send(watchRequest("a", "z", from: oldest))
        #expect(
            try stream.lines() == [
                "0: created", "1: created", "1: -gone@\(now)", "2: created",
                "2: +changed@\(changed)",
                "3: created", "3: -again@\(again - 1)", "3: +again@\(again)", "4: created",
                "4: canceled compacted \(oldest)", "5: created", "5: +x@\(oldest)", "5: +x@\(now)",
            ])
        let later = try stage.delete("still")
        #expect(try stream.lines() == ["0: -still@\(later)", "5: -still@\(later)"])
    }

    @Test(
        "a range from before the history gets all its events, or is compacted",
        arguments: 1...effort(short: 3, long: 40))
    func oldRanges(seed: Int) throws {
        var chance = SplitMix(seed: UInt64(seed))
        let stage = try EtcdStage { $0.limits.keyEvents = 40 }
        try stage.grant(1)
        var written: [(key: String, revision: Int64)] = []
        for step in 0..<120 {
            // The names that are in use move on, so earlier ones fall quiet.
            let key = "\(step / 20 + Int(chance.next(below: 2)))/\(chance.next(below: 12))"
            written.append((key, try stage.put(key)))
        }
        var spared = 0
        for name in 0...7 {
            for start in stride(from: written[0].revision, to: written[79].revision, by: 6) {
                let request = watchRequest("\(name)/", "\(name)0", from: start)
                let lines = try stage.open("Watch/Watch").send(request).lines().dropFirst()
                guard lines.first?.contains("compacted") != true else { continue }
                let missed = written.filter { $0.key.hasPrefix("\(name)/") && $0.revision >= start }
                #expect(Array(lines) == missed.map { "0: +\($0.key)@\($0.revision)" })
                spared += 1
            }
        }
        // No dropped key begins with 5, 6 or 7.
        #expect(spared >= 3 * 14)
    }

    @Test("overload and a slow reader end a stream with UNAVAILABLE, after which clients resume")
    func ends() throws {
        let stage = try EtcdStage { $0.maximumKeyWatches = 100 }
        try stage.grant(1)
        let slow = stage.open("Watch/Watch")
        for _ in 0..<100 { slow.send(watchRequest("a") { $0.prevKv = true }) }
        #expect(
            stage.open("Watch/Watch").send(watchRequest("a")).end
                == "14 etcdserver: too many requests")
        for _ in 0..<25 { try stage.put("a", String(repeating: "v", count: 1_024)) }
        #expect(slow.end == "14 latchd: the client reads too slowly; watch again")
        #expect(stage.node.watchers.keys.count == 0)
    }
}
