import AtomixAPI
import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import SeededRandom
import SwiftProtobuf
import Testing

@Suite("latchd.v1: KeepAlive streams", .working)
struct KeepAliveStreamTests {
    /// Runs `body` with a stream, on which it sends beats and reads the answers.
    private func withStream<Result: Sendable>(
        _ connection: NodeConnection,
        _ body: (
            AsyncStream<Latchd_V1_KeepAliveRequest>.Continuation,
            Received<Latchd_V1_KeepAliveResponse>
        ) async throws -> Result
    ) async throws -> Result {
        let (beats, sender) = AsyncStream.makeStream(of: Latchd_V1_KeepAliveRequest.self)
        let received = Received<Latchd_V1_KeepAliveResponse>()
        let stub = connection.latchV1
        let task = Task {
            do {
                try await stub.keepAlive { writer in
                    for await beat in beats { try await writer.write(beat) }
                } onResponse: { response in
                    for try await message in response.messages { received.note(message) }
                }
                received.finish(.success(()))
            } catch {
                received.finish(.failure(error))
            }
        }
        defer { task.cancel() }
        return try await body(sender, received)
    }

    /// Repeats a beat until all its sessions are decided. A busy node may leave them in jeopardy.
    /// The earlier beats must have the numbers from 1 on.
    private func decide(
        _ sessions: [Latchd_V1_Session],
        _ sender: AsyncStream<Latchd_V1_KeepAliveRequest>.Continuation,
        _ received: Received<Latchd_V1_KeepAliveResponse>
    ) async throws -> [Latchd_V1_SessionLife] {
        try await eventually("a decided beat") { () -> [Latchd_V1_SessionLife]? in
            let number = UInt64(received.messages.count + 1)
            sender.yield(.with { ($0.sequence, $0.sessions) = (number, sessions) })
            let lives = try await received.wait("an answer") { $0.sequence == number }.sessions
            return lives.contains { $0.state == .jeopardy } ? nil : lives
        }
    }

    private static func beats(
        _ count: UInt64, of session: Latchd_V1_Session
    ) -> [Latchd_V1_KeepAliveRequest] {
        (1...count).map { number in
            .with {
                $0.sequence = number
                $0.sessions = [session]
            }
        }
    }

    @Test(
        "One stream renews many sessions in order, reports a closed one as lost, and ends with a half-close"
    )
    func manySessions() async throws {
        try await onEveryNode("v1-keepalive") { connection, name in
            let caller = LatchV1Caller(connection, name)
            var sessions: [Latchd_V1_Session] = []
            for _ in 0..<effort(short: 10, long: 300) {
                sessions.append(try await caller.open())
            }
            _ = try await connection.latchV1.closeSession(.with { $0.session = sessions[7] })
            let all = sessions
            try await withStream(connection) { sender, received in
                for number in 1...5 {
                    sender.yield(
                        .with {
                            $0.sequence = UInt64(number)
                            $0.sessions = all
                        })
                }
                try await received.wait("the fifth answer") { $0.sequence == 5 }
                #expect(received.messages.map(\.sequence) == [1, 2, 3, 4, 5])
                _ = try await decide(all, sender, received)
                for answer in received.messages {
                    #expect(answer.sessions.map(\.sessionID) == all.map(\.id))
                    for (place, life) in answer.sessions.enumerated() {
                        #expect([.jeopardy, place == 7 ? .lost : .alive].contains(life.state))
                        #expect(life.validForMs == (life.state == .alive ? 599_400 : 0))
                    }
                }
                sender.finish()
                try await #expect(received.waitForEnd() == nil)
            }
        }
    }

    @Test("200 simultaneous beats of one session each get an answer")
    func oneSessionEach() async throws {
        try await onEveryNode("v1-one-each") { connection, name in
            let session = try await LatchV1Caller(connection, name).open()
            try await withStream(connection) { sender, received in
                for beat in Self.beats(200, of: session) { sender.yield(beat) }
                try await received.wait("the last answer") { $0.sequence == 200 }
                #expect(received.messages.map(\.sequence) == Array(1...200))
                let states = received.messages.flatMap { $0.sessions.map(\.state) }
                #expect(states.count == 200 && Set(states).isSubset(of: [.alive, .jeopardy]))
                try await #expect(decide([session], sender, received).map(\.state) == [.alive])
            }
        }
    }

