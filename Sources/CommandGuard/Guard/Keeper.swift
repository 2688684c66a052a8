import CLatchProcess
import Foundation

/// The parent of a guard that shares the caller's process group, where SIGSTOP and SIGKILL for the
/// job reach it. The keeper continues a stopped guard, and kills what a killed guard has left.
///
/// It has its own session. In the caller's session it would count as a shell that can continue the
/// job, and the kernel would stop jobs that no shell continues.
enum Keeper {
    static let name: String = "lease-keeper"

    /// Divides this process, which must have one thread and block all signals. Returns only in the
    /// child, which is the guard.
    ///
    /// - Parameters:
    ///   - signals: The descriptor from which each of the two reads its own signals.
    /// - Returns: A pipe with a byte for each signal that the keeper gets. It ends with the keeper.
    static func split(_ setup: GuardSetup, signals: Int32) throws(GuardReport) -> Int32 {
        var ends: [Int32] = [0, 0]
        guard latchd_pipe(&ends) == 0 else { throw .failed(.keeper, errno: errno) }
        let child: Int32 = latchd_fork()
        guard child >= 0 else { throw .failed(.keeper, errno: errno) }
        rename(to: child == 0 ? "lease-guard" : name)
        close(ends[child == 0 ? 1 : 0])
        if child > 0 { keep(child, setup, signals: signals, pipe: ends[1]) }
        var ready: UInt8 = 0
        guard read(ends[0], &ready, 1) == 1 else { _exit(RunExit.failure) }
        _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
        return ends[0]
    }

    /// Replaces the name and the command line of this process. It must outlive a `pkill -9` that is
    /// meant for latchctl or for the command.
    private static func rename(to name: String) {
        _ = latchd_set_name(name)
        let line: [UInt8] = (try? Descendants.contents(of: "/proc/self/stat")) ?? []
        // The fields 48 and 49 are the addresses of the command line.
        let bounds: [Int] = line.split(separator: UInt8(ascii: " ")).dropFirst(47).prefix(2)
            .compactMap { Int(String(decoding: $0, as: UTF8.self)) }
        guard bounds.count == 2, bounds[0] < bounds[1],
            let start = UnsafeMutablePointer<CChar>(bitPattern: bounds[0])
        else { return }
        _ = strncpy(start, name, bounds[1] - bounds[0] - 1)
    }

    private static func keep(
        _ child: Int32, _ setup: GuardSetup, signals: Int32, pipe: Int32
    ) -> Never {
        setup.hangUp()
        if setup.standsInFor != nil { Descriptors.current.leaveStreams() }
        guard setsid() >= 0 else { _exit(RunExit.failure) }
        _ = fcntl(pipe, F_SETFL, O_NONBLOCK)
        _ = write(pipe, [0] as [UInt8], 1)
        while true {
            var source: pollfd = pollfd(fd: signals, events: Int16(POLLIN), revents: 0)
            poll(&source, 1, -1)
            while case let number = latchd_next_signal(signals), number != 0 {
                if number != SIGCHLD { _ = write(pipe, [UInt8(number)], 1) }
            }
            var state: siginfo_t = siginfo_t()
            guard waitid(P_PID, id_t(child), &state, WEXITED | WSTOPPED | WNOHANG) == 0,
                state.si_signo == SIGCHLD
            else { continue }
            if state.si_code != Int32(CLD_STOPPED) {
                killAll()
                Vigil.keep(at: setup.will)
            }
            kill(child, SIGCONT)
        }
    }

    /// The reaction of keeper and guard to the end of the other one. No process is left after it.
    static func killAll() {
        while Children.collectEnded() {
            try? Children.killDescendants()
            usleep(1_000)
        }
    }
}
