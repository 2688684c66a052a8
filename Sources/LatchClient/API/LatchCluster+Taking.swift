extension LatchCluster {
    // MARK: Taking part

    /// Waits for a latch, runs `body` while this client holds it, and then leaves it.
    ///
    /// ```swift
    /// try await cluster.withLatch("nightly-report") { grant in
    ///     for page in pages {
    ///         try grant.check()
    ///         try await write(page, fencedBy: grant.fencingToken)
    ///     }
    /// }
    /// ```
    ///
    /// The task of `body` is cancelled when the latch is lost, when the deadline of the grant
    /// passes, or when the caller is cancelled. `body` must then stop at once.
    ///
    /// The latch is left after `body` has returned or thrown. If the place in the queue is lost
    /// before the grant, this method joins again.
    /// - Parameters:
    ///   - name: The latch. It is created if it does not exist.
    ///   - namespace: The namespace of the latch.
    ///   - participant: The participant's name in the queue. Nil: a random id.
    ///   - ttl: How long the lease lives after its last keep-alive: 10 ms to 24 h, in whole
    ///     milliseconds. If this process dies, the next participant waits at most that long. All
    ///     participants of this client with the same TTL share one lease.
    ///   - wait: The longest time to wait for the latch. Nil: no limit. Zero: only try. The first
    ///     answer of the cluster may take up to ``LatchSettings/timeout`` in any case.
    ///   - body: The work that needs the latch.
    /// - Returns: The result of `body`, also if the grant was lost before `body` returned. The
    ///   loss is logged.
    /// - Throws: The error of `body`. ``LatchError``: `grantLost` if `body` stopped because the
    ///   grant was lost, `waitedTooLong` if `wait` has passed while another participant held the
    ///   latch, or another code if the cluster
    ///   refuses or does not answer. `CancellationError`.
    public func withLatch<Result: Sendable>(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), wait: Duration? = nil,
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl)
        return try await withLatch(name, options: options, wait: wait, body)
    }

    /// Runs `body` as one of several holders, or at most once in an interval. The rest is as in
    /// ``withLatch(_:namespace:participant:ttl:wait:_:)``.
    ///
    /// ```swift
    /// try await cluster.withLatch("shards", slots: 3) { try await serve(shard: $0.slot) }
    ///
    /// do {
    ///     try await cluster.withLatch("report", minimumInterval: .seconds(240), makeReport)
    /// } catch let error as LatchError where error.reason == .skipped {}
    /// ```
    /// - Parameters:
    ///   - slots: The number of participants that may hold the latch at once: 1 to 1000. The first
    ///     participant of an empty latch sets it, and all others must name the same number.
    ///   - minimumInterval: Skips `body` if a term of the latch began less than this long ago: at
    ///     most 400 days. The cluster checks it on arrival, and again when the turn comes. It
    ///     counts in log time, which stands still while the cluster has no leader.
    /// - Throws: Also ``LatchError`` with a ``LatchError/reason``: `skipped`, `slotsMismatch` or
    ///   `upgradeNeeded`. The code is `outcomeUnknown` instead of a skip if this call itself may
    ///   have begun the last term, without running `body`.
    public func withLatch<Result: Sendable>(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), wait: Duration? = nil,
        slots: Int = 1, minimumInterval: Duration = .zero,
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval)
        return try await withLatch(name, options: options, wait: wait, body)
    }

    /// The time that a preempted holder gets, unless the caller names another: 30 s.
    public static let defaultDrain: Duration = .seconds(30)

    /// Runs `body` as one of many readers, or before waiters of lower priority. The rest is as in
    /// ``withLatch(_:namespace:participant:ttl:wait:slots:minimumInterval:_:)``.
    ///
    /// ```swift
    /// try await cluster.withLatch("schema", shared: true) { _ in try await export() }
    /// ```
    /// - Parameters:
    ///   - shared: Whether to hold the latch together with up to 999 other readers. Any other
    ///     participant is a writer, and holds alone. A reader never passes a waiting writer, so do
    ///     not take a latch again under its own grant. A reader can have no slots, minimum
    ///     interval, priority or preemption.
    ///   - priority: The participant waits before all of lower priority. It may be negative.
    ///   - preempt: Whether to ask a holder of lower priority to drain: see ``Grant/isDraining``.
    ///     A holder that is not preemptible keeps the latch. Not with a `wait` of zero or a
    ///     minimum interval.
    ///   - drain: The time that this holder gets: 1 ms to 24 h. Then it loses its grant if it
    ///     has a priority or preempts itself. Any other holder of a library keeps it.
    /// - Throws: Also ``LatchError`` with the reason `upgradeNeeded` below cluster version 3.
    @_disfavoredOverload
    public func withLatch<Result: Sendable>(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), wait: Duration? = nil,
        slots: Int = 1, minimumInterval: Duration = .zero, shared: Bool = false, priority: Int = 0,
        preempt: Bool = false, drain: Duration = LatchCluster.defaultDrain,
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval, shared: shared, priority: priority, preempt: preempt,
            drain: drain)
        return try await withLatch(name, options: options, wait: wait, body)
    }

    /// Runs `body` under a latch, and may refuse preemption. The rest is as in the other forms.
    /// - Parameter preemptible: Whether a preemptor may ask this holder to drain. An operator
    ///   always may.
    public func withLatch<Result: Sendable>(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), wait: Duration? = nil,
        slots: Int = 1, minimumInterval: Duration = .zero, shared: Bool = false, priority: Int = 0,
        preempt: Bool = false, drain: Duration = LatchCluster.defaultDrain, preemptible: Bool,
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval, shared: shared, priority: priority, preempt: preempt,
            drain: drain, preemptible: preemptible)
        return try await withLatch(name, options: options, wait: wait, body)
    }

    /// Runs `body` under a latch that is taken with `options`. The rest is as in
    /// ``withLatch(_:namespace:participant:ttl:wait:slots:minimumInterval:_:)``.
    public func withLatch<Result: Sendable>(
        _ name: String, options: LatchOptions, wait: Duration? = nil,
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        try await run(options.request(for: name), wait: wait, body)
    }

    /// Runs `body` while this client holds all of several latches. Two such calls never deadlock,
    /// whatever the order of their names. The loss of one latch cancels `body`, and ends all. The
    /// rest is as in ``withLatch(_:namespace:participant:ttl:wait:_:)``.
    ///
    /// ```swift
    /// try await cluster.withLatches(["account/7", "account/3"]) { grants in
    ///     try await transfer(from: grants[0].fencingToken, to: grants[1].fencingToken)
    /// }
    /// ```
    /// - Parameters:
    ///   - names: 1 to 64 different latches. While the call waits, it keeps those that it has got.
    ///   - shared: Whether to take all as a reader.
    ///   - body: The work. It gets one grant for each latch, in the order of `names`.
    /// - Throws: Also ``LatchError`` with the reason `upgradeNeeded` below cluster version 3.
    public func withLatches<Result: Sendable>(
        _ names: [String], namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), wait: Duration? = nil,
        shared: Bool = false, _ body: @escaping @Sendable ([Grant]) async throws -> Result
    ) async throws -> Result {
        try await withLatches(
            names, namespace: namespace, participant: participant, ttl: ttl, wait: wait,
            shared: shared, preemptible: true, body)
    }

    /// Runs `body` under several latches. No preemptor asks for them unless `preemptible` is true.
    public func withLatches<Result: Sendable>(
        _ names: [String], namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), wait: Duration? = nil,
        shared: Bool = false, preemptible: Bool,
        _ body: @escaping @Sendable ([Grant]) async throws -> Result
    ) async throws -> Result {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, shared: shared,
            preemptible: preemptible)
        return try await withLatches(names, options: options, wait: wait, body)
    }

    /// Runs `body` under several latches that are taken with `options`. A group can have no slots,
    /// minimum interval, priority or preemption. The rest is as in
    /// ``withLatches(_:namespace:participant:ttl:wait:shared:_:)``.
    public func withLatches<Result: Sendable>(
        _ names: [String], options: LatchOptions, wait: Duration? = nil,
        _ body: @escaping @Sendable ([Grant]) async throws -> Result
    ) async throws -> Result {
        guard let first = names.first else {
            throw LatchError(.invalidArgument, "a group needs at least one latch")
        }
        let request: ParticipationRequest = try options.request(
            for: first, also: Array(names.dropFirst()))
        return try await run(request, wait: wait) { try await body($0.group) }
    }

    private func run<Result: Sendable>(
        _ wanted: ParticipationRequest, wait: Duration?,
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        var request: ParticipationRequest = wanted
        if let wait { try request.wait(atMost: wait) }
        request.isForOneGrant = true
        request.isBlock = true
        request.showsPosition = false
        var unseen: UnseenTerm = UnseenTerm()
        var schedule = RejoinSchedule(policy: .default)
        var isRepeated = false
        while true {
            let reason: LossReason
            switch try await SingleGrant.run(request, on: self, after: unseen, body) {
            case .done(let result): return result
            case .lost(let loss, let terms): (reason, unseen) = (loss, terms)
            }
            // Even a try is repeated once, because it may have met a lease that was over.
            if isRepeated, let limit = request.waitsUntil, limit <= .now {
                if request.minimumInterval > .zero { throw LatchError.unseenTerm(request) }
                if [.evicted, .preempted, .handedOver].contains(reason) {
                    throw LatchError.waitedTooLong(for: request.name)
                }
                throw LatchError(
                    .unreachable, "the place in \(quoted(request.name.name)) was lost: \(reason)")
            }
            isRepeated = true
            // The place was lost before the grant. Join again, at the end of the queue.
            let pause = schedule.pause(after: reason, random: .random(in: 0..<1))
            let end: ContinuousClock.Instant = .now + (pause ?? .zero)
            try await Task.sleep(until: min(end, request.waitsUntil ?? end), clock: .continuous)
        }
    }

    /// Joins a latch and stays in it until ``LatchHold/leave()``. Returns as soon as the
    /// participant is in the queue, so others may still be before it. ``LatchHold`` has an example.
    /// Prefer `withLatch` or ``elect(_:options:_:)``, which see when and how the work ends.
    /// - Parameters:
    ///   - name: The latch. It is created if it does not exist.
    ///   - namespace: The namespace of the latch.
    ///   - participant: The participant's name in the queue. Nil: a random id.
    ///   - ttl: How long the lease lives after its last keep-alive: 10 ms to 24 h, in whole
    ///     milliseconds. If this process dies, the next participant waits at most that long. All
    ///     participants of this client with the same TTL share one lease.
    /// - Throws: ``LatchError``.
    @_disfavoredOverload
    public func hold(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10)
    ) async throws -> LatchHold {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl)
        return try await join(options.request(for: name))
    }

    /// Joins a latch with several slots, or with a minimum interval. The rest is as in
    /// ``hold(_:namespace:participant:ttl:)``.
    /// ``withLatch(_:namespace:participant:ttl:wait:slots:minimumInterval:_:)`` explains both.
    /// - Throws: Also ``LatchError`` with a ``LatchError/reason``: `skipped`, `slotsMismatch` or
    ///   `upgradeNeeded`. ``LatchHold/isSkipped`` shows a skip that comes later.
    @_disfavoredOverload
    public func hold(
        _ name: String, namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), slots: Int = 1,
        minimumInterval: Duration = .zero
    ) async throws -> LatchHold {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval)
        return try await join(options.request(for: name))
    }

    /// Joins a latch as ``hold(_:namespace:participant:ttl:slots:minimumInterval:)`` does. If the
    /// hold is dropped without ``LatchHold/leave()``, the warning names `file` and `line`.
    ///
    /// `withLatch` explains `shared`, `priority`, `preempt` and `drain`.
    /// - Parameter also: Further latches. The hold gets all or none, as
    ///   ``withLatches(_:namespace:participant:ttl:wait:shared:_:)`` does. ``Grant/group`` has
    ///   their grants. Any loss ends such a hold, a hand-over too.
    public func hold(
        _ name: String, also: [String] = [], namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), slots: Int = 1,
        minimumInterval: Duration = .zero, shared: Bool = false, priority: Int = 0,
        preempt: Bool = false, drain: Duration = LatchCluster.defaultDrain, file: String = #fileID,
        line: Int = #line
    ) async throws -> LatchHold {
        try await hold(
            name, also: also, namespace: namespace, participant: participant, ttl: ttl,
            slots: slots, minimumInterval: minimumInterval, shared: shared, priority: priority,
            preempt: preempt, drain: drain, preemptible: true, file: file, line: line)
    }

    /// Joins a latch as the other forms do. No preemptor asks for it unless `preemptible` is true.
    public func hold(
        _ name: String, also: [String] = [], namespace: String = LatchCluster.defaultNamespace,
        participant: String? = nil, ttl: Duration = .seconds(10), slots: Int = 1,
        minimumInterval: Duration = .zero, shared: Bool = false, priority: Int = 0,
        preempt: Bool = false, drain: Duration = LatchCluster.defaultDrain, preemptible: Bool,
        file: String = #fileID, line: Int = #line
    ) async throws -> LatchHold {
        let options: LatchOptions = LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval, shared: shared, priority: priority, preempt: preempt,
            drain: drain, preemptible: preemptible)
        return try await hold(name, also: also, options: options, file: file, line: line)
    }

    /// Joins a latch with `options`. The rest is as in the other forms.
    public func hold(
        _ name: String, also: [String] = [], options: LatchOptions, file: String = #fileID,
        line: Int = #line
    ) async throws -> LatchHold {
        try await join(options.request(for: name, also: also), origin: "\(file):\(line)")
    }

    /// - Parameters:
    ///   - isOnlyIfFree: Whether to stay out of the queue if no slot is free: see
    ///     ``LatchHold/isBusy``. On a cluster without leases the caller must leave it.
    ///   - value: See ``LatchHold/publishesValue``.
    ///   - onRequest: Is called once a request for the latch may have left.
    package func hold(
        _ name: String, namespace: String, participant: String?, ttl: Duration, isOnlyIfFree: Bool,
        slots: Int = 1, minimumInterval: Duration = .zero, value: String = "",
        mode: ParticipationMode = ParticipationMode(), isForOneGrant: Bool = false,
        onRequest: () -> Void = {}
    ) async throws -> LatchHold {
        var request = try ParticipationRequest(
            name, namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval, mode: mode)
        request.value = value
        request.isForOneGrant = isForOneGrant
        if isOnlyIfFree { try request.wait(atMost: .zero) }
        return try await join(request, onRequest: onRequest)
    }

    private func join(
        _ request: ParticipationRequest, origin: String? = nil, onRequest: () -> Void = {}
    ) async throws -> LatchHold {
        var unseen: UnseenTerm = UnseenTerm()
        // The shared lease may have ended before this client has heard of it.
        for _ in 0..<2 {
            let hold = try await LatchHold(request, on: self, after: unseen, origin: origin)
            onRequest()
            _ = try await hold.waitForPlace()
            if let failure = hold.failure {
                await hold.participation.tryToLeave()
                throw failure
            }
            if hold.sessionID != 0 || hold.state != .lost(.sessionEnded) { return hold }
            unseen = hold.participation.report.unseen
        }
        throw LatchError(.sessionLost, "the lease ended before the participant had its place")
    }
}
