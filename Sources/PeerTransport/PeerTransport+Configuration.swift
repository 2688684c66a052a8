package import NIOCore
package import RaftCore
package import Sockets

extension PeerTransport {
    /// Another member and the addresses at which it may listen for peers.
    package struct Peer: Sendable, Equatable {
        package var id: ServerID
        /// The addresses to try in turn, at least one. Each attempt looks up the name again.
        package var endpoints: [Endpoint]

        package init(id: ServerID, endpoint: Endpoint) {
            self.id = id
            endpoints = [endpoint]
        }

        /// Tries each address once in a round. Nil if there is none.
        package init?(id: ServerID, endpoints: [Endpoint]) {
            guard !endpoints.isEmpty else { return nil }
            self.id = id
            self.endpoints = endpoints.reduce(into: []) { all, endpoint in
                if !all.contains(endpoint) { all.append(endpoint) }
            }
        }
    }

    /// The identity of this node, its peers, and the limits of the transport.
    package struct Configuration: Sendable {
        /// The id of the cluster. The handshake refuses servers of another cluster.
        package var clusterID: UInt64
        /// The cluster's name, for log messages.
        package var clusterName: String
        package var serverID: ServerID
        /// The members to connect to from the start. ``PeerTransport/connect(to:level:)`` changes
        /// them.
        package var peers: [Peer]
        /// The address to listen on. For port 0, see ``PeerTransport/boundPort``.
        package var endpoint: Endpoint
        /// The random number of this server's data directory. 0 if there is none.
        package var disk: UInt64 = 0
        /// The newest level that this server knows.
        package var level = ClusterConfiguration.newestLevel
        /// This node's own addresses, which it tells its peers.
        package var introduction: Member?
        /// The digest of the first members. The handshake refuses servers with another digest.
        package var memberDigest: UInt64
        /// The digests of the cluster's lives before it was restored.
        package var formerLives: [UInt64] = []
        /// The time without received bytes after which a link is dead: four ping intervals.
        package var linkTimeoutMilliseconds: UInt64

        /// The certificates of this node. Nil: the links are plaintext.
        package var credentials: LiveCredentials?
        package var names = HostNames.system
        /// The wall clock in milliseconds since 1970, for the comparison with the peers' clocks.
        package var wallClock: @Sendable () -> UInt64 = WallClock.now
        /// The peer protocol versions that this build speaks.
        package var protocolVersions: ClosedRange<UInt16> = 1...1
        /// The largest length field of a frame. 1 MiB of entries and one more entry fit into it.
        package var maximumFrameBytes = 4 << 20
        /// The limit on the queued bytes for a peer that does not read. Further frames are dropped.
        /// Only a stalled peer reaches it, because the core's limit for unacknowledged entries is
        /// lower.
        package var maximumQueuedBytesPerPeer = 16 << 20
        /// The time limit for the handshake on each side (N10). With TLS it takes the dialler
        /// three round trips.
        package var handshakeTimeoutMilliseconds: UInt64 = 30_000
        /// The time for which a silent rival counts. One that runs connects about once a second,
        /// or as often as a slow link allows.
        var rivalMemoryMilliseconds: UInt64
        /// The delay before the second attempt, and the longest delay. It doubles, with jitter.
        package var reconnectDelayMilliseconds: ClosedRange<UInt64> = 10...1_000
        /// The time after which the transport reports a continuing problem with a peer.
        package var troubleMilliseconds: UInt64 = 5_000
        /// The time without a chunk after which a snapshot connection closes.
        package var snapshotIdleMilliseconds: UInt64 = 10_000
        /// The link timeout of a snapshot connection. It is longer because one chunk may take long.
        package var snapshotLinkTimeoutMilliseconds: UInt64 = 15_000
        /// The number of accepted connections that may be in their handshake at once. A new one
        /// replaces the oldest.
        package var maximumUnauthenticatedConnections = 64
        /// The same limit for one IP address (N17).
        package var maximumUnauthenticatedConnectionsPerAddress = 16
        /// Tests raise these two, so that a busy machine reaches no time limit.
        var ticksPerLinkTimeout: UInt64 = 4
        var longestAttemptMilliseconds: UInt64 = PeerTransport.longestAttemptMilliseconds

        package init(
            clusterID: UInt64, clusterName: String, serverID: ServerID, peers: [Peer],
            endpoint: Endpoint, memberDigest: UInt64, linkTimeoutMilliseconds: UInt64
        ) {
            self.clusterID = clusterID
            self.clusterName = clusterName
            self.serverID = serverID
            self.peers = peers
            self.endpoint = endpoint
            self.memberDigest = memberDigest
            self.linkTimeoutMilliseconds = linkTimeoutMilliseconds
            let attempt: UInt64 = min(
                linkTimeoutMilliseconds, PeerTransport.longestAttemptMilliseconds)
            rivalMemoryMilliseconds = max(3_000, attempt)
        }
    }

