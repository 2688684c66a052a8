import LatchMachine

/// Checks the outcome of each applied entry against the promises to users.
struct LatchObserver: Sendable {
    private struct Session {
        let primitive: PrimitiveName
        var isOpen = true
        /// The true time at which the session expired.
        var expiredAt: UInt64?
        /// The true time before which the session must not expire (I16). It counts from the sending
        /// of the last confirmed keep-alive.
        var safeUntil: UInt64
    }

    private enum Answered: Equatable {
        /// A brief answer has no state.
        case state(LatchState?, index: UInt64)
        case denied(Rejection)

        /// Returns nil for answers that another attempt need not repeat.
        init?(_ answer: Answer) {
            switch answer {
            case .latched(let state, let index): self = .state(state, index: index)
            case .applied(let index): self = .state(nil, index: index)
            case .refused(let rejection):
                switch rejection {
                case .tokenMoved, .noSuchParticipant, .limit, .invalid, .slotsMismatch, .paused:
                    self = .denied(rejection)
                case .unknownSession, .alreadyAcknowledged, .gap, .requestMismatch,
                    .tooManyEarly, .noSuchPrimitive, .rulesMoved, .onlyForKeys, .beingDeleted,
                    .wrongMode:
                    return nil
                }
            case .done, .sessionOpened, .renewed, .closed, .deleted, .streamOpened, .early,
                .leaseGranted, .placed, .keyed:
                return nil
            }
        }
    }

    private var sessions: [SessionID: Session] = [:]
    /// The first answer to each command (I12), by session and request id.
    private var answers: [StreamKey: Answered] = [:]
    /// The highest void request id of each session. Requests up to it that had no answer when a gap
    /// timed out are never applied.
    private var closedUpTo: [SessionID: UInt64] = [:]
    /// The highest decided request id of each session. Ids are decided in their order (AQ3).
    private var decidedUpTo: [SessionID: UInt64] = [:]
    private var highestToken: [PrimitiveName: UInt64] = [:]
    /// The incarnation of the newest restore.
    private var incarnation: UInt64 = 0
    private var idPrefix: UInt64 = 0
    /// The highest token that may have been granted after a backup that was restored.
    private var lostToken: UInt64 = 0
    /// The sessions that joined under each participant name. Names are not unique.
    private var joined: [PrimitiveName: [String: [SessionID]]] = [:]
    private var lastFrame: [StreamKey: UInt64] = [:]
    private(set) var expiredCount = 0
    private(set) var repeatedAnswerCount = 0

    /// Notes that a client got the confirmation of a keep-alive, or of the opening of its session.
    mutating func noteConfirmed(_ session: SessionID, safeUntil: UInt64) throws(Violation) {
        guard let known = sessions[session] else { return }
        sessions[session]?.safeUntil = max(known.safeUntil, safeUntil)
        // The answer may arrive after the session has expired.
        try checkExpiry(of: session)
    }

    /// Notes that the cluster has forgotten all later grants. From now on tokens must be higher.
    mutating func noteLostTokens(upTo token: UInt64) { lostToken = token }

    /// I16: a session must not expire while its client is safe.
    private func checkExpiry(of session: SessionID) throws(Violation) {
        guard let known = sessions[session], let expiredAt = known.expiredAt else { return }
        try require(
            expiredAt >= known.safeUntil, "I16 never early",
            "session \(session) expired at \(expiredAt), its client is safe until "
                + "\(known.safeUntil)")
    }

    /// Returns the true time until which a client is sure that its session lives.
    func safeUntil(_ session: SessionID) -> UInt64 { sessions[session]?.safeUntil ?? 0 }

    /// The number of open sessions.
    var openCount: Int { sessions.values.filter(\.isOpen).count }

    func isOpen(_ session: SessionID) -> Bool { sessions[session]?.isOpen == true }

