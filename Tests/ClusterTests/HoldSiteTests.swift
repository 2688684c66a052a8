import ClusterHarness
import ClusterSharing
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
        let a = try hold("a", first, "10m")
        defer { a.kill() }
        try await a.wait(for: "published")
        let b = try hold("b", second, "10m")
        defer { b.kill() }
        // Its observation may begin before its request is in the queue.
        try await b.wait(for: "waiting, behind")
        let waiting = try await eventually("b knows the holder") {
            let answer = try await ask(second)
            return answer.contains(#""value":"at a""#) ? answer : nil
        }
        #expect(waiting.hasPrefix("HTTP/1.1 503 ") && !waiting.contains("remaining_ms"))
        #expect(waiting.contains("\r\ndate: "))
        #expect(waiting.contains(#"{"holder":"a","holding":false,"#), "\(waiting)")

        let holding = try await ask(first)
        let token = try #require(a.output.firstMatch(of: #/token (\d+)/#)).1
        #expect(holding.contains(#"{"fencing_token":"\#(token)","holder":"a","holding":true"#))
        let remaining = try #require(holding.firstMatch(of: #/"remaining_ms":(\d+)/#)).1
        #expect((1...600_000).contains(Int(remaining) ?? 0))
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
        // The signs of a proxy: Via, no port, and another port.
        for rest in [":\(first)\r\nVia: 1.1 proxy", "", ":\(second)"] {
            let answer = try await ask(first, "GET / HTTP/1.1\r\nHost: a.example\(rest)\r\n\r\n")
            #expect(answer.contains("fencing_token"), "\(rest): \(answer)")
        }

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
        try await a.wait(for: "second signal")
        for port in [first, second] { try await #expect(ask(port).hasPrefix("HTTP/1.1 503 ")) }
        a.send(SIGTERM)
        try await #expect(a.exit() == 130 && a.output.contains("left"))
        try await withShortTime(3_000) { ttl in
            let paused = try hold("d", first, "\(ttl)ms")
            defer { paused.kill() }
            try await paused.waitInTime(for: "waiting, behind")
            let handover = try await tool.run(["handover", "site", "d"])
            try inTime(handover.code != 4, handover.text)
            #expect(handover.code == 0, "\(handover.text)")
            try await paused.waitInTime(for: "HOLDING")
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

    @Test("at a drain /leader gives 503, and the latch passes on only after every promise")
    func drain() async throws {
        try await withShortTime(1_500) { try await drain(ttl: $0) }
    }

    @Test("after SIGTERM the latch passes on only after every promise")
    func terminated() async throws {
        try await withShortTime(1_500) { ttl in
            let tool = Tool(try await SharedCluster.get())
            let (name, port) = ("ended-site-\(ttl)", FreePorts.takeOne())
            let a = try tool.start([
                "hold", name, "--ttl", "\(ttl)ms", "--http", "127.0.0.1:\(port)",
            ])
            defer { a.kill() }
            try await a.waitInTime(for: "HOLDING")
            let b = try tool.start(["hold", name, "--ttl", "10m"])
            defer { b.kill() }
            try await b.wait(for: "joined")
            let sent = ContinuousClock.now
            let answer = (try? await ask(port)) ?? ""
            let left = answer.firstMatch(of: #/"remaining_ms":(\d+)/#).flatMap { Int($0.1) } ?? 0
            a.send(SIGTERM)
            try await b.wait(for: "HOLDING")
            #expect(ContinuousClock.now >= sent + .milliseconds(left))
            let code = try await a.exit()
            try inTime(left > 0 && code != 3, a.output)
            #expect(code == 0, "\(a.output)")
        }
    }

    private func drain(ttl: UInt64) async throws {
        let tool = Tool(try await SharedCluster.get())
        let (name, port) = ("drained-site-\(ttl)", FreePorts.takeOne())
        let a = try tool.start([
            "hold", name, "--participant", "a", "--ttl", "\(ttl)ms", "--http", "127.0.0.1:\(port)",
        ])
        defer { a.kill() }
        try await a.waitInTime(for: "HOLDING")
        let b = try tool.start(["hold", name, "--participant", "b", "--ttl", "10m"])
        defer { b.kill() }
        try await b.wait(for: "joined")

        /// Waits for a 200, and returns a moment up to which it has promised the latch.
        func promise() async throws -> ContinuousClock.Instant {
            let end = try await eventually("a 200") { () -> ContinuousClock.Instant? in
                let sent = ContinuousClock.now
                guard a.isRunning else { return sent }
                let answer = try await ask(port)
                guard answer.hasPrefix("HTTP/1.1 200 ") else { return nil }
                let left = answer.firstMatch(of: #/"remaining_ms":(\d+)/#).flatMap { Int($0.1) }
                return left.map { sent + .milliseconds($0) }
            }
            try a.requireRunning()
            return end
        }

        let promised = try await promise()
        let handover = try tool.start(["handover", name, "b", "--drain", "1h"])
        defer { handover.kill() }
        try await a.waitInTime(for: "DRAINING")
        let during = try? await ask(port)
        try await b.wait(for: "HOLDING")
        let passed = ContinuousClock.now
        try await a.waitInTime(for: "waiting, behind b")
        #expect(during?.hasPrefix("HTTP/1.1 503 ") == true && passed >= promised)
        try await #expect(handover.exit() == 0 && handover.output.contains("no overlap"))

        // An eviction ends it.
        b.send(SIGTERM)
        _ = try await promise()
        let eviction = try await tool.run(["evict", name, "a", "--drain", "1h"])
        try await #expect(a.exit() == 3)
        try inTime(a.output.contains("LOST: an operator"), a.output)
        #expect(eviction.code == 0 && eviction.text.contains("no overlap"), "\(eviction.text)")
    }
}
