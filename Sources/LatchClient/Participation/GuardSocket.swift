import Foundation
import NIOCore
import Synchronization

/// The socket of `latchctl guard`, which ends the leases of a process that has crashed.
package enum GuardSocket {
    package static let variable: String = "LATCHD_GUARD"

    /// The path in the environment of this process.
    static var inherited: String? { getenv(variable).map { String(cString: $0) } }

    /// Sends one line. It never waits, and ignores every error: the TTL then applies.
    fileprivate static func tell(_ text: String, at path: String?) {
        #if canImport(Glibc)
        guard let path, !path.isEmpty, let address = try? SocketAddress(unixDomainSocketPath: path)
        else { return }
        let kind: UInt32 = SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue
        let descriptor: Int32 = socket(AF_UNIX, Int32(kind), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        guard address.withSockAddr({ connect(descriptor, $0, socklen_t($1)) }) == 0 else { return }
        let line: [UInt8] = Array("\(getpid()) \(text)\n".utf8)
        _ = send(descriptor, line, line.count, Int32(MSG_NOSIGNAL))
        #endif
    }
}

/// The name of a lease in the report of a crash. It is valid only in the lease's own cluster.
final class CrashTicket: Sendable {
    let text: String
    private let path: String?
    private let hasEnded: Atomic<Bool> = Atomic(false)

    /// Registers the ticket at the guard with this socket. Nil if the node has given none.
    init?(registering text: String, at path: String?) {
        guard !text.isEmpty else { return nil }
        self.text = text
        self.path = path
        GuardSocket.tell(text, at: path)
    }

    /// Call it when the servers have confirmed the end of the lease.
    func noteEnd() {
        guard !hasEnded.exchange(true, ordering: .relaxed) else { return }
        GuardSocket.tell("\(text) ended", at: path)
    }
}
