package import LatchMachine
package import NIOCore

/// Receives the result of one call. The node calls it on `loop`, at most once.
package protocol ReplySink: AnyObject, Sendable {
    /// The caller's event loop.
    var loop: any EventLoop { get }
    /// Whether the caller can ask another node if this one cannot help. False for Atomix clients:
    /// any failure is final for them, so their calls wait instead (AC1).
    var canAskElsewhere: Bool { get }
    /// The latch that the caller wants to see right after its command; nil if it needs only the
    /// answer.
    var shownLatch: PrimitiveName? { get }
    /// Gets the answer if the command is applied after this sink has heard of no outcome.
    var lateSink: (any ReplySink)? { get }
    /// The longest time for which its keep-alive may wait for others.
    var longestDelayMilliseconds: UInt64 { get }
    /// Whether its client says that no other keep-alive waits for this one.
    var isSteady: Bool { get }
    /// Whether the caller wants to hear soon that this node cannot decide its keep-alive. The
    /// clients of Atomix and etcd do not: a failure may end their session.
    var renewsElsewhere: Bool { get }
    /// The grants that the caller wants to hear about with the renewal of their lease.
    var claims: [GrantClaim] { get }
    func complete(_ result: NodeResult)
}

extension ReplySink {
    package var canAskElsewhere: Bool { false }
    package var shownLatch: PrimitiveName? { nil }
    package var lateSink: (any ReplySink)? { nil }
    package var longestDelayMilliseconds: UInt64 { .max }
    package var isSteady: Bool { false }
    package var renewsElsewhere: Bool { false }
    package var claims: [GrantClaim] { [] }
}

/// Receives what a node says about itself. The node calls it on `loop`, at most once.
package struct Reply<Value: Sendable>: Sendable {
    package let loop: any EventLoop
    package let complete: @Sendable (Result<Value, NodeFailure>) -> Void

    package init(
        on loop: any EventLoop,
        _ complete: @escaping @Sendable (Result<Value, NodeFailure>) -> Void
    ) {
        self.loop = loop
        self.complete = complete
    }
}

/// Receives the frames of one Events stream, after the answer to its opening.
package protocol SubscriberSink: ReplySink {
    /// Delivers the next frame, in order and without a gap.
    func deliver(_ frame: Frame)
    /// Ends the stream here, because another connection serves it now, or because this node can no
    /// longer serve it without a gap.
    func abandon(_ reason: AbandonReason)
}

/// Observes one latch. The node calls it on `loop`, in order.
///
/// A few calls may still arrive after the sink has stopped observing.
package protocol ObserverSink: AnyObject, Sendable {
    /// The observer's event loop.
    var loop: any EventLoop { get }
    /// Shows the latch as this node has applied it, first at once and then after every change.
    /// Changes of one turn are shown together. A nil view means that there is no such latch at
    /// `index`. `index` never goes back.
    func show(_ view: LatchView?, index: UInt64)
    /// Ends the observation, because the node is stopping or has too many observers.
    func end(_ failure: NodeFailure)
}

/// The participant whose place a client wants to know.
package struct Interest: Sendable {
    package let latch: PrimitiveName
    package let key: ParticipantKey
    package let participant: String
    /// Whether the client wants every position. Otherwise it waits for the end of its wait.
    package let reportsPosition: Bool
    /// Whether the client wants only the first place.
    package let isOnce: Bool
    /// The number of latches that it asks for. `latch` and `key` are those of the first, and the
    /// others have the next request ids.
    package let groupSize: Int

    package init(
        _ latch: PrimitiveName, _ key: ParticipantKey, participant: String,
        reportsPosition: Bool = true, isOnce: Bool = false, groupSize: Int = 1
    ) {
        self.latch = latch
        self.key = key
        self.participant = participant
        self.reportsPosition = reportsPosition
        self.isOnce = isOnce
        self.groupSize = groupSize
    }

    /// Whether no other place follows this one. A holder under a lease hears from its lease.
    package func isLast(_ place: Place) -> Bool {
        switch place.standing {
        case .busy, .skipped, .out: true
        case .holding: isOnce || key.isOfLease
        case .queued: isOnce
        }
    }
}

