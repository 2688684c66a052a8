import LatchCoding
import NIOCore
import RaftCore
import Sockets

/// A connection that this node opened. It sends frames in batches and receives only pongs.
final class OutboundConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case connecting
        case awaitingWelcome
        case established
        case closed
    }

    private let link: OutboundLink
    private let endpoint: Endpoint
    private let nonce: UInt64
    private let batchLimit: Int
    private var phase = Phase.connecting
    private var context: ChannelHandlerContext?
    private var assembler = FrameAssembler(limit: WireLimits.handshakeFrameBytes)
    private var receiveSeal = FrameSeal.unbound
    private var sendSeal = FrameSeal.unbound
    /// The frames that wait for the next flush.
    private var batch = ByteBuffer()
    private var isWritable = true
    private var isFlushing = false
    /// The newest heartbeat that did not fit.
    private var heartbeat: PeerFrame?
    /// The newest level that the peer knows. It counts once the connection is established.
    private(set) var level: UInt8 = 0
    /// The number of the peer's process. It ran before `establishedAt`, and after `confirmedAt`.
    private(set) var peerProcess: UInt32 = 0
    private(set) var establishedAt: NIODeadline = .now()
    private(set) var confirmedAt: NIODeadline = .now()
    private var pingedAt: NIODeadline = .now()
    private var lastPing: UInt64 = 0
    private var lastPong: UInt64 = 0
    private var silentTicks = 0
    private var idleTicks = 0
    /// The whole ticks that the newest answer took: the Welcome, and then each pong.
    private(set) var roundTripTicks: Int = 0

    init(of link: OutboundLink, to endpoint: Endpoint) {
        self.link = link
        self.endpoint = endpoint
        nonce = link.transport.makeNonce()
        batchLimit = link.transport.configuration.maximumQueuedBytesPerPeer / 2
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        if context.channel.isActive { sayHello(context) }
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) { sayHello(context) }

    func channelInactive(context: ChannelHandlerContext) {
        if phase != .established, phase != .closed { link.obstacle = PeerTransport.silentPort }
        phase = .closed
        link.closed(self)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        assembler.append(unwrapInboundIn(data))
        do throws(DecodingFailure) {
            while try readFrame() {}
        } catch {
            fail("server \(link.peer.id) answered with nonsense: \(error)")
        }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        isWritable = context.channel.isWritable
        if isWritable, !isFlushing { sendHeartbeat() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // `channelInactive` reports the end of the connection.
        if let failure = error as? TLSFailure { refused("\(failure)") } else { close() }
    }

    /// Closes the connection if it is open.
    ///
    /// - Returns: The future of the channel's end, or nothing if it has already ended.
    @discardableResult
    func close() -> [EventLoopFuture<Void>] {
        phase = .closed
        guard let context else { return [] }
        context.close(promise: nil)
        return [context.channel.closeFuture]
    }
}

// MARK: - Sending

extension OutboundConnection {
    /// Adds a frame to the batch. Drops it if the peer does not read, but keeps the newest
    /// heartbeat: a recovering follower needs nothing else (N9).
    func send(_ frame: PeerFrame) -> Bool {
        guard phase == .established else { return false }
        idleTicks = 0
        guard isWritable, batch.readableBytes < batchLimit else {
            guard frame.isHeartbeat else { return false }
            heartbeat = frame
            return true
        }
        return encode(frame)
    }

    /// Writes the batch to the socket in one write.
    func flush() {
        guard phase == .established, batch.readableBytes > 0, let context else { return }
        // The write may call `channelWritabilityChanged`, which must not touch the batch now.
        isFlushing = true
        context.writeAndFlush(wrapOutboundOut(batch), promise: nil)
        isFlushing = false
        // Most writes are complete now. The batch then owns its memory alone, and reuses it.
        if batch.capacity > 1 << 20 { batch = ByteBuffer() } else { batch.clear() }
        if isWritable { sendHeartbeat() }
    }

    /// Sends a ping at once.
    func ping() {
        guard phase == .established, isWritable else { return }
        lastPing &+= 1
        pingedAt = .now()
        let wallTime = link.transport.configuration.wallClock()
        _ = batch.writeFrame(.ping, seal: &sendSeal) {
            $0.writeInteger(lastPing)
            $0.writeInteger(wallTime)
        }
        flush()
    }

    /// Checks the link. Four ticks make one link timeout.
    func tick() {
        guard phase == .established else { return }
        silentTicks += 1
        idleTicks += 1
        let configuration = link.transport.configuration
        let slack: Int = PeerTransport.roundTripsOfSilence * roundTripTicks
        if silentTicks >= configuration.silentTicks(for: link.kind) + slack {
            link.obstacle = "the connection was up, but nothing came back over it any more"
            close()
        } else if link.kind == .snapshot, idleTicks >= configuration.idleTicks + slack {
            close()
        } else {
            ping()
        }
    }