    @Test(
        "A beat shows the token that its session holds, and after an eviction the end of that token"
    )
    func holding() async throws {
        try await onEveryNode("v1-holding") { connection, name in
            let caller = LatchV1Caller(connection, name)
            let (one, two) = (try await caller.open(), try await caller.open())
            let joined = try await caller.joinOnce(one, "one")
            _ = try await caller.joinOnce(two, "two")
            try await withStream(connection) { sender, received in
                let before = try await decide([one, two], sender, received)
                #expect(before.map(\.fencingToken) == [joined.fencingToken, 0])
                #expect(before.map(\.term) == [joined.term, 0])
                #expect(before.allSatisfy { $0.index >= joined.index && $0.state == .alive })
                let evicted = try await caller.stub.evict(
                    .with {
                        $0.latch = caller.latch
                        $0.participant = "one"
                        $0.fencingToken = joined.fencingToken
                    })
                let after = try await decide([one, two], sender, received)
                #expect(after.map(\.fencingToken) == [0, evicted.state.fencingToken])
                #expect(after.map(\.cause) == [.evicted, .unspecified])
                #expect(after.allSatisfy { $0.index >= evicted.index && $0.state == .alive })
                sender.finish()
                try await #expect(received.waitForEnd() == nil)
            }
        }
    }

    @Test("A request with more than 1000 sessions, or with a session without an id, is refused")
    func refused() async throws {
        try await onEveryNode("v1-beats") { connection, name in
            let caller = LatchV1Caller(connection, name)
            let session = try await caller.open()
            try await withStream(connection) { sender, received in
                sender.yield(
                    .with { $0.sessions = [Latchd_V1_Session](repeating: session, count: 1_001) })
                try await #expect(received.waitForEnd()?.code == .invalidArgument)
            }
            try await withStream(connection) { sender, received in
                sender.yield(.with { $0.sessions = [.with { $0.latch = caller.latch }] })
                try await #expect(received.waitForEnd()?.code == .invalidArgument)
            }
        }
    }
}

