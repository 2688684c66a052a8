/// The scans for latches with several slots, an interval, a mode or a pause: never more than N
/// holders, and never two terms within the interval. The replay and the search leave them out.
///
/// A token is the number of its entry, so the tokens give the order of the grants.
struct SlotScans {
    /// One term of one slot, as its client has seen it.
    struct Grant {
        let acquisition: Leases.Acquisition
        let slot, term, token: UInt64
        /// The first answer that shows it, and the arrival of that answer.
        let position: Int
        let seen: UInt64
        /// Nothing can have ended the grant before this time.
        var heldUntil: UInt64 = 0
        /// The entry of the grant is not older than this time.
        var notBefore: UInt64 = 0

        var sharing: Sharing { acquisition.sharing }
    }

    let facts: Leases
    /// How much faster than the clients' clock an interval may pass, in nanoseconds.
    let tolerance: UInt64
    var history: [ClientOperation] { facts.history }

    func run() -> Report? {
        let shared = facts.acquisitions.values.filter { facts.shared.contains($0.latch) }
            .sorted { $0.attempts[0] < $1.attempts[0] }
        let latches = Dictionary(grouping: shared, by: \.latch)
        for (latch, all) in latches.sorted(by: { $0.key < $1.key }) {
            let grants = grants(of: all)
            if let report = slotsHaveOneHolder(grants) ?? holdersAgree(grants) { return report }
            if let report = tokensGrow(grants, in: latch) { return report }
            if let report = intervalsPass(grants, in: latch) { return report }
            if let report = skipsHaveAnInterval(all) ?? scanModes(all, grants) { return report }
        }
        return PauseScans(facts).run()
    }

    func fail(_ claim: String, _ grants: Grant...) -> Report {
        let latch = HistoryText.quote(grants[0].acquisition.latch)
        return HistoryChecker.report(
            .scan, "\(claim): latch \(latch)", grants.map(\.position), of: history)
    }

    // MARK: Grants

    /// Returns the grants of one latch in the order of their tokens.
    private func grants(of all: [Leases.Acquisition]) -> [Grant] {
        var grants = all.flatMap(grants(of:)).sorted {
            ($0.token, $0.position) < ($1.token, $1.position)
        }
        // An entry is younger than each command before it in the log.
        var commands: [(index: UInt64, sent: UInt64)] = []
        for position in all.flatMap(\.attempts) + all.flatMap(\.releases) {
            guard let index = history[position].index, index > 0 else { continue }
            commands.append((index, history[position].invoked))
        }
        commands.sort { $0.index > $1.index }
        var latest: UInt64 = 0
        for number in grants.indices {
            let entry = grants[number].token & 0xFFFF_FFFF_FFFF
            while let next = commands.last, next.index <= entry {
                latest = max(latest, commands.removeLast().sent)
            }
            grants[number].notBefore = max(latest, grants[number].acquisition.sent)
        }
        return grants
    }

    private func grants(of acquisition: Leases.Acquisition) -> [Grant] {
        var grants: [Grant] = []
        for position in acquisition.attempts {
            guard case .holding(_, let term, let token, let slot) = history[position].acquireAnswer,
                let seen = history[position].returned,
                !grants.contains(where: { ($0.slot, $0.term, $0.token) == (slot, term, token) })
            else { continue }
            var grant = Grant(
                acquisition: acquisition, slot: slot, term: term, token: token, position: position,
                seen: seen)
            grant.heldUntil = earliestEnd(of: token, acquisition)
            grants.append(grant)
        }
        return grants
    }

    /// A grant ends by its release, with its lease, by a hand-over, by an operator, or some time
    /// after its withdrawal.
    private func earliestEnd(of token: UInt64, _ acquisition: Leases.Acquisition) -> UInt64 {
        let handOvers = facts.handOvers[acquisition.latch, default: []].filter { position in
            if case .handOver(_, _, _, token, _) = history[position].call { return true }
            if case .handOverUnderLease(_, _, token, _) = history[position].call { return true }
            return false
        }
        return min(
            (acquisition.releases + handOvers).map { history[$0].invoked }.min() ?? .max,
            facts.leases[acquisition.key.lease]?.mayEndFrom ?? 0, facts.removalFrom(acquisition),
            facts.forcedFrom(acquisition, token: token), facts.withdrawnUntil(acquisition))
    }

    /// Whether a delete may stand between two grants. It ends intervals, and terms begin again.
    private func mayBeDeleted(_ latch: String, between first: Grant, _ second: Grant) -> Bool {
        facts.deletes[latch, default: []].contains {
            history[$0].invoked <= second.seen && history[$0].returned ?? .max >= first.notBefore
        }
    }

    // MARK: Never more than N

    private func slotsHaveOneHolder(_ grants: [Grant]) -> Report? {
        var last: [UInt64: Grant] = [:]
        for grant in grants {
            guard grant.slot < (grant.sharing.isReader ? 1_000 : grant.sharing.slots) else {
                return fail("a slot's number is below the number of slots", grant)
            }
            guard let former = last.updateValue(grant, forKey: grant.slot),
                former.token == grant.token || former.heldUntil > grant.seen
            else { continue }
            return fail("a slot has one holder", former, grant)
        }
        return nil
    }

    private func holdersAgree(_ grants: [Grant]) -> Report? {
        // For each number of slots, the grant that is certain for the longest time.
        var longest: [Grant] = []
        for grant in grants {
            let slots = grant.sharing.slots
            if let other = longest.first(where: {
                $0.sharing.slots != slots && $0.heldUntil > grant.seen
            }) {
                return fail("all holders agree on the number of slots", other, grant)
            }
            longest.removeAll { $0.sharing.slots == slots && $0.heldUntil <= grant.heldUntil }
            if !longest.contains(where: { $0.sharing.slots == slots }) { longest.append(grant) }
        }
        return nil
    }

    private func tokensGrow(_ grants: [Grant], in latch: String) -> Report? {
        var last: [UInt64: Grant] = [:]
        for grant in grants {
            guard let former = last.updateValue(grant, forKey: grant.slot) else { continue }
            if grant.seen < former.notBefore {
                return fail("the tokens of a slot only grow", former, grant)
            }
            if grant.term <= former.term, !mayBeDeleted(latch, between: former, grant) {
                return fail("the terms of a slot only grow", former, grant)
            }
        }
        return nil
    }

    // MARK: Never twice within the interval

    /// A latch may be forgotten after the interval of its last term, so the shorter one counts.
    private func intervalsPass(_ grants: [Grant], in latch: String) -> Report? {
        let runs = grants.filter { $0.sharing.intervalMilliseconds > 0 }
        for (former, grant) in zip(runs, runs.dropFirst()) {
            let interval = min(
                former.sharing.intervalMilliseconds, grant.sharing.intervalMilliseconds)
            let due = former.notBefore.later(byMilliseconds: interval, tolerance: tolerance)
            guard grant.seen < due || grant.token == former.token,
                !mayBeDeleted(latch, between: former, grant)
            else { continue }
            return fail("no term begins within the interval of \(interval) ms", former, grant)
        }
        return nil
    }

    private func skipsHaveAnInterval(_ all: [Leases.Acquisition]) -> Report? {
        let attempts = all.filter { $0.sharing.intervalMilliseconds == 0 }.flatMap(\.attempts)
        return attempts.first { history[$0].acquireAnswer == .skipped }.map {
            HistoryChecker.report(
                .scan, "only an Acquire with an interval is skipped", [$0], of: history)
        }
    }
}
