import LatchMachine

/// A small model of the queues of all latches (I38). It shares no code with the state machine.
///
/// The model takes three facts from the machine, which other checks judge: which sessions end,
/// which commands of sessions take effect, and which acquisitions an expiry entry ends.
struct QueueModel {
    struct Participant: Equatable {
        let key: ParticipantKey
        /// The id that clients see.
        let id: SessionID
        let name: String
        var value = ""
    }

    struct Queue {
        /// The holder comes first.
        var participants: [Participant] = []
        var token: UInt64 = 0
    }

    let limits: Limits
    var leases: [LeaseID: Lease] = [:]
    var stays: [ParticipantKey: Stay] = [:]
    /// The acquisitions that are in a latch and have a time limit. Their order is never used.
    var limited: Set<ParticipantKey> = []
    /// The acquisitions that a limit has refused.
    var refused: Set<ParticipantKey> = []
    var beliefs = Beliefs()
    /// The true time since which an acquisition is overdue and no expiry entry came.
    var overdueSince: UInt64?
    /// The true time of the first withdrawal.
    var firstWithdrawal: UInt64?
    /// The rare states that the last entry reached.
    var marks: [Mark] = []
    /// The entry that the model applies: its index, its number, and the true time.
    private(set) var entry: (index: UInt64, number: UInt64, now: UInt64) = (0, 0, 0)
    /// The index at which each session or lease ended.
    private(set) var ends: [SessionID: UInt64] = [:]
    /// The queue of each latch after each change.
    private var queues: [PrimitiveName: [(index: UInt64, queue: Queue)]] = [:]
    /// The commands that wait for earlier ones of their sessions.
    private var early: [StreamKey: (name: PrimitiveName, command: SessionCommand)] = [:]

    init(limits: Limits) { self.limits = limits }

    // MARK: Questions

    func queue(of name: PrimitiveName, at index: UInt64 = .max) -> Queue {
        queues[name]?.last { $0.index <= index }?.queue ?? Queue()
    }

    /// The indexes after `index` at which the queue changed.
    func changes(of name: PrimitiveName, after index: UInt64) -> [UInt64] {
        (queues[name] ?? []).reversed().prefix { $0.index > index }.map(\.index)
    }

    /// The place of a participant at `index`; nil if it is not in the latch.
    func place(
        of key: ParticipantKey, named participant: String, in name: PrimitiveName, term: UInt64,
        at index: UInt64
    ) -> Place? {
        let queue = queue(of: name, at: index)
        let all = queue.participants
        guard let position = all.firstIndex(where: { $0.key == key && $0.name == participant })
        else { return nil }
        var place = Place(
            position == 0 ? .holding(token: queue.token, term: term) : .queued(position: position))
        place.session = all[position].id
        place.holder = all[0].name
        place.participants = all.count
        return place
    }

    /// Checks that the machine has the queues, tokens and values of the model.
    func compare(with machine: LatchMachine) throws(Violation) {
        for name in SimulatedClient.names {
            let (queue, view) = (queue(of: name), machine.view(name))
            let (all, state) = (queue.participants, view?.state ?? LatchState())
            let ids: [SessionID] = view?.participantSessions ?? []
            let isSameQueue = state.participants == all.map(\.name) && ids == all.map(\.id)
            let isSameGrant = all.first.map {
                state.value == $0.value && state.fencingToken == queue.token
            }
            try require(
                isSameQueue && isSameGrant ?? state.value.isEmpty, "I38 one queue",
                "\(name) at \(entry.index) is \(state), its commands give \(queue)")
        }
    }

    // MARK: Entries

    /// Applies an entry, and checks its answer.
    mutating func apply(_ applied: Applied) throws(Violation) {
        let number = UInt64(applied.machine.incarnation) << 48 | applied.index
        entry = (applied.index, number, applied.now)
        marks = []
        guard case .answer(let answer)? = applied.outcomes.last else { return }
        try apply(applied.record.command, answer, applied)
        var ended: [SessionID] = []
        for outcome in applied.outcomes {
            if case .sessionEnded(let id) = outcome { ended.append(id) }
            guard case .earlyAnswer(let session, let requestID, let answer) = outcome,
                let held = early.removeValue(forKey: StreamKey(session: session, stream: requestID))
            else { continue }
            try perform(held.command, of: session, on: held.name, answer)
        }
        try end(ended, by: applied.record.command)
        try followTimeLimits(applied)
    }

    private mutating func apply(
        _ command: Command, _ answer: Answer, _ applied: Applied
    ) throws(Violation) {
        switch command {
        case .sequenced(let name, let session, let requestID, let command):
            guard !applied.isOfStranger else { return }
            guard answer == .early else {
                return try perform(command, of: session, on: name, answer)
            }
            early[StreamKey(session: session, stream: requestID)] = (name, command)
        case .handOverByOperator(let name, let token, let target):
            let next = holder(of: name, under: token).flatMap { _ in waiter(target, in: name) }
            try expect(answer, isApplied: next != nil)
            if let next { try handOver(name, to: next, isByOperator: true) }
        case .evict(let name, let participant, let id, let token):
            try evict(participant, id, from: name, token: token, answer)
        case .delete(let names, _):
            guard case .deleted(let fates) = answer else { return }
            for (name, fate) in zip(names, fates) where fate == .deleted {
                try remove(from: name, .out(.deleted), isByOperator: true) { _ in true }
            }
        case .grantLease, .acquire, .release, .withdraw, .inSlot, .closeSession(.lease, _):
            try applyToLease(command, answer, applied)
        case .leaderElected, .restore, .openSession, .renew, .closeSession, .closeGap, .expire,
            .changeRules, .by, .brief:
            break
        }
    }

