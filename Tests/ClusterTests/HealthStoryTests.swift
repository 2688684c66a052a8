import Chaos
import ClusterHarness
import Foundation
import LocalMachine
import Testing

extension FailoverTests {
    @Suite("Health is what a write finds", .serialized)
    struct HealthStoryTests {
        @Test("status names a disk that hangs, its leader hands over, and a second one is exit 2")
        func hungDisks() async throws {
            try await TestCluster.withCluster { cluster in
                let shim = try #require(Shim.compile(in: cluster.folder), "this test needs cc")
                func orders(_ id: Int) -> URL {
                    cluster.folder.appendingPathComponent("orders\(id)")
                }
                for id in cluster.ids {
                    await cluster.kill(id)
                    try await cluster.start(id, environment: shim.environment(orders: orders(id)))
                }
                let tool = Tool(cluster, endpoints: cluster.endpoints)
                func status(until holds: (Int32, String) -> Bool) async throws {
                    _ = try await eventually("the expected status", within: 40) {
                        let (code, text) = try await tool.run(["status"])
                        guard holds(code, text) else { throw HarnessFailure(description: text) }
                        return true
                    }
                }
                try await status { $0 == 0 && !$1.contains("Node ") }
                var hang = Shim.Orders()
                hang.syncDelayMilliseconds = 600_000

                // Only the status writes.
                let first = try await cluster.leader()
                try shim.write(hang, to: orders(first))
                try await status { $0 == 0 && $1.contains("Node \(first): the disk has not") }
                let second = try await cluster.leader(within: 30, except: [first])
                let log = try await cluster.process(first).output
                #expect(log.contains("the disk does not answer"), "\(log)")
                try await #expect(tool.run(["run", "job"], then: ["--", "true"]).code == 0)
                let doctor = try await tool.run(["doctor", "--samples", "5"])
                #expect(doctor.code == 2 && doctor.text.contains("BAD  Node \(first): the disk"))

                let third = try #require(cluster.ids.first { $0 != first && $0 != second })
                try shim.write(hang, to: orders(third))
                try await status { $0 == 2 && $1.contains("Node \(third): the disk has not") }
            }
        }

        @Test("members shows a killed node at once, and --wait tells an outage from a busy latch")
        func outage() async throws {
            try await TestCluster.withCluster { cluster in
                let tool = Tool(cluster, endpoints: cluster.endpoints)
                let leader = try await cluster.leader()
                let others = cluster.ids.filter { $0 != leader }
                await cluster.kill(others[0])
                let members = try await tool.run(["members"]).text
                #expect(members.contains("SILENT"), "\(members)")
                #expect(members.contains("Voters: 3. The cluster wants 3."), "\(members)")

                let holder = try tool.start(["hold", "job"])
                defer { holder.kill() }
                try await tool.wait(for: "HOLDING", in: holder)
                let busy = try await tool.run(
                    ["run", "--wait", "1s", "job"], then: ["--", "true"])
                #expect(busy.code == 124, "\(busy.text)")
                let waiter = try tool.start(["run", "--wait", "3s", "job"], then: ["--", "true"])
                try await tool.wait(for: "waiting, position", in: waiter)
                await cluster.kill(others[1])
                try await #expect(waiter.exit() == 122, "\(waiter.output)")

                await cluster.kill(leader)
                let down = try await tool.run(
                    ["run", "--quiet", "--wait", "500ms", "job"], then: ["--", "true"])
                #expect(down.code == 122)
                #expect(down.text.contains(cluster.endpoint(of: leader)), "\(down.text)")
            }
        }
    }
}

private struct HarnessFailure: Error, CustomStringConvertible {
    let description: String
}
