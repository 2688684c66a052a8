/// The kinds of faults.
package enum FaultKind: String, CaseIterable, Sendable {
    /// `kill -9` of one, two or all nodes.
    case kill
    case killTwo = "kill-two"
    case killAll = "kill-all"
    /// SIGTERM and a new start.
    case restart
    /// SIGSTOP of one node for 0.5 to 10 T, then SIGCONT.
    case stop
    /// SIGSTOP of all nodes at the same time.
    case stopAll = "stop-all"
    /// One direction of a node's links is silent, and the other direction works.
    case oneWay = "one-way"
    /// Two nodes do not hear each other, but a third one hears both.
    case bridge
    /// The leader has no contact with any node.
    case isolateLeader = "isolate-leader"
    /// A link goes up and down quickly.
    case flapping
    /// A node's connections are dead, but neither side is notified.
    case halfOpen = "half-open"
    /// High delay, jitter and low bandwidth between a node and the others.
    case slowLink = "slow-link"
    /// A node and its clients read only a few kilobytes per second.
    case slowReader = "slow-reader"
    /// Connections end in the middle of a frame.
    case cutFrames = "cut-frames"
    /// The links between the clients and a node are slow, cut or silent.
    case clientLinks = "client-links"
    /// fsync takes 20 to 400 ms.
    case slowSync = "slow-sync"
    /// fsync fails. The node must end at once.
    case failSync = "fail-sync"
    /// The disk is full. The node must end, and work again when there is space.
    case fullDisk = "full-disk"
    /// The wall clock jumps by minutes or hours, forwards or backwards.
    case clockStep = "clock-step"
    /// A node dies with its disk, and another machine joins under its number.
    case replace
    /// Two more nodes join and vote. Then they are removed.
    case resize
    /// One node comes back at another port, or all of them do.
    case readdress
    /// A backup under load, and another cluster that begins from it.
    case backup

    /// Whether the fault needs the cluster's `Shim`.
    package var needsShim: Bool {
        switch self {
        case .slowSync, .failSync, .clockStep: true
        case .kill, .killTwo, .killAll, .restart, .stop, .stopAll, .oneWay, .bridge,
            .isolateLeader, .flapping, .halfOpen, .slowLink, .slowReader, .cutFrames,
            .clientLinks, .fullDisk, .replace, .resize, .readdress, .backup:
            false
        }
    }
}