/// Follows one participant, after the answer to its command. The node calls it on `loop`, in order.
///
/// A few calls may still arrive after the sink has stopped following.
package protocol PlaceSink: ReplySink {
    var interest: Interest { get }
    /// The sink under whose name the client cancels. Only a relay has another one than itself.
    var follower: any PlaceSink { get }
    /// Whether the client repeats its command for as long as it waits.
    var isPoll: Bool { get }
    /// Shows the place as this node has applied it: first together with the answer, and then as
    /// ``Contenders`` describes. The node forgets the sink after its last place.
    func show(_ place: Place, index: UInt64)
    /// Ends the reports, because the node is stopping or serves too many participants.
    func end(_ failure: NodeFailure)
}

extension PlaceSink {
    package var follower: any PlaceSink { self }
    package var isPoll: Bool { false }
}

/// Watches one lease, after the answer to its read. The node calls it on `loop`, in order.
package protocol LeaseSink: AnyObject, Sendable {
    var loop: any EventLoop { get }
    /// Shows the lease after a loss or a drain, and at its end. The node then forgets the sink.
    func show(_ report: LeaseReport)
    /// Ends the watch, because the node is stopping.
    func end(_ failure: NodeFailure)
}

/// Why a node stops serving a stream without a CLOSE frame.
package enum AbandonReason: Sendable {
    /// A client re-opened the stream, here or on another node (AE4).
    case takenOver
    /// The latch's ring has lost frames that the stream needs. `after` is the last response id that
    /// was served. `index` is the entry or snapshot from which the node learned this.
    case lagged(after: UInt64, index: UInt64)
    case shuttingDown
}

/// Names one watcher of any kind to the node.
package enum WatcherHandle: Sendable {
    case subscriber(StreamKey, any SubscriberSink)
    case observer(PrimitiveName, any ObserverSink)
    case participant(any PlaceSink)
    case lease(LeaseID, any LeaseSink)
    /// A watch of keys that has begun.
    case keys(any KeyWatchSink)
}

/// One call of a client.
package enum NodeRequest: Sendable {
    /// A command for the log. See ``CommandEnvelope/slot``.
    case command(Command, slot: Int = 0, any ReplySink)
    /// A command that joins or acquires a latch. Once it is applied, the sink follows the
    /// participant.
    case join(Command, any PlaceSink)
    /// A command that opens an Events stream. Its sink becomes the stream's subscriber on this
    /// node.
    case subscribe(Command, any SubscriberSink)
    /// A keep-alive. The node puts several of them into one entry.
    indirect case renew(Renewal, any ReplySink)
    /// A linearizable read.
    indirect case read(ReadQuery, any ReplySink)
    /// The node's current status.
    indirect case status(Reply<NodeStatus>)
    /// Shows the latch to the sink, first and after every change. The first time comes once this
    /// node has applied the entry at `minimumIndex` and everything that is already committed.
    indirect case observe(PrimitiveName, minimumIndex: UInt64, any ObserverSink)
    /// The watcher's client is gone, or wants no more news.
    indirect case cancel(WatcherHandle)
    /// The latch as this node has applied it, at once, even if it is old.
    indirect case localView(PrimitiveName, Reply<LocalView>)
    /// The whole state as this node has applied it, at once, even if it is old.
    indirect case localCopy(Reply<MachineCopy>)
    /// A change of the members. Only the leader fulfils it.
    indirect case changeMembers(MemberRequest, Reply<MemberAnswer>)
    indirect case keyed(KeyRequest)
}

extension NodeRequest {
    /// Tells the caller at once. Any thread may call this.
    func refuse(_ failure: NodeFailure) {
        if let sink = caller {
            return sink.loop.execute { sink.complete(.failed(failure)) }
        }
        switch self {
        case .observe(_, _, let sink): sink.loop.execute { sink.end(failure) }
        case .status(let reply): reply.loop.execute { reply.complete(.failure(failure)) }
        case .localView(_, let reply): reply.loop.execute { reply.complete(.failure(failure)) }
        case .localCopy(let reply): reply.loop.execute { reply.complete(.failure(failure)) }
        case .changeMembers(_, let reply): reply.loop.execute { reply.complete(.failure(failure)) }
        case .command, .join, .renew, .read, .subscribe, .cancel, .keyed: break
        }
    }

