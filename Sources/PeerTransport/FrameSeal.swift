import LatchCoding

/// Computes the checksums of one direction of one connection.
///
/// After the handshake, a checksum also covers the nonces of both sides, the direction and the
/// frame's number. So frames from another connection, and repeated, missing or reordered frames,
/// have a wrong checksum. This detects accidents and old bytes. It does not authenticate, because
/// anyone can compute a CRC.
package struct FrameSeal: Sendable {
    /// The direction in which the frames travel.
    package enum Direction: UInt8, Sendable {
        case fromDialler = 1
        case fromListener = 2
    }

    private var base = CRC32C()
    /// The number of the next frame; nil during the handshake.
    private var nextNumber: UInt64?

    /// The seal for the frames of the handshake: a plain CRC32C over type and body.
    package static var unbound: FrameSeal { FrameSeal() }

    private init() {}

    /// Creates the seal for the frames after the handshake. The first one has number 0.
    package init(diallerNonce: UInt64, listenerNonce: UInt64, direction: Direction) {
        base.update(diallerNonce)
        base.update(listenerNonce)
        base.update(direction.rawValue)
        nextNumber = 0
    }

    /// Returns the checksum of the next frame, whose type and body are `bytes`.
    package mutating func next(over bytes: UnsafeRawBufferPointer) -> UInt32 {
        var crc = base
        if let number = nextNumber {
            crc.update(number)
            nextNumber = number &+ 1
        }
        crc.update(bytes)
        return crc.value
    }
}
