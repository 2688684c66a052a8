import HashTreeCollections

/// The effects of commands on a latch, from sessions and from operators.
extension LatchMachine {
    /// Applies the command of a session or lease to its latch, and informs the latch's streams.
    ///
    /// - Parameter isBrief: Whether the result leaves out the state of the latch.
    mutating func change(
        _ name: PrimitiveName, _ command: SessionCommand, of session: SessionID, isBrief: Bool,
        _ step: inout Step
    ) -> CommandResult {
        let (key, slot) = (ParticipantKey(session: session), step.slot)
        let effect: Primitive.Effect
        switch command {
        case .join(let participant) where participant.text.isEmpty:
            effect = .refused(.invalid)
        case .join(let participant):
            let joining = Participant(key: key, session: session, name: participant.text)
            // Each full answer keeps the whole queue, so it must stay short.
            let limit = isBrief ? limits.contendersPerLatch : limits.participantsPerLatch
            // A join that has waited for its turn needs a final answer.
            if isClosed(name) { return .refused(.limit("deletion: the latch is being deleted")) }
            effect = changeLatch(name, &step) { $0.join(joining, limit: limit, &$1) }
        case .leave(let participant):
            let end = TermEnd(cause: .resigned, idleSinceMilliseconds: state.time.nowMilliseconds)
            let ticket = state.primitives[name]?.value.queue.ticket(
                of: key, named: participant.text)
            effect = ticket.map { displace($0, in: name, end, &step) } ?? .unchanged
        case .handOver(let token, let to):
            let end = TermEnd(cause: .handedOver, idleSinceMilliseconds: state.time.nowMilliseconds)
            effect =
                holds(name, session, token, slot)
                ? handOver(name, to: to.text, end, &step) : .refused(.tokenMoved)
        case .publish(let token, let value):
            effect =
                holds(name, session, token, slot)
                ? changeLatch(name, &step) { latch, _ in latch.publish(value.text, in: slot) }
                : .refused(.tokenMoved)
        // The request id is the stream's name, and this command has none.
        case .openStream:
            effect = .refused(.limit("request id: a stream needs one, counted from 1"))
        }
        return result(of: effect, name, isBrief: isBrief, step)
    }

    /// Takes a participant out for an operator.
    mutating func evict(
        _ participant: String, of session: SessionID, from name: PrimitiveName, token: UInt64,
        _ step: inout Step
    ) -> CommandResult {
        guard let primitive = state.primitives[name]?.value else {
            return .refused(.noSuchPrimitive)
        }
        let holders = primitive.queue.holders.filter {
            token == 0 || primitive.isCurrent(token: token, in: $0.slot)
        }
        // In a pause, the last token stands for a latch that has only waiters.
        let isVacant: Bool =
            primitive.queue.holderCount == 0 && primitive.queue.hasWaiters
            && token == max(1, primitive.firstSlot.fencingToken)
        guard token == 0 || !holders.isEmpty || isVacant else { return .refused(.tokenMoved) }
        func matches(_ other: Participant) -> Bool {
            (session == 0 || session == other.session) && other.name.hasSameBytes(as: participant)
        }
        let held = holders.first { matches($0.participant) }
        if held == nil, primitive.queue.holders.contains(where: { matches($0.participant) }) {
            return .refused(.tokenMoved)
        }
        let ticket =
            held.map { Queue.Ticket($0.slot) } ?? primitive.queue.firstWaiter(where: matches)
        if primitive.showsKeys, let shown = ticket.flatMap({ primitive.queue[$0] }) {
            let rows = state.keySpace.value.rows(in: name).filter { $0.isShown(as: shown) }
            revokeLeases(of: rows, &step)
            return result(of: .unchanged, name, isBrief: false, step)
        }
        let end = throwingOut(held?.participant, .evicted, by: step.caller)
        let lost = held.flatMap { primitive[slot: $0.slot]?.fencingToken }
        let effect = ticket.map { displace($0, in: name, end, losing: lost, &step) }
        return result(of: effect ?? .refused(.noSuchParticipant), name, isBrief: false, step)
    }

    /// Hands the latch over for an operator, without the holder's consent.
    mutating func handOver(
        _ name: PrimitiveName, token: UInt64, to participant: String, _ step: inout Step
    ) -> CommandResult {
        guard let primitive = state.primitives[name]?.value else {
            return .refused(.noSuchPrimitive)
        }
        guard !primitive.showsKeys else { return .refused(.onlyForKeys) }
        guard primitive.isCurrent(token: token, in: step.slot) else { return .refused(.tokenMoved) }
        let end = throwingOut(primitive.queue.holder(of: step.slot), .handedOver, by: step.caller)
        let effect = handOver(name, to: participant, end, losing: token, &step)
        return result(of: effect, name, isBrief: false, step)
    }

    /// The end of a term that the holder learns of only afterwards.
    private func throwingOut(_ holder: Participant?, _ cause: Cause, by author: String) -> TermEnd {
        let session = holder.flatMap { state.sessions[$0.key.owner] }
        return TermEnd(
            cause: cause, idleSinceMilliseconds: state.time.nowMilliseconds,
            believedUntilMilliseconds: session.map { state.time.effectiveDeadline(of: $0) } ?? 0,
            isThrownOut: true, by: author)
    }

