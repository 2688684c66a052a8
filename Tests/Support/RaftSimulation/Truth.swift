import LatchMachine
import LatchNode
import RaftCore

/// The true history: a second state machine without faults applies each committed entry. The
/// states, answers and streams of the nodes are compared with it.
struct Truth {
    private(set) var machine: LatchMachine
    private var restored = RestoredMachines()
    var latches = LatchObserver()
    private(set) var ledgers = LedgerChecks()
    private(set) var uses = UseChecks()
    var leases = LeaseFacts()
    private var modes = ModeChecks()
    private(set) var models: ModelLog
    /// The first entry whose command needs each layout of a snapshot.
    private(set) var firstIndexes: [UInt8: UInt64] = [:]
    /// The indexes of the portions of long work.
    private(set) var sweeps: [UInt64] = []
    private var times: SessionTimes = SessionTimes()
    /// The copies of clients' commands that the log may hold (I28).
    var copies = CommandCopies()
    /// All frames of each stream, from response id 1 on (I17).
    private(set) var frames: [StreamKey: [Frame]] = [:]
    /// The view of each latch after each entry that changed it.
    private var views: [PrimitiveName: [(index: UInt64, view: LatchView?)]] = [:]
    private var outcomes: [Outcome] = []

    /// The facts about one entry that nodes may tell their clients.
    private struct Told {
        let command: Command?
        let origin: UInt16?
        /// The answers, and the sessions that ended.
        let outcomes: [Outcome]
        let logTimeMilliseconds: UInt64
        /// The true time at which the first node knew that the entry is committed.
        let committedAt: UInt64
    }

    /// All committed entries, from index 1 on.
    private var log: [Told] = []
    /// The name of a call: the node that took it, and that node's number for it.
    private struct CallName: Hashable {
        let origin: UInt16
        let number: UInt64
        var term = Term.zero
    }

    /// The caller that opened each session.
    private var owners: [SessionID: String] = [:]
    private var once: Set<CallName> = []
    private var appended: Set<CallName> = []

    init(limits: Limits) {
        machine = LatchMachine(limits: limits)
        models = ModelLog(limits: limits)
    }

    /// Applies the next committed entry. Returns nil if it has no record.
    mutating func apply(
        _ entry: Entry, at now: UInt64
    ) throws(Violation) -> Applied? {
        let index = entry.index.rawValue
        guard !entry.payload.isEmpty, !entry.isConfiguration else {
            machine.skip(to: index)
            noteTold(nil, at: now)
            models.apply(nil, in: entry.term.rawValue)
            try restored.apply(nil, term: entry.term.rawValue, truth: machine)
            return nil
        }
        let whole: LogRecord
        do {
            whole = try LogRecord(decoding: entry.payload)
        } catch {
            throw Violation("I6 committed is for ever", "entry \(index) does not decode: \(error)")
        }
        // The other checks compare the command with what its client has asked for.
        let record = whole.plain
        try noteOnce(record, at: index)
        outcomes.removeAll(keepingCapacity: true)
        machine.apply(whole, at: index, raftTerm: entry.term.rawValue, into: &outcomes)
        let given = outcomes
        simplifyOutcomes()
        let level = whole.envelope.documentedLevel
        let layout = whole.envelope.documentedLayout
        if firstIndexes[layout] == nil { firstIndexes[layout] = index }
        if case .sweep = whole.command { sweeps.append(index) }
        try checkOwner(whole.envelope, at: index)
        noteTold(record, at: now)
        try copies.noteApplied(record)
        try latches.note(record, at: index, outcomes: outcomes, machine: machine, now: now) {
            [models] in models.newest.leasesOfEndingGroups
        }
        try times.note(
            record.command, outcomes, at: machine.logTimeMilliseconds, in: entry.term.rawValue)
        let applied = Applied(
            record: record, index: index, outcomes: outcomes, machine: machine, times: times,
            now: now, level: level)
        ledgers.semaphores.formUnion(record.command.latchesInMode)
        if !ledgers.semaphores.isEmpty { try modes.note(outcomes, machine) }
        try ledgers.note(applied) { latches.safeUntil($0) }
        models.apply(whole, in: entry.term.rawValue)
        for lease in models.newest.remains.values {
            ledgers.semaphores.formUnion(lease.stays.values.map(\.latch))
        }
        try leases.note(record.command, models.newest, at: now)
        try uses.note(applied)
        for outcome in outcomes { try noteFrames(outcome) }
        for case .changed(let name) in outcomes {
            views[name, default: []].append((index, machine.view(name)))
        }
        try restored.apply(whole, term: entry.term.rawValue, truth: machine)
        try models.newest.compare(given, of: whole.command, by: machine)
        if index.isMultiple(of: 32) { try models.newest.compare(with: machine) }
        return applied
    }

