package import LatchCoding
package import NIOCore
import NIOPosix
package import RaftCore
package import Sockets

/// The question of a node without data, which wants to join the cluster.
package struct JoinRequest: Hashable, Sendable {
    package var clusterID: UInt64
    /// The cluster's name, for messages.
    package var clusterName: String
    /// The newest level that the node knows.
    package var level: UInt8
    /// The node's number, its new disk and its addresses, as a learner or an observer. Its whole id
    /// is not known yet.
    package var member: Member

    package init(
        clusterID: UInt64, clusterName: String, level: UInt8 = ClusterConfiguration.newestLevel,
        member: Member
    ) {
        self.clusterID = clusterID
        self.clusterName = clusterName
        self.level = level
        self.member = member
    }
}

/// The answer to a ``JoinRequest``. The same request gets the same answer again.
package enum JoinAnswer: Hashable, Sendable {
    /// The node is a member now.
    ///
    /// - `founders`: The first members of the cluster, by which its nodes know each other.
    /// - `text`: The future of the node, for people.
    case admitted(ServerID, founders: [String], text: String)
    /// Only this node can decide.
    case elsewhere(UInt16, Endpoint)
    /// The node should ask again.
    case later(String)
    /// A person must do something first.
    case refused(String)
}

extension PeerTransport {
    /// The reason to give if a port takes the connection and does not answer as a node does.
    package static let silentPort =
        "it did not answer as a peer port does; is it the client port, with peer and client swapped?"

    /// Decides about a node that wants to join, after a look whether others can reach it.
    func decide(
        _ request: JoinRequest, _ answer: @escaping @Sendable (JoinAnswer) -> Void
    ) {
        guard let endpoint = Endpoint(request.member.peer) else {
            return answer(.refused("\(quoted(request.member.peer)) is no address"))
        }
        let id = configuration.serverID
        guard let onJoin else { return answer(.later("node \(id.number) is starting")) }
        // On a fast network the refusal must come within the 5 s of the node's first question.
        let ticks: Int = mainLinks.values.compactMap { $0.connection?.roundTripTicks }.max() ?? 0
        let limit: TimeAmount = max(
            .seconds(4), configuration.attemptTimeout, configuration.tickInterval * (2 * ticks))
        ClientBootstrap(group: loop)
            .connectTimeout(limit)
            .connect(to: endpoint, resolver: NameResolver(on: loop, names: configuration.names))
            .hop(to: loop).assumeIsolated().whenComplete { [self] result in
                switch result {
                case .success(let channel):
                    channel.close(promise: nil)
                    guard isRunning else { return }
                    onJoin(request, answer)
                case .failure(let error):
                    answer(
                        .refused(
                            "node \(id.number) cannot reach this node at \(endpoint) (\(error)). "
                                + "Write the address that others dial under members"))
                }
            }
    }

    /// Asks one member to let this node join.
    ///
    /// - Parameter silences: The earlier questions that ran out of time. Each of the first three
    ///   doubles the time limit.
    /// - Throws: The reason why there is no answer.
    package static func ask(
        _ node: UInt16, at endpoint: Endpoint, _ request: JoinRequest,
        credentials: Credentials?, linkTimeoutMilliseconds: UInt64, silences: Int = 0,
        on loop: any EventLoop
    ) async throws -> JoinAnswer {
        // This node connects, the member connects back, and the cluster decides.
        let steps: UInt64 = 3 * min(linkTimeoutMilliseconds, longestAttemptMilliseconds)
        let limit: UInt64 = max(5_000 << min(silences, 3), steps)
        return try await ClientBootstrap.ask(
            endpoint, on: loop, within: .bounded(milliseconds: limit),
            tls: { credentials.map { TLSHandler(diallingWith: $0, to: node, at: endpoint) } },
            { try $0.addHandler(JoinHandler(request, $1)) })
    }
}

/// Sends a ``JoinRequest`` and reads its answer.
private final class JoinHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let request: JoinRequest
    private let promise: EventLoopPromise<JoinAnswer>
    private var assembler = FrameAssembler(limit: 1 << 16)
    private var seal = FrameSeal.unbound

    init(_ request: JoinRequest, _ promise: EventLoopPromise<JoinAnswer>) {
        self.request = request
        self.promise = promise
    }

    func channelActive(context: ChannelHandlerContext) {
        var bytes = ByteBuffer()
        request.write(to: &bytes)
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        assembler.append(unwrapInboundIn(data))
        do throws(DecodingFailure) {
            let answer = try assembler.next(seal: &seal) {
                type, reader throws(DecodingFailure) -> JoinAnswer in
                switch type {
                case .admission: return try JoinAnswer(from: &reader)
                case .refusal: return .refused(try HandshakeRefusal.decode(from: &reader).text)
                // default: open set (a node must not send anything else)
                default: throw .invalid(field: "type", reason: "\(type) is no answer to a join")
                }
            }
            if let answer { promise.succeed(answer) }
        } catch {
            promise.fail(error)
        }
    }
}