    /// The caller that waits for a decision of the cluster; nil if the node acts by itself.
    var caller: (any ReplySink)? {
        switch self {
        case .command(_, _, let sink), .renew(_, let sink), .read(_, let sink): sink
        case .join(_, let sink): sink
        case .subscribe(_, let sink): sink
        case .keyed(let request): request.caller
        case .status, .observe, .cancel, .localView, .localCopy, .changeMembers: nil
        }
    }
}

/// The question of a linearizable read.
package enum ReadQuery: Sendable {
    /// Atomix Get. It needs a live session, and waits for its commands up to `requestID`.
    case get(PrimitiveName, SessionID, requestID: UInt64)
    /// One latch with its ledger, without a session.
    case view(PrimitiveName)
    /// The same, and the operator who last deleted a latch of this name.
    case history(PrimitiveName)
    /// Latches in order of (namespace, name), after `after`.
    case list(namespace: String?, prefix: String, after: PrimitiveName?, limit: Int)
    /// The same for jobs.
    case jobs(namespace: String?, prefix: String, after: PrimitiveName?, limit: Int)
    /// The names of all latches, or of those in one namespace.
    case primitives(namespace: String?)
    /// The rules.
    case access
    /// A lease. If it lives, the sink watches it from then on.
    case lease(LeaseID, any LeaseSink)
    /// Keys of etcd's API, or their leases.
    case keyed(KeyQuery)
    /// Begins a watch of keys. The sink must also be that of the read.
    case watch(any KeyWatchSink)
}

/// The result of a call.
package enum NodeResult: Sendable {
    /// The command was applied (or rejected by the machine) at `index`.
    case answer(Answer, index: UInt64)
    /// A keep-alive was applied. The values are: whether its session is alive, how long it lives
    /// after the renewal (in log time), and its latch right after the renewal. If it is not alive,
    /// the last two are 0 and nil.
    indirect case renewed(Bool, timeoutMilliseconds: UInt64, LatchView?)
    /// The answer to the renewal or the read of a lease.
    indirect case lease(LeaseReport)
    /// The answer to a Get: the latch, read at `index`.
    indirect case latch(LatchState, index: UInt64)
    case unknownSession
    /// The latch with its ledger, at `index`; nil if it does not exist. Also the answer to a
    /// command whose caller wants to see the latch.
    indirect case view(LatchView?, index: UInt64)
    indirect case history(NameHistory)
    case latches([LatchView], index: UInt64)
    case jobs([JobView])
    case primitives([PrimitiveName])
    indirect case access(AccessRules, index: UInt64)
    indirect case failed(NodeFailure)
}

/// A latch as one node has applied it.
package struct LocalView: Sendable {
    /// Nil if there is no such latch.
    package let latch: LatchView?
    package let index: UInt64
    /// Everything that was committed this long ago is applied: 0 on a leader that serves, nil on a
    /// node that was never up to date.
    package let ageMilliseconds: UInt64?

    package init(_ latch: LatchView?, index: UInt64, ageMilliseconds: UInt64?) {
        self.latch = latch
        self.index = index
        self.ageMilliseconds = ageMilliseconds
    }
}

/// Why the node could not decide a call.
package enum NodeFailure: Error, Equatable {
    /// Nothing was done: no leader was found in time.
    case noLeader
    /// Nothing was done: the others have a leader, but this node does not hear it.
    case leftOut
    /// Nothing was done: another cluster of the same name runs. See ``Rivalry``.
    case standsBack(String)
    /// Nothing was done: a limit of this node or of the leader is reached.
    case overloaded(String)
    /// The command may or may not have been applied. A retry with the same request id tells.
    case outcomeUnknown
    /// Nothing was done: the command is above the level of the cluster or of its leader.
    case notUnderstood
    /// The session's earlier request ids did not come in time.
    case gap
    /// Nothing was done: the node is stopping.
    case shuttingDown
    /// Nothing was done: the caller lacks a right.
    case denied(Denial)
    /// Nothing was done: the disk of this node does not answer. Another node can do it.
    case stuckDisk
    /// Nothing was done: the cluster takes no more leases.
    case leaseLimit(String)
}
