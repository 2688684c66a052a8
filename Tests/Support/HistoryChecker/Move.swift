/// A command to one latch. Participants, sessions and values are numbers of the partition.
enum Move: Hashable, Sendable {
    case join(LatchModel.Member)
    case leave(LatchModel.Member)
    /// A nil session means an operator. Here and in `publish`, the session may be a lease.
    case handOver(session: Int?, token: UInt64, to: Int)
    case publish(session: Int, token: UInt64, value: Int)
    /// The command has an effect only for this session and this token. Nil allows any.
    case evict(participant: Int, session: Int?, token: UInt64?)

    /// The session that sent the command.
    var session: Int? {
        switch self {
        case .join(let member), .leave(let member): member.session
        case .handOver(let session, _, _): session
        case .publish(let session, _, _): session
        case .evict: nil
        }
    }

    /// The participant that the command adds.
    var joining: LatchModel.Member? {
        if case .join(let member) = self { return member }
        return nil
    }
}

/// The answer to a call that shows or changes the latch.
enum Reply: Hashable, Sendable {
    case view(PartitionView)
    case done
    case denied(Denial)
    /// A try found the latch held. Nil: the answer does not name the holder.
    case busy(holder: Int?)
    case standing(Standing, session: Int)
}

/// The place of one acquisition, without the rest of the latch.
enum Standing: Hashable, Sendable {
    case holding(term: UInt64, token: UInt64)
    case queued(position: UInt64?, holder: Int?)
    case gone
}

/// The effects of commands on the latch, step by step.
extension LatchModel {
    /// Returns the possible states after a command; none if the latch denies it. A hand-over may go
    /// to any waiter of its name, because clients do not see whose sign of life is the newest.
    func states(after move: Move?) -> [LatchModel] {
        guard let move else { return [self] }
        var heirs: [Int] = [0]
        if case .handOver(_, _, let target) = move { heirs = waiting(target) }
        return heirs.compactMap { heir in
            var next = self
            return next.perform(move, heir: heir) ? next : nil
        }
    }

    /// Performs a command. Returns false if the latch denies it. If no answer has shown the current
    /// token yet, a successful command reveals it.
    private mutating func perform(_ move: Move, heir: Int) -> Bool {
        switch move {
        case .join(let member):
            guard !members.contains(member) else { return true }
            guard !member.isTry || members.isEmpty else { return false }
            members.append(member)
            if members.count == 1 { grant() }
        case .leave(let member):
            if let position = members.firstIndex(of: member) { remove(at: position) }
        case .handOver(let session, let token, _):
            guard !isElsewhere(session), hasToken(token) else { return false }
            members[0].value = 0
            members.insert(members.remove(at: heir), at: 0)
            members.append(members.remove(at: 1))
            grant()
        case .publish(let session, let token, let value):
            guard !isElsewhere(session), hasToken(token) else { return false }
            self.value = value
        case .evict(let participant, let session, let token):
            guard let position = position(of: participant, session),
                token.map({ hasToken($0) }) ?? true
            else { return false }
            remove(at: position)
        }
        return true
    }

    /// Returns whether the latch can deny the command for this reason. If several reasons apply, it
    /// may give any of them.
    mutating func denies(_ move: Move, _ denial: Denial) -> Bool {
        switch (move, denial) {
        case (.join, _), (.leave, _), (.publish, .noSuchParticipant): return false
        case (.handOver(let session, let token, _), .tokenMoved):
            return isElsewhere(session) || lacksToken(token)
        case (.publish(let session, let token, _), .tokenMoved):
            return isElsewhere(session) || lacksToken(token)
        case (.evict(_, _, let token), .tokenMoved):
            guard let token else { return false }
            return members.isEmpty || lacksToken(token)
        case (.handOver(_, _, let target), .noSuchParticipant): return waiting(target).isEmpty
        case (.evict(let participant, let session, _), .noSuchParticipant):
            return position(of: participant, session) == nil
        }
    }

    /// Ends a session. All its participants leave at once.
    mutating func end(_ session: Int) {
        let isHolder = members.first?.session == session
        members.removeAll { $0.session == session }
        ended.insert(session)
        if isHolder { grant() }
    }

    /// Removes a member. A session stays open without it, but an acquisition is over.
    private mutating func remove(at position: Int) {
        let member = members.remove(at: position)
        if member.lease != nil { ended.insert(member.session) }
        if position == 0 { grant() }
    }

    /// Makes the first member the holder, if there is one. Its token is not known yet.
    private mutating func grant() {
        value = members.first?.value ?? 0
        guard !members.isEmpty else { return }
        term &+= 1
        isTokenCurrent = false
        deniedTokens = []
    }

    private func waiting(_ participant: Int) -> [Int] {
        members.indices.dropFirst().filter { members[$0].participant == participant }
    }

    private func position(of participant: Int, _ session: Int?) -> Int? {
        members.firstIndex {
            $0.participant == participant && (session == nil || session == $0.session)
        }
    }

    /// Returns whether the holder belongs to another session. Without a session, returns whether
    /// there is no holder.
    private func isElsewhere(_ session: Int?) -> Bool {
        guard let holder = members.first else { return true }
        return session.map { !holder.belongs(to: $0) } ?? false
    }

    private mutating func hasToken(_ guarded: UInt64) -> Bool {
        if isTokenCurrent { return guarded == token }
        guard guarded > token, !deniedTokens.contains(guarded) else { return false }
        token = guarded
        isTokenCurrent = true
        deniedTokens = []
        return true
    }

    private mutating func lacksToken(_ guarded: UInt64) -> Bool {
        if isTokenCurrent { return guarded != token }
        if guarded > token, !deniedTokens.contains(guarded) {
            deniedTokens.append(guarded)
            deniedTokens.sort()
        }
        return true
    }
}
