import HashTreeCollections

/// The machine forgets latches that are unused for long. The leader looks for them, and the log
/// decides.
///
/// A forgotten latch loses its ledger. Its fencing tokens cannot go back, since a token is the
/// index of its entry (I14). Its terms could, and Atomix clients use terms as tokens. So the
/// machine keeps the highest forgotten term, one number for all latches.
extension LatchMachine {
    /// Notes that a session or an acquisition comes, and creates the latch if it is new. Returns
    /// the reason if it cannot.
    mutating func use(_ name: PrimitiveName, _ step: inout Step) -> Rejection? {
        if let unusedSince = state.change(name, { $0.beginUse() }) {
            if let unusedSince {
                state.unused.remove(UnusedLatch(sinceMilliseconds: unusedSince, name: name))
            }
            return nil
        }
        guard primitiveCount < limits.primitives || forgetLongestUnused(&step) else {
            return .limit(
                "latches: \(limits.primitives) have an open session, which is the limit; "
                    + "close the sessions of latches that nobody needs")
        }
        state.primitives.insert(Boxed(Primitive(term: state.highestForgottenTerm)), for: name)
        step.latchChanged(name)
        return nil
    }

    /// Notes that a participant of the latch has gone.
    mutating func markUnused(_ name: PrimitiveName) {
        let now = state.time.nowMilliseconds
        if state.change(name, { $0.endUseIfEmpty(at: now) }) == true { listUnused(name) }
    }

    /// Lists a latch whose use has ended with this entry.
    mutating func listUnused(_ name: PrimitiveName) {
        state.unused.insert(UnusedLatch(sinceMilliseconds: state.time.nowMilliseconds, name: name))
    }

    /// Forgets latches that were unused for long enough, up to the limit for one entry.
    mutating func forgetUnused(_ step: inout Step) {
        for _ in 0..<limits.sessionsPerExpiry {
            guard let next = nextForgettingMilliseconds, next < state.time.nowMilliseconds else {
                return
            }
            forgetLongestUnused(&step)
        }
    }

    /// Forgets the latch that was unused for the longest time. Returns false if all are in use.
    @discardableResult
    mutating func forgetLongestUnused(_ step: inout Step) -> Bool {
        guard let name = state.unused.first?.name, let latch = remove(name, &step) else {
            return false
        }
        state.highestForgottenTerm = max(state.highestForgottenTerm, latch.term)
        state.digest.write(name)
        return true
    }

    /// Removes a latch from the state, but not its sessions.
    mutating func remove(_ name: PrimitiveName, _ step: inout Step) -> Primitive? {
        guard let primitive = state.primitives.remove(name)?.value else { return nil }
        if let since = primitive.unusedSinceMilliseconds {
            state.unused.remove(UnusedLatch(sinceMilliseconds: since, name: name))
        }
        step.latchChanged(name)
        return primitive
    }

    /// The log time after which the next latch is forgotten; nil if all are in use.
    private var nextForgettingMilliseconds: UInt64? {
        state.unused.first.map {
            $0.sinceMilliseconds.addingSaturated(limits.forgetAfterMilliseconds)
        }
    }

    /// Whether an expiry entry without sessions would have work at this log time: a latch to
    /// forget, or an acquisition whose time is over.
    package func hasOverdueWork(at logTimeMilliseconds: UInt64) -> Bool {
        min(nextForgettingMilliseconds ?? .max, state.limited.first?.milliseconds ?? .max)
            < logTimeMilliseconds
    }

    /// The log time after which an expiry entry may have work. It can be too early, never too late.
    /// Nil if there is neither a session nor an unused latch. Always less than `UInt64.max`.
    package var nextExpiryMilliseconds: UInt64? {
        let next = min(
            deadlines.first?.deadlineMilliseconds ?? .max, nextForgettingMilliseconds ?? .max,
            state.limited.first?.milliseconds ?? .max)
        return deadlines.isEmpty && state.unused.isEmpty ? nil : min(next, .max - 1)
    }
}

/// A latch without a session or participant. The longest unused one comes first.
struct UnusedLatch: Comparable, Sendable {
    let sinceMilliseconds: UInt64
    let name: PrimitiveName

    static func < (left: Self, right: Self) -> Bool {
        left.sinceMilliseconds == right.sinceMilliseconds
            ? left.name < right.name : left.sinceMilliseconds < right.sinceMilliseconds
    }
}
