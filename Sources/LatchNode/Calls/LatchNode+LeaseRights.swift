import LatchMachine
import RaftCore

// The rights to the latches of a lease. A renewal names no latch, so the gate looks at them all.
extension LatchNode {
    /// Everybody may use a lease from before the certificates, but only with the right to all its
    /// latches.
    func refusal(_ who: String, ownerless lease: LeaseID) -> Verdict? {
        guard withUnsafePointer(to: &machine, { $0.pointee.isOwnerless(lease) }) else { return nil }
        return forbidden(in: lease, for: who).first.flatMap { deny(who, .hold, $0) }
            ?? refusal(who, keysOf: lease)
    }

    /// The refusal of a renewal. The lease of another caller is unknown instead.
    func refusal(_ who: String, renewing lease: LeaseID) -> Verdict? {
        if let refusal = refusal(who, ownerless: lease) { return refusal }
        guard case .own = ownership(of: lease, for: who) else { return nil }
        return refusal(who, keysOf: lease)
    }

    /// The commands that end the acquisitions of a renewed lease for which its owner has no right
    /// any more.
    func withdrawals(from renewal: Renewal, of who: String) -> [Command] {
        guard renewal.primitive == .lease, knowsRules, !machine.isOwnerless(renewal.session),
            case let (first?, requestIDs) = forbidden(in: renewal.session, for: who),
            deny(who, .hold, first) != nil
        else { return [] }
        let most = min(callsPerTurn, Limits.standard.workPerEntry)
        return stride(from: 0, to: requestIDs.count, by: most).map { start in
            let some = requestIDs[start...].prefix(most)
            return .withdraw(renewal.session, requestIDs: Array(some))
        }
    }

    /// The first latch of a lease that the caller may not hold, and all such acquisitions. For a
    /// large lease, a second question within 250 ms gets the same latch, and no acquisitions.
    private func forbidden(
        in lease: LeaseID, for who: String
    ) -> (first: PrimitiveName?, requestIDs: [UInt64]) {
        guard !rules.allows(who, .hold, on: nil) else { return (nil, []) }
        if now >= gate.searchedUntil {
            (gate.searched, gate.searchedUntil) = ([:], now.advanced(byMilliseconds: 250))
        }
        if let known = gate.searched[lease], known.caller.utf8.elementsEqual(who.utf8) {
            return (known.forbidden, [])
        }
        let found = machine.acquisitions(of: lease) { [rules] in !rules.allows(who, .hold, on: $0) }
        if machine.acquisitionCount(of: lease) > settings.thresholds.smallLease {
            gate.searched[lease] = (who, found.first?.latch)
        }
        return (found.first?.latch, found.map(\.requestID))
    }
}
