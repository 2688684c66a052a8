/// The facts about all leases and their acquisitions, from the whole history.
///
/// A number of type `Int` is a position in the history. Times are nanoseconds.
struct Leases: Sendable {
    /// The name of an acquisition.
    struct Key: Hashable, Sendable {
        let lease: UInt64
        let request: UInt64
    }

    struct Lease: Sendable {
        var grant: Int?
        /// The renewals that were accepted.
        var renewals: [Int] = []
        /// The answers that only a live lease gets.
        var alive: [Int] = []
        /// The first answer that says that the lease is over.
        var over: Int?
        var acquisitions: [Key] = []
        /// The earliest time at which the lease can expire or be revoked. 0 without its grant.
        var mayEndFrom = UInt64.max
        /// The earliest time at which the lease can have ended.
        var endFrom: UInt64 = 0
    }

    /// All attempts of one Acquire.
    struct Acquisition: Sendable {
        let key: Key
        let latch: String
        let participant: String
        let value: String
        let sharing: Sharing
        /// The attempts that were not refused. There is at least one.
        var attempts: [Int] = []
        /// The time at which the first of them was sent.
        var sent = UInt64.max
        /// The shortest wait of any attempt in milliseconds. Nil: none has a limit.
        var wait: UInt64?
        /// Whether all attempts only try.
        var isTry = true
        /// The earliest time at which the wait can be over.
        var timeoutFrom: UInt64?
        /// The time at which an attempt was sent that a limit refused. That uses up the request id.
        var limitFrom = UInt64.max
        /// The participant's id, if an answer has told it.
        var id: UInt64?
        /// The releases that were not refused.
        var releases: [Int] = []

        /// The log index at which the participant entered the latch.
        var entry: UInt64? { id.map { $0 & 0xFFFF_FFFF_FFFF } }
    }

    /// A participant's name in one latch.
    struct Name: Hashable, Sendable {
        let latch: String
        let participant: String
    }

    let history: [ClientOperation]
    /// How much faster than the clients' clock the cluster's may be, in nanoseconds.
    let tolerance: UInt64
    private(set) var leases: [UInt64: Lease] = [:]
    private(set) var acquisitions: [Key: Acquisition] = [:]
    /// The ids of all sessions that make a call.
    private(set) var sessions: Set<UInt64> = []
    /// For each name, the evicts that may have taken effect.
    private(set) var evicts: [Name: [Int]] = [:]
    /// For each latch, the deletes that may have taken effect.
    private(set) var deletes: [String: [Int]] = [:]
    /// For each latch, the hand-overs that may have taken effect.
    private(set) var handOvers: [String: [Int]] = [:]
    /// For each latch, the drains that may have taken effect, and the acquisitions that preempt.
    private(set) var drains: [String: [Int]] = [:]
    private(set) var preemptors: [String: [Key]] = [:]
    /// The latches with a drain, a pause, or an Acquire for several slots, an interval or a mode.
    private(set) var shared: Set<String> = []
    private var names: [Name: [Key]] = [:]
    private var joined: Set<Name> = []

    init(_ history: [ClientOperation], tolerance: UInt64) {
        (self.history, self.tolerance) = (history, tolerance)
        for case .drain(let latch, _, _, _) in history.lazy.map(\.call) { shared.insert(latch) }
        for case .pause(let latch, _) in history.lazy.map(\.call) { shared.insert(latch) }
        guard history.contains(where: { $0.call.lease != nil }) else { return }
        for position in history.indices {
            noteLife(at: position)
            if case .acquire(let latch, _, _, _, _, _, let sharing) = history[position].call,
                sharing != Sharing()
            {
                shared.insert(latch)
            }
            if history[position].mayHaveEffect { noteCall(at: position) }
        }
        for (position, operation) in history.enumerated() {
            if case .release(let lease, let request) = operation.call, operation.mayHaveEffect {
                let group = acquisitions[Key(lease: lease, request: request)]?.sharing.group
                for request in group ?? request...request {
                    acquisitions[Key(lease: lease, request: request)]?.releases.append(position)
                }
            } else if case .acquire(_, let lease, let request, _, _, _, _) = operation.call,
                operation.outcome == .refused(reason: "limit")
            {
                let key = Key(lease: lease, request: request)
                let earliest = min(acquisitions[key]?.limitFrom ?? .max, operation.invoked)
                acquisitions[key]?.limitFrom = earliest
            }
        }
        acquisitions = acquisitions.mapValues { facts in
            var timed = facts
            timed.timeoutFrom = facts.wait.map {
                facts.sent.later(byMilliseconds: $0, tolerance: tolerance)
            }
            return timed
        }
        leases = leases.mapValues { Self.timed($0, in: history, tolerance) }
    }

    /// Returns the acquisitions under one name.
    func acquisitions(of participant: String, in latch: String) -> [Acquisition] {
        names[Name(latch: latch, participant: participant), default: []].compactMap {
            acquisitions[$0]
        }
    }

    /// Returns whether the name in a queue or in an evict can only mean this acquisition.
    func hasOwnName(_ facts: Acquisition) -> Bool {
        names[facts.name]?.count == 1 && !joined.contains(facts.name)
    }

