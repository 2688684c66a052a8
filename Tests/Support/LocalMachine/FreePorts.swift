import Synchronization

#if canImport(Glibc)
import Glibc
#else
import Darwin
#endif

/// Ports on 127.0.0.1 on which no process listens. A port belongs to this process until its end, so
/// nobody else gets it, not even while its server is down.
///
/// They are above the ports that Linux gives to outgoing connections (32768 to 60999). Such a
/// connection could otherwise take the port before the server does. The scripts take theirs below.
///
/// No socket is bound to test a port. A process that another test starts at that moment would
/// inherit the socket, and keep the port for its whole life.
package enum FreePorts {
    private static let range = 61_000..<65_536
    private static let next = Atomic<Int>(Int.random(in: 0..<range.count))
    private static let last = next.load(ordering: .relaxed) + range.count

    /// The file with one byte for each port, which all test processes share. The lock of a byte
    /// ends with its process, and no child inherits it.
    private static let claims: Int32 = {
        let (path, flags) = (P_tmpdir + "/latchd-test-ports", O_RDWR | O_CLOEXEC | O_NOFOLLOW)
        let new = open(path, flags | O_CREAT | O_EXCL, 0o666)
        if new >= 0 { fchmod(new, 0o666) }
        let file = new >= 0 ? new : open(path, flags)
        precondition(file >= 0, "\(path) cannot be opened")
        return file
    }()

    package static func take(_ count: Int) -> [Int] {
        (0..<count).map { _ in takeOne() }
    }

    package static func takeOne() -> Int {
        while next.load(ordering: .relaxed) < last {
            let number = next.wrappingAdd(1, ordering: .relaxed).oldValue
            let port = range.lowerBound + number % range.count
            if claim(port), !isServed(port) { return port }
        }
        fatalError("all ports from \(range.lowerBound) to \(range.upperBound - 1) are in use")
    }

    private static func claim(_ port: Int) -> Bool {
        var lock = flock()
        (lock.l_type, lock.l_start, lock.l_len) = (Int16(F_WRLCK), off_t(port), 1)
        return fcntl(claims, F_SETLK, &lock) == 0
    }

    /// Returns whether the port may be in use: a connection to it is not refused.
    package static func isServed(_ port: Int) -> Bool {
        #if canImport(Glibc)
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        #else
        let kind = SOCK_STREAM
        #endif
        let descriptor = socket(AF_INET, kind, 0)
        // Without a descriptor the port cannot be tested. The server will notice if it is in use.
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = in_port_t(port).bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        let result = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        return result == 0 || errno != ECONNREFUSED
    }
}
