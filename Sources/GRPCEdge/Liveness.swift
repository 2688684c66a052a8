/// The time limits of one connection, counted in sweeps.
///
/// This value has no clock. One timer for each event loop sweeps all connections of that loop.
struct Liveness {
    /// The action that a sweep asks the connection to take.
    enum Action: Equatable {
        case none
        case ping
        /// The preface did not arrive in time.
        case closeUngreeted
        /// A header block did not end in time.
        case closeStalledHead
        case closeSilent
        /// The client does not take the last bytes, or has never used its connection.
        case closeNow
    }

    /// The time after which a connection without requests ends, unless it speaks HTTP/2.
    static let idleSeconds: Int = 600

    private let idleSweeps: Int
    private let handshakeSweeps: Int
    private let requestSweeps: Int
    private let pingSweeps: Int

    /// The number of sweeps so far.
    private(set) var sweeps = 0
    private var isGreeted = false
    private var lastUnusedSweep: Int = 0
    private var isAwaitingPong = false
    private var lastPingSweep = 0
    private var headBeganInSweep: Int?
    private var closingBeganInSweep: Int?

    init(_ settings: EdgeSettings) {
        let sweep = Self.sweepMilliseconds(settings)
        idleSweeps = Self.idleSeconds * 1000 / sweep
        handshakeSweeps = max(1, settings.handshakeTimeoutMilliseconds / sweep)
        requestSweeps = max(1, settings.requestTimeoutMilliseconds / sweep)
        pingSweeps = max(1, settings.pingIntervalSeconds * 1000 / sweep)
    }

    /// The time between sweeps in milliseconds: a quarter of the shortest limit, from 20 to 1000.
    static func sweepMilliseconds(_ settings: EdgeSettings) -> Int {
        let shortest = min(
            settings.handshakeTimeoutMilliseconds, settings.requestTimeoutMilliseconds,
            settings.pingIntervalSeconds * 1000)
        return min(max(shortest / 4, 20), 1000)
    }

    mutating func greeted() { isGreeted = true }
    /// Any bytes of the client count as the answer to a PING, which may wait behind large messages.
    mutating func ponged() { isAwaitingPong = false }
    mutating func headBegan() { headBeganInSweep = sweeps }
    mutating func headContinues() { headBeganInSweep = headBeganInSweep ?? sweeps }
    mutating func headEnded() { headBeganInSweep = nil }
    mutating func beginClosing() { closingBeganInSweep = sweeps }

    /// Returns whether a request that began in sweep `beganInSweep` has exceeded its time limit.
    func isOverdue(_ beganInSweep: Int) -> Bool {
        sweeps - beganInSweep > requestSweeps
    }

    /// Counts one sweep and returns the action that is due.
    /// - Parameter isUnused: Whether the client has begun nothing. HTTP's clients connect ahead of
    ///   need.
    /// - Parameter mayWait: Whether an unused connection may outlast the time for a handshake.
    mutating func sweep(isUnused: Bool = false, mayWait: @autoclosure () -> Bool = false) -> Action
    {
        sweeps += 1
        if let closingBeganInSweep {
            return sweeps - closingBeganInSweep > handshakeSweeps ? .closeNow : .none
        }
        if isUnused {
            lastUnusedSweep = sweeps
            return sweeps > (mayWait() ? idleSweeps : handshakeSweeps) ? .closeNow : .none
        }
        guard isGreeted else {
            return sweeps - lastUnusedSweep > handshakeSweeps ? .closeUngreeted : .none
        }
        if let headBeganInSweep, isOverdue(headBeganInSweep) { return .closeStalledHead }
        guard sweeps - lastPingSweep >= pingSweeps else { return .none }
        guard !isAwaitingPong else { return .closeSilent }
        lastPingSweep = sweeps
        isAwaitingPong = true
        return .ping
    }
}
