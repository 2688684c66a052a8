import AtomixAPI
import Chaos
import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import Testing

@Suite("SIGTERM, and no leader (P8, P9, AC5)", .working)
struct ShutdownTests {
    @Test(
        "P8: after SIGTERM under load the leader hands over, exits with 0, and sends its streams to another node"
    )
    func stopLeader() async throws {
        try await TestCluster.withCluster { cluster in
            try await SteadyLoad.run(on: cluster, seed: 3) { workload in
                try await workload.progress()
                let leader = try await cluster.leader()
                try await NodeConnection.with(endpoint: cluster.endpoint(of: leader)) {
                    connection in
                    let caller = LatchCaller(connection, name: "moved")
                    try await caller.create()
                    let stream = caller.nextRequestID()
                    let (seen, address) = try await caller.events(requestID: stream) { frames in
                        try await caller.latch("before")
                        try await frames.wait(for: 2)
                        await cluster.signal(leader, SIGTERM)
                        // The node ends with another code if its stop takes 4.5 s.
                        try await #expect(cluster.exitCode(of: leader) == 0)
                        let log = await cluster.log(of: leader)
                        let lastWords = log.components(separatedBy: "stopping").last
                        #expect(lastWords?.contains("role=follower") == true, "no hand-over")
                        try await workload.progress()
                        try await frames.waitForEnd()
                        let last = try #require(frames.frames.last)
                        #expect(last.header.status == .notLeader)
                        #expect(last.hasLatch)
                        return (frames.frames.dropLast(), last.header.leader)
                    }
                    let others = cluster.ids.filter { $0 != leader }.map(cluster.endpoint(of:))
                    #expect(others.contains(address))
                    try await goOn(caller, stream, at: address, after: Array(seen))
                }
                try await cluster.start(leader)
                try await cluster.catchUp(leader)
                try await #expect(workload.verdict() == [])
                try await cluster.agreement()
            }
        }
    }

    /// Checks that a stock client can re-open its stream at the given address with the same
    /// request id, without a lost frame (AC5).
    private func goOn(
        _ caller: LatchCaller, _ stream: UInt64, at address: String,
        after seen: [Atomix_Leader_EventResponse]
    ) async throws {
        try await NodeConnection.with(endpoint: address) { connection in
            let moved = caller.moved(to: connection)
            try await moved.events(requestID: stream) { frames in
                try await moved.latch("after")
                let all = try await frames.wait(for: seen.count + 1)
                #expect(Array(all.prefix(seen.count)) == seen)
                #expect(all.map(\.header.responseID) == Array(1...UInt64(all.count)))
                #expect(all.last?.latch.participants == ["before", "after"])
            }
        }
    }

    @Test(
        "P8, P9: a follower stops without disturbing anybody; a second SIGTERM changes nothing")
    func stopFollower() async throws {
        try await TestCluster.withCluster { cluster in
            try await SteadyLoad.run(on: cluster, seed: 4) { workload in
                try await workload.progress()
                let leader = try await cluster.leader()
                let term = try await cluster.status(of: leader).node.currentTerm
                let follower = try #require(cluster.ids.first { $0 != leader })
                // The node ignores SIGPIPE: a socket that closes does not end the process.
                await cluster.signal(follower, SIGPIPE)
                try await workload.progress(5)
                await cluster.signal(follower, SIGTERM)
                await cluster.signal(follower, SIGTERM)
                try await #expect(cluster.exitCode(of: follower) == 0)
                try await workload.progress()
                let node = try await cluster.status(of: leader).node
                #expect(node.currentTerm == term)
                try await cluster.start(follower)
                try await cluster.catchUp(follower)

                await cluster.signal(leader, SIGTERM)
                await cluster.signal(leader, SIGTERM)
                try await #expect(cluster.exitCode(of: leader) == 0)
                try await workload.progress()
                try await cluster.start(leader)
                try await cluster.catchUp(leader)
                try await #expect(workload.verdict() == [])
            }
        }
    }

    @Test(
        "without a majority calls fail with no-leader, and health checks fail; both recover"
    )
    func noLeader() async throws {
        let settings = "limits: {request_timeout: 6s}\n"
        try await TestCluster.withCluster(timing: .quick, extraConfiguration: settings) { cluster in
            let survivor = try await cluster.leader()
            try await NodeConnection.with(endpoint: cluster.endpoint(of: survivor)) {
                connection in
                let caller = LatchCaller(connection, name: "lonely")
                try await caller.create()
                try await caller.latch("before")
                let others = cluster.ids.filter { $0 != survivor }
                await cluster.kill(others)
                try await health(of: connection, becomes: .notServing)
                try await expectNoLeader(caller, connection)
                try await cluster.start(others[0])
                try await health(of: connection, becomes: .serving)
                try await #expect(caller.keepAlive().header.status == .ok)
                // The failed call did not use up its request id.
                let after = try await caller.latch("after", requestID: 2)
                #expect(after.latch.participants == ["before", "after"])
            }
        }
    }

    private func expectNoLeader(
        _ caller: LatchCaller, _ connection: NodeConnection
    ) async throws {
        let attempt = AtomixAttempt(connection, timeout: .seconds(hangGuard))
        let start = ContinuousClock.now
        async let latch = reason {
            _ = try await attempt.latch(caller.header(requestID: 2), "after")
        }
        async let create = reason {
            let header = caller.header(requestID: 0, session: 0, index: 0)
            _ = try await attempt.create(header, milliseconds: 5_000)
        }
        async let keepAlive = reason { try await attempt.keepAlive(caller.header()) }
        async let get = reason {
            _ = try await attempt.getLatch("lonely", namespace: caller.namespace)
        }
        let reasons = try await [latch, create, keepAlive, get]
        #expect(reasons == ["no-leader", "no-leader", "no-leader", "unavailable"])
        #expect(
            ContinuousClock.now - start >= .milliseconds(5_900),
            "the default request timeout is 5 s")
    }

    /// Returns the reason of a failed call.
    private func reason(_ call: () async throws -> Void) async throws -> String {
        do {
            try await call()
            return "it succeeded"
        } catch let failure as AtomixFailure {
            return failure.reason
        } catch let error as RPCError {
            return "\(error.code)".lowercased()
        }
    }

    private func health(
        of connection: NodeConnection,
        becomes status: Grpc_Health_V1_HealthCheckResponse.ServingStatus
    ) async throws {
        try await until("health \(status)") {
            let response = try await connection.health.check(.init())
            return response.status == status
        }
    }

    @Test(
        "L23: a stream through a surviving node continues without a gap when the leader is killed"
    )
    func streamSurvives() async throws {
        try await TestCluster.withCluster { cluster in
            let leader = try await cluster.leader()
            let follower = try #require(cluster.ids.first { $0 != leader })
            try await NodeConnection.with(endpoint: cluster.endpoint(of: follower)) {
                connection in
                let watcher = LatchCaller(connection, name: "watched")
                let writer = LatchCaller(connection, name: "watched")
                try await watcher.create()
                try await writer.create()
                try await watcher.events { frames in
                    try await frames.wait(for: 1)
                    for number in 1...20 {
                        if number == 8 { await cluster.kill(leader) }
                        let answer = try await writer.latch("p\(number)")
                        #expect(answer.header.status == .ok)
                    }
                    let all = try await frames.wait(for: 21)
                    #expect(all.map(\.header.responseID) == Array(1...21))
                    #expect(all.dropFirst().map(\.latch.participants.count) == Array(1...20))
                }
            }
        }
    }
}
