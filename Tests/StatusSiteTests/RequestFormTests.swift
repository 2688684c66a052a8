import Foundation
import Testing

@Suite("Status site: the forms of requests", .timeLimit(.minutes(5)))
struct RequestFormTests {
    private func request(_ line: String, _ fields: String...) -> String {
        ([line] + fields + ["", ""]).joined(separator: "\r\n")
    }

    private func statuses(_ answers: String) -> [Int] {
        answers.matches(of: /HTTP\/1\.1 (\d+)/).compactMap { Int($0.1) }
    }

    @Test("probes and proxies are served, and no connection stays open without answers")
    func probes() async throws {
        let node = try await RealNode.start(1)[0]
        try await node.becomes(200)
        let (get, close) = ("GET /readyz HTTP/1.1", "Connection: close")
        let last = request(get, close)
        let cookie = "Cookie: " + String(repeating: "c", count: 20_000)
        let cases: [(request: String, statuses: [Int])] = [
            (request(get, "Content-Length: 0") + last, [200, 200]),
            (request(get, "Content-Length: 2") + "{}", [200]),
            (request(get, "Transfer-Encoding: chunked") + "0\r\n\r\n", [200]),
            (request("HEAD /readyz?probe=a|b%zz HTTP/1.1") + last, [200, 200]),
            (request("OPTIONS /readyz HTTP/1.0"), [200]),
            (request("OPTIONS / HTTP/1.0"), [200]),
            (request("GET http://node:7501/readyz HTTP/1.1", close), [200]),
            (request("GET http://node:7501 HTTP/1.1", close), [200]),
            (request("GET /api/node HTTP/1.1", close), [200]),
            (request("GET /nothing HTTP/1.1", close), [404]),
            (request(get, cookie, close), [200]),
            (request(get, cookie + cookie, close), [400]),
            (request("POST /readyz HTTP/1.1", "Content-Length: 0"), [405]),
        ]
        for (request, expected) in cases {
            #expect(statuses(try await node.exchange(request)) == expected, "\(request.prefix(80))")
        }
        #expect(try await node.exchange(last).contains("\r\ndate: "))
        let halfClosed = try await node.exchange(request(get) + request(get), closesOutput: true)
        #expect(statuses(halfClosed) == [200, 200])
        let upgrade = request(get, "Connection: Upgrade", "Upgrade: h2c")
        #expect(try await node.exchange(upgrade).contains("connection: close"))
        let old = request("GET /readyz HTTP/1.0", "Connection: keep-alive")
        #expect(try await node.exchange(old + last).contains("connection: keep-alive"))
        await node.stop()
    }

    @Test("on loopback, a name that a web page can own shows no latches")
    func hostNames() async throws {
        let node = try await RealNode.start(1)[0]
        try await node.becomes(200)
        let (port, forwarded) = (node.port, "X-Forwarded-For: 192.0.2.1")
        func status(
            _ host: String, _ field: String = "Accept: */*", at path: String = "/api/latches"
        )
            async throws -> Int?
        {
            let text = request("GET \(path) HTTP/1.1", "Host: \(host)", field, "Connection: close")
            return statuses(try await node.exchange(text)).first
        }
        for name in ["localhost", "LOCALHOST.", "a.localhost", "127.0.0.1", "[::1]", "latchd"] {
            #expect(try await status("\(name):\(port)") == 200, "\(name)")
        }
        for name in ["other.example", "localhost.example", "127.0.0.1.example", "a$.example", "x."]
        {
            #expect(try await status("\(name):\(port)") == 403, "\(name)")
        }
        let foreign = "other.example:\(port)"
        #expect(try await status(foreign, forwarded) == 403)
        #expect(try await status(foreign, at: "/") == 403)
        #expect(try await status("other.example:8080") == 403)
        #expect(try await status("other.example:8080", forwarded) == 403)
        #expect(try await status("other.example:8080", "Via: 1.1 proxy") == 200)
        #expect(try await status("other.example") == 200)
        #expect(try await status(foreign, "Via: 1.1 proxy") == 200)
        for path in ["/livez", "/readyz", "/metrics"] {
            #expect(try await status(foreign, at: path) == 200)
        }
        await node.stop()
    }
}
