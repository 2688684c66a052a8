import LatchMachine
import RaftCore

/// Calls that came early: their command waits for earlier request ids of the session (AQ3).
struct EarlyCalls {
    private struct Call {
        var waiters: [(waiter: Waiter, deadline: Instant)]
        /// The moment to close the gap before this command.
        var closeGapAt: Instant
    }

    private var sessions: [SessionID: [UInt64: Call]] = [:]
    /// The number of waiting callers.
    private(set) var count = 0

    var isEmpty: Bool { sessions.isEmpty }

    /// Adds a caller. If the same id arrives twice, both callers wait, and both are answered.
    ///
    /// - Parameters:
    ///   - closeGapAt: The moment to close the gap, if it is still open then.
    ///   - deadline: The latest moment to answer the caller.
    mutating func add(
        _ waiter: Waiter, session: SessionID, requestID: UInt64, closeGapAt: Instant,
        deadline: Instant
    ) {
        sessions[session, default: [:]][
            requestID, default: Call(waiters: [], closeGapAt: closeGapAt)
        ].waiters.append((waiter, deadline))
        count += 1
    }

    mutating func remove(session: SessionID, requestID: UInt64) -> [Waiter] {
        guard let call = sessions[session]?.removeValue(forKey: requestID) else { return [] }
        if sessions[session]?.isEmpty == true { sessions.removeValue(forKey: session) }
        count -= call.waiters.count
        return call.waiters.map(\.waiter)
    }

    /// Removes and returns every caller of an ended session, in order of request id.
    mutating func removeAll(session: SessionID) -> [Waiter] {
        let ids = (sessions[session] ?? [:]).keys.sorted()
        return ids.flatMap { remove(session: session, requestID: $0) }
    }

    /// Removes and returns the callers whose deadline has passed.
    mutating func removeExpired(at now: Instant) -> [Waiter] {
        var expired: [Waiter] = []
        for session in owners(of: { $0.waiters.contains { $0.deadline <= now } }) {
            for id in (sessions[session] ?? [:]).keys.sorted() {
                guard let waiters = sessions[session]?[id]?.waiters,
                    waiters.contains(where: { $0.deadline <= now })
                else { continue }
                let late = waiters.filter { $0.deadline <= now }
                expired += late.map(\.waiter)
                count -= late.count
                let patient = waiters.filter { $0.deadline > now }
                if patient.isEmpty {
                    sessions[session]?.removeValue(forKey: id)
                } else {
                    sessions[session]?[id]?.waiters = patient
                }
            }
            if sessions[session]?.isEmpty == true { sessions.removeValue(forKey: session) }
        }
        return expired
    }

    /// The highest overdue request id of each session, ascending by session. The gap of
    /// overdue ids is closed again after `retry`, because the first attempt may be lost.
    mutating func overdue(
        at now: Instant, retryAfterMilliseconds retry: UInt64
    ) -> [(session: SessionID, requestID: UInt64)] {
        var found: [(session: SessionID, requestID: UInt64)] = []
        for session in owners(of: { $0.closeGapAt <= now }) {
            guard let calls = sessions[session] else { continue }
            let late = calls.filter { $0.value.closeGapAt <= now }.keys
            guard let highest = late.max() else { continue }
            for id in late {
                sessions[session]?[id]?.closeGapAt = now.advanced(byMilliseconds: retry)
            }
            found.append((session, highest))
        }
        return found
    }

    /// The earliest moment at which a gap or a caller has waited too long.
    var nextDeadline: Instant {
        guard !sessions.isEmpty else { return .never }
        let all = sessions.values.joined().map(\.value)
        return all.map { min($0.closeGapAt, $0.waiters.first?.deadline ?? .never) }.min() ?? .never
    }

    /// The sessions with such a call, ascending. Every turn asks, so only these are sorted.
    private func owners(of matches: (Call) -> Bool) -> [SessionID] {
        sessions.compactMap { $0.value.values.contains(where: matches) ? $0.key : nil }.sorted()
    }

    mutating func removeAll() -> [Waiter] {
        sessions.keys.sorted().flatMap { removeAll(session: $0) }
    }
}
