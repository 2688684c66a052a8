/// Layer 1: replays one latch in the order of the log indexes in its answers.
///
/// The replay trusts the indexes. Closes, keep-alives, deletes and expired sessions have none. The
/// replay deduces them from the next answer, within the times at which they were possible. If an
/// answer allows several states, the replay continues with all of them.
struct WitnessReplay {
    enum Result {
        case explained
        case contradiction(claim: String, positions: [Int])
        /// No state is left, but some were dropped before.
        case undecided(String)
    }

    private let partition: Partition
    private let times: TimeBounds
    private let budget: Budget
    private let deadline: ContinuousClock.Instant
    private let steps: [Partition.Step]
    private let order: SessionOrder
    /// The sending times of the deletes of unknown outcome, in ascending order.
    private let lateDeletes: [UInt64]
    /// The answered deletes, in the order of their answers.
    private let answeredDeletes: [Partition.Delete]
    /// The reason why `states` may be incomplete.
    private var doubt: String?
    /// The sessions that have ended according to an answer, with the time of that answer.
    private var over: [(time: UInt64, session: Int)]
    private var states: [LatchModel]
    private var previous: [Int] = []

    init(
        _ partition: Partition, _ times: TimeBounds, _ budget: Budget,
        deadline: ContinuousClock.Instant
    ) {
        let unplaced = partition.unplaced
        self.partition = unplaced
        self.times = times
        self.budget = budget
        self.deadline = deadline
        let ordered = Self.ordered(partition.steps)
        steps = partition.hasMoves ? Self.sortedWithinEntries(ordered, unplaced.unknowns) : ordered
        order = SessionOrder(unplaced.unknowns, steps)
        lateDeletes = partition.lateDeletes
        answeredDeletes = partition.deletes.filter { $0.returned < .max }
            .sorted { $0.returned < $1.returned }
        states = [partition.start]
        over = partition.sessions.enumerated().filter { $1.overBy < .max }
            .map { ($1.overBy, $0) }.sorted { $0.time > $1.time }
    }

    mutating func run() -> Result {
        for (number, step) in steps.enumerated() {
            // One answer may have thousands of explanations, and a history thousands of answers.
            guard ContinuousClock.now < deadline else {
                return .undecided("the replay took more than \(budget.search)")
            }
            let bounds = times.bounds(of: step.index)
            if case .command = step.action {
                // A read with this index may be sent after the command has ended an acquisition.
                endSessions(before: max(times.lastSending(below: step.index), step.invoked))
            } else {
                endSessions(before: bounds.notBefore)
            }
            deleteWhereDue(bounds.notBefore, bounds.notAfter)
            let before = states
            take(step, number, before: bounds.notAfter)
            guard !states.isEmpty else {
                return doubt.map { .undecided($0) } ?? contradiction(at: step, from: before)
            }
            if previous.count == 2 { previous.removeFirst() }
            previous.append(step.position)
        }
        return .explained
    }

    /// Sorts the steps by log index. One entry may release several commands. They follow in the
    /// order of their request ids, each with one more participant (AQ3). Reads and frames come
    /// after commands.
    private static func ordered(_ steps: [Partition.Step]) -> [Partition.Step] {
        func rank(_ step: Partition.Step) -> (Int, Int, UInt64) {
            switch step.action {
            case .command(_, .view(let view)): (view.participants.count, 1, step.requestID)
            case .command: (0, 1, step.requestID)
            case .frame(let view): (view.participants.count, 2, 0)
            case .read(_, let view): (view.participants.count, 3, 0)
            case .standing: (Int.max, 3, 0)
            case .open, .alive, .unknown, .close, .delete: (0, 0, 0)
            }
        }
        return steps.filter { $0.index > 0 }.sorted { left, right in
            if left.index != right.index { return left.index < right.index }
            let (first, second) = (rank(left), rank(right))
            return first == second ? left.invoked < right.invoked : first < second
        }
    }

    /// Sorts the commands that one entry released by their request ids. The number of participants
    /// does not show their order if some commands remove participants.
    ///
    /// A frame comes after the command with the same answer. Other frames are dropped, because it
    /// is unknown which command caused them.
    private static func sortedWithinEntries(
        _ steps: [Partition.Step], _ unknowns: [Partition.UnknownCommand]
    ) -> [Partition.Step] {
        // The frame beside such a command may belong to the unanswered command that released it.
        func followsUnknown(_ step: Partition.Step) -> Bool {
            guard case .command(let move, _) = step.action, step.view == nil, step.requestID > 1
            else { return false }
            return unknowns.contains {
                $0.requestID == step.requestID - 1 && $0.move.session == move.session
            }
        }
        var sorted: [Partition.Step] = []
        var start = 0
        while start < steps.count {
            let end = steps[start...].firstIndex { $0.index != steps[start].index } ?? steps.count
            let entry = steps[start..<end]
            let withValue = entry.allSatisfy { $0.view.map { $0.value != nil } ?? true }
            // Not every command is answered, and not every answer shows the latch.
            let hasSeveralCommands =
                Set(entry.compactMap { shown($0, withValue) }).count > 1
                || entry.count { if case .command = $0.action { true } else { false } } > 1
                || entry.contains(where: followsUnknown)
            sorted += hasSeveralCommands ? released(entry, withValue) : Array(entry)
            start = end
        }
        return sorted
    }

