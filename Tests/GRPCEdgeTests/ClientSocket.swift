#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// The reason why a test's own client gave up.
enum ClientFailure: Error {
    case system(String, Int32)
    case timedOut(String)
    case protocolError(Int)
}

/// A TCP connection to 127.0.0.1 without a library in between, so that it can misbehave.
final class ClientSocket {
    private let descriptor: Int32
    /// Whether the peer has closed or reset the connection.
    private(set) var isClosed = false
    /// Whether all bytes are read that the server sent before it closed.
    private(set) var isReadOver = false

    /// Connects. `source` is the last byte of the local address, 127.0.0.x.
    init(port: Int, source: UInt32? = nil) throws {
        #if canImport(Glibc)
        let stream = Int32(SOCK_STREAM.rawValue)
        #else
        let stream = SOCK_STREAM
        #endif
        descriptor = socket(AF_INET, stream, 0)
        guard descriptor >= 0 else { throw ClientFailure.system("socket", errno) }
        if let source { try use("bind", bind, host: source, port: 0) }
        try use("connect", connect, host: 1, port: port)
        _ = fcntl(descriptor, F_SETFL, fcntl(descriptor, F_GETFL) | O_NONBLOCK)
        var one: Int32 = 1
        setsockopt(
            descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, socklen_t(MemoryLayout<Int32>.size))
    }

    deinit { _ = close(descriptor) }

    /// Makes a system call with the address 127.0.0.`host`.
    private func use(
        _ name: String, _ call: (Int32, UnsafePointer<sockaddr>, socklen_t) -> Int32,
        host: UInt32, port: Int
    ) throws {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(port).bigEndian
        address.sin_addr.s_addr = (UInt32(0x7F00_0000) + host).bigEndian
        let result = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                call(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard result == 0 else { throw ClientFailure.system(name, errno) }
    }

    /// Waits at most `milliseconds` until the socket can be read or written.
    func wait(toWrite: Bool, toRead: Bool = true, milliseconds: Int32) {
        let events = (toRead ? Int16(POLLIN) : 0) | (toWrite ? Int16(POLLOUT) : 0)
        var entry = pollfd(fd: descriptor, events: events, revents: 0)
        _ = poll(&entry, 1, milliseconds)
    }

    /// Writes as many bytes as the socket takes now.
    func writeSome(_ bytes: UnsafeRawBufferPointer) -> Int {
        guard !isClosed, !bytes.isEmpty else { return 0 }
        #if canImport(Glibc)
        let flags = Int32(MSG_NOSIGNAL)
        #else
        let flags: Int32 = 0
        #endif
        let count = send(descriptor, bytes.baseAddress, bytes.count, flags)
        if count < 0, errno != EAGAIN, errno != EWOULDBLOCK { isClosed = true }
        return max(count, 0)
    }

    /// Reads the bytes that are there now.
    func readSome() -> [UInt8] {
        guard !isReadOver else { return [] }
        return [UInt8](unsafeUninitializedCapacity: 64 << 10) { buffer, filled in
            let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
            if count == 0 || (count < 0 && errno != EAGAIN && errno != EWOULDBLOCK) {
                isClosed = true
                isReadOver = true
            }
            filled = max(count, 0)
        }
    }
}

/// The guard against a hang. No test depends on this time.
let patience = Duration.seconds(60)

/// Polls `condition` until it is true.
func eventually(_ what: String, _ condition: () throws -> Bool) throws {
    let end = ContinuousClock.now + patience
    while try !condition() {
        guard ContinuousClock.now < end else { throw ClientFailure.timedOut(what) }
        _ = poll(nil, 0, 1)
    }
}
