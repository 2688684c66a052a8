import ClusterHarness
import Foundation
import LocalMachine
import NIOCore
import NIOPosix
import Testing

/// Sends the text of a request, and returns all that the server sends before it closes.
private func ask(_ port: Int, _ request: String = "GET /leader HTTP/1.0\r\n\r\n") async throws
    -> String
{
    let connection = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .connect(host: "127.0.0.1", port: port) { channel in
            channel.eventLoop.makeCompletedFuture {
                try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
            }
        }
    return try await connection.executeThenClose { input, output in
        try await output.write(ByteBuffer(string: request))
        var answer = ""
        for try await bytes in input { answer += String(buffer: bytes) }
        return answer
    }
}

@Suite("latchctl hold --http", .waiting)
struct HoldSiteTests {
    @Test("/leader gives 200 only to the holder, and 503 as soon as a paused holder goes on")
    func leader() async throws {
        let cluster = try await SharedCluster.get()
        let tool = Tool(cluster)
        let (first, second) = (FreePorts.takeOne(), FreePorts.takeOne())
        func hold(_ name: String, _ port: Int, _ ttl: String) throws -> NodeProcess {
            try tool.start([
                "hold", "site", "--participant", name, "--publish", "at \(name)", "--ttl", ttl,
                "--http", "127.0.0.1:\(port)",
            ])
        }
        let a = try hold("a", first, "1m")
        defer { a.kill() }
        try await a.wait(for: "published")
        let b = try hold("b", second, "1m")
        defer { b.kill() }
        let waiting = try await eventually("b knows the holder") {
            let answer = try await ask(second)
            return answer.contains(#""value":"at a""#) ? answer : nil
        }
        #expect(waiting.hasPrefix("HTTP/1.1 503 ") && !waiting.contains("remaining_ms"))
        #expect(waiting.contains(#"{"holder":"a","holding":false,"#), "\(waiting)")

        let holding = try await ask(first)
        let token = try #require(a.output.firstMatch(of: #/token (\d+)/#)).1
        #expect(holding.contains(#"{"fencing_token":"\#(token)","holder":"a","holding":true"#))
        let remaining = try #require(holding.firstMatch(of: #/"remaining_ms":(\d+)/#)).1
        #expect((1...60_000).contains(Int(remaining) ?? 0))
        let statuses = [
            (first, "OPTIONS /leader", 200), (second, "OPTIONS /leader", 503),
            (first, "HEAD /leader?x=1", 200), (second, "GET /", 200), (first, "GET /lead", 404),
            (first, "POST /leader", 405), (first, "no request", 400),
        ]
        for (port, line, status) in statuses {
            let answer = try await ask(port, line + " HTTP/1.0\r\n\r\n")
            #expect(answer.hasPrefix("HTTP/1.1 \(status) "), "\(line): \(answer)")
        }
        let foreign = try await ask(first, "GET / HTTP/1.1\r\nHost: a.example:\(first)\r\n\r\n")
        #expect(foreign.contains(#"{"holding":true}"#), "\(foreign)")

        for (next, winner, loser) in [("b", second, first), ("a", first, second)] {
            try await #expect(tool.run(["handover", "site", next]).code == 0)
            try await until("only \(next) holds") {
                let answers = [try await ask(winner), try await ask(loser)]
                return answers.map { $0.prefix(12) } == ["HTTP/1.1 200", "HTTP/1.1 503"]
            }
        }

        let taken = try hold("c", first, "1m")
        try await #expect(taken.exit() == 1)
        #expect(taken.output.contains("in use") && !taken.output.contains("joined"))

        a.send(SIGTERM)
        try await #expect(a.exit() == 0)
        let paused = try hold("d", first, "3s")
        defer { paused.kill() }
        try await paused.wait(for: "waiting")
        try await #expect(tool.run(["handover", "site", "d"]).code == 0)
        try await paused.wait(for: "HOLDING")
        // The kernel keeps these requests until the process goes on.
        // It may end without an answer.
        paused.send(SIGSTOP)
        let late = (0..<8).map { _ in Task { try? await ask(first) } }
        try await until("b holds") {
            try await ask(second).hasPrefix("HTTP/1.1 200 ")
        }
        paused.send(SIGCONT)
        for answer in late { #expect(await answer.value?.hasPrefix("HTTP/1.1 200 ") != true) }
        try await #expect(paused.exit() == 3)
    }
}
