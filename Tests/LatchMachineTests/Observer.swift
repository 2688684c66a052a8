import LatchMachine

/// Knows everything that clients know, and notices a broken promise.
struct Observer {
    var broken: [String] = []
    private(set) var reached: Set<String> = []
    private(set) var lastOpened = PrimitiveName(namespace: "", name: "")

    private struct Life {
        let name: PrimitiveName
        let timeout: UInt64
        var refreshed: UInt64
        var isOver = false
    }

    /// Participants are compared by their bytes.
    private struct Call: Hashable {
        let session: SessionID
        let requestID: UInt64
    }

    private var lives: [SessionID: Life] = [:]
    private var answers: [Call: (participant: [UInt8], answer: Answer)] = [:]
    private var tokens: [PrimitiveName: (token: UInt64, term: UInt64)] = [:]
    private var frames: [StreamKey: [Frame]] = [:]
    private var closed: Set<StreamKey> = []
    private var electedAt: UInt64 = 0
    private var grace: UInt64 = 0
    private var incarnation: UInt16 = 3
    private var ledgers = LedgerObserver()
    private var latches: Set<PrimitiveName> = []
    private var gaps = GapObserver()

    mutating func observe(
        _ command: Command, _ outcomes: [Outcome], at index: UInt64, _ machine: LatchMachine
    ) {
        let now = machine.logTimeMilliseconds
        var calls: [(Call, [UInt8], Answer)] = []
        for outcome in outcomes {
            switch outcome {
            case .frame(let key, let frame): receive(frame, on: key, at: index)
            case .sessionEnded(let session): end(session, command, now, at: index)
            case .earlyAnswer(let session, let requestID, let answer):
                reached.insert("early answer")
                calls.append((Call(session: session, requestID: requestID), [], answer))
                mark(answer, repeated: false)
                receiveReplay(answer, at: index)
            case .streamTaken, .changed, .departed, .acquisitionBegan, .slotChanged, .keysChanged,
                .leaseChanged:
                break
            case .answer(let answer):
                receiveReplay(answer, at: index)
                if let numbered = command.numbered {
                    let call = Call(session: numbered.session, requestID: numbered.requestID)
                    mark(answer, repeated: answers[call] != nil)
                    calls.append((call, numbered.content, answer))
                } else {
                    mark(answer, repeated: false)
                    noteLost(command, answer)
                }
            }
        }
        broken += gaps.observe(command, outcomes, at: index)
        for (call, participant, answer) in calls { check(call, participant, answer, at: index) }
        ledgers.observe(command, outcomes, lives.mapValues(\.refreshed), at: index, machine)
        broken += ledgers.broken
        ledgers.broken = []
        reached.formUnion(ledgers.reached)
        follow(command, outcomes, now, at: index)
        noteLatches(command, outcomes, at: index, machine)
        checkTokens(machine, at: index)
        for (session, life) in lives
        where machine.isOpen(session: session, of: life.name) == life.isOver {
            broken.append("\(index): session \(session) is open and ended, or neither (I15)")
        }
    }

    /// I12: each request id has one result.
    private mutating func check(
        _ call: Call, _ participant: [UInt8], _ answer: Answer, at index: UInt64
    ) {
        guard call.requestID != 0, case .latched = answer else { return }
        if let earlier = answers[call] {
            if earlier.answer != answer {
                broken.append("\(index): \(call) was answered twice, differently (I12)")
            }
            if !earlier.participant.isEmpty, !participant.isEmpty,
                earlier.participant != participant
            {
                broken.append("\(index): \(call) was answered for other content (A12)")
            }
        } else {
            answers[call] = (participant, answer)
        }
    }

    /// A latch disappears only if it was deleted, or if it had no session: for a long time, or when
    /// a new latch needed its place.
    private mutating func noteLatches(
        _ command: Command, _ outcomes: [Outcome], at index: UInt64, _ machine: LatchMachine
    ) {
        var deleted: [PrimitiveName] = []
        if case .delete(let names, _) = command,
            case .answer(.deleted(let deletions))? = outcomes.last
        {
            for (name, deletion) in zip(names, deletions) {
                reached.insert("\(deletion)")
                guard deletion != .spared else { continue }
                if machine.latchState(name) != nil {
                    broken.append("\(index): \(name) survived its deletion")
                }
                deleted.append(name)
                tokens[name]?.term = 0
            }
        }
        let there = Set(machine.primitives(namespace: nil))
        for name in latches.subtracting(there).subtracting(deleted) {
            if lives.values.contains(where: { $0.name == name && !$0.isOver }) {
                broken.append("\(index): \(name) is forgotten and has a session")
            }
            switch command {
            case .expire: reached.insert("forgotten")
            case .openSession: reached.insert("replaced")
            case .leaderElected, .restore, .renew, .closeSession, .delete, .sequenced, .closeGap,
                .handOverByOperator, .evict, .changeRules, .by, .brief, .grantLease, .acquire,
                .release, .withdraw, .inSlot, .keyed:
                broken.append("\(index): \(name) is forgotten by \(command)")
            }
        }
        latches = there
    }

