import AtomixAPI
import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import SeededRandom
import Testing

extension Tool {
    /// Runs a line, and expects its exit code and some parts of its output.
    @discardableResult
    func expect(
        _ line: String, as identity: String? = nil, _ code: Int32 = 0, says parts: String...,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async throws -> String {
        let (own, text) = try await start(line.components(separatedBy: " "), as: identity).result()
        let plain = text.split(separator: " ").joined(separator: " ")
        #expect(
            own == code && parts.allSatisfy { plain.contains($0) }, "\(line): \(own) \(text)",
            sourceLocation: sourceLocation)
        return plain
    }

    fileprivate func start(_ line: String, until text: String) async throws -> NodeProcess {
        let process = try start(line.components(separatedBy: " "))
        try await process.wait(for: text)
        return process
    }
}

@Suite("Expectations and pauses, with latchctl as a process", .waiting)
struct LatchctlJobTests {
    @Test("check finds late, hung and vacant latches, and every view shows them")
    func expectations() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let tool = Tool(cluster)
            try await tool.expect("check", says: "No expectations")
            try await tool.expect("expect a1 --success-every 1h")
            try await tool.expect("check a", 4, says: "MISSING default a ")
            try await tool.expect("why a", 4)
            try await tool.expect("run a1 --ttl 5m -- false", 1)
            try await tool.expect("check a1", says: "no success yet; last exit status 1")
            try await tool.expect("run a1 --ttl 5m -- true")
            try await tool.expect("get a1", says: "expected a success every 1h; last success")
            try await tool.expect("run a1 --ttl 5m --max-time 10ms -- sleep 600", 118)
            try await tool.expect("history a1", says: "118 (--max-time)")
            try await tool.expect("why a1", says: "ended by --max-time")

