import NIOCore
import SeededRandom
import Testing

@testable import GRPCEdge

extension GRPCEdgeTests {
    /// After each attack, the attacker must be gone or harmless, and the server must serve others.
    @Suite struct HostilePeers {
        @Test("a client that leaves with the GOAWAY of SwiftNIO is no hostile peer")
        func farewell() async throws {
            try await withPeer { test, peer in
                try peer.waitForSettings()
                let highestStream: [UInt8] = [0x7F, 0xFF, 0xFF, 0xFF]
                peer.send(RawPeer.frame(7, flags: 0, stream: 0, highestStream + [0, 0, 0, 0]))
                try peer.waitForClose()
                #expect(test.service.hostileReasons.isEmpty)
                try test.expectServes()
            }
        }

        @Test(
            "Frames of MadeYouReset (CVE-2025-8671) that end the connection at once",
            arguments: [
                // The frames are a window update of zero, and DATA and HEADERS after the end of the
                // request.
                (RawPeer.frame(8, flags: 0, stream: 1, [0, 0, 0, 0]), 1),
                (RawPeer.frame(0, flags: 0, stream: 1, [0]), 5),
                (RawPeer.frame(1, flags: 5, stream: 1, RawPeer.field("x", "y")), 5),
            ] as [([UInt8], UInt32)])
        func madeYouReset(frame: [UInt8], code: UInt32) async throws {
            try await withPeer { test, peer in
                peer.send(RawPeer.call("/t.T/Hold", stream: 1) + frame)
                try peer.waitForClose()
                #expect(peer.goAwayCodes == [code])
                #expect(peer.resetCodes.isEmpty)
                #expect(test.service.hostileReasons.count == 1)
                try test.expectServes()
                #expect(test.service.opened == test.service.cancelled)
            }
        }

        #if os(Linux)
        @Test(
            "a client that has hung up gets a few calls served, but no flood",
            arguments: [5, 30, 300],
            [false, true])
        func abandonedBacklog(calls: UInt32, failsToWrite: Bool) async throws {
            try await withServer { test in
                nonisolated(unsafe) var peer: RawPeer? = try RawPeer(port: test.port)
                try peer?.catchUp()
                let bytes = (0..<calls).flatMap { RawPeer.call("/t.T/Hold", stream: 2 * $0 + 1) }
                for shard in test.server.shards.values {
                    // The loop of the connection reads nothing meanwhile.
                    try await shard.loop.submit {
                        guard let connection = shard.members.values.first else { return }
                        peer?.send(bytes)
                        peer = nil
                        while failsToWrite, let session = connection.session {
                            session.ping()
                            connection.flushNow()
                        }
                    }.get()
                }
                try eventually("the end of the connection") { try test.members() == 0 }
                #expect((min(Int(calls), 30)...100).contains(test.service.opened))
            }
        }
        #endif

        @Test("A few streams that the server resets for client errors do not end the connection")
        func fewResets() async throws {
            try await withClient { test, client in
                for _ in 0..<100 {
                    let id = client.open("/t.T/Chat", [("a b", "c")])
                    #expect(try client.finish(id).errorCode != 0)
                }
                try client.expectEcho()
                #expect(client.goAways == 0)
                #expect(test.service.hostileReasons.isEmpty)
            }
        }

