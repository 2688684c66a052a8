import GRPCCore
import LatchAPI
import SwiftProtobuf
import Synchronization

/// One lease on the servers, with the acquisitions that share it. It drives its ``LeaseRules``: it
/// has their lock and timer, follows the losses, and sends the releases that are due. It ends when
/// it was idle for a while.
final class SharedLease: Sendable {
    typealias Instant = ContinuousClock.Instant
    /// A part of the answer to a beat. `apply` must run without the keeper's lock.
    typealias Reading = (isDecided: Bool, apply: (inout LeaseRules, Instant) -> Void)

    private struct State {
        var rules: LeaseRules
        /// The acquisitions that have not ended, by request id.
        var members: [UInt64: Acquisition] = [:]
        /// The request ids that are due, and whose Release is under way.
        var releasing: Set<UInt64> = []
        /// The moment when the timer fires next.
        var timerAt: Instant?
        /// Whether the lease takes no more members and is no longer renewed.
        var isClosed = false
        var running: Task<Void, Never>?
    }

    /// The largest number of acquisitions that are released in the background at the same time.
    private static let parallelReleases = 32
    private static let lastKey: Atomic<UInt64> = Atomic(0)

    let id: UInt64
    /// Unique in this process. The id is not, because another log may give it out again.
    let key: UInt64 = SharedLease.lastKey.add(1, ordering: .relaxed).newValue
    /// Nil for a real lease.
    let session: JoinedSession?
    let ticket: CrashTicket?
    let schedule: KeepAliveSchedule
    let calls: Calls
    let keeper: SessionKeeper
    private let pool: LeasePool
    /// The WatchLease stream, or the Join stream of a session.
    let stream: StreamFollower
    private let state: Mutex<State>
    private let timeAlarm = Alarm()
    private let releaseAlarm = Alarm()

    init(
        id: UInt64, lifetime: Lifetime, pool: LeasePool, session: JoinedSession? = nil,
        ticket: CrashTicket? = nil
    ) {
        self.ticket = ticket
        self.session = session
        self.id = id
        self.pool = pool
        calls = pool.calls
        keeper = pool.keeper
        schedule = calls.settings.schedule(for: lifetime.ttl)
        stream = StreamFollower(
            calls, patience: calls.settings.streamPatience,
            on: session == nil ? .renewals : .releases, isOfSession: true)
        state = Mutex(
            State(rules: LeaseRules(lifetime: lifetime, isSession: session != nil, at: calls.now)))
    }

    var lifetime: Lifetime { state.withLock { $0.rules.lifetime } }
    var isClosed: Bool { state.withLock { $0.isClosed } }

    /// How long the lease is kept without members.
    private var idleTime: Duration { min(max(schedule.ttl * 3, .seconds(1)), .seconds(30)) }

    /// The part of a beat that renews this lease.
    var renewal: Latchd_V1_LeaseRenewal {
        .with {
            $0.leaseID = id
            $0.knownLosses = state.withLock { $0.rules.knownLosses }
        }
    }

    // MARK: The rules

    /// Asks the rules. The clock is read under the lock.
    func read<Value: Sendable>(_ body: (LeaseRules, Instant) -> Value) -> Value {
        state.withLock { body($0.rules, calls.now) }
    }

    /// Gives the rules an input, and does what follows from it.
    func change<Value: Sendable>(_ body: (inout LeaseRules, Instant) -> Value) -> Value {
        drive { body(&$0.rules, $1) }
    }

    private func drive<Value: Sendable>(_ body: (inout State, Instant) -> Value) -> Value {
        var told: [(Acquisition, LeaseRules.Notice)] = []
        let (value, isSooner, hasDue, isEmptied, isOver) = state.withLock { state in
            let (now, wasEmpty) = (calls.now, state.rules.members.isEmpty)
            let value: Value = body(&state, now)
            told = Self.deliver(&state, at: now)
            let wakeAt: Instant? = state.rules.wakeAt
            let isSooner: Bool = wakeAt.map { $0 < state.timerAt ?? $0 } ?? false
            if isSooner { state.timerAt = wakeAt }
            return (
                value, isSooner, state.rules.due.count > state.releasing.count,
                !wasEmpty && state.rules.members.isEmpty,
                state.rules.lifetime.isOver && (state.running != nil || !state.isClosed)
            )
        }
        if isOver {
            ticket?.noteEnd()
            close()
        }
        for (member, notice) in told { member.react(to: notice) }
        if isSooner { timeAlarm.ring() }
        if hasDue { releaseAlarm.ring() }
        if isEmptied, session == nil { pool.noteIdle(self) }
        return value
    }

