import ClusterHarness
import ClusterSharing
import GRPCEdge
import LatchAPI
import LocalMachine
import NIOCore
import SwiftProtobuf
import Synchronization
import Testing

@testable import LatchClient

/// One method of a ``ScriptedNode``, with its own answers.
private final class Script: Sendable {
    private let name: String
    private let kind: Method.Kind
    private let answer: @Sendable (Call, Int) -> Void
    private let seen = Mutex<[(call: Call, bytes: [UInt8])]>([])

    /// - Parameter answer: Gets each call with its number. They count from 1.
    init(_ name: String, _ kind: Method.Kind, _ answer: @escaping @Sendable (Call, Int) -> Void) {
        self.name = name
        self.kind = kind
        self.answer = answer
    }

    var method: Method {
        Method("/latchd.v1." + name, kind: kind) { call, buffer in
            let bytes: [UInt8] = Array(buffer)
            let number: Int = self.seen.withLock { seen in
                seen.append((call, bytes))
                return seen.count
            }
            self.answer(call, number)
        }
    }

    var count: Int { seen.withLock { $0.count } }

    func requests<Request: SwiftProtobuf.Message>(_: Request.Type) throws -> [Request] {
        let all: [[UInt8]] = seen.withLock { $0.map(\.bytes) }
        return try all.map { try Request(serializedBytes: $0) }
    }

    /// Waits for the call with this number.
    func call(_ number: Int) async throws -> Call {
        try await until("call \(number) of \(name)") { count >= number }
        return seen.withLock { $0[number - 1].call }
    }
}

private func reject(_ call: Call) { ScriptedNode.refuse(call, .invalidArgument, "invalid") }

@Suite("Rare and wrong answers of a node", .working)
struct OddAnswerTests {
    private let getLatch = Script("Cluster/GetLatch", .unary) { call, _ in
        var response = Latchd_V1_GetLatchResponse()
        response.latch.state.holder = "first"
        response.latch.state.participants = ["first", "next"]
        reply(response, on: call)
    }

    private func with(
        _ scripts: [Script], hasLeases: Bool = false, settings: LatchSettings = .patient(),
        _ body: (ScriptedNode, LatchCluster) async throws -> Void
    ) async throws {
        let leases = ScriptedLeases { _ in .queued(position: 1, index: 5) }
        let node = ScriptedNode(leases: hasLeases ? leases : nil, overrides: scripts.map(\.method))
        try await ScriptedNode.run([node], settings: settings) { try await body(node, $0) }
    }

    private func failure(_ body: () async throws -> Void) async -> LatchError? {
        await #expect(throws: LatchError.self) { try await body() }
    }

    // MARK: Operators

