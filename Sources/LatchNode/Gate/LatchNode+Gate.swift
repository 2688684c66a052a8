package import LatchMachine
import NIOCore
import RaftCore
import Sockets
import Synchronization

// The work that the gate's verdicts and new rules cause in the node.
extension LatchNode {
    /// The rules that this node has applied, for any thread.
    package var access: AccessRules { gate.published.withLock { $0.rules } }

    /// Whether a rule names callers without a certificate. Nil while the rules may be old.
    package var admitsStrangers: Bool? {
        gate.published.withLock { $0.rules.admitsStrangers ? true : $0.areKnown ? false : nil }
    }

    /// Counts and logs a missing right. Call it on `loop`.
    package func report(_ denial: Denial) { gate.report(denial) }

    /// Notices new rules, and judges the open observations again.
    func followRules() {
        guard ask({ $0.accessRevision }) != gate.revision else { return }
        gate.adopt(ask { $0.access }, areKnown: committed.freshness.moment != nil)
        guard gate.knowsRules else { return }
        dismissWatches()
        for (sink, denial) in gate.dismiss() {
            if gate.report(denial) { continue }
            if let name = denial.latch { watchers.cancel(.observer(name, sink)) }
            outbox.end(sink, because: .denied(denial))
        }
    }

    /// Keeps a request until another thread has searched a copy of its lease. Other calls cannot
    /// take the room of renewals.
    func park(_ submission: Submission, untilSearched lease: LeaseID) {
        let room: Int = tuning.maximumPendingCalls * (submission.request.isRenewal ? 2 : 1)
        guard requests.parked.count < room else {
            let calls: String = counted(requests.parked.count, "call", "calls")
            return submission.request.refuse(.overloaded("this node has \(calls) waiting"))
        }
        requests.parked.append((submission, lease))
        if requests.parked.count == 1 { searchParked() }
    }

    /// Searches for all parked requests, which then meet the gate again. Each takes its result
    /// along, so the requests of other leases and callers cannot make it wait again.
    private func searchParked() {
        runners.background { [self, machine, parked = requests.parked] in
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
                guard requests.parked.count >= searched.count else { return }
                requests.parked.removeFirst(searched.count)
                inbox.putBack(searched)
                queueTurn()
                if !requests.parked.isEmpty { searchParked() }
            }
        }
    }

    /// Ends the acquisitions of a renewed lease for which its owner has no right any more. The
    /// first portion comes before the renewal, and the others follow in later turns.
    func checkRights(before renewal: Renewal, of who: String, _ deadline: Instant) {
        let lease: LeaseID = renewal.session
        guard renewal.primitive == .lease, ask({ gate.beginsSearch(of: lease, for: who, $0) })
        else { return }
        advance(LeaseSearches.Search(lease: lease, owner: who, next: 0), deadline)
    }

    /// Goes on with the leases that need more than one portion, up to one slice.
    func continueSearches(at now: Instant) {
        guard !gate.searches.isEmpty, !life.isStopping, schedule.isSliceDue(at: loop.now) else {
            return
        }
        let end: NIODeadline = endOfSlice
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        while gate.searches.awaitedCall.map({ requests.calls.contains($0) }) != true,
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
        let (found, next) = ask { machine in
            machine.acquisitions(
                of: lease, from: search.next, looks: settings.thresholds.rightsPerPortion
            ) { [rules = gate.rules] in !rules.allows(who, .hold, on: $0) }
        }
        if let first = found.first, gate.deny(who, .hold, first.latch) == nil { return }
        let requestIDs: [UInt64] = found.map(\.requestID)
        // A withdrawal shares the room of renewals. Without room, a later renewal brings it.
        for start in stride(from: 0, to: requestIDs.count, by: callsPerTurn)
        where hasRoomForRenewals {
            let some: [UInt64] = Array(requestIDs[start...].prefix(callsPerTurn))
            let call = requests.calls.add(
                .withdraw(lease, requestIDs: some), waiter: .nobody, deadline: deadline)
            if next != nil { gate.searches.awaitedCall = call }
        }
        if let next {
            gate.searches.add(LeaseSearches.Search(lease: lease, owner: who, next: next))
        }
    }

}
