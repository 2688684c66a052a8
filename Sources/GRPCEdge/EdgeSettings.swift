package import Sockets

/// The address and the limits of a gRPC server. The limits suit a small cluster on a LAN.
package struct EdgeSettings: Sendable {
    /// The address to listen on.
    package var endpoint: Endpoint
    /// The size limit of a request message, in bytes. A larger message ends the call with
    /// RESOURCE_EXHAUSTED.
    package var maximumRequestBytes = 4 << 20
    /// The limit on the bytes of incomplete and waiting request messages, for all connections
    /// together. One IP address gets at most nine tenths of it.
    package var maximumBufferedRequestBytes = 256 << 20
    /// The bytes that one call may queue for a slow client. A call that queues more is cancelled.
    package var maximumBufferedBytesPerCall = 8 << 20
    /// The bytes that the calls of one connection may queue. A call that exceeds this is cancelled.
    package var maximumBufferedBytesPerConnection = 64 << 20
    /// The number of calls that may be open at once on one connection. Stock clients put all
    /// calls on one connection, and at this limit even the call that frees a latch waits.
    package var maximumConcurrentStreams = 16_384
    /// The size limit of a request's header list, in bytes, counted as in RFC 9113 §6.5.2.
    package var maximumHeaderListBytes = 16 << 10
    /// The number of connections that may be open at once. The server closes any further one.
    package var maximumConnections = 4096
    /// The number of connections that may be open at once from one IP address (N17).
    ///
    /// Nil: nine tenths of `maximumConnections`, so that no address can lock out the others.
    package var maximumConnectionsPerAddress: Int?
    /// The number of frames without work that a connection may send beyond those that its requests
    /// and answers allow. These are PING, SETTINGS, PRIORITY, WINDOW_UPDATE and empty DATA frames.
    package var maximumIdleFrames = 10_000
    /// The number of rapid resets that a connection may send in one sweep. Also the number of
    /// streams that it may make the server reset at once; each sweep gives a thirtieth back.
    package var maximumResets = 2_000
    /// The interval between PING frames. The server closes a connection that has sent nothing
    /// since a PING when the next one is due.
    package var pingIntervalSeconds = 30
    /// The time limit for a TLS handshake or an HTTP/2 preface that has begun. The server closes a
    /// connection that exceeds it.
    package var handshakeTimeoutMilliseconds = 10_000
    /// The time limit for a request to arrive and for a client to read.
    ///
    /// - Incomplete headers: the server closes the connection.
    /// - An incomplete message: the server answers DEADLINE_EXCEEDED.
    /// - Calls that only wait for their client to read: the server resets them if the client has
    ///   not taken half of the waiting bytes.
    package var requestTimeoutMilliseconds = 30_000
    /// The certificates of this server. Nil: it speaks plaintext, and serves everybody.
    package var credentials: LiveCredentials?
    /// Whether to serve strangers all the same, and to report them.
    package var servesStrangers = false
    /// Whether the service wants to judge callers without a certificate by itself.
    /// Nil: that is not known yet, and they should try again.
    package var admitsStrangers: @Sendable () -> Bool? = { false }
    /// The header field by which a request may name the server it wants. Nil: none.
    package var addressee: Addressee?
    /// The paths for plain HTTP. Nil: none.
    package var gateway: Gateway?
    /// Whether a timer sweeps the connections. Without it, no time limit runs until a test sweeps.
    var sweepsByTimer: Bool = true

    package init(endpoint: Endpoint = .loopback(port: 0)) {
        self.endpoint = endpoint
    }

    /// The limit for one address, with the default applied.
    var connectionsPerAddress: Int {
        maximumConnectionsPerAddress ?? Self.shareOfOneAddress(of: maximumConnections)
    }

    /// Returns nine tenths of `total`.
    package static func shareOfOneAddress(of total: Int) -> Int {
        total - total / 10
    }
}