    @Test("only a backup that was taken whole is confirmed, and a refusal of that is no error")
    func backup() async throws {
        let backup = Script("Cluster/Backup", .serverStreaming) { call, number in
            guard number > 1 else { return call.finish() }
            var response = Latchd_V1_BackupResponse()
            response.summary.index = 9
            response.summary.stateTimeMs = 44
            reply(response, on: call)
        }
        let confirm = Script("Cluster/ConfirmBackup", .unary) { call, _ in reject(call) }
        try await with([backup, confirm]) { _, client in
            let empty = await failure { _ = try await client.backup { _ in } }
            #expect(empty?.message == "the node sent an empty backup")
            await #expect(throws: Missed.self) {
                try await client.backup { _ in throw Missed(what: "room") }
            }
            let summary = try await client.backup { _ in }
            #expect(summary.index == 9)
        }
        let confirmed = try confirm.requests(Latchd_V1_ConfirmBackupRequest.self)
        #expect(confirmed.map(\.stateTimeMs) == [44])
    }

    @Test("a change of the rules begins again if somebody else was faster")
    func rulesMoved() async throws {
        let read = Script("Cluster/GetAccess", .unary) { call, number in
            reply(Latchd_V1_GetAccessResponse.with { $0.revision = UInt64(number) }, on: call)
        }
        let change = Script("Cluster/ChangeAccess", .unary) { call, number in
            if number == 1 { return ScriptedNode.refuse(call, .failedPrecondition, "rules-moved") }
            reply(Latchd_V1_ChangeAccessResponse(), on: call)
        }
        try await with([read, change]) { _, client in _ = try await client.changeAccess { $0 } }
        let sent = try change.requests(Latchd_V1_ChangeAccessRequest.self)
        #expect(sent.map(\.revision) == [1, 2])
    }

    @Test("the calls of a guard outlast an empty stream and one node's refusal")
    func crash() async throws {
        let watch = Script("LatchService/WatchLease", .serverStreaming) { call, number in
            guard number > 1 else { return call.finish() }
            reply(Latchd_V1_LeaseState.with { $0.state = .alive }, on: call)
        }
        let revoke = Script("LatchService/RevokeLease", .unary) { call, number in
            guard number > 1 else { return reject(call) }
            reply(Latchd_V1_RevokeLeaseResponse(), on: call)
        }
        try await with([watch, revoke]) { _, client in
            let lives = try await client.seesLease(ofTicket: "1.a")
            try await client.reportCrash(ticket: "1.a")
            #expect(lives && watch.count == 2 && revoke.count >= 2)
        }
    }

    @Test("a node that is behind is asked for its version again, and gets no renewals")
    func behind() async throws {
        let status = Script("Cluster/Status", .unary) { call, number in
            var response = Latchd_V1_StatusResponse()
            response.cluster = "test"
            response.node.level = UInt32(number)
            response.members = [.with { $0.id = 1 }, .with { $0.id = 2 }]
            reply(response, on: call)
        }
        try await with([status]) { _, client in
            let level: UInt32 = try await client.nodeStatus().level
            try await client.require(level: level + 2, for: "it")
            let error = await failure {
                _ = try await client.calls.status(of: client.endpoints[0], isSpare: true)
            }
            #expect(error?.message == "the node is not ready")
        }
    }

    @Test("a node that has gone since the last question loses its old status")
    func gone() async throws {
        try await with([]) { node, client in
            let before = try await client.status()
            await node.stop()
            let after = await client.askAgain(before)
            #expect(before.nodes[0].status != nil)
            #expect(after.nodes[0].status == nil && after.nodes[0].failure != nil)
        }
    }

    // MARK: Leases

    @Test("a caller asks again after the failure of another one, and after an empty answer")
    func sharedFailure() async throws {
        let grant = Script("LatchService/GrantLease", .unary) { call, number in
            if number == 2 { reply(Latchd_V1_GrantLeaseResponse(), on: call) }
            if number == 3 { reject(call) }
        }
        try await with([grant]) { _, client in
            let first = Task { _ = try await client.hold("a", ttl: long) }
            let call = try await grant.call(1)
            let second = Task(executorPreference: LibraryThread.releases) {
                _ = try await client.hold("b", ttl: long)
            }
            // On one thread, this task runs when the second caller waits.
            await Task(executorPreference: LibraryThread.releases) {}.value
            call.loop.execute { ScriptedNode.refuse(call, .notFound, nil) }
            let shared = await failure { try await first.value }
            let own = await failure { try await second.value }
            #expect(shared?.code == .notFound && own?.code == .invalidArgument)
        }
    }

    @Test("an answer from before a restore is void, and a call of a session then ends")
    func restored() async throws {
        let grant = Script("LatchService/GrantLease", .unary) { _, _ in }
        try await with([grant]) { _, client in
            let calls = client.calls
            var plan = calls.plan
            plan.isOfSession = true
            let writing = Task { [plan] in
                try await calls.perform(plan) { attempt -> Latchd_V1_GrantLeaseResponse in
                    let request = Latchd_V1_GrantLeaseRequest()
                    let method = LatchMethod.GrantLease.descriptor
                    return try await calls.write(method, request, in: attempt).response
                }
            }
            let call = try await grant.call(1)
            for life in UInt64(7)...8 {
                var response = Latchd_V1_StatusResponse()
                response.cluster = "test"
                response.node.ready = true
                response.identity.life = life
                let now = ContinuousClock.now
                var status = NodeStatus(response)
                status.identity = NodeIdentity(response, during: now...now)
                calls.cluster.record(status, of: client.endpoints[0])
            }
            calls.cluster.adoptSuccessor()
            call.loop.execute { reply(Latchd_V1_GrantLeaseResponse(), on: call) }
            let error = await failure { _ = try await writing.value }
            #expect(error?.code == .sessionLost && grant.count == 1)
        }
    }

    @Test("a hold gives up after two leases that are over")
    func deadLeases() async throws {
        let acquire = Script("LatchService/Acquire", .serverStreaming) { call, _ in
            ScriptedNode.refuse(call, .failedPrecondition, "unknown-session")
        }
        try await with([acquire], hasLeases: true) { _, client in
            let error = await failure { _ = try await client.hold("a", ttl: long) }
            #expect(error?.code == .sessionLost && acquire.count == 2)
        }
    }

    @Test("a try that is evicted twice has waited too long, and has met no outage")
    func evictedTry() async throws {
        let acquire = Script("LatchService/Acquire", .serverStreaming) { call, _ in
            ScriptedNode.send(Latchd_V1_AcquireResponse.with { $0.state = .queued }, on: call)
            let out = Latchd_V1_AcquireResponse.with { ($0.state, $0.cause) = (.out, .evicted) }
            reply(out, on: call)
        }
        let settings = LatchSettings.patient { $0.time = ClientTime() }
        try await with([acquire], hasLeases: true, settings: settings) { _, client in
            let error = await failure {
                try await client.withLatch("a", ttl: long, wait: .zero) { _ in }
            }
            #expect(error?.code == .waitedTooLong && acquire.count == 2)
        }
    }

    @Test("a long wait for a paused latch is logged with the pause")
    func paused() async throws {
        let acquire = Script("LatchService/Acquire", .serverStreaming) { call, _ in
            var response = Latchd_V1_AcquireResponse()
            response.state = .queued
            response.pauses = [.with { $0.by = "ada" }]
            ScriptedNode.send(response, on: call)
        }
        let log = RecordedLog()
        let settings = log.added(to: .patient { $0.silentWait = .milliseconds(50) })
        try await with([acquire], hasLeases: true, settings: settings) { _, client in
            var holds: [LatchHold] = []
            // Each wait is logged once, which may be before its answer.
            try await until("the line") {
                holds.append(try await client.hold("a", ttl: long))
                return log.lines.contains { $0.contains("still waiting; it was paused by ada") }
            }
            for hold in holds { try await hold.leave() }
        }
    }

    @Test("a state of a newer version neither renews nor ends a lease")
    func unknownState() async throws {
        try await with([], hasLeases: true) { _, client in
            let hold = try await client.hold("a", ttl: long)
            let (lease, deadline) = (hold.participation.lease, hold.deadline)
            var news = Latchd_V1_LeaseState()
            (news.state, news.validForMs) = (.UNRECOGNIZED(9), 3_600_000)
            let (isDecided, apply) = lease.read([lease.id: news], [:], sentAt: .now)
            lease.change(apply)
            #expect(!isDecided && hold.deadline == deadline && hold.participation.end == nil)
        }
    }

    @Test("the renewals return to their old stream if a proxy has no room for a new one")
    func fallback() async throws {
        let beats = Script("LatchService/KeepAlive", .bidirectional) { call, number in
            guard number == 1 else { return ScriptedNode.refuse(call, .unavailable, nil) }
            call.onHalfClose = { call.finish() }
            call.onMessage = { bytes in
                let beat = try? Latchd_V1_KeepAliveRequest(serializedBytes: Array(bytes))
                var life = Latchd_V1_SessionLife()
                (life.sessionID, life.state, life.validForMs) = (7, .alive, 3_600_000)
                var response = Latchd_V1_KeepAliveResponse()
                response.sequence = beat?.sequence ?? 0
                if response.sequence > 1 { response.sessions = [life] }
                ScriptedNode.send(response, on: call)
            }
        }
        try await with([beats], settings: .renewing) { _, client in
            let hold = try await client.hold("a", ttl: long)
            let deadline = hold.deadline
            try await until("a renewal") { hold.deadline > deadline }
        }
    }

    // MARK: Sessions

    @Test("a waiter reads the holder's name, and closes its session when it is evicted")
    func waiter() async throws {
        let join = Script("LatchService/Join", .serverStreaming) { call, number in
            if number > 1 {
                ScriptedNode.send(Latchd_V1_JoinResponse.with { $0.state = .queued }, on: call)
            }
            if number < 3 { call.finish() }
        }
        try await with([join, getLatch]) { node, client in
            let hold = try await client.hold("a", ttl: long)
            try await until("the name") { await hold.holderName() == "first" }
            let call = try await join.call(3)
            let out = Latchd_V1_JoinResponse.with { ($0.state, $0.cause) = (.out, .evicted) }
            call.loop.execute { reply(out, on: call) }
            try await until("the close") { node.seen.closes == 1 }
            #expect(hold.state == .lost(.evicted))
        }
    }

    @Test("a session that is over sends no Join, and one whose Join fails is not renewed")
    func failedJoin() async throws {
        let join = Script("LatchService/Join", .serverStreaming) { call, _ in reject(call) }
        try await with([join]) { _, client in
            let request = try LatchOptions(ttl: long).request(for: "a")
            for isOver in [true, false] {
                let member = try await client.participate(request, after: UnseenTerm()) { _, _ in }
                if isOver { member.lease.noteEnd() }
                let error = await failure { try await member.waitForGrant() }
                let code: LatchError.Code = isOver ? .sessionLost : .invalidArgument
                #expect(error?.code == code && client.keeper.isIdle)
            }
            #expect(join.count == 1)
        }
    }

    @Test("a service publishes and hands over, and leaves if that fails", arguments: [false, true])
    func handOver(isRefused: Bool) async throws {
        let publish = Script("LatchService/Publish", .unary) { call, _ in
            reply(Latchd_V1_PublishResponse(), on: call)
        }
        let pass = Script("LatchService/HandOver", .unary) { call, _ in
            guard !isRefused else { return reject(call) }
            reply(Latchd_V1_HandOverResponse(), on: call)
        }
        try await with([publish, pass, getLatch]) { node, client in
            let options = LatchOptions(participant: "first", ttl: long)
            let latch = try Latch("a", on: client, configuration: .init(options: options))
            let running = Task { try await latch.run() }
            try await until("it can publish") {
                try await latch.publish(latch.participant)
                return true
            }
            let grant = try #require(latch.grant)
            let isDone: Bool = (try? await latch.handOver(to: "next")) != nil
            let hasLeft: Bool = node.seen.closes > 0
            #expect(isDone != isRefused && hasLeft == isRefused && !grant.isValid)
            running.cancel()
            try await running.value
        }
        let published = try publish.requests(Latchd_V1_PublishRequest.self)
        #expect(published.map(\.value) == ["first"])
        let sent = try #require(try pass.requests(Latchd_V1_HandOverRequest.self).first)
        #expect(sent.session.id == 7 && sent.fencingToken == 5 && sent.to == "next")
    }

    // MARK: The end of a client

    @Test("a participant that a shutdown has missed ends by itself", arguments: [false, true])
    func missed(hasLeases: Bool) async throws {
        try await with([], hasLeases: hasLeases) { _, client in
            let hold = try await client.hold("a", ttl: long)
            await client.calls.channels.shutdown()
            try await until("the end") { hold.state == .lost(.failed("the client was shut down")) }
        }
    }

    @Test("a session that a shutdown has missed before its Join ends at its next renewal")
    func missedSession() async throws {
        try await with([], settings: .renewing) { _, client in
            let request = try LatchOptions(ttl: long).request(for: "a")
            let member = try await client.participate(request, after: UnseenTerm()) { _, _ in }
            await client.calls.channels.shutdown()
            try await until("the end") { member.end == .failed("the client was shut down") }
        }
    }

    @Test("a cancelled election has no result, and a cancelled client service shuts down")
    func cancelled() async throws {
        try await ScriptedLeases.with { _, _, client in
            await #expect(throws: CancellationError.self) {
                try await client.elect("a", options: LatchOptions(ttl: long)) { _ -> Int in
                    throw CancellationError()
                }
            }
            let service = Task { try await client.run() }
            service.cancel()
            try await service.value
            let error = await failure { _ = try await client.nodeStatus() }
            #expect(error?.code == .shutDown)
        }
    }
}
