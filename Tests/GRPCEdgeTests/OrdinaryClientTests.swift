import CLatchZlib
import NIOCore
import SeededRandom
import Testing

@testable import GRPCEdge

/// Returns a compressed message with its prefix.
/// - Parameter missing: The number of bytes to cut from the end of the compressed data.
func compressedMessage(_ message: [UInt8], isGzip: Bool = true, without missing: Int = 0) -> [UInt8]
{
    var input = message
    var output = [UInt8](repeating: 0, count: message.count + message.count / 100 + 100)
    var stream = z_stream()
    withUnsafeMutablePointer(to: &stream) { stream in
        let size = Int32(MemoryLayout<z_stream>.size)
        deflateInit2_(stream, 6, Z_DEFLATED, isGzip ? 31 : 15, 8, 0, ZLIB_VERSION, size)
        input.withUnsafeMutableBufferPointer { input in
            output.withUnsafeMutableBufferPointer { output in
                stream.pointee.next_in = input.baseAddress
                stream.pointee.avail_in = UInt32(input.count)
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = UInt32(output.count)
                deflate(stream, Z_FINISH)
            }
        }
        deflateEnd(stream)
    }
    return [1]
        + FramedMessage(prefixing: Array(output[..<(Int(stream.total_out) - missing)])).bytes
        .dropFirst()
}

extension GRPCEdgeTests {
    /// Stock clients and proxies do all of this. `Abuse` has the other side of each limit.
    @Suite struct OrdinaryClients {
        private func expectWelcome(_ client: HTTP2Client, _ test: TestServer) throws {
            try client.expectEcho()
            #expect(client.goAways == 0 && test.service.hostileReasons == [])
        }

        @Test("streams may be cancelled after their first answer, more than libnghttp2 allows")
        func answeredStreams() async throws {
            try await withClient {
                $0.maximumResets = 0
            } _: { test, client in
                let rounds: Int = effort(short: 30, long: 120)
                for _ in 0..<rounds {
                    let ids = (0..<100).map { _ in client.open("/t.T/Chat") }
                    for id in ids { client.send([1], on: id) }
                    try client.run("the echoes") {
                        ids.allSatisfy { client.answers[$0]?.body.isEmpty == false }
                    }
                    for id in ids { client.reset(id) }
                }
                try expectWelcome(client, test)
                #expect(test.service.cancelled == rounds * 100)
            }
        }

        @Test("calls that have waited in vain may all be cancelled")
        func waitingCalls() async throws {
            try await withClient {
                $0.maximumResets = 0
            } _: { test, client in
                let ids = (0..<100).map { _ in client.start("/t.T/Hold", []) }
                try client.run("they wait") { test.service.opened == 100 }
                _ = try client.call("/t.T/Hold", [], [("grpc-timeout", "25m")])
                for id in ids { client.reset(id) }
                try expectWelcome(client, test)
            }
        }

        @Test(
            "a reset is rapid before 20 ms, before half of a short timeout, and longer in a crowd")
        func patience() {
            func patience(_ calls: Int, _ timeout: TimeAmount?) -> TimeAmount {
                Allowances.patience(openCalls: calls, timeout: timeout)
            }
            #expect(patience(1, nil) == .milliseconds(20))
            #expect(patience(1, .seconds(5)) == .milliseconds(20))
            #expect(patience(1, .milliseconds(6)) == .milliseconds(3))
            #expect(patience(1, .nanoseconds(1)) == .milliseconds(1))
            #expect(patience(10_000, nil) == .milliseconds(200))
        }

        @Test("a proxy may cancel a call at once for each answered one, and cancel finished calls")
        func mixture() async throws {
            try await withPeer {
                $0.maximumResets = 2
            } _: { test, peer in
                for round in 1...50 as ClosedRange<UInt32> {
                    let (served, dropped) = (4 * round + 1, 4 * round + 3)
                    peer.send(RawPeer.call("/t.T/Echo", stream: served))
                    try peer.run("the answer") { peer.count(ofType: 1) == 2 * round }
                    peer.send(
                        RawPeer.cancel(served) + RawPeer.call("/t.T/Hold", stream: dropped)
                            + RawPeer.cancel(dropped))
                }
                try eventually("all are cancelled") { test.service.cancelled == 50 }
                #expect(test.service.hostileReasons == [])
            }
        }

