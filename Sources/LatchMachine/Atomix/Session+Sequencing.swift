/// The way to handle a command that has arrived for a session (AQ1–AQ4).
enum Sequencing {
    /// It is the next command. Apply it, then the early commands that follow it.
    case apply
    /// It was decided before, with this answer.
    case answered(Answer)
    /// It opened a stream that still exists. Replay the stream (AE4).
    case reopen
    /// It waits for earlier request ids. `isNew` is false if it waits already.
    case hold(isNew: Bool)
    case refuse(Rejection)
}

extension Session {
    /// Decides how to handle `requestID`, which is not 0.
    func sequence(_ requestID: UInt64, _ command: SessionCommand, limits: Limits) -> Sequencing {
        if requestID <= lastRequestID { return repeated(requestID, command) }
        // `lastRequestID` < `requestID`, so the sum does not overflow.
        if requestID == lastRequestID + 1 { return .apply }
        let position = early.lowerBound { $0.requestID < requestID }
        if position < early.count, early[position].requestID == requestID {
            return early[position].command.isSameCommand(as: command)
                ? .hold(isNew: false) : .refuse(.requestMismatch)
        }
        guard early.count < limits.earlyCommandsPerSession else {
            return .refuse(.tooManyEarly)
        }
        return .hold(isNew: true)
    }

    private func repeated(_ requestID: UInt64, _ command: SessionCommand) -> Sequencing {
        if streamPosition(of: requestID) != nil {
            if case .openStream = command { return .reopen }
            return .refuse(.requestMismatch)
        }
        let position = answers.lowerBound { $0.requestID < requestID }
        if position < answers.count, answers[position].requestID == requestID {
            return answers[position].command.isSameCommand(as: command)
                ? .answered(answers[position].answer) : .refuse(.requestMismatch)
        }
        let isVoid = voids.contains { $0.first <= requestID && requestID <= $0.last }
        return .refuse(isVoid ? .gap : .alreadyAcknowledged)
    }

    /// Keeps a command until the earlier ids have come. It must not wait already.
    mutating func hold(_ command: EarlyCommand) {
        early.insert(command, at: early.lowerBound { $0.requestID < command.requestID })
    }

    /// Removes and returns the early command that is next, if there is one.
    mutating func takeNextEarly() -> EarlyCommand? {
        guard let first = early.first, first.requestID == lastRequestID &+ 1 else { return nil }
        return early.removeFirst()
    }

    /// Notes that a command is decided, and keeps its answer for retries. Over the limit, the
    /// oldest answers go first.
    mutating func store(_ answer: StoredAnswer, limits: Limits) {
        lastRequestID = answer.requestID
        let position = answers.lowerBound { $0.requestID < answer.requestID }
        answers.insert(answer, at: position)
        if answers.count > limits.answersPerSession {
            answers.removeFirst(answers.count - limits.answersPerSession)
        }
    }

    /// Makes every undecided id void, up to `requestID` or the last early one, whichever is higher.
    /// Returns the early ids. Does nothing if `requestID` is already decided.
    mutating func closeGap(upTo requestID: UInt64) -> [UInt64] {
        guard requestID > lastRequestID else { return [] }
        let first = lastRequestID + 1
        let last = max(requestID, early.last?.requestID ?? 0)
        if let newest = voids.last, newest.last == lastRequestID {
            voids[voids.count - 1] = VoidRange(first: newest.first, last: last)
        } else {
            voids.append(VoidRange(first: first, last: last))
            if voids.count > Self.voidRangesKept { voids.removeFirst() }
        }
        lastRequestID = last
        defer { early = [] }
        return early.map(\.requestID)
    }

    /// Applies one keep-alive.
    mutating func renew(deadlineMilliseconds: UInt64, acknowledged requestID: UInt64) {
        self.deadlineMilliseconds = deadlineMilliseconds
        acknowledge(upTo: requestID)
    }

    /// AQ5: the client acknowledges only its highest answered id. A lower id may still lack its
    /// answer, so the session drops answers one keep-alive later.
    private mutating func acknowledge(upTo requestID: UInt64) {
        let covered = answers.lowerBound { $0.requestID <= acknowledgedRequestID }
        if covered > 0 { answers.removeFirst(covered) }
        acknowledgedRequestID = max(acknowledgedRequestID, min(requestID, lastRequestID))
    }
}
