import ClusterHarness
import ClusterSharing
import Foundation
import LocalMachine
import Testing

@testable import CommandGuard
@testable import LatchClient

/// No lease expires during these tests.
@Suite("A killed latchctl run is replaced without its TTL", .waiting)
struct RunCrashTests {
    private let long: [String] = ["--ttl", "1h", "--kill-grace", "500ms"]
    private let sleeping: [String] = ["--", "sleep", "600"]

    private func withRig(_ body: (RunRig, LatchCluster) async throws -> Void) async throws {
        try await SharedCluster.withClient { cluster, client in
            try await RunRig.with(cluster) { try await body($0, client) }
        }
    }

    private func waitForCrash(of name: String, _ client: LatchCluster) async throws {
        try await until("the crash of the holder of \(name)") {
            try await client.history(name).terms.last?.isCrashed == true
        }
    }

    @Test("the next command starts after the last process")
    func holder() async throws {
        try await withRig { rig, client in
            let name: String = "crash-holder"
            let holder = try rig.start([name, "--also", "\(name)b"] + long + rig.beating)
            defer { holder.kill() }
            try await rig.waitForBeats()
            let lock: String = rig.folder.appendingPathComponent("lock").path
            let command: [String] = ["--", "flock", "-n", lock, "printenv", "LATCHD_FENCING_TOKEN"]
            let heir = try rig.start([name] + long + command)
            defer { heir.kill() }
            try await heir.wait(for: "waiting, behind")
            holder.send(SIGKILL)
            try await #expect(heir.exit() == 0, "\(heir.output)")
            let terms: [LatchTerm] = try await client.history(name).terms
            try #require(terms.map(\.isCrashed) == [true, false])
            #expect(terms[0].ended?.cause == .expired && !terms[0].isAbandoned)
            #expect(terms[1].gap == .zero)
            #expect(heir.output.contains("\n\(terms[1].fencingToken)\n"), "\(heir.output)")
            try await waitForCrash(of: "\(name)b", client)
        }
    }

    @Test("a killed waiter leaves the queue, and a waiter whose guard was killed still runs")
    func waiters() async throws {
        try await withRig { rig, client in
            let hold = try await client.hold("crash-queue", ttl: .seconds(3_600))
            let words: [String] = ["crash-queue"] + long + ["--", "true"]
            let (dead, living) = (try rig.start(words), try rig.start(words))
            defer { for waiter in [dead, living] { waiter.kill() } }
            for waiter in [dead, living] { try await waiter.wait(for: "waiting, behind") }
            let guardID: Int32 = try rig.guardProcess(of: living)
            kill(guardID, SIGKILL)
            try await until("the guard's end") { (try? rig.guardProcess(of: living)) != guardID }
            dead.send(SIGKILL)
            try await until("one waiter") {
                try await client.latch("crash-queue").waiting.count == 1
            }
            try await hold.leave()
            try await #expect(living.exit() == 0, "\(living.output)")
        }
    }

    @Test("a latchctl that dies between the command's end and its release has crashed")
    func afterCommand() async throws {
        try await withRig { rig, client in
            let run = try rig.start(["crash-late"] + long + sleeping)
            defer { run.kill() }
            try await run.wait(for: "the command runs")
            let guardID: Int32 = try rig.guardProcess(of: run)
            let entries: [Descendants.Entry] = try Descendants(of: guardID).entries
            let command: Int32 = try #require(entries.first).pid
            run.send(SIGSTOP)
            try await until("the stop") {
                try String(contentsOfFile: "/proc/\(run.pid)/stat", encoding: .utf8).contains(
                    ") T ")
            }
            kill(command, SIGKILL)
            try await until("the command's end") { kill(command, 0) != 0 }
            let latch: LatchInfo = try await client.latch("crash-late")
            #expect(latch.holder != nil)
            run.send(SIGKILL)
            try await waitForCrash(of: "crash-late", client)
        }
    }

    @Test("with --retry, only the last term has crashed")
    func retried() async throws {
        try await withRig { rig, client in
            let run = try rig.start(["crash-retry", "--retry"] + long + sleeping)
            defer { run.kill() }
            try await run.wait(for: "the command runs")
            kill(try rig.guardProcess(of: run), SIGKILL)
            try await until("the second command") {
                run.output.components(separatedBy: "the command runs").count == 3
            }
            run.send(SIGKILL)
            try await waitForCrash(of: "crash-retry", client)
            let terms: [LatchTerm] = try await client.history("crash-retry").terms
            #expect(terms.map(\.isCrashed) == [false, true])
        }
    }

    @Test("the report has the certificate of a relative --tls, and passes a frozen node")
    func certificate() async throws {
        try await TestCluster.withCertificates { cluster in
            try await cluster.begin(with: [])
            let run = try Tool(cluster).start(["run", "job", "--tls", "admin"] + long + sleeping)
            defer { run.kill() }
            try await run.wait(for: "the command runs")
            let leader: Int = try await cluster.leader()
            let client: LatchCluster = try await cluster.client(of: [leader], as: "admin")
            await cluster.signal(leader % 3 + 1, SIGSTOP)
            run.send(SIGKILL)
            try await waitForCrash(of: "job", client)
            await cluster.signal(leader % 3 + 1, SIGCONT)
        }
    }

    @Test("a killed hold keeps its latch under a guard too, because others rely on its deadline")
    func guardedHold() async throws {
        try await withRig { rig, client in
            let hold: [String] = [BuiltPrograms.latchctl.path, "hold", "crash-hold", "--ttl", "1h"]
            let guarded = try Tool(rig.cluster).start(["guard", "--"] + hold)
            defer { guarded.kill() }
            try await guarded.wait(for: "HOLDING")
            let entries: [Descendants.Entry] = try Descendants(of: guarded.pid).entries
            let holders: [Descendants.Entry] = try entries.filter {
                let line: [UInt8] = try Descendants.contents(of: "/proc/\($0.pid)/cmdline") ?? []
                return line.starts(with: "\(hold[0])\0hold".utf8)
            }
            let pid: Int32 = try #require(holders.first).pid
            kill(pid, SIGKILL)
            _ = try await guarded.exit()
            let latch: LatchInfo = try await client.latch("crash-hold")
            #expect(latch.holder != nil)
        }
    }
}
