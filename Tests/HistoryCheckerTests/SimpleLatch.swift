import HistoryChecker

/// One latch, step by step, without deductions. The brute force checker and the generator use it.
/// It shares no code with the checker's own model, so that it can judge that model.
struct SimpleLatch {
    var members: [(name: String, session: UInt64)] = []
    var term: UInt64 = 0
    /// The token of the newest grant, in the numbers that the owner of this value uses.
    var token: UInt64 = 0
    /// Whether the newest grant still needs a token from the owner of this value.
    var isTokenDue = false
    var value = ""
    var ended: Set<UInt64> = []
    var opened: Set<UInt64> = []
    /// The highest request id applied in each session.
    var applied: [UInt64: UInt64] = [:]

    /// Returns whether a command is the next of its session. False if a later one was applied
    /// already.
    mutating func admit(_ session: UInt64?, request: UInt64) -> Bool {
        guard let session, request > 0 else { return true }
        guard applied[session] ?? 0 < request else { return false }
        applied[session] = request
        return true
    }

    /// Performs a command. Returns the possible reasons if it had no effect.
    ///
    /// - Parameter namesake: Which of the waiters with its name gets a hand-over.
    mutating func perform(_ call: Call, namesake: Int = 0) -> [Denial] {
        switch call {
        case .join(_, let session, _, let name):
            guard position(name, session) == nil else { return [] }
            members.append((name, session))
            if members.count == 1 { grant() }
        case .leave(_, let session, _, let name):
            if let position = position(name, session) { remove(position) }
        case .handOver(_, let session, _, let token, let name):
            let waiting = waiters(named: name).dropFirst(namesake).first
            let denials = guarded(session, token) + (waiting == nil ? [.noSuchParticipant] : [])
            guard denials.isEmpty, let waiting else { return denials }
            let next = members.remove(at: waiting)
            let holder = members.removeFirst()
            members = [next] + members + [holder]
            grant()
        case .publish(_, let session, _, let token, let value):
            let denials = guarded(session, token)
            if denials.isEmpty { self.value = value }
            return denials
        case .evict(_, let name, let session, let token):
            let place = position(name, session)
            let denials =
                (token.map { guarded(nil, $0) } ?? []) + (place == nil ? [.noSuchParticipant] : [])
            guard denials.isEmpty, let place else { return denials }
            remove(place)
        case .openSession, .keepAlive, .closeSession, .deleteLatch, .read, .frame, .grantLease,
            .renewLease, .revokeLease, .acquire, .release, .handOverUnderLease, .publishUnderLease,
            .keyed, .drain, .pause, .resume:
            break
        }
        return []
    }

    func waiters(named name: String) -> [Int] {
        members.indices.dropFirst().filter { members[$0].name == name }
    }

    mutating func delete() {
        members = []
        term = 0
        value = ""
        ended.formUnion(opened)
    }

    mutating func end(_ sessions: Set<UInt64>) {
        let holder = members.first?.session
        ended.formUnion(sessions)
        members.removeAll { sessions.contains($0.session) }
        if let holder, sessions.contains(holder) { grant() }
    }

    private func guarded(_ session: UInt64?, _ token: UInt64) -> [Denial] {
        guard let holder = members.first, holder.session == session ?? holder.session,
            token == self.token
        else { return [.tokenMoved] }
        return []
    }

    private func position(_ name: String, _ session: UInt64?) -> Int? {
        members.firstIndex { $0.name == name && $0.session == session ?? $0.session }
    }

    private mutating func remove(_ position: Int) {
        members.remove(at: position)
        if position == 0 { grant() }
    }

    private mutating func grant() {
        value = ""
        guard !members.isEmpty else { return }
        term += 1
        isTokenDue = true
    }
}
