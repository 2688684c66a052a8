import CLatchProcess
import Foundation
import LatchConsole

/// The first code in the new process. It does what `posix_spawn` cannot do, and then replaces
/// itself with the command.
package struct Trampoline {
    /// The first argument of this mode. ``arguments`` has the others.
    package static let mode = "__exec"

    /// The pid of the guard. The command must not run without it.
    var guardID: Int32
    /// From this moment on the command must not start.
    var latestStart: BootTime
    /// The descriptor for the report that the command did not start. Negative: no report.
    var report: Int32
    var command: [UnsafeMutablePointer<CChar>]
    /// Whether to check the command instead of executing it. See ``Rehearsal``.
    var isRehearsal: Bool = false

    package static func main() -> Never {
        guard let trampoline = Trampoline(rawArguments) else {
            Console.complain("latchctl: \(mode) is for latchctl run alone")
            exit(RunExit.failure)
        }
        trampoline.run()
    }

    /// Runs in a copy of the guard, which is quicker than a new start of this program. The guard
    /// has one thread, and already ignores the signals that the command must ignore.
    ///
    /// - Returns: The new process, which waits for a byte in the pipe `gate`.
    func split(blocking: UInt64, leadsGroup: Bool) throws(GuardReport) -> (pid: Int32, gate: Int32)
    {
        var ends: [Int32] = [0, 0]
        guard latchd_pipe(&ends) == 0 else { throw .failed(.command, errno: errno) }
        let child: Int32 = latchd_fork()
        guard child >= 0 else { throw .failed(.command, errno: errno) }
        close(ends[child == 0 ? 1 : 0])
        if child > 0 {
            if leadsGroup, setpgid(child, child) != 0 { throw .failed(.command, errno: errno) }
            return (child, ends[1])
        }
        var byte: UInt8 = 0
        guard read(ends[0], &byte, 1) == 1 else { _exit(RunExit.failure) }
        var blocked: sigset_t = SignalState.set(blocking)
        sigprocmask(SIG_SETMASK, &blocked, nil)
        run()
    }

    private func run() -> Never {
        // If the guard is killed, the kernel kills the command.
        _ = latchd_signal_at_parents_death(SIGKILL)
        guard getppid() == guardID else { exit(RunExit.failure) }
        if report >= 0 { _ = fcntl(report, F_SETFD, FD_CLOEXEC) }
        if isRehearsal {
            if let obstacle = Program.obstacle(to: Program.bytes(command[0])) { fail(obstacle) }
            exit(0)
        }
        let words: [UnsafeMutablePointer<CChar>?] = command + [nil]
        // Check this last. The process may have been stopped until now, perhaps together with its
        // guard, and the latch may be lost.
        guard BootTime.now < latestStart else {
            if report >= 0 { GuardReport.late.write(to: report) }
            exit(RunExit.lost)
        }
        execvp(command[0], words)
        let reason = errno
        let predicted = Program.obstacle(to: Program.bytes(command[0]))
        fail(predicted.flatMap { $0.errno == reason ? $0 : nil } ?? .init(errno: reason))
    }

    private func fail(_ obstacle: Program.Obstacle) -> Never {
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
    /// The positions of the numbers. The command follows them.
    private static let numbers = 2..<6

    init?(_ arguments: [UnsafeMutablePointer<CChar>]) {
        guard arguments.count > Self.numbers.upperBound else { return nil }
        let values = arguments[Self.numbers].compactMap { Int64(String(cString: $0)) }
        guard values.count == Self.numbers.count, let guardID = Int32(exactly: values[0]),
            let report = Int32(exactly: values[2])
        else { return nil }
        self.init(
            guardID: guardID, latestStart: BootTime(nanoseconds: values[1]), report: report,
            command: Array(arguments[Self.numbers.upperBound...]),
            isRehearsal: values[3] != 0)
    }

    /// The arguments that ``init(_:)`` reads.
    var arguments: [UnsafeMutablePointer<CChar>] {
        let values: [Int64] = [
            Int64(guardID), latestStart.nanoseconds, Int64(report), isRehearsal ? 1 : 0,
        ]
        return [cString("latchctl"), cString(Self.mode)] + values.map { cString("\($0)") } + command
    }
}
