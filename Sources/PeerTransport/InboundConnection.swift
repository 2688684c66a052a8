import LatchCoding
import NIOCore
import RaftCore
import Sockets

/// A connection that a peer opened. After the handshake it receives frames and sends pongs.
final class InboundConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case awaitingHello
        case awaitingConfirm(Hello, nonce: UInt64)
        /// The cluster decides whether this node may join.
        case joining
        case established(PeerTransport.InboundKey)
        case closed
    }

    /// The peer's IP address, or "unknown".
    private(set) var address = "unknown"

    private let transport: PeerTransport
    /// Nil: the links are plaintext.
    private let tls: TLSHandler?
    private var phase = Phase.awaitingHello
    private var peer: PeerTransport.InboundKey?
    private var context: ChannelHandlerContext?
    private var deadline: Scheduled<Void>?
    private var assembler = FrameAssembler(limit: WireLimits.handshakeFrameBytes)
    private var receiveSeal = FrameSeal.unbound
    private var sendSeal = FrameSeal.unbound
    private var hasDelivered = false
    /// Whether another process had replaced the peer's when its Hello came.
    private var hasReturned: Bool = false
    private var pulse: Pulse = Pulse()
    private var welcomedAt: NIODeadline = .now()
    /// The number of the peer's data directory.
    private(set) var disk: UInt64 = 0
    /// The newest level that the peer knows.
    private(set) var level: UInt8 = 0

    init(of transport: PeerTransport, behind tls: TLSHandler? = nil) {
        self.transport = transport
        self.tls = tls
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) {
        address = context.remoteAddress?.ipAddress ?? address
        let timeout = transport.configuration.handshakeTimeoutMilliseconds
        deadline = context.eventLoop.assumeIsolated().scheduleTask(
            in: .bounded(milliseconds: timeout)
        ) { [self] in
            transport.reportUnfinished(unfinished(after: timeout), about: sender)
            close()
        }
        transport.admit(self)
    }

    func channelInactive(context: ChannelHandlerContext) {
        deadline?.cancel()
        phase = .closed
        transport.closed(self, peer: peer)
        endBatch()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        pulse.noteBytes()
        assembler.append(unwrapInboundIn(data))
        do throws(DecodingFailure) {
            while try readFrame() {}
        } catch {
            fail(peer.map { "server \($0.server): \(error)" } ?? "\(address): \(error)")
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        answerPing()
        endBatch()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // `channelInactive` reports the end of the connection.
        if let failure = error as? TLSFailure {
            transport.reportRefusal("refused \(address): \(failure)", about: peer?.server)
        }
        close()
    }

    /// Counts one tick without received bytes. The peer sends a ping every tick, so a silent
    /// connection is dead (N8).
    func tick() {
        let back: OutboundConnection? = peer.flatMap { transport.mainLinks[$0.server]?.connection }
        if pulse.tick(roundTripTicks: back?.roundTripTicks ?? 0) { answerPing() } else { close() }
    }

    /// Whether only the Confirm is missing to make this the connection of `peer`.
    func awaitsConfirm(of peer: PeerTransport.InboundKey) -> Bool {
        guard case .awaitingConfirm(let hello, _) = phase else { return false }
        return hello.sender == peer.server && hello.kind == peer.kind
    }

    /// The server that the peer says it is. Nil before its Hello.
    private var sender: ServerID? {
        switch phase {
        case .awaitingConfirm(let hello, _): hello.sender
        case .established(let peer): peer.server
        case .awaitingHello, .joining, .closed: nil
        }
    }

    private func unfinished(after milliseconds: UInt64) -> String {
        sender.map {
            "server \($0) connected from \(address) and did not go on within \(milliseconds) ms: it "
                + "is slow, or packets to it are lost"
        }
            ?? "\(address) connected and did not say who it is within \(milliseconds) ms: it is slow, "
            + "or no latchd"
    }

    /// Closes the connection if it is open.
    ///
    /// - Returns: The future of the channel's end, or nothing if it has already ended.
    @discardableResult
    func close() -> [EventLoopFuture<Void>] {
        phase = .closed
        deadline?.cancel()
        guard let context else { return [] }
        context.close(promise: nil)
        return [context.channel.closeFuture]
    }
}

// MARK: - Frames

extension InboundConnection {
    private enum Greeting {
        case hello(Hello)
        case join(JoinRequest)
    }

