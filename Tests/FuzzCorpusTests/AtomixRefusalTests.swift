import AtomixAPI
import LatchMachine
import SwiftProtobuf
import Testing

@testable import GRPCEdge
@testable import LatchNode
@testable import LatchService

/// One call of a stock Atomix client, byte by byte. Go clients can send bytes that no Swift client
/// can.
@Suite("Refusals for stock Atomix clients")
struct AtomixRefusalTests {
    private typealias Header = Atomix_Headers_RequestHeader

    private static let service = "/atomix.leader.LeaderLatchService/"
    private static let latch = PrimitiveName(namespace: "app", name: "demo")

    private static func header(_ name: String, in namespace: String = "app") -> Header {
        .with {
            $0.name = .with {
                $0.name = name
                $0.namespace = namespace
            }
            $0.sessionID = 7
            $0.requestID = 3
        }
    }

    /// All six requests have their header in field 1.
    private static func request(_ header: Header, participant: String = "p") throws -> [UInt8] {
        let request = Atomix_Leader_LatchRequest.with {
            $0.header = header
            $0.participantID = participant
        }
        return try request.serializedBytes()
    }

    /// Makes a text invalid as UTF-8, without a change of its length.
    private static func spoil(_ text: String, in bytes: [UInt8]) -> [UInt8] {
        var bytes = bytes
        for start in bytes.indices where bytes[start...].starts(with: text.utf8) {
            bytes[start] = 0xFF
        }
        return bytes
    }

