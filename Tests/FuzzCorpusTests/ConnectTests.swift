import NIOCore
import NIOEmbedded
import Testing

@testable import GRPCEdge
@testable import LatchService

/// These need virtual time. Tests/System/clients/connect has the real clients.
@Suite("Connect: time, memory and retry hints")
struct ConnectTests {
    private static let hint: String = "\r\ntrailer-latchd-retry-after-ms: "
    private static let participant: String = #""participant":"p""#
    private static let eviction: String = #"{"latch":{"name":"a"},\#(participant)"#
    private static let leaving: String =
        #"{"session":{"latch":{"name":"a"},"id":7},\#(participant)"#

    @Test(
        "a call that may have taken effect invites a repetition only if that is safe",
        arguments: [
            ("GrantLease", "{}", true), ("Evict", eviction + "}", false),
            ("Evict", eviction + #","fencingToken":5}"#, true),
            ("Evict", eviction + #","sessionId":5}"#, true), ("Leave", leaving + "}", false),
            ("Leave", leaving + #","requestId":1}"#, true),
        ] as [(String, String, Bool)])
    func unknownOutcome(method: String, body: String, isSafe: Bool) throws {
        let stage: EtcdStage = try EtcdStage()
        let request: String = PlainConnection.connect("LatchService/" + method, body)
        let endings: [(status: Int, hasHint: Bool, end: (Call) -> Void)] = [
            (504, isSafe, { $0.handleScheduledCallback(eventLoop: stage.loop) }),
            (503, isSafe, { $0.connection?.cut() }),
            (503, isSafe, { $0.fail(Failure(.outcomeUnknown, "")) }),
            (503, true, { $0.fail(Failure(.noLeader, "")) }),
            (429, true, { $0.fail(Failure(.overloaded, "")) }),
            (429, false, { $0.fail(Failure(.limit, "")) }),
        ]
        for (status, hasHint, end) in endings {
            let client: PlainConnection = try .withConnect(stage)
            // The node works only when its loop runs.
            try client.channel.writeInbound(ByteBuffer(string: request))
            client.connection.forEachCall(end)
            let answer: String = client.read()
            #expect(answer.hasPrefix("HTTP/1.1 \(status) "), "\(answer)")
            #expect(answer.contains(Self.hint) == hasHint && client.isClean, "\(answer)")
        }
    }

    @Test("only latchd.v1 has the hint in gRPC")
    func otherAPIs() throws {
        let hints: [String: String?] = [
            "/latchd.v1.LatchService/KeepAlive": "50", "/latchd.v1.LatchService/Acquire": "50",
            "/atomix.primitive.PrimitiveService/GetPrimitives": nil,
        ]
        for (path, hint) in hints {
            let (own, servers) = (try ServiceStage(path), try ServiceStage(path))
            own.call.fail(Failure(.noLeader, ""))
            servers.call.interrupt(with: GRPCStatus(.unavailable))
            for stage in [own, servers] {
                #expect(try stage.trailers()?["latchd-retry-after-ms"] == hint)
            }
        }
    }

    @Test("a server without memory invites a repetition, and a body that is too large does not")
    func memory() throws {
        let stage: EtcdStage = try EtcdStage()
        let request: String = PlainConnection.connect("Cluster/Status", "{      }")
        let full: PlainConnection = try .withConnect(stage) { $0.maximumBufferedRequestBytes = 7 }
        #expect(full.send(request).contains(#"{"reason":"overloaded","retryAfterMs":250}"#))
        let small: PlainConnection = try .withConnect(stage) { $0.maximumRequestBytes = 7 }
        #expect(small.send(request).contains(#"{"reason":"limit"}"#))
        #expect(full.isClean && small.isClean)
    }

    @Test("a long poll outlasts the connection's timers, and ends at connect-timeout-ms")
    func longPoll() throws {
        let stage: EtcdStage = try EtcdStage()
        let silent = Method("/latchd.v1.T/Wait", kind: .unary, connect: .latchd) { _, _ in }
        let client: PlainConnection = try PlainConnection(stage, more: [silent])
        client.send(PlainConnection.connect("T/Wait", "{}", "Connect-Timeout-Ms: 200"))
        for _ in 0..<700 { client.connection.sweep() }
        stage.pass(milliseconds: 150)
        #expect(client.read() == "")
        stage.pass(milliseconds: 50)
        #expect(client.read().contains(#"{"code":"deadline_exceeded","#) && client.channel.isActive)
    }
}
