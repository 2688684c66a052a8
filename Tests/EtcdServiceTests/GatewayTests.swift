import EtcdService
import Foundation
import NIOCore
import NIOEmbedded
import Sockets
import Testing

@testable import GRPCEdge

private let lock = #"{"name":"YQ==","lease":2}"#
private let chunked =
    "POST /v3/lease/keepalive HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"

extension String {
    /// The status of each answer in the text.
    fileprivate var statuses: [Int] {
        components(separatedBy: "HTTP/1.1 ").dropFirst().compactMap { Int($0.prefix(3)) }
    }
}

/// Counts how often the socket is asked for more bytes.
private final class ReadCounter: ChannelOutboundHandler {
    typealias OutboundIn = NIOAny
    var count = 0

    func read(context: ChannelHandlerContext) { count += 1 }
}

@Suite("etcd's API: the JSON gateway over HTTP/1")
struct GatewayTests {
    private let stage: EtcdStage
    private let client: PlainConnection

    init() throws {
        stage = try EtcdStage()
        for id: Int64 in [1, 2] { try stage.grant(id) }
        client = try PlainConnection(stage)
    }

    private func queue() throws -> [String] {
        let found: Etcd_RangeResponse = try stage.call("KV/Range", rangeRequest("a/", "a0"))
        return found.kvs.map(\.key.text)
    }

