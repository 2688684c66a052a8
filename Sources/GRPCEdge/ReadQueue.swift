import NIOCore

/// The busy connections of one event loop, which take turns to read. NIO would read them all before
/// it looks for new input, so a renewal would wait longer with each flooded connection.
///
/// Only that loop may touch it.
final class ReadQueue: @unchecked Sendable {
    /// The size limit of one read: some 50 calls.
    private static let readBytes: Int = 4 << 10
    /// The first read of a flood comes out of turn, so a buffer begins small. A TLS hello fits.
    static let firstBytes: Int = 2 << 10
    static let buffers: AdaptiveRecvByteBufferAllocator = AdaptiveRecvByteBufferAllocator(
        minimum: firstBytes, initial: firstBytes, maximum: readBytes)
    /// The turns that one task gives out.
    private static let readsAtOnce: Int = 4

    private let loop: any EventLoop
    private var waiting: CircularBuffer<Connection> = []
    /// Busy connections may also read as much as the others did, so a crowd does not starve them.
    private var bytesOfOthers: Int = 0

    init(on loop: any EventLoop) { self.loop = loop }

    /// Closed connections count until their turn, so the queue stays long while a flood ends.
    var isLong: Bool { waiting.count > 16 }

    /// Notes a read. A connection is busy if its read is large and begins a call. So renewals on
    /// an open stream make no connection busy.
    func note(_ bytes: Int, of connection: Connection, withCall: Bool) {
        guard bytes >= 512, withCall else { return bytesOfOthers += bytes }
        if waiting.isEmpty {
            bytesOfOthers = 0
            loop.execute { self.advance() }
        }
        if connection.turnsToWait == 0 { waiting.append(connection) }
        // A record of TLS can take several reads.
        connection.turnsToWait += max(1, bytes / Self.readBytes)
    }

    private func advance() {
        for _ in 0..<Self.readsAtOnce + bytesOfOthers / Self.readBytes {
            guard let connection = waiting.popFirst() else { break }
            connection.turnsToWait -= 1
            if connection.turnsToWait > 0 {
                waiting.append(connection)
            } else {
                connection.readOn()
            }
        }
        bytesOfOthers = 0
        // A loop reads its sockets only when no task is due.
        if !waiting.isEmpty { loop.scheduleTask(in: .microseconds(100)) { self.advance() } }
    }
}
