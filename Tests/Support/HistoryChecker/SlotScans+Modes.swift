// The scans for readers and writers, priorities and groups.
extension SlotScans {
    func scanModes(_ all: [Leases.Acquisition], _ grants: [Grant]) -> Report? {
        writersHoldAlone(grants) ?? nobodyPasses(all, grants) ?? groupsHoldAll(all)
    }

    private func writersHoldAlone(_ grants: [Grant]) -> Report? {
        // For readers and for writers: the newest grant, and the one that is certain for longest.
        var (newest, longest): ([Bool: Grant], [Bool: Grant]) = ([:], [:])
        for grant in grants {
            let isReader = grant.sharing.isReader
            if let other = longest[!isReader], other.heldUntil > grant.seen {
                return fail("a writer holds alone", other, grant)
            }
            if let other = newest[!isReader],
                other.token == grant.token || grant.seen < other.notBefore
            {
                return fail("tokens grow between readers and writers", other, grant)
            }
            newest[isReader] = grant
            if grant.heldUntil >= longest[isReader]?.heldUntil ?? 0 { longest[isReader] = grant }
        }
        return nil
    }

    /// The earliest time at which an operator or a holder can have changed the participant's turn.
    private func reorderedFrom(_ one: Leases.Acquisition) -> UInt64 {
        let calls = facts.handOvers[one.latch, default: []] + facts.drains[one.latch, default: []]
        return facts.firstSent(calls, for: one)
    }

    /// Until this time the participant certainly waits or holds.
    private func staysUntil(_ one: Leases.Acquisition) -> UInt64 {
        guard one.sharing.intervalMilliseconds == 0 else { return 0 }
        return min(
            one.releases.map { history[$0].invoked }.min() ?? .max, one.timeoutFrom ?? .max,
            facts.leases[one.key.lease]?.mayEndFrom ?? 0, facts.removalFrom(one),
            facts.withdrawalFrom(one), reorderedFrom(one))
    }

    /// Checks that nobody holds while one is there that stands before it, unless both are readers.
    private func nobodyPasses(_ all: [Leases.Acquisition], _ grants: [Grant]) -> Report? {
        guard all.contains(where: \.sharing.hasMode) else { return nil }
        // Two failures of preferred holders pause the priority of a third one.
        let lowest = all.map(\.sharing.priority).min() ?? 0
        let mayPause =
            all.count { $0.sharing.priority > lowest || $0.sharing.preemptMilliseconds != nil } > 2
        let present = all.filter { $0.id != nil && $0.sharing.slots == 1 }
            .map { (facts: $0, until: staysUntil($0)) }.sorted { $0.until > $1.until }
        for grant in grants where grant.sharing.slots == 1 {
            guard let own = grant.acquisition.id, reorderedFrom(grant.acquisition) > grant.seen
            else { continue }
            let passed = present.lazy.prefix { $0.until > grant.seen }.first { other, _ in
                guard let id = other.id, !(other.sharing.isReader && grant.sharing.isReader)
                else { return false }
                guard other.sharing.priority != grant.sharing.priority else { return id < own }
                return other.sharing.priority > grant.sharing.priority && id < grant.token
                    && !mayPause
            }
            guard let passed else { continue }
            return HistoryChecker.report(
                .scan,
                "nobody passes a participant that came earlier or has a higher priority: latch "
                    + HistoryText.quote(passed.facts.latch),
                [passed.facts.attempts[0], grant.position], of: history)
        }
        return nil
    }

    /// Checks that an answer gives a group all its latches or none.
    private func groupsHoldAll(_ all: [Leases.Acquisition]) -> Report? {
        func isHolding(_ position: Int) -> Bool { history[position].shownHead != nil }
        for one in all {
            guard let group = one.sharing.group else { continue }
            for held in one.attempts where isHolding(held) {
                let holders = facts.members(of: one).count { member in
                    member.attempts.contains {
                        isHolding($0) && history[$0].index == history[held].index
                    }
                }
                guard holders < group.count else { continue }
                return HistoryChecker.report(
                    .scan, "a group holds all its latches or none", [held], of: history)
            }
        }
        return nil
    }
}
