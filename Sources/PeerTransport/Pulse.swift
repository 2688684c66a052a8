import NIOCore

/// The listener's side of the keep-alive: when a pong is due, and when a connection is dead.
struct Pulse {
    /// An older dialler takes a repeated pong for nonsense.
    private static let levelOfRepeats: UInt8 = 5

    private(set) var owesPong: Bool = false
    private var newestPing: UInt64 = 0
    private var wasPinged: Bool = true
    private var mayRepeat: Bool = false
    private var silentTicks: Int = 0
    private var silentTicksAllowed: Int = .max
    /// The whole ticks from the Welcome to the Confirm.
    private var handshakeTicks: Int = 0

    init() {}

    /// Begins at the Confirm.
    init(after hello: Hello, welcomedAt: NIODeadline, with limits: PeerTransport.Configuration) {
        mayRepeat = min(hello.level, limits.level) >= Self.levelOfRepeats
        silentTicksAllowed = limits.silentTicks(
            for: hello.kind, dialledWith: hello.linkTimeoutMilliseconds)
        handshakeTicks = limits.wholeTicks(since: welcomedAt)
    }

    mutating func noteBytes() { silentTicks = 0 }

    mutating func notePing(_ number: UInt64) {
        (newestPing, wasPinged, owesPong) = (number, true, true)
    }

    mutating func takePong() -> UInt64 {
        owesPong = false
        return newestPing
    }

    /// - Parameter roundTripTicks: The round trip of this node's own link to the peer.
    /// - Returns: Whether the connection is alive.
    mutating func tick(roundTripTicks: Int) -> Bool {
        // On a narrow link the pings wait behind large frames, whose bytes show life as well.
        if mayRepeat, silentTicks == 0, !wasPinged { owesPong = true }
        wasPinged = false
        silentTicks += 1
        let slack: Int = PeerTransport.roundTripsOfSilence * max(handshakeTicks, roundTripTicks)
        return silentTicks - slack < silentTicksAllowed
    }
}