    private enum Received {
        case introduction(Member)
        case ping(UInt64, wallTime: UInt64)
        case frame(PeerFrame)
    }

    /// Reads one frame. Returns false if no whole frame is left or the connection is closed.
    private func readFrame() throws(DecodingFailure) -> Bool {
        switch phase {
        case .awaitingHello: readHello()
        case .awaitingConfirm(let hello, let nonce): try readConfirm(of: hello, nonce: nonce)
        case .established(let peer): try readFrame(of: peer)
        case .joining, .closed: false
        }
    }

    private func readHello() -> Bool {
        let greeting: Greeting?
        do throws(DecodingFailure) {
            greeting = try assembler.next(seal: &receiveSeal) {
                type, reader throws(DecodingFailure) in
                if type == .join { return .join(try JoinRequest(from: &reader)) }
                guard type == .hello else { throw unexpected(type, "before the Hello") }
                return .hello(try Hello.decode(from: &reader))
            }
        } catch {
            let refusal = refusal(of: error)
            // Report first: the write of the refusal may close the connection at once.
            transport.reportViolation("\(address): \(refusal.text)", about: nil)
            refuse(refusal)
            return false
        }
        let hello: Hello
        switch greeting {
        case .hello(let greeting): hello = greeting
        case .join(let request):
            join(request)
            return false
        case nil: return false
        }
        switch verdict(on: hello) {
        case .success where hello.isVisit:
            close()
        case .success(let version):
            let twins = transport.mainLinks[hello.sender]?.twins
            hasReturned = twins?.wasReplaced(process(ofNonce: hello.nonce)) == true
            welcome(hello, version)
        case .failure(let refusal):
            if refusal.showsRival { transport.noteRival(hello, from: address) }
            if !hello.isVisit {
                transport.reportRefusal("refused \(address): \(refusal.text)", about: hello.sender)
            }
            refuse(refusal)
        }
        return true
    }

    private func verdict(on hello: Hello) -> Result<UInt16, HandshakeRefusal> {
        transport.rules.judge(
            hello, by: tls?.caller ?? .unchecked,
            standing: transport.standing(hello.sender, hello.disk)
        ).flatMap { version in
            transport.refusal(ofTwin: hello).map { .failure($0) } ?? .success(version)
        }
    }

    private func refusal(of failure: DecodingFailure) -> HandshakeRefusal {
        // A TLS connection begins with 16 03. As the length of a frame that is too much.
        guard case .tooLong(_, let length, _) = failure, length >> 16 == 0x1603 else {
            return HandshakeRefusal(code: .notAHello, text: "\(failure)")
        }
        return HandshakeRefusal(
            code: .notCertified,
            text:
                "it speaks TLS, but the configuration of server \(transport.rules.serverID) lacks "
                + "the key tls")
    }

    private func readConfirm(of hello: Hello, nonce: UInt64) throws(DecodingFailure) -> Bool {
        let echo = try assembler.next(seal: &receiveSeal) {
            type, reader throws(DecodingFailure) in
            guard type == .confirm else { throw unexpected(type, "before the Confirm") }
            return try reader.read(UInt64.self, "confirm.nonce")
        }
        guard let echo else { return false }
        guard echo == nonce else {
            throw .invalid(field: "confirm.nonce", reason: "it is of another connection")
        }
        // The cluster may have changed since the Hello. The peer connects again, and learns why it
        // is refused.
        guard case .success = verdict(on: hello),
            hello.kind != .main || transport.admit(hello, from: address, hasReturned: hasReturned)
        else {
            close()
            return false
        }
        let peer = PeerTransport.InboundKey(server: hello.sender, kind: hello.kind)
        self.peer = peer
        disk = hello.disk
        level = hello.level
        phase = .established(peer)
        deadline?.cancel()
        pulse = Pulse(after: hello, welcomedAt: welcomedAt, with: transport.configuration)
        assembler.limit = transport.configuration.maximumFrameBytes
        transport.established(self, server: peer.server, kind: peer.kind)
        return true
    }

