import CLatchProcess
import Foundation
import LatchClient

/// The program of `latchctl guard`.
///
/// With `--kill-mode mixed` it runs below a ``GuardProcess``, as a command without a deadline.
/// Otherwise it is a child in the caller's process group, and outlives this process.
final class GuardedProgram {
    private static let stops: [Int32] = [SIGTSTP, SIGTTIN, SIGTTOU]
    private static let ofTerminal: [Int32] = stops + [SIGINT, SIGQUIT, SIGWINCH, SIGHUP]

    private(set) var link: GuardLink?
    /// The running program. 0: there is none.
    private(set) var pid: Int32 = 0
    /// The program's end. With a link, no other process of it is left then.
    private(set) var end: ProcessEnd?
    private var reported: ProcessEnd?
    private var lines: LineBuffer = LineBuffer()
    private var isAskedToStop: Bool = false
    private let signals: Int32
    private let name: String
    private let terminal: Terminal? = Terminal()

    var descriptors: [Int32] { [signals, end == nil ? link?.answers ?? -1 : -1] }

    /// Starts the program. The calling thread gets the signals from now on.
    init(_ command: [UnsafeMutablePointer<CChar>], socket: String?, isOwned: Bool)
        throws(RunFailure)
    {
        name = String(cString: command[0])
        // Ignored signals pass too, because the program may set a handler.
        let sharesGroup: Bool = isOwned && terminal != nil
        signals = try RunSignals.open(
            for: (1...64).filter { !sharesGroup || !Self.stops.contains($0) })
        _ = fcntl(signals, F_SETFL, O_NONBLOCK)
        RunSignals.unblock(Array(1...64))
        guard isOwned else {
            try start(command, socket: socket)
            return
        }
        var timing: GuardTiming = RunBudget(ttl: .seconds(10)).timing
        timing.sparesChildren = true
        let setup: GuardSetup = GuardSetup(
            timing: timing, deadline: BootTime(nanoseconds: .max / 2), sharesGroup: sharesGroup,
            signals: .original, standsInFor: getpid())
        link = try GuardLink(
            setup, command: command, environment: socket.map { [GuardSocket.variable: $0] } ?? [:])
        _ = fcntl(link?.answers ?? -1, F_SETFL, O_NONBLOCK)
    }

    private func start(_ command: [UnsafeMutablePointer<CChar>], socket: String?) throws(RunFailure)
    {
        let report: (read: Int32, write: Int32) = try GuardLink.pipe()
        defer { close(report.read) }
        let words: [UnsafeMutablePointer<CChar>?] = command + [nil]
        var blocked: sigset_t = SignalState.set(SignalState.original.blocked)
        pid = latchd_start_program(
            words, GuardSocket.variable, socket ?? "", SignalState.original.ignored, &blocked,
            report.write)
        guard pid > 0 else { throw RunFailure("cannot start the program", errno: errno) }
        close(report.write)
        var reason: Int32 = 0
        guard read(report.read, &reason, 4) == 4 else { return }
        hear(.notExecuted(Program.explain(reason, of: command[0])))
    }

    /// Passes signals on, and notes what has ended.
    func attend() {
        while let (number, sender) = RunSignals.next(from: signals) {
            if number == SIGCHLD, let link {
                link.keepRunning()
                _ = try? Children.living(but: link.pid)
            }
            if end == nil, number != SIGCHLD, number != SIGPIPE, sender != getpid() {
                relay(number, from: sender)
            }
        }
        guard let link else { return collect() }
        var chunk: [UInt8] = [UInt8](repeating: 0, count: 512)
        while end == nil, case let count = read(link.answers, &chunk, chunk.count), count >= 0 {
            for report in lines.append(chunk[..<count]).compactMap(GuardReport.init) {
                hear(report)
            }
            guard count == 0 else { continue }
            while link.killAll().isAnyLeft { usleep(1_000) }
            hear(.gone)
        }
    }

    private func hear(_ report: GuardReport) {
        switch report {
        case .started(let number): pid = number
        case .exited(let how): (pid, reported) = (0, reported ?? how)
        case .notExecuted(let obstacle):
            Notes.say(obstacle.message(for: name))
            reported = .exited(obstacle.code)
        case .failed(let need, let number):
            Notes.say(need.failure(errno: number))
            reported = .exited(RunExit.failure)
        case .leftBehind(let names): Notes.say("ending what the program has left behind: \(names)")
        case .gone:
            (pid, end) = (0, reported ?? .signaled(SIGKILL))
            terminal?.reclaim()
        case .ready, .late, .blind, .jeopardy, .told, .ending: break
        }
    }

    /// Passes on a signal that the program has not got by itself.
    private func relay(_ number: Int32, from sender: Int32) {
        if let link { return link.send(.signal(number)) }
        if number == SIGTSTP || number == SIGCONT { isAskedToStop = number == SIGTSTP }
        // The program means its group or its parent. Only with `kill 1` does it mean itself.
        if sender == pid, getpid() != 1 { return }
        // A terminal signals the whole group, but tells only a session's leader of a hang-up.
        let isHangUp: Bool = number == SIGHUP && getsid(0) == getpid()
        let isForGroup: Bool = sender < 0 && Self.ofTerminal.contains(number) && !isHangUp
        if !isForGroup || getpgid(pid) != getpgrp() { kill(pid, number) }
    }

    /// Collects the program and the orphans.
    private func collect() {
        var state: Int32 = 0
        while case let child = waitpid(-1, &state, WNOHANG | WUNTRACED | __WALL), child > 0 {
            guard child == pid else { continue }
            let (low, high): (Int32, Int32) = (state & 0x7F, state >> 8)
            if low != 0x7F {
                (pid, end) = (0, reported ?? (low == 0 ? .exited(high) : .signaled(low)))
            } else if Terminal() != nil, high != SIGSTOP || isAskedToStop {
                // The shell must see the job stop. But whoever sends SIGSTOP to the program alone
                // would not continue this process.
                latchd_stop_by(high)
            }
        }
    }
}
