import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import Testing

@Suite("The modes of latchctl run as processes", .waiting)
struct LatchctlModeTests {
    /// A command that keeps a lock of the kernel. After SIGTERM it ends once the file `go` exists.
    private static let worker = [
        "--", "sh", "-c",
        """
        exec 9>>"$LATCHD_LATCH.lock"; flock -n 9 || exit 77
        trap 'echo finishing; until [ -e go ]; do sleep 0.02; done; exit 5' TERM
        echo "works $LATCHD_MODE $LATCHD_FENCING_TOKENS."; while :; do sleep 0.02; done
        """,
    ]

    private func start(_ tool: Tool, _ line: String, until text: String) async throws -> NodeProcess
    {
        let words = line.split(separator: " ").map(String.init)
        let process = try tool.start(
            words + (words[0] == "run" ? ["--ttl", "5m"] + Self.worker : []))
        try await process.wait(for: text)
        return process
    }

    @Test("a drain, a preemption, a group and readers pass a latch on without overlap")
    func modes() async throws {
        try await TestCluster.withCluster(of: anySize) { cluster in
            let tool = Tool(cluster)
            try await drain(tool)
            try await preempt(tool)
            try await unmoved(tool)
            try await calledOff(tool)
            try await groupAndReaders(tool)
        }
    }

    private func drain(_ tool: Tool) async throws {
        let old = try await start(tool, "run job --participant old", until: "works exclusive")
        let new = try await start(tool, "run job --participant new", until: "waiting, behind old")
        let asking = try await start(tool, "handover job new --drain 1h", until: "asked old")
        try await old.wait(for: "finishing")
        let during = try await tool.run(["get", "job"]).text
        #expect(during.contains("old (draining)"), "\(during)")
        try Data().write(to: tool.cluster.folder.appendingPathComponent("go"))
        try await #expect(old.exit() == 119, "\(old.output)")
        try await #expect(asking.exit() == 0 && asking.output.contains("no overlap; new got it"))
        try await new.wait(for: "works")
        let why = try await tool.run(["why", "job"]).text
        #expect(why.contains("old released it in time") && why.contains("exit status 5"), "\(why)")
        try await #expect(tool.run(["evict", "job", "new", "--drain", "1h"]).code == 0)
        try await #expect(new.exit() == 119)

        // `hold` only shows the request, so its time runs out.
        let slow = try await start(tool, "hold job --participant slow --ttl 5m", until: "HOLDING")
        let forced = try await tool.run(["evict", "job", "slow", "--drain", "50ms", "--json"])
        #expect(forced.text.contains(#""drain_end":"forced""#), "\(forced.text)")
        try await #expect(slow.exit() == 3)
        try await #expect(tool.run(["handover", "job", "slow"]).code == 4)
    }

    private func preempt(_ tool: Tool) async throws {
        let spare = try await start(tool, "run lead --retry --participant spare", until: "works")
        let main = try await start(
            tool, "run lead --priority 1 --preempt --drain 1h --participant main", until: "works")
        try await spare.wait(for: "waiting, behind main")
        spare.send(SIGTERM)
        main.send(SIGTERM)
        try await #expect(main.exit() == 5)
        _ = try await spare.exit()
    }

    private func unmoved(_ tool: Tool) async throws {
        let holders = [
            ("run firm --no-preempt", "works", 5), ("hold firm --ttl 5m", "HOLDING", 0),
            ("hold firm --ttl 5m --priority 1 --no-preempt", "HOLDING", 0),
        ]
        for (line, sign, code) in holders {
            let holder = try await start(tool, line, until: sign)
            let rival = try await start(
                tool, "run firm --priority 2 --preempt --drain 1ms --wait 2s", until: "latchctl")
            try await #expect(rival.exit() == 124, "\(rival.output)")
            holder.send(SIGTERM)
            try await #expect(holder.exit() == Int32(code), "\(holder.output)")
            #expect(!line.contains("--no-preempt") || !holder.output.contains("DRAINING"))
        }
    }

    private func calledOff(_ tool: Tool) async throws {
        let command = """
            n=0; trap 'n=$((n + 1)); echo "asked $n"' TERM
            echo works; while [ $n -lt 2 ]; do sleep 0.02; done; exit 0
            """
        let tough = try tool.start(
            ["run", "off", "--ttl", "5m", "--participant", "tough", "--", "sh", "-c", command])
        try await tough.wait(for: "works")
        let rival = try await start(
            tool, "hold off --ttl 5m --priority 1 --preempt --drain 1h", until: "waiting")
        try await tough.wait(for: "asked 1")
        rival.send(SIGTERM)
        try await tough.wait(for: "called off")
        try await #expect(tool.run(["evict", "off", "tough", "--drain", "1h"]).code == 0)
        try await #expect(tough.exit() == 119 && tough.output.contains("asked 2"))
    }

    private func groupAndReaders(_ tool: Tool) async throws {
        let reader = try await start(tool, "hold b --shared --ttl 5m", until: "as a reader")
        let mode = ["--shared", "--once", "--ttl", "5m", "--", "sh", "-c", "echo is $LATCHD_MODE"]
        try await #expect(tool.run(["run", "b"] + mode).text.contains("is shared"))
        // The group holds a while it waits, and that is no unused term.
        try await withShortTime(300) { wait in
            let late = try await tool.run([
                "run", "a", "--also", "b", "--ttl", "5m", "--wait", "\(wait)ms", "--", "true",
            ])
            try inTime(late.code == 124 || late.text.contains("waiting, behind"), late.text)
            #expect(late.code == 124, "\(late.text)")
        }
        // A group that still waits answers an eviction at once.
        let evicted = try await start(tool, "run a --also b --participant out", until: " in b")
        try await #expect(tool.run(["evict", "a", "out", "--drain", "1h"]).code == 0)
        try await #expect(evicted.exit() == 121 && !evicted.output.contains("works"))
        let group = try await start(tool, "run a --also b --participant both", until: " in b")
        try await #expect(tool.run(["run", "b"] + mode).code == 123)
        // A preemptor takes a from the waiting group at once, and the group queues again.
        for time in ["1h", "1ms"] {
            try await until("the group has a") {
                try await tool.run(["get", "a"]).text.contains("holder     both")
            }
            let first = [
                "run", "a", "--ttl", "5m", "--priority", "1", "--preempt", "--drain", time,
            ]
            try await #expect(tool.run(first + ["--", "true"]).code == 0)
        }
        reader.send(SIGTERM)
        try await group.wait(for: "works")
        let token = try await tool.run(["get", "b"]).text.firstMatch(of: #/token +(\d+)/#)
        #expect(group.output.contains(" \(try #require(token).1)."), "\(group.output)")
        try await #expect(tool.run(["evict", "b", "both", "--force"]).code == 0)
        try await #expect(group.exit() == 121)
        try await #expect(tool.run(["run", "a", "--ttl", "5m", "--once", "--", "true"]).code == 0)
    }
}
