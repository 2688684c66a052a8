import AtomixAPI
import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import Testing

@Suite("When a holder's client dies (AS5, AS6, L1, I16)", .waiting)
struct TakeoverTests {
    private static let timeout = Duration.milliseconds(1_500)

    /// Lets a holder die after its third keep-alive, and runs `disturb`. Returns the time from
    /// the last keep-alive to the event of the next holder.
    private func takeover(
        _ connection: NodeConnection, of name: String, disturb: () async throws -> Void
    ) async throws -> Duration {
        let holder = LatchCaller(connection, name: name)
        let heir = LatchCaller(connection, name: name)
        try await heir.create()
        var lastSent = ContinuousClock.now
        try await holder.create(timeout: 1_500)
        let grant = try await holder.latch("holder").latch
        try await heir.latch("heir")
        return try await heir.events(index: heir.index) { frames in
            try await frames.wait(for: 1)
            for _ in 1...3 {
                try await Task.sleep(until: lastSent + .milliseconds(400))
                let sent = ContinuousClock.now
                let isAlive = try await holder.keepAlive().header.status == .ok
                // A busy machine may delay a keep-alive for the whole timeout.
                #expect(isAlive || ContinuousClock.now - lastSent >= Self.timeout)
                if isAlive { lastSent = sent }
            }
            try await disturb()
            let event = try await frames.wait(for: 2)[1]
            let taken = ContinuousClock.now - lastSent
            #expect(event.latch.leader == "heir")
            #expect(event.latch.participants == ["heir"])
            #expect(event.latch.id == grant.id + 1)
            try await #expect(holder.keepAlive().header.status == .error)
            return taken
        }
    }

    @Test("the next participant holds after the timeout, and not before")
    func clientDies() async throws {
        try await onEveryNode("takeover") { connection, name in
            let taken = try await takeover(connection, of: name) {}
            #expect(taken >= Self.timeout)
        }
    }

    @Test("if the leader dies too, the next participant holds after the timeout, and not before")
    func clientAndLeaderDie() async throws {
        try await TestCluster.withCluster(extraConfiguration: "sessions: {grace: 1s}\n") {
            cluster in
            let leader = try await cluster.leader()
            try await NodeConnection.with(endpoint: cluster.endpoint(of: leader % 3 + 1)) { node in
                let taken = try await takeover(node, of: "takeover") { await cluster.kill(leader) }
                #expect(taken >= Self.timeout)
            }
        }
    }

}