        @Test(
            "PRIORITY and unknown frames, 100,000 each, are skipped", arguments: [2, 99] as [UInt8])
        func skippedFrames(type: UInt8) async throws {
            try await withPeer { test, peer in
                let frame = RawPeer.frame(type, flags: 0, stream: 1, [0, 0, 0, 0, 1])
                let burst = Array(repeatElement(frame, count: 1000).joined())
                for _ in 0..<100 { #expect(peer.send(burst)) }
                try test.expectServes()
                #expect(test.service.hostileReasons.isEmpty)
            }
        }

        @Test("Streams beyond the limit are refused, the others go on")
        func tooManyStreams() async throws {
            try await withPeer {
                $0.maximumConcurrentStreams = 100
            } _: { test, peer in
                for number in 0..<5000 {
                    guard peer.send(RawPeer.call("/t.T/Hold", stream: UInt32(2 * number + 1)))
                    else { break }
                }
                try eventually("calls open") { test.service.opened >= 100 }
                #expect(test.service.opened == 100)
                try test.expectServes()
            }
        }

        @Test("A header list beyond the limit gets a status; a far longer one resets its stream")
        func headerList() async throws {
            try await withClient { _, client in
                let many = (0..<400).map { ("x-filler-\($0)", "0123456789") }
                let id = client.open("/t.T/Echo", many)
                let answer = try client.complete(id)
                #expect(answer.grpcStatus == 8)
                #expect(answer.grpcMessage?.hasSuffix("metadata; the limit is 16384") == true)
                let huge = (0..<2_000).map { ("x-\($0)", "0") }
                #expect(try client.call("/t.T/Echo", [4], huge).errorCode != 0)
                #expect(
                    try client.call("/t.T/Echo", [4], Array(many.prefix(290))).messages == [[4]])
                #expect(client.goAways == 0)
            }
        }

        @Test(
            "A request that is refused for its headers does not end a quiet connection later",
            arguments: [true, false])
        func refusedHead(isTooLong: Bool) async throws {
            try await withClient { test, client in
                let chat = client.open("/t.T/Chat")
                let many = (0..<2_000).map { ("x-\($0)", "0") }
                // The other bad request has no path. HTTP/2 resets its stream by itself.
                let bad =
                    isTooLong
                    ? client.open("/t.T/Echo", many)
                    : client.openRaw([(":method", "POST"), (":scheme", "http")])
                #expect(try client.complete(bad).errorCode != 0)
                // For three times the time limit of a header block, no header block follows.
                for _ in 0..<9 {
                    try test.sweep(10)
                    try client.chat([1], on: chat)
                }
                #expect(client.goAways == 0)
                #expect(test.service.hostileReasons == [])
            }
        }

        @Test("The limit on header lists applies to trailers too")
        func trailerList() async throws {
            try await withPeer { test, peer in
                peer.send(RawPeer.open("/t.T/Chat", stream: 1))
                let fields = (0..<400).flatMap { RawPeer.field("x-\($0)", "0123456789") }
                let half = Array(fields.prefix(fields.count / 2))
                peer.send(
                    RawPeer.frame(1, flags: 1, stream: 1, half)
                        + RawPeer.frame(9, flags: 4, stream: 1, Array(fields.dropFirst(half.count)))
                )
                try eventually("the call is cancelled") { test.service.cancelled == 1 }
                #expect(test.service.halfClosed == 0)
                try test.expectServes()
            }
        }

        @Test("Bytes that are no HTTP/2 preface: closed")
        func garbage() async throws {
            let tls: [UInt8] = [22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3]
            let almost = Array("PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n".utf8)
            for bytes in [tls, almost, [0], Array("PRX".utf8)] {
                try await withServer { test in
                    let peer = try RawPeer(port: test.port, greets: false)
                    peer.send(bytes)
                    try peer.waitForClose()
                    #expect(test.service.hostileReasons.count == 1)
                    try test.expectServes()
                }
            }
        }

        @Test("ALTSVC, ORIGIN and unknown frames are ignored (CVE-2022-24668)")
        func extensionFrames() async throws {
            try await withPeer { test, peer in
                for type in [10, 12, 16, 200] as [UInt8] {
                    for stream in [0, 1] as [UInt32] where type != 16 || stream == 0 {
                        peer.send(RawPeer.frame(type, flags: 0, stream: stream, [0, 0, 0, 1, 65]))
                    }
                }
                peer.send(RawPeer.ping)
                try test.expectServes()
            }
        }

