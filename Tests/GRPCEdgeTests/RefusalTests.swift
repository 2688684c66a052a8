import GRPCEdge
import NIOCore
import NIOPosix
import Sockets
import Testing

extension GRPCEdgeTests {
    @Suite struct Refusals {
        @Test("A request larger than the limit is refused with RESOURCE_EXHAUSTED")
        func oversized() async throws {
            try await withClient { test, client in
                let answer = try client.call("/t.T/Echo", [UInt8](repeating: 1, count: 5_000_000))
                #expect(answer.grpcStatus == 8)
                #expect(answer.errorCode == 0)
                try client.expectEcho()
                let chat = client.open("/t.T/Chat")
                client.send([UInt8](repeating: 1, count: 5_000_000), on: chat)
                #expect(try client.finish(chat).grpcStatus == 8)
                #expect(test.service.cancelled == 1)
            }
        }

        @Test("Incomplete requests share one budget of memory; beyond it: RESOURCE_EXHAUSTED")
        func budget() async throws {
            try await withClient {
                $0.maximumBufferedRequestBytes = 1 << 20
            } _: { _, client in
                let part = [0, 0, 16, 0, 0] + [UInt8](repeating: 1, count: 700_000)
                let first = client.open("/t.T/Echo")
                client.sendRaw(part, on: first)
                let second = client.open("/t.T/Echo")
                client.sendRaw(part, on: second)
                try client.run("one is refused") {
                    client.answers[first]?.isClosed == true
                        || client.answers[second]?.isClosed == true
                }
                let refused = client.answers[first]?.isClosed == true ? first : second
                #expect(client.answers[refused]?.grpcStatus == 8)
                client.reset(refused == first ? second : first)
                try client.expectEcho()
            }
        }

        @Test("An unknown method is UNIMPLEMENTED")
        func unknownMethod() async throws {
            try await withServer { test in
                let answer = try HTTP2Client(port: test.port).call("/t.T/Nothing")
                #expect(answer.grpcStatus == 12)
                #expect(answer.headerFrames == 1)
            }
        }

        @Test(
            "An unknown compression fails at the first call; a wrongly compressed message is INTERNAL",
            arguments: [
                ("snappy", [0, 0, 0, 0, 1, 7], 12), (nil, compressedMessage([7]), 13),
                ("identity", compressedMessage([7]), 13), ("gzip", [1, 0, 0, 0, 1, 7], 13),
                ("gzip", [1, 0, 0, 0, 0], 13), ("gzip", compressedMessage([7], without: 1), 13),
                ("gzip", compressedMessage([UInt8](repeating: 0, count: 4 << 20 + 1)), 8),
            ] as [(String?, [UInt8], Int)])
        func compressed(encoding: String?, body: [UInt8], status: Int) async throws {
            try await withClient { _, client in
                for path in ["/t.T/Echo", "/t.T/Chat"] {
                    let id = client.open(path, encoding.map { [("grpc-encoding", $0)] } ?? [])
                    let answer = try client.complete(id, with: body)
                    #expect(answer.grpcStatus == status && answer.messages.isEmpty)
                    let accepted = status == 12 ? "identity,deflate,gzip" : nil
                    #expect(answer.fields["grpc-accept-encoding"] == accepted)
                }
            }
        }

        @Test(
            "A request that is not exactly one message is INTERNAL and reaches no handler",
            arguments: [
                [], [0], [0, 0, 0, 0], [0, 0, 0, 0, 2, 7], [0, 0, 0, 0, 1, 7, 8],
                [0, 0, 0, 0, 1, 7, 0, 0, 0, 0, 1, 8], [2, 0, 0, 0, 1, 7],
            ] as [[UInt8]])
        func badFraming(body: [UInt8]) async throws {
            try await withClient { test, client throws in
                let whole = client.open("/t.T/Hold")
                #expect(try client.complete(whole, with: body).grpcStatus == 13)
                // Send the same bytes again, each in its own DATA frame.
                let split = client.open("/t.T/Hold")
                for byte in body {
                    client.sendRaw([byte], on: split)
                    client.write()
                }
                #expect(try client.complete(split).grpcStatus == 13)
                #expect(test.service.opened == 0)
            }
        }

        @Test("A bidirectional request that ends inside a message is INTERNAL")
        func truncatedChat() async throws {
            try await withClient { test, client throws in
                let id = client.open("/t.T/Chat")
                #expect(try client.complete(id, with: [0, 0, 0, 0, 9, 1]).grpcStatus == 13)
                #expect(test.service.cancelled == 1)
                #expect(test.service.halfClosed == 0)
            }
        }

