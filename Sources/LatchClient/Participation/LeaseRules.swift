import HeapModule

/// The rules of one lease and its members. Pure: time is an argument. ``SharedLease`` drives it,
/// and the cores for Python and Go play the same histories (Tests/System/clients/histories).
///
/// Each input applies the passing of time first, so that a late answer undoes no loss. Only a
/// renewal, missing losses, jeopardy and the deadline visit all members.
package struct LeaseRules: Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// One Acquire. Its answers and its failure come with this value.
    package struct Ask: Sendable {
        let requestID: UInt64
        /// The last withdrawal before its sending. It cannot confirm a grant after a later one.
        let withdrawal: UInt64
        /// False if the member is over or abandoned. The driver then sends nothing.
        let isWanted: Bool
    }

    /// A grant that the cluster has ended.
    package struct Loss: Sendable {
        let requestID: UInt64
        let token: UInt64
        let reason: LossReason?
        let index: UInt64

        /// - Parameter reason: Nil if the grant is withdrawn: renewals no longer keep it.
        package init(requestID: UInt64, token: UInt64, reason: LossReason?, index: UInt64) {
            (self.requestID, self.token) = (requestID, token)
            (self.reason, self.index) = (reason, index)
        }
    }

    /// The losses and drains that a renewal or the WatchLease stream reports.
    package struct News: Sendable {
        /// The number of all losses of the lease.
        let count: UInt64
        let index: UInt64
        /// The newest losses, oldest first.
        let losses: [Loss]
        /// All present requests to drain.
        let drains: [(requestID: UInt64, drain: Drain)]

        package init(
            count: UInt64, index: UInt64, losses: [Loss],
            drains: [(requestID: UInt64, drain: Drain)] = []
        ) {
            (self.count, self.index, self.losses, self.drains) = (count, index, losses, drains)
        }
    }

    /// A change of one member, for the driver.
    package struct Notice: Sendable {
        package let requestID: UInt64
        let changes: [ParticipantTracker.Change]
        /// A new withdrawal. The driver repeats the Acquire until a node confirms the grant.
        let withdrawal: UInt64?
        /// The last state of a member that has just ended. No further notice follows.
        package let last: MemberRules?
    }

    private struct Alarm: Comparable {
        let moment: Instant
        let requestID: UInt64

        static func < (left: Alarm, right: Alarm) -> Bool { left.moment < right.moment }
    }

    /// The largest number of latches at a time. The end of a lease frees all in one log entry.
    static let capacity: Int = 50_000

    /// Never behind the lifetime of any member.
    package private(set) var lifetime: Lifetime
    /// All participants that the servers may have, by request id. A group has its first one.
    package private(set) var members: [UInt64: MemberRules] = [:]
    /// The members that need a Release now. They stay here until a node confirms it.
    package private(set) var due: Set<UInt64> = []
    package private(set) var knownLosses: UInt64 = 0
    private var lastRequestID: UInt64 = 0
    /// The number of request ids that the members use.
    private var load: Int = 0
    private var lastUse: Instant
    /// All members have seen the moments of the lease up to this one.
    private var appliedAt: Instant
    /// It also has alarms that no longer count.
    private var alarms: Heap<Alarm> = []
    private var notices: [Notice] = []
    /// The log index of the newest news, and the members that it asks to drain.
    private var asked: (index: UInt64, members: [UInt64]) = (0, [])
    private let isSession: Bool

    package init(lifetime: Lifetime, isSession: Bool = false, at now: Instant) {
        self.isSession = isSession
        self.lifetime = lifetime
        (lastUse, appliedAt) = (now, now)
    }

    // MARK: Questions

    /// Whether the lease takes a new member. It takes none while a renewal is late: a grant would
    /// then begin with little time before its deadline.
    /// - Parameter isNew: Whether the caller has waited for this lease. Another would be no better.
    package func admits(isNew: Bool = false, at now: Instant) -> Bool {
        !lifetime.isOver && load < Self.capacity
            && (isNew || now < lifetime.confirmedAt + lifetime.ttl * 5 / 12)
    }

    /// Whether a revocation takes no latch from running work, and no member ended after `moment`.
    func isIdle(since moment: Instant) -> Bool { members.count == due.count && lastUse <= moment }

    /// The due members whose Release tells how their work has ended. A revocation cannot do that.
    var unreported: [UInt64] {
        due.filter {
            members[$0].map { $0.tracker.isFinished || $0.tracker.exitStatus != nil } == true
        }
    }

    /// The moment when ``advance(to:)`` must be called at the latest.
    package var wakeAt: Instant? {
        guard let alarm = alarms.min?.moment else { return nextMoment }
        return min(alarm, nextMoment ?? alarm)
    }

    /// Returns the changes since the last call, oldest first.
    package mutating func takeNotices() -> [Notice] {
        defer { notices = [] }
        return notices
    }

    private var nextMoment: Instant? {
        let (doubtAt, endsAt) = (min(lifetime.doubtAt, lifetime.endsAt), lifetime.endsAt)
        return doubtAt > appliedAt ? doubtAt : endsAt > appliedAt ? endsAt : nil
    }

    /// The end of the lease if nobody renews it. It is later than any deadline of a member.
    private var expiry: Instant { lifetime.confirmedAt + lifetime.ttl }

    // MARK: Time

    /// Applies the passing of time.
    package mutating func advance(to now: Instant) {
        if let nextMoment, nextMoment <= now {
            appliedAt = now
            changeAll(at: now) { _ in [] }
        }
        while let alarm = alarms.min, alarm.moment <= now {
            alarms.removeMin()
            change(alarm.requestID, at: now) { _ in [] }
        }
    }

    // MARK: The program

    /// Adds a member, and returns its request id.
    package mutating func join(
        _ request: ParticipationRequest, after unseen: UnseenTerm, at now: Instant
    ) -> UInt64 {
        advance(to: now)
        let (requestID, size) = (lastRequestID + 1, request.mode.also.count + 1)
        (lastRequestID, load) = (lastRequestID + UInt64(size), load + size)
        members[requestID] = MemberRules(
            request, after: unseen, lifetime: lifetime, isOfSession: isSession)
        if lifetime.isOver { change(requestID, at: now) { _ in [] } }
        return requestID
    }

    /// Call it before the first answer.
    mutating func waitWithoutLimit(_ requestID: UInt64) {
        members[requestID]?.request.waitsUntil = nil
    }

    /// Notes that the work has ended, or that the program waits no longer.
    package mutating func release(_ requestID: UInt64, at now: Instant) {
        update(requestID, at: now) { $0.leave(at: now) }
    }

    /// Passes no more renewals on to a member whose work may still run.
    mutating func abandon(_ requestID: UInt64, at now: Instant) {
        update(requestID, at: now) { [expiry] member in
            member.abandon(until: expiry)
            return []
        }
    }

    /// Ends all members. Their work may still run, so no grant is released at once.
    mutating func giveUp(_ reason: LossReason, at now: Instant) {
        advance(to: now)
        changeAll(at: now) { $0.tracker.resign(reason, at: now) }
    }

    /// The same, but a block keeps its latch until its release. Returns whether one does.
    mutating func shutDown(_ reason: LossReason, at now: Instant) -> Bool {
        advance(to: now)
        changeAll(at: now) { $0.shutDown(reason, at: now) }
        return members.values.contains { $0.release == .afterBlock }
    }

    /// Changes one member. Does nothing if the lease no longer has it.
    mutating func update(
        _ requestID: UInt64, at now: Instant, _ body: (inout MemberRules) -> MemberRules.Changes
    ) {
        advance(to: now)
        change(requestID, at: now, body)
    }

    // MARK: Acquire and Release

    /// Notes that an Acquire is about to be sent.
    package mutating func ask(_ requestID: UInt64, at now: Instant) -> Ask {
        advance(to: now)
        let isWanted: Bool = members[requestID]?.ask(at: now) ?? false
        return Ask(
            requestID: requestID, withdrawal: members[requestID]?.tracker.withdrawalIndex ?? 0,
            isWanted: isWanted)
    }

    /// Applies an answer to an Acquire.
    /// - Parameters:
    ///   - sessionID: The id of the participant in the queue, or 0.
    ///   - holder: The holder that the answer names.
    ///   - waitsFor: The latch of that holder, as an index into the names of the request.
    ///   - group: The grants that the answer lists.
    package mutating func receive(
        _ answer: MemberRules.Answer, index: UInt64, to ask: Ask, sessionID: UInt64 = 0,
        holder: String? = nil, waitsFor: Int = 0, group: [ParticipantTracker.GroupGrant] = [],
        pause: LatchPause? = nil, at now: Instant
    ) {
        update(ask.requestID, at: now) { [lifetime] member in
            if sessionID != 0 { member.report.sessionID = sessionID }
            if let holder { (member.report.holder, member.report.waitsFor) = (holder, waitsFor) }
            if pause != member.report.pause, index >= member.tracker.placeIndex {
                member.report.pause = pause
                if case .place(.queued) = answer { member.tracker.forgetPosition() }
            }
            // The same grants come with every HOLDING of a group.
            if member.tracker.group.isEmpty { member.tracker.group = group }
            return member.receive(answer, index: index, to: ask, lifetime: lifetime, at: now)
        }
    }

    /// Notes that an Acquire has failed.
    package mutating func fail(_ ask: Ask, with error: any Error, at now: Instant) {
        if case .fail(let refusal) = CallVerdict(error), refusal.code == .sessionLost {
            return finish(at: now)
        }
        update(ask.requestID, at: now) { $0.fail(with: error, at: now) }
    }

    /// Notes that a node has confirmed a Release.
    package mutating func released(_ requestID: UInt64, at now: Instant) {
        update(requestID, at: now) { member in
            member.forget()
            return []
        }
    }

    // MARK: Renewals and losses

    /// Applies the answer to a beat that was sent at `sentAt`.
    package mutating func receive(
        _ answer: Lifetime.Answer, _ news: News, sentAt: Instant, at now: Instant
    ) {
        renew(answer, news: news, sentAt: sentAt, at: now)
    }

    /// A session has no news. Its answer shows its token, and whether its right is missing.
    mutating func renew(
        _ answer: Lifetime.Answer, news: News? = nil,
        showing token: ParticipantTracker.HeldToken? = nil, isDenied: Bool = false,
        sentAt: Instant, at now: Instant
    ) {
        // A renewal must not move the deadline of a grant that is lost.
        if let news { receive(news, at: now) } else { advance(to: now) }
        guard answer != .lost else { return finish(at: now) }
        lifetime.receive(answer, sentAt: sentAt)
        appliedAt = now
        changeAll(at: now) {
            guard $0.release == nil, !$0.isAbandoned else { return [] }
            if isDenied { $0.tracker.noteRight(isDenied: true, sentAt: sentAt) }
            return $0.tracker.receive(answer, token, sentAt: sentAt, at: now)
        }
    }

    /// Applies each loss once, although beats and the WatchLease stream both report it.
    package mutating func receive(_ news: News, at now: Instant) {
        advance(to: now)
        for (requestID, drain) in news.drains {
            change(firstID(of: requestID), at: now) { $0.receive(drain, at: now) }
        }
        noteRunningDrains(news, at: now)
        guard news.count > knownLosses else { return }
        let unknown: Int = Int(clamping: news.count - knownLosses)
        knownLosses = news.count
        // A group ends with its first loss, and the withdrawal of its other latches is no cause.
        var effects: [(UInt64, Loss)] = []
        for loss in news.losses.suffix(unknown) {
            let requestID: UInt64 = firstID(of: loss.requestID)
            if loss.reason == nil, members[requestID]?.request.mode.isGroup == true {
                effects.append((requestID, loss))
            } else {
                change(requestID, at: now) { $0.receive(loss, at: now) }
            }
        }
        for (requestID, loss) in effects {
            change(requestID, at: now) { $0.receive(loss, at: now) }
        }
        // The count decides, not `reset`: the other stream may have reported the missing losses.
        guard unknown > news.losses.count else { return }
        changeAll(at: now) { $0.tracker.distrustGrants(upTo: news.index, at: now) }
    }

    /// Only the newest news tells that a drain was called off.
    private mutating func noteRunningDrains(_ news: News, at now: Instant) {
        guard news.index >= asked.index else { return }
        var listed: [UInt64: Drain] = [:]
        for (requestID, drain) in news.drains { listed[firstID(of: requestID)] = drain }
        for requestID in asked.members + Array(listed.keys) {
            guard let member = members[requestID], member.release == nil else { continue }
            members[requestID]?.tracker.noteRunning(listed[requestID], at: now)
            notices.append(Notice(requestID: requestID, changes: [], withdrawal: nil, last: nil))
        }
        asked = (news.index, Array(listed.keys))
    }

    /// Notes that a node has answered a beat without this lease, as a release without leases does.
    /// After its deadline the lease counts as ended: no node may ever report that end.
    package mutating func noteOmission(at now: Instant) {
        advance(to: now)
        if now >= lifetime.deadline { finish(at: now) }
    }

    /// Notes that the lease is over. No Release may name it any more, because another cluster may
    /// have given its id away.
    package mutating func finish(at now: Instant) {
        advance(to: now)
        lifetime.receive(.lost, sentAt: now)
        changeAll(at: now) { member in
            member.forget()
            return member.tracker.receive(.lost, sentAt: now, at: now)
        }
    }

    // MARK: Changing members

    /// Returns the id of the group that uses `requestID`, or else `requestID` itself.
    private func firstID(of requestID: UInt64) -> UInt64 {
        for distance in 0..<min(requestID, UInt64(ParticipationMode.largestGroup)) {
            guard let size = members[requestID - distance]?.request.mode.also.count else {
                continue
            }
            return distance <= size ? requestID - distance : requestID
        }
        return requestID
    }

    private mutating func changeAll(
        at now: Instant, _ body: (inout MemberRules) -> MemberRules.Changes
    ) {
        for requestID in Array(members.keys) { change(requestID, at: now, body) }
    }

    private mutating func change(
        _ requestID: UInt64, at now: Instant, _ body: (inout MemberRules) -> MemberRules.Changes
    ) {
        guard let before = members[requestID] else { return }
        var member: MemberRules = before
        let changes: MemberRules.Changes = body(&member) + member.settle(at: now, expiry: expiry)
        members[requestID] = member.release == .needless ? nil : member
        if member.release == .needless { load -= member.request.mode.also.count + 1 }
        if member.release != before.release {
            lastUse = now
            if member.release == .due { due.insert(requestID) } else { due.remove(requestID) }
        }
        if let moment = member.alarm, moment != before.alarm { setAlarm(moment, for: requestID) }
        guard before.release == nil else { return }
        let (old, new) = (before.tracker, member.tracker)
        let isDoubted: Bool = new.end == nil && new.withdrawalIndex > old.withdrawalIndex
        let hasEnded: Bool = member.release != nil
        guard !changes.isEmpty || isDoubted || hasEnded || new.awaitsGrant != old.awaitsGrant
        else { return }
        notices.append(
            Notice(
                requestID: requestID, changes: changes,
                withdrawal: isDoubted ? new.withdrawalIndex : nil, last: hasEnded ? member : nil))
    }

    private mutating func setAlarm(_ moment: Instant, for requestID: UInt64) {
        alarms.insert(Alarm(moment: moment, requestID: requestID))
        guard alarms.count > 2 * members.count + 64 else { return }
        alarms = Heap(alarms.unordered.filter { members[$0.requestID]?.alarm == $0.moment })
    }
}
