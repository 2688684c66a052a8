import DequeModule
import LatchMachine
import NIOCore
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
extension LatchNode {
    /// Everybody may use a lease from before the certificates, but only with the right to all its
    /// latches.
    func refusal(_ who: String, ownerless lease: LeaseID) -> Verdict? {
        guard ask({ $0.isOwnerless(lease) }), !rules.allows(who, .hold, on: nil) else { return nil }
        let forbidden: PrimitiveName?
        if let known = recentSearch(of: lease, for: who) {
            forbidden = known.forbidden
        } else if machine.acquisitionCount(of: lease) > settings.thresholds.rightsPerPortion {
            return .later(lease)
        } else {
            forbidden = machine.firstLatch(of: lease, forbiddenTo: who, by: rules)
            noteSearch(of: lease, for: who, found: forbidden)
        }
        return forbidden.flatMap { deny(who, .hold, $0) } ?? refusal(who, keysOf: lease)
    }

    /// Keeps a request until another thread has searched a copy of its lease. Other calls cannot
    /// take the room of renewals.
    func park(_ submission: Submission, untilSearched lease: LeaseID) {
        let room: Int = tuning.maximumPendingCalls * (submission.request.isRenewal ? 2 : 1)
        guard gate.parked.count < room else {
            let calls: String = counted(gate.parked.count, "call", "calls")
            return refuse(submission.request, .overloaded("this node has \(calls) waiting"))
        }
        gate.parked.append((submission, lease))
        if gate.parked.count == 1 { searchParked() }
    }

    /// Searches for all parked requests, which then meet the gate again. Each takes its result
    /// along, so the requests of other leases and callers cannot make it wait again.
    private func searchParked() {
        runInBackground { [self, machine, parked = gate.parked] in
            let (rules, revision) = (machine.access.table, machine.access.revision)
            var known: [LeaseID: [ExactText: SearchedLease]] = [:]
            let searched: [Submission] = parked.map { submission, lease in
                guard let who = submission.caller.name else { return submission }
                let result: SearchedLease =
                    known[lease]?[ExactText(who)]
                    ?? SearchedLease(
                        lease: lease, revision: revision,
                        forbidden: machine.firstLatch(of: lease, forbiddenTo: who, by: rules))
                known[lease, default: [:]][ExactText(who)] = result
                var submission: Submission = submission
                submission.searched.append(result)
                return submission
            }
            loop.execute { [self] in
                // A node that has stopped has answered them.
                guard gate.parked.count >= searched.count else { return }
                gate.parked.removeFirst(searched.count)
                inbox.putBack(searched)
                queueTurn()
                if !gate.parked.isEmpty { searchParked() }
            }
        }
    }

    /// Tells the gate the results that a request has brought, unless the rules have changed.
    func noteSearches(of submission: Submission) {
        for result in submission.searched where result.revision == machine.access.revision {
            guard let who = submission.caller.name else { return }
            forgetOldSearches()
            gate.searched[result.lease] = (who, result.forbidden)
        }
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

    /// The search of a large lease that was made a moment ago.
    private func recentSearch(
        of lease: LeaseID, for who: String
    ) -> (caller: String, forbidden: PrimitiveName?)? {
        forgetOldSearches()
        return gate.searched[lease].flatMap { $0.caller.utf8.elementsEqual(who.utf8) ? $0 : nil }
    }

    private func forgetOldSearches() {
        guard now >= gate.searchedUntil else { return }
        (gate.searched, gate.searchedUntil) = ([:], now.advanced(byMilliseconds: 250))
    }

    private func noteSearch(of lease: LeaseID, for who: String, found: PrimitiveName?) {
        guard machine.acquisitionCount(of: lease) > settings.thresholds.smallLease else { return }
        gate.searched[lease] = (who, found)
    }
}

extension LatchMachine {
    fileprivate func firstLatch(
        of lease: LeaseID, forbiddenTo who: String, by rules: RuleTable
    ) -> PrimitiveName? {
        acquisitions(of: lease, looks: .max) { !rules.allows(who, .hold, on: $0) }.found.first?
            .latch
    }
}
