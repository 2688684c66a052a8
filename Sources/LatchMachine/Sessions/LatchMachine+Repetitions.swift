extension LatchMachine {
    /// Whether an acquisition or a join has come before. It then adds no participant, and its
    /// caller only learns what has become of it.
    package func isRepetition(_ command: Command) -> Bool {
        if case .acquire(let request) = command { return hasUsedAnyID(of: request) }
        if case .sequenced(let name, let id, let requestID, .join(let participant)) = command {
            return hasJoined(name, id, requestID, as: participant.text)
        }
        if case .brief(let name, let id, let requestID, .join(let participant)) = command {
            return hasJoined(name, id, requestID, as: participant.text)
        }
        return false
    }

    private func hasJoined(
        _ name: PrimitiveName, _ id: SessionID, _ requestID: UInt64, as participant: String
    ) -> Bool {
        guard let session = state.session(id, of: name) else { return false }
        if requestID > 0, requestID <= session.lastRequestID { return true }
        if session.early.contains(where: { $0.requestID == requestID }) { return true }
        let key = ParticipantKey(session: id)
        return state.primitives[name]?.value.queue.ticket(of: key, named: participant) != nil
    }
}
