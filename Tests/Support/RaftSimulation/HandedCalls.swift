import LatchMachine
import PeerTransport
import RaftCore

/// The calls that one node has forwarded to other leaders.
///
/// A node forwards a call to the leader of a term only once, unless that leader refuses it or a
/// link has come back (I12). ``Truth`` checks that the call is still only once in the log.
struct HandedCalls {
    private struct Handed: Hashable {
        let number: UInt64
        let term: Term
    }

    /// For each forwarded call: whether a link has come back since then.
    private var handed: [Handed: Bool] = [:]

    mutating func noteSent(_ frame: PeerFrame, by id: ServerID) throws(Violation) {
        guard case .proposals(let forwarded) = frame else { return }
        for proposal in forwarded.proposals {
            guard let command = try? CommandEnvelope(decoding: proposal.command) else { continue }
            let call = Handed(number: proposal.number, term: forwarded.term)
            try require(
                handed.updateValue(false, forKey: call) != false, "I12 exactly once",
                "\(id) hands call \(proposal.number), \(command), to the leader of "
                    + "\(forwarded.term) a second time")
        }
    }

    /// Returns whether the frame refuses a call that the node has since sent to a later leader.
    mutating func noteReceived(_ frame: PeerFrame) -> Bool {
        guard case .proposalsRefused(let refused) = frame else { return false }
        for number in refused.numbers {
            handed[Handed(number: number, term: refused.term)] = nil
        }
        let numbers = Set(refused.numbers)
        return handed.keys.contains { numbers.contains($0.number) && $0.term > refused.term }
    }

    /// Allows all calls to be forwarded again, because frames on the old link may be lost.
    mutating func noteLinkUp() {
        handed = handed.mapValues { _ in true }
    }
}

extension Command {
    /// Whether a second copy in the log has no effect and gives no client a wrong answer.
    var mayBeAppliedTwice: Bool {
        switch self {
        case .sequenced(_, _, _, .openStream): true
        case .sequenced(_, _, let requestID, _), .brief(_, _, let requestID, _): requestID > 0
        case .acquire, .release, .withdraw, .sweep: true
        case .openSession, .delete, .evict, .handOverByOperator, .grantLease, .keyed, .drain, .job:
            false
        case .leaderElected, .restore, .renew, .closeSession, .closeGap, .expire, .changeRules: true
        }
    }
}
