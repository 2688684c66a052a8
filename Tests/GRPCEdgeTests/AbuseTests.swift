import NIOCore
import SeededRandom
import Synchronization
import Testing

@testable import GRPCEdge

extension GRPCEdgeTests {
    /// While one client abuses the port, the server serves others, and its memory stays bounded.
    @Suite struct Abuse {
        enum Flood: String, CaseIterable, Sendable {
            /// CVE-2023-44487, CVE-2019-9515, CVE-2019-9512, CVE-2019-9518 and VU#421644.
            case rapidReset, settings, ping, emptyData, continuation
            case windowUpdate, largeHeaders
            /// MadeYouReset (CVE-2025-8671): the client makes the server reset its calls, with
            /// trailers that do not end the request or with a window that is too large.
            case openTrailers, windowTooLarge
            /// Rapid resets of calls that the server refuses, or answers at once.
            case resetRefused, resetUnread
            case pingAnswer, compressionBomb

            /// Returns the frames of one burst. `first` is the number of its first frame.
            func burst(_ first: Int, count: Int) -> [UInt8] {
                (first..<first + count).flatMap { frame($0) }
            }

            private func frame(_ number: Int) -> [UInt8] {
                let stream = UInt32(2 * number + 1)
                switch self {
                case .rapidReset:
                    return RawPeer.open("/t.T/Hold", stream: stream) + RawPeer.cancel(stream)
                case .resetRefused:
                    return RawPeer.open("/t.T/Nothing", stream: stream) + RawPeer.cancel(stream)
                case .resetUnread:
                    return RawPeer.call("/t.T/Echo", stream: stream) + RawPeer.cancel(stream)
                case .pingAnswer:
                    return RawPeer.frame(6, flags: 1, stream: 0, [1, 2, 3, 4, 5, 6, 7, 8])
                case .compressionBomb:
                    return RawPeer.frame(1, flags: 4, stream: stream, Self.gzipBlock)
                        + RawPeer.frame(0, flags: 1, stream: stream, Self.bomb)
                case .settings:
                    return RawPeer.frame(4, flags: 0, stream: 0, [0, 1, 0, 0, 16, 0])
                case .ping:
                    return RawPeer.ping
                case .emptyData:
                    return number == 0
                        ? RawPeer.open("/t.T/Chat", stream: 1)
                        : RawPeer.frame(0, flags: 0, stream: 1, [])
                case .windowUpdate:
                    return number == 0
                        ? RawPeer.open("/t.T/Chat", stream: 1)
                        : RawPeer.frame(8, flags: 0, stream: 1, [0, 0, 0, 1])
                case .continuation:
                    return number == 0
                        ? RawPeer.frame(1, flags: 0, stream: 1, RawPeer.requestBlock("/t.T/Echo"))
                        : RawPeer.frame(9, flags: 0, stream: 1, RawPeer.field("x", "y"))
                case .largeHeaders:
                    return RawPeer.frame(1, flags: 4, stream: stream, Self.largeBlock)
                case .openTrailers:
                    return RawPeer.open("/t.T/Chat", stream: stream)
                        + RawPeer.frame(1, flags: 4, stream: stream, RawPeer.field("x", "y"))
                case .windowTooLarge:
                    return RawPeer.call("/t.T/Hold", stream: stream)
                        + RawPeer.frame(8, flags: 0, stream: stream, [0x7F, 0xFF, 0xFF, 0xFF])
                }
            }

            /// The headers of a call with more than 16 KiB of headers, which the server refuses.
            private static let largeBlock: [UInt8] = {
                let filler = String(repeating: "z", count: 80)
                let fields = (0..<150).flatMap { RawPeer.field("x-\($0)", filler) }
                return RawPeer.requestBlock("/t.T/Hold") + fields
            }()

