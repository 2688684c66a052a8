/// The result of a check.
package enum Verdict: Sendable {
    case linearizable(Statistics)
    /// A claim is certainly broken.
    case violation(Report)
    /// No claim is broken, but a part of the history could not be decided within the budget.
    case undecided([String], Statistics)

    package var isViolation: Bool {
        switch self {
        case .violation: true
        case .linearizable, .undecided: false
        }
    }
}

/// A broken claim, as text for the reader.
package struct Report: Sendable, CustomStringConvertible {
    package enum Layer: String, Sendable {
        case scan = "property scan"
        case witness = "witness replay"
        case search = "black-box search"
    }

    package let layer: Layer
    /// The promise and how it is broken.
    package let claim: String
    /// The operations that contradict the claim, in the order of their invocation.
    package let operations: [ClientOperation]

    package var description: String {
        (["\(layer.rawValue): \(claim)"] + operations.map { "    " + HistoryText.line($0) })
            .joined(separator: "\n")
    }
}

/// The amount of work that the checker did.
package struct Statistics: Sendable, Hashable {
    package var operations = 0
    /// The number of latches. Each one is searched alone.
    package var partitions = 0
    /// The number of latches that neither the replay nor the search could decide.
    package var undecidedPartitions = 0
    /// The number of latches that the search has decided, in addition to the replay.
    package var searchedPartitions = 0
    /// The number of nodes that the search visited.
    package var searchedNodes = 0

    /// The number of undecided latches per million.
    package var undecidedPerMillion: Int {
        partitions == 0 ? 0 : undecidedPartitions * 1_000_000 / partitions
    }
}

/// The limits of the checker's work, and its tolerance for clocks.
package struct Budget: Sendable {
    /// The time limit for the replay and the search, over all latches together.
    package var search: Duration
    /// The memory limit for one latch's search in bytes, estimated.
    package var searchBytes: Int
    /// The largest number of states that one latch's search visits. Ten explanations that it tries
    /// count as one.
    package var searchSteps: Int = .max
    /// The largest number of operations that the search accepts for one latch. Larger latches are
    /// only replayed. Nil: no latch is searched.
    package var searchedOperations: Int?
    /// The largest number of states that the replay keeps. It drops further ones. If it then finds
    /// no explanation, the result is undecided.
    package var possibleStates: Int
    /// The number of tries to explain one answer by unseen events, for all states together. Without
    /// an explanation within this limit, the result is undecided.
    package var explanationTries: Int
    /// How much earlier than its timeout a session may end, in nanoseconds. This is the difference
    /// between the clients' clock and the cluster's, 0 if they are the same clock.
    package var expiryTolerance: UInt64

    package init(
        search: Duration = .seconds(60), searchBytes: Int = 1 << 29,
        searchedOperations: Int? = 50_000, possibleStates: Int = 200,
        explanationTries: Int = 2_000, expiryTolerance: UInt64 = 0
    ) {
        self.search = search
        self.searchBytes = searchBytes
        self.searchedOperations = searchedOperations
        self.possibleStates = possibleStates
        self.explanationTries = explanationTries
        self.expiryTolerance = expiryTolerance
    }

    package static let standard = Budget()
}
