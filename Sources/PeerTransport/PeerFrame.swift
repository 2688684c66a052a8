package import RaftCore

/// A frame between two nodes after the handshake.
package enum PeerFrame: Hashable, Sendable {
    case raft(Message)
    /// Commands from the sender's clients for the leader's log.
    case proposals(ForwardedProposals)
    /// Forwarded commands that the leader did not append, and will never append from that frame.
    case proposalsRefused(RefusedProposals)
    /// Asks the leader for a read index (thesis §6.4) for a batch of the sender's reads.
    case readIndexRequest(number: UInt64)
    case readIndexReply(ReadIndexReply)
    /// The sender's state digest after it applied the entry at `index`. If the nodes' digests
    /// differ, one node must halt (I8).
    case stateDigest(index: LogIndex, digest: UInt64)
    case renewalsPromised(PromisedRenewals)
}

/// The renewals of one forwarded command that its node may answer before their commit.
package struct PromisedRenewals: Hashable, Sendable {
    /// That node's number for the command.
    package let number: UInt64
    /// The index to apply before the answer.
    package let index: LogIndex
    /// One value for each renewal of the command.
    package let isPromised: [Bool]
    package init(number: UInt64, index: LogIndex, isPromised: [Bool]) {
        self.number = number
        self.index = index
        self.isPromised = isPromised
    }
}

/// A batch of commands. The leader appends them only while its `currentTerm` is `term`. So the
/// sender knows that a command of an older term never enters the log.
package struct ForwardedProposals: Hashable, Sendable {
    package let term: Term
    package let proposals: [Proposal]
    package init(term: Term, proposals: [Proposal]) {
        self.term = term
        self.proposals = proposals
    }

    package struct Proposal: Hashable, Sendable {
        /// The sender's number for the waiting call.
        package let number: UInt64
        package let command: [UInt8]
        package init(number: UInt64, command: [UInt8]) {
            self.number = number
            self.command = command
        }
    }
}

package struct RefusedProposals: Hashable, Sendable {
    package enum Reason: UInt8, Hashable, Sendable, CaseIterable {
        case notLeader = 1
        case otherTerm = 2
        case overloaded = 3
        case transferringLeadership = 4
        /// The leader cannot decode the bytes as a command.
        case notACommand = 5
    }
    package let reason: Reason
    /// The term of the ``ForwardedProposals`` that this answers.
    package let term: Term
    package let numbers: [UInt64]
    package init(reason: Reason, term: Term, numbers: [UInt64]) {
        self.reason = reason
        self.term = term
        self.numbers = numbers
    }
}

package struct ReadIndexReply: Hashable, Sendable {
    package let number: UInt64
    /// The index to apply before the read. Nil if the sender could not confirm that it leads.
    package let index: LogIndex?
    package init(number: UInt64, index: LogIndex?) {
        self.number = number
        self.index = index
    }
}