            private static let gzipBlock =
                RawPeer.requestBlock("/t.T/Hold") + RawPeer.field("grpc-encoding", "gzip")
            private static let bomb = compressedMessage([UInt8](repeating: 0, count: 3 << 20))

            /// The number of frames in one burst. Large frames fill the socket sooner.
            var perBurst: Int { [.largeHeaders, .compressionBomb].contains(self) ? 50 : 500 }

            /// The possible reasons in the GOAWAY. Newer versions of libnghttp2 end the connection
            /// at the first window that is too large.
            var endings: [[UInt32]] {
                let calm = [RawPeer.enhanceYourCalm]
                return self == .windowTooLarge ? [calm, [RawPeer.flowControlError]] : [calm]
            }
        }

        @Test(
            "a flood ends with GOAWAY, ENHANCE_YOUR_CALM (RFC 9113 §7); others are served meanwhile",
            arguments: Flood.allCases)
        func flood(_ flood: Flood) async throws {
            try await withServer { test in
                let honest = try HTTP2Client(port: test.port)
                _ = try honest.call("/t.T/Echo", [1])
                let before = residentBytes()
                let peer = try RawPeer(port: test.port)
                let count = flood.perBurst
                for burst in 0..<60 {
                    let isTaken = peer.send(flood.burst(burst * count, count: count))
                    // The call of the honest client waits behind the frames of the flood.
                    try honest.expectEcho()
                    guard isTaken else { break }
                }
                try peer.waitForClose()
                #expect(flood.endings.contains(peer.goAwayCodes), "\(peer.goAwayCodes)")
                #expect(test.service.hostileReasons.count == 1)
                try eventually("the server let go") { test.server.openConnections == 1 }
                // The connection of the honest client is still open, and a new one is accepted.
                try honest.expectEcho()
                try test.expectServes()
                #expect(test.service.opened == test.service.cancelled)
                #expect(residentBytes() - before < 64 << 20)
            }
        }

        @Test("a flood ends also if its answers are not read", arguments: [Flood.ping, .settings])
        func unreadFlood(_ flood: Flood) async throws {
            try await withPeer { test, peer in
                let burst = flood.burst(0, count: 1_000)
                for _ in 0..<200 where !peer.socket.isClosed { peer.send(burst, reads: false) }
                try eventually("it is noticed") { test.service.hostileReasons.count == 1 }
                try eventually("the server let go") { test.server.openConnections == 0 }
                try test.expectServes()
            }
        }

        @Test(
            "a client that opens no window stalls only itself, and its waiting answers are bounded")
        func zeroWindow() async throws {
            try await withServer {
                $0.maximumBufferedBytesPerConnection = 8 << 20
            } _: { test in
                let before = residentBytes()
                let peer = try RawPeer(port: test.port)
                peer.send(RawPeer.frame(4, flags: 0, stream: 0, [0, 4, 0, 0, 0, 0]))
                for number in 0..<200 {
                    let stream = UInt32(2 * number + 1)
                    peer.send(RawPeer.call("/t.T/Flood", stream: stream))
                }
                // 200 calls need 120 MB. Above 8 MB the server resets them.
                try peer.run("calls are reset") { test.service.cancelled > 100 }
                #expect(residentBytes() - before < 64 << 20)
                try test.expectServes()
            }
        }

