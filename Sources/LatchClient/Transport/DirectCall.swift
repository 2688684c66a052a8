import GRPCCore
import NIOCore
import SwiftProtobuf
import Synchronization

/// A call with one request, whose responses are handled on the thread of the connection. It needs
/// no task and no timer of its own, and it can outlast its attempt. So writes use it.
struct DirectCall: Sendable {
    /// Completes when the caller stops waiting. Fail it to drop the call: the stream then gets a
    /// short time to end by itself, see ``grace``.
    typealias End = EventLoopPromise<Void>

    let method: MethodDescriptor
    let metadata: Metadata
    let request: [UInt8]
    /// The time after which the first response is late.
    let timeout: Duration
    /// The time limit for each response.
    let patience: Duration
    let overlap: Overlap
    /// Whether the call fails if the stream ends before `onResponse` has returned true.
    let isStream: Bool
    /// Receives each response. Returns true if the caller needs nothing more of this stream.
    let onResponse: @Sendable ([UInt8]) throws -> Bool

    /// How long a stream that nobody waits for may take to end by itself. Proxies and older nodes
    /// close the connection of a client that resets many streams.
    static let grace: Duration = .seconds(2)

    static let silence = RPCError(code: .deadlineExceeded, message: "no answer in time")
}

extension Calls {
    /// Makes a ``DirectCall``. Returns when the stream ends, or `onResponse` returns true.
    /// - Parameter onStart: Receives the means to drop the call, before the request is sent.
    func call(
        _ method: MethodDescriptor, _ request: some Message, in attempt: Attempt,
        isStream: Bool = false, onStart: (DirectCall.End) -> Void = { _ in },
        onResponse: @escaping @Sendable ([UInt8]) throws -> Bool = { _ in false }
    ) async throws {
        var metadata = Metadata()
        cluster.sign(&metadata)
        let sentAt: ContinuousClock.Instant = now
        let call = DirectCall(
            method: method, metadata: metadata, request: try request.serializedBytes(),
            timeout: attempt.options.timeout ?? firstAnswerTime,
            patience: settings.streamPatience, overlap: attempt.overlap, isStream: isStream,
            onResponse: { [overlap = attempt.overlap, endpoint = attempt.endpoint] bytes in
                let last: Endpoint? = overlap.responder.withLock { exchange(&$0, with: endpoint) }
                if last == nil { self.noteWrite(took: self.now - sentAt) }
                return try onResponse(bytes)
            })
        do {
            try await attempt.overlap.run {
                try await attempt.transport.perform(call, onStart: onStart)
            }
        } catch let error as RPCError {
            cluster.record(refusal: error, of: attempt.endpoint)
            // If every write outlasts the timeout, only this gives the next one enough time.
            if error.code == .deadlineExceeded, attempt.overlap.responder.withLock({ $0 == nil }) {
                noteWrite(took: settings.timeout)
            }
            throw error
        }
    }

    /// Makes a unary ``DirectCall``. The response may be that of an earlier attempt.
    func write<Response: Message>(
        _ method: MethodDescriptor, _ request: some Message, in attempt: Attempt
    ) async throws -> (response: Response, sentAt: ContinuousClock.Instant) {
        let (sentAt, era): (ContinuousClock.Instant, Int) = (now, cluster.era)
        let overlap: Overlap = attempt.overlap
        try await call(
            method, request, in: attempt,
            onResponse: { bytes in
                overlap.reply.withLock { $0 = .init(bytes: bytes, sentAt: sentAt, era: era) }
                return false
            })
        guard let reply = overlap.reply.withLock({ $0.take() }), reply.era == cluster.era else {
            throw RPCError.endOfStream
        }
        return (try Response(serializedBytes: reply.bytes), reply.sentAt)
    }
}

/// Sends the request of a ``DirectCall``, and passes on its responses.
final class DirectCallHandler: ChannelInboundHandler {
    typealias InboundIn = RPCResponsePart<[UInt8]>
    typealias OutboundOut = RPCRequestPart<[UInt8]>

