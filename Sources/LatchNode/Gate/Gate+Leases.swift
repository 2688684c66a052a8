import DequeModule
import LatchMachine
import RaftCore
import Sockets

/// The leases whose rights are checked in portions. They take turns.
struct LeaseSearches {
    struct Search {
        let lease: LeaseID
        let owner: String
        /// The first request id that is not checked yet.
        let next: UInt64
    }

    private var waiting: Deque<Search> = []
    /// The same leases as a set. Never iterated over.
    private var leases: Set<LeaseID> = []
    /// The call with the newest withdrawal. The next portion waits for its end, so that withdrawals
    /// never pile up before the renewals of others.
    var awaitedCall: UInt64?

    var isEmpty: Bool { waiting.isEmpty }

    func contains(_ lease: LeaseID) -> Bool { leases.contains(lease) }

    mutating func add(_ search: Search) {
        leases.insert(search.lease)
        waiting.append(search)
    }

    mutating func takeNext() -> Search? {
        guard let search = waiting.popFirst() else { return nil }
        leases.remove(search.lease)
        return search
    }
}

/// The result of a search in a large lease, by one revision of the rules.
struct SearchedLease: Sendable {
    let lease: LeaseID
    let revision: UInt64
    let forbidden: PrimitiveName?
}

// The rights to the latches of a lease. A renewal names no latch, so the gate looks at them all.
extension Gate {
    /// Everybody may use a lease from before the certificates, but only with the right to all its
    /// latches.
    func refusal(_ who: String, ownerless lease: LeaseID, _ machine: LatchMachine) -> Verdict? {
        guard machine.isOwnerless(lease), !rules.allows(who, .hold, on: nil) else { return nil }
        let forbidden: PrimitiveName?
        if let known = recentSearch(of: lease, for: who) {
            forbidden = known.forbidden
        } else if machine.acquisitionCount(of: lease) > thresholds.rightsPerPortion {
            return .later(lease)
        } else {
            forbidden = machine.firstLatch(of: lease, forbiddenTo: who, by: rules)
            noteSearch(of: lease, for: who, found: forbidden, machine)
        }
        return forbidden.flatMap { deny(who, .hold, $0) } ?? refusal(who, keysOf: lease, machine)
    }

    /// Notes the results that a request has brought, unless the rules have changed.
    func note(_ searched: [SearchedLease], for who: String, _ machine: LatchMachine) {
        for result in searched where result.revision == machine.accessRevision {
            noteSearch(of: result.lease, for: who, found: result.forbidden, machine)
        }
    }

    /// The refusal of a renewal. The lease of another caller is unknown instead.
    func refusal(_ who: String, renewing lease: LeaseID, _ machine: LatchMachine) -> Verdict? {
        if let refusal = refusal(who, ownerless: lease, machine) { return refusal }
        guard case .own = machine.ownership(of: lease, for: who) else { return nil }
        return refusal(who, keysOf: lease, machine)
    }

    /// Whether the latches of a renewed lease need a look at their rights, which then begins.
    func beginsSearch(of lease: LeaseID, for who: String, _ machine: LatchMachine) -> Bool {
        guard knowsRules, !machine.isOwnerless(lease), !rules.allows(who, .hold, on: nil),
            !searches.contains(lease), recentSearch(of: lease, for: who) == nil
        else { return false }
        noteSearch(of: lease, for: who, found: nil, machine)
        return true
    }

    /// The search of a large lease that was made a moment ago.
    private func recentSearch(
        of lease: LeaseID, for who: String
    ) -> (caller: String, forbidden: PrimitiveName?)? {
        forgetOldSearches()
        return searched[lease].flatMap { $0.caller.utf8.elementsEqual(who.utf8) ? $0 : nil }
    }

    private func forgetOldSearches() {
        guard now >= searchedUntil else { return }
        (searched, searchedUntil) = ([:], now.advanced(byMilliseconds: 250))
    }

    private func noteSearch(
        of lease: LeaseID, for who: String, found: PrimitiveName?, _ machine: LatchMachine
    ) {
        guard
            machine.acquisitionCount(of: lease)
                > min(thresholds.smallLease, thresholds.rightsPerPortion)
        else { return }
        forgetOldSearches()
        searched[lease] = (who, found)
    }
}

extension LatchMachine {
    func firstLatch(
        of lease: LeaseID, forbiddenTo who: String, by rules: RuleTable
    ) -> PrimitiveName? {
        acquisitions(of: lease, looks: .max) { !rules.allows(who, .hold, on: $0) }.found.first?
            .latch
    }
}