    /// Passes the notices on. A member whose request id is used up gets the next one.
    private static func deliver(
        _ state: inout State, at now: Instant
    ) -> [(Acquisition, LeaseRules.Notice)] {
        var told: [(Acquisition, LeaseRules.Notice)] = []
        for notice in state.rules.takeNotices() {
            guard let member = state.members[notice.requestID] else { continue }
            member.record(notice)
            told.append((member, notice))
            guard let last = notice.last else { continue }
            state.members[notice.requestID] = nil
            if last.isUsedUp { state.members[member.join(&state.rules, at: now)] = member }
        }
        return told
    }

    // MARK: Members

    /// Adds a member. Nil if the lease is closed, or if its rules admit none.
    /// - Parameter isNew: Whether the caller has waited for this lease.
    func admit(
        _ request: ParticipationRequest, after unseen: UnseenTerm, isNew: Bool,
        listener: @escaping Acquisition.Listener
    ) -> Acquisition? {
        drive { state, now in
            guard !state.isClosed, state.rules.admits(isNew: isNew, at: now) else { return nil }
            let member: Acquisition = Acquisition(
                MemberRules(request, after: unseen, lifetime: state.rules.lifetime), under: self,
                listener: listener)
            let requestID: UInt64 = member.join(&state.rules, at: now)
            state.members[requestID] = member
            return member
        }
    }

    /// Sends the Release of one member, if it is due. After a failure the lease repeats it in the
    /// background.
    /// - Parameter choose: Returns the request id. It may give the rules an input before.
    /// - Throws: ``LatchError`` if no node confirms the Release in time.
    func release(
        within timeout: Duration, _ choose: (inout LeaseRules, Instant) -> UInt64
    ) async throws {
        let request: Latchd_V1_ReleaseRequest? = drive { state, now in
            let requestID: UInt64 = choose(&state.rules, now)
            guard state.rules.due.contains(requestID) else { return nil }
            state.releasing.insert(requestID)
            let tracker: ParticipantTracker? = state.rules.members[requestID]?.tracker
            return .with {
                $0.leaseID = id
                $0.requestID = requestID
                $0.abandoned = tracker?.isFinished != true
                if let exitStatus: UInt8 = tracker?.exitStatus {
                    $0.exitStatus = UInt32(exitStatus)
                }
            }
        }
        guard let request else { return }
        var isConfirmed: Bool = false
        defer {
            drive { state, now in
                state.releasing.remove(request.requestID)
                if isConfirmed { state.rules.released(request.requestID, at: now) }
            }
        }
        try await calls.perform(calls.planToLeave(within: timeout)) {
            if let session = self.session { return try await session.close(in: $0) }
            try await self.calls.call(
                Latchd_V1_LatchService.Method.Release.descriptor, request, in: $0)
        }
        isConfirmed = true
    }

    // MARK: News from the servers

    /// Finds its part in the answer to a beat.
    func read(
        _ leases: [UInt64: Latchd_V1_LeaseState], _ lives: [UInt64: Latchd_V1_SessionLife],
        sentAt: Instant
    ) -> Reading {
        if let session { return session.read(lives, sentAt: sentAt) }
        guard let news = leases[id] else { return (false, { $0.noteOmission(at: $1) }) }
        guard let answer = Lifetime.Answer(news.state, validForMs: news.validForMs) else {
            return (false, { _, _ in })
        }
        return (answer != .jeopardy, { $0.receive(answer, .init(news), sentAt: sentAt, at: $1) })
    }

    /// Notes that the servers have ended the lease.
    func noteEnd() {
        change { $0.finish(at: $1) }
    }

    /// Moves the streams that began before `moment` away from an overtaken endpoint.
    func leave(_ endpoint: Endpoint, before moment: Instant) {
        stream.leave(endpoint, before: moment)
        let members: [Acquisition] = state.withLock { Array($0.members.values) }
        // There may be many, and the next beat must not wait for them.
        LibraryThread.releases.start {
            for member in members { member.leave(endpoint, before: moment) }
        }
    }

    // MARK: The end

    /// Ends all members without a message to the servers. They end the lease after its TTL.
    func endLocally(_ reason: LossReason) {
        close()
        change { $0.giveUp(reason, at: $1) }
    }

    /// Ends all members, and releases those whose work cannot be running.
    /// - Returns: False if a block still needs the lease.
    func shutDown(_ reason: LossReason, within limit: Duration) async -> Bool {
        let hasBlocks: Bool = change { $0.shutDown(reason, at: $1) }
        let first: [UInt64] = read { rules, _ in rules.unreported }
        let timeout: Duration = first.isEmpty ? limit : limit / 2
        await release(first, waitingAtMost: timeout)
        await revokeIfIdle(since: calls.now, within: timeout, dropsReports: true)
        guard !isClosed || session != nil else { return true }
        await release(read { rules, _ in Array(rules.due) }, waitingAtMost: timeout)
        return !hasBlocks
    }

    private func release(_ due: [UInt64], waitingAtMost timeout: Duration) async {
        await LibraryThread.releases.start { _ = await self.releaseAll(due) }.wait(atMost: timeout)
    }