    /// Checks an entry that a node has applied as the first.
    /// - Parameter leaving: The leases whose ended groups still had members before the entry.
    mutating func note(
        _ record: LogRecord, at index: UInt64, outcomes: [Outcome], machine: LatchMachine,
        now: UInt64, leaving: () -> [LeaseID]
    ) throws(Violation) {
        var touched: [PrimitiveName] = []
        var isRestore = false
        switch record.command {
        case .delete(let names, _):
            touched += names
        case .closeGap(let session, let requestID) where isOpen(session):
            decidedUpTo[session] = max(decidedUpTo[session] ?? 0, requestID)
        case .sequenced(_, _, _, .openStream), .leaderElected, .openSession, .renew, .closeGap,
            .expire, .changeRules, .brief, .grantLease, .acquire, .release, .withdraw, .keyed,
            .sweep, .drain, .job:
            break
        case .sequenced(let name, _, _, _), .closeSession(let name, _, _),
            .handOverByOperator(let name, _, _), .evict(let name, _, _, _):
            touched.append(name)
        case .restore(let number):
            isRestore = true
            incarnation = max(incarnation, UInt64(number))
        }
        if case .leaderElected(_, let prefix) = record.command { idPrefix |= UInt64(prefix) }
        if case .sequenced(let name, let session, _, .join(let participant)) = record.command {
            joined[name, default: [:]][participant.text, default: []].append(session)
        }
        if case .acquire(let request) = record.command {
            for name in request.latches {
                joined[name, default: [:]][request.participant, default: []].append(
                    request.key.owner)
            }
        }
        // The entry's own command comes before those that it releases, and its answer comes last.
        for outcome in outcomes.suffix(1) + outcomes.dropLast() {
            try note(outcome, of: record, at: index, now: now, touched: &touched)
        }
        for name in touched { try checkLatch(name, at: index, machine) }
        for case .changed(let name) in outcomes where !touched.contains(name) {
            try checkLatch(name, at: index, machine)
        }
        try require(
            !isRestore || openCount == 0, "I15 sessions",
            "\(openCount) sessions from before a backup live on after \(index)")
        // If the entry released no held command, its answer shows the latch after the entry.
        guard touched.count == 1, case .answer(.latched(let state, index: index))? = outcomes.last
        else { return }
        // The members of an ended group leave after the answer is made, so it may still list one.
        for case .groupChanged(let group) in outcomes {
            let owners: [SessionID] = state.participants.flatMap { joined[touched[0]]?[$0] ?? [] }
            if (leaving() + [group.owner]).contains(where: owners.contains) { return }
        }
        try require(
            machine.latchState(touched[0]) == state, "I12 exactly once",
            "\(record.command) is answered with another state than \(touched[0]) has at \(index)")
    }

    private mutating func note(
        _ outcome: Outcome, of record: LogRecord, at index: UInt64, now: UInt64,
        touched: inout [PrimitiveName]
    ) throws(Violation) {
        switch outcome {
        case .answer(let answer):
            try note(answer, to: record.command, at: index)
        case .earlyAnswer(let session, let requestID, let answer):
            if case .closeGap = record.command {
                try require(
                    answer == .refused(.gap), "I12 exactly once",
                    "request \(requestID) of session \(session) is void and gets \(answer)")
                closedUpTo[session] = max(closedUpTo[session] ?? 0, requestID)
            }
            try noteCommand(answer, StreamKey(session: session, stream: requestID), at: index)
            if let name = sessions[session]?.primitive { touched.append(name) }
        case .frame(let key, let frame):
            let last = lastFrame[key] ?? 0
            try require(
                frame.responseID <= last + 1, "I17 event streams",
                "\(key) jumps from frame \(last) to \(frame.responseID)")
            lastFrame[key] = max(last, frame.responseID)
        case .streamTaken, .changed, .departed, .acquisitionBegan, .slotChanged, .groupChanged,
            .keysChanged,
            .leaseChanged:
            break
        case .sessionEnded(let session):
            try noteEnd(of: session, by: record.command, now: now)
            if let name = sessions[session]?.primitive { touched.append(name) }
        }
    }

    private mutating func note(
        _ answer: Answer, to command: Command, at index: UInt64
    ) throws(Violation) {
        switch (command, answer) {
        case (.openSession(let name, _), .sessionOpened(let session)):
            try noteOpening(of: session, name, at: index)
        case (.grantLease, .leaseGranted(let lease)):
            try noteOpening(of: lease, .lease, at: index)
        case (.keyed(.grant), .keyed(.alive, _)):
            try noteOpening(of: max(incarnation, idPrefix) << 48 | index, .lease, at: index)
        case (.sequenced(_, let session, let requestID, _), _):
            try noteCommand(answer, StreamKey(session: session, stream: requestID), at: index)
        case (.renew(let renewals), .renewed(let results)):
            for (renewal, isOpen) in zip(renewals, results) where isOpen {
                try require(
                    sessions[renewal.session]?.isOpen == true, "I15 sessions",
                    "session \(renewal.session) was renewed at \(index), but it is not open")
            }
        case (.leaderElected, _), (.restore, _), (.openSession, _), (.closeSession, _),
            (.delete, _), (.closeGap, _), (.expire, _), (.renew, _), (.handOverByOperator, _),
            (.evict, _), (.changeRules, _), (.brief, _), (.grantLease, _), (.acquire, _),
            (.release, _), (.withdraw, _), (.keyed, _), (.sweep, _),
            (.drain, _), (.job, _):
            break
        }
    }

