import CLatchProcess
import Foundation
import LatchClient
import Synchronization

/// The program of `latchctl guard`. It stays in the caller's process group, and outlives a killed
/// guard.
struct GuardedProgram {
    /// The handler's end of a pipe.
    private static let pipe: Atomic<Int32> = Atomic(-1)
    private static let ofTerminal: [Int32] = [
        SIGINT, SIGQUIT, SIGTSTP, SIGTTIN, SIGTTOU, SIGWINCH, SIGHUP,
    ]

    /// Has the number and the sender of each signal.
    let signals: Int32
    /// The result of `waitpid`, once the program has ended.
    private(set) var status: Int32?
    private let pid: Int32
    private var isAskedToStop: Bool = false

    /// Starts the program. The calling thread gets the signals from now on.
    init(_ command: [UnsafeMutablePointer<CChar>], socket: String?) throws(RunFailure) {
        signals = try Self.listen()
        let report: (read: Int32, write: Int32) = try GuardLink.pipe()
        defer { close(report.read) }
        let words: [UnsafeMutablePointer<CChar>?] = command + [nil]
        var blocked: sigset_t = SignalState.set(SignalState.original.blocked)
        // A guard around this one needs its marks too.
        let mark: UInt64 = Family.mark(of: getpid()) ?? Family.blank
        pid = latchd_start_program(
            words, GuardSocket.variable, socket ?? "", SignalState.original.ignored, &blocked, mark,
            report.write)
        guard pid > 0 else { throw RunFailure("cannot start the program", errno: errno) }
        close(report.write)
        var reason: Int32 = 0
        guard read(report.read, &reason, 4) == 4 else { return }
        var obstacle: Program.Obstacle = Program.Obstacle(errno: reason)
        if let known = Program.obstacle(to: Program.bytes(command[0])), known.errno == reason {
            obstacle = known
        }
        Notes.say(obstacle.message(for: String(cString: command[0])))
        waitpid(pid, nil, 0)
        status = obstacle.code << 8
    }

    private static func listen() throws(RunFailure) -> Int32 {
        let ends: (read: Int32, write: Int32) = try GuardLink.pipe()
        for end in [ends.read, ends.write] { _ = fcntl(end, F_SETFL, O_NONBLOCK) }
        pipe.store(ends.write, ordering: .relaxed)
        var action: sigaction = sigaction()
        action.sa_flags = SA_SIGINFO | SA_RESTART
        sigfillset(&action.sa_mask)
        action.__sigaction_handler.sa_sigaction = { number, info, _ in
            GuardedProgram.note(number, from: latchd_signal_sender(info))
        }
        // Ignored signals pass too, because the program may set a handler.
        for number in Int32(1)...64 { sigaction(number, &action, nil) }
        var none: sigset_t = SignalState.set(0)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        return ends.read
    }

    /// Runs in the handler.
    private static func note(_ number: Int32, from sender: Int32) {
        // A fault of this process would repeat without end.
        let isFault: Bool = number >= SIGILL && number <= SIGFPE || number == SIGSEGV
        if isFault, sender < 0 { latchd_die_by(number) }
        let before: Int32 = errno
        var message: (Int32, Int32) = (number, sender)
        _ = write(pipe.load(ordering: .relaxed), &message, 8)
        errno = before
    }

    /// Passes on the signals that the program has not got by itself.
    mutating func relay() {
        var message: (number: Int32, sender: Int32) = (0, 0)
        while read(signals, &message, 8) == 8 {
            let (number, sender): (Int32, Int32) = message
            if number == SIGTSTP || number == SIGCONT { isAskedToStop = number == SIGTSTP }
            guard status == nil, number != SIGCHLD, number != SIGPIPE, sender != getpid() else {
                continue
            }
            // The program means its group or its parent. Only with `kill 1` does it mean itself.
            if sender == pid, getpid() != 1 { continue }
            // A terminal signals the whole group, but tells only a session's leader of a hang-up.
            let isHangUp: Bool = number == SIGHUP && getsid(0) == getpid()
            let isForGroup: Bool = sender < 0 && Self.ofTerminal.contains(number) && !isHangUp
            if !isForGroup || getpgid(pid) != getpgrp() { kill(pid, number) }
        }
    }

    /// Collects the program and the orphans. Returns whether one of them has ended.
    mutating func collect() -> Bool {
        var hasCollected: Bool = false
        var state: Int32 = 0
        while case let child = waitpid(-1, &state, WNOHANG | WUNTRACED | __WALL), child > 0 {
            let isProgram: Bool = child == pid && status == nil
            if state & 0xFF != 0x7F {
                hasCollected = true
                if isProgram { status = state }
            } else if isProgram, Terminal() != nil {
                // The shell must see the job stop. But whoever sends SIGSTOP to the program alone
                // would not continue this process.
                let number: Int32 = state >> 8
                if number != SIGSTOP || isAskedToStop { latchd_stop_by(number) }
            }
        }
        return hasCollected
    }
}
