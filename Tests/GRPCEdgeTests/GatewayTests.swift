import GRPCEdge
import Sockets
import Testing

/// Each method has its own path below /json, and its messages are the JSON itself.
private func withGateway(_ settings: inout EdgeSettings) {
    settings.gateway = Gateway { path in
        .method("/t.T" + path.dropFirst(5), request: { Array($0) }, response: { Array($0) })
    } isOwnHost: { _ in
        false
    }
}

private func post(_ method: String, length: Int) -> [UInt8] {
    Array("POST /json/\(method) HTTP/1.1\r\nHost: a\r\nContent-Length: \(length)\r\n\r\n".utf8)
}

extension GRPCEdgeTests {
    @Suite struct PlainHTTP {
        @Test("HTTP/2 carries JSON beside gRPC, and each refusal has an HTTP status")
        func http2() async throws {
            try await withClient(withGateway) { _, client throws in
                func ask(_ method: String, _ body: String, _ more: [(String, String)] = []) throws
                    -> String
                {
                    let id = client.openRaw(
                        [(":method", "POST"), (":scheme", "http"), (":path", "/json/" + method)]
                            + more)
                    let answer = try client.complete(id, with: Array(body.utf8))
                    #expect(answer.grpcStatus == nil && answer.errorCode == 0)
                    return (answer.fields[":status"] ?? "") + " "
                        + String(decoding: answer.body, as: UTF8.self)
                }
                #expect(try ask("Echo", "{}") == "200 {}")
                #expect(try ask("Chat", "{}{}") == "200 {\"result\":{}}\n{\"result\":{}}\n")
                #expect(try ask("Nothing", "{}").hasPrefix("501 "))
                #expect(try ask("Fail", "").hasPrefix("400 {\"error\":\"pas élu"))
                #expect(try ask("Echo", "{}", [("origin", "https://a")]).hasPrefix("403 "))
                let long = [("a", String(repeating: "a", count: 17_000))]
                #expect(try ask("Echo", "{}", long).hasPrefix("431 "))
                try client.expectEcho()
            }
        }

        @Test(
            "A closed connection cancels its call, also while pipelined requests stop the reading")
        func closed() async throws {
            try await withServer(withGateway) { test in
                do {
                    let peer = try RawPeer(port: test.port, greets: false)
                    peer.send(Array(repeatElement(post("Hold", length: 0), count: 200).joined()))
                    try eventually("the first call is open") { test.service.opened == 1 }
                    withExtendedLifetime(peer) {}
                }
                try eventually("it is cancelled") { test.service.cancelled == 1 }
                #expect(test.service.opened == 1)
            }
        }

        @Test("An early refusal in HTTP/2 waits for the body, but only some seconds")
        func earlyRefusal() async throws {
            try await withClient(withGateway) { test, client throws in
                let fields: [(String, String)] = [
                    (":method", "POST"), (":path", "/json/Echo"), ("origin", "null"),
                ]
                let (late, endless) = (client.openRaw(fields), client.openRaw(fields))
                try client.expectEcho()
                try test.sweep(5)
                try client.expectEcho()
                for id in [late, endless] { #expect(client.answers[id]?.fields[":status"] == nil) }
                #expect(try client.complete(late, with: [123, 125]).fields[":status"] == "403")
                try test.sweep()
                #expect(try client.finish(endless).fields[":status"] == "403")
            }
        }

        @Test("A server without the memory for a refusal resets the stream with REFUSED_STREAM")
        func noMemory() async throws {
            try await withClient {
                withGateway(&$0)
                $0.maximumBufferedRequestBytes = 1 << 10
            } _: { _, client throws in
                for _ in 0..<1_024 { _ = client.open("/t.T/Chat") }
                let id = client.openRaw([(":method", "POST"), (":path", "/json/Nothing")])
                #expect(try client.finish(id).errorCode == 7)
            }
        }

        @Test(
            "A message or an error that finds no room closes HTTP/1, and cancels the call once",
            arguments: ["{}{}", "{}[]"])
        func noRoom(body: String) async throws {
            try await withServer {
                withGateway(&$0)
                $0.maximumBufferedBytesPerConnection = 1
            } _: { test in
                let peer = try RawPeer(port: test.port, greets: false)
                peer.send(post("Chat", length: 4) + Array(body.utf8))
                try peer.waitForClose()
                #expect(peer.received.isEmpty && test.service.cancelled == 1)
            }
        }

        @Test("The Date field has HTTP's form")
        func date() {
            #expect(HTTPDate.text(at: 1_709_428_505) == "Sun, 03 Mar 2024 01:15:05 GMT")
        }

        @Test("A stream's messages wait in the socket while its service holds it")
        func paced() async throws {
            try await withServer(withGateway) { test in
                let peer = try RawPeer(port: test.port, greets: false)
                let object = Array("{\"a\":\"\(String(repeating: "a", count: 5_000))\"}".utf8)
                peer.send(post("Paced", length: 3 * object.count) + object + object + object)
                for count in 1...3 {
                    try eventually("message \(count)") { test.service.received.count == count }
                    test.service.releasePaced()
                }
                try eventually("the request ends") { test.service.halfClosed == 1 }
                withExtendedLifetime(peer) {}
            }
        }

        @Test("A client that sends all of a large request still reads its refusal")
        func large() async throws {
            try await withServer(withGateway) { test in
                let peer = try RawPeer(port: test.port, greets: false)
                peer.send(post("Echo", length: 9 << 20) + [UInt8](repeating: 32, count: 9 << 20))
                try peer.waitForClose()
                let text = String(decoding: peer.received, as: UTF8.self)
                #expect(text.hasPrefix("HTTP/1.1 429 ") && text.hasSuffix("2097152 bytes\"}"))
            }
        }
    }
}