        @Test("a call is served beside 3,000 that wait, as far as the server has memory for them")
        func manyCalls() async throws {
            try await withClient {
                $0.maximumBufferedRequestBytes = 5 << 20
            } _: { test, client in
                var ids = (0..<3_000).map { _ in client.open("/t.T/Chat") }
                try expectWelcome(client, test)
                // One address has 4.5 MiB: 2,304 calls beyond the first 1,024.
                ids += (0..<328).map { _ in client.open("/t.T/Chat") }
                #expect(try client.finish(client.open("/t.T/Chat")).grpcStatus == 8)
                #expect(test.service.opened == 3_328)
                for id in ids.prefix(1_000) { client.reset(id) }
                for _ in 0..<900 { _ = client.open("/t.T/Chat") }
                try expectWelcome(client, test)
                #expect(test.service.opened == 4_228)
            }
        }

        @Test("a reader may return its window in steps of 4 KiB")
        func smallWindowUpdates() async throws {
            try await withPeer {
                $0.maximumIdleFrames = 100
            } _: { test, peer in
                peer.send(RawPeer.open("/t.T/Chat", stream: 1))
                let message = FramedMessage(prefixing: [UInt8](repeating: 1, count: 16_379)).bytes
                let step = [0, 1].flatMap { RawPeer.frame(8, flags: 0, stream: $0, [0, 0, 16, 0]) }
                for round in 1...60 {
                    peer.send(RawPeer.frame(0, flags: 0, stream: 1, message))
                    try peer.run("the echo") { peer.received.count > round << 14 }
                    peer.send(step + step + step + step)
                }
                #expect(test.service.hostileReasons == [])
            }
        }

        @Test("a client that sends anything lives, also if its answer to a ping is late")
        func latePong() async throws {
            try await withPeer { test, peer in
                try peer.catchUp()
                for count in 1...2 {
                    try test.sweep(30)
                    // The client's own pings have their answers in between.
                    try peer.run("a ping") { peer.count(ofType: 6) == 2 * count }
                    try peer.catchUp()
                }
                #expect(test.service.events == [])
            }
        }

        @Test("each message may be compressed or not", arguments: ["gzip", "deflate"])
        func compression(encoding: String) async throws {
            try await withClient { test, client in
                let varied = (0..<40_000).flatMap { Array("\($0 &* 7_919)".utf8) }
                let messages = [[], [1], varied, [UInt8](repeating: 2, count: 4 << 20)]
                let chat = client.open("/t.T/Chat", [("grpc-encoding", encoding)])
                for message in messages {
                    let body = compressedMessage(message, isGzip: encoding == "gzip")
                    let id = client.open("/t.T/Echo", [("grpc-encoding", encoding)])
                    let isEchoed = try client.complete(id, with: body).messages == [message]
                    #expect(isEchoed, "\(message.count) bytes")
                    client.send([9], on: chat)
                    client.sendRaw(body, on: chat)
                }
                let areEchoed =
                    try client.complete(chat).messages == messages.flatMap { [[9], $0] }
                #expect(areEchoed)
                try expectWelcome(client, test)
            }
        }

        @Test("a header block may have eight CONTINUATION frames", arguments: [1, 7, 1_000])
        func continuations(piece: Int) {
            func accepts(_ count: Int) -> Bool {
                // These payloads look like the heads of CONTINUATION frames.
                let frames = [1] + [UInt8](repeating: 9, count: count)
                let block = frames.flatMap {
                    RawPeer.frame($0, flags: 0, stream: 1, [UInt8](repeating: 9, count: 300))
                }
                let bytes = RawPeer.preface + block + block
                var counter = ContinuationCounter()
                return stride(from: 0, to: bytes.count, by: piece).allSatisfy { start in
                    bytes[start...].prefix(piece).withUnsafeBytes { counter.accepts($0) }
                }
            }
            #expect(accepts(8) && !accepts(9))
        }
    }
}