// MARK: - As bytes

extension JoinRequest {
    package func write(to buffer: inout ByteBuffer) {
        var seal = FrameSeal.unbound
        _ = buffer.writeFrame(.join, seal: &seal) { body in
            body.writeInteger(Hello.magic)
            body.writeInteger(clusterID)
            body.writeText(clusterName)
            body.writeInteger(level)
            body.writeInteger(member.id.rawValue)
            body.writeInteger(member.disk)
            body.writeInteger(member.kind.rawValue)
            body.writeAddresses(of: member)
        }
    }

    package init(from reader: inout ByteReader) throws(DecodingFailure) {
        guard try reader.read(UInt64.self, "join.magic") == Hello.magic else {
            throw .invalid(field: "join.magic", reason: "these bytes are no latchd peer's")
        }
        clusterID = try reader.read(UInt64.self, "join.clusterID")
        clusterName = try reader.readText("join.clusterName")
        level = try reader.read(UInt8.self, "join.level")
        let id = ServerID(try reader.readServerID("join.server").number)
        let disk = try reader.read(UInt64.self, "join.disk")
        guard disk != 0 else { throw .invalid(field: "join.disk", reason: "0 is no disk") }
        let kind = Member.Kind(rawValue: try reader.read(UInt8.self, "join.kind"))
        guard let kind, kind != .voter else {
            throw .invalid(field: "join.kind", reason: "it is neither a learner nor an observer")
        }
        member = try reader.readAddresses(of: id, disk: disk)
        member.kind = kind
    }
}

extension JoinAnswer {
    package func write(to buffer: inout ByteBuffer) {
        var seal = FrameSeal.unbound
        _ = buffer.writeFrame(.admission, seal: &seal) { body in
            switch self {
            case .admitted(let id, let founders, let text):
                body.writeInteger(UInt8(1))
                body.writeInteger(id.rawValue)
                body.writeCount(founders.count)
                for line in founders { body.writeBlob([UInt8](line.utf8)) }
                body.writeText(text)
            case .elsewhere(let node, let endpoint):
                body.writeInteger(UInt8(2))
                body.writeInteger(node)
                body.writeText("\(endpoint)")
            case .later(let reason):
                body.writeInteger(UInt8(3))
                body.writeText(reason)
            case .refused(let reason):
                body.writeInteger(UInt8(4))
                body.writeText(reason)
            }
        }
    }

    package init(from reader: inout ByteReader) throws(DecodingFailure) {
        let kind = try reader.read(UInt8.self, "admission.kind")
        switch kind {
        case 1:
            let id = try reader.readServerID("admission.server")
            let founders = try reader.readArray(
                "admission.founders", minimumBytesEach: 4,
                limit: ClusterConfiguration.maximumMembers
            ) { reader throws(DecodingFailure) in
                try reader.readString("admission.founder", limit: WireLimits.textBytes)
            }
            guard !founders.isEmpty, Set(founders).count == founders.count else {
                throw .invalid(field: "admission.founders", reason: "each must be there once")
            }
            self = .admitted(id, founders: founders, text: try reader.readText("admission.text"))
        case 2:
            let node = try reader.read(UInt16.self, "admission.node")
            guard let endpoint = Endpoint(try reader.readText("admission.address")) else {
                throw .invalid(field: "admission.address", reason: "it is no address")
            }
            self = .elsewhere(node, endpoint)
        case 3: self = .later(try reader.readText("admission.reason"))
        case 4: self = .refused(try reader.readText("admission.reason"))
        // default: open set (bytes from outside)
        default: throw .invalid(field: "admission.kind", reason: "\(kind) is no answer")
        }
    }
}

extension ByteBuffer {
    mutating func writeAddresses(of member: Member) {
        for address in [member.peer, member.client, member.status] {
            writeBlob([UInt8](address.utf8))
        }
    }
}

extension ByteReader {
    /// Reads the addresses that ``ByteBuffer/writeAddresses(of:)`` has written.
    mutating func readAddresses(
        of id: ServerID, disk: UInt64
    ) throws(DecodingFailure) -> Member {
        let limit = ClusterConfiguration.maximumAddressBytes
        return Member(
            id: id, kind: .learner, disk: disk,
            peer: try readString("address of the peer port", limit: limit),
            client: try readString("address of the client port", limit: limit),
            status: try readString("address of the status site", limit: limit))
    }
}
