import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import NIOCore
import SwiftProtobuf

// The unary forms of Acquire, WatchLease and Observe.
extension LatchService {
    @Sendable func pollAcquire(
        _ call: Call, _ request: Latchd_V1_PollAcquireRequest
    ) throws(Failure) {
        guard request.hasAcquire else { throw .invalid("acquire is missing") }
        let acquisition: Acquisition = try LatchRequest.acquisition(request.acquire)
        // A client that forgot it would hold another latch than all others do.
        guard !([acquisition.latch] + acquisition.also).contains(where: \.namespace.isEmpty) else {
            throw .noNamespace
        }
        let interest: Interest = Interest(acquisition, request.acquire)
        let poll: PlacePoll = PlacePoll(call, node, request, interest)
        node.submit(.join(.acquire(acquisition), poll), from: call.caller)
    }

    @Sendable func pollLease(_ call: Call, _ request: Latchd_V1_PollLeaseRequest) throws(Failure) {
        let lease: LeaseID = try LatchRequest.lease(request.leaseID)
        try Poll.check(version: request.version)
        let poll: LeasePoll = LeasePoll(call, node, request, lease)
        node.submit(.read(.lease(lease, poll), poll), from: call.caller)
    }

    @Sendable func pollLatch(_ call: Call, _ request: Latchd_V1_PollLatchRequest) throws(Failure) {
        let name: PrimitiveName = try LatchRequest.name(request.latch, isPresent: request.hasLatch)
        try Poll.check(version: request.version)
        let poll: LatchPoll = LatchPoll(call, node, request, name)
        // The node itself would wait for a leader without a limit.
        poll.wait()
        node.submit(.observe(name, minimumIndex: 0, poll), from: call.caller)
    }
}

private protocol PollRequest {
    var pollMs: UInt64 { get }
    var hasPollMs: Bool { get }
}

extension Latchd_V1_PollAcquireRequest: PollRequest {}
extension Latchd_V1_PollLeaseRequest: PollRequest {}
extension Latchd_V1_PollLatchRequest: PollRequest {}

/// A call whose answer waits for news, or for the end of its time. Only the call's event loop may
/// touch it.
private class Poll: @unchecked Sendable {
    let call: Call
    private let node: LatchNode
    private var due: NIODeadline
    /// The answer if nothing happens.
    private var quiet: (any SwiftProtobuf.Message)?
    private var timer: Scheduled<Void>?

    /// The default time of a poll. It is also the longest wait at a node that is not ready. It is
    /// below the 5 s of many clients' timeouts, and no round `wait_ms` ends between two polls.
    private static let usual: TimeAmount = .milliseconds(4_700)

    /// A poll keeps this text while it waits.
    static func check(version: String) throws(Failure) {
        guard version.utf8.count <= 64 else {
            throw .invalid("version is damaged: send the text of the last answer, or none")
        }
    }

    init(_ call: Call, _ node: LatchNode, _ request: some PollRequest) {
        self.call = call
        self.node = node
        let now: NIODeadline = call.loop.now
        let wanted: TimeAmount =
            request.hasPollMs ? .milliseconds(Int64(min(request.pollMs, 60_000))) : Self.usual
        let left: TimeAmount? = call.deadline.map { .nanoseconds(($0 - now).nanoseconds / 10 * 9) }
        due = now + min(wanted, left ?? wanted)
        // The client may be gone, so the poll waits no longer.
        call.onHalfClose = { [weak self] in
            self?.due = now
            if self?.timer != nil { self?.wait() }
        }
    }

    var loop: any EventLoop { call.loop }
    var canAskElsewhere: Bool { true }

    /// The name under which the node knows this watcher.
    var handle: WatcherHandle? { nil }

    func failure(for cause: NodeFailure) -> Failure { Failure(cause) }

    /// Answers with news at once. Any other response waits.
    final func offer(_ response: some SwiftProtobuf.Message, isNews: Bool) {
        guard call.isOpen else { return stop() }
        guard isNews || loop.now >= due else {
            quiet = response
            return wait()
        }
        stop()
        call.reply(response)
    }

    final func wait() {
        call.onCancel = { [self] in stop() }
        timer?.cancel()
        let look: NIODeadline = min(loop.now + Self.usual, quiet == nil ? .distantFuture : due)
        timer = loop.scheduleTask(deadline: look) { [self] in
            // A node that is not ready may have missed the news.
            guard let quiet, node.status.readiness == .ready else { return end(.noLeader) }
            offer(quiet, isNews: false)
        }
    }