    /// Stops all work for the lease.
    func close() {
        let running = state.withLock { state in
            state.isClosed = true
            return state.running.take()
        }
        running?.cancel()
        keeper.remove(self)
        pool.remove(self)
    }

    /// Revokes the lease if it is idle, and was not used after `moment`. Without an answer it
    /// expires.
    func revokeIfIdle(since moment: Instant, within timeout: Duration, dropsReports: Bool = false)
        async
    {
        let isEnding = state.withLock { state in
            guard !state.isClosed, session == nil, state.rules.isIdle(since: moment),
                dropsReports || state.rules.unreported.isEmpty
            else {
                return false
            }
            state.isClosed = true
            return true
        }
        guard isEnding else { return }
        let message = Latchd_V1_RevokeLeaseRequest.with { $0.leaseID = id }
        let response = try? await calls.perform(calls.planToLeave(within: timeout)) {
            try await $0.latches.revokeLease(message, options: $0.options)
        }
        if response != nil {
            ticket?.noteEnd()
            // The node now ends the WatchLease stream, and that closes the lease.
            await state.withLock { $0.running }?.wait(atMost: timeout)
        }
        close()
    }

    // MARK: Running

    /// Keeps the lease alive until it is closed.
    func start() {
        keeper.add(self)
        state.withLock { state in
            guard !state.isClosed else { return }
            state.running = LibraryThread.renewals.start {
                guard self.session == nil else { return await self.watchTime() }
                await withDiscardingTaskGroup { group in
                    group.addTask { await self.watchTime() }
                    group.addTask { await self.watchLosses() }
                    group.addTask(executorPreference: LibraryThread.releases) {
                        await self.releaseDue()
                    }
                }
            }
        }
    }

    /// Gives the rules their timer; this needs no network. Also ends an idle lease.
    private func watchTime() async {
        while !Task.isCancelled {
            await revokeIfIdle(since: calls.now - idleTime, within: calls.settings.attemptTimeout)
            let next: Instant? = drive { state, now in
                state.rules.advance(to: now)
                let look: Instant = now + min(idleTime, schedule.ttl / 3)
                state.timerAt = min(state.rules.wakeAt ?? look, look)
                return state.timerAt
            }
            await calls.wait(timeAlarm, until: next)
        }
    }

    /// Follows the WatchLease stream, so that a holder learns of its loss before the next renewal.
    private func watchLosses() async {
        // Prefer the node of the keep-alives, so that both streams leave a dead node together.
        try? await stream.run(preferring: { keeper.endpoint }, in: .renewals) { attempt in
            let message = Latchd_V1_WatchLeaseRequest.with {
                $0.leaseID = self.id
                $0.knownLosses = self.renewal.knownLosses
            }
            let isOver = try await attempt.latches.watchLease(message, options: attempt.options) {
                var isOver = false
                for try await news in $0.messages {
                    self.stream.noteHeard()
                    self.change { $0.receive(LeaseRules.News(news), at: $1) }
                    isOver = news.state == .lost
                }
                return isOver
            }
            guard isOver else { throw RPCError.endOfStream }
            self.noteEnd()
        } onBreak: { error, _, _ in
            guard let error = error as? LatchError, error.code == .shutDown else { return }
            endLocally(.failed(error.description))
        }
    }

    /// Sends each Release that is due and that no caller sends, and tries again after a failure.
    private func releaseDue() async {
        var wait: UInt64?
        defer { wait.map(calls.log.endWait) }
        while !Task.isCancelled {
            // The pause lets one round serve many acquisitions.
            try? await rest(for: .milliseconds(20))
            let due: Set<UInt64> = state.withLock { $0.rules.due.subtracting($0.releasing) }
            let first: ParticipationRequest? = due.first.flatMap { requestID in
                read { rules, _ in rules.members[requestID]?.request }
            }
            if let first, wait == nil {
                wait = calls.log.beginWait(of: first) { "still waiting for a node to release it" }
            }
            if due.isEmpty {
                wait.take().map(calls.log.endWait)
                await releaseAlarm.wait()
            } else if await !releaseAll(due.shuffled()) {
                try? await rest(for: min(schedule.pause, calls.settings.maximumBackoff))
            } else {
                wait.take().map(calls.log.endWait)
            }
        }
    }

    /// Returns false after the first failure.
    private func releaseAll(_ requestIDs: [UInt64]) async -> Bool {
        await withThrowingTaskGroup(of: Void.self) { group in
            do {
                for (count, requestID) in requestIDs.enumerated() {
                    if count >= Self.parallelReleases { try await group.next() }
                    group.addTask {
                        try await self.release(within: self.calls.settings.timeout) { _, _ in
                            requestID
                        }
                    }
                }
                try await group.waitForAll()
                return true
            } catch {
                return false
            }
        }
    }
}
