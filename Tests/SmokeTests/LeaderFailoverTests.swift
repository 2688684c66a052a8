import AtomixAPI
import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import LatchAPI
import LocalMachine
import SeededRandom
import Testing

@Suite("Leaders and followers that die or freeze (T4, T5, T6, P4, L1)", .working)
struct LeaderFailoverTests {
    private func underLoad(
        timing: TestCluster.Timing = .patient,
        _ body: (TestCluster, SteadyLoad) async throws -> Void
    ) async throws {
        try await TestCluster.withCluster(timing: timing) { cluster in
            try await SteadyLoad.run(on: cluster, seed: 7) { workload in
                try await workload.progress()
                try await body(cluster, workload)
                try await #expect(workload.verdict() == [])
                try await cluster.agreement()
            }
        }
    }

    @Test(
        "after kill -9 of the leader under load another node leads before any timeout, and nothing is lost"
    )
    func killLeader() async throws {
        try await underLoad { cluster, workload in
            for _ in 0..<effort(short: 1, long: 2) {
                let leader = try await cluster.leader()
                await cluster.kill(leader)
                // The shortest election timeout is 30 s.
                try await #expect(cluster.leader(within: 25) != leader)
                try await workload.progress()
                try await cluster.start(leader)
                try await cluster.catchUp(leader)
            }
        }
    }

    @Test(
        "T4: a frozen leader is replaced; when it continues, it steps down and gives no old answer"
    )
    func freezeLeader() async throws {
        try await underLoad(timing: .quick) { cluster, workload in
            let old = try await cluster.leader()
            let term = try await cluster.status(of: old).node.currentTerm
            try await NodeConnection.withEach(of: cluster.endpoints) { connections in
                let other = try #require(cluster.ids.first { $0 != old })
                let caller = LatchCaller(connections[other - 1], name: "frozen")
                try await caller.create()
                try await caller.latch("first")
                // Open the connection to the old leader before it freezes.
                try await caller.moved(to: connections[old - 1]).get()

                await cluster.signal(old, SIGSTOP)
                let logged = await cluster.log(of: old).count
                let start = ContinuousClock.now
                let new = try await cluster.leader(except: [old])
                #expect(new != old)
                try await caller.latch("second")
                try await workload.progress(20)
                // These calls wait in the sockets of the old leader. When it continues, it
                // still believes that it leads.
                let reader = caller.moved(to: connections[old - 1])
                async let get = reader.get(requestID: 0)
                async let own = AtomixAttempt(connections[old - 1], timeout: .seconds(hangGuard))
                    .getLatch("frozen", namespace: caller.namespace)
                try await Task.sleep(until: start + .seconds(2))
                await cluster.signal(old, SIGCONT)
                let (seen, shown) = try await (get, own)
                #expect(seen.header.status == .ok)
                #expect(seen.latch.participants == ["first", "second"])
                #expect(shown.latch.state.participants == ["first", "second"])
                try await #expect(cluster.catchUp(old).currentTerm > term)
                #expect(await cluster.log(of: old).dropFirst(logged).contains("role=follower"))
                try await workload.progress()
                try await #expect(caller.keepAlive().header.status == .ok)
            }
        }
    }

    @Test("T5: a frozen follower disturbs nobody, and catches up when it continues")
    func freezeFollower() async throws {
        try await underLoad { cluster, workload in
            let leader = try await cluster.leader()
            let term = try await cluster.status(of: leader).node.currentTerm
            let follower = leader % 3 + 1
            try await cluster.hasten(follower)
            await cluster.signal(follower, SIGSTOP)
            let start = ContinuousClock.now
            try await workload.progress()
            try await Task.sleep(until: start + .seconds(1))
            let goal = try await cluster.status(of: leader).node.commitIndex
            await cluster.signal(follower, SIGCONT)
            try await cluster.catchUp(follower, to: goal)
            try await workload.progress()
            let node = try await cluster.status(of: leader).node
            #expect(node.role == .leader)
            #expect(node.currentTerm == term)
        }
    }

    @Test("P4: a follower that dies again and again, early or late, disturbs nobody")
    func crashLoop() async throws {
        try await underLoad { cluster, workload in
            let leader = try await cluster.leader()
            let term = try await cluster.status(of: leader).node.currentTerm
            let follower = leader % 3 + 1
            try await cluster.hasten(follower)
            for life in effort(short: [0, 1, 3], long: [0, 1, 2, 3, 4, 5]) {
                if life == 3 {
                    // SIGHUP only reads the file again (P9). A process must get far enough
                    // to handle it first.
                    try await cluster.catchUp(follower)
                    await cluster.signal(follower, SIGHUP)
                    try await cluster.catchUp(follower)
                }
                await cluster.kill(follower)
                try await workload.progress(10)
                try await cluster.start(follower)
                try await workload.progress(1 + 5 * life)
            }
            try await cluster.catchUp(follower)
            let node = try await cluster.status(of: leader).node
            #expect(node.role == .leader)
            #expect(node.currentTerm == term)
        }
    }

    @Test("T6: sessions survive a pause of all nodes that is longer than their timeout")
    func freezeAll() async throws {
        try await underLoad(timing: .quick) { cluster, workload in
            try await NodeConnection.withEach(of: cluster.endpoints) { connections in
                let callers = connections.map { LatchCaller($0, name: "paused") }
                let began = ContinuousClock.now
                for caller in callers { try await caller.create(timeout: 2_000) }
                for id in cluster.ids { await cluster.signal(id, SIGSTOP) }
                let start = ContinuousClock.now
                try await Task.sleep(until: start + .seconds(3))
                for id in cluster.ids { await cluster.signal(id, SIGCONT) }
                for caller in callers {
                    let status = try await caller.keepAlive().header.status
                    // Only the time in which the nodes ran counts, and one election timeout.
                    #expect(
                        status == .ok
                            || ContinuousClock.now - began >= .milliseconds(3_000 + 2_000 - 300))
                }
            }
            _ = try await cluster.leader()
            try await workload.progress()
        }
    }
}
