import RaftCore

/// Whether a node can bring a call to a decision.
package enum Readiness: Sendable, Equatable {
    /// It has applied what is committed, and it leads or has a link to the leader. The others do
    /// not go on without its disk.
    case ready
    case notReady
    /// It still brings calls to a decision, but will soon be gone. Use another node.
    case stopping
}

/// The leadership after the last turn, to detect changes.
struct Leadership: Equatable {
    var role: Role = .follower
    var term: Term = .zero
    var leader: ServerID?
    /// Whether this node leads and has applied an entry of its term. Log time then runs here.
    var isServing = false
    /// Whether this node serves as leader, or has a link to the leader and is not behind it.
    var isInTouch: Bool = false
    var readiness = Readiness.notReady
}
