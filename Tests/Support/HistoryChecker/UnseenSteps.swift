/// The step-by-step search for the unseen events before an answer. In each step a session ends or a
/// command of unknown outcome takes effect. The answered command comes last.
///
/// The search is breadth first, so that it finds the shortest explanation first. An entry that ends
/// several sessions needs no step of its own: it is the same as if the waiting ones ended first.
struct UnseenSteps {
    private let model: LatchModel
    private let reply: Reply
    private let observer: LatchModel.Observer
    private let place: LatchModel.Place
    private let partition: Partition
    private var found = FreestStates()
    private var triesLeft: Int
    /// The possible commands that remove a participant, including the answered one.
    private let takers: [Move]
    private let canReorder: Bool
    /// How often each participant is in the answer.
    private let wanted: [Int: Int]
    /// How often each participant was in the latch before.
    private var present: [Int: Int] = [:]

    init(
        from model: LatchModel, to reply: Reply, _ observer: LatchModel.Observer,
        _ place: LatchModel.Place
    ) {
        self.model = model
        self.reply = reply
        self.observer = observer
        self.place = place
        partition = place.partition
        triesLeft = max(place.mostTries, 1)
        for member in model.members { present[member.participant, default: 0] += 1 }
        let moves =
            Set(place.unseen(in: model).map { place.partition.unknowns[$0].move })
            .union(observer.move.map { [$0] } ?? [])
        takers = moves.filter { Self.takes($0) }
        canReorder = moves.contains { Self.reorders($0) }
        guard case .view(let view) = reply else {
            wanted = [:]
            return
        }
        wanted = Dictionary(view.participants.map { ($0, 1) }, uniquingKeysWith: +)
    }

    /// Returns all states that are possible after the answer, and the tries that are left.
    mutating func run() -> (states: [LatchModel], triesLeft: Int) {
        var open = [model]
        var seen = FreestStates()
        seen.insert(model)
        var next = 0
        while next < open.count {
            triesLeft -= 1
            guard triesLeft > 0 else { break }
            let state = open[next]
            next += 1
            // A denial that rules out a token may be wrong about it: the holder may have gone.
            if let after = finish(state), after.deniedTokens.count <= state.deniedTokens.count,
                isEnough(state)
            {
                continue
            }
            for state in successors(of: state) where !isHopeless(state) {
                if seen.insert(state) { open.append(state) }
            }
        }
        return (found.all, triesLeft)
    }

    /// Places the answer here. Returns a state after it; nil if it does not fit.
    private mutating func finish(_ state: LatchModel) -> LatchModel? {
        guard state.members.allSatisfy({ !state.ended.contains($0.session) }) else { return nil }
        switch reply {
        case .done, .view: return state.states(after: observer.move).compactMap { accept($0) }.last
        case .denied, .busy, .standing: return accept(state)
        }
    }

    /// The same for a state in which a successful command has had its effect.
    private mutating func accept(_ state: LatchModel) -> LatchModel? {
        var next = state
        switch (reply, observer.move) {
        case (.denied(let denial), let move?):
            guard next.denies(move, denial) else { return nil }
        case (.done, .some):
            break
        case (.view(let view), _):
            guard next.takeView(view) else { return nil }
        case (.busy(let holder), let move?):
            guard let session = move.session, next.isHeld(by: holder) else { return nil }
            next.ended.insert(session)
        case (.standing(let standing, let session), _):
            guard next.take(standing, of: session) else { return nil }
        case (.denied, nil), (.done, nil), (.busy, nil):
            return nil
        }
        next.forgetLateCommands(of: partition)
        found.insert(next)
        return next
    }

    /// Returns whether the search can stop after this fit. Other unseen events can happen later as
    /// well, unless the answered command excludes them or their session has ended.
    private func isEnough(_ state: LatchModel) -> Bool {
        if case .view = reply { return false }
        if case .done = reply, passesOn(state) { return false }
        return !place.unseen(in: state).contains { position in
            let unknown = partition.unknowns[position]
            guard let session = unknown.move.session else { return false }
            // A leave fits without its participant, but it undoes only a join that came before it.
            if let member = unknown.move.joining, observer.move == .leave(member) { return true }
            return state.ended.contains(session)
                || session == observer.session && unknown.requestID > 0
                    && unknown.requestID < observer.requestID
        }
    }

