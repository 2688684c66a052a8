/// A call by which a client of etcd's API locks. The index of its answer is the header's revision.
///
/// A key is known by its create revision, which the answers `queued` and `holding` give as their
/// session. A history uses no lease id twice.
package enum KeyCall: Hashable, Sendable {
    case grant(ttlMilliseconds: UInt64)
    case renew(lease: UInt64)
    /// The end of a lease, by its client or by an operator.
    case revoke(lease: UInt64)
    /// Puts the lease's key into the queue of a lock, unless it is there.
    case lock(String, lease: UInt64)
    /// A linearizable read of a key and of the older ones. It answers `holding` if there are none.
    case look(String, key: UInt64)
    case unlock(String, key: UInt64)
}

/// The scans for etcd's API: never two holders of a lock, and no revision goes back.
struct KeyScans {
    private struct Key: Hashable {
        let lock: String
        let created: UInt64
    }

    /// A lease lives this much longer than its TTL, because stock clients notice its end late.
    private static let marginMilliseconds: UInt64 = 1_000

    private let history: [ClientOperation]
    private var calls: [(position: Int, call: KeyCall)] = []
    /// The answer that first shows each key, and its lease.
    private var keys: [Key: (position: Int, lease: UInt64)] = [:]
    /// Nothing can have ended a lease before this time. The grant of the others is unknown.
    private var livesUntil: [UInt64: UInt64] = [:]
    private var unlockedFrom: [Key: UInt64] = [:]

    init(_ history: [ClientOperation], tolerance: UInt64) {
        self.history = history
        var (ttls, renewedAt, revokedFrom) = (
            [UInt64: UInt64](), [UInt64: UInt64](), [UInt64: UInt64]()
        )
        for (position, operation) in history.enumerated() {
            guard case .keyed(let call) = operation.call else { continue }
            if case .refused = operation.outcome { continue }
            calls.append((position, call))
            let sent = operation.invoked
            switch (call, operation.outcome) {
            case (.grant(let ttl), .opened(let lease)):
                (ttls[lease], renewedAt[lease]) = (ttl, max(renewedAt[lease] ?? 0, sent))
            case (.renew(let lease), .alive): renewedAt[lease] = max(renewedAt[lease] ?? 0, sent)
            case (.revoke(let lease), _): revokedFrom[lease] = min(revokedFrom[lease] ?? .max, sent)
            case (.lock(let lock, let lease), .acquired(let answer)):
                let key = Key(lock: lock, created: answer.session ?? 0)
                keys[key] = keys[key] ?? (position, lease)
            case (.unlock(let lock, let created), _):
                let key = Key(lock: lock, created: created)
                unlockedFrom[key] = min(unlockedFrom[key] ?? .max, sent)
            case (.grant, _), (.renew, _), (.lock, _), (.look, _): break
            }
        }
        for (lease, ttl) in ttls {
            let expiry = (renewedAt[lease] ?? 0).later(
                byMilliseconds: ttl + Self.marginMilliseconds, tolerance: tolerance)
            livesUntil[lease] = min(expiry, revokedFrom[lease] ?? .max)
        }
    }

    func run() -> Report? {
        answersFitCalls() ?? revisionsFollowTime() ?? nothingEndsEarly() ?? locksHaveOneHolder()
    }

    private func fail(_ claim: String, _ positions: Int...) -> Report {
        HistoryChecker.report(.scan, claim, positions, of: history)
    }

    /// Nothing can have deleted the key before this time.
    private func certainUntil(_ key: Key) -> UInt64 {
        min(keys[key].flatMap { livesUntil[$0.lease] } ?? 0, unlockedFrom[key] ?? .max)
    }

    private func answersFitCalls() -> Report? {
        for (position, call) in calls {
            let fits =
                switch (call, history[position].outcome) {
                case (_, nil), (.grant, .opened), (.renew, .alive), (.renew, .unknownSession),
                    (.revoke, .closed), (.revoke, .unknownSession), (.lock, .unknownSession),
                    (.look, .acquired(.out)), (.unlock, .done):
                    true
                case (.lock(let lock, let lease), .acquired(let answer)):
                    answer.session.flatMap { keys[Key(lock: lock, created: $0)] }?.lease == lease
                case (.look(_, let created), .acquired(let answer)): answer.session == created
                default: false  // default: open set (pairs)
                }
            if !fits { return fail("an answer fits its call", position) }
        }
        return nil
    }

    /// A read shows all that was answered before it was sent. A write comes after that.
    private func revisionsFollowTime() -> Report? {
        func isWrite(_ position: Int) -> Bool {
            // A promised keep-alive shows the applied revision, as a read does.
            if case .keyed(.renew) = history[position].call { return false }
            return if case .keyed(.look) = history[position].call { false } else { true }
        }
        return HistoryChecker.regression(
            calls.map(\.position).filter { history[$0].index ?? 0 > 0 }, history,
            value: { history[$0].index ?? 0 }, isCommand: isWrite
        ).map { fail("a revision never goes back", $0.0, $0.1) }
    }

    private func nothingEndsEarly() -> Report? {
        for (position, call) in calls {
            guard let returned = history[position].returned else { continue }
            switch (call, history[position].outcome) {
            case (.renew(let lease), .unknownSession), (.lock(_, let lease), .unknownSession):
                guard returned < livesUntil[lease] ?? 0 else { continue }
                return fail("a lease outlives its TTL by a second", position)
            case (.look(let lock, let created), .acquired(.out)):
                guard returned < certainUntil(Key(lock: lock, created: created)) else { continue }
                return fail("a key goes only with its lease, or by an unlock", position)
            default: continue  // default: open set (pairs)
            }
        }
        return nil
    }

    /// When a client hears that it holds, every older key of the lock may be gone.
    private func locksHaveOneHolder() -> Report? {
        var wins: [Key: Int] = [:]
        for (position, _) in calls.sorted(by: { returned($0.position) > returned($1.position) }) {
            guard case .holding(let created, _, _, _) = history[position].acquireAnswer else {
                continue
            }
            wins[Key(lock: history[position].call.latch, created: created)] = position
        }
        // For each lock, the key that is certain for the longest time.
        var longest: [String: Key] = [:]
        let all = Set(keys.keys).union(wins.keys)
        for key in all.sorted(by: { ($0.lock, $0.created) < ($1.lock, $1.created) }) {
            let until = longest[key.lock].map(certainUntil) ?? 0
            if let win = wins[key], returned(win) < until,
                let older = longest[key.lock].flatMap({ wins[$0] ?? keys[$0]?.position })
            {
                let lock = HistoryText.quote(key.lock)
                return fail("a lock has one holder, its oldest key: lock \(lock)", older, win)
            }
            if certainUntil(key) > until { longest[key.lock] = key }
        }
        return nil
    }

    private func returned(_ position: Int) -> UInt64 { history[position].returned ?? .max }
}