    /// The rare states that the last entry reached.
    var marks: [Mark] { models.newest.marks + uses.marks }

    /// Lets the end of a lease look like that of a session, and keeps one change of each latch.
    private mutating func simplifyOutcomes() {
        var changed: Set<PrimitiveName> = []
        outcomes = outcomes.compactMap { [machine] outcome in
            if case .changed(let name) = outcome, !changed.insert(name).inserted { return nil }
            guard case .leaseChanged(let id) = outcome else { return outcome }
            return machine.losses(of: id) == nil ? .sessionEnded(id) : outcome
        }
    }

    /// Adds a machine from a node's snapshot. From now on it must behave like the true one.
    mutating func noteRestored(_ machine: LatchMachine) throws(Violation) {
        try restored.add(machine, truth: self.machine)
    }

    /// I12: a call is in the log only once, even after links have failed.
    private mutating func noteOnce(_ record: LogRecord, at index: UInt64) throws(Violation) {
        let name = CallName(origin: record.origin, number: record.number)
        try require(
            once.insert(name).inserted, "I12 exactly once",
            "\(record.command) of node \(record.origin) is applied again at \(index)")
    }

    /// I36: a command for a session or lease of another caller changes nothing.
    private mutating func checkOwner(_ envelope: CommandEnvelope, at index: UInt64)
        throws(Violation)
    {
        guard let caller = envelope.caller else { return }
        let command = envelope.command
        if case .answer(.sessionOpened(let session))? = outcomes.last { owners[session] = caller }
        if case .answer(.leaseGranted(let lease))? = outcomes.last { owners[lease] = caller }
        let session: SessionID
        switch command.plain {
        case .closeSession(_, let id, _), .sequenced(_, let id, _, _), .brief(_, let id, _, _):
            session = id
        case .renew(let renewals): session = renewals.first?.session ?? 0
        case .acquire(let request): session = request.key.owner
        case .release(let key, _, _): session = key.owner
        case .leaderElected, .restore, .openSession, .delete, .closeGap, .expire,
            .handOverByOperator, .evict, .changeRules, .grantLease, .withdraw, .keyed,
            .sweep, .drain, .job:
            return
        }
        guard let owner = owners[session], owner != caller else { return }
        // Anybody's command may clear away the remains of a lease that has ended.
        guard models.newest.remains[session] == nil else { return }
        try require(
            outcomes.count == 1, "I36 owners",
            "\(caller) uses session \(session) of \(owner) at \(index), with the outcomes \(outcomes)"
        )
    }

    /// I12, before the commit: a leader appends a call only once in its term.
    mutating func noteAppended(_ record: LogRecord, as entry: Entry) throws(Violation) {
        let name = CallName(origin: record.origin, number: record.number, term: entry.term)
        try require(
            appended.insert(name).inserted, "I12 exactly once",
            "\(record.command) of node \(record.origin) is appended again at \(entry.index)")
    }

    private mutating func noteFrames(_ outcome: Outcome) throws(Violation) {
        switch outcome {
        case .frame(let key, let frame):
            try note(frame, of: key)
        case .answer(.streamOpened(let key, let replay)),
            .earlyAnswer(_, _, .streamOpened(let key, let replay)):
            for frame in replay { try note(frame, of: key) }
        case .answer, .earlyAnswer, .streamTaken, .sessionEnded, .changed, .departed,
            .acquisitionBegan, .slotChanged, .groupChanged, .keysChanged, .leaseChanged:
            break
        }
    }

    private mutating func note(_ frame: Frame, of key: StreamKey) throws(Violation) {
        let count = UInt64(frames[key]?.count ?? 0)
        if frame.responseID == count + 1 {
            frames[key, default: []].append(frame)
            return
        }
        try checkFrame(frame, of: key)
    }

