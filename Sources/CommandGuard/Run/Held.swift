package import LatchClient
import Synchronization

/// The hold of the current attempt, and the traces of its requests. Several tasks share it.
final class Held: Sendable {
    private struct State {
        var hold: LatchHold?
        var sessions: Set<UInt64> = []
        var isAnyUnanswered: Bool = false
    }

    private let state: Mutex<State> = Mutex(State())

    var current: LatchHold? { state.withLock { $0.hold } }

    func set(_ new: LatchHold) {
        _ = take()
        state.withLock { $0.hold = new }
    }

    /// Returns the hold and forgets it.
    func take() -> LatchHold? {
        guard let hold = state.withLock({ $0.hold.take() }) else { return nil }
        let session = hold.sessionID
        // These two answers prove that the request has begun no term.
        if hold.isSkipped || hold.isBusy && session == 0 { return hold }
        state.withLock { state in
            if session == 0 { state.isAnyUnanswered = true } else { state.sessions.insert(session) }
        }
        return hold
    }

    /// Notes a request that the cluster may have executed without an answer.
    func noteUnanswered() { state.withLock { $0.isAnyUnanswered = true } }

    /// Returns the result of an attempt whose hold was taken, and forgets its requests.
    func outcome(_ end: RunEnd) -> RunCourse.Outcome {
        state.withLock { state in
            defer { state = State() }
            return RunCourse.Outcome(
                end: end, sessions: state.sessions, isAnyUnanswered: state.isAnyUnanswered)
        }
    }
}

extension RunGrant {
    init(_ grant: Grant) {
        self.init(
            fencingToken: grant.fencingToken, term: grant.term,
            deadline: BootTime(noLaterThan: grant.deadline), slot: grant.slot,
            also: Array(grant.parts.dropFirst()))
    }
}

extension LatchError {
    /// Whether the same request may succeed later.
    var isWorthAnotherAttempt: Bool {
        switch code {
        case .unreachable, .noLeader, .overloaded, .outcomeUnknown, .sessionLost:
            true
        case .invalidArgument, .notFound, .denied, .refused, .grantLost, .tokenMoved,
            .waitedTooLong, .shutDown:
            false
        case .mixedClusters: isPassing
        }
    }
}

extension LatchTerm {
    /// Whether its eviction was asked for in a pause, or was called off. `pause --drain` evicts,
    /// but only for the pause.
    fileprivate var isOutForPause: Bool {
        let evictions: [DrainRecord] = drains.filter { $0.kind == .eviction }
        return evictions.first { !$0.isCalledOff }?.isInPause
            ?? (!evictions.isEmpty && ended?.cause != .evicted)
    }
}

extension LatchCluster {
    /// Whether the hold has had to leave one of its latches for a pause.
    package func isOutForPause(_ hold: LatchHold, also: [String]) async -> Bool {
        await hasTerm(of: hold, also: also, where: \.isOutForPause)
    }

    /// Whether a waiting group is out because a latch that it already had went to a preemptor or a
    /// successor, or was drained for a pause. Such a group queues again.
    package func hasMadeWay(_ hold: LatchHold, also: [String]) async -> Bool {
        guard !also.isEmpty else { return false }
        if [.lost(.preempted), .lost(.handedOver)].contains(hold.state) { return true }
        // Only the history tells a forced preemption from an operator's eviction.
        return await hasTerm(of: hold, also: also) {
            $0.isPreempted || hold.isGroupAsked && $0.isOutForPause
        }
    }

    private func hasTerm(of hold: LatchHold, also: [String], where matches: (LatchTerm) -> Bool)
        async -> Bool
    {
        for name in [hold.name] + also {
            let terms: [LatchTerm]? = try? await history(name, namespace: hold.namespace).terms
            if let own: LatchTerm = terms?.last(where: { $0.sessionID == hold.sessionID }),
                matches(own)
            {
                return true
            }
        }
        return false
    }
}
