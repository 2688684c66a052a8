import HashTreeCollections

/// Commands with a request id. Each is applied only once.
extension LatchMachine {
    /// Applies a command, holds it, or repeats its earlier answer. Applies it at once and keeps no
    /// answer if its request id is 0 (AQ4).
    mutating func sequence(
        _ command: SessionCommand, _ requestID: UInt64, of id: SessionID, _ name: PrimitiveName,
        isBrief: Bool, _ step: inout Step
    ) -> Answer {
        // A node that is behind may not know of level 2 yet, and then sends the full form.
        if requestID == 0, command.isOfHolder, state.isLiveLease(id) {
            return change(name, command, of: id, isBrief: true, &step).answer
        }
        guard let session = state.session(id, of: name), !session.isLease else {
            return .refused(.unknownSession)
        }
        if case .join = command, isClosed(name),
            requestID == 0 || requestID - 1 == session.lastRequestID
        {
            return .refused(.beingDeleted)
        }
        if requestID == 0 { return change(name, command, of: id, isBrief: isBrief, &step).answer }
        let numbered = EarlyCommand(requestID: requestID, command: command, isBrief: isBrief)
        switch session.sequence(requestID, command, limits: limits) {
        case .answered(let answer):
            return answer
        case .refuse(let rejection):
            return .refused(rejection)
        case .hold(let isNew):
            if isNew { state.change(session: id) { $0.hold(numbered) } }
            return .early
        case .reopen:
            let stream = StreamKey(session: id, stream: requestID)
            step.outcomes.append(.streamTaken(stream))
            return replay(stream, of: name)
        case .apply:
            // The answer to this command replays the new stream's frames, so none is sent before.
            if case .openStream = command {
                step.unansweredStream = StreamKey(session: id, stream: requestID)
            }
            let answer = perform(numbered, of: id, name, &step)
            applyEarly(of: id, name, &step)
            if case .streamOpened(let stream, _) = answer { return replay(stream, of: name) }
            return answer
        }
    }

    /// Closes a gap in the request ids. All missing and all waiting ids become void, and the
    /// session continues after them (AQ8).
    mutating func closeGap(
        _ id: SessionID, upTo requestID: UInt64, _ step: inout Step
    ) {
        guard state.sessions[id] != nil else { return }
        for voided in state.change(session: id, { $0.closeGap(upTo: requestID) }) {
            step.outcomes.append(.earlyAnswer(id, requestID: voided, .refused(.gap)))
        }
    }

    /// Applies the early commands that are next now, in order, at this entry's index (AQ1, AQ3).
    private mutating func applyEarly(
        of id: SessionID, _ name: PrimitiveName, _ step: inout Step
    ) {
        while let early = state.change(session: id, { $0.takeNextEarly() }) {
            let answer = perform(early, of: id, name, &step)
            step.outcomes.append(.earlyAnswer(id, requestID: early.requestID, answer))
        }
    }

    /// Applies the session's next command and keeps its answer, even a refusal. Otherwise a late
    /// copy of a refused command could join the latch without the client's knowledge.
    private mutating func perform(
        _ numbered: EarlyCommand, of id: SessionID, _ name: PrimitiveName, _ step: inout Step
    ) -> Answer {
        let (command, requestID) = (numbered.command, numbered.requestID)
        let result: CommandResult
        if case .openStream(let seen) = command {
            state.change(session: id) { $0.lastRequestID = requestID }
            let stream = StreamKey(session: id, stream: requestID)
            guard let rejection = openStream(stream, of: name, seenIndex: seen, &step) else {
                return replay(stream, of: name)
            }
            result = .refused(rejection)
        } else {
            result = change(name, command, of: id, isBrief: numbered.isBrief, &step)
        }
        let answer = StoredAnswer(requestID: requestID, command: command, result: result)
        state.change(session: id) { [limits] in $0.store(answer, limits: limits) }
        return answer.answer
    }
}

extension CommandResult {
    var answer: Answer {
        switch self {
        case .latched(let state, let index): .latched(state, index: index)
        case .applied(let index): .applied(index: index)
        case .refused(let rejection): .refused(rejection)
        }
    }
}

extension SessionCommand {
    /// Whether the command names a grant by its token.
    var isOfHolder: Bool {
        switch self {
        case .handOver, .publish: true
        case .join, .leave, .openStream: false
        }
    }
}