        @Test(
            "A connection that drips ends at the handshake deadline, and an unused one later (N10)")
        func slowLoris() async throws {
            try await withServer { test in
                let mute = try RawPeer(port: test.port, greets: false)
                let dripping = try RawPeer(port: test.port, greets: false)
                try eventually("both are known") { try test.members() == 2 }
                // The server's SETTINGS frame shows that the handshake has begun.
                dripping.send(Array(RawPeer.preface.prefix(4)))
                try dripping.run("the settings") { !dripping.received.isEmpty }
                for byte in RawPeer.preface.dropFirst(4).prefix(11) {
                    #expect(test.server.openConnections == 2)
                    dripping.send([byte])
                    try test.sweep()
                }
                try dripping.waitForClose()
                try test.sweep(589)
                try eventually("only the unused one is left") { try test.members() == 1 }
                try test.sweep()
                try mute.waitForClose()
                #expect(test.service.hostileReasons == ["no HTTP/2 preface in time"])
                try test.expectServes()
            }
        }

        @Test("Headers that never end close the connection; a body that never ends, the call (N10)")
        func slowRequest() async throws {
            try await withPeer { test, peer in
                // The server reads both frames at once, so its pong shows that the headers began.
                let begun = RawPeer.frame(1, flags: 0, stream: 1, RawPeer.requestBlock("/t.T/Echo"))
                peer.send(RawPeer.ping + begun)
                try peer.run("the pong") { peer.count(ofType: 6) == 1 }
                let client = try HTTP2Client(port: test.port)
                let id = client.open("/t.T/Echo")
                client.sendRaw([0, 0], on: id)
                let chat = client.open("/t.T/Chat")
                try client.expectEcho()
                try test.sweep(31)
                try peer.waitForClose()
                #expect(peer.goAwayCodes == [RawPeer.enhanceYourCalm])
                #expect(try client.finish(id).grpcStatus == 4)
                try client.chat([1], on: chat)
                #expect(try client.complete(chat).grpcStatus == 0)
                try test.expectServes()
            }
        }

        @Test("A client that sends requests and never reads stops being read, then is closed (A7)")
        func neverReading() async throws {
            try await withPeer { test, peer in
                // Open all windows, so that only TCP holds the answers back.
                peer.send(
                    RawPeer.frame(4, flags: 0, stream: 0, [0, 4, 0x7F, 0xFF, 0xFF, 0xFF])
                        + RawPeer.frame(8, flags: 0, stream: 0, [0x7F, 0xFE, 0, 0]), reads: false)
                let body = [UInt8](repeating: 3, count: 16_000)
                var stream: UInt32 = 1
                var isTaken = true
                while isTaken, stream < 40_000 {
                    var bytes = RawPeer.open("/t.T/Echo", stream: stream)
                    bytes += RawPeer.frame(
                        0, flags: 1, stream: stream, [0, 0, 0, 0x3E, 0x80] + body)
                    isTaken = peer.send(bytes, reads: false, stall: .seconds(2))
                    stream += 2
                }
                #expect(!isTaken, "the server reads on although nobody reads its answers")
                try eventually("the silent peer is closed") {
                    try test.sweep()
                    return test.server.openConnections == 0
                }
                try test.expectServes()
            }
        }

        @Test("Random frames after a good preface cause no crash", arguments: 0..<8)
        func randomFrames(seed: Int) async throws {
            var random = SplitMix(seed: UInt64(seed))
            func next() -> UInt64 { random.next() }
            try await withServer { test in
                for _ in 0..<40 {
                    let peer = try RawPeer(port: test.port)
                    peer.send(RawPeer.open("/t.T/Chat", stream: 1))
                    for _ in 0..<20 {
                        let payload = (0..<next() % 40).map { _ in UInt8(next() & 255) }
                        peer.send(
                            RawPeer.frame(
                                UInt8(next() % 14), flags: UInt8(next() & 255),
                                stream: UInt32(next() % 6), payload))
                    }
                }
                try test.expectServes()
                try eventually("all are gone") { test.server.openConnections == 0 }
                #expect(test.service.opened == test.service.cancelled + test.service.halfClosed)
            }
        }
    }
}