        @Test("a finished answer is dropped in time if its client opens no window")
        func unreadEnd() async throws {
            try await withPeer { test, peer in
                try peer.waitForSettings()
                // After this acknowledgement, the window of a request is 1 MiB. The window for all
                // answers stays at 64 KiB.
                peer.send(RawPeer.frame(4, flags: 1, stream: 0, []))
                let body = [UInt8](repeating: 3, count: 16_000)
                for stream in [1, 3, 5] as [UInt32] {
                    var bytes = RawPeer.open("/t.T/Echo", stream: stream)
                    bytes += RawPeer.frame(0, flags: 0, stream: stream, [0, 0, 1, 0x77, 0] + body)
                    for number in 1..<6 {
                        let flags: UInt8 = number == 5 ? 1 : 0
                        bytes += RawPeer.frame(0, flags: flags, stream: stream, body)
                    }
                    peer.send(bytes)
                }
                try test.outwaitReader(peer)
                try peer.run("each of the three is reset") { peer.resetCodes.count == 3 }
                #expect(Set(peer.resetCodes) == [RawPeer.enhanceYourCalm])
                // The connection stays open, and has room for small answers again.
                let more = RawPeer.frame(8, flags: 0, stream: 0, [0, 1, 0, 0])
                let answers = peer.count(ofType: 0)
                peer.send(
                    more + RawPeer.open("/t.T/Echo", stream: 7)
                        + RawPeer.frame(0, flags: 1, stream: 7, [0, 0, 0, 0, 1, 5]))
                try peer.run("an answer") { peer.count(ofType: 0) > answers }
                #expect(peer.goAwayCodes.isEmpty)
                try test.expectServes()
            }
        }

        @Test("messages do not wait for ever for a client that reads no answers")
        func unreadAnswers() async throws {
            try await withPeer { test, peer in
                let message: [UInt8] = [0, 0, 0, 0, 16] + [UInt8](repeating: 3, count: 16)
                let body = Array(repeatElement(message, count: 700).joined())
                var bytes = RawPeer.open("/t.T/Echoes", stream: 1)
                for _ in 0..<4 { bytes += RawPeer.frame(0, flags: 0, stream: 1, body) }
                peer.send(bytes)
                try test.outwaitReader(peer)
                try peer.run("the call is reset") { !peer.resetCodes.isEmpty }
                #expect(peer.resetCodes == [RawPeer.enhanceYourCalm])
                #expect(test.service.cancelled == 1)
                #expect(peer.goAwayCodes.isEmpty)
                try test.expectServes()
            }
        }

        @Test("one address cannot use the last tenth of the memory for incomplete requests")
        func requestShare() async throws {
            try await withServer {
                $0.maximumBufferedRequestBytes = 1 << 20
            } _: { test in
                // Begins a request that announces 1,000,000 bytes, and sends only `bytes` of them.
                func begin(_ client: HTTP2Client, bytes: Int) -> Int32 {
                    let id = client.open("/t.T/Echo")
                    let part = [UInt8](repeating: 1, count: bytes)
                    client.sendRaw([0, 0, 0x0F, 0x42, 0x40] + part, on: id)
                    return id
                }
                let greedy = try HTTP2Client(port: test.port, source: 2)
                var calls: [Int32] = []
                try greedy.run("its share is used up") {
                    if greedy.answers.values.contains(where: { $0.grpcStatus == 8 }) { return true }
                    if calls.allSatisfy({ greedy.unsentBytes(of: $0) == 0 }) {
                        calls.append(begin(greedy, bytes: 30_000))
                    }
                    return false
                }
                #expect(calls.count >= 30)
                let honest = try HTTP2Client(port: test.port, source: 3)
                let large = [UInt8](repeating: 9, count: 60_000)
                #expect(try honest.call("/t.T/Echo", large).messages == [large])
                for call in calls where greedy.answers[call]?.isClosed != true {
                    greedy.reset(call)
                }
                #expect(try greedy.call("/t.T/Echo", large).messages == [large])
            }
        }

        @Test("thousands of idle connections cost little, and the next client is served")
        func idleConnections() async throws {
            // Both ends are in this process, so each connection uses two descriptors.
            let limit = try raiseDescriptorLimit(to: 20_400)
            let count = min(effort(short: 2_000, long: 10_000), (limit - 400) / 2)
            try #require(count >= 1_000, "ulimit -n is \(limit): that shows nothing")
            try await withServer {
                $0.maximumConnections = 20_000
                $0.maximumConnectionsPerAddress = 20_000
            } _: { test in
                let before = residentBytes()
                let idle = try (0..<count).map { _ in try RawPeer(port: test.port) }
                try eventually("all are open") { test.server.openConnections == count }
                try test.expectServes()
                let each = (residentBytes() - before) / count
                // Most of this is the 64 KiB that NIO keeps for the next read.
                #expect(each < 128 << 10, "\(each) bytes a connection, both ends, of \(count)")
                #expect(idle.count == count)
            }
        }

