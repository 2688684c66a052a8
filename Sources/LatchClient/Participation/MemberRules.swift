/// The rules for one request id of a lease: the meaning of each answer to its Acquire, the end of
/// its wait, and the moment of its Release. ``LeaseRules`` owns it. Pure: time is an argument.
package struct MemberRules: Sendable {
    package typealias Instant = ContinuousClock.Instant
    typealias Changes = [ParticipantTracker.Change]

    /// An answer to an Acquire.
    package enum Answer: Sendable {
        case place(ParticipantTracker.Place)
        case busy
        case skipped(sinceLastTerm: Duration)
    }

    /// The next step of a member that is over.
    enum Release: Hashable, Sendable {
        /// The servers do not have this participant, now or later.
        case needless
        /// Its work may still run, so it keeps the latch as long as a dead program would.
        case at(Instant)
        /// The client is shut down, and renews the lease until the work has ended.
        case afterBlock
        case due
    }

    /// The servers end a wait themselves. The client does it this much later, if they are silent.
    /// With an interval only they know whether a term has begun, so they get more time. They know
    /// no limit for a Join.
    private var waitDelay: Duration {
        isOfSession ? .zero : hasInterval ? .seconds(2) : .milliseconds(100)
    }
    private var hasInterval: Bool { request.minimumInterval > .zero }
    /// The servers keep the other latches of a group that has lost one, until its Release.
    private var isGroup: Bool { request.mode.isGroup }

    var request: ParticipationRequest
    /// Whether its Release closes a session.
    private let isOfSession: Bool
    package var tracker: ParticipantTracker
    package var report: ParticipationReport
    /// Whether a node has reported a place for this request id.
    private(set) var isPlaced: Bool = false
    /// Whether the request id was over before its first answer. The next attempt needs a new one.
    package private(set) var isUsedUp: Bool = false
    /// Nil while the participation lasts.
    private(set) var release: Release?
    /// The terms that earlier attempts of the same call may have begun.
    private let earlier: UnseenTerm
    /// The number of Acquires that may have had an effect.
    private var asks: Int = 0
    /// Whether the newest Acquire has failed.
    private var isCutOff: Bool = false
    private var waitEnd: Instant?
    /// The moment of the Release, if the program has stopped the renewals of this member.
    private var abandonedUntil: Instant?

    init(
        _ request: ParticipationRequest, after earlier: UnseenTerm, lifetime: Lifetime,
        isOfSession: Bool = false
    ) {
        self.request = request
        self.isOfSession = isOfSession
        self.earlier = earlier
        tracker = ParticipantTracker(
            lifetime: lifetime, isForOneGrant: request.isForOneGrant, isGroup: request.mode.isGroup)
        report = ParticipationReport(unseen: earlier)
    }

    var isAbandoned: Bool { abandonedUntil != nil }

    /// The moment when time changes this member, apart from the moments of the whole lease.
    var alarm: Instant? {
        if case .at(let moment) = release { return moment }
        guard release == nil else { return nil }
        guard tracker.hasBegun else { return waitEnd }
        return tracker.isWithdrawn || isAbandoned ? tracker.lifetime.endsAt : nil
    }

    // MARK: Acquire

    /// Notes that an Acquire is sent. Returns false if none may be sent.
    mutating func ask(at now: Instant) -> Bool {
        guard release == nil, !isAbandoned else { return false }
        asks += 1
        report.unseen.noteAttempt(at: now)
        return true
    }

    /// - Parameter lifetime: The lifetime of the lease.
    mutating func receive(
        _ answer: Answer, index: UInt64, to ask: LeaseRules.Ask, lifetime: Lifetime, at now: Instant
    ) -> Changes {
        guard release == nil else { return [] }
        let place: ParticipantTracker.Place
        switch answer {
        // A withdrawn grant is reported as out, but keeps the latch until its Release.
        case .place(.out) where !isPlaced && !isOfSession:
            (isUsedUp, release) = (true, .due)
            return []
        case .place(let reported): place = reported
        case .busy:
            // The participant itself has set the limit of its wait.
            (report.isBusy, place, release) = (true, .out(.resigned), .needless)
        case .skipped(let since):
            let failure: LatchError =
                earlier.mayHaveBegun(since, before: now)
                ? .unseenTerm(request) : .skipped(request, sinceLastTerm: since)
            (report.failure, place, release) = (failure, .out(.failed(failure.message)), .needless)
        }
        let isOut: Bool = if case .out = place { true } else { false }
        if !isPlaced { waitEnd = request.waitsUntil.map { max($0, now) + waitDelay } }
        isPlaced = true
        guard isOut || index >= tracker.placeIndex else { return [] }
        isCutOff = false
        let changes: Changes = tracker.receive(place, index: index, at: now)
        guard index == tracker.placeIndex, !isAbandoned else { return changes }
        return changes + tracker.mend(withdrawal: ask.withdrawal, lifetime: lifetime, at: now)
    }

    /// Notes that an Acquire has failed. It must be repeated, unless this ends the member.
    mutating func fail(with error: any Error, at now: Instant) -> Changes {
        guard tracker.awaitsGrant else { return [] }
        isCutOff = true
        if !mayBeDone(after: error) { asks -= 1 }
        // With a place to keep, any other refusal may come from a proxy.
        guard case .fail(let refusal) = CallVerdict(error), !isPlaced || refusal.code == .denied
        else { return [] }
        return end(with: refusal, at: now)
    }

    /// Ends a participation that has no grant, with the error for its caller.
    mutating func end(with failure: LatchError, at now: Instant) -> Changes {
        if tracker.end == nil { report.failure = failure }
        return tracker.resign(.failed(failure.description), at: now)
    }

    // MARK: The lease, the program, and time

    /// Applies the loss of a grant. It may arrive before the answer with that grant.
    mutating func receive(_ loss: LeaseRules.Loss, at now: Instant) -> Changes {
        guard release == nil else { return [] }
        if loss.reason == nil, tracker.drains.kind(of: loss.token) == .preemption {
            return tracker.resign(.preempted, at: now)
        }
        if isGroup { return tracker.resign(loss.reason ?? .failed(LossReason.withdrawal), at: now) }
        guard let reason = loss.reason else { return tracker.withdraw(index: loss.index, at: now) }
        switch reason {
        case .handedOver: return tracker.passOn(loss.token, at: now)
        case .evicted, .deleted: release = .needless
        case .sessionEnded, .deadlinePassed, .removed, .restored, .resigned, .failed: break
        }
        return tracker.resign(reason, at: now)
    }

    /// Applies a request to drain. A group that still waits has no work, so it gives way at once.
    mutating func receive(_ drain: Drain, at now: Instant) -> Changes {
        let changes: Changes = tracker.receive(drain, at: now)
        guard isGroup, isPlaced, !tracker.hasBegun else { return changes }
        switch drain.kind {
        case .handOver: return changes + tracker.resign(.handedOver, at: now)
        case .eviction: return changes + tracker.resign(.evicted, at: now)
        case .preemption: return changes + tracker.resign(.preempted, at: now)
        case .unknown: return changes
        }
    }

    /// Takes no more renewals.
    /// - Parameter expiry: The moment when the lease would end without further renewals.
    mutating func abandon(until expiry: Instant) {
        abandonedUntil = abandonedUntil ?? expiry
        if release == .afterBlock { release = .at(expiry) }
    }

    mutating func shutDown(_ reason: LossReason, at now: Instant) -> Changes {
        if release == nil, request.isBlock, tracker.hasBegun, !isAbandoned, !isOfSession {
            release = .afterBlock
        }
        return tracker.resign(reason, at: now)
    }

    /// Notes that the work has ended, or that the program waits no longer.
    mutating func leave(at now: Instant) -> Changes {
        if release != .needless { release = mayBeInLatch ? .due : .needless }
        return tracker.resign(.resigned, at: now)
    }

    /// Notes that the servers no longer have this participant.
    mutating func forget() { release = .needless }

    /// Applies the passing of time. Ends a wait that is over, and plans the Release.
    /// - Parameter expiry: The moment when the lease would end without further renewals.
    mutating func settle(at now: Instant, expiry: Instant) -> Changes {
        guard !isUsedUp else { return [] }
        var changes: Changes = tracker.advance(to: now)
        if isAbandoned, tracker.held == nil { changes += tracker.resign(.resigned, at: now) }
        if tracker.end == nil, !tracker.hasBegun, let waitEnd, waitEnd <= now {
            // An outage must not look like a busy latch. With an interval, the missing answer may
            // be a grant that has used it up.
            report.isBusy = !isCutOff && !tracker.lifetime.isInDoubt(at: now) && !hasInterval
            changes +=
                report.isBusy
                ? tracker.resign(.resigned, at: now)
                : end(with: hasInterval ? .unseenTerm(request) : .cutOff(request), at: now)
        }
        if release == nil, let end = tracker.end {
            let mayWork: Bool = tracker.hasBegun && (end != .handedOver || isGroup)
            release = !mayBeInLatch ? .needless : mayWork ? .at(abandonedUntil ?? expiry) : .due
        }
        if case .at(let moment) = release, moment <= now { release = .due }
        return changes
    }

    private var mayBeInLatch: Bool { isOfSession || isPlaced || asks > 0 }
}

/// The earliest moment at which an attempt of one call may have begun a term that the program never
/// saw. Such a term must not look like the run of another program. Pure.
package struct UnseenTerm: Sendable {
    private var earliest: ContinuousClock.Instant?

    package init() {}

    mutating func noteAttempt(at now: ContinuousClock.Instant) {
        earliest = earliest ?? now
    }

    /// Whether a term of this age may be that of an attempt. The leader's clock may be faster.
    func mayHaveBegun(_ age: Duration, before now: ContinuousClock.Instant) -> Bool {
        earliest.map { age <= (now - $0) * 1.001 + .milliseconds(1) } ?? false
    }
}