    /// I14: a token grows with each new holder, and only then. Only a deletion resets the term.
    private mutating func checkTokens(_ machine: LatchMachine, at index: UInt64) {
        for name in machine.primitives(namespace: nil) {
            guard let state = machine.latchState(name) else { continue }
            let last = tokens[name] ?? (0, 0)
            if state.fencingToken != 0 {
                if state.fencingToken < last.token {
                    broken.append(
                        "\(index): \(name) went back to token \(state.fencingToken) (I14)")
                }
                if (state.term != last.term) != (state.fencingToken != last.token) {
                    if state.fencingToken == last.token {
                        broken.append("\(index): \(name) has term \(state.term) with an old token")
                    } else {
                        broken.append("\(index): \(name) has a new token in an old term")
                    }
                }
                if state.term < last.term {
                    broken.append("\(index): \(name) went back to term \(state.term)")
                }
                tokens[name] = (state.fencingToken, state.term)
            }
        }
    }

    /// AE2, I17: response ids have no gap, indexes never go back, and no frame follows a CLOSE.
    private mutating func receive(_ frame: Frame, on key: StreamKey, at index: UInt64) {
        if closed.contains(key) { broken.append("\(index): a frame on closed \(key)") }
        let last = frames[key]?.last
        if frame.responseID != (last?.responseID ?? 0) + 1 {
            broken.append("\(index): \(key) jumps to \(frame.responseID) (AE2)")
        }
        if let last, frame.index < last.index {
            broken.append("\(index): \(key) goes back to index \(frame.index) (I17)")
        }
        frames[key, default: []].append(frame)
        if frame.content == .close {
            closed.insert(key)
            reached.insert("close frame")
        }
    }

    /// L20: a stream whose frames the ring has lost ends for good when it is opened again.
    private mutating func noteLost(_ command: Command, _ answer: Answer) {
        guard case .sequenced(_, let session, let requestID, .openStream) = command,
            answer == .refused(.alreadyAcknowledged)
        else { return }
        let key = StreamKey(session: session, stream: requestID)
        guard frames[key] != nil, closed.insert(key).inserted else { return }
        reached.insert("lagged")
    }

    /// AE4: a replay repeats the earlier frames, and may add new ones.
    private mutating func receiveReplay(_ answer: Answer, at index: UInt64) {
        guard case .streamOpened(let key, let replay) = answer else { return }
        for frame in replay {
            let known = frames[key] ?? []
            if frame.responseID <= UInt64(known.count) {
                reached.insert("replay")
                if known[Int(frame.responseID) - 1] != frame {
                    broken.append("\(index): \(key) replays another \(frame.responseID) (AE4)")
                }
            } else {
                if frame.responseID == 2, frame.index == frames[key]?.first?.index {
                    reached.insert("initial")
                }
                receive(frame, on: key, at: index)
            }
        }
    }

    /// AS5, AS7, I16: no session expires within its timeout or within the grace.
    private mutating func end(
        _ session: SessionID, _ command: Command, _ now: UInt64, at index: UInt64
    ) {
        guard let life = lives[session], !life.isOver else {
            broken.append("\(index): session \(session) ends without having begun (I15)")
            return
        }
        lives[session]?.isOver = true
        switch command {
        case .expire:
            reached.insert("expired")
            let spared = electedAt + min(grace, life.timeout)
            if now <= life.refreshed + life.timeout || now <= spared {
                broken.append("\(index): session \(session) expired early (I16)")
            }
        case .delete: reached.insert("deleted")
        case .closeSession: break
        case .restore: reached.insert("restored")
        case .leaderElected, .openSession, .renew, .sequenced, .closeGap, .handOverByOperator,
            .evict, .changeRules, .by, .brief, .grantLease, .acquire, .release, .withdraw, .inSlot,
            .keyed:
            broken.append("\(index): session \(session) ended by \(command)")
        }
    }

    private mutating func follow(
        _ command: Command, _ outcomes: [Outcome], _ now: UInt64, at index: UInt64
    ) {
        switch command {
        case .leaderElected(let grace):
            (electedAt, self.grace) = (now, grace)
        case .restore(let raised):
            incarnation = max(incarnation, raised)
        case .openSession(let name, let timeout):
            let id = UInt64(incarnation) << 48 | index
            guard outcomes.last == .answer(.sessionOpened(id)) else { return }
            lastOpened = name
            lives[id] = Life(name: name, timeout: timeout, refreshed: now)
        case .renew(let renewals):
            guard case .answer(.renewed(let alive))? = outcomes.last else { return }
            for (renewal, alive) in zip(renewals, alive) where alive {
                lives[renewal.session]?.refreshed = now
            }
        case .closeSession, .delete, .sequenced, .closeGap, .expire, .handOverByOperator, .evict,
            .changeRules, .by, .brief, .grantLease, .acquire, .release, .withdraw, .inSlot, .keyed:
            break
        }
    }

    private mutating func mark(_ answer: Answer, repeated: Bool) {
        switch answer {
        case .early: reached.insert("early")
        case .latched: if repeated { reached.insert("stored answer") }
        case .refused(let rejection):
            switch rejection {
            case .gap: reached.insert("gap")
            case .requestMismatch: reached.insert("mismatch")
            case .alreadyAcknowledged: reached.insert("acknowledged")
            case .unknownSession: reached.insert("unknown")
            case .limit: reached.insert("limit")
            case .tooManyEarly: reached.insert("too many early")
            case .tokenMoved: reached.insert("token moved")
            case .noSuchParticipant: reached.insert("no such participant")
            case .noSuchPrimitive: reached.insert("no such primitive")
            case .invalid: reached.insert("invalid")
            case .rulesMoved, .slotsMismatch, .onlyForKeys: break
            }
        case .done, .sessionOpened, .renewed, .closed, .deleted, .streamOpened, .applied,
            .leaseGranted, .placed, .keyed:
            break
        }
    }
}
