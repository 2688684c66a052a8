import ClusterHarness
import Foundation
import Testing

@Suite("Health is what a write finds", .waiting)
struct HealthStoryTests {
    @Test("status names a disk that hangs, its leader hands over, and a second one is exit 2")
    func hungDisks() async throws {
        try await TestCluster.withCluster(timing: .quick, hasShim: true) { cluster in
            try #require(cluster.shim != nil, "this test needs cc")
            let tool = Tool(cluster, timeout: nil)
            func status(until holds: (Int32, String) -> Bool) async throws {
                _ = try await eventually("the expected status") {
                    let (code, text) = try await tool.run(["status"])
                    guard holds(code, text) else { throw HarnessError(text) }
                    return true
                }
            }
            try await status { $0 == 0 && !$1.contains("Node ") }

            // Only the status writes.
            let first = try await cluster.leader()
            try await cluster.order(first) { $0.syncDelayMilliseconds = 600_000 }
            try await status { $0 == 0 && $1.contains("Node \(first): the disk has not") }
            let second = try await cluster.leader(except: [first])
            let log = await cluster.log(of: first)
            #expect(log.contains("the disk does not answer"), "\(log)")
            try await #expect(tool.run(["run", "job", "--", "true"]).code == 0)
            let doctor = try await tool.run(["doctor", "--samples", "5"])
            #expect(doctor.code == 2 && doctor.text.contains("BAD  Node \(first): the disk"))

            let third = try #require(cluster.ids.first { $0 != first && $0 != second })
            try await cluster.order(third) { $0.syncDelayMilliseconds = 600_000 }
            try await status { $0 == 2 && $1.contains("Node \(third): the disk has not") }
        }
    }

    @Test("members shows a killed node at once, and --wait tells an outage from a busy latch")
    func outage() async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let tool = Tool(cluster, timeout: nil)
            let leader = try await cluster.leader()
            let others = cluster.ids.filter { $0 != leader }
            await cluster.kill(others[0])
            let members = try await tool.run(["members"]).text
            #expect(members.contains("SILENT"), "\(members)")
            #expect(members.contains("Voters: 3. The cluster wants 3."), "\(members)")

            let holder = try tool.start(["hold", "job", "--ttl", "10m"])
            defer { holder.kill() }
            try await holder.wait(for: "HOLDING")
            let busy = try await tool.run(
                ["run", "--wait", "1s", "job", "--", "true"])
            #expect(busy.code == 124, "\(busy.text)")
            let waiter = try tool.start(["run", "--wait", "3s", "job", "--", "true"])
            try await waiter.wait(for: "waiting, behind")
            await cluster.kill(others[1])
            try await #expect(waiter.exit() == 122, "\(waiter.output)")

            await cluster.kill(leader)
            let down = try await tool.run(
                ["run", "--quiet", "--wait", "500ms", "job", "--", "true"])
            #expect(down.code == 122)
            #expect(down.text.contains(cluster.endpoint(of: leader)), "\(down.text)")
        }
    }
}
