import LatchClient

/// The release after a command. Only it tells the cluster how the command has ended.
struct RunRelease: Sendable {
    enum Outcome: Hashable, Sendable {
        case recorded
        case unanswered
        /// The term may have ended before. A node confirms such a release too.
        case late
    }

    private static let patience: Duration = .seconds(60)
    /// During a slower release, latchctl may have missed the news of a loss.
    private static let prompt: Duration = .seconds(1)

    /// The result of the first attempt.
    let first: Outcome
    private let hold: LatchHold
    private let began: ContinuousClock.Instant
    /// Nil: the grant was over, so the release has no status.
    private let deadline: ContinuousClock.Instant?

    /// Makes the first attempt.
    init(of hold: LatchHold, status: UInt8, isAbandoned: Bool) async {
        let began: ContinuousClock.Instant = .now
        let grant: Grant? = hold.grant
        let deadline: ContinuousClock.Instant? = grant?.deadline
        grant?.report(exitStatus: status)
        if isAbandoned { hold.giveUp() }
        var outcome: Outcome = .late
        do {
            try await hold.leave()
            if let deadline, ContinuousClock.now < min(deadline, began + Self.prompt) {
                outcome = .recorded
            }
        } catch {
            outcome = .unanswered
        }
        self.first = outcome
        self.hold = hold
        self.began = began
        self.deadline = deadline
    }

    /// Repeats the release while the lease lasts, and then looks for it in the history.
    func insist(on cluster: LatchCluster) async -> Outcome {
        guard let deadline else { return first }
        var isAnswered: Bool = first != .unanswered
        while !isAnswered {
            let left: Duration = min(deadline, began + Self.patience) - ContinuousClock.now
            guard left > .zero, !Task.isCancelled else { return .unanswered }
            do {
                try await hold.leave(within: left)
                isAnswered = true
            } catch {
                try? await Task.sleep(for: .milliseconds(250))
            }
        }
        let byTheClock: Outcome = ContinuousClock.now < deadline ? .recorded : .late
        let history: LatchHistory? = try? await cluster.history(
            hold.name, namespace: hold.namespace)
        let session: UInt64 = hold.sessionID
        guard let term: LatchTerm = history?.terms.last(where: { $0.sessionID == session }) else {
            return byTheClock
        }
        return term.exitStatus != nil || term.ended?.cause == .closed ? .recorded : .late
    }
}
