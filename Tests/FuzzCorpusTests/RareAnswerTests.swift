import AtomixAPI
import LatchAPI
import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import SwiftProtobuf
import Testing

@testable import GRPCEdge
@testable import LatchNode
@testable import LatchService

@Suite("latchd.v1: the rare answers of a node that the test plays")
struct RareAnswerTests {
    private let latch = Latchd_V1_LatchName.with { ($0.namespace, $0.name) = ("app", "demo") }

    /// Makes a call, and returns its question to the node.
    private func ask(
        _ method: String, _ request: some SwiftProtobuf.Message
    ) throws -> (ServiceStage, NodeRequest) {
        let stage = try ServiceStage("/latchd.v1." + method)
        stage.send(try request.serializedBytes())
        let question: NodeRequest = try #require(stage.takeRequests().first)
        return (stage, question)
    }

    @Test("a follower fails a change of the members so that the client tries another node")
    func membersAtFollower() throws {
        let request = Latchd_V1_ChangeMembersRequest.with { $0.size = 3 }
        let (stage, question) = try ask("Cluster/ChangeMembers", request)
        if case .changeMembers(_, let reply) = question {
            reply.complete(.success(.refused(.notNow(leader: ServerID(2)))))
        }
        try stage.expect(Failure(.noLeader, ""))
        #expect(try stage.trailers()?["grpc-message"] == "nothing was done: node 2 leads")
    }

    @Test("an observer without a first state is sent to another node, and is forgotten")
    func observerBehind() throws {
        let request = Latchd_V1_ObserveRequest.with { $0.latch = latch }
        let (stage, _) = try ask("LatchService/Observe", request)
        stage.passTime()
        try stage.expect(Failure(.noLeader, ""))
        #expect(stage.takeRequests().count == 1)
    }

    @Test("a stopping node does not tell a waiting poll that nothing was done")
    func unfollowedPoll() throws {
        var request = Latchd_V1_PollAcquireRequest()
        request.acquire = .with { ($0.leaseID, $0.requestID, $0.participant) = (1, 1, "p") }
        request.acquire.latch = latch
        let (stage, question) = try ask("LatchService/PollAcquire", request)
        if case .join(_, let sink) = question { sink.end(.shuttingDown) }
        try stage.expect(Failure(.outcomeUnknown, ""))
    }

    @Test("the node may send a renewal or a watch of a lease to another one")
    func elsewhere() throws {
        let calls: [(ServiceStage, NodeRequest)] = [
            try ask("LatchService/Renew", Latchd_V1_RenewRequest.with { $0.leaseID = 1 }),
            try ask("LatchService/WatchLease", Latchd_V1_WatchLeaseRequest.with { $0.leaseID = 1 }),
        ]
        for (_, question) in calls { #expect(question.caller?.canAskElsewhere == true) }
    }

    @Test("a watch of a lease tells all pages of its drains after one report")
    func pages() throws {
        let name = PrimitiveName(namespace: "app", name: "demo")
        var story: [Command] = [.grantLease(timeoutMilliseconds: 60_000)]
        for id: UInt64 in 1...601 {
            var mode = Mode(isShared: true, keepsGrant: true)
            if id == 601 { mode = Mode(priority: 1, preemptMilliseconds: 1_000) }
            story.append(
                .acquire(Acquisition(name, lease: 1, requestID: id, participant: "p", mode: mode)))
        }
        let request = Latchd_V1_WatchLeaseRequest.with { $0.leaseID = 1 }
        let (stage, question) = try ask("LatchService/WatchLease", request)
        question.caller?.complete(.lease(ClusterAnswer.machine(after: story).report(of: 1)))
        var told: Set<UInt64> = []
        for _ in 0..<3 {
            for bytes in stage.takeMessages() {
                let state = try Latchd_V1_LeaseState(serializedBytes: bytes)
                told.formUnion(state.drains.map(\.requestID))
            }
            stage.passTime()
        }
        #expect(told.count == 600)
        try stage.end()
    }
}

@Suite("Health, backups and the stop of a node in virtual time")
struct RunningServiceTests {
    private let stage: EtcdStage
    private let methods: [Method]

    init() throws {
        stage = try EtcdStage()
        methods = LatchService(node: stage.node, cluster: "test", version: "0", life: 99).methods
        stage.loop.run()
    }

    private func open(_ path: String) throws -> EtcdCall {
        let method: Method = try #require(methods.serving(path))
        return stage.open(method, as: .unchecked)
    }

    private func stop() {
        stage.node.retire(within: .seconds(1), completing: stage.loop.makePromise())
        stage.pass(milliseconds: 1_000)
    }

    @Test("a watch of the health tells the state at once, and ends when the node stops")
    func health() throws {
        typealias Response = Grpc_Health_V1_HealthCheckResponse
        let path = "/grpc.health.v1.Health/"
        for method in ["Check", "Watch"] {
            #expect(try open(path + method).send(bytes: [0xFF]).end?.hasPrefix("3 ") == true)
        }
        let unknown = try open(path + "Watch")
        unknown.send(Grpc_Health_V1_HealthCheckRequest.with { $0.service = "other" })
        #expect(try unknown.read(Response.self).map(\.status) == [.serviceUnknown])
        let watch = try open(path + "Watch").send(bytes: [])
        #expect(try watch.read(Response.self).map(\.status) == [.serving])
        #expect(watch.end == nil && unknown.end == nil)
        stop()
        #expect(try watch.read(Response.self).map(\.status) == [.notServing])
        #expect(watch.end == "0")
    }

    @Test("one backup runs at a time, and counts when a client that confirms none has read it")
    func backups() throws {
        let first = try open("/latchd.v1.Cluster/Backup").send(bytes: [])
        let second = try open("/latchd.v1.Cluster/Backup").send(bytes: [])
        #expect(second.end?.hasPrefix("8 nothing was done: this node makes another backup") == true)
        #expect(stage.node.meters.backupMilliseconds == 0)
        for _ in 0..<100 where first.end == nil {
            _ = try first.read(Latchd_V1_BackupResponse.self)
        }
        stage.loop.run()
        #expect(first.end == "0" && stage.node.meters.backupMilliseconds > 0)
    }

    @Test("a node that cannot look for a name without a namespace does not blame the request")
    func missingNamespace() throws {
        let client: PlainConnection = try .withConnect(stage)
        stop()
        let answer = client.send(
            PlainConnection.connect("Cluster/Pause", #"{"latch":{"name":"a"}}"#))
        #expect(answer.hasPrefix("HTTP/1.1 503 ") && answer.contains("this node is stopping"))
    }
}
