import LatchAPI
import LatchMachine
import LatchNode
import NIOCore

/// The unanswered beats of one KeepAlive stream, in order.
struct KeepAliveBeats {
    /// One request of the stream. Its response is complete when all its sessions are settled.
    struct Beat {
        let number: UInt64
        var response: Latchd_V1_KeepAliveResponse
        var unsettled: Int
        /// The time in milliseconds at which a node that is not ready answers an incomplete beat.
        var deadline: UInt64
        /// The time at which a ready node does so too.
        let lastDeadline: UInt64
    }

    private var beats: CircularBuffer<Beat> = []
    private var nextNumber: UInt64 = 0
    /// The number of sessions in unanswered beats. A beat without sessions counts as one.
    private(set) var sessions = 0
    /// The shortest timeout of the sessions that the stream keeps alive, and the time of its last
    /// renewal, in milliseconds. The stream does not learn of every session's end. But a session
    /// with a timeout below `window` is renewed within each window.
    private var shortestTimeout = UInt64.max
    private var shortestRenewedAt: UInt64 = 0

    /// In milliseconds.
    private static let window: UInt64 = 5_000

    var isEmpty: Bool { beats.isEmpty }

    /// Adds a beat and returns its number. Its sessions are in jeopardy until they are decided. Its
    /// leases count as sessions.
    mutating func begin(
        _ sequence: UInt64, _ sessions: [SessionID], leases: [LeaseID] = [],
        at milliseconds: UInt64 = 0
    ) -> UInt64 {
        let number = nextNumber
        nextNumber &+= 1
        var response = Latchd_V1_KeepAliveResponse()
        response.sequence = sequence
        response.sessions = sessions.map { Latchd_V1_SessionLife($0, .jeopardy) }
        response.leases = leases.map(Latchd_V1_LeaseState.init(undecided:))
        let count = sessions.count + leases.count
        beats.append(
            Beat(
                number: number, response: response, unsettled: count,
                deadline: milliseconds + patienceMilliseconds(at: milliseconds),
                lastDeadline: milliseconds + patienceMilliseconds(at: milliseconds, isReady: true)))
        self.sessions += max(1, count)
        return number
    }

    /// The cluster's decision about one session of a beat.
    enum Decision {
        /// The session is alive. The timeout is in milliseconds.
        case renewed(timeout: UInt64, LatchView?)
        case lost
        /// The decision about a lease, whose client knows so many losses.
        case lease(LeaseReport, knownLosses: UInt64)
        /// The caller has no right to hold the latch. The session stays in jeopardy.
        case denied
        /// There is no decision, and none will follow.
        case unknown

        /// The timeout of a session that is alive.
        fileprivate var timeout: UInt64? {
            switch self {
            case .renewed(let timeout, _): timeout
            case .lease(let report, _): report.losses == nil ? nil : report.timeoutMilliseconds
            case .lost, .denied, .unknown: nil
            }
        }
    }

    /// Records the decision about one session. Does nothing if the beat is already answered.
    mutating func settle(
        _ number: UInt64, _ position: Int, _ decision: Decision, at milliseconds: UInt64
    ) {
        if let timeout = decision.timeout,
            timeout <= shortestTimeout || milliseconds >= shortestRenewedAt + Self.window
        {
            (shortestTimeout, shortestRenewedAt) = (timeout, milliseconds)
        }
        guard let place = place(of: number) else { return }
        beats.modify(place) { $0.settle(position, decision) }
    }

    /// The deadline of the oldest beat. Later beats are answered after it anyway.
    var deadline: UInt64? { beats.first?.deadline }

    /// Completes all beats whose deadline has passed. Their undecided sessions stay in jeopardy. A
    /// ready node moves the deadlines instead, as far as it may.
    mutating func giveUp(at milliseconds: UInt64, isReady: Bool) {
        let later: UInt64 = milliseconds + patienceMilliseconds(at: milliseconds)
        var place = beats.startIndex
        while place != beats.endIndex, beats[place].deadline <= milliseconds {
            beats.modify(place) { beat in
                beat.deadline = min(later, beat.lastDeadline)
                if !isReady || beat.deadline <= milliseconds { beat.unsettled = 0 }
            }
            beats.formIndex(after: &place)
        }
    }

    /// Removes and returns the oldest beat's response if it is complete.
    mutating func takeComplete() -> Latchd_V1_KeepAliveResponse? {
        guard let first = beats.first, first.unsettled <= 0 else { return nil }
        beats.removeFirst()
        sessions -= max(1, first.response.sessions.count + first.response.leases.count)
        return first.response
    }

    /// Returns the time limit for a beat in milliseconds: a fifth of the shortest session timeout.
    /// So the client can still ask other nodes before a session expires. A ready node waits for
    /// half of the timeout. Otherwise a cluster that is only slow would never confirm a beat.
    func patienceMilliseconds(at milliseconds: UInt64, isReady: Bool = false) -> UInt64 {
        let isOutdated = milliseconds >= shortestRenewedAt + 2 * Self.window
        let (parts, longest): (UInt64, UInt64) = isReady ? (2, 5_000) : (5, 1_000)
        return isOutdated ? longest : min(max(shortestTimeout / parts, 50), longest)
    }

    /// Returns the position of an unanswered beat.
    private func place(of number: UInt64) -> CircularBuffer<Beat>.Index? {
        guard let first = beats.first?.number, number >= first, number - first < beats.count
        else { return nil }
        return beats.index(beats.startIndex, offsetBy: Int(number - first))
    }
}

extension KeepAliveBeats.Beat {
    fileprivate mutating func settle(_ position: Int, _ decision: KeepAliveBeats.Decision) {
        unsettled -= 1
        switch decision {
        case .renewed(let timeout, let view):
            let session = response.sessions[position].sessionID
            var life = Latchd_V1_SessionLife.alive(session, timeout: timeout)
            if let view { life.show(view, index: view.index) }
            response.sessions[position] = life
        case .lost:
            response.sessions[position].state = .lost
        case .lease(let report, let known):
            var state = Latchd_V1_LeaseState(
                response.leases[position].leaseID, report, after: known)
            state.validForMs = decision.timeout.map(Latchd_V1_SessionLife.certainLife) ?? 0
            response.leases[position] = state
        case .denied:
            response.sessions[position].denied = true
        case .unknown:
            break
        }
    }
}
