extension LatchModel {
    /// The client that got the answer. Its session must live, and its command must fit.
    struct Observer: Sendable {
        var session: Int?
        var move: Move?
        /// The request id, 0 if the command is not sequenced.
        var requestID: UInt64 = 0

        /// The observer for a read without a session, or for an event.
        static let nobody = Observer()
    }

    /// The position of an answer in the order. It limits the unseen events before the answer.
    struct Place {
        let partition: Partition
        /// The time in nanoseconds before which the answer's entry was applied.
        let bound: UInt64
        /// The number of tries to explain one answer.
        var mostTries: Int
        /// The commands of unknown outcome that may take effect here, in ascending order.
        private let unseen: [Int]

        /// Creates a place. The order in their sessions excludes the commands in `barred`.
        init(_ partition: Partition, bound: UInt64, barred: Bits, mostTries: Int) {
            self.partition = partition
            self.bound = bound
            self.mostTries = mostTries
            unseen = partition.unknowns.indices.filter {
                partition.unknowns[$0].invoked <= bound && !barred.contains($0)
            }
        }

        /// Returns the positions of the commands of unknown outcome that may take effect now.
        func unseen(in model: LatchModel) -> some Sequence<Int> {
            unseen.lazy.filter { !model.tookEffect.contains($0) }
        }
    }

    /// Returns all states of the latch that are possible after an answer.
    ///
    /// Since the last answer, sessions may have ended and commands of unknown outcome may have
    /// taken effect. The answer shows only the result: missing members, new members, and additional
    /// terms. If only joins of sessions are possible, the answer is compared as a whole.
    /// Otherwise ``UnseenSteps`` tries the commands step by step.
    ///
    /// - Returns: The possible states, and the tries that are left. At 0 there may be more states.
    func observe(
        _ reply: Reply, by observer: Observer, at place: Place
    ) -> (states: [LatchModel], triesLeft: Int) {
        let all: Int = max(place.mostTries, 1)
        if let session = observer.session, ended.contains(session) { return ([], all) }
        if case .standing(.gone, let session) = reply,
            ended.contains(session) || place.partition.sessions[session].endFrom <= place.bound
        {
            // The next answer shows when the participant left, as after a close.
            var next = self
            next.ended.insert(session)
            return ([next], all)
        }
        guard case .view(let view) = reply, observer.move.map({ $0.joining != nil }) ?? true,
            members.allSatisfy({ $0.lease == nil }),
            place.unseen(in: self).allSatisfy({
                place.partition.unknowns[$0].move.joining.map { $0.lease == nil } ?? false
            })
        else {
            var steps = UnseenSteps(from: self, to: reply, observer, place)
            return steps.run()
        }
        var explanation = Explanation(model: self, view: view, observer: observer, at: place)
        explanation.matchMembers(0, 0)
        return (explanation.found, explanation.triesLeft)
    }
}

/// The search for the unseen events between two answers.
private struct Explanation {
    let model: LatchModel
    let view: PartitionView
    let observer: LatchModel.Observer
    /// The participant that the answered command adds.
    let join: LatchModel.Member?
    let partition: Partition
    let place: LatchModel.Place
    private(set) var found: [LatchModel] = []
    /// The tries that are left. At 0 the search is incomplete.
    private(set) var triesLeft: Int

    private var seen: Set<LatchModel> = []

    private var removed: Set<Int> = []
    private var kept: [LatchModel.Member] = []
    private var added: [LatchModel.Member] = []
    /// The positions of the joins of unknown outcome that added the members in `added`.
    private var addedBy: [Int] = []

    init(
        model: LatchModel, view: PartitionView, observer: LatchModel.Observer,
        at place: LatchModel.Place
    ) {
        self.model = model
        self.view = view
        self.observer = observer
        join = observer.move?.joining
        self.place = place
        partition = place.partition
        triesLeft = max(place.mostTries, 1)
    }

    private mutating func mayTry() -> Bool {
        if triesLeft > 0 { triesLeft -= 1 }
        return triesLeft > 0
    }

    private func canHaveEnded(_ session: Int) -> Bool {
        if session == observer.session { return false }
        return model.ended.contains(session) || partition.sessions[session].endFrom <= place.bound
    }

    /// Decides for each member from `position` on whether it is the participant at `place` in the
    /// answer, or has left. A session leaves with all its participants.
    mutating func matchMembers(_ position: Int, _ place: Int) {
        guard mayTry() else { return }
        guard position < model.members.count else { return matchAdditions(place) }
        let member = model.members[position]
        if removed.contains(member.session) { return matchMembers(position + 1, place) }

        let isThere =
            place < view.participants.count && view.participants[place] == member.participant
        if isThere, !model.ended.contains(member.session) {
            kept.append(member)
            matchMembers(position + 1, place + 1)
            kept.removeLast()
        }
        guard canHaveEnded(member.session),
            !kept.contains(where: { $0.session == member.session }),
            !isThere || hasSecondSource(of: member.participant, after: position)
        else { return }
        removed.insert(member.session)
        matchMembers(position + 1, place)
        removed.remove(member.session)
    }

