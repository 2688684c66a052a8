import Foundation
import GRPCEdge
import LatchCertificates
import LatchMachine
import LatchNode
import LocalMachine
import Logging
import NIOCore
import NIOPosix
import PeerTransport
import RaftCore
import RaftStorage
import Sockets
import Stage

@testable import StatusSite

/// A node in this process with a real disk, real sockets and a status site.
final class RealNode: Sendable {
    let node: LatchNode
    let site: StatusSite
    let port: Int
    private let terms: TermMeter
    private let group: MultiThreadedEventLoopGroup
    private let folder: URL

    /// Starts `count` nodes of one cluster on free ports.
    ///
    /// - Parameters:
    ///   - own: The certificate of all of them. Nil: `authority` makes one for each.
    ///   - isOpen: Whether other machines can reach their sites.
    ///   - isTrial: Whether their sites serve strangers too.
    static func start(
        _ count: Int, with authority: Authority? = nil, as own: LiveCredentials? = nil,
        isOpen: Bool = false, isTrial: Bool = false, isAtNewestLevel: Bool = false,
        patience: TimeAmount = .minutes(5)
    ) async throws -> [RealNode] {
        let ports = FreePorts.take(count)
        let authority = try authority ?? Authority(cluster: "site")
        var nodes: [RealNode] = []
        for position in 0..<count {
            let address = isOpen ? "0.0.0.0:\(FreePorts.takeOne())" : nil
            nodes.append(
                try await RealNode(
                    position, ports, site: address.flatMap { Endpoint($0) } ?? .loopback(port: 0),
                    own ?? credentials(.node(UInt16(position + 1)), by: authority),
                    isTrial: isTrial,
                    isAtNewestLevel: isAtNewestLevel, patience: patience))
        }
        return nodes
    }

    private init(
        _ position: Int, _ ports: [Int], site endpoint: Endpoint, _ credentials: LiveCredentials,
        isTrial: Bool, isAtNewestLevel: Bool, patience: TimeAmount
    ) async throws {
        let id = ServerID(UInt16(position + 1))
        let members = ports.enumerated().map { index, port in
            Member(
                id: ServerID(UInt16(index + 1)), peer: .loopback(port: port),
                client: .loopback(port: port))
        }
        folder = FileManager.default.temporaryDirectory
            .appendingPathComponent("latchd-site-\(UUID().uuidString)")
        var options = StorageOptions()
        options.bootstrap = true
        let opened = try RaftStorage.open(
            directory: folder.path,
            identity: StorageIdentity(
                clusterName: "site", serverID: id, members: members.map { "\($0.id)" }),
            options: options)
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        var logger = Logger(label: "node")
        logger.logLevel = .error
        var nodeSettings = NodeSettings(server: id, members: members)
        if isAtNewestLevel { nodeSettings.introduction = Member(id: id, disk: 7) }
        node = try LatchNode(
            settings: nodeSettings, storage: opened.storage,
            recovered: opened.recovered,
            transport: PeerTransport.Configuration(
                clusterID: 1, clusterName: "site", serverID: id,
                peers: zip(members, ports).filter { $0.0.id != id }.map {
                    PeerTransport.Peer(id: $0.id, endpoint: .loopback(port: $1))
                },
                endpoint: .loopback(port: ports[position]), memberDigest: 1,
                linkTimeoutMilliseconds: 60_000),
            loop: group.next(), seed: UInt64(position + 1), logger: logger, onHalt: { _ in })
        terms = TermMeter(after: 0)
        node.termObserver = terms
        try await node.start()
        let edge = GRPCServer(
            methods: [], settings: EdgeSettings(),
            group: MultiThreadedEventLoopGroup.singleton, onEvent: { _ in })
        var settings = SiteSettings(endpoint: endpoint, cluster: "site", version: "1.2.3")
        settings.credentials = credentials
        settings.servesStrangers = isTrial
        settings.patience = patience
        site = StatusSite(settings: settings, node: node, terms: terms, edge: edge)
        port = try await site.start()?.port ?? 0
    }

    /// Stops the node. For its peers this is as sudden as a kill.
    func stop() async {
        await site.shutdown()
        await node.stop()
        try? await group.shutdownGracefully()
        try? FileManager.default.removeItem(at: folder)
    }