    private static func released(
        _ steps: ArraySlice<Partition.Step>, _ withValue: Bool
    ) -> [Partition.Step] {
        var commands: [Partition.Step] = []
        var frames: [Partition.Step] = []
        var others: [Partition.Step] = []
        for step in steps {
            switch step.action {
            case .command: commands.append(step)
            case .frame: frames.append(step)
            case .read, .open, .alive, .unknown, .close, .delete, .standing: others.append(step)
            }
        }
        commands.sort { $0.requestID < $1.requestID }
        return commands.flatMap { command in
            [command]
                + frames.filter { shown($0, withValue) == shown(command, withValue) }.prefix(1)
        } + others
    }

    /// Returns the latch in an answer without its token, since not all answers have one. The value
    /// is left out too if another answer to the same entry has none.
    private static func shown(_ step: Partition.Step, _ withValue: Bool) -> PartitionView? {
        step.view.map {
            PartitionView(
                term: $0.term, token: nil, participants: $0.participants,
                value: withValue ? $0.value : nil)
        }
    }

    private mutating func endSessions(before time: UInt64) {
        while let first = over.last, first.time < time {
            over.removeLast()
            for position in states.indices { states[position].ended.insert(first.session) }
        }
    }

    /// Applies deletes that may have taken effect since the last answer. Deletes that were answered
    /// before must have taken effect.
    private mutating func deleteWhereDue(_ notBefore: UInt64, _ notAfter: UInt64) {
        guard !partition.deletes.isEmpty else { return }
        let sent = lateDeletes.prefix { $0 <= notAfter }.count
        keep(states.flatMap { afterDeletes($0, notBefore, notAfter, sent) })
    }

    /// Returns the possible states after deletes. Several deletes at once have the effect of one.
    /// Which of them took effect matters only for later, so answered deletes are used first and
    /// those of unknown outcome last.
    private func afterDeletes(
        _ state: LatchModel, _ notBefore: UInt64, _ notAfter: UInt64, _ sent: Int
    ) -> [LatchModel] {
        let open = answeredDeletes.indices.filter {
            answeredDeletes[$0].invoked <= notAfter && !state.placedDeletes.contains($0)
        }
        let due = open.prefix { answeredDeletes[$0].returned < notBefore }.count
        let isAllowed = partition.allowsDelete(of: state, before: notAfter)
        var next = due == 0 ? [state] : []
        var deleted = state
        if state.isWorthDeleting {
            guard isAllowed else { return next }
            deleted.delete(in: partition)
        }
        for (count, number) in open.enumerated() {
            deleted.placedDeletes.insert(number)
            if count + 1 >= due { next.append(deleted) }
        }
        if open.isEmpty, state.isWorthDeleting, state.lateDeletes < sent {
            deleted.lateDeletes += 1
            next.append(deleted)
        }
        return next
    }

    private mutating func take(_ step: Partition.Step, _ number: Int, before bound: UInt64) {
        let place = LatchModel.Place(
            partition, bound: bound, barred: order.barred { $0 < number },
            mostTries: budget.explanationTries)
        switch step.action {
        case .open(let session):
            guard !partition.deletes.isEmpty else { return }
            for position in states.indices { states[position].opened.insert(session) }
        case .command(let move, let reply):
            observe(
                reply, by: .init(session: move.session, move: move, requestID: step.requestID),
                place)
        case .read(let session, let view):
            observe(.view(view), by: .init(session: session), place)
        case .frame(let view):
            observe(.view(view), by: .nobody, place)
        case .standing(let session, let standing):
            observe(.standing(standing, session: session), by: .nobody, place)
        case .close(let session):
            for position in states.indices { states[position].ended.insert(session) }
        case .alive, .unknown, .delete:
            break
        }
    }

    private mutating func observe(
        _ reply: Reply, by observer: LatchModel.Observer, _ place: LatchModel.Place
    ) {
        if states.count == 1, partition.unknowns.isEmpty, case .view(let view) = reply {
            if let session = observer.session, states[0].ended.contains(session) {
                states = []
                return
            }
            if states[0].takeExpected(view, by: observer.move) { return }
        }
        var next: [LatchModel] = []
        // The limit is for the whole answer, for all possible states before it.
        var place = place
        place.mostTries = max(place.mostTries / max(states.count, 1), 1)
        for state in states {
            let seen = state.observe(reply, by: observer, at: place)
            next += seen.states
            if seen.triesLeft <= 0 {
                doubt = "an answer has more than \(budget.explanationTries) explanations to try"
            }
        }
        keep(next)
    }

    /// Keeps the freest of the possible states, and not more than the budget allows.
    private mutating func keep(_ possible: [LatchModel]) {
        guard possible.count > 1 else { return states = possible }
        states = FreestStates(possible).all
        guard states.count > budget.possibleStates else { return }
        doubt = "the replay has more than \(budget.possibleStates) possible states"
        states.removeLast(states.count - max(budget.possibleStates, 1))
    }

    private func contradiction(
        at step: Partition.Step, from states: [LatchModel]
    ) -> Result {
        let known = states.first.map(partition.describe) ?? "nothing"
        return .contradiction(
            claim: "answers in the order of their log indexes follow from one another: before "
                + "index \(step.index) latch \(HistoryText.quote(partition.latch)) had \(known); "
                + "the last operation cannot be told this",
            positions: previous + [step.position])
    }
}

extension Partition.Step {
    /// The latch in the answer, if there is one.
    fileprivate var view: PartitionView? {
        switch action {
        case .command(_, .view(let view)), .read(_, let view), .frame(let view): view
        case .command, .open, .alive, .unknown, .close, .delete, .standing: nil
        }
    }
}
