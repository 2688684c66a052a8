import Logging
public import ServiceLifecycle
import Synchronization

/// A participant of one latch that runs as a service of swift-service-lifecycle. It joins the
/// latch, does its work while it holds the latch, and joins again after every loss.
///
/// ```swift
/// let latch = try Latch("payments/primary", on: cluster) { grant in
///     try await settlePayments(fencedBy: grant.fencingToken)
/// }
/// let group = ServiceGroup(services: [cluster, latch], logger: logger)
/// try await group.run()
/// ```
///
/// The work is cancelled as soon as the grant is lost or its deadline passes, even without a
/// network. The work of the next grant begins only after the work of the last one has ended.
///
/// The service steps down when it is asked to drain: it cancels the work, waits for its end, leaves
/// the latch, and joins again. The grant stays valid until the work has ended, or the time of the
/// drain is over. A service without work only shows the request in its grant.
///
/// On graceful shutdown the service cancels the work, waits for its end, and then leaves the latch.
/// The next participant holds it at once. See <doc:Adopting-LatchClient-in-your-service>.
public final class Latch: Service {
    /// The settings of a ``Latch``.
    public struct Configuration: Sendable {
        /// The namespace of the latch.
        public var namespace: String = LatchCluster.defaultNamespace
        /// The participant's name in the queue. Nil: a random id.
        public var participant: String?
        /// How long the participant keeps its place after its last keep-alive: 10 ms to 24 h.
        public var ttl: Duration = .seconds(10)
        /// The number of participants that may hold the latch at once: 1 to 1000. All participants
        /// must name the same number, or ``Latch/run()`` throws.
        public var slots: Int = 1
        /// The shortest time from the beginning of any term of the latch to a grant for this
        /// participant: at most 400 days. After a skip it joins again when the interval is over.
        public var minimumInterval: Duration = .zero
        /// Whether to hold the latch as one of many readers. Not with ``slots``,
        /// ``minimumInterval``, ``priority`` or ``preempt``.
        public var shared: Bool = false
        /// The participant waits before all of lower priority. It may be negative.
        public var priority: Int = 0
        /// Whether to ask a holder of lower priority to drain.
        public var preempt: Bool = false
        /// The time that such a holder gets: 1 ms to 24 h.
        public var drain: Duration = LatchCluster.defaultDrain
        /// Whether a preemptor may ask this participant to drain. Without ``priority`` or
        /// ``preempt`` it then keeps the latch until its work has ended, however long that takes.
        public var preemptible: Bool = true
        /// Whether and when to join again after a loss, or after it has stepped down.
        public var rejoin: RejoinPolicy = .default
        /// How long the work may take to end on shutdown. After that time the deadline of the grant
        /// no longer moves, so the latch is free after the TTL even if the work never ends.
        /// If a preemptor can take the latch by force, a drain gives the work this time too, or its
        /// own if that is longer. ``LatchCluster/elect(_:options:_:)`` has no such limit.
        public var shutdownPatience: Duration = .seconds(10)

        /// Creates the default settings.
        public init() {}
    }

    /// The name of the latch.
    public let name: String
    /// The settings that this latch was created with.
    public let configuration: Configuration

    private let request: ParticipationRequest
    private let cluster: LatchCluster
    private let work: (@Sendable (Grant) async throws -> Void)?
    private let board = StateBoard()
    /// The current participation. Nil between two of them.
    private let hold = Mutex<LatchHold?>(nil)

    /// Creates a participant. It takes part in the latch while ``run()`` runs.
    /// - Parameters:
    ///   - name: The latch. It is created if it does not exist.
    ///   - cluster: The cluster of the latch.
    ///   - configuration: The settings.
    ///   - work: Runs once for each grant, and is cancelled when the grant is over. If it returns,
    ///     the latch stays held. If it throws, the latch is left and ``run()`` throws the error.
    ///     Nil: follow ``states`` instead.
    /// - Throws: ``LatchError`` (`invalidArgument`).
    public init(
        _ name: String, on cluster: LatchCluster, configuration: Configuration = Configuration(),
        whileHolding work: (@Sendable (Grant) async throws -> Void)? = nil
    ) throws {
        var request: ParticipationRequest = try configuration.options.request(for: name)
        request.isStandby = true
        request.isBlock = work != nil
        self.request = request
        self.name = name
        self.configuration = configuration
        self.cluster = cluster
        self.work = work
    }

    /// The participant's name in the queue.
    public var participant: String { request.participant }

    /// The current state.
    public var state: ParticipantState {
        // A deadline may have passed since the last message. Apply it first.
        hold.withLock { $0 }?.participation.advance()
        return board.current
    }

