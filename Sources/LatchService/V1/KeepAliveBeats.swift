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
    }

    private var beats: CircularBuffer<Beat> = []
    private var nextNumber: UInt64 = 0
    /// The number of sessions in unanswered beats. A beat without sessions counts as one.
    private(set) var sessions = 0

    var isEmpty: Bool { beats.isEmpty }

    /// Adds a beat and returns its number. Its sessions are in jeopardy until they are decided. Its
    /// leases count as sessions.
    mutating func begin(
        _ sequence: UInt64, _ sessions: [SessionID], leases: [LeaseID] = []
    ) -> UInt64 {
        let number = nextNumber
        nextNumber &+= 1
        var response = Latchd_V1_KeepAliveResponse()
        response.sequence = sequence
        response.sessions = sessions.map { Latchd_V1_SessionLife($0, .jeopardy) }
        response.leases = leases.map(Latchd_V1_LeaseState.init(undecided:))
        let count = sessions.count + leases.count
        beats.append(Beat(number: number, response: response, unsettled: count))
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
    }

    /// Records the decision about one session. Does nothing if the beat is already answered.
    mutating func settle(_ number: UInt64, _ position: Int, _ decision: Decision) {
        guard let place = place(of: number) else { return }
        beats.modify(place) { $0.settle(position, decision) }
    }

    /// Removes and returns the oldest beat's response if it is complete.
    mutating func takeComplete() -> Latchd_V1_KeepAliveResponse? {
        guard let first = beats.first, first.unsettled <= 0 else { return nil }
        beats.removeFirst()
        sessions -= max(1, first.response.sessions.count + first.response.leases.count)
        return first.response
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
            state.validForMs = Latchd_V1_SessionLife.certainLife(
                ofTimeout: report.losses == nil ? 0 : report.timeoutMilliseconds)
            response.leases[position] = state
        case .denied:
            response.sessions[position].denied = true
        case .unknown:
            break
        }
    }
}
