import Dispatch
import NIOCore
import Sockets
import Synchronization

/// The certificate of this program. It is read again for each new connection.
package final class OwnCertificate: Sendable {
    private let directory: String
    private let known = Mutex<LiveCredentials?>(nil)
    private let last: LastKnown<Credentials> = LastKnown()
    private let queue: DispatchQueue = DispatchQueue(label: "latchd.certificate")

    /// - Parameter directory: The directory with `ca.crt`, `tls.crt` and `tls.key`.
    package init(directory: String) { self.directory = directory }

    /// Reads and checks the files now, so that a connection only compares them. It may block.
    package func prepare() { _ = try? read() }

    /// Whether the files could be used at some time.
    var wasRead: Bool { known.withLock { $0 != nil } }

    /// Reads the certificate on a thread of its own, because a file may block.
    func newest(on loop: any EventLoop) -> EventLoopFuture<Credentials> {
        let fresh: EventLoopPromise<Credentials> = loop.makePromise()
        queue.async { fresh.completeWith(Result { try self.read() }) }
        return last.newest(of: fresh.futureResult)
    }

    /// Returns the newest certificate that can be used. Files that are half copied change nothing.
    private func read() throws(TLSFailure) -> Credentials {
        if let live = known.withLock({ $0 }) {
            _ = live.refresh()
            return live.current
        }
        let live: LiveCredentials
        do {
            live = try LiveCredentials(directory: directory)
        } catch {
            throw TLSFailure("the certificate in \(directory) cannot be used: \(error)")
        }
        known.withLock { $0 = live }
        return live.current
    }
}

extension Calls {
    /// The error of a client that has never reached a node, if certificates are a cause. That is a
    /// mistake of its set-up. A client that was connected waits for new files instead.
    var certificateTrouble: LatchError? {
        guard let directory = settings.tls else { return nil }
        var attempts: [LatchError.Attempt] = []
        var cause: LatchError.Attempt?
        for endpoint in endpoints {
            guard let failure = channels.failureFromTheStart(of: endpoint) else { return nil }
            attempts.append(LatchError.Attempt(endpoint: endpoint, reason: failure.description))
            if failure.isAboutCertificates { cause = cause ?? attempts.last }
        }
        guard let cause else { return nil }
        guard channels.certificate?.wasRead == true else {
            return LatchError(.refused, cause.reason)
        }
        return LatchError(
            .refused, "TLS with the certificate in \(printable(directory)) fails at \(cause)",
            attempts: attempts.filter { $0.reason != cause.reason })
    }
}