    /// The current state and all later ones. Each call creates a new sequence, which ends with
    /// ``run()``.
    public var states: ParticipantStates { board.states() }

    /// The current grant. Nil if this participant does not hold the latch at this moment.
    public var grant: Grant? { state.grant.flatMap { $0.isValid ? $0 : nil } }

    /// Publishes a short text for those who read the latch. See ``LatchHold/publish(_:)``.
    public func publish(_ value: String) async throws {
        try await currentHold().publish(value)
    }

    /// Passes the latch to a participant that waits. This participant goes to the end of the queue.
    ///
    /// The call first checks that `participant` waits. Then ``grant`` is nil and the work is
    /// cancelled, but the call does not wait for its end. If the work of the two must not overlap,
    /// end it before the call.
    /// - Throws: ``LatchError``: `grantLost` if this participant does not hold the latch,
    ///   `notFound` if no such participant waits. If the check fails, the latch stays held. After a
    ///   later error this participant joins again.
    public func handOver(to participant: String) async throws {
        try await currentHold().handOver(to: participant)
    }

    private func currentHold() throws -> LatchHold {
        guard let hold = hold.withLock({ $0 }) else {
            throw LatchError(.grantLost, "this participant does not hold \(quoted(name))")
        }
        return hold
    }

    // MARK: Running

    /// Takes part in the latch until graceful shutdown, cancellation, or an error of the work.
    /// - Throws: The error of the work. ``LatchError`` if the cluster refuses for good.
    public func run() async throws {
        let work = LatchWork(
            work, of: request, patience: configuration.shutdownPatience, log: cluster.calls.log)
        defer {
            board.show(.idle)
            board.finish()
        }
        let participating = Task(executorPreference: LibraryThread.releases) {
            try await self.takePart(with: work)
        }
        try await withTaskCancellationOrGracefulShutdownHandler {
            try await participating.value
        } onCancelOrGracefulShutdown: {
            participating.cancel()
        }
        await cluster.calls.log.flush()
        if let failure = work.failure { throw failure }
    }

    private func takePart(with work: LatchWork) async throws {
        var schedule = RejoinSchedule(policy: configuration.rejoin)
        while true {
            let began = ContinuousClock.now
            let reason: LossReason
            var restOfInterval: Duration = .zero
            do {
                reason = try await takePartOnce(with: work)
                schedule.noteStay(.now - began)
            } catch  where Task.isCancelled {
                return
            } catch let error as LatchError where error.mayPass {
                reason = .failed(error.description)
                if let since = error.sinceLastTerm {
                    restOfInterval = request.minimumInterval - since
                }
            }
            guard !Task.isCancelled, work.failure == nil,
                let pause = schedule.pause(after: reason, random: .random(in: 0..<1))
            else { return }
            board.show(.idle)
            let time: Duration = max(pause, restOfInterval)
            cluster.calls.log.say(
                .info, "joining again in \(readable(time)): \(reason)", of: request)
            try? await rest(for: time)
        }
    }

    /// Joins, and works under each grant until the place is lost, the work fails, or the task is
    /// cancelled. Always ends the work first, and then leaves the latch.
    private func takePartOnce(with work: LatchWork) async throws -> LossReason {
        let hold = try await LatchHold(request, on: cluster) { [board] state in
            board.show(state)
            // The task that follows the states may wait behind many releases.
            if case .lost = state { work.cancel() }
        }
        self.hold.withLock { $0 = hold }
        defer { self.hold.withLock { $0 = nil } }
        let last: Grant? = await work.follow(hold)
        let result: Result<LossReason, any Error>
        do {
            result = .success(try await hold.waitForEnd())
        } catch {
            result = .failure(error)
        }
        work.cancel()
        let patience = Task(executorPreference: LibraryThread.releases) { [configuration] in
            try await rest(for: configuration.shutdownPatience)
            hold.stopRenewing()
        }
        await work.waitForEnd()
        patience.cancel()
        // If no node confirms this, the latch is free after the TTL.
        try? await hold.leave()
        await cluster.finishShutdown(after: hold.participation)
        if let failure = hold.failure { throw failure }
        let reason: LossReason = try result.get()
        // The operator wants the participant out for a while, however it has left.
        return reason == .resigned && last?.drain?.kind == .eviction ? .evicted : reason
    }
}

extension LatchCluster: Service {
    /// Waits for graceful shutdown or cancellation, and then closes all connections. In a service
    /// group, list the cluster before the services that use it: a group shuts down in reverse
    /// order.
    public func run() async throws {
        try? await gracefulShutdown()
        await shutdown()
    }
}
