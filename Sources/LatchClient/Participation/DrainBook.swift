/// The requests to drain that one participant has heard of, by token. Pure: time is an argument.
struct DrainBook: Sendable {
    /// The number of tokens whose request is kept.
    private static let capacity: Int = 16

    /// A group has only one grant, and a request to any of its latches concerns that grant.
    private let isOfGroup: Bool
    private var requests: [UInt64: (drain: Drain, endsAt: ContinuousClock.Instant)] = [:]
    /// The kind of the request that the newest report lists. The number changes after a
    /// time in which nobody has asked.
    private(set) var running: (number: Int, kind: Drain.Kind)?
    private var lastNumber: Int = 0
    private var lastRemaining: Duration?

    init(isOfGroup: Bool) {
        self.isOfGroup = isOfGroup
    }

    mutating func note(_ drain: Drain, at now: ContinuousClock.Instant) {
        let key: UInt64 = key(of: drain.fencingToken)
        var endsAt: ContinuousClock.Instant = now + drain.remaining
        // A report that comes late must not give the holder more time.
        if let known = requests[key], known.drain.isSameRequest(as: drain) {
            endsAt = min(endsAt, known.endsAt)
        }
        requests[key] = (drain, endsAt)
        if requests.count > Self.capacity, let oldest = requests.keys.min() {
            requests[oldest] = nil
        }
    }

    /// Notes the request of the newest report, or that it has none.
    mutating func noteRunning(_ drain: Drain?, at now: ContinuousClock.Instant) {
        if let drain, drain.kind != running?.kind {
            if running == nil { lastNumber += 1 }
            // The time of an earlier request does not limit this one.
            requests[key(of: drain.fencingToken)]?.endsAt = now + drain.remaining
        }
        // The time grows when the most urgent preemptor leaves. Their names may be equal.
        if let drain, let last = lastRemaining, drain.remaining > last {
            requests[key(of: drain.fencingToken)]?.endsAt = now + drain.remaining
        }
        lastRemaining = drain?.remaining
        running = drain.map { (lastNumber, $0.kind) }
    }

    /// Returns the kind of the request that was reported last.
    func kind(of token: UInt64) -> Drain.Kind? { requests[key(of: token)]?.drain.kind }

    func drain(of token: UInt64, at now: ContinuousClock.Instant) -> Drain? {
        guard var (drain, endsAt) = requests[key(of: token)] else { return nil }
        endsAt = max(endsAt, now)
        drain.remaining = endsAt - now
        return drain
    }

    private func key(of token: UInt64) -> UInt64 { isOfGroup ? 0 : token }
}
