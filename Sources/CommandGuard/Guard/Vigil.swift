import CLatchProcess
import Dispatch
import Foundation
import LatchClient

/// The last task of a guard or keeper: it stays until latchctl has left the latch. If latchctl dies
/// first, it reports the crash to the cluster.
struct Vigil {
    /// A living latchctl writes one byte to this pipe before it closes it. Nobody reads the byte,
    /// so keeper and guard both see it.
    var pipe: Int32 = -1
    /// The ticket of the lease. Empty: there is nothing to report.
    var ticket: String = ""

    /// The end of a wait that begins now. It outlasts an election.
    private static var limit: DispatchTime { DispatchTime.now() + DispatchTimeInterval.seconds(5) }
    private static let preparation: DispatchGroup = DispatchGroup()
    private static let certificate: OwnCertificate? = getenv(DefaultEndpoints.tlsVariable).flatMap {
        $0.pointee == 0 ? nil : OwnCertificate(directory: String(cString: $0))
    }

    /// Loads the certificate, which would take half of a takeover. Another thread does that, so a
    /// hung disk does not delay the guard. No fork may follow.
    func prepare() {
        guard !ticket.isEmpty, Self.certificate != nil else { return }
        let load: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = { _ in
            Vigil.certificate?.prepare()
            Vigil.preparation.leave()
            return nil
        }
        var thread: pthread_t = pthread_t()
        Self.preparation.enter()
        if pthread_create(&thread, nil, load, nil) != 0 { Self.preparation.leave() }
    }

    /// Call it only when the kernel has confirmed that no process of the command is left.
    func keep() -> Never {
        var source: pollfd = pollfd(fd: pipe, events: Int16(POLLIN), revents: 0)
        while pipe >= 0, poll(&source, 1, -1) < 0, errno == EINTR {}
        if source.revents == Int16(POLLHUP) {
            DeadlineFile.removeInherited()
            // The other thread must have closed its own files.
            if !ticket.isEmpty, Self.preparation.wait(timeout: Self.limit) == .success {
                leaveCaller()
                report()
            }
        }
        _exit(0)
    }

    /// Gives up the caller's pipes, locks, terminal and folder.
    private func leaveCaller() {
        // No connection may get the number of a standard stream, and /dev/null may be missing.
        for stream: Int32 in 0...2 { _ = dup2(pipe, stream) }
        let numbers: [Int32] = (try? Descendants.numbers(in: "/proc/self/fd")) ?? []
        for number in numbers where number > 2 { close(number) }
        _ = setsid()
        _ = chdir("/")
    }

    /// Signals stay blocked, because a service manager sends SIGTERM to all that a dead latchctl
    /// has left.
    private func report() {
        let isDone: DispatchSemaphore = DispatchSemaphore(value: 0)
        Task.detached { [ticket] in
            var settings: LatchSettings = LatchSettings()
            settings.isLogged = false
            settings.certificate = Self.certificate
            // latchctl has put its addresses and its absolute directory into the environment.
            try? await LatchCluster(settings: settings).reportCrash(ticket: ticket)
            isDone.signal()
        }
        _ = isDone.wait(timeout: Self.limit)
    }
}
