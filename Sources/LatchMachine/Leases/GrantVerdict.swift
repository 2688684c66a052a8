/// A grant that a client believes it has.
package struct GrantClaim: Hashable, Sendable {
    package let requestID: UInt64
    package let fencingToken: UInt64

    package init(requestID: UInt64, fencingToken: UInt64) {
        self.requestID = requestID
        self.fencingToken = fencingToken
    }
}

/// The state of a grant after a renewal of its lease.
package enum GrantVerdict: Hashable, Sendable {
    case valid
    /// It is valid, and its holder is asked to release it.
    case draining(DrainView)
    /// Renewals do not keep it.
    case gone(Reason)

    /// The raw values are part of `latchd.v1`.
    package enum Reason: String, Sendable {
        case evicted, deleted, denied, preempted
        case handedOver = "handed-over"
        /// The cause is not known.
        case ended
    }
}

extension LatchMachine {
    /// Judges by the present state, so a client needs to know no earlier loss. Any member stands
    /// for its whole group.
    package func verdict(on claim: GrantClaim, of lease: LeaseID) -> GrantVerdict {
        let key: ParticipantKey = ParticipantKey(lease: lease, requestID: claim.requestID)
        var members: ClosedRange<UInt64> = claim.requestID...claim.requestID
        var isWhole: Bool = true
        if let (first, group) = state.group(of: key) {
            members = first.requestID...(first.requestID + UInt64(group.size - 1))
            isWhole = place(ofGroup: first)?.grants.count == group.size
        }
        guard isWhole, !state.hasEnded(lease), let name: PrimitiveName = latch(of: key),
            token(of: key, in: name) == claim.fencingToken, timeLimit(of: key)?.isWithdrawn != true
        else { return .gone(reason(forEndOf: claim, members, of: lease)) }
        return drains(of: lease, from: members.lowerBound, through: members.upperBound)
            .min { $0.remainingMilliseconds < $1.remainingMilliseconds }
            .map(GrantVerdict.draining) ?? .valid
    }

    private func reason(
        forEndOf claim: GrantClaim, _ members: ClosedRange<UInt64>, of lease: LeaseID
    ) -> GrantVerdict.Reason {
        // The first loss of a group has caused its other ones.
        let loss: Loss? = losses(of: lease)?.newest.first {
            $0.requestID == claim.requestID
                ? $0.fencingToken == claim.fencingToken : members.contains($0.requestID)
        }
        guard let loss else { return .ended }
        switch loss.cause {
        case .evicted: return .evicted
        case .handedOver: return .handedOver
        case .deleted: return .deleted
        case .joined, .resigned, .closed, .restored: return .ended
        case .expired:
            return timeLimit(of: ParticipantKey(lease: lease, requestID: loss.requestID))
                .map { $0.finalCause == .evicted ? .preempted : .denied } ?? .ended
        }
    }
}
