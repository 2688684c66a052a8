import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import Testing

@Suite("Health is what a write finds", .waiting)
struct HealthStoryTests {
    @Test("status names a disk that hangs, its leader hands over, and a second one is exit 2")
    func hungDisks() async throws {
        try await TestCluster.withCluster(timing: .quick, hasShim: true) { cluster in
            try #require(cluster.shim != nil, "this test needs cc and seccomp")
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
            try await #expect(
                Tool(cluster).run(["run", "job", "--ttl", "10m", "--", "true"]).code == 0)
            let doctor = try await tool.run(["doctor", "--samples", "5"])
            #expect(doctor.code == 2 && doctor.text.contains("BAD  Node \(first): the disk"))

            let third = try #require(cluster.ids.first { $0 != first && $0 != second })
            try await cluster.order(third) { $0.syncDelayMilliseconds = 600_000 }
            try await status { $0 == 2 && $1.contains("Node \(third): the disk has not") }
        }
    }

    @Test("members shows a killed node at once, and --wait tells an outage from a busy latch")
    func outage() async throws {
        try await withShortTime(3_000) { try await outage(wait: $0) }
    }

    private func outage(wait: UInt64) async throws {
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let tool = Tool(cluster, timeout: nil)
            let leader = try await cluster.leader()
            let others = cluster.ids.filter { $0 != leader }
            await cluster.kill(others[0])
            // The two other nodes may hold an election at any time.
            let patient = Tool(cluster)
            let members = try await patient.run(["members"]).text
            #expect(members.contains("SILENT"), "\(members)")
            #expect(members.contains("Voters: 3. The cluster wants 3."), "\(members)")

            let holder = try patient.start(["hold", "job", "--ttl", "10m"])
            defer { holder.kill() }
            try await holder.wait(for: "HOLDING")
            let busy = try await patient.run(
                ["run", "--wait", "\(wait / 3)ms", "--ttl", "10m", "job", "--", "true"])
            try inTime(busy.code == 124 || busy.text.contains("waiting, behind"), busy.text)
            #expect(busy.code == 124, "\(busy.text)")
            let began = ContinuousClock.now
            let waiter = try tool.start(
                ["run", "--wait", "\(wait)ms", "--ttl", "10m", "job", "--", "true"])
            try await waiter.waitInTime(for: "waiting, behind")
            await cluster.kill(others[1])
            try inTime(.now < began + .milliseconds(wait), "the outage came after the wait")
            try await #expect(waiter.exit() == 122, "\(waiter.output)")

            await cluster.kill(leader)
            let down = try await tool.run(
                ["run", "--quiet", "--wait", "500ms", "job", "--", "true"])
            #expect(down.code == 122)
            #expect(down.text.contains(cluster.endpoint(of: leader)), "\(down.text)")
        }
    }
}
