/// The effect of a fault on the bytes in one direction of a link.
package struct LinkPolicy: Hashable, Sendable {
    /// Whether no bytes arrive. The sender is not notified. The bytes wait until this ends, like
    /// packets that TCP sends again.
    package var isSilent = false
    /// The delay of the bytes.
    package var delayMilliseconds = 0
    /// The largest random addition to the delay. Bytes still arrive in order.
    package var jitterMilliseconds = 0
    /// The bandwidth limit in bytes per second, small for a slow reader. Nil: no limit.
    package var bytesPerSecond: Int?
    /// Whether to cut the next bytes in half and to close the connection after the first half.
    package var cutsInMidFrame = false

    package init(
        isSilent: Bool = false, delayMilliseconds: Int = 0, jitterMilliseconds: Int = 0,
        bytesPerSecond: Int? = nil, cutsInMidFrame: Bool = false
    ) {
        self.isSilent = isSilent
        self.delayMilliseconds = delayMilliseconds
        self.jitterMilliseconds = jitterMilliseconds
        self.bytesPerSecond = bytesPerSecond
        self.cutsInMidFrame = cutsInMidFrame
    }

    package static let clear = LinkPolicy()
    package static let silent = LinkPolicy(isSilent: true)
}

/// One direction between two parties. A party is a node's id, or 0 for all clients.
package struct Direction: Hashable, Sendable, CustomStringConvertible {
    package let from: Int
    package let to: Int

    package init(_ from: Int, _ to: Int) {
        self.from = from
        self.to = to
    }

    package static let clients = 0
    package var reversed: Direction { Direction(to, from) }
    package var description: String { "\(from)→\(to)" }
}
