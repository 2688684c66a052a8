import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import LatchClient
import LocalMachine
import Testing

@Suite("Nodes with one cluster name that do not share one log", .waiting)
struct IdentityTests {

    /// Makes a backup, stops all nodes, and restores it on some.
    private func restore(on ids: [Int], of cluster: TestCluster) async throws {
        let file = cluster.folder.appendingPathComponent("cluster.latch").path
        let backup = try await Tool(cluster).run(["backup", file])
        #expect(backup.code == 0, "\(backup.text)")
        await cluster.kill(cluster.ids)
        for id in ids {
            let restored = try await cluster.restore(file, on: id, isForced: true)
            #expect(restored.code == 0, "\(restored.text)")
        }
    }

    private func waitForStandingBack(of id: Int, in cluster: TestCluster) async throws {
        try await until("node \(id) stands back") {
            try await cluster.status(of: id).identity.standsBack
        }
    }

    /// Checks that every tool refuses, and says `text`.
    private func expectRefusals(by tool: Tool, saying text: String) async throws {
        let file = tool.cluster.folder.appendingPathComponent("mixed.latch").path
        for words in [["status"], ["doctor"], ["backup", file], ["run", "job"]] {
            let isRun = words[0] == "run"
            let result = try await tool.run(words + (isRun ? ["--", "true"] : []))
            #expect(result.code == (isRun ? 122 : 1), "\(words): \(result.text)")
            #expect(result.text.contains(text), "\(words): \(result.text)")
        }
        #expect(!FileManager.default.fileExists(atPath: file))
    }

    @Test(
        "one backup on every node serves nobody, and a client goes on when one cluster is left")
    func restoredEverywhere() async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let client = try await cluster.client()
            let before = try await client.withLatch("job") { $0.fencingToken }
            try await restore(on: cluster.ids, of: cluster)
            for id in cluster.ids { try await cluster.start(id) }
            for id in cluster.ids { try await waitForStandingBack(of: id, in: cluster) }

            try await expectRefusals(
                by: Tool(cluster),
                saying: "node 1 is not of one cluster with node 2 at \(cluster.endpoint(of: 2))"
            )
            let error = await #expect(throws: LatchError.self) {
                try await client.withLatch("job") { _ in }
            }
            #expect(error?.code == .mixedClusters)
            // This caller compares nothing, like a released client.
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                let refusal = await #expect(throws: (any Error).self) {
                    _ = try await LatchV1Caller(connection, "job").open(ttl: 10_000)
                }
                #expect(
                    "\(String(describing: refusal))".contains("another cluster of its name"))
            }
            #expect(
                await cluster.log(of: 3).contains("another cluster has the same"))

            await cluster.kill([2, 3])
            #expect(try await client.withLatch("job") { $0.fencingToken } > before)
            for id in [2, 3] {
                try await cluster.start(id, arguments: ["--join", "--set-aside"])
            }
            try await cluster.settle(voters: [1, 2, 3])
            await cluster.kill(1)
            try await client.withLatch("job") { _ in }
        }
    }

    @Test("a restored node stands back for an old majority, which goes on and names it")
    func oldMajorityFirst() async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            try await restore(on: [1], of: cluster)
            for id in [2, 3] { try await cluster.start(id) }
            _ = try await cluster.leader(except: [1])
            try await cluster.start(1)
            try await waitForStandingBack(of: 1, in: cluster)
            #expect(try await cluster.status(of: 1).node.role == .follower, "it has not led")
            try await expectRefusals(
                by: Tool(cluster),
                saying: "node 3 is not of one cluster with node 1 at \(cluster.endpoint(of: 1))"
            )

            let old = Tool(cluster, endpoints: [2, 3].map(cluster.endpoint))
            let file = cluster.folder.appendingPathComponent("old.latch").path
            for (words, code) in [(["status"], Int32(1)), (["backup", file], 0)] {
                let result = try await old.run(words)
                #expect(result.code == code, "\(result.text)")
                #expect(result.text.contains("with another log: node 1 at"), "\(result.text)")
            }
            #expect(try await old.run(["run", "job", "--", "true"]).code == 0)
        }
    }

    @Test("a holder loses its latch when the cluster is founded anew from the same files")
    func foundedAnew() async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let client = try await cluster.client()
            let hold = try await client.hold("job", ttl: .seconds(600))
            for id in cluster.ids {
                await cluster.kill(id)
                try FileManager.default.removeItem(at: cluster.dataDirectory(of: id))
            }
            for id in cluster.ids { try await cluster.start(id, arguments: ["--bootstrap"]) }
            _ = try await cluster.leader()
            let other = try await cluster.client()
            let second = try await other.hold("job", ttl: .seconds(600))
            try await client.withLatch("other") { _ in }
            try await until("the loss") { hold.grant == nil }
            try await hold.leave()
            await client.shutdown()
            #expect(try await other.latch("job").sessionIDs == [second.sessionID])
        }
    }

    @Test("the clone of a member ends, and its peers say why", arguments: [3, 1])
    func clone(size: Int) async throws {
        try await TestCluster.withCluster(of: size, timing: .quick) { cluster in
            try await cluster.agreement()
            await cluster.kill(1)
            let data = cluster.folder.appendingPathComponent("clone")
            try FileManager.default.copyItem(at: cluster.dataDirectory(of: 1), to: data)
            try await cluster.start(1)
            try await cluster.catchUp(1)
            let clone = try await cluster.startClone(of: 1, from: data)
            defer { clone.process.kill() }
            let tool = Tool(cluster, endpoints: cluster.endpoints + [clone.endpoint])
            guard size > 1 else {
                // It has no peer, so only a client can notice it.
                try await clone.process.wait(for: "role=leader")
                return try await expectRefusals(by: tool, saying: "node 1 runs twice")
            }
            #expect(try await clone.process.exit() == 67, "\(clone.process.output)")
            #expect(clone.process.output.contains("node 1 runs twice"))
            let logs = await cluster.log(of: 2) + cluster.log(of: 3)
            #expect(logs.contains("node 1 runs twice"))
            #expect(try await cluster.process(1).isRunning)
        }
    }

    @Test("a frozen follower does not use up a short wait for a free latch")
    func frozenFollower() async throws {
        try await TestCluster.withCluster { cluster in
            let frozen = try await cluster.leader() % 3 + 1
            await cluster.signal(frozen, SIGSTOP)
            // The nodes name their members by address, so they do not vouch for these names.
            let aliases = cluster.endpoints.map { $0.replacing("127.0.0.1", with: "localhost") }
            for endpoints in [cluster.endpoints, aliases] {
                try await withShortTime(1_000) { time in
                    let result = try await Tool(cluster, endpoints: endpoints)
                        .run(["run", "job-\(time)", "--wait", "\(time)ms", "--", "true"])
                    try inTime(result.code != 124, result.text)
                    #expect(result.code == 0, "\(result.text)")
                }
            }
        }
    }
}

extension TestCluster {
    /// Starts a copy of a node's data at other ports, with the same peers.
    func startClone(of id: Int, from data: URL) throws -> (process: NodeProcess, endpoint: String) {
        let ports = FreePorts.take(2)
        let text =
            configuration(of: id).replacing(
                "data: data\(id)", with: "data: \(data.lastPathComponent)")
            + "listen: {peer: \"127.0.0.1:\(ports[0])\", client: \"127.0.0.1:\(ports[1])\"}\n"
        try text.write(
            to: folder.appendingPathComponent("clone.yaml"), atomically: true, encoding: .utf8)
        return (try latchd(["--config", "clone.yaml"]), "127.0.0.1:\(ports[1])")
    }
}