    /// Returns the earliest time at which an operator can have removed the participant.
    func removalFrom(_ facts: Acquisition) -> UInt64 {
        firstSent(evicts[facts.name, default: []] + deletes[facts.latch, default: []], for: facts)
    }

    /// Returns the time at which the first of these calls was sent that can concern an acquisition.
    func firstSent(_ positions: [Int], for facts: Acquisition) -> UInt64 {
        positions.lazy.filter { history[$0].returned ?? .max >= facts.sent }
            .map { history[$0].invoked }.min() ?? .max
    }

    // MARK: Collecting

    /// Notes what an operation says about the life of its lease.
    private mutating func noteLife(at position: Int) {
        let operation = history[position]
        if case .grantLease = operation.call, case .opened(let id) = operation.outcome {
            leases[id, default: Lease()].grant = position
        }
        guard let id = operation.call.lease else { return }
        var lease = leases.removeValue(forKey: id) ?? Lease()
        switch operation.outcome {
        case .renewed:
            lease.renewals.append(position)
            lease.alive.append(position)
        case .acquired(let answer):
            if answer.session != nil { lease.alive.append(position) }
        case .done, .state:
            if !operation.call.namesOnlyLease { lease.alive.append(position) }
        case .closed, .unknownSession:
            let known = lease.over.flatMap { history[$0].returned } ?? .max
            if operation.returned ?? .max < known { lease.over = position }
        case nil, .opened, .alive, .denied, .refused, .streamOpened, .streamClosed:
            break
        }
        if case .revokeLease = operation.call, operation.mayHaveEffect {
            lease.mayEndFrom = min(lease.mayEndFrom, operation.invoked)
        }
        leases[id] = lease
    }

    private mutating func noteCall(at position: Int) {
        let call = history[position].call
        if let session = call.session { sessions.insert(session) }
        switch call {
        case .acquire(let latch, let lease, let id, let name, let value, let wait, let sharing):
            let key = Key(lease: lease, request: id)
            let new = Acquisition(
                key: key, latch: latch, participant: name, value: value, sharing: sharing)
            note(attemptAt: position, wait: wait, of: acquisitions[key] ?? new)
        case .join(let latch, _, _, let participant):
            joined.insert(Name(latch: latch, participant: participant))
        case .evict(let latch, let participant, _, _):
            evicts[Name(latch: latch, participant: participant), default: []].append(position)
        case .deleteLatch(let latch):
            deletes[latch, default: []].append(position)
        case .handOver(let latch, _, _, _, _), .handOverUnderLease(let latch, _, _, _):
            handOvers[latch, default: []].append(position)
        case .drain(let latch, _, _, _):
            drains[latch, default: []].append(position)
        case .openSession, .keepAlive, .closeSession, .leave, .publish, .read, .frame, .grantLease,
            .renewLease, .revokeLease, .release, .publishUnderLease, .keyed, .pause, .resume:
            break
        }
    }

    private mutating func note(attemptAt position: Int, wait: UInt64?, of known: Acquisition) {
        var facts = known
        if facts.attempts.isEmpty {
            names[facts.name, default: []].append(facts.key)
            leases[facts.key.lease]?.acquisitions.append(facts.key)
            if facts.sharing.preemptMilliseconds != nil {
                preemptors[facts.latch, default: []].append(facts.key)
            }
        }
        facts.attempts.append(position)
        facts.sent = min(facts.sent, history[position].invoked)
        if let wait { facts.wait = min(facts.wait ?? .max, wait) }
        facts.isTry = facts.isTry && wait == 0
        facts.id = facts.id ?? history[position].acquireAnswer?.session
        acquisitions[facts.key] = facts
    }

    private static func timed(
        _ facts: Lease, in history: [ClientOperation], _ tolerance: UInt64
    ) -> Lease {
        var lease = facts
        if let grant = lease.grant, case .grantLease(let ttl) = history[grant].call {
            let renewed = (lease.renewals + [grant]).map { history[$0].invoked }.max() ?? 0
            let expiry = renewed.later(byMilliseconds: ttl, tolerance: tolerance)
            lease.mayEndFrom = min(lease.mayEndFrom, expiry)
        } else {
            lease.mayEndFrom = 0
        }
        lease.endFrom = max(lease.mayEndFrom, lease.alive.map { history[$0].invoked }.max() ?? 0)
        return lease
    }
}

extension Leases.Acquisition {
    var name: Leases.Name { Leases.Name(latch: latch, participant: participant) }
}

extension ClientOperation {
    var acquireAnswer: AcquireAnswer? {
        if case .acquired(let answer) = outcome { answer } else { nil }
    }

    /// Whether the answer, if there is one, leaves it possible that the call took effect.
    var mayHaveEffect: Bool {
        switch outcome {
        case .refused(let reason): reason == "already-acknowledged"
        case .denied: false
        case nil, .opened, .alive, .closed, .unknownSession, .state, .done, .streamOpened,
            .streamClosed, .acquired, .renewed:
            true
        }
    }
}