    /// Returns whether a participant in the answer may be a different one with the same name.
    private func hasSecondSource(of participant: Int, after position: Int) -> Bool {
        join?.participant == participant
            || model.members[(position + 1)...].contains { $0.participant == participant }
            || partition.unknowns.contains { $0.move.joining?.participant == participant }
    }

    /// Explains the new participants from `place` on.
    private mutating func matchAdditions(_ place: Int) {
        guard mayTry() else { return }
        guard place < view.participants.count else {
            let isJoined = join.map { kept.contains($0) || added.contains($0) } ?? true
            if isJoined { settle() }
            return
        }
        let participant = view.participants[place]
        // The observer's own command comes last, unless its participant is already in the latch.
        if let join, join.participant == participant,
            place == view.participants.count - 1, !kept.contains(join), !added.contains(join)
        {
            added.append(join)
            settle()
            added.removeLast()
        }
        // Of several joins of one member, try only the first: it excludes the fewest commands.
        var tried: [LatchModel.Member] = []
        for position in self.place.unseen(in: model) {
            guard let member = partition.unknowns[position].move.joining,
                member.participant == participant, isOpen(member, position),
                !tried.contains(member)
            else { continue }
            tried.append(member)
            added.append(member)
            addedBy.append(position)
            matchAdditions(place + 1)
            added.removeLast()
            addedBy.removeLast()
        }
    }

    /// Returns whether a join of unknown outcome may take effect now, in a live session.
    private func isOpen(_ member: LatchModel.Member, _ position: Int) -> Bool {
        !kept.contains(member) && !added.contains(member)
            && !removed.contains(member.session) && !model.ended.contains(member.session)
            && !addedBy.contains { partition.unknowns[$0].excluded.contains(position) }
    }

    /// Compares the number of grants after all members are explained.
    private mutating func settle() {
        let (least, most) = grants
        guard view.term >= model.term else { return }
        let steps = view.term - model.term
        guard steps >= least else { return }
        if steps <= most { return take(steps, ghosts: []) }
        // A holder that no answer shows is possible only if all earlier members have left.
        guard removedEverybody else { return }
        let ghosts = possibleGhosts
        guard steps - most <= UInt64(ghosts.count) else { return }
        choose(Int(steps - most), of: ghosts[...], [], steps)
    }

    private var removedEverybody: Bool { kept.isEmpty }

    /// The least and the largest possible number of grants, if only these members took part.
    ///
    /// If the sessions at the head ended one after the other, each one passed the latch on. If one
    /// entry ended several sessions, or if a session ended before it was at the head, there were
    /// fewer grants.
    private var grants: (least: UInt64, most: UInt64) {
        let isHeld = !view.participants.isEmpty
        guard let first = model.members.first else {
            return isHeld ? (1, 1) : (0, 0)
        }
        guard removed.contains(first.session) else { return (0, 0) }
        var head: Set<Int> = []
        for member in model.members {
            guard removed.contains(member.session) else { break }
            head.insert(member.session)
        }
        let heads = UInt64(head.count)
        return isHeld ? (1, heads) : (0, heads - 1)
    }

    /// The sessions that may have held the latch and left it again after a join of unknown outcome.
    private var possibleGhosts: [Int] {
        var sessions: Set<Int> = []
        for position in place.unseen(in: model) {
            guard let session = partition.unknowns[position].move.joining?.session,
                canHaveEnded(session),
                !added.contains(where: { $0.session == session }),
                !model.members.contains(where: { $0.session == session })
            else { continue }
            sessions.insert(session)
        }
        return sessions.sorted()
    }

    private mutating func choose(
        _ count: Int, of ghosts: ArraySlice<Int>, _ chosen: [Int], _ steps: UInt64
    ) {
        guard mayTry() else { return }
        if count == 0 { return take(steps, ghosts: chosen) }
        guard let first = ghosts.first, ghosts.count >= count else { return }
        choose(count - 1, of: ghosts.dropFirst(), chosen + [first], steps)
        choose(count, of: ghosts.dropFirst(), chosen, steps)
    }

    private mutating func take(_ steps: UInt64, ghosts: [Int]) {
        var next = model
        guard next.takeTerm(view, steps: steps) else { return }
        next.members = kept + added
        for session in removed { next.ended.insert(session) }
        for session in ghosts { next.ended.insert(session) }
        for position in addedBy { next.noteEffect(of: position, in: partition) }
        next.forgetLateCommands(of: partition)
        if seen.insert(next).inserted { found.append(next) }
    }
}