    private mutating func noteOpening(
        of session: SessionID, _ name: PrimitiveName, at index: UInt64
    ) throws(Violation) {
        try require(
            session == max(incarnation, idPrefix) << 48 | index, "I15 sessions",
            "session \(session) was opened by entry \(index) of incarnation \(incarnation)")
        sessions[session] = Session(primitive: name, safeUntil: 0)
    }

    private mutating func noteCommand(
        _ answer: Answer, _ key: StreamKey, at index: UInt64
    ) throws(Violation) {
        let decided = decidedUpTo[key.session] ?? 0
        if key.stream > 0, answer.isDecision {
            decidedUpTo[key.session] = max(decided, key.stream)
        }
        switch answer {
        case .refused:
            guard key.stream > 0, let answered = Answered(answer) else { return }
            if let first = answers[key] {
                try require(
                    first == answered, "I12 exactly once",
                    "request \(key.stream) of session \(key.session) was answered \(first), and "
                        + "otherwise at \(index)")
            }
            answers[key] = answered
        case .latched(_, let answeredIndex), .applied(let answeredIndex):
            let isFirst = answeredIndex == index
            if isFirst {
                try require(
                    sessions[key.session]?.isOpen == true, "I15 sessions",
                    "a command of session \(key.session) was applied at \(index); it is not open")
            }
            guard key.stream > 0, let answered = Answered(answer) else { return }
            if let first = answers[key] {
                try require(
                    first == answered, "I12 exactly once",
                    "request \(key.stream) of session \(key.session) was answered "
                        + "\(first), and otherwise at \(index)")
                repeatedAnswerCount += 1
            } else {
                try require(
                    isFirst, "I12 exactly once", "\(index) repeats an answer that was never given")
                try require(
                    key.stream > closedUpTo[key.session] ?? 0, "I12 exactly once",
                    "request \(key.stream) of session \(key.session) is void, and is applied")
                try require(
                    key.stream == decided + 1, "I12 exactly once",
                    "request \(key.stream) of session \(key.session) comes after \(decided)")
                answers[key] = answered
            }
        case .streamOpened(let stream, let replay):
            // The frames of the opening entry itself are only in this answer.
            let last = replay.last?.responseID ?? 0
            lastFrame[stream] = max(lastFrame[stream] ?? 0, last)
        case .early:
            try require(
                key.stream > decided + 1, "I12 exactly once",
                "request \(key.stream) of session \(key.session) waits, and \(decided) is decided")
        case .done, .sessionOpened, .renewed, .closed, .deleted, .leaseGranted, .placed, .keyed:
            break
        }
    }

    private mutating func noteEnd(
        of session: SessionID, by command: Command, now: UInt64
    ) throws(Violation) {
        guard let known = sessions[session], known.isOpen else {
            throw Violation("I15 sessions", "session \(session) ends, but it is not open")
        }
        sessions[session]?.isOpen = false
        if case .expire = command {
            expiredCount += 1
            sessions[session]?.expiredAt = now
            try checkExpiry(of: session)
        }
    }

    /// I13, I14: a latch has at most one holder, its oldest live participant; tokens only grow.
    private mutating func checkLatch(
        _ name: PrimitiveName, at index: UInt64, _ machine: LatchMachine
    ) throws(Violation) {
        guard let state = machine.latchState(name) else { return }
        let isKeptVacant = state.holder == nil && machine.job(name)?.job.pause != nil
        try require(
            state.holder == state.participants.first || isKeptVacant, "I13 one holder",
            "\(name) at \(index): \(String(describing: state.holder)) holds, "
                + "\(state.participants) take part")
        for participant in state.participants where !name.isOfEtcd {
            let sessionsOfName = joined[name]?[participant] ?? []
            try require(
                sessionsOfName.contains { isOpen($0) || machine.isUnfinished(.revokeLease($0)) },
                "I13 one holder",
                "\(participant) takes part in \(name) at \(index), its session is gone")
        }
        let highest = highestToken[name] ?? 0
        guard state.fencingToken != highest, state.fencingToken != 0 else { return }
        try require(
            state.fencingToken > max(highest, lostToken), "I14 fencing tokens",
            "\(name) at \(index): token \(state.fencingToken) after \(max(highest, lostToken))")
        try require(
            state.fencingToken == incarnation << 48 | index, "I14 fencing tokens",
            "\(name) at \(index): token \(state.fencingToken) in incarnation \(incarnation)")
        highestToken[name] = state.fencingToken
    }
}

extension Answer {
    /// Whether the request id of a command with this answer is used up.
    fileprivate var isDecision: Bool {
        switch self {
        case .refused(.unknownSession), .refused(.requestMismatch), .refused(.tooManyEarly), .early,
            .refused(.beingDeleted):
            false
        case .refused, .latched, .streamOpened, .done, .sessionOpened, .renewed, .closed, .deleted,
            .applied, .leaseGranted, .placed, .keyed:
            true
        }
    }
}
