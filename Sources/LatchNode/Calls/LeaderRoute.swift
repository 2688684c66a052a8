import RaftCore

/// Whether this node may send calls to the leader now.
struct LeaderRoute {
    /// The pause after a refusal, if neither the leader nor the term changes. Without it, calls
    /// would go back and forth as fast as the link allows.
    private static let pauseMilliseconds: UInt64 = 20

    /// The end of the last pause; nil if the leader has changed since then.
    private(set) var pausedUntil: Instant?
    /// Servers with a new link. Frames on the old link may be lost.
    private var relinked: [ServerID] = []

    func isPaused(at now: Instant) -> Bool { pausedUntil.map { $0 > now } ?? false }

    /// Starts a pause, because the leader has just refused something.
    mutating func pause(at now: Instant) {
        pausedUntil = now.advanced(byMilliseconds: Self.pauseMilliseconds)
    }

    mutating func leaderChanged() { pausedUntil = nil }

    mutating func linkUp(to server: ServerID) {
        if !relinked.contains(server) { relinked.append(server) }
    }

    /// Whether the link to the leader is new since the last question.
    mutating func takeNewLink(to leader: ServerID) -> Bool {
        relinked.firstIndex(of: leader).map { relinked.remove(at: $0) } != nil
    }
}
