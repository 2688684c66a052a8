import DequeModule
import LatchMachine
import NIOCore
import RaftCore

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

// The rights to the latches of a lease. A renewal names no latch, so the gate looks at them all.
extension LatchNode {
    /// Everybody may use a lease from before the certificates, but only with the right to all its
    /// latches.
    func refusal(_ who: String, ownerless lease: LeaseID) -> Verdict? {
        guard ask({ $0.isOwnerless(lease) }) else { return nil }
        return forbidden(in: lease, for: who).flatMap { deny(who, .hold, $0) }
            ?? refusal(who, keysOf: lease)
    }

    /// The refusal of a renewal. The lease of another caller is unknown instead.
    func refusal(_ who: String, renewing lease: LeaseID) -> Verdict? {
        if let refusal = refusal(who, ownerless: lease) { return refusal }
        guard case .own = ownership(of: lease, for: who) else { return nil }
        return refusal(who, keysOf: lease)
    }

    /// Ends the acquisitions of a renewed lease for which its owner has no right any more. The
    /// first portion comes before the renewal, and the others follow in later turns.
    func checkRights(before renewal: Renewal, of who: String, _ deadline: Instant) {
        let lease: LeaseID = renewal.session
        guard renewal.primitive == .lease, knowsRules, !machine.isOwnerless(lease),
            !rules.allows(who, .hold, on: nil), !gate.searches.contains(lease),
            recentSearch(of: lease, for: who) == nil
        else { return }
        noteSearch(of: lease, for: who, found: nil)
        advance(LeaseSearches.Search(lease: lease, owner: who, next: 0), deadline)
    }

    /// Goes on with the leases that need more than one portion, up to one slice.
    func continueSearches(at now: Instant) {
        guard !gate.searches.isEmpty, !life.isStopping, schedule.isSliceDue(at: loop.now) else {
            return
        }
        let end: NIODeadline = endOfSlice
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        while gate.searches.awaitedCall.map({ calls.contains($0) }) != true,
            let search = gate.searches.takeNext()
        {
            advance(search, deadline)
            schedule.leaveWork()
            if loop.now >= end { break }
        }
    }

    /// Checks one portion by the present rules, and withdraws what it finds.
    private func advance(_ search: LeaseSearches.Search, _ deadline: Instant) {
        let (lease, who) = (search.lease, search.owner)
        let (found, next) = machine.acquisitions(
            of: lease, from: search.next, looks: settings.thresholds.rightsPerPortion
        ) { [rules] in !rules.allows(who, .hold, on: $0) }
        if let first = found.first, deny(who, .hold, first.latch) == nil { return }
        let requestIDs: [UInt64] = found.map(\.requestID)
        // A withdrawal shares the room of renewals. Without room, a later renewal brings it.
        for start in stride(from: 0, to: requestIDs.count, by: callsPerTurn)
        where hasRoomForRenewals {
            let some: [UInt64] = Array(requestIDs[start...].prefix(callsPerTurn))
            let call = calls.add(
                .withdraw(lease, requestIDs: some), waiter: .nobody, deadline: deadline)
            if next != nil { gate.searches.awaitedCall = call }
        }
        if let next {
            gate.searches.add(LeaseSearches.Search(lease: lease, owner: who, next: next))
        }
    }

    /// The first latch of a lease that the caller may not hold. A verdict cannot wait, so this has
    /// no portions.
    private func forbidden(in lease: LeaseID, for who: String) -> PrimitiveName? {
        guard !rules.allows(who, .hold, on: nil) else { return nil }
        if let known = recentSearch(of: lease, for: who) { return known.forbidden }
        let (found, _) = machine.acquisitions(of: lease, looks: .max) { [rules] in
            !rules.allows(who, .hold, on: $0)
        }
        noteSearch(of: lease, for: who, found: found.first?.latch)
        return found.first?.latch
    }

    /// The search of a large lease that has begun within 250 ms.
    private func recentSearch(
        of lease: LeaseID, for who: String
    ) -> (caller: String, forbidden: PrimitiveName?)? {
        if now >= gate.searchedUntil {
            (gate.searched, gate.searchedUntil) = ([:], now.advanced(byMilliseconds: 250))
        }
        return gate.searched[lease].flatMap { $0.caller.utf8.elementsEqual(who.utf8) ? $0 : nil }
    }

    private func noteSearch(of lease: LeaseID, for who: String, found: PrimitiveName?) {
        guard machine.acquisitionCount(of: lease) > settings.thresholds.smallLease else { return }
        gate.searched[lease] = (who, found)
    }
}