        @Test("A request that is not gRPC gets an HTTP status: 415 or 405")
        func notGRPC() async throws {
            try await withClient { _, client throws in
                let base = [(":scheme", "http"), (":path", "/t.T/Echo"), (":authority", "test")]
                for type in ["text/plain", "application/grpcx", "application"] {
                    let id = client.openRaw(
                        [(":method", "POST")] + base + [("content-type", type), ("te", "trailers")])
                    #expect(try client.complete(id).fields[":status"] == "415")
                }
                let id = client.openRaw([(":method", "GET")] + base)
                #expect(try client.complete(id).fields[":status"] == "405")
            }
        }

        @Test("Header fields reset a stream only if they do so in etcd")
        func malformedFields() async throws {
            try await withClient { _, client throws in
                let pseudo = [(":method", "POST"), (":scheme", "http"), (":path", "/t.T/Echo")]
                let regular = [("content-type", "application/grpc"), ("te", "trailers")]
                func call(_ fields: [(String, String)]) throws -> HTTP2Client.Answer {
                    let id = client.openRaw(fields)
                    client.send([5], on: id)
                    return try client.complete(id)
                }
                for authority in ["http://127.0.0.1:1", "#initially=[a:1;b:2]"] {
                    #expect(
                        try call(pseudo + [(":authority", authority)] + regular).messages == [[5]])
                }
                let ignored = [
                    ("content-length", "5"), ("content-length", "7"), ("content-length", "x"),
                    ("connection", "close"), ("keep-alive", "1"), ("content-type", "text/plain"),
                ]
                let served =
                    ignored.map { pseudo + regular + [$0] } + [
                        [(":path", "t.T/Echo")] + regular,
                        [(":method", "PUT"), (":path", "/t.T/Echo")] + regular,
                    ]
                for fields in served { #expect(try call(fields).messages == [[5]], "\(fields)") }
                let additions = [("a b", "c"), ("a", "b\nc"), (":authority", "late")]
                let malformed =
                    additions.map { pseudo + regular + [$0] } + [
                        pseudo.dropLast() + regular, pseudo + pseudo + regular,
                        pseudo + [(":other", "a")] + regular,
                    ]
                for fields in malformed { #expect(try call(fields).errorCode == 1, "\(fields)") }
            }
        }

        @Test("application/grpc+proto is gRPC; a call needs no 'te: trailers'")
        func contentTypeAndTE() async throws {
            try await withClient { _, client throws in
                let base = [
                    (":method", "POST"), (":scheme", "http"), (":path", "/t.T/Echo"),
                    (":authority", "test"), ("content-type", "application/grpc+proto"),
                ]
                for fields in [base, base + [("te", "trailers")], base + [("te", "gzip")]] {
                    let id = client.openRaw(fields)
                    client.send([5], on: id)
                    #expect(try client.complete(id).messages == [[5]])
                }
            }
        }

        @Test("A method can start at its first message, and ignore the rest of the request")
        func firstMessage() async throws {
            try await withClient { test, client throws in
                let (open, double) = (client.open("/t.T/First"), client.open("/t.T/First"))
                client.send([5], on: open)
                try client.run("the open request is answered") {
                    client.answers[open]?.messages == [[5]]
                }
                for id in [open, double] {
                    client.sendRaw([0, 0, 0, 0, 1, 6, 0, 0, 0, 0, 1, 7], on: id)
                    client.end(id)
                }
                try client.expectEcho()
                test.service.withHeld { $0.finish() }
                #expect(try client.finish(open).messages == [[5]])
                #expect(try client.finish(double).messages == [[6]])
                #expect(test.service.opened == 2 && test.service.cancelled == 0)
            }
        }

        @Test("An HTTP/1.1 client reads a short 404 instead of frames")
        func http1() async throws {
            try await withServer { test in
                let peer = try RawPeer(port: test.port, greets: false)
                peer.send(Array("POST / HTTP/1.1\r\nConnection: close\r\n\r\n".utf8))
                try peer.waitForClose()
                let text = String(decoding: peer.received, as: UTF8.self)
                #expect(text.hasPrefix("HTTP/1.1 404 Not Found\r\n"))
                #expect(text.contains("gRPC needs HTTP/2"))
                try test.expectServes()
            }
        }

        @Test("A port in use is a clear error")
        func portInUse() async throws {
            try await withServer { test in
                let settings = EdgeSettings(endpoint: .loopback(port: test.port))
                let second = GRPCServer(
                    methods: [], settings: settings, group: MultiThreadedEventLoopGroup.singleton,
                    onEvent: { _ in })
                let error = await #expect(throws: ListenFailure.self) { try await second.start() }
                let text = error.map { "\($0)" } ?? ""
                #expect(text.hasPrefix("cannot listen on 127.0.0.1:\(test.port): "))
            }
        }
    }
}
