import PeerTransport
import RaftCore

/// The input for the next turn from the node's own loop. Other threads use the ``Inbox``.
struct Arrivals {
    var frames: [(frame: PeerFrame, from: ServerID)] = []
    /// Inputs for the Raft server, which it gets after all frames.
    var inputs: [Input] = []
}

extension Array {
    /// Removes and returns all elements.
    mutating func takeAll() -> Self {
        defer { self = [] }
        return self
    }
}