    /// Applies the command of a session or a lease, if it takes effect with this entry.
    private mutating func perform(
        _ command: SessionCommand, of owner: SessionID, on name: PrimitiveName, _ answer: Answer
    ) throws(Violation) {
        // A session's command may be refused for its request id. A lease has no such ids.
        let isOfLease = isAlive(owner)
        guard isOfLease || answer.appliedAt == entry.index else { return }
        try require(
            answer != .refused(.unknownSession), "I39 leases",
            "lease \(owner) lives at \(entry.index), and is said to be over")
        let key = ParticipantKey(session: owner)
        switch command {
        case .join(let participant):
            let joining = Participant(key: key, id: owner, name: participant.text)
            try change(name) { all in
                if !all.contains(where: { $0.key == key && $0.name == joining.name }) {
                    all.append(joining)
                }
            }
        case .leave(let participant):
            try remove(from: name, .out(.resigned)) { $0.key == key && $0.name == participant.text }
        case .handOver(let token, let target):
            let holds = holder(of: name, under: token)?.key.owner == owner
            let next = holds ? waiter(target.text, in: name) : nil
            try expect(answer, isApplied: next != nil)
            guard let next else { return }
            if isOfLease { marks.append(.handedOverUnderLease) }
            try handOver(name, to: next, isByOperator: false)
        case .publish(let token, let value):
            let holds = holder(of: name, under: token)?.key.owner == owner
            try expect(answer, isApplied: holds)
            guard holds else { return }
            if isOfLease { marks.append(.publishedUnderLease) }
            try change(name) { $0[0].value = value.text }
        case .openStream:
            break
        }
    }

    private func expect(_ answer: Answer, isApplied: Bool) throws(Violation) {
        try require(
            (answer.appliedAt != nil) == isApplied, "I38 one queue",
            "entry \(entry.index) must \(isApplied ? "take effect" : "fail"), and gives \(answer)")
    }

    private func holder(of name: PrimitiveName, under token: UInt64) -> Participant? {
        let queue = queue(of: name)
        return queue.token == token ? queue.participants.first : nil
    }

    /// The position of the first participant of this name that waits.
    private func waiter(_ participant: String, in name: PrimitiveName) -> Int? {
        queue(of: name).participants.dropFirst().firstIndex { $0.name == participant }
    }

    private mutating func handOver(
        _ name: PrimitiveName, to position: Int, isByOperator: Bool
    ) throws(Violation) {
        let before = queue(of: name)
        if isByOperator { noteLoss(of: before, .handedOver) }
        stays[before.participants[0].key]?.wasHandedOver = true
        try change(name, isByOperator: isByOperator) { all in
            var former = all[0]
            former.value = ""
            let next = all.remove(at: position)
            all[0] = next
            all.append(former)
        }
    }

    private mutating func evict(
        _ participant: String, _ id: SessionID, from name: PrimitiveName, token: UInt64,
        _ answer: Answer
    ) throws(Violation) {
        let isCurrent = token == 0 || holder(of: name, under: token) != nil
        let victim = queue(of: name).participants.first {
            isCurrent && $0.name == participant && (id == 0 || $0.id == id)
        }
        try expect(answer, isApplied: victim != nil)
        try remove(from: name, .out(.evicted), isByOperator: true) { $0 == victim }
    }

    /// Takes the participants of ended sessions and leases out of all latches at once.
    private mutating func end(_ ended: [SessionID], by command: Command) throws(Violation) {
        guard !ended.isEmpty else { return }
        var cause = Cause.closed
        if case .expire = command { cause = .expired }
        if case .restore = command { cause = .restored }
        for id in ended {
            if isAlive(id) { try checkEnd(ofLease: id, cause, by: command) }
            ends[id] = entry.index
        }
        for name in SimulatedClient.names {
            try remove(from: name, .out(cause)) { ended.contains($0.key.owner) }
        }
    }

    // MARK: Changes

    /// Takes participants out of a latch. `standing` is what their clients must be told.
    mutating func remove(
        from name: PrimitiveName, _ standing: Place.Standing, isByOperator: Bool = false,
        where isGone: (Participant) -> Bool
    ) throws(Violation) {
        let before = queue(of: name)
        let gone = before.participants.filter(isGone)
        guard !gone.isEmpty else { return }
        if isByOperator, gone[0] == before.participants[0], case .out(let cause?) = standing {
            noteLoss(of: before, cause)
        }
        for participant in gone {
            stays[participant.key]?.end = standing
            limited.remove(participant.key)
        }
        try change(name, isByOperator: isByOperator) { $0.removeAll(where: isGone) }
    }

    /// Changes a queue. A new first participant gets the number of this entry as its token.
    mutating func change(
        _ name: PrimitiveName, isByOperator: Bool = false, _ body: (inout [Participant]) -> Void
    ) throws(Violation) {
        var queue = queue(of: name)
        let (former, token) = (queue.participants.first, queue.token)
        body(&queue.participants)
        let holder = queue.participants.first
        let isGrant = holder?.key != former?.key || holder?.name != former?.name
        if isGrant { queue.token = entry.number }
        queues[name, default: []].append((entry.index, queue))
        guard isGrant else { return }
        if let holder, holder.key.isOfLease {
            stays[holder.key]?.waitsUntil = nil
            marks.append(former == nil ? .acquiredAtOnce : .acquiredAfterWait)
            if former?.key.isOfLease == false { marks.append(.passedFromSessionToLease) }
        }
        guard let former, former.key.isOfLease else { return }
        if holder?.key.isOfLease == false { marks.append(.passedFromLeaseToSession) }
        try beliefs.noteEnd(of: former.key, token: token, at: entry.now, isByOperator: isByOperator)
    }
}
