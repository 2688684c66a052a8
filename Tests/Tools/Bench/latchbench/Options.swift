import LatchClient

/// The words for the modes at the end of a command: `shared`, `priority=N`, `preempt=MS` and
/// `also=LATCH`.
struct Options: Sendable {
    let shared: Bool
    let priority: Int
    let preempt: Bool
    let drain: Duration
    let also: [String]

    init(_ words: some Collection<String>) {
        func values(_ key: String) -> [String] {
            words.filter { $0.hasPrefix(key + "=") }.map { String($0.dropFirst(key.count + 1)) }
        }
        let time: Int? = values("preempt").first.flatMap { Int($0) }
        (shared, also) = (words.contains("shared"), values("also"))
        priority = values("priority").first.flatMap { Int($0) } ?? 0
        preempt = time != nil
        drain = time.map { .milliseconds($0) } ?? LatchCluster.defaultDrain
    }

    func configuration(of participant: String, ttl: Int, slots: Int = 1) -> Latch.Configuration {
        var result: Latch.Configuration = Latch.Configuration()
        (result.participant, result.ttl, result.slots) = (participant, .milliseconds(ttl), slots)
        (result.shared, result.priority) = (shared, priority)
        (result.preempt, result.drain) = (preempt, drain)
        return result
    }

    /// Calls `withLatch`, or `withLatches` for a group.
    func take(
        _ name: String, on cluster: LatchCluster, as plan: Latch.Configuration, wait: Duration?,
        _ body: @escaping @Sendable ([Grant]) async throws -> Void
    ) async throws {
        guard also.isEmpty else {
            return try await cluster.withLatches(
                [name] + also, participant: plan.participant, ttl: plan.ttl, wait: wait,
                shared: shared, body)
        }
        try await cluster.withLatch(
            name, participant: plan.participant, ttl: plan.ttl, wait: wait, slots: plan.slots,
            minimumInterval: plan.minimumInterval, shared: shared, priority: priority,
            preempt: preempt, drain: drain
        ) { try await body([$0]) }
    }
}
