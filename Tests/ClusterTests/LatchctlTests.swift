import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import LatchClient
import LocalMachine
import Testing

@Suite("latchctl as a process (L14, O-rows)", .working)
struct LatchctlTests {
    @Test("status, list, get, watch and hold work with a dead node among the endpoints")
    func verbs() async throws {
        try await TestCluster.withCluster { cluster in
            let leader = try await cluster.leader()
            let dead = leader % 3 + 1
            await cluster.kill(dead)
            let order = [dead] + cluster.ids.filter { $0 != dead }
            let tool = Tool(cluster, endpoints: order.map(cluster.endpoint(of:)))

            let status = try await tool.run(["status"])
            #expect(status.code == 0)
            #expect(status.text.contains("node \(leader) leads"), "\(status.text)")
            #expect(status.text.contains("UNREACHABLE"))
            try await #expect(tool.run(["list"]).text == "No latches.\n")
            try await #expect(tool.run(["get", "job"]).code == 4)
            try await #expect(tool.run(["status", "--endpoints", "nonsense"]).code == 64)

            let watch = try tool.start(["watch", "job"])
            try await watch.wait(for: "nobody holds it")
            let first = try tool.start(["hold", "job", "--participant", "a", "--ttl", "10m"])
            try await first.wait(for: "HOLDING token")
            let second = try tool.start(["hold", "job", "--participant", "b", "--ttl", "10m"])
            try await second.wait(for: "waiting, behind a")
            try await watch.wait(for: "held by a  waiting: b")
            let before = try await token(tool, holder: "a")
            let list = try await tool.run(["list"])
            #expect(list.text.contains("job") && list.text.contains("HOLDER"), "\(list.text)")

            first.send(SIGINT)
            try await #expect(first.exit() == 0)
            #expect(first.output.contains("left"))
            try await second.wait(for: "HOLDING token")
            try await watch.wait(for: "held by b  nobody waits")
            try await #expect(token(tool, holder: "b") > before)

            second.send(SIGTERM)
            try await #expect(second.exit() == 0)
            try await watch.wait(for: "term 2  token")
            watch.send(SIGINT)
            try await #expect(watch.exit() == 0)
        }
    }

    @Test("hold and watch survive a kill of the leader, and a killed holder is replaced")
    func failover() async throws {
        try await withShortTime(2_000) { try await failover(ttl: $0) }
    }

    private func failover(ttl: UInt64) async throws {
        try await TestCluster.withCluster { cluster in
            let tool = Tool(cluster)
            let watch = try tool.start(["watch", "job"])
            let first = try tool.start(["hold", "job", "--participant", "a", "--ttl", "\(ttl)ms"])
            defer { for process in [watch, first] { process.kill() } }
            try await first.waitInTime(for: "HOLDING token")
            let second = try tool.start(["hold", "job", "--participant", "b", "--ttl", "10m"])
            defer { second.kill() }
            try await until("b waits") {
                !first.isRunning
                    || second.output.contains("behind a") && watch.output.contains("waiting: b")
            }
            try first.requireRunning()

            let leader = try await cluster.leader()
            await cluster.kill(leader)
            _ = try await cluster.leader()
            // Keep-alives through the other nodes let the holder outlast a lease that gets none.
            let client = try await cluster.client()
            let began = try await client.history("job").logTime
            try await until("a TTL has passed in the log") {
                guard first.isRunning else { return true }
                // A write moves the log time.
                try await client.writeNothing(within: .seconds(hangGuard))
                return try await client.history("job").logTime - began > .milliseconds(ttl)
            }
            let latch = try await client.latch("job")
            if latch.holder != "a" { _ = try await first.exit() }
            try first.requireRunning()
            #expect(second.isRunning)
            let shown = try #require(first.output.firstMatch(of: #/token (\d+)/#)).1
            let before = try #require(UInt64(shown))
            #expect(latch.fencingToken == before)

            first.kill()
            try await second.wait(for: "HOLDING token")
            try await #expect(token(tool, holder: "b") > before)
            try await watch.wait(for: "held by b  nobody waits")
            // A closing terminal sends SIGHUP twice: from the kernel, and from the shell.
            second.send(SIGHUP)
            second.send(SIGHUP)
            try await #expect(second.exit() == 0)
            #expect(second.output.hasSuffix("left\n"), "\(second.output)")
            watch.send(SIGTERM)
            try await #expect(watch.exit() == 0)
        }
    }

