import LatchMachine
import LatchNode

// The model of leases: their acquisitions (I39) and their losses (I40).

extension QueueModel {
    struct Lease {
        let timeoutMilliseconds: UInt64
        var usedRequestIDs: Set<UInt64> = []
        var losses: [KnownLoss] = []
    }

    struct KnownLoss: Equatable {
        let requestID: UInt64
        let token: UInt64
        let cause: Cause
        let index: UInt64
    }

    /// An acquisition that has entered its latch.
    struct Stay {
        let request: Acquisition
        /// The log time at which its wait ends; nil without a limit, and after a grant.
        var waitsUntil: UInt64?
        /// The log times between which a withdrawn grant becomes due.
        var withdrawal: (earliest: UInt64, latest: UInt64)?
        var wasHandedOver = false
        /// Nil while it is in the latch.
        var end: Place.Standing?
    }

    func isAlive(_ lease: LeaseID) -> Bool { leases[lease] != nil && ends[lease] == nil }

    /// Whether an acquisition holds the latch or waits for it.
    func hasAcquisition(of name: PrimitiveName) -> Bool {
        queue(of: name).participants.contains(where: \.key.isOfLease)
    }

    // MARK: Commands

    mutating func applyToLease(
        _ command: Command, _ answer: Answer, _ applied: Applied
    ) throws(Violation) {
        switch (command, answer) {
        case (.grantLease(let timeout), .leaseGranted(let id)):
            leases[id] = Lease(timeoutMilliseconds: timeout)
            marks.append(.grantedLease)
        case (.acquire(let request), _):
            let isKnown = isAlive(request.key.owner) && !applied.isOfStranger
            let expected = try isKnown ? acquire(request, answer, applied) : nil
            try require(
                answer == expected ?? .refused(.unknownSession), "I39 leases",
                "\(request) at \(entry.index) gives \(answer), not "
                    + String(describing: expected ?? .refused(.unknownSession)))
        case (.release(let key, _), .closed):
            guard isAlive(key.owner), !applied.isOfStranger else { return }
            if useUp(key) { marks.append(.releasedBeforeAcquire) }
            guard let stay = stays[key] else { return }
            try remove(from: stay.request.latch, .out(.closed)) { $0.key == key }
        case (.withdraw(let lease, let requestIDs), .done):
            if firstWithdrawal == nil { firstWithdrawal = entry.now }
            for requestID in requestIDs {
                try withdraw(ParticipantKey(lease: lease, requestID: requestID), applied)
            }
        case (.closeSession(_, let id), .closed):
            try require(
                applied.outcomes.contains(.sessionEnded(id))
                    == (isAlive(id) && !applied.isOfStranger), "I39 leases",
                "lease \(id) is revoked at \(entry.index), with the outcomes \(applied.outcomes)")
        // default: open set (all other pairs)
        default:
            throw Violation("I39 leases", "\(command) at \(entry.index) gives \(answer)")
        }
    }

    /// Returns whether the request id was unused.
    private mutating func useUp(_ key: ParticipantKey) -> Bool {
        leases[key.owner]?.usedRequestIDs.insert(key.requestID).inserted == true
    }

    /// Applies an Acquire of a lease that lives, and returns the answer that it must get.
    private mutating func acquire(
        _ request: Acquisition, _ answer: Answer, _ applied: Applied
    ) throws(Violation) -> Answer? {
        let (key, name) = (request.key, request.latch)
        guard useUp(key) else { return repeated(request, applied) }
        if case .refused(.limit) = answer, reachesLimit(request, applied.machine) {
            marks.append(.acquisitionLimit)
            refused.insert(key)
            return answer
        }
        let others = queue(of: name).participants
        if request.waitMilliseconds == 0, let holder = others.first {
            marks.append(.failedTry)
            var place = Place(.busy)
            (place.holder, place.participants) = (holder.name, others.count)
            return .placed(place)
        }
        stays[key] = Stay(request: request)
        if request.waitMilliseconds != Acquisition.withoutLimit {
            stays[key]?.waitsUntil = applied.machine.logTimeMilliseconds + request.waitMilliseconds
            limited.insert(key)
        }
        let participant = Participant(
            key: key, id: entry.number, name: request.participant, value: request.value)
        try change(name) { $0.append(participant) }
        try require(
            latches(of: key.owner).count <= limits.acquisitionsPerLease, "I19 bounds",
            "lease \(key.owner) has more than \(limits.acquisitionsPerLease) acquisitions")
        return place(of: request, applied)
    }

    private mutating func repeated(_ request: Acquisition, _ applied: Applied) -> Answer? {
        guard let stay = stays[request.key], stay.end == nil else {
            marks.append(.lateAcquire)
            return .placed(Place(.out(nil)))
        }
        guard stay.request.latch == request.latch, stay.request.participant == request.participant
        else { return .refused(.requestMismatch) }
        marks.append(stay.withdrawal == nil ? .repeatedAcquire : .withdrawalTakenBack)
        stays[request.key]?.withdrawal = nil
        return place(of: request, applied)
    }

    private func place(of request: Acquisition, _ applied: Applied) -> Answer? {
        // I23 judges the terms.
        let term = applied.machine.latchState(request.latch)?.term ?? 0
        return place(
            of: request.key, named: request.participant, in: request.latch, term: term,
            at: entry.index
        ).map { .placed($0) }
    }

