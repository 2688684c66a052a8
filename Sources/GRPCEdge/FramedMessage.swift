/// A message with its five-byte gRPC prefix: flag 0 (not compressed) and the big-endian length.
package struct FramedMessage: Sendable {
    package var bytes: [UInt8]

    /// The size of the gRPC prefix in bytes.
    package static let prefixBytes = 5

    /// Copies `message` and puts the prefix before it.
    package init(prefixing message: [UInt8]) {
        bytes = []
        bytes.reserveCapacity(message.count &+ Self.prefixBytes)
        bytes.append(0)
        for shift in [24, 16, 8, 0] {
            bytes.append(UInt8(truncatingIfNeeded: message.count >> shift))
        }
        bytes.append(contentsOf: message)
    }

    /// Takes bytes that start with five reserved bytes, and writes the prefix there. This copies
    /// nothing if the caller gives up its only reference.
    package init(framed: consuming [UInt8]) {
        precondition(framed.count >= Self.prefixBytes, "the gRPC prefix needs five reserved bytes")
        bytes = framed
        let length = UInt32(truncatingIfNeeded: bytes.count &- Self.prefixBytes)
        bytes.withUnsafeMutableBytes { raw in
            raw[0] = 0
            raw.storeBytes(of: length.bigEndian, toByteOffset: 1, as: UInt32.self)
        }
    }
}
