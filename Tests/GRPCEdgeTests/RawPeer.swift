/// A peer that writes its own HTTP/2 frames, valid or not.
final class RawPeer {
    let socket: ClientSocket
    private(set) var received: [UInt8] = []

    static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    /// Connects. Sends a valid preface unless `greets` is false.
    init(port: Int, greets: Bool = true, source: UInt32? = nil) throws {
        socket = try ClientSocket(port: port, source: source)
        if greets { send(Self.preface + Self.frame(4, flags: 0, stream: 0, [])) }
    }

    /// Writes `bytes`, and reads in between if `reads` is true. Stops when all bytes are written,
    /// the server closes, or the socket takes nothing for the time `stall`.
    @discardableResult
    func send(_ bytes: [UInt8], reads: Bool = true, stall: Duration = patience) -> Bool {
        var offset = 0
        var end = ContinuousClock.now + stall
        while offset < bytes.count, !socket.isClosed {
            let count = bytes.withUnsafeBytes {
                socket.writeSome(UnsafeRawBufferPointer(rebasing: $0[offset...]))
            }
            offset += count
            if reads { receive() }
            if count > 0 {
                end = .now + stall
            } else if ContinuousClock.now < end {
                socket.wait(toWrite: true, toRead: reads, milliseconds: 50)
            } else {
                break
            }
        }
        return offset == bytes.count
    }

    /// Reads the bytes that are there now.
    func receive() {
        received += socket.readSome()
    }

    /// Reads until `condition` is true.
    func run(_ what: String, until condition: () throws -> Bool) throws {
        try eventually(what) {
            receive()
            return try condition()
        }
    }

    /// Reads until the server's SETTINGS frame has arrived (RFC 9113 §3.4).
    func waitForSettings() throws { try run("the server's SETTINGS") { count(ofType: 4) > 0 } }

    /// Reads until the server has closed.
    func waitForClose() throws { try run("the server closes") { socket.isReadOver } }

    /// Waits until the server has read all that was sent before.
    func catchUp() throws {
        let before = count(ofType: 6)
        send(Self.ping)
        try run("the answer to a ping") { count(ofType: 6) > before }
    }

    /// The number of frames of a type that were received so far.
    func count(ofType type: UInt8) -> Int { frames.count { $0.type == type } }

    /// The error codes of the GOAWAY frames received so far (RFC 9113 §6.8).
    var goAwayCodes: [UInt32] {
        frames.filter { $0.type == 7 }.map { frame in
            frame.payload.dropFirst(4).prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
        }
    }

    /// The error codes of the RST_STREAM frames received so far (RFC 9113 §6.4).
    var resetCodes: [UInt32] {
        frames.filter { $0.type == 3 }.map { frame in
            frame.payload.prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
        }
    }

    static let ping = frame(6, flags: 0, stream: 0, [1, 2, 3, 4, 5, 6, 7, 8])

    /// The code for a peer that asks for too much (RFC 9113 §7).
    static let enhanceYourCalm: UInt32 = 0xB
    /// The code for a window beyond 2³¹ - 1 (RFC 9113 §6.9.1).
    static let flowControlError: UInt32 = 3

    private var frames: [(type: UInt8, payload: ArraySlice<UInt8>)] {
        var frames: [(type: UInt8, payload: ArraySlice<UInt8>)] = []
        var rest = received[...]
        while rest.count >= 9 {
            let start = rest.startIndex
            let length = Int(rest[start]) << 16 | Int(rest[start + 1]) << 8 | Int(rest[start + 2])
            frames.append((rest[start + 3], rest.dropFirst(9).prefix(length)))
            rest = rest.dropFirst(9 + length)
        }
        return frames
    }

    /// One frame (RFC 9113 §4.1).
    static func frame(
        _ type: UInt8, flags: UInt8, stream: UInt32, _ payload: [UInt8]
    ) -> [UInt8] {
        let length = payload.count
        var bytes = [UInt8(length >> 16 & 255), UInt8(length >> 8 & 255), UInt8(length & 255)]
        bytes += [type, flags]
        bytes += [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: stream >> $0) }
        return bytes + payload
    }

    /// A field as a literal without indexing (RFC 7541 §6.2.2). Name and value must be shorter than
    /// 127 bytes.
    static func field(_ name: String, _ value: String) -> [UInt8] {
        [0, UInt8(name.utf8.count)] + name.utf8 + [UInt8(value.utf8.count)] + value.utf8
    }

    /// The header block of a call.
    static func requestBlock(_ path: String) -> [UInt8] {
        field(":method", "POST") + field(":scheme", "http") + field(":path", path)
            + field(":authority", "test") + field("content-type", "application/grpc")
            + field("te", "trailers")
    }

    /// A HEADERS frame that opens a call on `stream`. The call may send a body.
    static func open(_ path: String, stream: UInt32) -> [UInt8] {
        frame(1, flags: 4, stream: stream, requestBlock(path))
    }

    /// A whole request with an empty message.
    static func call(_ path: String, stream: UInt32) -> [UInt8] {
        open(path, stream: stream) + frame(0, flags: 1, stream: stream, [0, 0, 0, 0, 0])
    }

    /// A RST_STREAM frame with the code CANCEL.
    static func cancel(_ stream: UInt32) -> [UInt8] {
        frame(3, flags: 0, stream: stream, [0, 0, 0, 8])
    }
}