    private func reachesLimit(_ request: Acquisition, _ machine: LatchMachine) -> Bool {
        latches(of: request.key.owner).count >= limits.acquisitionsPerLease
            || queue(of: request.latch).participants.count >= limits.contendersPerLatch
            || machine.primitiveCount >= limits.primitives && machine.view(request.latch) == nil
    }

    /// The latch of each acquisition of a lease.
    private func latches(of lease: LeaseID) -> [PrimitiveName] {
        SimulatedClient.names.flatMap { name in
            queue(of: name).participants.filter { $0.key.owner == lease }.map { _ in name }
        }
    }

    private mutating func withdraw(_ key: ParticipantKey, _ applied: Applied) throws(Violation) {
        guard let stay = stays[key], stay.end == nil, stay.withdrawal == nil,
            let lease = leases[key.owner]
        else { return }
        let queue = queue(of: stay.request.latch)
        guard queue.participants.first?.key == key else {
            marks.append(.withdrawnWaiter)
            return try remove(from: stay.request.latch, .out(.expired)) { $0.key == key }
        }
        noteLoss(of: queue, .expired)
        stays[key]?.withdrawal = (
            applied.times.deadline(of: key.owner),
            applied.machine.logTimeMilliseconds + lease.timeoutMilliseconds
        )
        limited.insert(key)
    }

    /// A lease ends only by its own revocation, by expiry (I16), or by a restore.
    mutating func checkEnd(
        ofLease id: LeaseID, _ cause: Cause, by command: Command
    ) throws(Violation) {
        try require(
            cause != .closed || command == .revokeLease(id), "I39 leases",
            "lease \(id) ends at \(entry.index) by \(command)")
        marks.append(
            cause == .closed ? .revokedLease : cause == .expired ? .expiredLease : .restoredLease)
        if Set(latches(of: id)).count > 1 { marks.append(.endedSeveralLatches) }
    }

    // MARK: Time limits

    /// Checks that an expiry entry ends the overdue acquisitions, and no others.
    mutating func followTimeLimits(_ applied: Applied) throws(Violation) {
        let logTime = applied.machine.logTimeMilliseconds
        if case .leaderElected = applied.record.command { overdueSince = nil }
        if case .expire = applied.record.command {
            // The end of a withdrawn grant may have to wait for the next entry, with all behind it.
            let mayStop =
                limited.count > limits.sessionsPerExpiry
                || limited.contains { stays[$0]?.withdrawal != nil }
            for case .departed(let key, _) in applied.outcomes where isAlive(key.owner) {
                try endOverdue(key, at: logTime)
            }
            try require(
                mayStop || !hasOverdue(at: logTime), "I39 leases",
                "entry \(entry.index) leaves an acquisition whose time is over")
            overdueSince = nil
        }
        overdueSince = hasOverdue(at: logTime) ? overdueSince ?? entry.now : nil
    }

    private func hasOverdue(at logTime: UInt64) -> Bool {
        limited.contains { key in
            let due: UInt64? = stays[key]?.withdrawal?.latest ?? stays[key]?.waitsUntil
            return due.map { $0 < logTime } == true
        }
    }

    private mutating func endOverdue(_ key: ParticipantKey, at logTime: UInt64) throws(Violation) {
        guard let stay = stays[key], let due = stay.withdrawal?.earliest ?? stay.waitsUntil,
            due < logTime
        else {
            throw Violation(
                "I39 leases", "\(String(describing: stays[key])) ends at log time \(logTime)")
        }
        let isWithdrawn = stay.withdrawal != nil
        marks.append(isWithdrawn ? .withdrawalEnded : .timedOut)
        try remove(from: stay.request.latch, isWithdrawn ? .out(.expired) : .busy) { $0.key == key }
    }

    // MARK: Losses

    /// Notes that the holder of `queue` loses its grant without its consent.
    mutating func noteLoss(of queue: Queue, _ cause: Cause) {
        guard let key = queue.participants.first?.key, key.isOfLease else { return }
        leases[key.owner]?.losses.append(
            KnownLoss(
                requestID: key.requestID, token: queue.token, cause: cause, index: entry.index)
        )
        let causes: [Cause: Mark] = [
            .evicted: .lostByEviction, .handedOver: .lostByHandOver, .deleted: .lostByDeletion,
        ]
        marks.append(causes[cause] ?? .lostByWithdrawal)
    }

    /// The losses of a lease up to `index`; nil if the lease is over there.
    func losses(of id: LeaseID, at index: UInt64) -> [KnownLoss]? {
        ends[id] ?? .max <= index ? nil : leases[id]?.losses.filter { $0.index <= index }
    }

    /// Checks that a report shows the lease as it was at the report's index.
    func check(_ report: LeaseReport, of id: LeaseID) throws(Violation) {
        let expected = losses(of: id, at: report.index)
        let shown = report.losses?.newest.map {
            KnownLoss(
                requestID: $0.requestID, token: $0.fencingToken, cause: $0.cause, index: $0.index)
        }
        let timeout = expected == nil ? 0 : leases[id]?.timeoutMilliseconds
        let newest = expected.map { Array($0.suffix(256)) }
        let count = expected.map { UInt64($0.count) }
        try require(
            shown == newest && report.losses?.count == count
                && report.timeoutMilliseconds == timeout, "I40 losses",
            "lease \(id) is shown as \(report), its losses are \(String(describing: expected))")
    }
}