        @Test(
            "one address gets no more connections than its share, and another address is served (N17)"
        )
        func perAddress() async throws {
            try await withServer {
                $0.maximumConnectionsPerAddress = 10
            } _: { test in
                let first = try (0..<10).map { _ in try HTTP2Client(port: test.port, source: 2) }
                for client in first { _ = try client.call("/t.T/Echo") }
                for _ in 0..<20 { try RawPeer(port: test.port, source: 2).waitForClose() }
                try test.expectServes()
                #expect(test.service.events.contains(.connectionRefused(limit: 10)))
                #expect(try first[0].call("/t.T/Echo", [3]).messages == [[3]])
            }
        }

        @Test("by default one address cannot use the last tenth of the connections")
        func share() async throws {
            try await withServer {
                $0.maximumConnections = 20
            } _: { test in
                let clients = try (0..<18).map { _ in try HTTP2Client(port: test.port, source: 2) }
                for client in clients { _ = try client.call("/t.T/Echo") }
                try RawPeer(port: test.port, source: 2).waitForClose()
                try test.expectServes()
            }
        }

        @Test("many simultaneous dials do not stop a connected client (N17)")
        func storm() async throws {
            try await withServer { test in
                let honest = try HTTP2Client(port: test.port)
                for _ in 0..<effort(short: 6, long: 30) {
                    let dials = try (0..<100).map { _ in
                        try RawPeer(port: test.port, greets: false)
                    }
                    try honest.expectEcho()
                    #expect(dials.count == 100)
                }
                try eventually("all are gone") { test.server.openConnections == 1 }
            }
        }

        @Test(
            "without descriptors accepting pauses without a busy loop, calls continue, and then it resumes (P6)"
        )
        func descriptors() async throws {
            try await withServer { test in
                let honest = try HTTP2Client(port: test.port)
                _ = try honest.call("/t.T/Echo")
                let failures = FailureCounter()
                let listener = test.server.phase.withLock { phase -> (any Channel)? in
                    if case .serving(let channel) = phase { channel } else { nil }
                }
                try await listener?.pipeline.addHandler(failures, position: .first).get()
                let waiting: RawPeer = try withoutDescriptors(spare: 1) {
                    let began = ContinuousClock.now
                    // This connection takes the last descriptor. The kernel completes it, but the
                    // server cannot accept it.
                    let waiting = try RawPeer(port: test.port)
                    try eventually("the third attempt to accept") {
                        try honest.expectEcho()
                        return failures.count.load(ordering: .relaxed) >= 3
                    }
                    // A busy loop would not have paused for 100 ms after each attempt.
                    #expect(began.duration(to: .now) >= .milliseconds(200))
                    return waiting
                }
                try eventually("it is accepted") { test.server.openConnections == 2 }
                try waiting.waitForSettings()
                try test.expectServes()
            }
        }
    }
}

/// Counts the failed attempts of a listener to accept a connection.
private final class FailureCounter: ChannelInboundHandler, Sendable {
    typealias InboundIn = any Channel

    let count = Atomic(0)

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        count.add(1, ordering: .relaxed)
        context.fireErrorCaught(error)
    }
}

extension TestServer {
    /// Lets the 30 s pass in which a client must read its answers.
    fileprivate func outwaitReader(_ peer: RawPeer) throws {
        try peer.catchUp()
        try sweep(29)
        try peer.catchUp()
        #expect(peer.resetCodes.isEmpty)
        try sweep(3)
    }
}
