import EtcdService
import LatchMachine
import Logging
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import RaftStorage
import Sockets
import Stage
import SwiftProtobuf

@testable import GRPCEdge
@testable import LatchNode

/// etcd's API on a running node in virtual time, without a socket. The fuzzer uses it too.
final class EtcdStage {
    let loop: EmbeddedEventLoop
    let node: LatchNode
    let service: EtcdService
    let methods: [Method]
    let links = StageLinks()
    let disk: StageDisk
    private let connection: Connection
    private var calls: [EtcdCall] = []

    /// - Parameter members: Several have no leader, unless the test plays one.
    convenience init(
        members count: UInt16 = 1, seed: UInt64 = 1,
        log: any LogHandler = SwiftLogNoOpLogHandler(),
        _ change: (inout NodeSettings) -> Void = { _ in }
    ) throws {
        try self.init(
            1, of: count, on: EmbeddedEventLoop(), disk: StageDisk(), from: .init(), seed: seed,
            log: log, change)
        for _ in 0..<(count == 1 ? 60 : 20) where node.status.readiness != .ready {
            pass(milliseconds: 50)
        }
    }

    /// Starts one member, and lets no time pass.
    init(
        _ number: UInt16, of count: UInt16, on loop: EmbeddedEventLoop, disk: StageDisk,
        from recovered: PersistentState, seed: UInt64,
        log: any LogHandler = SwiftLogNoOpLogHandler(), _ change: (inout NodeSettings) -> Void
    ) throws {
        self.loop = loop
        self.disk = disk
        var settings = NodeSettings(member: number, of: count)
        settings.introduce()
        // Time stands still during a call.
        settings.releasePatienceMilliseconds = 0
        change(&settings)
        node = try LatchNode.staged(
            settings, on: loop, disk: disk, links: links, from: recovered, seed: seed,
            logger: Logger(label: "test") { _ in log })
        service = EtcdService(node: node, life: 99)
        methods = service.methods
        let shared = EdgeShared(
            methods: methods, settings: EdgeSettings(), events: EventGate { _ in })
        connection = Connection(
            shared: shared, shard: ConnectionShard(loop: loop, shared: shared),
            client: try shared.admitConnection(from: nil))
        node.startOnLoop()
    }

    deinit {
        for call in calls { call.call.streamClosed() }
        connection.writableCalls = []
        loop.run()
        node.stopOnLoop()
        loop.advanceTime(by: .seconds(10))
    }

    /// Ends the calls that are open, as the loss of their connections does.
    func dropCalls() { for call in calls where call.call.isOpen { call.call.streamClosed() } }

    func pass(milliseconds: Int64) { loop.advanceTime(by: .milliseconds(milliseconds)) }

    /// Opens a call. `path` is "Service/Method", without the package.
    func open(_ path: String, as caller: Caller = .unchecked, needsLeader: Bool = false) -> EtcdCall
    {
        let package =
            path.hasPrefix("Lock/")
            ? "v3lockpb" : path.hasPrefix("Election/") ? "v3electionpb" : "etcdserverpb"
        let index = Array("/\(package).\(path)".utf8).withUnsafeBufferPointer {
            MethodTable(methods: methods).index(of: $0)
        }
        guard let index else { preconditionFailure("the port has no method \(path)") }
        let call = Call(streamID: 1, method: methods[index], deadline: nil, connection: connection)
        (call.caller, call.needsLeader) = (caller, needsLeader)
        let opened = EtcdCall(call, connection, loop)
        calls.append(opened)
        if call.method.kind == .bidirectional {
            call.method.handler(call, UnsafeRawBufferPointer(start: nil, count: 0))
        }
        return opened
    }
}

/// The client's side of one call. Each step lets the node work until it has nothing to do.
final class EtcdCall {
    let call: Call
    private let connection: Connection
    private let loop: EmbeddedEventLoop

    fileprivate init(_ call: Call, _ connection: Connection, _ loop: EmbeddedEventLoop) {
        self.call = call
        self.connection = connection
        self.loop = loop
    }

    /// - Parameter waits: False leaves the request in the node's inbox.
    @discardableResult
    func send(bytes: [UInt8], waits: Bool = true) -> Self {
        if call.method.kind == .bidirectional {
            FramedMessage(prefixing: bytes).bytes.withUnsafeBytes {
                call.receive($0, isFinal: false)
            }
        } else if call.isOpen {
            bytes.withUnsafeBytes { call.method.handler(call, $0) }
        }
        if waits { loop.run() }
        return self
    }

    @discardableResult
    func send(_ request: some SwiftProtobuf.Message, waits: Bool = true) -> Self {
        send(bytes: (try? request.serializedBytes()) ?? [], waits: waits)
    }

    func halfClose() {
        call.requestEnded()
        loop.run()
    }

    func cancel() {
        call.streamClosed()
        loop.run()
    }

    /// Returns the responses that the client had not read yet.
    func read<Response: SwiftProtobuf.Message>(_ type: Response.Type) throws -> [Response] {
        var bytes: ArraySlice<UInt8> = []
        var frame = [UInt8](repeating: 0, count: 1 << 14)
        while call.bufferedBytes > 0 {
            switch frame.withUnsafeMutableBytes({ call.fill($0) }) {
            case .bytes(let count), .last(let count): bytes += frame.prefix(count)
            case .nothing: preconditionFailure("queued bytes are not sent")
            }
        }
        connection.writableCalls = []
        call.readerCaughtUp(connection)
        var responses: [Response] = []
        while !bytes.isEmpty {
            let length = bytes.prefix(5).reduce(0) { $0 << 8 | Int($1) }
            responses.append(
                try Response(serializedBytes: Array(bytes.dropFirst(5).prefix(length))))
            bytes = bytes.dropFirst(5 + length)
        }
        return responses
    }

    /// The code and the message with which the call has ended, as in "5 not found". "reset" if it
    /// has no status, and nil while it is open.
    var end: String? {
        switch call.answer.end {
        case .open: nil
        case .cancelled: "reset"
        case .ok: "0"
        case .trailers(let block):
            block.fields.map { String(decoding: block.bytes[$0.value], as: UTF8.self) }
                .joined(separator: " ")
        }
    }
}