    /// Whether the session or lease holds the slot under this token.
    private func holds(_ name: PrimitiveName, _ session: SessionID, _ token: UInt64, _ slot: Int)
        -> Bool
    {
        guard let primitive = state.primitives[name]?.value, !primitive.showsKeys else {
            return false
        }
        return primitive.isCurrent(token: token, in: slot)
            && primitive.queue.holder(of: slot)?.key.owner == session
    }

    /// Hands a slot over or evicts its holder, at the deadline of an operator's drain. Returns
    /// false if the successor is gone, or may not hold.
    mutating func force(
        _ drain: Drain, in slot: Int, of name: PrimitiveName, _ step: inout Step
    ) -> Bool {
        let found = state.primitives[name].map {
            ($0.value.queue.holder(of: slot), $0.value[slot: slot], $0.value.successor(of: drain))
        }
        guard let (holder, grants, successor) = found,
            drain.successor.map({ successor != nil && !state.hasEnded($0.key.owner) }) ?? true
        else { return false }
        let end = throwingOut(holder, successor == nil ? .evicted : .handedOver, by: drain.author)
        let effect = displace(
            Queue.Ticket(slot), in: name, for: successor, end, losing: grants?.fencingToken, &step)
        return if case .changed = effect { true } else { false }
    }

    /// The waiter of this name to which the slot can be handed. A program that has crashed and
    /// restarted waits twice, so the newest sign of life decides. Before level 5 the first wins.
    func heir(named participant: String, in name: PrimitiveName) -> Queue.Ticket? {
        guard let queue = state.primitives[name]?.value.queue, !queue.isShared else { return nil }
        func fits(_ waiter: Participant) -> Bool {
            waiter.name.hasSameBytes(as: participant) && !state.hasEnded(waiter.key.owner)
                && waiter.mayInherit
        }
        guard state.level >= 5 else { return queue.firstWaiter(where: fits) }
        return queue.bestWaiter {
            fits($0) ? state.sessions[$0.key.owner]?.lastSignMilliseconds : nil
        }
    }

    /// The reason why a hand-over finds no successor.
    func objection(toHeir participant: String, in name: PrimitiveName) -> Rejection {
        guard let queue = state.primitives[name]?.value.queue else { return .noSuchParticipant }
        if queue.isShared { return .wrongMode("readers hold the latch, and cannot hand it over") }
        let named = queue.firstWaiter {
            !state.hasEnded($0.key.owner) && $0.name.hasSameBytes(as: participant)
        }
        guard let waiter = named.flatMap({ queue[$0] }) else { return .noSuchParticipant }
        let kind = waiter.mode.isShared ? "is a reader" : "waits for several latches"
        return .wrongMode("the successor \(kind), and cannot pass the queue")
    }

    private mutating func handOver(
        _ name: PrimitiveName, to participant: String, _ end: TermEnd, losing token: UInt64? = nil,
        _ step: inout Step
    ) -> Primitive.Effect {
        let consenting =
            token == nil ? state.primitives[name]?.value.queue.holder(of: step.slot) : nil
        guard consenting?.groupSize ?? 0 == 0 else {
            return .refused(.wrongMode("a group cannot hand over one of its latches"))
        }
        guard let successor = heir(named: participant, in: name) else {
            // The clients of sessions know no modes.
            guard consenting?.key.isOfLease != false else { return .refused(.noSuchParticipant) }
            return .refused(objection(toHeir: participant, in: name))
        }
        let ticket = Queue.Ticket(step.slot)
        return displace(ticket, in: name, for: successor, end, losing: token, &step)
    }

    /// Takes a participant out, or hands its slot to `successor`. Its departure comes before the
    /// latch's frames.
    ///
    /// - Parameter token: The grant that it loses without its consent.
    private mutating func displace(
        _ ticket: Queue.Ticket, in name: PrimitiveName, for successor: Queue.Ticket? = nil,
        _ end: TermEnd, losing token: UInt64? = nil, _ step: inout Step
    ) -> Primitive.Effect {
        let moment = moment(of: step)
        // A reference to the latch that outlives this look would make the change copy it.
        let found = state.primitives[name].map {
            (
                $0.value.queue[ticket]?.key,
                $0.value.objection(toRemoving: ticket, for: successor, at: moment)
            )
        }
        guard case (let key?, nil)? = found else { return .refused(found?.1 ?? .noSuchParticipant) }
        // A member at the end of one queue would break the order of groups.
        let staysInLine =
            successor != nil && state.group(of: key) == nil && !isWithdrawnForGood(key)
        let cause = successor == nil || staysInLine ? end.cause : .evicted
        endGroup(of: key, .evicted, &step)
        noteDeparture(of: key, staysInLine ? .handedOver : .out(cause), &step)
        if let token { noteLoss(of: key, token: token, cause, &step) }
        return changeLatch(name, &step) { latch, turnover in
            // The departure may have forgotten its group.
            turnover.moment = moment
            if let successor {
                latch.handOver(Int(ticket), to: successor, staysInLine: staysInLine, end, &turnover)
            } else {
                latch.remove(ticket, end, &turnover)
            }
            return .changed
        }
    }

    private func result(
        of effect: Primitive.Effect, _ name: PrimitiveName, isBrief: Bool, _ step: Step
    ) -> CommandResult {
        if case .refused(let rejection) = effect { return .refused(rejection) }
        guard !isBrief else { return .applied(index: step.index) }
        return .latched(latchState(name) ?? LatchState(), index: step.index)
    }
}