            try await tool.expect("expect v --held --grace 1ms --namespace other")
            try await tool.expect("check --namespace default")
            try await tool.expect("check v", 4)
            try await tool.expect(
                "check v a --namespace other", 2, says: "VIOLATED other v vacant:", "MISSING")
            let hold = try await tool.start("hold h --ttl 5m", until: "HOLDING")
            try await tool.expect("expect h --max-held 1ms --success-every 1ms")
            let lines = try await tool.expect("check", 2).split(separator: "\n")
            #expect(lines.map { $0.split(separator: " ")[2] } == ["h", "v", "a1"])
            try await tool.expect("list", says: "TOKEN HELD STATE", "VIOLATED: late, hung")
            try await tool.expect("get h --json", says: "\"held_ms\"", #""kind" : "hung""#)
            try await tool.expect("why h", says: "Violated: hung: held for")
            try await tool.expect("pause h --reason r")
            try await tool.expect("check h", says: "paused default h held for")
            try await tool.expect(
                "delete h --force --yes", says: "expectation stays", "pause stays")
            try await #expect(hold.exit() == 3)
            try await tool.expect("expect h --drop", says: "before: a success every 1ms")
            try await tool.expect("check h", 4)
            try await #expect(!tool.expect("expect", says: "other v vacant").contains(" h"))
            await cluster.kill(1)
            try await tool.expect("check --timeout 100ms", 1)
        }
    }

    @Test("check reads all pages")
    func pages() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let (tool, client) = (Tool(cluster), try await cluster.client())
            let count = effort(short: 501, long: 10_000)
            try await tool.expect("expect z --success-every 1ms")
            try await withThrowingDiscardingTaskGroup { group in
                for first in 1...32 {
                    group.addTask {
                        for number in stride(from: first, to: count, by: 32) {
                            try await client.expect(
                                (nil, .seconds(1), nil, nil), of: "\(number)", namespace: "default")
                        }
                    }
                }
            }
            let text = try await tool.expect("check", 2)
            #expect(
                text.hasPrefix("VIOLATED default z") && text.split(separator: "\n").count == count)
            try await tool.expect("expect more --held", count == 10_000 ? 1 : 0)
        }
    }

    @Test("waiters, also of Atomix, keep their places in a pause, and no view shows a holder")
    func waiters() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let tool = Tool(cluster)
            try await tool.expect("pause p --reason old", says: "no such latch exists yet")
            try await tool.expect("why p", says: "Nobody holds p", "@", "\"old\"")
            try await tool.expect("pause p --reason new", says: "Before, it was", "\"old\"")
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                let atomix = LatchCaller(connection, name: "p", namespace: "default")
                try await atomix.create()
                try await #expect(atomix.latch("one").latch.leader == "")
                let two = try await tool.start("hold p --ttl 5m --participant two", until: "joined")
                let watch = try await tool.start(
                    "watch p", until: "it  waiting: one, two  paused by")
                defer { watch.kill() }
                try await tool.expect("run p --ttl 5m --if-free -- true", 123)
                try await tool.expect("get p", says: "holder nobody", "1. one", "\"new\"")
                try await tool.expect("list", says: "default p - 2 0 0 - paused")
                try await tool.expect("queue p", says: "1 one", "waits in a pause")
                try await tool.expect("why p", says: "Next in line: one, two.", "\"new\"")
                try await tool.expect("handover p two", 1, says: "is paused by")
                try await tool.expect("delete p --yes", 1, says: "paused, 2 waiting")
                try await tool.expect("evict p two", says: "nobody holds it")
                try await #expect(two.exit() == 3)
                try await tool.expect("resume p", says: "resumed p")
                try await #expect(atomix.get().latch.leader == "one")
                try await watch.wait(for: "held by one  nobody waits\n")
                try await tool.expect("resume p", says: "was not paused")
                try await tool.expect("pause p --reason r", says: "still held by one")
                try await watch.wait(for: "held by one  nobody waits  paused by")
                try await tool.expect("pause p --reason r --drain 1ms", 2, says: "was forced")
            }
        }
    }

    @Test("--drain asks all holders at once, and elections work again after resume")
    func drain() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let (tool, client) = (Tool(cluster), try await cluster.client())
            let line = "e --slots 3 --ttl 5m --participant"
            let slow = try await tool.start("hold \(line) slow", until: "HOLDING")
            let run = try await tool.start("run \(line) run --retry -- sleep 600", until: "runs as")
            let more = try await tool.start(
                "run \(line) more --retry -- sleep 600", until: "runs as")
            defer { for process in [slow, run, more] { process.kill() } }
            let pause = try await tool.start("pause e --reason r --drain 1h", until: "asked slow")
            try await until("two wait again") { try await client.latch("e").waiting.count == 2 }
            try await tool.expect("resume e")
            try await #expect(pause.exit() == 1 && pause.output.contains("the pause has ended"))
            let resumed = try await client.latch("e")
            #expect(resumed.holders.count == 3 && resumed.drains.isEmpty)
            try await until("the next command") {
                [run, more].allSatisfy { $0.output.ranges(of: "runs as").count == 2 }
            }
            slow.send(SIGTERM)
            _ = try await slow.exit()
            try await tool.expect(
                "pause e --reason r --drain 1h --json", says: #""in-time","participant":"run""#,
                #""in-time","participant":"more""#)
            try await until("two wait again") { try await client.latch("e").waiting.count == 2 }
            try await tool.expect("evict e more", says: "it is paused")
        }
    }

    @Test(
        "a drained hold --http waits through the pause, however soon that ends",
        arguments: [false, true])
    func site(endsEarly: Bool) async throws {
        try await withShortTime(2_000) { ttl in
            try await TestCluster.withCluster(of: 1) { cluster in
                let tool = Tool(cluster)
                let address = "127.0.0.1:\(FreePorts.takeOne())"
                let site = try tool.start(["hold", "s", "--ttl", "\(ttl)ms", "--http", address])
                defer { site.kill() }
                try await site.waitInTime(for: "HOLDING")
                let pause = try tool.start(["pause", "s", "--reason", "r", "--drain", "1h"])
                defer { pause.kill() }
                try await site.waitInTime(for: endsEarly ? "DRAINING" : "paused by")
                if !endsEarly { try await #expect(pause.exit() == 0) }
                try await tool.expect("resume s")
                try await site.waitInTime(for: "term 2")
            }
        }
    }

    @Test(
        "a hold --http whose drain was forced goes on, even if it hears that after the pause",
        arguments: [false, true])
    func forcedSite(hearsLate: Bool) async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let tool = Tool(cluster)
            let site = try await tool.start(
                "hold s --ttl 5m --http 127.0.0.1:\(FreePorts.takeOne())", until: "HOLDING")
            defer { site.kill() }
            if hearsLate { site.send(SIGSTOP) }
            try await tool.expect("pause s --reason r --drain 1ms", 2, says: "was forced")
            if !hearsLate { try await site.wait(for: "paused by") }
            try await tool.expect("resume s")
            site.send(SIGCONT)
            try await site.wait(for: "term 2")
        }
    }

    @Test("--drain tells of a holder that was forced out before it")
    func earlierOverlap() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let (tool, client) = (Tool(cluster), try await cluster.client())
            var holds: [LatchHold] = []
            for name in ["again", "evicted"] {
                holds.append(try await client.hold(name, participant: "a", ttl: .seconds(600)))
            }
            try await tool.expect("pause again --reason r --drain 1ms", 2)
            try await tool.expect("evict evicted a --force")
            for name in ["again", "evicted"] {
                try await tool.expect(
                    "pause \(name) --reason r --drain 1h", 2, says: "may still act")
            }
            try await until("the losses") { holds.allSatisfy { $0.grant == nil } }
        }
    }

    @Test("--drain reaches each of many holders, and a group that has not begun its work")
    func drainOfMany() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let (tool, client) = (Tool(cluster), try await cluster.client())
            var holds: [LatchHold] = []
            for _ in 1...40 {
                holds.append(try await client.hold("m", ttl: .seconds(600), slots: 40))
            }
            let text = try await tool.expect("pause m --reason r --drain 1ms", 2)
            #expect(text.ranges(of: "was forced").count == 40, "\(text)")
            try await until("all losses") { holds.allSatisfy { $0.grant == nil } }

            let group = try await tool.start("run g --also m --ttl 5m -- echo works", until: "wait")
            defer { group.kill() }
            try await tool.expect("pause g --reason r --drain 1h", says: "released g in time")
            try await tool.expect("resume m")
            try await #expect(client.latch("g").holder == nil && !group.output.contains("works"))
        }
    }

    @Test("a pause calls off a hand-over, and a holder that tries one keeps its grant")
    func handOver() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let (tool, client) = (Tool(cluster), try await cluster.client())
            let first = try await client.hold("h", participant: "a", ttl: .seconds(600))
            let second = try await client.hold("h", participant: "b", ttl: .seconds(600))
            let token = try #require(first.grant).fencingToken
            let asking = try await tool.start("handover h b --drain 1h", until: "latchctl:")
            try await tool.expect("pause h --reason r")
            try await #expect(asking.exit() == 1 && asking.output.contains("which is paused by"))
            let own = await #expect(throws: LatchError.self) { try await first.handOver(to: "b") }
            let other = await #expect(throws: LatchError.self) {
                try await client.handOver("h", fencingToken: token, to: "b")
            }
            #expect(own?.reason == .paused && other?.reason == .paused)
            #expect(first.grant != nil && second.grant == nil)
        }
    }

    @Test("names and reasons stay text on one line")
    func text() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let (tool, odd) = (Tool(cluster), "a\u{1B}[2J\nb")
            try await tool.expect("run \(odd) --ttl 5m -- true")
            for verb in [
                "expect --held --grace 1h", "pause --reason \(odd)", "check", "why", "get",
                "resume",
            ] {
                let text = try await tool.expect("\(verb) \(odd)", says: #"a\u{1b}[2J\nb"#)
                #expect(!text.contains("\nb") && !text.contains(#"\\"#), "\(text)")
            }
            try await tool.expect("expect caf\u{E9} --max-held 1h")
            try await tool.expect("check caf\u{E9} cafe\u{301}", 4)
        }
    }

    @Test("changes need the right to operate, and outlast a restart and a restore")
    func rights() async throws {
        try await TestCluster.withCertificates(of: anySize, timing: .quick) { cluster in
            try await cluster.begin(with: ["team", "oncall"])
            _ = try await cluster.access("allow", "team", "hold", "own")
            _ = try await cluster.access("allow", "oncall", "operate", "*")
            let tool = Tool(cluster)
            try await tool.expect("expect hidden --success-every 1ms", as: "oncall")
            try await tool.expect("expect own --success-every 1h", as: "oncall")
            try await tool.expect("run own --ttl 5m -- true", as: "team")
            try await tool.expect("pause own --reason r", as: "oncall")
            for line in ["expect own --drop", "pause hidden --reason r", "resume own"] {
                try await tool.expect(line, as: "team", 1, says: "access allow team operate")
            }
            try await #expect(!tool.expect("check", as: "team", says: "own").contains("hidden"))
            try await tool.expect("check hidden", as: "team", 4)
            try await tool.expect("backup b.latch", as: "admin")
            func expectAll() async throws {
                try await tool.expect(
                    "check", as: "oncall", 2, says: "hidden late", "ago; paused by oncall since")
                try await tool.expect("run own --ttl 5m --if-free -- true", as: "team", 123)
            }
            try await cluster.change(cluster.ids, to: .certificates)
            try await expectAll()
            try await tool.expect("resume own", as: "oncall")
            _ = try await cluster.restore("b.latch")
            try await expectAll()
        }
    }

    @Test("the next leader ends a timed pause, and not before its time")
    func timed() async throws {
        try await withShortTime(2_000) { time in
            try await TestCluster.withCluster(timing: .quick) { cluster in
                let (tool, client) = (Tool(cluster), try await cluster.client())
                try await client.withLatch("t") { _ in }
                try await client.pause(
                    "t", namespace: "default", reason: "r", by: "", for: .seconds(3_600))
                try await tool.expect("why t", says: " until ")
                let waiter = try await client.hold("t", ttl: .seconds(600))
                let leader = try await cluster.leader()
                try await client.pause(
                    "t", namespace: "default", reason: "r", by: "", for: .milliseconds(time))
                await cluster.kill(leader)
                try await until("a grant") { waiter.grant != nil }
                let terms = try await client.history("t").terms
                #expect(terms.count == 2 && terms[1].gap >= .milliseconds(time))
                try inTime(terms[1].began.raftTerm > terms[0].began.raftTerm, "the same leader")
                try await tool.expect("check", says: "No expectations or pauses")
            }
        }
    }
}