    @Test("delete --prefix deletes unused latches together, and leaves held ones")
    func deleteMany() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let tool = Tool(cluster)
            let held = try tool.start(["hold", "order-7", "--participant", "a", "--ttl", "10m"])
            try await held.wait(for: "HOLDING token")
            // Use more latches than one step deletes.
            let client = try await cluster.client()
            for number in 100..<230 {
                try await client.withLatch("order-\(number)") { _ in }
            }

            let refused = try await tool.run(["delete", "--prefix", "order-"])
            #expect(refused.code == 1)
            #expect(refused.text.contains("Delete 130 latches?"), "\(refused.text)")
            #expect(refused.text.contains("--yes confirms"))
            let done = try await tool.run(["delete", "--prefix", "order-", "--yes"])
            #expect(done.code == 0)
            #expect(done.text.contains("deleted 130 latches in namespace default; 1 stays"))
            let list = try await tool.run(["list"])
            #expect(list.text.contains("order-7") && !list.text.contains("order-1"))
            try await #expect(
                tool.run(["delete", "--prefix", "order-", "--yes", "--force"]).code == 0)
            try await #expect(tool.run(["delete", "--prefix", "order-", "--yes"]).code == 4)
            held.kill()
        }
    }

    @Test("an operator can hand over, evict, and see a published value")
    func operating() async throws {
        let tool = Tool(try await SharedCluster.get())
        let first = try tool.start(
            ["hold", "job", "--participant", "a", "--ttl", "10m", "--publish", "10.0.0.1:80"])
        try await first.wait(for: "published 10.0.0.1:80")
        try await #expect(
            tool.run(["get", "job"]).text.contains("value      10.0.0.1:80\n"))
        let second = try tool.start(["hold", "job", "--participant", "b", "--ttl", "10m"])
        try await second.wait(for: "waiting, behind a")

        let token = try await token(tool, holder: "a")
        let outdated = try await tool.run(["handover", "job", "b", "--token", "1"])
        #expect(outdated.code == 1 && outdated.text.contains("changed hands"))
        try await #expect(tool.run(["handover", "job", "c"]).code == 4)
        let handover = try await tool.run(["handover", "job", "b", "--token", "\(token)"])
        #expect(handover.code == 0 && handover.text.contains("b holds it now"))
        try await second.wait(for: "HOLDING token")
        let after = try await tool.run(["get", "job"])
        #expect(!after.text.contains("10.0.0.1"), "\(after.text)")
        try await first.wait(for: "\nwaiting, behind")
        let queue = try await tool.run(["queue", "job"])
        #expect(queue.text.contains("holds, token"), "\(queue.text)")
        #expect(!queue.text.contains("\u{1B}"))

        let refused = try await tool.run(["evict", "job", "b"])
        #expect(refused.code == 1 && refused.text.contains("not evicted"))
        try await #expect(tool.run(["evict", "job", "a"]).code == 0)
        try await #expect(first.exit() == 3)
        #expect(first.output.contains("LOST: "), "\(first.output)")
        try await #expect(tool.run(["evict", "job", "a"]).code == 4)
        let history = try await tool.run(["history", "job"])
        #expect(history.text.contains("handed over"), "\(history.text)")
        second.send(SIGINT)
        try await #expect(second.exit() == 0)
    }

    @Test("every verb that makes a change reports it, and takes the same options")
    func changes() async throws {
        try await TestCluster.withCluster(of: 1) { cluster in
            let tool = Tool(cluster)
            let first = try tool.start([
                "hold", "job", "--participant", "a", "--ttl", "10m", "--json",
            ])
            try await first.wait(for: #"{"event":"holding","#)
            let second = try tool.start([
                "hold", "job", "--participant", "b", "--ttl", "10m", "--quiet",
            ])
            try await until("b waits") {
                try await tool.run(["queue", "job"]).text.contains("  b  ")
            }
            let told = try await tool.run(["handover", "job", "b"])
            #expect(
                told.code == 0 && told.text.hasPrefix("handed job over to b; b holds it now"))
            let verbs = [["handover", "job", "a"], ["evict", "job", "b"], ["delete", "job"]]
            for (verb, done) in zip(verbs, ["handed-over", "evicted", "deleted"]) {
                if verb[0] == "delete" {
                    first.send(SIGINT)
                    try await #expect(first.exit() == 0)
                }
                let end = try await tool.run(verb + ["--yes", "--json"])
                #expect(end.code == 0 && end.text.hasPrefix(#"{"done":"\#(done)","#), "\(end)")
            }
            try await #expect(second.exit() == 3)
            #expect(second.output == "", "\(second.output)")
            _ = try await tool.run(["run", "job", "--", "true"])
            let quiet = try await tool.run(["delete", "job", "--yes", "--quiet"])
            #expect(quiet.code == 0 && quiet.text == "", "\(quiet)")
        }
    }

    @Test("doctor measures, and leaves no latch, no term and no session behind")
    func doctor() async throws {
        let port = FreePorts.take(1)[0]
        try await TestCluster.withCluster(
            of: 1, extraConfiguration: "status: \"127.0.0.1:\(port)\"\n"
        ) { cluster in
            let tool = Tool(cluster)
            let before = try await cluster.status(of: 1).node
            let doctor = try await tool.run(["doctor", "--samples", "50", "--ttl", "60s"])
            #expect(doctor.text.contains("a write  p50 "), "\(doctor.text)")
            let after = try await cluster.status(of: 1).node
            #expect(after.lastApplied >= before.lastApplied + 10)
            #expect(after.latches == 0 && after.sessions == 0)
            // The timeline would show even a latch that existed only for a moment.
            let ask = """
                exec 3<>/dev/tcp/127.0.0.1/\(port)
                printf 'GET /api/overview HTTP/1.1\\r\\nhost: a\\r\\nconnection: close\\r\\n\\r\\n' >&3
                cat <&3
                """
            let page = try NodeProcess(["bash", "-c", ask], in: cluster.folder)
            try await #expect(page.exit() == 0)
            #expect(page.output.contains(#""kind":"server""#), "\(page.output)")
            #expect(!page.output.contains(#""kind":"latch""#), "\(page.output)")
        }
    }

    @Test("a healthy cluster is reported as healthy if only one of its nodes can be reached")
    func portForward() async throws {
        var settings = TestCluster.Settings()
        settings.isBehindForward = true
        try await TestCluster.with(settings) { cluster in
            try await cluster.begin()
            let leader = try await cluster.leader()
            for id in cluster.ids {
                let tool = Tool(cluster, endpoints: [cluster.endpoint(of: id)])
                let status = try await tool.run(["status"])
                #expect(status.code == 0, "\(status.text)")
                #expect(status.text.contains("node \(leader) leads"), "\(status.text)")
                #expect(!status.text.contains("UNREACHABLE"), "\(status.text)")
                let told = "up, as node \(id) says; not reachable from here: "
                #expect(status.text.components(separatedBy: told).count == 3, "\(status.text)")
            }
            // A node that is cut off knows no leader, and latchctl reports that.
            await cluster.kill(cluster.ids)
            try await cluster.start(leader)
            let tool = Tool(cluster, endpoints: [cluster.endpoint(of: leader)], timeout: nil)
            try await until("nobody leads") {
                let status = try await tool.run(["status"])
                return status.code == 2 && status.text.contains("NO LEADER")
            }
            let get = try await tool.run(["get", "job", "--timeout", "1s"])
            #expect(get.code == 1 && get.text.contains("latchctl: "), "\(get.text)")
        }
    }

    @Test("config check asks latchd, which compares the files of a cluster")
    func configuration() async throws {
        try await TestCluster.with(.init(timing: .quick)) { cluster in
            let files = cluster.ids.map { cluster.configurationFile(of: $0).path }
            let tool = Tool(cluster, endpoints: [])
            let all = try await tool.run(["config", "check"] + files)
            #expect(all.code == 0, "\(all.text)")
            #expect(all.text.contains("3 files of one cluster of 3 nodes: nothing is wrong."))
            let one = try await tool.run(["config", "check", files[0]])
            #expect(one.code == 0 && one.text.contains("\n  election_timeout: "), "\(one.text)")
            let twice = try await tool.run(["config", "check", files[0], files[0]])
            #expect(twice.code == 78)
            #expect(twice.text.contains("Every node has its own id."), "\(twice.text)")
            let missing = try await tool.run(["config", "check", files[0], "--", "-no-such"])
            #expect(missing.code == 78 && missing.text.contains("-no-such"))
        }
    }

    /// Returns the token of the latch. Its holder must be `holder`.
    private func token(_ tool: Tool, holder: String) async throws -> UInt64 {
        struct Latch: Decodable {
            let holder: String?
            let fencing_token: String?
        }
        let get = try await tool.run(["get", "job", "--json"])
        let latch = try JSONDecoder().decode(Latch.self, from: Data(get.text.utf8))
        #expect(latch.holder == holder)
        return try #require(latch.fencing_token.flatMap { UInt64($0) })
    }
}
