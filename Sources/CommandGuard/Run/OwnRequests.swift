import LatchClient

/// The requests of one `latchctl run` that may have begun a term. As long as its command has not
/// started, such a term is *unused*: it keeps other machines from the job, and does no work.
struct OwnRequests: Hashable, Sendable {
    /// The facts about one term of the history.
    struct Term: Hashable, Sendable {
        var holder: String
        var session: UInt64
        /// The log time since it began.
        var age: Duration
        var slot: Int = 0
        var isOpen: Bool = false
        var hasExitStatus: Bool = false
        /// Whether an operator has ended it.
        var wasForced: Bool = false
    }

    struct History: Hashable, Sendable {
        var terms: [Term]
        var isTruncated: Bool = false
    }

    enum Verdict: Hashable, Sendable {
        /// No term is of these requests.
        case noTerm
        /// A term that may be of these requests has not ended yet.
        case open(isCertain: Bool)
        /// Only unused terms of these requests are within the interval, so the command may run.
        case mayRun
        /// A term may be unused, but a run may also be the second one within the interval, or
        /// defy an operator.
        case unsafe
    }

    let participant: String
    /// Whether latchctl has made up the name, so that no other process has it.
    let isNameUnique: Bool
    /// A moment before the first request.
    let since: BootTime
    /// The sessions of the requests that had a place.
    var sessions: Set<UInt64> = []
    /// Whether a request may have had a place whose session is not known.
    var isAnyUnanswered: Bool = false

    var mayHaveTerm: Bool { isAnyUnanswered || !sessions.isEmpty }

    /// Judges a history that was read before `now`.
    ///
    /// - Parameter holding: The session that holds the latch now in order to run the command.
    func judge(
        _ history: History, interval: Duration, holding: UInt64? = nil, at now: BootTime
    ) -> Verdict {
        let others = history.terms.filter { $0.session != holding }
        let own = others.filter { mayBeOwn($0, now) }
        if own.isEmpty, holding == nil { return .noTerm }
        if let open = own.first(where: \.isOpen) { return .open(isCertain: isOwn(open, now)) }
        guard !own.contains(where: \.wasForced) else { return .unsafe }
        guard interval > .zero else { return .mayRun }
        // The cluster has granted the first own term, so a recent one before it was an extra run.
        let first: Duration = own.filter { isOwn($0, now) }.map(\.age).max() ?? interval
        let recent: [Term] = others.filter { $0.age < interval && $0.age <= first }
        guard recent.allSatisfy({ isOwn($0, now) }) else { return .unsafe }
        // Each slot keeps its newest terms. The missing ones are older than a term that is shown.
        let reaching = Set(others.filter { $0.age >= interval }.map(\.slot))
        let isComplete = history.terms.allSatisfy { reaching.contains($0.slot) }
        return !history.isTruncated || isComplete ? .mayRun : .unsafe
    }

    private func mayBeOwn(_ term: Term, _ now: BootTime) -> Bool {
        guard term.holder.utf8.elementsEqual(participant.utf8) else { return false }
        if sessions.contains(term.session) { return true }
        // Log time runs no faster than the leader's clock. Only a known session reports a status.
        let oldest = (now - since) * 101 / 100 + .seconds(1)
        return isAnyUnanswered && !term.hasExitStatus && term.age <= oldest
    }

    private func isOwn(_ term: Term, _ now: BootTime) -> Bool {
        mayBeOwn(term, now) && (isNameUnique || sessions.contains(term.session))
    }
}

extension OwnRequests.History {
    init(_ history: LatchHistory) {
        let forced: [LatchTerm.Cause?] = [.evicted, .handedOver, .deleted]
        let terms = history.terms.map { term in
            OwnRequests.Term(
                holder: term.holder, session: term.sessionID,
                age: history.logTime - term.began.logTime, slot: term.slot,
                isOpen: term.ended == nil, hasExitStatus: term.exitStatus != nil,
                wasForced: forced.contains(term.ended?.cause))
        }
        self.init(terms: terms, isTruncated: history.isTruncated)
    }
}
