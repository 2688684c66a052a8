// The earliest times at which drains, preemptions and groups can end a grant.
extension Leases {
    /// All latches of the acquisition's group, or else only itself.
    func members(of facts: Acquisition) -> [Acquisition] {
        guard let group = facts.sharing.group else { return [facts] }
        return group.compactMap { acquisitions[Key(lease: facts.key.lease, request: $0)] }
    }

    /// The earliest time at which an operator's drain is forced.
    ///
    /// - Parameter token: the grant that it must name. Nil: any.
    func forcedFrom(_ facts: Acquisition, token: UInt64? = nil) -> UInt64 {
        drains[facts.latch, default: []].compactMap { position -> UInt64? in
            let operation = history[position]
            guard case .drain(_, let named, _, let time) = operation.call, token ?? named == named,
                operation.returned ?? .max >= facts.sent
            else { return nil }
            return operation.invoked.later(byMilliseconds: time, tolerance: tolerance)
        }.min() ?? .max
    }

    /// The earliest time at which a preemption, or the loss of a member, withdraws the grant.
    func withdrawalFrom(_ facts: Acquisition) -> UInt64 {
        var earliest = UInt64.max
        for member in members(of: facts) {
            if member.key != facts.key {
                let handOver = firstSent(handOvers[member.latch, default: []], for: member)
                earliest = min(earliest, removalFrom(member), forcedFrom(member), handOver)
            }
            guard facts.sharing.hearsDrain else { continue }
            for rival in preemptors[member.latch, default: []].compactMap({ acquisitions[$0] }) {
                guard rival.sharing.priority > facts.sharing.priority,
                    let time = rival.sharing.preemptMilliseconds,
                    rival.releases.allSatisfy({ history[$0].returned ?? .max >= facts.sent })
                else { continue }
                let asked = max(rival.sent, facts.sent)
                earliest = min(earliest, asked.later(byMilliseconds: time, tolerance: tolerance))
            }
        }
        return earliest
    }

    /// The earliest time at which a withdrawn grant passes on without its release. Its holder
    /// believes in it for a TTL after each renewal that has not reported the withdrawal.
    func withdrawnUntil(_ facts: Acquisition) -> UInt64 {
        let withdrawal = withdrawalFrom(facts)
        guard withdrawal < .max, let lease = leases[facts.key.lease], let grant = lease.grant,
            case .grantLease(let ttl) = history[grant].call
        else { return withdrawal }
        var answers: [(sent: UInt64, lossCount: UInt64)] = []
        // The numbers of the losses that are known to be others.
        var others: Set<UInt64> = []
        for position in lease.renewals {
            guard case .renewed(let answer) = history[position].outcome else { continue }
            answers.append((history[position].invoked, answer.lossCount))
            for (age, loss) in answer.losses.reversed().enumerated()
            where loss.requestID != facts.key.request {
                others.insert(answer.lossCount &- UInt64(age))
            }
        }
        var harmless: UInt64 = 0
        while others.contains(harmless + 1) { harmless += 1 }
        let sent = answers.filter { $0.lossCount <= harmless }.map(\.sent).max()
        let believed = sent ?? history[grant].invoked
        return max(withdrawal, believed.later(byMilliseconds: ttl, tolerance: tolerance))
    }
}
