import CLatchProcess
import Foundation
import LatchConsole

/// The first code in the new process. It does what `posix_spawn` cannot do, and then replaces
/// itself with the command.
package struct Trampoline {
    /// The first argument of this mode. ``arguments`` has the others.
    package static let mode = "__exec"

    /// The pid of the guard. The command must not run without it.
    var guardID: Int32 = getpid()
    /// From this moment on the command must not start.
    var latestStart: BootTime
    /// The descriptor for the report that the command did not start. Negative: no report.
    var report: Int32
    var command: [UnsafeMutablePointer<CChar>]

    package static func main() -> Never {
        guard let trampoline = Trampoline(rawArguments) else {
            Console.complain("latchctl: \(mode) is for latchctl run alone")
            exit(RunExit.failure)
        }
        trampoline.run()
    }

    /// Runs in a copy of the guard, which is quicker than a new start of this program. The guard
    /// has one thread.
    ///
    /// - Returns: The new process, which waits for a byte in the pipe `gate`.
    func split(_ setup: GuardSetup) throws(GuardReport) -> (pid: Int32, gate: Int32) {
        var ends: [Int32] = [0, 0]
        guard latchd_pipe(&ends) == 0 else { throw .failed(.command, errno: errno) }
        let child: Int32 = latchd_fork()
        guard child >= 0 else { throw .failed(.command, errno: errno) }
        close(ends[child == 0 ? 1 : 0])
        if child > 0 {
            if !setup.sharesGroup, setpgid(child, child) != 0 {
                throw .failed(.command, errno: errno)
            }
            return (child, ends[1])
        }
        var byte: UInt8 = 0
        guard read(ends[0], &byte, 1) == 1 else { _exit(RunExit.failure) }
        if let former: Int32 = setup.standsInFor { latchd_stand_in_for(former) }
        var blocked: sigset_t = SignalState.set(setup.signals.blocked)
        latchd_reset_signals(setup.signals.ignored, &blocked)
        run()
    }

    private func run() -> Never {
        // If the guard is killed, the kernel kills the command.
        _ = latchd_signal_at_parents_death(SIGKILL)
        guard getppid() == guardID else { exit(RunExit.failure) }
        if report >= 0 { _ = fcntl(report, F_SETFD, FD_CLOEXEC) }
        let words: [UnsafeMutablePointer<CChar>?] = command + [nil]
        // Check this last. The process may have been stopped until now, perhaps together with its
        // guard, and the latch may be lost.
        guard BootTime.now < latestStart else {
            if report >= 0 { GuardReport.late.write(to: report) }
            exit(RunExit.lost)
        }
        execvp(command[0], words)
        let obstacle: Program.Obstacle = Program.explain(errno, of: command[0])
        // latchctl prints the message. A full standard error would keep this process, and so the
        // latch.
        if report >= 0 {
            GuardReport.notExecuted(obstacle).write(to: report)
        } else {
            Console.complain("latchctl: \(obstacle.message(for: String(cString: command[0])))")
        }
        exit(obstacle.code)
    }
}

extension Trampoline {
    init?(_ arguments: [UnsafeMutablePointer<CChar>]) {
        let texts: [String] = arguments.map { String(cString: $0) }
        guard texts.count > 5, let guardID = Int32(texts[2]), let start = Int64(texts[3]),
            let report = Int32(texts[4])
        else { return nil }
        self.init(
            guardID: guardID, latestStart: BootTime(nanoseconds: start), report: report,
            command: Array(arguments[5...]))
    }

    /// The arguments that ``init(_:)`` reads.
    var arguments: [UnsafeMutablePointer<CChar>] {
        let values: [Int64] = [Int64(guardID), latestStart.nanoseconds, Int64(report)]
        return [cString("latchctl"), cString(Self.mode)] + values.map { cString("\($0)") } + command
    }
}