    /// - Parameter credentials: Nil: without TLS.
    private func connect(
        as credentials: LiveCredentials? = nil
    ) async throws -> NIOAsyncChannel<ByteBuffer, ByteBuffer> {
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(.minutes(1))
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let credentials {
                        try channel.pipeline.syncOperations.addHandler(
                            TLSHandler(diallingWith: credentials.current, .http1, to: nil))
                    }
                    return try NIOAsyncChannel(wrappingChannelSynchronously: channel)
                }
            }
    }

    /// Returns status, head and body of the answer to a GET.
    ///
    /// - Parameter credentials: Nil: without TLS.
    func get(
        _ path: String, as credentials: LiveCredentials? = nil, host: String = "x"
    ) async throws -> (status: Int, head: String, body: String) {
        let channel = try await connect(as: credentials)
        return try await channel.executeThenClose { inbound, outbound in
            try await outbound.write(
                ByteBuffer(
                    string: "GET \(path) HTTP/1.1\r\nhost: \(host)\r\nconnection: close\r\n\r\n"))
            var bytes: [UInt8] = []
            for try await part in inbound { bytes += part.readableBytesView }
            let text = String(decoding: bytes, as: UTF8.self)
            let parts = text.components(separatedBy: "\r\n\r\n")
            let status = text.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
            return (status, parts[0], parts.dropFirst().joined(separator: "\r\n\r\n"))
        }
    }

    /// Sends `request` as it is, and returns all that the site sends until it closes.
    func exchange(_ request: String, closesOutput: Bool = false) async throws -> String {
        let channel = try await connect()
        return try await channel.executeThenClose { inbound, _ in
            try await channel.channel.writeAndFlush(ByteBuffer(string: request))
            if closesOutput { channel.channel.close(mode: .output, promise: nil) }
            var text = ""
            for try await part in inbound { text += String(buffer: part) }
            return text
        }
    }

    /// Opens an encrypted connection for several readings of the metrics. Each returns the answer,
    /// or nil if the site has closed the connection.
    func withConnection(
        as credentials: LiveCredentials,
        _ body: (_ readMetrics: () async throws -> String?) async throws -> Void
    ) async throws {
        let channel = try await connect(as: credentials)
        try await channel.executeThenClose { inbound, outbound in
            var answers = inbound.makeAsyncIterator()
            try await body {
                try await outbound.write(
                    ByteBuffer(string: "GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n"))
                var text = ""
                // This metric is the last one of the page.
                while !text.contains("\nprocess_threads ") {
                    guard let part = try await answers.next() else { return nil }
                    text += String(buffer: part)
                }
                return text
            }
        }
    }

    /// Asks for a page until `find` returns something. The minute is a guard against a hang.
    func poll<Value>(
        _ path: String, as credentials: LiveCredentials? = nil, host: String = "x",
        _ find: (_ status: Int, _ body: String) throws -> Value?
    ) async throws -> Value {
        let end = ContinuousClock.now + .seconds(60)
        while true {
            let answer = try await get(path, as: credentials, host: host)
            if let found = try find(answer.status, answer.body) { return found }
            guard ContinuousClock.now < end else { throw TookTooLong() }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    /// Waits until `/readyz` answers with `status`.
    func becomes(_ status: Int) async throws {
        try await poll("/readyz") { found, _ in found == status ? () : nil }
    }

    /// Waits until the overview, which may be a moment old, satisfies a condition.
    func overview(_ isWanted: (Overview) -> Bool) async throws -> Overview {
        try await poll("/api/overview") { _, body in
            let overview = try JSONDecoder().decode(Overview.self, from: Data(body.utf8))
            return isWanted(overview) ? overview : nil
        }
    }

    /// Returns the answer to a GET, which is JSON.
    func json<Value: Decodable>(_ path: String) async throws -> Value {
        try JSONDecoder().decode(Value.self, from: Data(try await get(path).body.utf8))
    }

    /// Applies a command.
    /// Gives the caller the right to operate, and applies its command.
    func apply(_ signed: CommandEnvelope) async -> NodeResult {
        let name = signed.caller ?? ""
        let rule = AccessRule(identity: name, right: .operate, namespace: "app", latch: "*")
        _ = await apply(.changeRules(of: node.access.revision, adding: [rule], removing: []))
        return await apply(signed.command, as: .client(name))
    }

    func apply(_ command: Command, as caller: Caller = .unchecked) async -> NodeResult {
        let node = node
        return await withCheckedContinuation { continuation in
            node.submit(
                .command(command, Waiting(node.loop, continuation)), from: caller)
        }
    }

    private final class Waiting: ReplySink {
        let loop: any EventLoop
        private let continuation: CheckedContinuation<NodeResult, Never>

        init(_ loop: any EventLoop, _ continuation: CheckedContinuation<NodeResult, Never>) {
            self.loop = loop
            self.continuation = continuation
        }

        func complete(_ result: NodeResult) { continuation.resume(returning: result) }
    }

    struct TookTooLong: Error {}
}