    /// Checks that a received frame is the stream's frame at that position.
    func checkFrame(_ frame: Frame, of key: StreamKey) throws(Violation) {
        let all = frames[key] ?? []
        let position = Int(clamping: frame.responseID) - 1
        guard all.indices.contains(position) else {
            throw Violation(
                "I17 event streams", "\(key) has \(all.count) frames, not \(frame.responseID)")
        }
        try require(
            all[position] == frame, "I17 event streams",
            "frame \(frame.responseID) of \(key) is \(all[position]), and also \(frame)")
    }

    // MARK: Answers

    private mutating func noteTold(_ record: LogRecord?, at now: UInt64) {
        let told = record == nil ? [] : outcomes.filter(\.isTold)
        log.append(
            Told(
                command: record?.command, origin: record?.origin, outcomes: told,
                logTimeMilliseconds: machine.logTimeMilliseconds, committedAt: now))
    }

    private func told(at index: UInt64) -> Told? {
        index > 0 && index <= UInt64(log.count) ? log[Int(index) - 1] : nil
    }

    /// Whether one of these entries answers the only call of a node with this command.
    func answers(_ command: Command, of id: ServerID, after first: UInt64, upTo last: UInt64)
        -> Bool
    {
        first < last && copies.isSingle(command, at: id)
            && !models[last].isUnfinished(command.plain)
            && log[Int(first)..<Int(last)].contains {
                $0.origin == id.number && $0.command == command.plain
                    && $0.outcomes.last != .answer(.early)
            }
    }

    /// All commands in the log that were not refused.
    var acceptedCommands: Set<Command> {
        Set(
            log.compactMap { entry in
                if case .answer(.refused)? = entry.outcomes.last { nil } else { entry.command }
            })
    }

    /// The true time at which the entry at `index` was committed. Nil if it is not.
    func commitTime(of index: UInt64) -> UInt64? { told(at: index)?.committedAt }

    /// I27: the entry at `index` must have changed the latch for this command, and the view must
    /// show the latch directly after that entry.
    func check(
        _ view: LatchView?, of name: PrimitiveName, after command: Command, at index: UInt64
    ) throws(Violation) {
        let entry = told(at: index)
        let isApplied = entry?.outcomes.contains { outcome in
            switch outcome {
            case .answer(.latched), .answer(.applied): entry?.command == command
            case .earlyAnswer(let session, let requestID, .latched),
                .earlyAnswer(let session, let requestID, .applied):
                command.request == StreamKey(session: session, stream: requestID)
            case .answer, .earlyAnswer, .sessionEnded, .frame, .streamTaken, .changed, .departed,
                .acquisitionBegan, .slotChanged, .groupChanged, .keysChanged, .leaseChanged:
                false
            }
        }
        try require(
            isApplied == true && view != nil, "I27 answers",
            "\(command) is answered with the latch at \(index), the log says "
                + String(describing: entry))
        try check(view, of: name, at: index)
    }

    /// I27: the entry at `index` must give this answer to this command.
    func check(
        _ answer: Answer, to command: Command, at index: UInt64
    ) throws(Violation) {
        let entry = told(at: index)
        let isTold = entry?.outcomes.contains { outcome in
            switch outcome {
            case .answer(answer):
                entry?.command == command
            case .earlyAnswer(let session, let requestID, answer):
                command.request == StreamKey(session: session, stream: requestID)
            case .sessionEnded(let session):
                answer == .refused(.unknownSession) && command.request?.session == session
            case .answer, .earlyAnswer, .frame, .streamTaken, .changed, .departed,
                .acquisitionBegan, .slotChanged, .groupChanged, .keysChanged, .leaseChanged:
                false
            }
        }
        try require(
            isTold == true, "I27 answers",
            "\(command) is answered with \(answer) at \(index), the log says "
                + String(describing: entry))
    }

