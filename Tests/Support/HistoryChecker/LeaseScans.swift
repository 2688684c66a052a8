/// The scans for the promises of leases. They compare answers about different latches, which the
/// replay and the search never do.
struct LeaseScans {
    let facts: Leases
    let history: [ClientOperation]
    /// For each latch, the answers that show its holder or its queue, in the order of arrival.
    private(set) var sights: [String: [Int]] = [:]
    /// For each name, the answers that show it in a latch.
    private(set) var appearances: [Leases.Name: [Int]] = [:]

    init(_ facts: Leases) {
        self.facts = facts
        history = facts.history
        guard !facts.leases.isEmpty else { return }
        for position in history.indices.sorted(by: { arrival($0) < arrival($1) }) {
            guard let view = history[position].shownHead else { continue }
            let latch = history[position].call.latch
            // A later holder of a shared latch says nothing about an earlier one.
            if !facts.shared.contains(latch) { sights[latch, default: []].append(position) }
            for participant in view.participants {
                let name = Leases.Name(latch: latch, participant: participant)
                appearances[name, default: []].append(position)
            }
        }
    }

    func run() -> Report? {
        for (id, lease) in facts.leases.sorted(by: { $0.key < $1.key }) {
            let all = lease.acquisitions.compactMap { facts.acquisitions[$0] }
            let report =
                endsOnce(id, lease)
                ?? all.lazy.compactMap { isOneParticipant($0) ?? waitsItsTime($0) }.first
                ?? all.lazy.compactMap { staysUsedUp($0, lease) }.first
                ?? latchesEndTogether(id, lease, all)
                ?? scanLosses(id, lease, all)
            if let report { return report }
        }
        return nil
    }

    func fail(_ claim: String, _ positions: [Int]) -> Report {
        HistoryChecker.report(.scan, claim, positions, of: history)
    }

    func arrival(_ position: Int) -> UInt64 { history[position].returned ?? .max }

    /// Returns whether an answer must include all that an earlier one shows, by the log indexes or
    /// by the clients' time. A frame and a repeated command may be older than their call.
    func includes(_ position: Int, _ earlier: Int) -> Bool {
        let (late, early) = (history[position], history[earlier])
        if let index = late.index, let known = early.index, known > 0, index >= known {
            // An expiry removes one participant after the other, with a frame after each.
            guard case .frame = late.call, index == known else { return true }
            if case .release = early.call { return true }
        }
        if case .frame = late.call { return false }
        return late.call.requestID ?? 0 == 0 && late.invoked > arrival(earlier)
    }

    /// Returns the answers of a latch that arrived at `time` or later.
    func sights(of latch: String, from time: UInt64) -> ArraySlice<Int> {
        let all = sights[latch, default: []]
        var (low, high) = (0, all.count)
        while low < high {
            let middle = (low + high) / 2
            if arrival(all[middle]) < time { low = middle + 1 } else { high = middle }
        }
        return all[low...]
    }

    private func describe(_ key: Leases.Key) -> String {
        "lease \(key.lease), request \(key.request)"
    }

    /// Checks that a lease never returns after its end and never ends early.
    private func endsOnce(_ id: UInt64, _ lease: Leases.Lease) -> Report? {
        guard let over = lease.over else { return nil }
        if let late = lease.alive.first(where: { includes($0, over) }) {
            return fail("a lease never comes back after its end: lease \(id)", [over, late])
        }
        guard arrival(over) < lease.mayEndFrom else { return nil }
        return fail(
            "a lease never expires early: lease \(id) could end from "
                + "\(HistoryText.time(lease.mayEndFrom)) on",
            [lease.grant, lease.renewals.last, over].compactMap { $0 })
    }

    // MARK: Acquisitions

    /// Returns the answers that show the acquisition in its latch.
    private func places(of acquisition: Leases.Acquisition) -> [Int] {
        acquisition.attempts.filter { history[$0].acquireAnswer?.session != nil }
    }

    /// Checks that all attempts of an Acquire are told about the same participant, and that it
    /// does not hold and wait at one log index.
    private func isOneParticipant(_ acquisition: Leases.Acquisition) -> Report? {
        let places = places(of: acquisition)
        var byIndex: [UInt64: Int] = [:]
        for place in places {
            guard let index = history[place].index, index > 0,
                let first = byIndex.updateValue(place, forKey: index),
                history[first].shownHead != history[place].shownHead
            else { continue }
            return fail(
                "a participant has one place at one index: \(describe(acquisition.key))",
                [first, place])
        }
        let other = places.first { history[$0].acquireAnswer?.session != acquisition.id }
        return other.map {
            fail(
                "a repeated Acquire finds its participant: \(describe(acquisition.key))",
                [places[0], $0])
        }
    }