    final func end(_ cause: NodeFailure) { fail(failure(for: cause)) }

    final func fail(_ failure: Failure) {
        stop()
        if call.isOpen { call.fail(failure) }
    }

    private func stop() {
        timer?.cancel()
        timer = nil
        if let handle { node.submit(.cancel(handle), from: call.caller) }
    }
}

private final class PlacePoll: Poll, PlaceSink, @unchecked Sendable {
    let interest: Interest
    let isPoll: Bool = true
    private var isFollowed: Bool = false

    init(_ call: Call, _ node: LatchNode, _ request: some PollRequest, _ interest: Interest) {
        self.interest = interest
        super.init(call, node, request)
    }

    override var handle: WatcherHandle? { isFollowed ? .participant(self) : nil }

    override func failure(for cause: NodeFailure) -> Failure { .unfollowed(call: "PollAcquire") }

    func complete(_ result: NodeResult) {
        if case .answer(.placed, _) = result { return }
        fail(Subject(interest).failure(result))
    }

    func show(_ place: Place, index: UInt64) {
        isFollowed = !interest.isLast(place)
        guard !place.isOwnerOver else { return fail(Subject(interest).unknownSession) }
        offer(Latchd_V1_AcquireResponse(place, index: index), isNews: !isFollowed)
    }
}

private final class LeasePoll: Poll, ReplySink, LeaseSink, @unchecked Sendable {
    private let subject: Subject
    private let known: String

    init(_ call: Call, _ node: LatchNode, _ request: Latchd_V1_PollLeaseRequest, _ lease: LeaseID) {
        (subject, known) = (Subject(session: lease, isLease: true), request.version)
        super.init(call, node, request)
    }

    override var handle: WatcherHandle? { .lease(subject.session, self) }

    func complete(_ result: NodeResult) {
        guard case .lease(let report) = result else { return fail(subject.failure(result)) }
        show(report, isNews: false)
    }

    /// The version covers only the drains that fit into a report.
    func show(_ report: LeaseReport) { show(report, isNews: report.furtherDrains != nil) }

    private func show(_ report: LeaseReport, isNews: Bool) {
        guard report.losses != nil else { return fail(subject.unknownSession) }
        let state: Latchd_V1_LeaseState = Latchd_V1_LeaseState(subject.session, report, after: .max)
        let facts: Latchd_V1_LeaseState = .with {
            ($0.lossCount, $0.drains) = (state.lossCount, state.drains.map(\.timeless))
        }
        var response: Latchd_V1_PollLeaseResponse = Latchd_V1_PollLeaseResponse()
        response.version = facts == Latchd_V1_LeaseState() ? "" : facts.fingerprint
        response.changed = isNews || response.version != known
        offer(response, isNews: response.changed)
    }
}

private final class LatchPoll: Poll, ObserverSink, @unchecked Sendable {
    private let name: PrimitiveName
    private let known: String

    init(
        _ call: Call, _ node: LatchNode, _ request: Latchd_V1_PollLatchRequest,
        _ name: PrimitiveName
    ) {
        (self.name, known) = (name, request.version)
        super.init(call, node, request)
    }

    override var handle: WatcherHandle? { .observer(name, self) }

    func show(_ view: LatchView?, index: UInt64) {
        var response: Latchd_V1_PollLatchResponse = Latchd_V1_PollLatchResponse()
        if let view { response.state = Latchd_V1_LatchState(view) }
        var facts: Latchd_V1_LatchState = response.state
        (facts.drains, facts.priorityPauseMs) = (facts.drains.map(\.timeless), 0)
        (response.version, response.index) = (view == nil ? "none" : facts.fingerprint, index)
        response.changed = response.version != known
        offer(response, isNews: response.changed)
    }
}

extension Latchd_V1_DrainState {
    /// The passing of time is no change.
    fileprivate var timeless: Self {
        var drain: Self = self
        drain.remainingMs = 0
        return drain
    }
}

extension SwiftProtobuf.Message {
    /// FNV-1a of the encoding. All nodes get the same for a message without maps.
    fileprivate var fingerprint: String {
        let bytes: [UInt8] = (try? serializedBytes()) ?? []
        let hash: UInt64 = bytes.reduce(0xCBF2_9CE4_8422_2325) {
            ($0 ^ UInt64($1)) &* 0x100_0000_01B3
        }
        return String(hash, radix: 16)
    }
}