    /// Returns the headers of the answers, and the trailers.
    private func headers(
        _ stage: ServiceStage
    ) throws -> ([Atomix_Headers_ResponseHeader], [String: String]) {
        let headers = try stage.takeMessages().map {
            // Every response has its header in field 1.
            let response = try Atomix_Leader_EventResponse(serializedBytes: $0)
            #expect(response.hasHeader)
            return response.header
        }
        return (headers, try #require(try stage.trailers()))
    }

    /// Checks that the call ended with gRPC OK, status ERROR and the reason `invalid`. A stream
    /// must end in the only form that its client understands (AS11).
    private func expectRefusal(_ stage: ServiceStage, isStream: Bool = false) throws {
        let (headers, trailers) = try headers(stage)
        #expect(trailers["grpc-status"] == "0")
        #expect(trailers["latchd-reason"] == "invalid")
        #expect(headers.last?.status == .error)
        if isStream {
            #expect(headers.map(\.responseID) == [1, 2])
            #expect(headers.map(\.type) == [.openStream, .response])
        } else {
            #expect(headers.count == 1)
        }
    }

    @Test(
        "names that are empty, too long or not UTF-8 get status ERROR in every call (AW3, AQ9)",
        arguments: ["Create", "KeepAlive", "Close", "Latch", "Get", "Events"])
    func names(method: String) throws {
        let long = String(repeating: "x", count: 1_025)
        let good = try Self.request(Self.header("demo"))
        let requests = [
            try Self.request(Self.header("")), try Self.request(Header.with { $0.sessionID = 7 }),
            try Self.request(Self.header(long)), try Self.request(Self.header("demo", in: long)),
            Self.spoil("demo", in: good), Self.spoil("app", in: good),
        ]
        for request in requests {
            let stage = try ServiceStage(Self.service + method)
            // A Create has its timeout where a Latch has its participant.
            stage.send(Array(request.prefix(request.count - (method == "Create" ? 3 : 0))))
            #expect(stage.takeRequests().isEmpty)
            try expectRefusal(stage, isStream: method == "Events")
        }
    }

    @Test("a refused participant uses up its request id (AQ11)")
    func participants() throws {
        let good = try Self.request(Self.header("demo"), participant: "host")
        let long = String(repeating: "x", count: 1_025)
        for request in [
            try Self.request(Self.header("demo"), participant: ""),
            try Self.request(Self.header("demo"), participant: long),
            Self.spoil("host", in: good),
        ] {
            let stage = try ServiceStage(Self.service + "Latch")
            stage.send(request)
            guard case .command(let command, _, _)? = stage.takeRequests().first else {
                Issue.record("the id is not used up")
                return
            }
            #expect(command == .useUp(3, of: 7, on: Self.latch))
            try expectRefusal(stage)
        }
    }

    @Test(
        "only malformed messages, and messages without a header, get INVALID_ARGUMENT (AQ9, AQ10)")
    func malformed() throws {
        let spoiled = Self.spoil("demo", in: try Self.request(Self.header("demo")))
        for request in [[], [0x12, 1, 0x70], [0xFF], [0x0A, 5, 1], spoiled + [0x0A, 9]] {
            let stage = try ServiceStage(Self.service + "Latch")
            stage.send(request)
            #expect(try stage.trailers()?["grpc-status"] == "3", "\(request)")
        }
    }

    @Test("a keep-alive names at most 256 streams", arguments: [256, 257])
    func streams(count: Int) throws {
        var request = Atomix_Leader_KeepAliveRequest()
        request.header = Self.header("demo")
        request.header.streams = Array(repeating: Atomix_Headers_StreamHeader(), count: count)
        let stage = try ServiceStage(Self.service + "KeepAlive")
        stage.send(try request.serializedBytes())
        #expect(stage.takeRequests().count == (count == 256 ? 1 : 0))
        if count > 256 { try expectRefusal(stage) }
    }

    @Test(
        "a stream that would lose an event closes under that event's number (AE8)",
        arguments: [true, false])
    func lostEvent(isSlow: Bool) throws {
        let stage = try ServiceStage(Self.service + "Events")
        stage.send(try Self.request(Self.header("demo")))
        let sink = try #require(stage.takeRequests().first?.caller as? EventsStream)
        if isSlow {
            var unread = Atomix_Leader_EventResponse()
            unread.header.leader = String(repeating: "x", count: 1 << 20)
            let bytes: [UInt8] = try unread.serializedBytes()
            stage.call.send(FramedMessage(prefixing: bytes))
            sink.deliver(
                Frame(responseID: 5, index: 9, content: .changed(ClusterAnswer.view.state)))
            // The node must forget the stream.
            #expect(stage.takeRequests().count == 1)
        } else {
            sink.abandon(.lagged(after: 4, index: 9))
        }
        let (headers, trailers) = try headers(stage)
        #expect(headers.last?.type == .closeStream && headers.last?.responseID == 5)
        #expect(trailers["grpc-status"] == "0")
        #expect(trailers["latchd-reason"] == (isSlow ? "overloaded" : "gap"))
    }

    @Test("a request over 4 MiB is refused from its first bytes, and uses up its id (AQ9, AQ11)")
    func tooLarge() throws {
        for method in ["Latch", "Events"] {
            let stage = try ServiceStage(Self.service + method)
            let participant = String(repeating: "x", count: 5 << 20)
            let message = FramedMessage(
                prefixing: try Self.request(Self.header("demo"), participant: participant)
            ).bytes
            // The prefix comes in a frame of its own, as the grpc-go of that time sends it.
            for part in [message[..<5], message[5..<4_000], message[4_000..<20_000]] {
                Array(part).withUnsafeBytes { stage.call.receive($0, isFinal: false) }
            }
            guard case .command(let command, _, _)? = stage.takeRequests().first else {
                Issue.record("the id is not used up")
                return
            }
            #expect(command == .useUp(3, of: 7, on: Self.latch))
            try expectRefusal(stage, isStream: method == "Events")
        }
    }

    @Test(
        "calls to services that latchd lacks get status ERROR, so that the programs fail",
        arguments: [
            "counter.CounterService/Create", "lock.LockService/Create", "map.MapService/Create",
            "election.LeaderElectionService/Create", "some.NewService/Create",
            "counter.CounterService/Increment", "session.SessionService/OpenSession",
            "map.MapService/Events", "list.ListService/Iterate",
            "indexedmap.IndexedMapService/Entries",
        ])
    func otherServices(method: String) throws {
        let stage = try ServiceStage("/atomix." + method)
        stage.send(try Self.request(Self.header("demo")))
        let isStream = ["Events", "Iterate", "Entries"].contains { method.hasSuffix("/" + $0) }
        try expectRefusal(stage, isStream: isStream)
    }

    @Test(
        "methods whose responses have no header are UNIMPLEMENTED, since their clients do not repeat calls"
    )
    func headerless() throws {
        let stage = try ServiceStage("/atomix.controller.ControllerService/DeletePartitionGroup")
        stage.send([])
        #expect(try stage.trailers()?["grpc-status"] == "12")
        #expect(throws: FuzzFinding.self) { try ServiceStage("/atomixx.counter.Service/Create") }
    }

    @Test("the directory answers to every requested id, even if it is not UTF-8")
    func directory() throws {
        let asked = Atomix_Controller_GetDatabasesRequest.with {
            $0.id = .with {
                $0.name = "raft"
                $0.namespace = "default"
            }
        }
        let bytes: [UInt8] = try asked.serializedBytes()
        for request in [bytes, [], Self.spoil("raft", in: bytes)] {
            let stage = try ServiceStage("/atomix.controller.ControllerService/GetDatabases")
            stage.send(request)
            #expect(try stage.trailers()?["grpc-status"] == "0")
            let answer = try #require(stage.takeMessages().first)
            let databases = try Atomix_Controller_GetDatabasesResponse(serializedBytes: answer)
                .databases
            #expect(databases.count == 1 && databases.first?.hasID == true)
            #expect(databases.first?.partitions.map(\.endpoints.count) == [1])
            if request == bytes { #expect(databases.first?.id == asked.id) }
        }
        let create = try ServiceStage("/atomix.controller.ControllerService/CreatePartitionGroup")
        create.send(bytes)
        #expect(try create.trailers()?["grpc-status"] == "0")
        let list = try ServiceStage("/atomix.primitive.PrimitiveService/GetPrimitives")
        list.send([0x0A, 1, 0xFF])
        #expect(try list.trailers()?["grpc-status"] == "0")
    }
}