    @Test("pipelined requests are answered in order, however they are cut", arguments: [1, 7, 999])
    func pipelined(size: Int) throws {
        try stage.put("a/1")
        let requests =
            PlainConnection.post("lock/lock", lock) + "HEAD /version HTTP/1.1\r\n\r\n"
            + PlainConnection.post("lease/keepalive", #" {"ID":2,"x":"\"}\\"}"# + "\n{\"ID\":9}\n")
            + PlainConnection.post("kv/lease/revoke", #"{"ID":9}"#)
        var rest = Array(requests.utf8)[...]
        while !rest.isEmpty {
            #expect(client.send(bytes: rest.prefix(size)) == "")
            rest = rest.dropFirst(size)
        }
        try stage.delete("a/1")
        let answers = client.read()
        #expect(answers.statuses == [200, 200, 200, 404])
        #expect(answers.contains(#""key":"YS8y""#) && !answers.contains("etcdcluster"))
        #expect(answers.contains(#""ID":"9"}}"# + "\n\r\n0\r\n\r\n"))
        #expect(client.channel.isActive && client.isClean)
        let counted: [UInt64] = client.shard.meters.flatMap(\.ended)
        #expect(counted.reduce(0, +) == 3)
    }

    @Test("a closed connection, or the end of its time, removes a waiter's key")
    func waiter() throws {
        try stage.put("a/1")
        client.send(PlainConnection.post("lock/lock", lock, "Grpc-Timeout: 100m"))
        #expect(try queue() == ["a/1", "a/2"])
        stage.pass(milliseconds: 100)
        #expect(client.read().statuses == [504])
        #expect(try queue() == ["a/1"])
        client.send(PlainConnection.post("lock/lock", lock))
        for _ in 0..<700 { client.connection.sweep() }
        #expect(try queue() == ["a/1", "a/2"])
        client.close()
        #expect(try queue() == ["a/1"] && client.isClean)
    }

    @Test("the socket is not read while a pipelined request waits")
    func backPressure() throws {
        try stage.put("a/1")
        let reads = ReadCounter()
        try client.channel.pipeline.syncOperations.addHandler(reads, position: .first)
        for _ in 0..<2 {
            client.send(PlainConnection.post("lock/lock", lock))
            client.channel.read()
            #expect(reads.count == 1)
        }
        try stage.delete("a/1")
        #expect(client.read().statuses == [200, 200] && reads.count == 2)
    }

    @Test("an idle connection ends after ten minutes")
    func idle() {
        for seconds in [600, 600, 660] {
            #expect(client.send("GET /version HTTP/1.1\r\n\r\n").statuses == [200])
            for _ in 0..<seconds { client.connection.sweep() }
        }
        #expect(client.read() == "" && !client.channel.isActive)
    }

    @Test("a stream answers while its request goes on, and its error is its last message")
    func stream() {
        #expect(client.send(chunked + "5\r\n{\"ID\"\r\n") == "")
        let first = client.send("3\r\n:1}\r\n")
        #expect(first.statuses == [200] && first.hasSuffix("}}\n\r\n"))
        let last = client.send("2\r\n[]\r\n")
        #expect(last.contains(#"{"error":{"grpc_code":3,"#) && last.hasSuffix("\r\n0\r\n\r\n"))
        #expect(!client.channel.isActive && client.isClean)
    }

    @Test("HTTP/1.0 gets no chunks, and an offer to upgrade is declined")
    func oldAndNew() throws {
        let old = PlainConnection.post("lease/keepalive", #"{"ID":1}"#, "Connection: keep-alive")
        let answer = client.send(old.replacing("HTTP/1.1", with: "HTTP/1.0"))
        #expect(answer.contains("close\r\n\r\n{\"result\":") && !client.channel.isActive)
        for fields in ["Connection: Upgrade\r\nUpgrade: websocket", "Upgrade: h2c"] {
            let other = try PlainConnection(stage)
            let offer = PlainConnection.post("lock/lock", lock, fields)
            #expect(other.send(offer + offer).statuses == [200] && !other.channel.isActive)
        }
    }

    @Test("Java's offer of HTTP/2 does not cost the connection", arguments: [1, 7, 150, 9_999])
    func offers(size: Int) {
        let offer: String = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c"
        let requests: [String] = [
            PlainConnection.post("lock/lock", lock, offer),
            "GET /version HTTP/1.1\r\n\(offer)\r\n\r\n",
            chunked.replacing("Host: a", with: "Host: a\r\n" + offer), "2\r\n{}\r\n0\r\n\r\n",
            PlainConnection.post("lock/lock", lock),
        ]
        var (rest, answers): (ArraySlice<UInt8>, String) = (Array(requests.joined().utf8)[...], "")
        while !rest.isEmpty {
            answers += client.send(bytes: rest.prefix(size))
            rest = rest.dropFirst(size)
        }
        #expect(answers.statuses == [200, 200, 200, 200] && client.channel.isActive)
    }

    @Test("a connection may wait for its first request, and then has the whole time to greet")
    func unused() {
        for _ in 0..<500 { client.connection.sweep() }
        client.send("P")
        for _ in 0..<10 { client.connection.sweep() }
        #expect(
            client.send(String(PlainConnection.post("lock/lock", lock).dropFirst())).statuses == [
                200
            ])
    }

    @Test("a client that expects 100 is invited, unless its request is refused anyway")
    func invitation() {
        let head =
            "POST /v3/lock/lock HTTP/1.1\r\nHost: a\r\nExpect: 100-Continue\r\nContent-Length: "
        #expect(client.send(head + "\(lock.utf8.count)\r\n\r\n").statuses == [100])
        #expect(client.send(lock).statuses == [200])
        let refusal = client.send(head + "3000000\r\n\r\n")
        #expect(refusal.statuses == [400] && refusal.contains("request is too large"))
        #expect(!client.channel.isActive)
    }

    @Test(
        "bad input gets an error that names the cause, before the request is complete",
        arguments: [
            ("{\"a\":" + String(repeating: "[", count: 32), "deeper than 32"),
            ("{\"success\":[" + String(repeating: "{},", count: 8_200), "over 16384 values"),
            ("{\"a\":\"" + String(repeating: "a", count: 1 << 16), "too large"),
            ("{}" + String(repeating: " ", count: 1 << 16), "too large"),
            ("key=a", "does not begin with {"),
        ] as [(String, String)])
    func bounds(body: String, cause: String) throws {
        let client = try PlainConnection(stage) { $0.maximumRequestBytes = 1 << 16 }
        let head = chunked.replacing("lease/keepalive", with: "kv/txn")
        let answer = client.send(head + "ffffff\r\n" + body)
        #expect(answer.statuses == [400] && answer.contains(cause), "\(answer)")
        #expect(!client.channel.isActive && client.isClean)
    }

    @Test(
        "a request that is slow, or no HTTP, gets an answer and loses its connection",
        arguments: [
            ("POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nA: ", 408),
            ("POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 99\r\n\r\n{", 504),
            ("POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: 99\r\n\r\n", 504),
            (chunked + "ff\r\n{", 504), (chunked + "x\r\n", 400), ("POST\r\n\r\n", 400),
            ("POST / HTTP/1.1\r\nA: " + String(repeating: "a", count: 17_000), 431),
        ] as [(String, Int)])
    func slow(beginning: String, status: Int) {
        var answer = client.send(beginning)
        for _ in 0..<32 {
            client.connection.sweep()
            // A client that trickles gains no time.
            answer += beginning.utf8.last == 0x0A ? client.read() : client.send(" ")
        }
        #expect(answer.statuses == [status] && !client.channel.isActive && client.isClean)
    }

    @Test("an election's leader is shown, changes its value and resigns")
    func election() throws {
        func ask(_ verb: String, _ body: String) -> String {
            client.send(PlainConnection.post("election/" + verb, body))
        }
        #expect(ask("campaign", lock).contains(#""key":"YS8y""#))
        let found: Etcd_RangeResponse = try stage.call("KV/Range", rangeRequest("a/", "a0"))
        let revision = try #require(found.kvs.first).createRevision
        let leader = #"{"leader":{"name":"YQ==","key":"YS8y","lease":2,"rev":\#(revision)}"#
        #expect(ask("proclaim", leader + #","value":"bmV3"}"#).statuses == [200])
        #expect(ask("leader", #"{"name":"YQ=="}"#).contains(#""value":"bmV3""#))
        let observe = PlainConnection.post("election/observe", #"{"name":"YQ=="}"#)
        #expect(try PlainConnection(stage).send(observe).contains(#""value":"bmV3""#))
        #expect(ask("resign", leader + "}").statuses == [200])
        #expect(try queue().isEmpty)
    }

    @Test(
        "other paths, a wrong method and a wrong timeout each have their status",
        arguments: [
            ("/v3/maintenance/status", "1S", 200), ("/v3/maintenance/status", "soon", 400),
            ("/v2/keys", "1S", 404), ("/version", "1S", 405), ("/v3/auth/user/add", "1S", 501),
        ] as [(String, String, Int)])
    func paths(path: String, timeout: String, status: Int) {
        let head = "POST \(path) HTTP/1.1\r\nHost: a\r\nGrpc-Timeout: \(timeout)\r\n"
        #expect(client.send(head + "Content-Length: 2\r\n\r\n{}").statuses == [status])
    }

    @Test("a misspelled enum value is refused, but not in an unknown field")
    func enums() {
        let wrong = #"{"compare":[{"x":1,"key":"YQ","result":"not_equal"}]}"#
        let answer = client.send(PlainConnection.post("kv/txn", wrong))
        #expect(answer.statuses == [400] && answer.contains("LESS or NOT_EQUAL"))
        let unknown = PlainConnection.post("kv/range", #"{"result":"any","key":"YQ"}"#)
        #expect(client.send(unknown).statuses == [200])
    }

    @Test(
        "web pages are refused, and other clients are not",
        arguments: [
            ("Host: 127.0.0.1:1\r\nOrigin: http://a.example", 403), ("Origin: null", 403),
            ("Host: 127.0.0.1:1\r\nOrigin: http://127.0.0.1:2", 403),
            ("Host: a:1\r\nOrigin: http://a:1", 403), ("Sec-Fetch-Site: same-site", 403),
            ("Host: a.example:1", 403), ("Host: a.example:1\r\nVia: 1.1 proxy", 200),
            ("Host: localhost:1\r\nOrigin: http://localhost:1", 200), ("Host: node1:1", 200),
            ("Sec-Fetch-Mode: cors", 200), ("Host: a\r\nHost: a.example:1", 400),
        ] as [(String, Int)])
    func webPages(fields: String, status: Int) throws {
        #expect(client.send(PlainConnection.post("lock/lock", lock, fields)).statuses == [status])
        #expect(try queue().isEmpty == (status != 200))
    }

    @Test("a drain closes an idle connection, and ends a waiter with 503")
    func drain() throws {
        try stage.put("a/1")
        let idle = try PlainConnection(stage)
        #expect(idle.send("GET /health HTTP/1.1\r\n\r\n").contains(#"{"health":"true","#))
        client.send(PlainConnection.post("lock/lock", lock))
        for one in [idle, client] { _ = one.shard.drain(timeout: .milliseconds(500)) }
        stage.pass(milliseconds: 100)
        #expect(!idle.channel.isActive && client.channel.isActive)
        stage.pass(milliseconds: 400)
        #expect(client.read().statuses == [503] && !client.channel.isActive)
        #expect(try queue() == ["a/1"])
    }

    @Test("a stopping node sends a new waiter to another one")
    func turnedAway() throws {
        _ = stage.service.retire(within: .seconds(1))
        let answer = client.send(PlainConnection.post("lock/lock", lock))
        #expect(answer.statuses == [503] && answer.contains("the call had no effect"))
        #expect(try queue().isEmpty)
    }

    @Test("a node without a leader is not healthy")
    func health() throws {
        let client = try PlainConnection(EtcdStage(members: 3))
        let answer = client.send("OPTIONS http://a//health?a HTTP/1.1\r\nHost: a.example:1\r\n\r\n")
        #expect(answer.statuses == [503] && answer.contains(#"{"health":"false","#))
    }
}
