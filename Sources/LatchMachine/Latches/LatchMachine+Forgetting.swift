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
    mutating func use(
        _ name: PrimitiveName, forKeys: Bool = false, _ step: inout Step
    ) -> Rejection? {
        if !forKeys, isOnlyForKeys(name) { return .onlyForKeys }
        if isClosed(name) { return .beingDeleted }
        if beginUse(of: name) { return nil }
        if let rejection = makeRoom(&step) { return rejection }
        var latch = Primitive(firstSlot: Slot(term: state.highestForgottenTerm), showsKeys: forKeys)
        if let job: Job = state.jobs.value[name] { latch.mirror(job) }
        state.primitives.insert(Boxed(latch), for: name)
        step.latchChanged(name)
        return nil
    }

    /// Returns false if there is no such latch.
    @discardableResult
    mutating func beginUse(of name: PrimitiveName) -> Bool {
        guard let unusedSince = state.change(name, { $0.beginUse() }) else { return false }
        if let unusedSince {
            state.unused.remove(UnusedLatch(sinceMilliseconds: unusedSince, name: name))
        }
        return true
    }

    func isOnlyForKeys(_ name: PrimitiveName) -> Bool {
        name.isInKeyNamespace
            && state.primitives[name]?.value.showsKeys ?? state.keySpace.value.ownsNamespace
    }

    /// Makes room for one more latch or slot. Returns the reason if it cannot.
    mutating func makeRoom(_ step: inout Step) -> Rejection? {
        guard state.ledgerCount >= limits.primitives, !forgetLongestUnused(&step) else {
            return nil
        }
        guard state.extraSlots > 0 || !state.unused.isEmpty else {
            return .limit(
                "latches: \(limits.primitives) have an open session, which is the limit; "
                    + "close the sessions of latches that nobody needs")
        }
        return .limit(
            "latches: \(limits.primitives) latches and slots are in use or within a minimum "
                + "interval, which is the limit; release or delete those that nobody needs")
    }

    /// Whether log time decides something: a session or lease lives, or a minimum interval runs.
    /// Then the leader must record it, because a failover loses the time since the last entry.
    /// The latches of ended leases and of jobs count too, because their intervals are not listed.
    package var needsLogTime: Bool {
        !state.sessions.isEmpty || !state.endedLeases.isEmpty || !state.jobs.value.rows.isEmpty
            || state.unused.last?.sinceMilliseconds ?? 0 > state.time.nowMilliseconds
    }

    /// Forgets latches that were unused for long enough, up to the limit for one entry.
    mutating func forgetUnused(_ step: inout Step) {
        var portion = Portion(size: limits.workPerEntry)
        for _ in 0..<limits.sessionsPerExpiry {
            guard let next = nextForgettingMilliseconds, next < state.time.nowMilliseconds else {
                return
            }
            if step.isPortioned, let name = state.unused.first?.name {
                let ledgers = state.primitives[name]?.value.ledgerCount ?? 0
                guard portion.admit(crowd: ledgers / limits.participantsPerWork) else { return }
            }
            forgetLongestUnused(&step)
        }
    }

    /// Forgets the latch that was unused for the longest time. Returns false if all are in use, or
    /// within a minimum interval.
    @discardableResult
    mutating func forgetLongestUnused(_ step: inout Step) -> Bool {
        guard let first = state.unused.first, first.sinceMilliseconds <= state.time.nowMilliseconds,
            let latch = remove(first.name, &step)
        else { return false }
        for slot in 0..<latch.ledgerCount {
            let term = latch[slot: slot]?.term ?? 0
            state.highestForgottenTerm = max(state.highestForgottenTerm, term)
        }
        state.digest.write(first.name)
        return true
    }

    /// Removes a latch from the state, but not its sessions.
    mutating func remove(_ name: PrimitiveName, _ step: inout Step) -> Primitive? {
        guard let primitive = state.primitives.remove(name)?.value else { return nil }
        if let since = primitive.unusedSinceMilliseconds {
            state.unused.remove(UnusedLatch(sinceMilliseconds: since, name: name))
        }
        state.list(drainsOf: primitive, name, isThere: false)
        if primitive.hasJob, primitive.queue.holderCount > 0, step.level < 5 {
            let now: Stamp = stamp(of: step)
            state.jobs.value[name]?.idleSince = now
        }
        state.holders -= primitive.queue.holderCount
        state.extraSlots -= primitive.ledgerCount - 1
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
    /// forget, or an acquisition, a drain or a pause whose time is over.
    package func hasOverdueWork(at logTimeMilliseconds: UInt64) -> Bool {
        nextWorkMilliseconds < logTimeMilliseconds
    }

    private var nextWorkMilliseconds: UInt64 {
        min(
            min(nextForgettingMilliseconds ?? .max, state.limited.first?.milliseconds ?? .max),
            state.alarms.first?.milliseconds ?? .max,
            state.jobs.value.pauseEnds.first?.milliseconds ?? .max)
    }

    /// The log time after which an expiry entry may have work. It can be too early, never too late.
    /// Nil if nothing can become due. Always less than `UInt64.max`.
    package var nextExpiryMilliseconds: UInt64? {
        let next = min(deadlines.first?.deadlineMilliseconds ?? .max, nextWorkMilliseconds)
        let isIdle =
            deadlines.isEmpty && state.unused.isEmpty && state.limited.isEmpty
            && state.alarms.isEmpty && state.jobs.value.pauseEnds.isEmpty
        return isIdle ? nil : min(next, .max - 1)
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
