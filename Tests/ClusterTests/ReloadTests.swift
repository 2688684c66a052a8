import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import Testing

@Suite("SIGHUP reads the configuration again", .working)
struct ReloadTests {
    /// Adds lines to the file of node 1, and sends SIGHUP. Waits until the log has `words`, and
    /// returns its new part.
    private func reload(
        _ cluster: TestCluster, _ lines: String, of name: String = "test", until words: String
    ) async throws -> String {
        let process = try await cluster.process(1)
        let before = process.output.count
        let text = await cluster.configuration(of: 1)
            .replacing("cluster: test", with: "cluster: \(name)")
        try (text + lines).write(
            to: cluster.configurationFile(of: 1), atomically: true, encoding: .utf8)
        process.send(SIGHUP)
        return try await eventually("\"\(words)\" in the log") {
            let news = String(process.output.dropFirst(before))
            return news.contains(words) ? news : nil
        }
    }

    @Test("a good file counts at once, a bad one changes nothing; the status shows both")
    func story() async throws {
        try await TestCluster.withCluster(of: 1, timing: .quick) { cluster in
            let tool = Tool(cluster)
            try await SteadyLoad.run(on: cluster, writers: 2, seed: 8) { load in
                let news = try await reload(
                    cluster, "log: {format: json}\nraft: {heartbeat: 40ms}\n", until: "Unchanged")
                let line = "configuration: log.format json. After a restart: raft.heartbeat. "
                #expect(news.contains("\"message\":\"\(line)Unchanged: 23 keys\""), "\(news)")
                let loaded = try await tool.run(["status"])
                #expect(!loaded.text.contains("refused"), "\(loaded.text)")

                let bad = "log: {format: text, level: loud}\nlimits: {event_streams: 0}\n"
                let refusal = try await reload(cluster, bad, until: "limits.event_streams")
                #expect(refusal.contains("log.level"), "\(refusal)")
                // The format is still that of the good file.
                #expect(refusal.hasPrefix("{"), "\(refusal)")
                let refused = try await tool.run(["status"])
                #expect(
                    refused.code == 0
                        && refused.text.contains("Node 1 refused its changed configuration"),
                    "\(refused.text)")

                let other = try await reload(cluster, "", of: "other", until: "refused")
                #expect(other.contains("this is node 1 of test, and stays it"), "\(other)")
                _ = try await reload(cluster, "", until: "Unchanged")
                #expect(try await !tool.run(["status"]).text.contains("refused"))
                try await load.progress()
                try await #expect(load.verdict() == [])
            }
        }
    }
}
