import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import LatchClient
import SwiftProtobuf
import Testing

@Suite("Backup, restore and recover, as operators do it (O10, O11, L15)", .waiting)
struct RestoreTests {
    /// Joins through node 1 with a new session that stays open. Returns the token.
    private func grant(_ cluster: TestCluster, _ latch: String) async throws -> UInt64 {
        try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
            let caller = LatchV1Caller(connection, latch)
            let joined = try await caller.joinOnce(
                try await caller.open(ttl: 600_000), "holder")
            #expect(joined.state == .holding)
            return joined.fencingToken
        }
    }

    /// Starts node 1 alone after its state was replaced.
    private func startAlone(_ cluster: TestCluster) async throws {
        try await cluster.start(1)
        #expect(try await cluster.leader(except: [2, 3]) == 1)
    }

    @Test("a backup under load is sound, and every restore gives larger tokens than all before")
    func restore() async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let file = cluster.folder.appendingPathComponent("cluster.latch").path
            let tool = Tool(cluster)
            var tokens = [try await grant(cluster, "before")]
            try await SteadyLoad.run(on: cluster, writers: 4, seed: 3) { workload in
                try await workload.progress()
                let backup = try await tool.run(["backup", file])
                #expect(backup.code == 0 && backup.text.contains("test at "), "\(backup.text)")
                try await workload.progress()
                try await #expect(workload.verdict() == [])
            }
            let rights = try FileManager.default.attributesOfItem(atPath: file)
            #expect(rights[.posixPermissions] as? Int == 0o600)
            let verified = try await cluster.latchd(["verify", file]).result()
            #expect(verified.code == 0 && verified.text.contains("sound"), "\(verified.text)")
            // The backup does not know this latch, but a client has its token.
            tokens.append(try await grant(cluster, "after"))

            let running = try await cluster.restore(file, on: 1)
            #expect(running.code == 69, "\(running.text)")
            #expect(running.text.contains("stop it first"), "\(running.text)")
            await cluster.kill(1)
            let second = try await cluster.restore(file, on: 1)
            #expect(second.code == 64, "\(second.text)")
            #expect(second.text.contains("nodes 2 and 3 run, so there would be two"))
            await cluster.kill([2, 3])
            // The same backup is restored twice.
            for _ in 1...2 {
                let restored = try await cluster.restore(file, on: 1)
                #expect(restored.code == 0, "\(restored.text)")
                #expect(restored.text.contains("participants were removed"), "\(restored.text)")
                #expect(restored.text.contains("set-aside-"), "\(restored.text)")
                try await startAlone(cluster)
                for latch in ["before", "after"] {
                    let token = try await grant(cluster, latch)
                    #expect(token > tokens.max() ?? .max)
                    tokens.append(token)
                }
                await cluster.kill(1)
            }
            let data = cluster.dataDirectory(of: 1).path
            let own = try await cluster.latchd(["verify", data]).result()
            #expect(own.code == 0 && own.text.contains("2 participants"), "\(own.text)")
            // A check changes nothing, not even after kill -9.
            try await startAlone(cluster)

            // etcd #6361, #15548: nodes that joined a restored cluster had other data.
            for id in [2, 3] {
                try await cluster.start(id, arguments: ["--join", "--set-aside"])
            }
            try await cluster.settle(voters: [1, 2, 3])
            try await cluster.agreement()

            // The backup knows nothing of this life, but its nodes learn of a restore, too.
            await cluster.kill(cluster.ids)
            #expect(
                try await cluster.restore(file, on: 1).code == 0
            )
            try await startAlone(cluster)
            try await cluster.start(2)
            #expect(try await cluster.exitCode(of: 2) == 67)
        }
    }

    @Test("a node that once joined recovers, and an old majority that returns stops")
    func oldMajority() async throws {
        try await TestCluster.withCluster(of: 3, founders: 1, timing: .quick) { cluster in
            for id in [2, 3] { try await cluster.start(id) }
            try await cluster.settle(voters: [1, 2, 3])
            try await cluster.agreement()
            await cluster.kill(cluster.ids)
            let settings = cluster.configurationFile(of: 2).path
            let recovered = try await cluster.latchd(["recover", "--yes", "--config", settings])
                .result()
            #expect(recovered.code == 0, "\(recovered.text)")
            try await cluster.start(2)
            try await cluster.catchUp(2)

            for id in [1, 3] { try await cluster.start(id) }
            for id in [1, 3] { #expect(try await cluster.exitCode(of: id) == 67) }
            for id in [1, 3] {
                try await cluster.writeFile(of: id, listsAll: true)
                try await cluster.start(id, arguments: ["--join", "--set-aside"])
            }
            try await cluster.settle(voters: [1, 2, 3])
            try await cluster.agreement()
        }
    }

    @Test("recover does not take members behind slow links for dead")
    func slowMembers() async throws {
        var settings = TestCluster.Settings(size: 3, timing: .patient)
        settings.hasNet = true
        try await TestCluster.with(settings) { cluster in
            try await cluster.begin()
            await cluster.kill(1)
            let slow = LinkPolicy(delayMilliseconds: 4_500)
            cluster.net.set(slow, on: [Direction(1, 2), Direction(1, 3)])
            let file = cluster.configurationFile(of: 1).path
            let refused = try await cluster.latchd(["recover", "--yes", "--config", file]).result()
            #expect(refused.code == 64, "\(refused.text)")
            #expect(refused.text.contains("nothing to recover"), "\(refused.text)")
        }
    }

    @Test("the last of three nodes goes on alone, and one that returns learns that it is out")
    func recover() async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let settings = cluster.configurationFile(of: 1).path
            let token = try await grant(cluster, "latch")
            try await cluster.agreement()
            await cluster.kill(1)
            let refused = try await cluster.latchd(["recover", "--yes", "--config", settings])
                .result()
            #expect(refused.code == 64, "\(refused.text)")
            #expect(refused.text.contains("nothing to recover"), "\(refused.text)")

            await cluster.kill([2, 3])
            let asked = try await cluster.latchd(["recover", "--config", settings]).result()
            #expect(asked.code == 64 && asked.text.contains("--yes"), "\(asked.text)")
            let recovered = try await cluster.latchd(["recover", "--yes", "--config", settings])
                .result()
            #expect(recovered.code == 0, "\(recovered.text)")
            try await startAlone(cluster)
            #expect(try await grant(cluster, "latch") > token)

            try await cluster.start(2)
            #expect(try await cluster.exitCode(of: 2) == 67)
            #expect(await cluster.log(of: 2).contains("--join --set-aside"))
            #expect(try await cluster.process(1).isRunning)
        }
    }
}
