import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import Testing

/// The debug build of latchd can play the next release, which knows one level more.
@Suite("Two versions of latchd in one cluster", .working)
struct UpgradeTests {
    private static let nextRelease = ["--next-release"]

    @Test("upgrade, second thoughts, downgrade, upgrade; and no latch changes hands")
    func session() async throws {
        try await TestCluster.withCluster { cluster in
            let client = try await cluster.client()
            let old = try await client.nodeStatus().knownLevel
            let new = old + 1
            let hold = try await client.hold("job", participant: "alpha", ttl: .seconds(600))
            let token = try await client.latch("job").fencingToken
            let tool = Tool(cluster)
            func expectRefusal(_ reason: String) async throws {
                let answer = try await tool.run(["upgrade", "--finish"])
                #expect(answer.code == 1 && answer.text.contains(reason), "\(answer.text)")
            }

            try await SteadyLoad.run(on: cluster, writers: 2, seed: 9) { load in
                try await load.progress()
                // One node after the other gets the next release.
                for id in [3, 2] { try await cluster.restart(id, arguments: Self.nextRelease) }
                let half = try await tool.run(["upgrade"])
                #expect(half.text.contains("version \(new) is not known on node 1"), "\(half.text)")
                try await expectRefusal("node 1 knows only cluster version \(old), not \(new).")
                try await cluster.restart(1, arguments: Self.nextRelease)
                let whole = try await tool.run(["status"])
                #expect(
                    whole.text.contains("All nodes know cluster version \(new)"), "\(whole.text)")

                // Second thoughts: node 3 goes back, and works.
                try await cluster.restart(3)
                try await expectRefusal("node 3 knows only cluster version \(old), not \(new).")
                try await cluster.restart(3, arguments: Self.nextRelease)

                // Nobody knows the version of a node that is down.
                await cluster.kill(2)
                _ = try await cluster.leader(except: [2])
                try await expectRefusal("node 2 has no link to the leader")
                try await cluster.start(2, arguments: Self.nextRelease)
                try await cluster.catchUp(2)
                let end = try await tool.run(["upgrade", "--finish"])
                #expect(end.code == 0 && end.text.contains("is at version \(new)."), "\(end.text)")
                try await load.progress()
                try await #expect(load.verdict() == [])
            }
            try await client.withLatch("last") { _ in }

            // No way back: the old package refuses the data, and the new one goes on with them.
            try await cluster.agreement()
            await cluster.signal(3, SIGTERM)
            _ = try await cluster.exitCode(of: 3)
            try await cluster.start(3)
            try await #expect(cluster.exitCode(of: 3) == 65)
            let words = await cluster.log(of: 3)
            #expect(
                words.contains(
                    "written by a newer version (cluster version \(new), this latchd knows \(old))"),
                "\(words)")
            try await cluster.start(3, arguments: Self.nextRelease)
            try await cluster.catchUp(3)

            #expect(hold.grant != nil)
            let latch = try await client.latch("job")
            #expect(latch.holder == "alpha" && latch.fencingToken == token)
        }
    }
}