    private let call: DirectCall
    private let end: DirectCall.End
    private let channel: any Channel
    private let watch: SilenceWatch
    private var isAwaited = true
    private var isLate: Bool = false
    private var hasWon: Bool = false

    init(_ call: DirectCall, end: DirectCall.End, channel: any Channel, watch: SilenceWatch) {
        self.call = call
        self.end = end
        self.channel = channel
        self.watch = watch
    }

    func handlerAdded(context: ChannelHandlerContext) {
        watch.allow(call.timeout, to: self)
        end.futureResult.assumeIsolated().whenComplete { _ in
            self.isAwaited = false
            if self.isLate, !self.hasWon { return self.channel.close(promise: nil) }
            if self.watch.watches(self) { self.watch.allow(DirectCall.grace, to: self) }
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        watch.forget(self)
        if isAwaited { end.fail(RPCError(code: .unavailable, message: "the connection was lost")) }
    }

    func channelActive(context: ChannelHandlerContext) {
        guard isAwaited else { return context.close(promise: nil) }
        context.write(wrapOutboundOut(.metadata(call.metadata)), promise: nil)
        context.write(wrapOutboundOut(.message(call.request)), promise: nil)
        context.close(mode: .output, promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard isAwaited else { return }
        switch unwrapInboundIn(data) {
        case .metadata: break
        case .message(let bytes):
            guard claim() else { return }
            do {
                if try call.onResponse(bytes) { return end.succeed() }
                if isAwaited { watch.allow(call.patience, to: self) }
            } catch {
                end.fail(error)
            }
        case .status(let status, let trailers):
            guard let error = RPCError(status: status, metadata: trailers) else {
                return hasWon && !call.isStream ? end.succeed() : end.fail(RPCError.endOfStream)
            }
            // Another attempt would get the same final refusal.
            if case .fail = CallVerdict(error), !claim() { return }
            end.fail(error)
        }
    }

    private func claim() -> Bool {
        hasWon = hasWon || call.overlap.claim(for: end)
        return hasWon
    }

    fileprivate func cut() {
        if isAwaited, !hasWon, !isLate, call.patience > call.timeout {
            isLate = true
            watch.allow(call.patience - call.timeout, to: self)
            return call.overlap.noteSilence(of: end)
        }
        end.fail(DirectCall.silence)
        channel.close(promise: nil)
    }
}

/// Cuts the direct calls of one connection that are silent for too long. They share one timer,
/// because NIO searches all timers of a thread to cancel one. Use it only on its event loop.
final class SilenceWatch {
    private let loop: any EventLoop
    private var limits: [ObjectIdentifier: (call: DirectCallHandler, until: NIODeadline)] = [:]
    private var nextLook: NIODeadline = .distantFuture

    init(on loop: any EventLoop) {
        self.loop = loop
    }

    fileprivate func watches(_ call: DirectCallHandler) -> Bool {
        limits[ObjectIdentifier(call)] != nil
    }

    fileprivate func allow(_ silence: Duration, to call: DirectCallHandler) {
        let until = NIODeadline.now() + TimeAmount(min(silence, KeepAliveSchedule.longest))
        limits[ObjectIdentifier(call)] = (call, until)
        look(at: until)
    }

    fileprivate func forget(_ call: DirectCallHandler) {
        limits[ObjectIdentifier(call)] = nil
    }

    private func look(at moment: NIODeadline) {
        guard moment < nextLook else { return }
        nextLook = moment
        loop.assumeIsolated().scheduleTask(deadline: moment) {
            guard self.nextLook == moment else { return }
            self.nextLook = .distantFuture
            for (call, until) in self.limits.values where until <= .now() {
                self.forget(call)
                call.cut()
            }
            if let next = self.limits.values.map(\.until).min() { self.look(at: next) }
        }
    }
}