    /// Returns whether the command may pass the latch on. The number of grants, and the next
    /// holder, then depend on who left before. A hand-over puts the holder at the end, behind those
    /// who joined before. And an operator's command of unknown outcome that names the present token
    /// can only have come before it. A join is behind all who reached the end of the queue before,
    /// and it brings back a participant that was removed before.
    private func passesOn(_ state: LatchModel) -> Bool {
        switch observer.move {
        case .leave, .evict: state.members.count > 1
        case .handOver(let session, _, _):
            session == nil || state.members.contains { canTimeOut($0.session) }
                || place.unseen(in: state).contains {
                    let move = partition.unknowns[$0].move
                    return move.session == nil || move.joining != nil
                }
        case .join(let member):
            place.unseen(in: state).contains {
                let move = partition.unknowns[$0].move
                if case .evict(member.participant, _, _) = move { return true }
                return move.joining != nil || Self.reorders(move) || move == .leave(member)
            }
        case .publish, nil: false
        }
    }

    // MARK: Steps

    private func successors(of state: LatchModel) -> [LatchModel] {
        var states: [LatchModel] = []
        for session in Set(state.members.map(\.session)).sorted() where canEnd(session, in: state) {
            var next = state
            next.end(session)
            next.forgetLateCommands(of: partition) { $0 == session }
            states.append(next)
        }
        // Of several equal commands, try only the first: it excludes the fewest others.
        var tried = Bits()
        for position in place.unseen(in: state) {
            let unknown = partition.unknowns[position]
            guard !tried.contains(unknown.sameAs), isWorthwhile(unknown.move) else { continue }
            tried.insert(unknown.sameAs)
            for var next in state.states(after: unknown.move) where next != state {
                next.noteEffect(of: position, in: partition)
                states.append(next)
            }
        }
        return states
    }

    private func canEnd(_ session: Int, in state: LatchModel) -> Bool {
        session != observer.session
            && (state.ended.contains(session)
                || partition.sessions[session].endFrom <= place.bound
                || canTimeOut(session) && state.members.first?.session != session)
    }

    /// Returns whether the wait of an acquisition can be over. That ends it only while it waits.
    private func canTimeOut(_ session: Int) -> Bool {
        partition.sessions[session].timeoutFrom.map { $0 <= place.bound } ?? false
    }

    /// Returns whether the command is worth a try. A published value that the answer does not show
    /// makes no difference.
    private func isWorthwhile(_ move: Move) -> Bool {
        guard case .publish(_, _, let value) = move, case .view(let view) = reply,
            let shown = view.value
        else { return true }
        return shown == value
    }

    // MARK: Dead ends

    /// Returns whether no further steps can lead to the answer.
    private func isHopeless(_ state: LatchModel) -> Bool {
        if case .standing(.holding(let term, _), _) = reply { return state.term > term }
        guard case .view(let view) = reply else { return false }
        if state.term > view.term { return true }
        var known: [Int: Int] = [:]
        var staying: [Int: Int] = [:]
        var stays: [Int] = []
        for member in state.members {
            known[member.participant, default: 0] += 1
            if canGo(member, in: state) { continue }
            staying[member.participant, default: 0] += 1
            stays.append(member.participant)
        }
        if staying.contains(where: { $1 > wanted[$0] ?? 0 }) { return true }
        if wanted.contains(where: { $1 > (known[$0] ?? 0) + comers($0, in: state) }) { return true }
        // A new participant that the answer does not show has an effect only if it gets the latch.
        let guests = known.reduce(0) {
            $0 + max($1.value - max(wanted[$1.key] ?? 0, present[$1.key] ?? 0), 0)
        }
        if guests > 0, UInt64(guests - 1) > view.term - state.term { return true }
        return !canReorder && !isPart(stays, of: view.participants)
    }

    private func canGo(_ member: LatchModel.Member, in state: LatchModel) -> Bool {
        canEnd(member.session, in: state) || canTimeOut(member.session)
            || takers.contains {
                switch $0 {
                case .leave(member): true
                case .evict(member.participant, let session, _):
                    session == nil || session == member.session
                case .join, .leave, .handOver, .publish, .evict: false
                }
            }
    }

    /// Returns how many participants of this name can still join.
    private func comers(_ participant: Int, in state: LatchModel) -> Int {
        let own = observer.move?.joining?.participant == participant ? 1 : 0
        return own
            + place.unseen(in: state).count {
                partition.unknowns[$0].move.joining?.participant == participant
            }
    }

    private static func takes(_ move: Move) -> Bool {
        switch move {
        case .leave, .evict: true
        case .join, .handOver, .publish: false
        }
    }

    private static func reorders(_ move: Move) -> Bool {
        switch move {
        case .handOver: true
        case .join, .leave, .publish, .evict: false
        }
    }

    private func isPart(_ names: [Int], of shown: [Int]) -> Bool {
        var next = names[...]
        for name in shown where name == next.first { next.removeFirst() }
        return next.isEmpty
    }
}
