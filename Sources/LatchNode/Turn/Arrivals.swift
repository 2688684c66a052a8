import PeerTransport
import RaftCore

/// The input for the next turn from the node's own loop. Other threads use the ``Inbox``.
struct Arrivals {
    var frames: [(frame: PeerFrame, from: ServerID)] = []
    /// Inputs for the Raft server, which it gets after all frames.
    var inputs: [Input] = []
    /// Commands for the log of `term`, each under the number that `origin` gave it.
    var proposals:
        [(origin: ServerID, number: UInt64, term: Term, level: UInt8, command: [UInt8])] = []
    /// The moment until which `proposals` wait for a release; nil if they do not.
    var awaitsReleaseUntil: Instant?
    var gathering: Gathering = Gathering()
}

extension Array {
    /// Removes and returns all elements.
    mutating func takeAll() -> Self {
        defer { self = [] }
        return self
    }
}