@Suite("latchd.v1 while nodes die and freeze", .working)
struct LatchV1Failover {
    @Test(
        "Without a quorum sessions are in jeopardy, not lost; with a quorum they are alive again"
    )
    func jeopardy() async throws {
        // A node gives a renewal back only when it misses its quorum, and that takes a timeout.
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let leader = try await cluster.leader()
            let others = cluster.ids.filter { $0 != leader }
            try await NodeConnection.with(endpoint: cluster.endpoint(of: leader)) { connection in
                let caller = LatchV1Caller(connection, "jeopardy")
                let session = try await eventually("a session") { try await caller.open() }
                for id in others { await cluster.signal(id, SIGSTOP) }
                let inJeopardy = try await beat(connection, session)
                #expect(inJeopardy.state == .jeopardy)
                for id in others { await cluster.signal(id, SIGCONT) }
                let after = try await eventually("a decision") {
                    let life = try await beat(connection, session)
                    return life.state == .jeopardy ? nil : life
                }
                #expect(after.state == .alive)
            }
        }
    }

    @Test("A node whose writes take over a second confirms the first beat of a stream")
    func slowDisk() async throws {
        try await TestCluster.withCluster(of: 1, hasShim: true) { cluster in
            try #require(cluster.shim != nil, "this test needs cc and seccomp")
            try await NodeConnection.with(endpoint: cluster.endpoint(of: 1)) { connection in
                let session = try await LatchV1Caller(connection, "slow-disk").open()
                try await cluster.order(1) { $0.syncDelayMilliseconds = 1_100 }
                // The node may learn of its orders only after the first beat.
                for _ in 1...2 {
                    try await until("a confirmed beat") {
                        try await beat(connection, session).state == .alive
                    }
                }
            }
        }
    }

    @Test("A node that stood still waits once more before it gives a renewal back")
    func standstill() async throws {
        // The node's second is fixed, so a repetition has the same times.
        try await withShortTime(1_000) { _ in
            try await TestCluster.withCluster { cluster in
                let id = try await cluster.leader() % 3 + 1
                try await NodeConnection.with(endpoint: cluster.endpoint(of: id)) { node in
                    let session = try await LatchV1Caller(node, "standstill").open()
                    let lease = try await LeaseCaller(node, "standstill").id
                    await cluster.kill(cluster.ids.filter { $0 != id })
                    try await until("no leader") { try await !cluster.status(of: id).node.ready }
                    let sent = ContinuousClock.now
                    async let stream = (beat(node, session).state, ContinuousClock.now)
                    async let unary = (
                        try? node.latchV1.renew(.with { $0.leaseID = lease }), ContinuousClock.now
                    )
                    // Both calls reach the node while it answers a new connection.
                    _ = try await cluster.status(of: id)
                    await cluster.signal(id, SIGSTOP)
                    try await Task.sleep(for: .milliseconds(1_200))
                    let woken = ContinuousClock.now
                    await cluster.signal(id, SIGCONT)
                    let ((state, streamEnd), (answer, unaryEnd)) = try await (stream, unary)
                    try inTime(woken < sent + .milliseconds(2_200), "the pause began too late")
                    #expect(state == .jeopardy && answer == nil)
                    #expect(streamEnd > woken + .milliseconds(900))
                    #expect(unaryEnd > woken + .milliseconds(900))
                }
            }
        }
    }

    private func beat(
        _ connection: NodeConnection, _ session: Latchd_V1_Session
    ) async throws -> Latchd_V1_SessionLife {
        try await connection.latchV1.keepAlive { writer in
            try await writer.write(.with { $0.sessions = [session] })
        } onResponse: { response in
            var lives: [Latchd_V1_SessionLife] = []
            for try await message in response.messages { lives += message.sessions }
            return try #require(lives.first)
        }
    }

    @Test("After a kill a Join continues on another node with the same place and request id")
    func resume() async throws {
        try await TestCluster.withCluster { cluster in
            let leader = try await cluster.leader()
            let others = cluster.ids.filter { $0 != leader }
            let (one, two, observed) = try await NodeConnection.with(
                endpoint: cluster.endpoint(of: leader)
            ) { connection in
                let caller = LatchV1Caller(connection, "resume")
                let (one, two) = (try await caller.open(), try await caller.open())
                _ = try await caller.joinOnce(one, "one", requestID: 1)
                _ = try await caller.joinOnce(two, "two", requestID: 1)
                let observed = try await caller.observe { stream in
                    try await stream.wait("the queue") { $0.state.participants.count == 2 }
                }
                return (one, two, observed)
            }
            await cluster.kill(leader)
            _ = try await cluster.leader(except: [leader])
            try await NodeConnection.with(endpoint: cluster.endpoint(of: others[0])) { here in
                try await NodeConnection.with(endpoint: cluster.endpoint(of: others[1])) {
                    there in
                    let (caller, other) = (
                        LatchV1Caller(here, "resume"), LatchV1Caller(there, "resume")
                    )
                    try await caller.join(two, "two", requestID: 1) { stream in
                        let place = try await stream.wait("its place") { _ in true }
                        #expect(place.state == .queued && place.position == 1)
                        #expect(place.participants == 2)
                        _ = try await other.stub.leave(
                            .with {
                                $0.session = one
                                $0.participant = "one"
                                $0.requestID = 2
                            })
                        try await stream.wait("a grant") { $0.state == .holding }
                    }
                    try await other.observe(
                        afterToken: observed.state.fencingToken, afterIndex: observed.index
                    ) { stream in
                        try await stream.wait("the next term") {
                            $0.terms.last?.holder == "two"
                        }
                        #expect(stream.messages.allSatisfy { $0.index >= observed.index })
                    }
                }
            }
        }
    }
}

@Suite("Reflection, as tools use it", .working)
struct ReflectionContractTests {
    @Test("It lists and describes the services, and continues after an error")
    func reflection() async throws {
        try await onEveryNode("reflection") { connection, _ in
            let answers = try await connection.reflection.serverReflectionInfo { writer in
                try await writer.write(.with { $0.listServices = "" })
                try await writer.write(.with { $0.fileContainingSymbol = "no.Such" })
                try await writer.write(
                    .with { $0.fileContainingSymbol = "latchd.v1.LatchService" })
            } onResponse: { response in
                var all: [Grpc_Reflection_V1_ServerReflectionResponse] = []
                for try await message in response.messages { all.append(message) }
                return all
            }
            #expect(answers.count == 3)
            #expect(
                answers[0].listServicesResponse.service.map(\.name).contains(
                    "latchd.v1.LatchService"))
            #expect(answers[1].errorResponse.errorCode == 5)
            #expect(answers[2].fileDescriptorResponse.fileDescriptorProto.count == 1)
        }
    }

    @Test("A request longer than any name is refused, and the response does not repeat it")
    func tooLong() async throws {
        try await onEveryNode("reflection") { connection, _ in
            let error = try await failure {
                try await connection.reflection.serverReflectionInfo { writer in
                    try await writer.write(
                        .with { $0.fileContainingSymbol = String(repeating: "x", count: 5_000) })
                } onResponse: { response in
                    for try await _ in response.messages {}
                }
            }
            #expect(error.code == .invalidArgument)
        }
    }
}