    private func readFrame(of peer: PeerTransport.InboundKey) throws(DecodingFailure) -> Bool {
        let received = try assembler.next(seal: &receiveSeal) {
            type, reader throws(DecodingFailure) -> Received in
            if type == .ping {
                return .ping(
                    try reader.read(UInt64.self, "ping.number"),
                    wallTime: try reader.read(UInt64.self, "ping.wallTime"))
            }
            if type == .introduction {
                return .introduction(try reader.readAddresses(of: peer.server, disk: disk))
            }
            guard let frame = try PeerFrame.decode(type, from: &reader) else {
                throw unexpected(type, "on an established connection")
            }
            guard type.connectionKind == peer.kind else {
                throw unexpected(type, "on a \(peer.kind) connection")
            }
            return .frame(frame)
        }
        switch received {
        case .ping(let number, let wallTime):
            pulse.notePing(number)
            transport.noteClock(of: peer.server, wallTime)
        case .introduction(let member):
            transport.emit(.introduced(member))
        case .frame(let frame):
            if let sender = frame.sender, sender != peer.server {
                throw .invalid(field: "message.from", reason: "it says server \(sender)")
            }
            hasDelivered = true
            transport.emit(.received(frame, from: peer.server))
        case nil:
            return false
        }
        return true
    }

    private func unexpected(_ type: FrameType, _ circumstance: String) -> DecodingFailure {
        .invalid(field: "type", reason: "\(type) \(circumstance)")
    }
}

// MARK: - Answers

extension InboundConnection {
    private func welcome(_ hello: Hello, _ version: UInt16) {
        let nonce = transport.makeNonce()
        phase = .awaitingConfirm(hello, nonce: nonce)
        welcomedAt = .now()
        receiveSeal = FrameSeal(
            diallerNonce: hello.nonce, listenerNonce: nonce, direction: .fromDialler)
        sendSeal = FrameSeal(
            diallerNonce: hello.nonce, listenerNonce: nonce, direction: .fromListener)
        var bytes = ByteBuffer()
        Welcome(
            protocolVersion: version, sender: transport.rules.serverID,
            level: transport.rules.level, echoedNonce: hello.nonce, nonce: nonce
        ).write(to: &bytes)
        context?.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    private func join(_ request: JoinRequest) {
        if let objection = transport.rules.objection(
            to: request, by: tls?.caller ?? .unchecked, from: context?.remoteAddress?.ipAddress)
        {
            transport.reportRefusal("refused \(address): \(objection)", about: nil)
            return finish { HandshakeRefusal(code: .notCertified, text: objection).write(to: &$0) }
        }
        phase = .joining
        let connection = NIOLoopBound(self, eventLoop: transport.loop)
        transport.decide(request) { answer in
            connection.value.finish { answer.write(to: &$0) }
        }
    }

    private func refuse(_ refusal: HandshakeRefusal) { finish { refusal.write(to: &$0) } }

    /// Sends one last frame, and closes.
    private func finish(_ write: (inout ByteBuffer) -> Void) {
        phase = .closed
        guard let context else { return }
        var bytes = ByteBuffer()
        write(&bytes)
        let written = context.writeAndFlush(wrapOutboundOut(bytes))
        written.assumeIsolated().whenComplete { [self] _ in close() }
    }

    /// Answers only the newest ping, and only if the peer reads.
    private func answerPing() {
        guard pulse.owesPong, let context, context.channel.isWritable else { return }
        let number: UInt64 = pulse.takePong()
        var bytes = ByteBuffer()
        _ = bytes.writeFrame(.pong, seal: &sendSeal) { $0.writeInteger(number) }
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    private func endBatch() {
        guard hasDelivered else { return }
        hasDelivered = false
        transport.emit(.batchEnded)
    }

    private func fail(_ reason: String) {
        transport.reportViolation(reason, about: peer?.server)
        close()
    }
}

extension FrameType {
    /// The kind of connection that carries frames of this type.
    var connectionKind: ConnectionKind {
        switch self {
        case .installSnapshot: .snapshot
        case .hello, .welcome, .refusal, .confirm, .ping, .pong, .introduction, .join, .admission,
            .requestVote, .requestVoteReply,
            .appendEntries, .appendEntriesReply, .installSnapshotReply, .timeoutNow, .proposals,
            .proposalsRefused, .readIndexRequest, .readIndexReply, .stateDigest, .renewalsPromised:
            .main
        }
    }
}

extension PeerFrame {
    /// The sender that the frame names. It must be the peer of the connection (N15).
    var sender: ServerID? {
        if case .raft(let message) = self { message.from } else { nil }
    }
}
