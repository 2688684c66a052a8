/// The way in which a participant takes a latch. The defaults give a plain lock.
///
/// ```swift
/// let options = LatchOptions(namespace: "shop", ttl: .seconds(30), slots: 3)
/// try await cluster.withLatch("shards", options: options) { try await serve(shard: $0.slot) }
/// ```
///
/// The call that gets the options checks them, and throws ``LatchError`` (`invalidArgument`).
public struct LatchOptions: Sendable {
    /// The namespace of the latch.
    public var namespace: String
    /// The participant's name in the queue. Nil: a new random id for each call.
    public var participant: String?
    /// How long the participant keeps its place after its last keep-alive: 10 ms to 24 h.
    public var ttl: Duration
    /// The number of participants that may hold the latch at once: 1 to 1000. All participants
    /// must name the same number.
    public var slots: Int
    /// The participant is skipped if a term of the latch began less than this long ago: at most
    /// 400 days.
    public var minimumInterval: Duration
    /// Whether to hold the latch as one of many readers. Not with ``slots``, ``minimumInterval``,
    /// ``priority`` or ``preempt``.
    public var shared: Bool
    /// The participant waits before all of lower priority. It may be negative.
    public var priority: Int
    /// Whether to ask a holder of lower priority to drain. Not with ``minimumInterval``.
    public var preempt: Bool
    /// The time that such a holder gets: 1 ms to 24 h.
    public var drain: Duration
    /// Whether a preemptor may ask this participant to drain. Without ``priority`` or ``preempt``
    /// it keeps its grant even then.
    public var preemptible: Bool

    /// Creates options. Each parameter sets the property of its name.
    public init(
        namespace: String = LatchCluster.defaultNamespace, participant: String? = nil,
        ttl: Duration = .seconds(10), slots: Int = 1, minimumInterval: Duration = .zero,
        shared: Bool = false, priority: Int = 0, preempt: Bool = false,
        drain: Duration = LatchCluster.defaultDrain, preemptible: Bool = true
    ) {
        (self.namespace, self.participant, self.ttl) = (namespace, participant, ttl)
        (self.slots, self.minimumInterval, self.shared) = (slots, minimumInterval, shared)
        (self.priority, self.preempt) = (priority, preempt)
        (self.drain, self.preemptible) = (drain, preemptible)
    }

    /// - Throws: ``LatchError`` (`invalidArgument`).
    func request(for name: String, also: [String] = []) throws -> ParticipationRequest {
        try ParticipationRequest(
            name, namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval,
            mode: ParticipationMode(
                shared: shared, priority: priority, preempt: preempt ? drain : nil, also: also,
                preemptible: preemptible))
    }
}

extension Latch.Configuration {
    /// Creates the settings of a service that takes its latch with `options`.
    public init(options: LatchOptions) {
        self.init()
        (namespace, participant, ttl) = (options.namespace, options.participant, options.ttl)
        (slots, minimumInterval, shared) = (options.slots, options.minimumInterval, options.shared)
        (priority, preempt) = (options.priority, options.preempt)
        (drain, preemptible) = (options.drain, options.preemptible)
    }

    var options: LatchOptions {
        LatchOptions(
            namespace: namespace, participant: participant, ttl: ttl, slots: slots,
            minimumInterval: minimumInterval, shared: shared, priority: priority, preempt: preempt,
            drain: drain, preemptible: preemptible)
    }
}
