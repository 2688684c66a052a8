import Dispatch
import Foundation
import LatchClient

/// The last task of a guard or keeper: it stays until latchctl has ended. If latchctl has died, it
/// executes the ``Will`` that is left in a pipe.
enum Vigil {
    private static let preparation: DispatchGroup = DispatchGroup()
    private static let folder: String? = DefaultEndpoints.value(of: DefaultEndpoints.tlsVariable)
    private static let certificate: OwnCertificate? = folder.map(OwnCertificate.init)

    /// Loads the certificate, which would take half of a takeover. Another thread does that, so a
    /// hung disk does not delay the guard. No fork may follow.
    static func prepare() {
        guard certificate != nil else { return }
        let load: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = { _ in
            pthread_detach(pthread_self())
            Vigil.certificate?.prepare()
            Vigil.preparation.leave()
            return nil
        }
        var thread: pthread_t = pthread_t()
        preparation.enter()
        if pthread_create(&thread, nil, load, nil) != 0 { preparation.leave() }
    }

    /// Call it only when the kernel has confirmed that no process of the command is left. Signals
    /// stay blocked, because a service manager sends SIGTERM to all that a dead latchctl has left.
    static func keep(at pipe: Int32) -> Never {
        var source: pollfd = pollfd(fd: pipe, events: 0, revents: 0)
        while poll(&source, 1, -1) < 0, errno == EINTR {}
        guard source.revents == Int16(POLLHUP), let will = Will.take(from: pipe) else { _exit(0) }
        DeadlineFile.remove(will.file)
        // The other thread must have closed its own files.
        guard !will.tickets.isEmpty, preparation.wait(timeout: .now() + 5) == .success else {
            _exit(0)
        }
        // Give up the caller's pipes, locks, terminal and folder. No connection may get the number
        // of a standard stream, and /dev/null may be missing.
        for stream: Int32 in 0...2 { _ = dup2(pipe, stream) }
        for number in Descriptors.current.numbers { close(number) }
        _ = (setsid(), chdir("/"))
        var settings: LatchSettings = LatchSettings()
        settings.isLogged = false
        settings.tls = will.tls.isEmpty ? nil : will.tls
        if will.tls == folder { settings.certificate = certificate }
        if let cluster = try? LatchCluster(endpoints: [will.endpoints], settings: settings) {
            let reports: CrashReports = CrashReports(cluster: cluster)
            for ticket in will.tickets { reports.report(ticket) }
            reports.finish()
        }
        _exit(0)
    }
}

/// The leases to end and the file to remove if latchctl dies.
package struct Will: Equatable {
    let endpoints: String
    /// The absolute directory of the certificate. Empty: none.
    let tls: String
    var file: String = ""
    var tickets: [String] = []

    package init(endpoints: String, tls: String) { (self.endpoints, self.tls) = (endpoints, tls) }

    /// Tickets that do not fit into the pipe are left to their TTL.
    func put(into pipe: Int32) {
        let bytes: [UInt8] = ([endpoints, tls, file] + tickets).flatMap { $0.utf8 + [0] }
        _ = write(pipe, bytes, min(bytes.count, 65_536))
    }

    @discardableResult
    static func take(from pipe: Int32) -> Will? {
        var bytes: [UInt8] = [UInt8](repeating: 0, count: 65_536)
        let count: Int = read(pipe, &bytes, bytes.count)
        let texts: [String] = bytes.prefix(max(count, 0))
            .split(separator: 0, omittingEmptySubsequences: false).dropLast()
            .map { String(decoding: $0, as: UTF8.self) }
        guard texts.count >= 3 else { return nil }
        var will: Will = Will(endpoints: texts[0], tls: texts[1])
        (will.file, will.tickets) = (texts[2], Array(texts[3...]))
        return will
    }
}