    /// The time until an attempt is overdue grows with the link timeout, up to this bound.
    static let longestAttemptMilliseconds: UInt64 = 10_000

    /// A connection may be silent for so many round trips beyond the link timeout. TCP waits for
    /// one when its window is full, and for up to three before it repeats a lost packet.
    static let roundTripsOfSilence: Int = 3
}

extension PeerTransport.Configuration {
    var handshakeRules: HandshakeRules {
        HandshakeRules(
            protocolVersions: protocolVersions, clusterID: clusterID, clusterName: clusterName,
            serverID: serverID, memberDigest: memberDigest, disk: disk, level: level,
            formerLives: formerLives, linkTimeoutMilliseconds: linkTimeoutMilliseconds)
    }

    var handshakeTimeout: TimeAmount { .bounded(milliseconds: handshakeTimeoutMilliseconds) }

    /// The time for a peer to accept a connection, and again to answer the Hello, before the next
    /// attempt begins. After a lost packet, a new attempt beats the system's retry.
    package var attemptTimeout: TimeAmount {
        .bounded(milliseconds: min(max(linkTimeoutMilliseconds, 500), longestAttemptMilliseconds))
    }

    var backOff: BackOff {
        BackOff(
            first: .bounded(milliseconds: reconnectDelayMilliseconds.lowerBound),
            longest: .bounded(milliseconds: reconnectDelayMilliseconds.upperBound))
    }

    /// The time between ticks: a quarter of the link timeout. So the fourth tick without received
    /// bytes is in the last quarter.
    var tickInterval: TimeAmount {
        .bounded(milliseconds: max(1, linkTimeoutMilliseconds / ticksPerLinkTimeout))
    }

    /// Returns the number of ticks without received bytes after which a link is dead.
    func silentTicks(for kind: ConnectionKind) -> Int {
        switch kind {
        case .main: Int(ticksPerLinkTimeout)
        case .snapshot: ticks(in: snapshotLinkTimeoutMilliseconds)
        }
    }

    /// Returns the same number for a connection whose dialler has its own link timeout. At most an
    /// hour counts, because the value comes from outside.
    func silentTicks(for kind: ConnectionKind, dialledWith milliseconds: UInt32) -> Int {
        max(silentTicks(for: kind), ticks(in: min(UInt64(milliseconds), 3_600_000)))
    }

    /// The number of ticks without a chunk after which a snapshot connection closes.
    var idleTicks: Int { ticks(in: snapshotIdleMilliseconds) }

    func wholeTicks(since moment: NIODeadline) -> Int {
        Int((NIODeadline.now() - moment).nanoseconds / tickInterval.nanoseconds)
    }

    private func ticks(in milliseconds: UInt64) -> Int {
        let tick = UInt64(max(1, tickInterval.nanoseconds / 1_000_000))
        return max(4, Int(clamping: milliseconds / tick))
    }
}

extension TimeAmount {
    /// Returns an amount of at most one day, so that no configured value can overflow.
    static func bounded(milliseconds: UInt64) -> TimeAmount {
        .milliseconds(Int64(min(milliseconds, 86_400_000)))
    }
}
