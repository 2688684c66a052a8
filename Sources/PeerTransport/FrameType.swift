/// The byte after a frame's length. It names a layout of `Docs/Internals/PeerProtocol.md`.
///
/// A number never gets a second meaning. An unknown type closes the connection.
package enum FrameType: UInt8, CaseIterable, Sendable {
    // The frames of the connection itself.
    case hello = 0x01
    case welcome = 0x02
    case refusal = 0x03
    case confirm = 0x04
    case ping = 0x05
    case pong = 0x06
    /// The dialler's addresses, once the connection is established.
    case introduction = 0x07
    /// A node without data asks to join the cluster; the answer.
    case join = 0x08
    case admission = 0x09
    // One type for each case of `Message.Body`.
    case requestVote = 0x10
    case requestVoteReply = 0x11
    case appendEntries = 0x12
    case appendEntriesReply = 0x13
    case installSnapshot = 0x14
    case installSnapshotReply = 0x15
    case timeoutNow = 0x16
    // Frames between nodes that are not in the Raft paper.
    case proposals = 0x20
    case proposalsRefused = 0x21
    case readIndexRequest = 0x22
    case readIndexReply = 0x23
    case stateDigest = 0x24
    case renewalsPromised = 0x25
}

/// Limits on the bytes that a peer can make this process read or allocate.
package enum WireLimits {
    /// The size of a frame's length field, in bytes.
    package static let lengthBytes = 4
    /// The bytes that the length counts besides the body: the type and the checksum.
    package static let overheadBytes = 5
    /// The largest length field before a connection is established.
    package static let handshakeFrameBytes = 1024
    /// The size limit of a cluster name and of a refusal's text, in bytes of UTF-8.
    package static let textBytes = 512
    /// The largest term or index. Larger ones are refused, so that sums cannot overflow.
    package static let largestNumber: UInt64 = 1 << 62
    /// The largest number of entries in one AppendEntries.
    package static let entryCount = 1 << 18
    /// The largest number of commands in one forwarded batch.
    package static let proposalCount = 1 << 16
}
