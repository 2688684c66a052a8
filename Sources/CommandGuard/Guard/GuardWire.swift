import Foundation

/// A message from latchctl to the guard: one line in a pipe.
enum GuardOrder: Hashable, Sendable {
    /// The latch is certainly held until this moment.
    case deadline(BootTime)
    /// End the command, because the latch is lost or no longer wanted.
    case end
    /// Ask the command to end. The cluster ends the grant at this moment.
    case drain(BootTime)
    /// The running drain has another deadline.
    case moveDrain(BootTime)
    /// Pass this signal on to the command.
    case signal(Int32)

    var line: String {
        switch self {
        case .deadline(let moment): "deadline \(moment.nanoseconds)"
        case .end: "end"
        case .moveDrain(let moment): "move-drain \(moment.nanoseconds)"
        case .drain(let moment): "drain \(moment.nanoseconds)"
        case .signal(let number): "signal \(number)"
        }
    }

    /// Returns the order with this line. Nil if there is none.
    init?(line: String) {
        let number = line.split(separator: " ").last.flatMap { Int64($0) } ?? 0
        let orders: [Self] = [
            .deadline(BootTime(nanoseconds: number)), .end, .drain(BootTime(nanoseconds: number)),
            .moveDrain(BootTime(nanoseconds: number)),
            .signal(Int32(truncatingIfNeeded: number)),
        ]
        guard let order = orders.first(where: { $0.line == line }) else { return nil }
        self = order
    }
}

/// How a process ended.
enum ProcessEnd: Hashable, Sendable {
    case exited(Int32)
    case signaled(Int32)

    /// The exit code as a shell reports it: the code, or 128 plus the number of the signal.
    var code: Int32 {
        switch self {
        case .exited(let code): code
        case .signaled(let number): 128 + number
        }
    }
}

/// The reason why a guard ends its command.
enum GuardReason: String, CaseIterable, Sendable {
    /// The command has ended by itself, but left processes behind.
    case finished
    /// latchctl asked for it.
    case told
    /// No renewal arrived in time.
    case deadline
    /// latchctl is gone.
    case orphaned
    /// The command has run for its ``GuardTiming/maxTime``.
    case overtime
}

/// A feature of the system that the guard needs.
enum GuardNeed: String, CaseIterable, Sendable {
    /// Adopt orphaned descendants: `PR_SET_CHILD_SUBREAPER`.
    case orphans
    /// Set a timer on a clock that also runs while the machine sleeps.
    case timer
    /// Be told when children end.
    case signals
    /// Find descendants.
    case processes
    /// Signal a process without the risk that another one has its number now.
    case descriptors
    /// Start the command.
    case command
    /// Start the ``Keeper``.
    case keeper

    /// The end of the sentence "the guard of the command cannot …".
    var words: String {
        switch self {
        case .orphans: "become the parent of orphans (PR_SET_CHILD_SUBREAPER)"
        case .timer: "make a timer (timerfd_create)"
        case .signals: "be told of the end of processes (signalfd)"
        case .processes: "read /proc"
        case .descriptors: "open a process (pidfd_open)"
        case .command: "start a process for the command (fork)"
        case .keeper: "start a process (fork)"
        }
    }

    /// Returns the message for a guard that lacks this feature.
    func failure(errno: Int32) -> String {
        RunFailure("the guard of the command cannot \(words)", errno: errno).message
    }
}

/// A message from the guard to latchctl: one line in a pipe. If the pipe ends without
/// ``GuardReport/gone``, the guard has died.
enum GuardReport: Error, Hashable {
    /// The rehearsal is over, and the guard waits for the grant.
    case ready
    /// The command runs. The number is its pid.
    case started(Int32)
    /// The command could not be started, because this feature failed.
    case failed(GuardNeed, errno: Int32)
    /// The command was not started, because SIGTERM was already due.
    case late
    /// The command cannot be executed.
    case notExecuted(Program.Obstacle)
    /// `/proc` cannot be read. Only the process group gets signals, and the guard assumes that
    /// processes are left.
    case blind(errno: Int32)
    /// Half of the TTL has passed without a renewal.
    case jeopardy
    /// The command has ended soon after a signal that may mean "end". Its code follows.
    case told
    case ending(GuardReason)
    /// The printable names of processes that have outlived the command, and get SIGTERM now.
    case leftBehind(String)
    case exited(ProcessEnd)
    /// No process of the command is left, as the kernel confirms.
    case gone

    var line: String {
        switch self {
        case .started(let pid): "started \(pid)"
        case .failed(let need, let number): "failed \(need.rawValue) \(number)"
        case .ready: "ready"
        case .late: "late"
        case .notExecuted(let obstacle): "unexecuted \(obstacle.errno) \(obstacle.cause)"
        case .blind(let number): "blind \(number)"
        case .jeopardy: "jeopardy"
        case .told: "told"
        case .leftBehind(let names): "left \(names)"
        case .ending(let reason): "ending \(reason.rawValue)"
        case .exited(.exited(let code)): "exited \(code)"
        case .exited(.signaled(let number)): "signaled \(number)"
        case .gone: "gone"
        }
    }

    /// Returns the report with this line. Nil if there is none.
    init?(line: String) {
        if line.utf8.starts(with: "left ".utf8) {
            self = .leftBehind(String(decoding: line.utf8.dropFirst(5), as: UTF8.self))
            return
        }
        let words = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
        if words.count == 3, words[0] == "unexecuted", let number = Int32(words[1]) {
            self = .notExecuted(Program.Obstacle(errno: number, cause: String(words[2])))
            return
        }
        let number = line.split(separator: " ").last.flatMap { Int32($0) } ?? 0
        var reports: [Self] = [
            .started(number), .late, .blind(errno: number), .jeopardy, .exited(.exited(number)),
            .exited(.signaled(number)), .gone, .told, .ready,
        ]
        reports += GuardReason.allCases.map { .ending($0) }
        reports += GuardNeed.allCases.map { .failed($0, errno: number) }
        guard let report = reports.first(where: { $0.line == line }) else { return nil }
        self = report
    }

    /// Writes the line to a pipe. It is lost if the reader is gone.
    func write(to descriptor: Int32) {
        let bytes = Array((line + "\n").utf8)
        _ = Foundation.write(descriptor, bytes, bytes.count)
    }
}

/// Splits the bytes from a pipe into lines.
struct LineBuffer {
    private var bytes: [UInt8] = []

    /// Returns the lines that are complete with `chunk`.
    mutating func append(_ chunk: some Sequence<UInt8>) -> [String] {
        bytes.append(contentsOf: chunk)
        var lines: [String] = []
        while let end = bytes.firstIndex(of: 10) {
            lines.append(String(decoding: bytes[..<end], as: UTF8.self))
            bytes.removeSubrange(...end)
        }
        return lines
    }
}
