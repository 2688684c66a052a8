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
        connection = try Connection.staged(methods, on: loop)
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
        guard let method = methods.serving("/\(package).\(path)") else {
            preconditionFailure("the port has no method \(path)")
        }
        return open(method, as: caller, needsLeader: needsLeader)
    }

    func open(_ method: Method, as caller: Caller, needsLeader: Bool = false) -> EtcdCall {
        let call = connection.stageCall(of: method, as: caller, needsLeader: needsLeader)
        let opened = EtcdCall(call, connection, loop)
        calls.append(opened)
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
        call.stageMessage(bytes)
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
        try connection.takeMessages(of: call).map { try Response(serializedBytes: $0) }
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

// MARK: - The client port of every stage

extension [Method] {
    /// - Parameter path: "/package.Service/Method".
    func serving(_ path: String) -> Method? {
        let table = MethodTable(methods: self)
        return [UInt8](path.utf8).withUnsafeBufferPointer { table.index(of: $0) }.map { self[$0] }
    }
}

extension Connection {
    static func staged(
        _ methods: [Method], on loop: EmbeddedEventLoop, settings: EdgeSettings = EdgeSettings()
    ) throws -> Connection {
        let shared = EdgeShared(methods: methods, settings: settings, events: EventGate { _ in })
        return Connection(
            shared: shared, shard: ConnectionShard(loop: loop, shared: shared),
            client: try shared.admitConnection(from: nil))
    }

    func stageCall(of method: Method, as caller: Caller, needsLeader: Bool = false) -> Call {
        let call = Call(streamID: 1, method: method, deadline: nil, connection: self)
        (call.caller, call.needsLeader) = (caller, needsLeader)
        if method.kind == .bidirectional { method.handler(call, .init(start: nil, count: 0)) }
        return call
    }

    /// Lets the client read, and returns the messages that it had not read yet.
    func takeMessages(of call: Call) -> [[UInt8]] {
        var bytes: ArraySlice<UInt8> = []
        var frame = [UInt8](repeating: 0, count: 1 << 14)
        while call.bufferedBytes > 0 {
            switch frame.withUnsafeMutableBytes({ call.fill($0) }) {
            case .bytes(let count), .last(let count): bytes += frame.prefix(count)
            case .nothing: preconditionFailure("queued bytes are not sent")
            }
        }
        writableCalls = []
        call.readerCaughtUp(self)
        var messages: [[UInt8]] = []
        while !bytes.isEmpty {
            let length: Int = bytes.prefix(5).reduce(0) { $0 << 8 | Int($1) }
            precondition(bytes.first == 0 && bytes.count >= 5 + length, "wrong framing")
            messages.append(Array(bytes.dropFirst(5).prefix(length)))
            bytes = bytes.dropFirst(5 + length)
        }
        return messages
    }
}

extension Call {
    /// Takes a message of the client.
    func stageMessage(_ bytes: [UInt8]) {
        if method.kind == .bidirectional {
            FramedMessage(prefixing: bytes).bytes.withUnsafeBytes { receive($0, isFinal: false) }
        } else if isOpen {
            bytes.withUnsafeBytes { method.handler(self, $0) }
        }
    }
}
