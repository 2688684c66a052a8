/// The reference model of one latch, as the contract describes it to clients.
///
/// Some events get no answer: sessions that expire, and calls of unknown outcome. The model has no
/// steps for them. ``observe(_:by:at:)`` deduces them from the answers that show their effect.
struct LatchModel: Hashable, Sendable {
    /// One participant in the latch. Participant and session are numbers of the partition.
    struct Member: Hashable, Sendable {
        let participant: Int
        let session: Int
        /// The lease of a participant that came by Acquire. Its session is the acquisition.
        var lease: Int?
        /// The number of the value that its first grant publishes.
        var value = 0
        /// Whether it enters only a free latch.
        var isTry = false

        /// Returns whether this session or lease may act for the member.
        func belongs(to owner: Int) -> Bool { owner == session || owner == lease }
    }

    /// The members, the oldest first. The first one holds the latch. Members whose session is in
    /// `ended` have left, but no answer has shown yet who got the latch next.
    var members: [Member] = []
    var term: UInt64 = 0
    /// The highest known token: the current holder's if `isTokenCurrent`, else an earlier one's.
    var token: UInt64 = 0
    var isTokenCurrent = true
    /// Tokens that the current grant does not have, according to denials, in ascending order. They
    /// are kept until an answer shows the current token.
    var deniedTokens: [UInt64] = []
    /// The number of the published value. 0 means none.
    var value = 0
    /// The sessions opened since the last delete. They are kept only if the history has deletes.
    var opened = Bits()
    /// The sessions that have ended.
    var ended = Bits()
    /// The commands of unknown outcome that have taken effect, or can no longer do so.
    var tookEffect = Bits()
    /// The answered deletes that have taken effect. Kept only if no step places them.
    var placedDeletes = Bits()
    /// The number of deletes of unknown outcome that have taken effect. All of them have the same
    /// effect, so only the number matters. A smaller number leaves more for later.
    var lateDeletes = 0

    /// Leaves out values that seldom differ between two states.
    func hash(into hasher: inout Hasher) {
        hasher.combine(members)
        hasher.combine(term)
        hasher.combine(ended)
        hasher.combine(tookEffect)
        hasher.combine(placedDeletes)
    }

    /// Removes the latch and its sessions (AS10). Terms start again, tokens do not. Earlier
    /// commands of these sessions can no longer take effect.
    mutating func delete(in partition: Partition) {
        var gone = opened
        for member in members where member.lease != nil { gone.insert(member.session) }
        members = []
        term = 0
        isTokenCurrent = false
        deniedTokens = []
        value = 0
        ended.formUnion(gone)
        opened = Bits()
        forgetLateCommands(of: partition, where: gone.contains)
    }

    /// Whether a delete would change anything.
    var isWorthDeleting: Bool {
        var all = ended
        all.formUnion(opened)
        return !members.isEmpty || term > 0 || all != ended
    }

    /// Handles the frequent case in place: the answer shows the model's state after the answered
    /// command. Returns false and changes nothing if the answer needs more explanation.
    mutating func takeExpected(_ view: PartitionView, by move: Move?) -> Bool {
        guard move == nil || move?.joining != nil else { return takeMoved(view, by: move) }
        let known = members.count
        guard view.participants.count >= known, view.participants.count <= known + 1 else {
            return false
        }
        for position in 0..<known {
            guard members[position].participant == view.participants[position],
                !ended.contains(members[position].session)
            else { return false }
        }
        let join = move?.joining
        if view.participants.count == known {
            if let join, !members.contains(join) { return false }
            return takeTerm(view, steps: 0)
        }
        guard let join, view.participants[known] == join.participant, !members.contains(join),
            takeTerm(view, steps: known == 0 ? 1 : 0)
        else { return false }
        members.append(join)
        return true
    }

    private mutating func takeMoved(_ view: PartitionView, by move: Move?) -> Bool {
        guard members.allSatisfy({ !ended.contains($0.session) }) else { return false }
        var next = states(after: move)
        guard next.count == 1, next[0].takeView(view) else { return false }
        self = next[0]
        return true
    }

    /// Accepts an answer that shows exactly these members, or returns false without a change.
    mutating func takeView(_ view: PartitionView) -> Bool {
        members.count == view.participants.count
            && zip(members, view.participants).allSatisfy { $0.participant == $1 }
            && takeTerm(view, steps: 0)
    }

    /// Accepts a response of an Acquire, or returns false without a change.
    mutating func take(_ standing: Standing, of session: Int) -> Bool {
        switch standing {
        case .holding(let term, let token):
            guard let holder = members.first, holder.session == session else { return false }
            let view = PartitionView(term: term, token: token, participants: [holder.participant])
            return takeTerm(view, steps: 0)
        case .queued(let position, let holder):
            guard let found = members.firstIndex(where: { $0.session == session }), found > 0
            else { return false }
            return position ?? UInt64(found) == UInt64(found) && isHeld(by: holder)
        case .gone:
            return ended.contains(session)
        }
    }

    /// Returns whether this participant holds the latch. Nil allows any participant.
    func isHeld(by participant: Int?) -> Bool {
        members.first.map { participant ?? $0.participant == $0.participant } ?? false
    }

    /// Excludes the earlier commands of sessions that have ended. They can no longer take effect.
    mutating func forgetLateCommands(of partition: Partition) {
        forgetLateCommands(of: partition, where: ended.contains)
    }

    /// Excludes the commands of the sessions that end at this step. Other sessions in `ended` are
    /// over at the next answer, so their commands can still come before it.
    mutating func forgetLateCommands(of partition: Partition, where endsHere: (Int) -> Bool) {
        for (session, commands) in partition.unknownsOfSessions where endsHere(session) {
            tookEffect.formUnion(commands)
        }
    }

    /// Notes that a command of unknown outcome has taken effect. Earlier commands of its session
    /// can no longer do so.
    mutating func noteEffect(of position: Int, in partition: Partition) {
        tookEffect.formUnion(partition.unknowns[position].excluded)
    }

    /// Accepts the term, token and value of an answer after `steps` grants. Returns false and
    /// changes nothing if they do not fit.
    mutating func takeTerm(_ view: PartitionView, steps: UInt64) -> Bool {
        let (expected, overflow) = term.addingReportingOverflow(steps)
        guard !overflow, view.term == expected else { return false }
        let isGranted = steps > 0
        let published = isGranted || view.participants.isEmpty ? 0 : value
        guard view.value == nil || view.value == published else { return false }
        if let seen = view.token {
            if view.term == 0 {
                guard seen == 0 else { return false }
            } else if isGranted || !isTokenCurrent {
                guard seen > token, isGranted || !deniedTokens.contains(seen) else { return false }
                token = seen
                isTokenCurrent = true
                deniedTokens = []
            } else {
                guard seen == token else { return false }
            }
        } else if isGranted {
            isTokenCurrent = false
            deniedTokens = []
        }
        term = expected
        value = published
        return true
    }
}

/// The latch in an answer, with the participants as numbers.
struct PartitionView: Hashable, Sendable {
    let term: UInt64
    let token: UInt64?
    let participants: [Int]
    /// The number of the value. 0 means none is published. Nil if the answer has no value.
    var value: Int?
}
