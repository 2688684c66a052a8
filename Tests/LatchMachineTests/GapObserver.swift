import LatchMachine

/// Knows from the outcomes alone which request ids wait and which are void (AQ7, AQ8).
struct GapObserver {
    private var held: [SessionID: Set<UInt64>] = [:]
    /// Ids up to this one are void if they had no answer by then.
    private var closedUpTo: [SessionID: UInt64] = [:]
    private var answered: Set<StreamKey> = []

    /// Returns the mistakes of an entry.
    mutating func observe(
        _ command: Command, _ outcomes: [Outcome], at index: UInt64
    ) -> [String] {
        var broken: [String] = []
        for outcome in outcomes {
            switch outcome {
            case .earlyAnswer(let session, let requestID, let answer):
                held[session]?.remove(requestID)
                let key = StreamKey(session: session, stream: requestID)
                if answer == .refused(.gap) {
                    closedUpTo[session] = max(closedUpTo[session] ?? 0, requestID)
                } else if case .closeGap = command {
                    broken.append("\(index): \(key) is applied although its gap timed out")
                } else {
                    broken += decide(key, answer, at: index)
                }
            case .answer(let answer):
                guard let key = command.requestKey, key.stream > 0 else { continue }
                if answer == .early {
                    held[key.session, default: []].insert(key.stream)
                } else {
                    broken += decide(key, answer, at: index)
                }
            case .sessionEnded(let session): held[session] = nil
            case .frame, .streamTaken, .changed, .departed, .acquisitionBegan, .slotChanged,
                .keysChanged,
                .leaseChanged:
                break
            }
        }
        if case .closeGap(let session, _) = command, outcomes.contains(where: \.isEarly),
            let left = held[session], !left.isEmpty
        {
            broken.append("\(index): \(left.sorted()) of \(session) wait on after their gap")
        }
        return broken
    }

    /// A void id gets no new answer.
    private mutating func decide(
        _ key: StreamKey, _ answer: Answer, at index: UInt64
    ) -> [String] {
        switch answer {
        case .latched, .applied, .streamOpened:
            let isFirst = answered.insert(key).inserted
            guard isFirst, key.stream <= closedUpTo[key.session] ?? 0 else { return [] }
            return ["\(index): \(key) is void, and is applied"]
        case .refused, .done, .sessionOpened, .renewed, .closed, .deleted, .early, .leaseGranted,
            .placed, .keyed:
            return []
        }
    }
}

extension Command {
    /// The session and the request id of a command, even of an Events call.
    fileprivate var requestKey: StreamKey? {
        guard case .sequenced(_, let session, let requestID, _) = self else { return nil }
        return StreamKey(session: session, stream: requestID)
    }
}
