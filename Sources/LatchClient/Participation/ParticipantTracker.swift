/// Decides whether a participant waits, holds the latch or has lost it. It combines the
/// ``Lifetime`` of the lease or session with the places that nodes report. Pure: time is an
/// argument.
///
/// Each token begins once and ends once. A token never begins without a certain lifetime, and never
/// begins again after its end. The tokens of one participant grow even if its slot changes, because
/// each of its grants has a later log entry.
package struct ParticipantTracker: Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// The place of the participant, as a node reports it.
    package enum Place: Hashable, Sendable {
        /// The participant waits. See ``ParticipantState`` for the positions.
        case queued(position: Int)
        /// The participant holds the latch.
        case holding(token: UInt64, term: UInt64, slot: Int = 0)
        /// The participant is out of the latch for good.
        case out(LossReason)
    }

    /// The token that a session holds, as the answer to a beat reports it.
    package struct HeldToken: Hashable, Sendable {
        /// 0: the session holds nothing.
        package let token: UInt64
        package let term: UInt64
        /// The reason why the last token ended, if the session holds none.
        package let lossReason: LossReason
        /// The log index of this report.
        package let index: UInt64
    }

    /// The grant of one latch of a group.
    package struct GroupGrant: Hashable, Sendable {
        let token: UInt64
        let term: UInt64
        let slot: Int
    }

    /// A change that the user must hear of.
    package enum Change: Hashable, Sendable {
        /// The participant waits.
        case queued(position: Int)
        /// The participant holds the latch under a new token.
        case began(token: UInt64, term: UInt64, slot: Int = 0)
        /// The cluster does not confirm the current token. Its deadline still applies.
        case jeopardy
        /// The cluster confirms the token again.
        case confirmed
        /// The holder of the current token is asked to release it. The token stays valid.
        case draining
        /// The current token has ended.
        case ended(LossReason)
        /// The participation is over. No other change follows.
        case over(LossReason)
    }

    package private(set) var lifetime: Lifetime
    /// The current token. It stays here until its end is reported.
    package private(set) var held: UInt64?
    /// Whether a token has ever begun. Its work may still run.
    package private(set) var hasBegun = false
    /// The reason why the participation is over. Nil while it lasts.
    package private(set) var end: LossReason?
    /// The user's report on the work under the current token, or under the one that it gave up.
    package private(set) var exitStatus: UInt8?
    /// Whether that work has come to its own end. Otherwise its Release is no success.
    private(set) var isFinished: Bool = false
    /// Tokens up to this one never begin (again).
    private var spent: UInt64 = 0
    /// Tokens up to this one were passed to another participant.
    private var passedOn: UInt64 = 0
    /// The newest place that a node has reported, and its log index.
    private var place: Place?
    private(set) var placeIndex: UInt64 = 0
    /// The newest log index at which a beat showed that the session holds nothing, or up to which
    /// losses are missing.
    private var emptyIndex: UInt64 = 0
    /// The log index at which the right to the latch was last withdrawn, or may have been.
    package private(set) var withdrawalIndex: UInt64 = 0
    /// Whether renewals no longer keep the current token, because that right may be missing.
    package private(set) var isWithdrawn = false
    /// Whether the newest withdrawal is certain, and not just possible after missing losses.
    private var isRightMissing: Bool = false
    /// The newest beat that a node has renewed, or refused for lack of a right.
    private var lastDecided: (sentAt: Instant, isDenied: Bool)?
    private var isDenied: Bool { lastDecided?.isDenied == true }
    private var toldPosition: Int?
    package private(set) var isInJeopardy = false
    /// The moment when the last token ended.
    private var endedAt: Instant?
    /// Whether the end of the first token ends the participation.
    private let isForOneGrant: Bool
    /// The requests to drain. They may come before their token, and stay after its end.
    private(set) var drains: DrainBook
    /// The grants of all latches of a group. The token of the first one stands for all.
    var group: [GroupGrant] = []

    /// Creates the tracker for a session that was just opened.
    package init(lifetime: Lifetime, isForOneGrant: Bool = false, isGroup: Bool = false) {
        self.isForOneGrant = isForOneGrant || isGroup
        drains = DrainBook(isOfGroup: isGroup)
        self.lifetime = lifetime
    }

    /// Applies the answer to a beat that was sent at `sentAt`.
    /// - Parameter holding: The token that the answer shows. Nil if the node does not report it.
    package mutating func receive(
        _ answer: Lifetime.Answer, _ holding: HeldToken? = nil, sentAt: Instant, at now: Instant
    ) -> [Change] {
        // Apply the passing of time first. A late answer must not undo a loss.
        var changes = advance(to: now)
        if !isWithdrawn || answer == .lost { lifetime.receive(answer, sentAt: sentAt) }
        if case .alive = answer { noteRight(isDenied: false, sentAt: sentAt) }
        if let holding { changes += receive(holding, at: now) }
        return changes + advance(to: now)
    }

    /// Applies the token that a beat shows. The Join stream tells the same, but may be broken or
    /// late. A beat does not show the position in the queue.
    private mutating func receive(_ holding: HeldToken, at now: Instant) -> [Change] {
        guard end == nil, holding.index >= max(placeIndex, emptyIndex) else { return [] }
        guard holding.token == 0 else {
            placeIndex = holding.index
            place = .holding(token: holding.token, term: holding.term)
            return []
        }
        emptyIndex = holding.index
        guard case .holding(let token, _, _) = place else { return [] }
        // Do not raise `placeIndex` to this beat's index: the stream may still report the new place
        // with an older one.
        place = nil
        spent = max(spent, token)
        return endToken(holding.lossReason, at: now)
    }

    /// Applies a place that a node reports. A place that is older than the newest one has no
    /// effect, unless it is final.
    package mutating func receive(_ place: Place, index: UInt64, at now: Instant) -> [Change] {
        let changes = advance(to: now)
        guard index >= placeIndex || isFinal(place) else { return changes }
        // A later beat showed that this grant is over. A queue position may still be right.
        if case .holding(let token, _, _) = place, index <= emptyIndex || token <= passedOn {
            // Even an old report of a later token shows that the current one is over.
            guard isWithdrawn, let held, token > held else { return changes }
        }
        placeIndex = max(placeIndex, index)
        self.place = place
        return changes + advance(to: now)
    }

    /// Ends the participation at the user's wish.
    package mutating func resign(_ reason: LossReason, at now: Instant) -> [Change] {
        let changes = advance(to: now)
        return changes + endParticipation(reason, at: now)
    }

    /// Ends the current token, but not the participation. A later token may begin.
    package mutating func endGrant(_ reason: LossReason = .handedOver, at now: Instant) -> [Change]
    {
        let changes = advance(to: now)
        guard end == nil else { return changes }
        return changes + endToken(reason, at: now)
    }

    /// Notes that the servers have passed `token` to another participant. This one waits again. The
    /// report of that token may still be on its way.
    package mutating func passOn(_ token: UInt64, at now: Instant) -> [Change] {
        let changes = advance(to: now)
        passedOn = max(passedOn, token)
        guard end == nil, case .holding(let granted, _, _) = place, granted <= token else {
            return changes
        }
        place = nil
        return changes + endToken(.handedOver, at: now)
    }

    /// Notes that any grant up to the log index `index` may be over. A node must report the place
    /// again. A token that has begun counts as withdrawn until then.
    package mutating func distrustGrants(upTo index: UInt64, at now: Instant) -> [Change] {
        let changes = advance(to: now)
        emptyIndex = max(emptyIndex, index)
        guard case .holding = place, placeIndex <= index else { return changes }
        guard held == nil else { return changes + freeze(index, isRightMissing: false, now) }
        place = nil
        return changes
    }

    /// Notes that the right to the latch was withdrawn at the log index `index`. A token that has
    /// begun is in jeopardy, and keeps its present deadline. Otherwise the participation ends.
    package mutating func withdraw(index: UInt64, at now: Instant) -> [Change] {
        advance(to: now) + freeze(index, isRightMissing: true, now)
    }

    private mutating func freeze(_ index: UInt64, isRightMissing: Bool, _ now: Instant) -> [Change]
    {
        guard end == nil, index >= withdrawalIndex else { return [] }
        (withdrawalIndex, isWithdrawn, self.isRightMissing) = (index, true, isRightMissing)
        return advance(to: now)
    }

    /// Lets renewals keep the token again, unless the right was withdrawn once more, or the report
    /// of the token is not newer than the missing losses.
    /// - Parameters:
    ///   - index: ``withdrawalIndex`` before the request that the servers have accepted.
    ///   - lifetime: The lifetime of the lease now.
    package mutating func mend(
        withdrawal index: UInt64, lifetime: Lifetime, at now: Instant
    ) -> [Change] {
        let changes = advance(to: now)
        guard end == nil, isWithdrawn, index == withdrawalIndex, placeIndex > emptyIndex else {
            return changes
        }
        isWithdrawn = false
        self.lifetime = lifetime
        return changes + advance(to: now)
    }

    /// Applies a request to drain. Every renewal repeats it.
    mutating func receive(_ drain: Drain, at now: Instant) -> [Change] {
        let changes = advance(to: now)
        guard end == nil else { return changes }
        let wasDraining: Bool = isDraining
        drains.note(drain, at: now)
        return isDraining && !wasDraining ? changes + [.draining] : changes
    }

    /// Notes the request of the newest report, or that it has none.
    mutating func noteRunning(_ drain: Drain?, at now: Instant) {
        drains.noteRunning(drain, at: now)
    }

    /// Whether the holder of the current token is asked to release it.
    package var isDraining: Bool { held.map { drains.kind(of: $0) != nil } ?? false }

    /// Notes how the work under `token` has ended. Has no effect after the end of that token.
    package mutating func note(exitStatus: UInt8, of token: UInt64) {
        if held == token { self.exitStatus = exitStatus }
    }

    /// Notes that the work under `token` has come to its own end, unless that token has ended.
    mutating func finish(_ token: UInt64) {
        if held == token { isFinished = true }
    }

    /// Tells the next reported position even if it is the same.
    mutating func forgetPosition() { toldPosition = nil }

    /// Notes whether a node has refused a beat for lack of a right. Answers may come out of order.
    package mutating func noteRight(isDenied: Bool, sentAt: Instant) {
        if lastDecided?.sentAt ?? sentAt <= sentAt { lastDecided = (sentAt, isDenied) }
    }

    /// Whether the servers renew nothing, because the right to the latch was withdrawn.
    package var lacksRight: Bool { isDenied || isWithdrawn && isRightMissing }

    /// Whether the participation lasts, and no node has reported a grant that still counts.
    package var awaitsGrant: Bool {
        if case .holding = place { false } else { end == nil }
    }

    /// Applies the passing of time.
    package mutating func advance(to now: Instant) -> [Change] {
        guard end == nil else { return [] }
        if lifetime.isOver { return endParticipation(.sessionEnded, at: now) }
        if isWithdrawn, let reason = endOfWithdrawn(at: now) {
            return endParticipation(reason, at: now)
        }
        if held != nil, !lifetime.isCertain(at: now) {
            return endParticipation(
                isDenied ? .failed(LossReason.withdrawal) : .deadlinePassed, at: now)
        }
        switch place {
        case .out(let reason): return endParticipation(reason, at: now)
        case .holding(let token, let term, let slot):
            return hold(token: token, term: term, slot: slot, now)
        case .queued(let position):
            // A holder returns to the queue only by a hand-over.
            let ended = endToken(.handedOver, at: now)
            guard end == nil, toldPosition != position else { return ended }
            toldPosition = position
            return ended + [.queued(position: position)]
        case nil: return []
        }
    }

    /// Whether the participant holds `token` at this moment.
    package func holds(_ token: UInt64, at now: Instant) -> Bool {
        held == token && lifetime.isCertain(at: now)
    }

    /// Returns the deadline of `token`. If the token has ended, returns a moment in the past.
    package func deadline(of token: UInt64, at now: Instant) -> Instant {
        guard held == token else { return endedAt ?? lifetime.confirmedAt }
        return lifetime.isCertain(at: now) ? lifetime.deadline : lifetime.endsAt
    }

    private mutating func hold(token: UInt64, term: UInt64, slot: Int, _ now: Instant) -> [Change] {
        var changes: [Change] = []
        if held != token {
            // Without a certain lifetime, the grant begins with the next confirmation.
            guard token > spent, lifetime.isCertain(at: now) else { return [] }
            changes += endToken(.handedOver, at: now)
            guard end == nil else { return changes }
            held = token
            hasBegun = true
            toldPosition = nil
            changes.append(.began(token: token, term: term, slot: slot))
            if isDraining { changes.append(.draining) }
        }
        let isInDoubt = isWithdrawn || lifetime.isInDoubt(at: now)
        if isInDoubt != isInJeopardy {
            isInJeopardy = isInDoubt
            changes.append(isInDoubt ? .jeopardy : .confirmed)
        }
        return changes
    }

    private mutating func endToken(_ reason: LossReason, at now: Instant) -> [Change] {
        guard let token = held else { return [] }
        spent = max(spent, token)
        held = nil
        if reason != .resigned { (exitStatus, isFinished) = (nil, false) }
        endedAt = min(now, lifetime.endsAt)
        isInJeopardy = false
        guard isForOneGrant else { return [.ended(reason)] }
        end = reason
        return [.ended(reason), .over(reason)]
    }

    private mutating func endParticipation(_ reason: LossReason, at now: Instant) -> [Change] {
        guard end == nil else { return [] }
        let ended = endToken(reason, at: now)
        guard end == nil else { return ended }
        end = reason
        return ended + [.over(reason)]
    }

    /// The reason why a withdrawn participation is over. Nil if its token still counts.
    private func endOfWithdrawn(at now: Instant) -> LossReason? {
        let failure: LossReason = .failed(
            isRightMissing ? LossReason.withdrawal : LossReason.unconfirmed)
        guard let held, lifetime.isCertain(at: now) else { return failure }
        switch place {
        case .holding(held, _, _): return nil
        case .out(let reason):
            return isRightMissing && reason != .evicted && reason != .deleted ? failure : reason
        case .holding, .queued, nil: return isForOneGrant ? .handedOver : failure
        }
    }

    private func isFinal(_ place: Place) -> Bool {
        if case .out = place { true } else { false }
    }
}
