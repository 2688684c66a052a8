package import LatchMachine

/// A plain second state machine (I42). It gets only the log, and predicts every outcome and every
/// read. It has no index, no cache and no snapshot, and calls no code of the real machine.
package struct MachineModel: Sendable {
    package struct Session: Sendable {
        /// ``PrimitiveName/lease`` for a lease.
        package let latch: PrimitiveName
        package let owner: String
        package let timeout: UInt64
        var deadline: UInt64
        /// All request ids up to this one are decided.
        package var decided: UInt64 = 0
        var acknowledged: UInt64 = 0
        var answers: [UInt64: (command: SessionCommand, answer: Answer)] = [:]
        var early: [UInt64: (command: SessionCommand, isBrief: Bool)] = [:]
        var voids: [ClosedRange<UInt64>] = []
        var streams: [UInt64: Stream] = [:]
        var usedRequestIDs: Set<UInt64> = []
        package var stays: [UInt64: Stay] = [:]
        package var losses: [KnownLoss] = []

        package var isLease: Bool { latch == .lease }
        var lastSign: UInt64 { deadline - timeout }
    }

    package struct Stream: Sendable {
        /// All frames, from response id 1 on.
        package var frames: [Frame]
        var acknowledged: UInt64 = 0
    }

    /// An acquisition that holds or waits.
    package struct Stay: Sendable {
        package let latch: PrimitiveName
        /// The index of its entry.
        package let since: UInt64
        /// The log time after which its wait or its withdrawn grant ends.
        var limit: UInt64?
        package var isWithdrawn = false
        /// Whether its release is no success.
        var isAbandoned = false
        /// The cause with which its term will end, if it is withdrawn for good.
        var finalCause: Cause?
        /// The first key of its group.
        var group: ParticipantKey?
    }

    let limits: Limits
    package var sessions: [SessionID: Session] = [:]
    package var latches: [PrimitiveName: Latch] = [:]
    package var jobs: [PrimitiveName: Job] = [:]
    var pauseLog: [KnownPauseChange] = []
    /// The log time until which a holder that was forced out of each name may still act.
    var forcedUntil: [PrimitiveName: UInt64] = [:]
    package var rules = RuleModel()
    package var etcd = KeyState()
    /// The layout that a snapshot of this state needs.
    private(set) var layout: UInt8 = 6
    package var deleters: [PrimitiveName: String] = [:]
    package var remains: [LeaseID: Remains] = [:]
    var crashedLeases: Set<LeaseID> = []
    /// The latches whose deletion is under way, with its author.
    package var doomed: [PrimitiveName: String] = [:]
    /// The groups that still have a member, by their first key.
    var groups: [ParticipantKey: Group] = [:]
    var highestForgottenTerm: UInt64 = 0
    private(set) var incarnation: UInt16 = 0
    private var idPrefix: UInt16 = 0
    private var grace: (start: UInt64, length: UInt64) = (0, 0)

    // The newest entry.
    package private(set) var index: UInt64 = 0
    package private(set) var raftTerm: UInt64 = 0
    package private(set) var logTime: UInt64 = 0
    private(set) var wallTime: UInt64 = 0
    /// The name that the entry gives its caller; empty for none.
    package internal(set) var caller = ""
    /// The slot whose grant its command names.
    private(set) var namedSlot = 0
    /// Whether it leaves long work to later entries.
    var isPortioned = false
    /// Its outcomes, with the answer last. The text of a limit is only its first word.
    package var outcomes: [Outcome] = []
    package var endedGrants: [(key: ParticipantKey, token: UInt64, isByOperator: Bool)] = []
    package var marks: [Mark] = []
    package var keyChanges: [KeyChange] = []
    /// The stream that the entry's own command opens. Its frames are in the answer.
    var opening: StreamKey?
    /// The outcomes that only wake a client. The machine must give these, and may give more.
    var notices: Set<Outcome> = []
    var hasEndedGroup = false
    var turnover = Change()

    package init(limits: Limits) { self.limits = limits }

    /// The fencing token or the participant's id that the newest entry gives out.
    var number: UInt64 { UInt64(incarnation) << 48 | index }
    /// Whether the modes follow the rules of level 4.
    var isRevised: Bool { layout >= 10 }
    var isAtLevel5: Bool { layout >= 11 }
    var sessionID: SessionID { UInt64(max(incarnation, idPrefix)) << 48 | index }

    /// Applies an entry. It has no record if it is a no-op or a configuration.
    package mutating func apply(_ record: LogRecord?, at index: UInt64, in term: UInt64) {
        (self.index, raftTerm, caller, outcomes, opening) = (index, term, "", [], nil)
        (namedSlot, endedGrants, marks, keyChanges) = (0, [], [], [])
        (isPortioned, hasEndedGroup, notices) = (false, false, [])
        guard let record else { return }
        logTime = max(logTime, record.logTimeMilliseconds)
        wallTime = record.wallTimeMilliseconds
        // Earlier layouts have no history. A restore before them has lost revisions too.
        let needed = record.envelope.documentedLayout
        if layout < 8, needed >= 8, incarnation > 0 { etcd.droppedThrough = index - 1 }
        layout = max(layout, needed)
        (caller, namedSlot) = (record.envelope.caller ?? "", record.envelope.slot)
        isPortioned = record.envelope.isPortioned
        let answer = perform(record.command)
        if hasEndedGroup { finishGroups() }
        groups = groups.filter { !members(of: $0.key).isEmpty }
        outcomes.append(.answer(answer))
        for (name, latch) in latches {
            let isUsed =
                !latch.isEmpty || jobs[name] != nil || sessions.values.contains { $0.latch == name }
            let since = isUsed ? nil : latch.unusedSince ?? max(logTime, latch.intervalEnd)
            if since != latch.unusedSince { latches[name]?.unusedSince = since }
        }
    }

    /// The same state, for the questions of a caller. Nil: it may know everything.
    package func seen(by caller: String?) -> MachineModel {
        var copy = self
        (copy.caller, copy.keyChanges) = (caller ?? "", [])
        return copy
    }

    private mutating func perform(_ command: Command) -> Answer {
        switch command {
        case .sweep:
            sweep()
            hasEndedGroup = true
        case .leaderElected(let length, let prefix):
            idPrefix = max(idPrefix, prefix)
            grace = (logTime, max(logTime + length, grace.start + grace.length) - logTime)
        case .restore(let number):
            incarnation = max(incarnation, number)
            noteHoldersOfBackup()
            end(Array(sessions.keys), .restored)
            while needsSweep { sweep() }
            if layout >= 8 { (etcd.history, etcd.droppedThrough) = ([], index) }
        case .openSession(let name, let timeout): return open(on: name, timeout: timeout)
        case .grantLease(let timeout): return open(on: .lease, timeout: timeout)
        case .renew(let renewals): return .renewed(renewals.map { renew($0) })
        case .closeSession(let name, let id, let isCrash):
            if isCrash, session(id)?.latch == name { crashedLeases.insert(id) }
            if session(id)?.latch == name { end([id], isCrash ? .expired : .closed) }
            return .closed
        case .delete(let names, let evenIfHeld):
            if let later = postponeDeletion(of: names, evenIfHeld: evenIfHeld) {
                return .deleted(later)
            }
            if evenIfHeld { revokeLeases { names.contains($0.latch) } }
            return .deleted(names.map { delete($0, evenIfHeld: evenIfHeld) })
        case .sequenced(let name, let id, let requestID, let command):
            return sequence(command, requestID, of: id, on: name, isBrief: false)
        case .brief(let name, let id, let requestID, let command):
            return sequence(command, requestID, of: id, on: name, isBrief: true)
        case .closeGap(let id, let requestID): closeGap(of: id, upTo: requestID)
        case .expire(let listed):
            end(listed.filter(dueSessions(at: logTime).contains).map(\.session), .expired)
            endOverdueStays()
            endOverdueDrains()
            endOverduePauses()
            forgetUnused()
        case .handOverByOperator(let name, let token, let target):
            return handOverByOperator(name, token: token, to: target)
        case .evict(let name, let participant, let id, let token):
            return evict(participant, id, from: name, token: token)
        case .changeRules(let revision, let added, let removed):
            return rules.change(revision, adding: added, removing: removed, by: caller)
        case .keyed(let command): return .keyed(perform(keys: command), revision: index)
        case .acquire(let request): return acquire(request)
        case .drain(let order): return drain(order)
        case .job(let name, let change): return order(change, for: name)
        case .release(let key, let exitStatus, let isAbandoned):
            return release(key, exitStatus: exitStatus, isAbandoned: isAbandoned)
        case .withdraw(let lease, let requestIDs):
            for id in requestIDs { withdraw(ParticipantKey(lease: lease, requestID: id)) }
        }
        return .done
    }

    // MARK: Sessions

    /// The session or lease, unless it belongs to another caller.
    func session(_ id: SessionID) -> Session? {
        sessions[id].flatMap { caller.isEmpty || $0.owner.isEmpty || $0.owner == caller ? $0 : nil }
    }

    /// The log time until which a session lives: its deadline, or its share of the grace.
    func lastMoment(of session: Session) -> UInt64 {
        max(session.deadline, grace.start + min(grace.length, session.timeout))
    }

    package func dueSessions(at time: UInt64) -> [Expiry] {
        sessions.filter { lastMoment(of: $1) < time }
            .map { Expiry(session: $0, deadlineMilliseconds: $1.deadline) }
            .sorted { $0.session < $1.session }
    }

    /// The log time after which a wait, a withdrawn grant, a drain, a pause or an unused latch is
    /// over.
    package var nextTimeLimit: UInt64 {
        var next =
            latches.values.lazy.compactMap(\.unusedSince).min()
            .map { $0 + limits.forgetAfterMilliseconds } ?? .max
        for (_, stays) in allStays {
            for stay in stays.values { next = min(next, stay.limit ?? .max) }
        }
        next = min(next, pauseEnds.first?.time ?? .max)
        return latches.values.reduce(next) { min($0, $1.nextDeadline) }
    }

    /// Whether a leader must write log time: a session lives, an ended lease still has latches, a
    /// job exists, or a minimum interval runs.
    package var needsLogTime: Bool {
        !sessions.isEmpty || !remains.isEmpty || !jobs.isEmpty
            || latches.values.contains { $0.intervalEnd > logTime }
    }

    /// The log time after which an expiry entry has work.
    package var nextExpiry: UInt64 {
        sessions.values.reduce(nextTimeLimit) { min($0, lastMoment(of: $1)) }
    }

    private mutating func open(on name: PrimitiveName, timeout: UInt64) -> Answer {
        guard sessions.count < limits.sessions else { return .refused(.limit("sessions")) }
        guard !isForKeys(name) else { return .refused(.onlyForKeys) }
        guard !isClosed(name) else { return .refused(.beingDeleted) }
        guard name == .lease || use(name) else { return .refused(.limit("latches")) }
        let timeout = min(max(timeout, 10), 86_400_000)
        sessions[sessionID] = Session(
            latch: name, owner: caller, timeout: timeout, deadline: logTime + timeout)
        if name == .lease { marks.append(.grantedLease) }
        return name == .lease ? .leaseGranted(sessionID) : .sessionOpened(sessionID)
    }

    private mutating func renew(_ renewal: Renewal) -> Bool {
        let id = renewal.session
        guard var session = session(id), session.latch == renewal.primitive else { return false }
        session.deadline = logTime + session.timeout
        // AQ5: an answer stays until the keep-alive after its acknowledgement.
        session.answers = session.answers.filter { [session] in $0.key > session.acknowledged }
        session.acknowledged = max(
            session.acknowledged, min(renewal.acknowledgedRequestID, session.decided))
        for (number, stream) in session.streams {
            let listed = renewal.streams.filter { $0.stream == number }.map(\.responseID).max()
            if let listed {
                session.streams[number]?.acknowledged = max(
                    stream.acknowledged, min(listed, UInt64(stream.frames.count)))
            } else if number <= renewal.acknowledgedRequestID {
                close(stream, StreamKey(session: id, stream: number))
                session.streams[number] = nil
            }
        }
        sessions[id] = session
        return true
    }

    /// Removes a session or a lease, and closes its streams. Its participants stay.
    mutating func remove(session id: SessionID) -> Session? {
        guard let session = sessions.removeValue(forKey: id) else { return nil }
        for (number, stream) in session.streams {
            close(stream, StreamKey(session: id, stream: number))
        }
        outcomes.append(session.isLease ? .leaseChanged(id) : .sessionEnded(id))
        return session
    }

    // MARK: Request ids

    private mutating func sequence(
        _ command: SessionCommand, _ requestID: UInt64, of id: SessionID, on name: PrimitiveName,
        isBrief: Bool
    ) -> Answer {
        guard let session = session(id) else { return .refused(.unknownSession) }
        if session.isLease, requestID == 0, command.namesToken {
            return change(name, by: command, of: id, isBrief: true)
        }
        guard session.latch == name, !session.isLease else { return .refused(.unknownSession) }
        if case .join = command, [0, session.decided + 1].contains(requestID), isClosed(name) {
            return .refused(.beingDeleted)
        }
        if requestID == 0 { return change(name, by: command, of: id, isBrief: isBrief) }
        let key = StreamKey(session: id, stream: requestID)
        if requestID <= session.decided { return repeated(command, key, in: session) }
        guard requestID == session.decided + 1 else {
            if let held = session.early[requestID] {
                return held.command.repeats(command) ? .early : .refused(.requestMismatch)
            }
            guard session.early.count < limits.earlyCommandsPerSession else {
                return .refused(.tooManyEarly)
            }
            sessions[id]?.early[requestID] = (command, isBrief)
            return .early
        }
        opening = key
        let answer = decide(command, key, on: name, isBrief: isBrief)
        var next = requestID + 1
        while let held = sessions[id]?.early.removeValue(forKey: next) {
            let later = StreamKey(session: id, stream: next)
            let answer = decide(held.command, later, on: name, isBrief: held.isBrief)
            outcomes.append(.earlyAnswer(id, requestID: next, answer))
            next += 1
        }
        if case .streamOpened = answer { return replay(key) }
        return answer
    }

    private mutating func repeated(
        _ command: SessionCommand, _ key: StreamKey, in session: Session
    ) -> Answer {
        if session.streams[key.stream] != nil {
            guard case .openStream = command else { return .refused(.requestMismatch) }
            outcomes.append(.streamTaken(key))
            return replay(key)
        }
        if let first = session.answers[key.stream] {
            return first.command.repeats(command) ? first.answer : .refused(.requestMismatch)
        }
        let isVoid = session.voids.contains { $0.contains(key.stream) }
        return .refused(isVoid ? .gap : .alreadyAcknowledged)
    }

    private mutating func decide(
        _ command: SessionCommand, _ key: StreamKey, on name: PrimitiveName, isBrief: Bool
    ) -> Answer {
        sessions[key.session]?.decided = key.stream
        var answer = Answer.refused(.limit("streams"))
        if case .openStream(let seen) = command {
            if sessions[key.session]?.streams.count ?? 0 < limits.streamsPerSession {
                return openStream(key, on: name, seen: seen)
            }
        } else {
            answer = change(name, by: command, of: key.session, isBrief: isBrief)
        }
        sessions[key.session]?.answers[key.stream] = (command, answer)
        if let kept = sessions[key.session]?.answers.keys, kept.count > limits.answersPerSession {
            sessions[key.session]?.answers[kept.min() ?? 0] = nil
        }
        return answer
    }

    private mutating func closeGap(of id: SessionID, upTo requestID: UInt64) {
        guard var session = sessions[id], requestID > session.decided else { return }
        var first = session.decided + 1
        if session.voids.last?.upperBound == session.decided {
            first = session.voids.removeLast().lowerBound
        }
        session.decided = max(requestID, session.early.keys.max() ?? 0)
        session.voids = Array(session.voids.suffix(7)) + [first...session.decided]
        for held in session.early.keys.sorted() {
            outcomes.append(.earlyAnswer(id, requestID: held, .refused(.gap)))
        }
        session.early = [:]
        sessions[id] = session
    }

    // MARK: Streams

    private mutating func openStream(
        _ key: StreamKey, on name: PrimitiveName, seen: UInt64
    ) -> Answer {
        var frames = [Frame(responseID: 1, index: index, content: .open)]
        if let latch = latches[name], latch.changedAt > seen || latch.holder?.id == key.session {
            frames.append(Frame(responseID: 2, index: index, content: .changed(latch.state)))
        }
        sessions[key.session]?.streams[key.stream] = Stream(frames: frames)
        outcomes.append(.streamTaken(key))
        return .streamOpened(key, replay: frames)
    }

    package func stream(_ key: StreamKey) -> Stream? { sessions[key.session]?.streams[key.stream] }

    /// The frames of a stream after a response id. Nil if it is over, or if they are too many.
    package func frames(of key: StreamKey, after responseID: UInt64) -> [Frame]? {
        guard let frames = stream(key)?.frames.dropFirst(Int(responseID)) else { return nil }
        var (events, names) = (0, 0)
        for case .changed(let state) in frames.lazy.map(\.content) {
            events += 1
            names += state.participants.count
        }
        let fits = events <= limits.eventsPerLatch && names <= limits.ringNamesPerLatch
        return fits || events == 1 ? Array(frames) : nil
    }

    private mutating func replay(_ key: StreamKey) -> Answer {
        if let frames = frames(of: key, after: stream(key)?.acknowledged ?? 0) {
            return .streamOpened(key, replay: frames)
        }
        sessions[key.session]?.streams[key.stream] = nil
        return .refused(.alreadyAcknowledged)
    }

    private mutating func close(_ stream: Stream, _ key: StreamKey) {
        let last = Frame(responseID: UInt64(stream.frames.count) + 1, index: index, content: .close)
        outcomes.append(.frame(key, last))
    }

    /// Sends the state of a latch that has changed on all its streams.
    mutating func announce(_ name: PrimitiveName) {
        latches[name]?.changedAt = index
        outcomes.append(.changed(name))
        for (id, session) in sessions where !session.streams.isEmpty && session.latch == name {
            for (number, stream) in session.streams {
                let frame = Frame(
                    responseID: UInt64(stream.frames.count) + 1, index: index,
                    content: .changed(latches[name]?.state ?? LatchState()))
                sessions[id]?.streams[number]?.frames.append(frame)
                let key = StreamKey(session: id, stream: number)
                if key != opening { outcomes.append(.frame(key, frame)) }
            }
        }
    }
}

extension SessionCommand {
    fileprivate var namesToken: Bool {
        switch self {
        case .handOver, .publish: true
        case .join, .leave, .openStream: false
        }
    }

    fileprivate func repeats(_ other: SessionCommand) -> Bool {
        if case .openStream = self, case .openStream = other { true } else { self == other }
    }
}
