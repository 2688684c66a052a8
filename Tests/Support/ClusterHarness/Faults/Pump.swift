import NIOCore

/// The waiting bytes in one direction of a connection, each with the time at which it may pass.
final class Pump {
    private var waiting: CircularBuffer<(due: NIODeadline, bytes: ByteBuffer)> = []
    private var size = 0
    /// The time of the last bandwidth calculation, and the bytes that may still pass.
    private var counted = NIODeadline.now()
    private var allowance = 0
    var destination: (any Channel)?
    var isScheduled = false

    private static let capacity = 128 * 1024

    var hasBytes: Bool { size > 0 }
    var hasRoom: Bool { size < Self.capacity }

    func append(_ bytes: ByteBuffer, delayMilliseconds: Int) {
        size += bytes.readableBytes
        // Jitter never changes the order, as with TCP.
        let due = max(
            NIODeadline.now() + .milliseconds(Int64(delayMilliseconds)),
            waiting.last?.due ?? NIODeadline.uptimeNanoseconds(0))
        waiting.append((due, bytes))
    }

    /// Reads an integer at an offset of the waiting bytes. Returns nil if there are too few bytes.
    func peek<Value: FixedWidthInteger>(at offset: Int) -> Value? {
        var all = ByteBuffer()
        for (_, bytes) in waiting { all.writeImmutableBuffer(bytes) }
        return all.getInteger(at: offset)
    }

    /// Sends the bytes that the policy allows now, and returns their number.
    func send(under policy: LinkPolicy) -> Int {
        let now = NIODeadline.now()
        refill(policy, now)
        guard let destination, !policy.isSilent else { return 0 }
        var sent = 0
        while let first = waiting.first, first.due <= now {
            let most = policy.bytesPerSecond == nil ? Int.max : allowance
            guard most > 0 else { break }
            if first.bytes.readableBytes <= most {
                waiting.removeFirst()
                sent += first.bytes.readableBytes
                allowance -= policy.bytesPerSecond == nil ? 0 : first.bytes.readableBytes
                destination.write(first.bytes, promise: nil)
            } else if let part = waiting[waiting.startIndex].bytes.readSlice(length: most) {
                sent += most
                allowance = 0
                destination.write(part, promise: nil)
            }
        }
        size -= sent
        if sent > 0 { destination.flush() }
        return sent
    }

    /// Sends half of the next bytes, for a connection that ends in the middle of a frame.
    func sendHalf() {
        guard let destination, let first = waiting.first else { return }
        let half = first.bytes.getSlice(
            at: first.bytes.readerIndex, length: first.bytes.readableBytes / 2)
        if let half { destination.writeAndFlush(half, promise: nil) }
    }

    private func refill(_ policy: LinkPolicy, _ now: NIODeadline) {
        guard let rate = policy.bytesPerSecond else { return counted = now }
        let earned = Int((now - counted).nanoseconds / 1_000) * rate / 1_000_000
        // Keep fractions of a byte for the next calculation.
        guard earned > 0 else { return }
        counted = now
        // At most the bytes of a tenth of a second can accumulate.
        allowance = min(allowance + earned, max(rate / 10, 1))
    }
}
