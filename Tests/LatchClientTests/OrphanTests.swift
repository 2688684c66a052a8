import Foundation
import LocalMachine
import Synchronization
import Testing

@testable import LatchTesting

@Suite("LatchTesting cleans up after a crash", .timeLimit(.minutes(3)))
struct OrphanTests {
    @Test("a killed test process leaves no node, running or stopped")
    func orphans() async throws {
        let result = try await #require(
            processExitsWith: .signal(SIGKILL), observing: [\.standardOutputContent]
        ) {
            // A group is orphaned only if its new parent is in another session.
            setsid()
            var servers: [LatchTestServer] = []
            for _ in 0..<2 {
                servers.append(try await LatchTestServer(program: BuiltPrograms.latchd.path))
            }
            let pids = servers.compactMap { $0.node.pid.withLock { $0 } }
            FileHandle.standardOutput.write(Data("\(pids[0]) \(pids[1])".utf8))
            servers[0].stop()
            withExtendedLifetime(servers) { _ = raise(SIGKILL) }
        }
        let output = String(decoding: result.standardOutputContent, as: UTF8.self)
        let pids = output.split(separator: " ").compactMap { Int($0) }
        #expect(pids.count == 2)
        // A process that nobody has reaped has no program either.
        try await until("the end") { pids.allSatisfy { access("/proc/\($0)/exe", F_OK) != 0 } }
    }
}
