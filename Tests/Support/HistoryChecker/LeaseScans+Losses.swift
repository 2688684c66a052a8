// Checks of the losses that renewals report.
extension LeaseScans {
    /// A loss, and the first renewal that reported it.
    private typealias Known = (loss: ReportedLoss, position: Int)

    func scanLosses(_ id: UInt64, _ lease: Leases.Lease, _ all: [Leases.Acquisition]) -> Report? {
        // The losses by their numbers, which begin at 1.
        var losses: [UInt64: Known] = [:]
        if let report = collect(&losses, of: id, lease) { return report }
        if let (first, second) = HistoryChecker.regression(
            lease.renewals, history, value: lossCount, isCommand: { _ in false })
        {
            return fail("the count of a lease's losses only grows: lease \(id)", [first, second])
        }
        var tokens: [Leases.Key: Set<UInt64>] = [:]
        for (_, known) in losses.sorted(by: { $0.key < $1.key }) {
            let key = Leases.Key(lease: id, request: known.loss.requestID)
            // A withdrawn grant stays in its latch, so an operator can still take it out.
            let (token, stays) = (known.loss.token, known.loss.cause == .withdrawn)
            guard tokens[key]?.contains(token) != true else {
                return fail("a grant is lost once: lease \(id)", [known.position])
            }
            if !stays { tokens[key, default: []].insert(token) }
            if let acquisition = facts.acquisitions[key], !hasCause(known, acquisition) {
                return fail(
                    "each loss has its cause, and none is early: lease \(id)", [known.position])
            }
        }
        // Two slots can have one token, so a token names no grant of a shared latch.
        let ordinary = all.filter { !facts.shared.contains($0.latch) }
        return ordinary.lazy.compactMap { [losses] in reportsLosses(of: $0, lease, losses) }.first
    }

    private func lossCount(_ position: Int) -> UInt64 {
        if case .renewed(let answer) = history[position].outcome { answer.lossCount } else { 0 }
    }

    /// Numbers the losses. Checks that each renewal lists all new ones, and that the lists agree.
    private func collect(
        _ losses: inout [UInt64: Known], of id: UInt64, _ lease: Leases.Lease
    ) -> Report? {
        for position in lease.renewals.sorted(by: { arrival($0) < arrival($1) }) {
            guard case .renewLease(_, let known) = history[position].call,
                case .renewed(let answer) = history[position].outcome
            else { continue }
            let new = answer.lossCount - min(known, answer.lossCount)
            let listed = UInt64(answer.losses.count)
            guard answer.isReset ? listed < new : listed == new else {
                return fail(
                    "a renewal lists the losses after the known ones: lease \(id)", [position])
            }
            for (offset, loss) in answer.losses.enumerated() {
                let number = answer.lossCount - listed + UInt64(offset) + 1
                let first = losses[number] ?? (loss, position)
                losses[number] = first
                guard first.loss != loss else { continue }
                return fail(
                    "renewals agree on each loss: lease \(id), loss \(number)",
                    [first.position, position])
            }
        }
        return nil
    }

    /// Returns whether a call explains the loss.
    private func hasCause(_ known: Known, _ acquisition: Leases.Acquisition) -> Bool {
        let (token, seen) = (known.loss.token, arrival(known.position))
        func isSent(_ calls: [Int]?) -> Bool {
            facts.firstSent(calls ?? [], for: acquisition) <= seen
        }
        let isMoved =
            isSent(
                facts.handOvers[acquisition.latch]?.filter { isOperatorsHandOver($0, of: token) })
            || facts.forcedFrom(acquisition, token: token) <= seen
        return switch known.loss.cause {
        case .deleted: isSent(facts.deletes[acquisition.latch])
        case .handedOver: isMoved
        case .withdrawn: facts.withdrawalFrom(acquisition) <= seen
        // A hand-over takes a member or a withdrawn grant out.
        case .evicted:
            isSent(facts.evicts[acquisition.name])
                || isMoved && facts.shared.contains(acquisition.latch)
        }
    }

    private func isOperatorsHandOver(_ position: Int, of token: UInt64) -> Bool {
        if case .handOver(_, nil, _, token, _) = history[position].call { true } else { false }
    }

    /// Checks that each renewal after an eviction, an operator's hand-over or a delete reports the
    /// loss of the grant.
    private func reportsLosses(
        of acquisition: Leases.Acquisition, _ lease: Leases.Lease, _ losses: [UInt64: Known]
    ) -> Report? {
        var tokens: Set<UInt64> = []
        for held in presence(of: acquisition).sorted(by: { arrival($0) < arrival($1) }) {
            guard let view = history[held].shownHead, view.holder == acquisition.participant,
                let token = view.token, tokens.insert(token).inserted,
                let end = forcedEnd(of: token, acquisition, shownAt: held)
            else { continue }
            let number = losses.first {
                $0.value.loss.token == token && $0.value.loss.requestID == acquisition.key.request
            }?.key
            for renewal in lease.renewals where includes(renewal, end) {
                let count = lossCount(renewal)
                // A loss that no renewal lists may be this one.
                let isComplete = UInt64(losses.keys.count { $0 <= count }) == count
                guard number.map({ $0 > count }) ?? isComplete else { continue }
                return fail(
                    "a renewal after an eviction, a hand-over or a delete reports the loss: lease "
                        + "\(acquisition.key.lease), token \(token)", [held, end, renewal])
            }
        }
        return nil
    }

    /// Returns the first answer that shows that a grant is over, and that its holder has not given
    /// it up.
    private func forcedEnd(
        of token: UInt64, _ acquisition: Leases.Acquisition, shownAt held: Int
    ) -> Int? {
        let handOvers = facts.handOvers[acquisition.latch, default: []]
        let own = handOvers.filter {
            guard case .handOverUnderLease(_, let lease, token, _) = history[$0].call else {
                return false
            }
            return lease == acquisition.key.lease
        }
        let givenUp = (acquisition.releases + own).map { history[$0].invoked }.min() ?? .max
        let evicts = facts.hasOwnName(acquisition) ? facts.evicts[acquisition.name] ?? [] : []
        // A call that names the token succeeds only if the holder has not given it up.
        let proofs: [Int] = (handOvers + evicts).filter {
            hasSucceeded($0) && (isOperatorsHandOver($0, of: token) || isEviction($0, of: token))
        }
        var ends = (evicts + facts.deletes[acquisition.latch, default: []]).filter {
            hasSucceeded($0) && history[$0].invoked > arrival(held)
        }
        ends += acquisition.attempts.filter {
            history[$0].acquireAnswer != nil && history[$0].shownHead == nil && includes($0, held)
        }
        for sight in sights(of: acquisition.latch, from: acquisition.sent) {
            guard arrival(sight) < givenUp else { break }
            guard history[sight].shownHead?.token ?? 0 > token else { continue }
            ends.append(sight)
            break
        }
        return (proofs + ends.filter { arrival($0) < givenUp }).min { arrival($0) < arrival($1) }
    }

    private func isEviction(_ position: Int, of token: UInt64) -> Bool {
        if case .evict(_, _, _, token) = history[position].call { true } else { false }
    }

    private func hasSucceeded(_ position: Int) -> Bool {
        let outcome = history[position].outcome
        return outcome == .done || outcome == .closed || history[position].shownHead != nil
    }
}