    /// I27: a keep-alive must be in an entry after `commit`, and the answer must show the session's
    /// own TTL and the latch as that entry left it. A session that is said to be unknown is over.
    func check(
        _ renewal: Renewal, isAlive: Bool, timeoutMilliseconds: UInt64, _ view: LatchView?,
        after commit: UInt64
    ) throws(Violation) {
        let session = renewal.session
        guard isAlive, let view else {
            return try require(
                !isAlive && view == nil && timeoutMilliseconds == 0 && !latches.isOpen(session),
                "I27 answers", "session \(session) is said to be unknown, or its latch is missing")
        }
        let isRenewed = renews(session, at: view.index)
        let timeout = times.timeoutMilliseconds(of: session)
        try require(
            isRenewed && view.index > commit && view.isOpen(session: session)
                && timeoutMilliseconds == timeout, "I27 answers",
            "session \(session) is told that entry \(view.index) renewed it for "
                + "\(timeoutMilliseconds) ms, it has \(timeout ?? 0) ms, and \(commit) was "
                + "committed before it asked")
        try check(view, of: renewal.primitive, at: view.index)
    }

    /// Whether the report is the outcome of a renewal in an entry after `commit`.
    func isOutcome(_ report: LeaseReport, ofRenewed lease: LeaseID, after commit: UInt64) -> Bool {
        report.index > commit && renews(lease, at: report.index) == (report.losses != nil)
    }

    /// Whether the entry at `index` has renewed the session or lease.
    func renews(_ session: SessionID, at index: UInt64) -> Bool {
        guard let entry = told(at: index), case .renew(let renewals)? = entry.command,
            case .answer(.renewed(let alive))? = entry.outcomes.last
        else { return false }
        return zip(renewals, alive).contains { $0.session == session && $1 }
    }

    // MARK: Latches

    /// Checks that a view shows the latch as it truly was at `index`.
    func check(_ view: LatchView?, of name: PrimitiveName, at index: UInt64) throws(Violation) {
        try require(
            index <= machine.lastApplied, "I25 observers", "\(name) is shown at \(index)")
        let truth = self.view(of: name, at: index)
        let isSame =
            view?.state == truth?.state && view?.participantSessions == truth?.participantSessions
            && view?.ledger == truth?.ledger && view?.pause == truth?.pause
        try require(
            isSame, "I25 observers",
            "\(name) at \(index) is shown as \(String(describing: view)), it was "
                + String(describing: truth))
        guard let view else { return }
        try require(
            view.name == name && view.index == index
                && view.logTimeMilliseconds == told(at: index)?.logTimeMilliseconds,
            "I25 observers",
            "\(name) at \(index) is shown as \(view.name) at \(view.index), log time "
                + "\(view.logTimeMilliseconds)")
    }

    /// Returns the state of the latch directly after the entry at `index`, as sessions get it.
    func state(of name: PrimitiveName, at index: UInt64) -> LatchState? {
        models[index].latches[name]?.state
    }

    /// The index of the last entry up to `index` that changed the latch. 0 if there is none.
    func lastChange(of name: PrimitiveName, upTo index: UInt64) -> UInt64 {
        views[name]?.last { $0.index <= index }?.index ?? 0
    }

    private func view(of name: PrimitiveName, at index: UInt64) -> LatchView? {
        views[name]?.last { $0.index <= index }?.view
    }
}

extension LogRecord {
    /// The record with ``Command/plain``.
    fileprivate var plain: LogRecord {
        LogRecord(
            origin: origin, number: number, logTimeMilliseconds: logTimeMilliseconds,
            wallTimeMilliseconds: wallTimeMilliseconds, command: command.plain)
    }
}

/// An entry that was applied for the first time, with its outcomes.
struct Applied {
    let record: LogRecord
    let index: UInt64
    let outcomes: [Outcome]
    let machine: LatchMachine
    let times: SessionTimes
    /// The true time.
    let now: UInt64
    /// The level that brought the command, in the form that the log has.
    let level: UInt8

    /// Whether the entry also decided commands that had waited for it.
    var hasReleased: Bool {
        outcomes.contains { if case .earlyAnswer = $0 { true } else { false } }
    }
}

extension Outcome {
    /// Whether a node tells a waiting client of it.
    fileprivate var isTold: Bool {
        switch self {
        case .answer, .earlyAnswer, .sessionEnded: true
        case .frame, .streamTaken, .changed, .departed, .acquisitionBegan, .slotChanged,
            .groupChanged,
            .keysChanged,
            .leaseChanged:
            false
        }
    }
}