    /// Checks that only a wait with a limit ends as busy, and not before its time.
    private func waitsItsTime(_ acquisition: Leases.Acquisition) -> Report? {
        for position in acquisition.attempts {
            guard case .busy = history[position].acquireAnswer,
                arrival(position) < acquisition.timeoutFrom ?? .max
            else { continue }
            return fail(
                "an Acquire waits as long as it may: \(describe(acquisition.key))",
                [acquisition.attempts[0], position])
        }
        return nil
    }

    /// Checks that a participant is never in its latch again after a release, a failed try, a
    /// timeout, an eviction or a delete.
    private func staysUsedUp(_ acquisition: Leases.Acquisition, _ lease: Leases.Lease) -> Report? {
        var ends = acquisition.releases.filter { history[$0].outcome == .done }
        ends += acquisition.attempts.filter {
            history[$0].acquireAnswer.map { $0.session == nil } ?? false
        }
        ends += lease.renewals.filter {
            guard case .renewed(let answer) = history[$0].outcome else { return false }
            return answer.losses.contains {
                $0.requestID == acquisition.key.request && $0.cause != .handedOver
            }
        }
        // A withdrawn grant is out for its client, and stays in its latch for a while. So may a
        // member of a group, unless the group has only tried.
        let isRefused = acquisition.isTry && acquisition.id == nil
        let lingers = acquisition.sharing.hasMode && !isRefused
        for place in lingers ? places(of: acquisition) : presence(of: acquisition) {
            guard let end = ends.first(where: { includes(place, $0) }) else { continue }
            return fail(
                "a used-up request id never holds or waits again: \(describe(acquisition.key))",
                [end, place])
        }
        return nil
    }

    /// Returns the answers to any client that certainly show the acquisition in its latch.
    func presence(of acquisition: Leases.Acquisition) -> [Int] {
        places(of: acquisition)
            + (facts.hasOwnName(acquisition) ? appearances[acquisition.name, default: []] : [])
    }

    // MARK: The end of a lease

    /// Checks that nothing of a lease is left once its end has freed one of its latches.
    private func latchesEndTogether(
        _ id: UInt64, _ lease: Leases.Lease, _ all: [Leases.Acquisition]
    ) -> Report? {
        let ends = all.compactMap { endOfLease(shownBy: $0) }
        guard !ends.isEmpty else { return nil }
        let alive = lease.alive + all.flatMap { presence(of: $0) }
        for (place, end) in ends {
            guard let late = alive.first(where: { includes($0, end) }) else { continue }
            return fail(
                "a lease's latches end together: lease \(id) has lost latch "
                    + "\(HistoryText.quote(history[end].call.latch)) without a release, an "
                    + "operator or a timeout, and is not over", [place, end, late])
        }
        return nil
    }

    /// Returns an answer with the participant in its latch and a later one without it, if only the
    /// end of its lease can have removed it.
    private func endOfLease(shownBy acquisition: Leases.Acquisition) -> (place: Int, end: Int)? {
        let places = places(of: acquisition)
        guard let place = places.min(by: { arrival($0) < arrival($1) }) else { return nil }
        let reordered = facts.firstSent(
            facts.handOvers[acquisition.latch, default: []], for: acquisition)
        var excused = min(
            facts.removalFrom(acquisition),
            acquisition.releases.map { history[$0].invoked }.min() ?? .max)
        if let timeout = acquisition.timeoutFrom {
            // A holder times out only after a hand-over has made it wait again.
            let hasHeld = places.contains { history[$0].shownHead != nil }
            excused = min(excused, hasHeld ? max(timeout, reordered) : timeout)
        }
        for sight in sights(of: acquisition.latch, from: acquisition.sent) {
            guard arrival(sight) < excused else { break }
            guard includes(sight, place) else { continue }
            if case .state(let view) = history[sight].outcome {
                if !view.participants.contains(acquisition.participant) { return (place, sight) }
            } else if arrival(sight) < reordered,
                history[sight].acquireAnswer?.session ?? 0 > acquisition.id ?? .max
            {
                // A participant that came later holds the latch.
                return (place, sight)
            }
        }
        return nil
    }
}