    private func encode(_ frame: PeerFrame) -> Bool {
        let isFirst = batch.readableBytes == 0
        let limit = link.transport.configuration.maximumFrameBytes
        guard batch.write(frame, seal: &sendSeal, limit: limit) != nil else { return false }
        if isFirst { link.transport.hasUnflushed(self) }
        return true
    }

    private func sendHeartbeat() {
        guard let frame = heartbeat else { return }
        heartbeat = nil
        if encode(frame) { flush() }
    }
}

// MARK: - Handshake and pongs

extension OutboundConnection {
    private func sayHello(_ context: ChannelHandlerContext) {
        guard phase == .connecting else { return }
        phase = .awaitingWelcome
        var bytes = ByteBuffer()
        var hello = link.transport.rules.hello(to: link.peer.id, kind: link.kind, nonce: nonce)
        if link.isVisit { hello.linkTimeoutMilliseconds = 0 }
        hello.write(to: &bytes)
        context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
    }

    /// Reads one frame. Returns false if no whole frame is left or the connection is closed.
    private func readFrame() throws(DecodingFailure) -> Bool {
        switch phase {
        case .awaitingWelcome: try readWelcome()
        case .established: try readPong()
        case .connecting, .closed: false
        }
    }

    private func readWelcome() throws(DecodingFailure) -> Bool {
        let answer = try assembler.next(seal: &receiveSeal) {
            type, reader throws(DecodingFailure) -> Result<Welcome, HandshakeRefusal> in
            switch type {
            case .welcome: .success(try Welcome.decode(from: &reader))
            case .refusal: .failure(try HandshakeRefusal.decode(from: &reader))
            case .hello, .confirm, .ping, .pong, .requestVote, .requestVoteReply, .appendEntries,
                .appendEntriesReply, .installSnapshot, .installSnapshotReply, .timeoutNow,
                .proposals, .proposalsRefused, .readIndexRequest, .readIndexReply, .stateDigest,
                .renewalsPromised, .introduction, .join, .admission:
                throw .invalid(field: "type", reason: "\(type) instead of a Welcome")
            }
        }
        if case .failure(let refusal) = answer, refusal.showsRival {
            link.transport.noteRival(link.peer.id, at: endpoint)
        }
        switch answer {
        case .some where link.isVisit:
            refused("the visit is over")
        case .success(let welcome):
            let objection = link.transport.rules.objection(
                to: welcome, from: link.peer.id, nonce: nonce)
            if let objection { refused(objection) } else { establish(welcome) }
        case .failure(let refusal):
            if refusal.code == .outlived {
                link.transport.emit(.outlived(link.peer.id, reason: refusal.text))
            }
            refused("server \(link.peer.id) refused us: \(refusal.text)")
            if [.removed, .otherDisk, .twin].contains(refusal.code) {
                link.transport.emit(.dismissed(reason: refusal.text))
            }
        case nil:
            return false
        }
        return true
    }

    private func readPong() throws(DecodingFailure) -> Bool {
        let number = try assembler.next(seal: &receiveSeal) {
            type, reader throws(DecodingFailure) -> UInt64 in
            guard type == .pong else {
                throw .invalid(field: "type", reason: "\(type) instead of a pong")
            }
            return try reader.read(UInt64.self, "pong.number")
        }
        guard let number else { return false }
        guard number >= lastPong, number <= lastPing else {
            throw .invalid(field: "pong.number", reason: "\(number) was not asked for")
        }
        lastPong = number
        roundTripTicks = Int(lastPing - number)
        if number == lastPing { confirmedAt = pingedAt }
        silentTicks = 0
        return true
    }

    private func establish(_ welcome: Welcome) {
        phase = .established
        level = welcome.level
        peerProcess = process(ofNonce: welcome.nonce)
        establishedAt = .now()
        roundTripTicks = link.transport.configuration.wholeTicks(since: confirmedAt)
        sendSeal = FrameSeal(
            diallerNonce: nonce, listenerNonce: welcome.nonce, direction: .fromDialler)
        receiveSeal = FrameSeal(
            diallerNonce: nonce, listenerNonce: welcome.nonce, direction: .fromListener)
        _ = batch.writeFrame(.confirm, seal: &sendSeal) { $0.writeInteger(welcome.nonce) }
        if let own = link.transport.configuration.introduction, link.kind == .main {
            _ = batch.writeFrame(.introduction, seal: &sendSeal) { $0.writeAddresses(of: own) }
        }
        flush()
        link.established(self)
        // The peer may only have paused. A quick pong then restores the short limit.
        if roundTripTicks > 0 { ping() }
    }

    private func refused(_ reason: String) {
        close()
        link.refused(reason, at: endpoint)
    }

    private func fail(_ reason: String) {
        link.obstacle = reason
        if !link.isVisit { link.transport.reportViolation(reason, about: link.peer.id) }
        close()
    }
}

extension PeerFrame {
    /// Whether this is an AppendEntries without entries (§5.2).
    var isHeartbeat: Bool {
        guard case .raft(let message) = self, case .appendEntries(let request) = message.body
        else { return false }
        return request.entries.isEmpty
    }
}
