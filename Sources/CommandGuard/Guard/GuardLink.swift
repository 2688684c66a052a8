import CLatchProcess
import Foundation

/// The connection of latchctl to the guard: the process and three pipes.
final class GuardLink {
    typealias Reading = (
        reports: AsyncStream<GuardReport>, output: AsyncStream<GuardReport>.Continuation
    )

    /// The child of this process: the guard, or its ``Keeper``.
    let pid: Int32
    let sharesGroup: Bool
    /// The pipe with the reports. Read either it or ``reading``.
    let answers: Int32
    /// The reports end with the guard or with this link.
    private(set) lazy var reading: Reading = Self.read(answers)
    private let control: Int32
    /// With its own reading end, this process can take its ``Will`` back.
    private let will: (read: Int32, write: Int32)
    private var isCollected = false

    /// Starts a guard, which starts the command.
    ///
    /// - Parameters:
    ///   - environment: The variables to add to the environment of this process.
    ///   - program: The path of latchctl.
    /// - Throws: ``RunFailure``. No process was started then.
    init(
        _ setup: GuardSetup, command: [UnsafeMutablePointer<CChar>], jeopardyCommand: [String] = [],
        environment: [String: String] = [:], program: String = ownProgram
    ) throws(RunFailure) {
        // The descriptors to close after an error.
        var own: [Int32] = []
        defer { for descriptor in own { close(descriptor) } }
        let orders = try Self.pipe()
        defer { close(orders.read) }
        own.append(orders.write)
        let answers = try Self.pipe()
        defer { close(answers.write) }
        own.append(answers.read)
        let will = try Self.pipe()
        own += [will.read, will.write]
        var setup: GuardSetup = setup
        (setup.control, setup.report, setup.will) = (orders.read, answers.write, will.read)
        setup.jeopardyWords = jeopardyCommand.count
        let words = (["latchctl", GuardProcess.mode, setup.argument] + jeopardyCommand).map(cString)
        defer { for text in words { text.deallocate() } }
        let (pid, error) = Spawn(
            path: program, arguments: words + command,
            kept: [orders.read, answers.write, will.read],
            signals: SignalState(ignored: setup.signals.ignored, blocked: .max),
            leadsGroup: !setup.sharesGroup, environment: environment
        ).start()
        guard error == 0 else {
            throw RunFailure(
                "cannot start the guard of the command (\(program))", errno: error)
        }
        own = []
        (self.pid, self.will, self.answers) = (pid, will, answers.read)
        (sharesGroup, control) = (setup.sharesGroup, orders.write)
        // If the guard is stopped, a full pipe must not block latchctl.
        for end in [control, will.read, will.write] { _ = fcntl(end, F_SETFL, O_NONBLOCK) }
    }

    /// Replaces the will.
    func leave(_ new: Will?) {
        Will.take(from: will.read)
        new?.put(into: will.write)
    }

    /// Whether the guard still reads orders.
    var isListening: Bool {
        var source: pollfd = pollfd(fd: control, events: 0, revents: 0)
        return poll(&source, 1, 0) == 0
    }

    /// Lets a waiting guard start the command. The pipe is empty, so it takes all lines at once.
    func begin(_ grant: RunGrant) {
        let variables: String = grant.variables.map { "\($0.key)=\($0.value)\n" }.joined()
        let lines: [UInt8] = Array("\(variables)\(GuardOrder.deadline(grant.deadline).line)\n".utf8)
        _ = write(control, lines, lines.count)
    }

    /// Sends an order to the guard. The order is lost if the guard is gone or the pipe is full.
    func send(_ order: GuardOrder) {
        let line = Array((order.line + "\n").utf8)
        _ = write(control, line, line.count)
    }

    /// Continues the guard if it was stopped: it must always run.
    func keepRunning() {
        var state = siginfo_t()
        if waitid(P_PID, id_t(pid), &state, WSTOPPED | WNOHANG) == 0, state.si_signo == SIGCHLD {
            kill(pid, SIGCONT)
        }
    }

    /// Kills the guard and every process of the command, in place of the guard. This process is a
    /// subreaper, so these processes become its children. The caller repeats this until no process
    /// is left.
    ///
    /// - Returns: `isAnyLeft` is the answer of the kernel. `blindness` is the error if `/proc`
    ///   could not be read; some processes may then have received no signal.
    func killAll() -> (isAnyLeft: Bool, blindness: Descendants.Unreadable?) {
        if !isCollected { kill(pid, SIGKILL) }
        func note(_ collected: Int32) { if collected == pid { isCollected = true } }
        var blindness: Descendants.Unreadable?
        do {
            try Children.killDescendants(note)
        } catch {
            blindness = error
        }
        let isAnyLeft = Children.collectEnded(note)
        return (isAnyLeft, blindness)
    }

    /// Kills the guard if it still runs, and collects it. The sequence of reports ends.
    func end(mayHang: Bool = false) {
        leave(nil)
        for descriptor in [will.read, will.write, control] { close(descriptor) }
        if !isCollected {
            // A keeper collects its guard first, which would otherwise be left to process 1.
            var state: siginfo_t = siginfo_t()
            if sharesGroup, !mayHang {
                waitid(P_PID, id_t(pid), &state, WEXITED | WSTOPPED | WNOWAIT)
            }
            kill(pid, SIGKILL)
            var status: Int32 = 0
            while waitpid(pid, &status, 0) < 0, errno == EINTR {}
            isCollected = true
        }
        reading.output.finish()
    }

    /// Creates a pipe. Programs that this process starts do not inherit its ends.
    static func pipe() throws(RunFailure) -> (read: Int32, write: Int32) {
        var ends: [Int32] = [0, 0]
        guard latchd_pipe(&ends) == 0 else {
            throw RunFailure("cannot make a pipe to the guard of the command", errno: errno)
        }
        return (ends[0], ends[1])
    }

    /// Reads the reports from a pipe until it ends, and then closes it. `output` can end them
    /// earlier.
    ///
    /// It uses a thread. On Linux, a dispatch source that is cancelled while its pipe ends makes
    /// libdispatch read freed memory.
    static func read(_ descriptor: Int32) -> Reading {
        let (stream, output) = AsyncStream<GuardReport>.makeStream()
        Thread.detachNewThread {
            var (lines, chunk) = (LineBuffer(), [UInt8](repeating: 0, count: 4_096))
            while true {
                let count = Foundation.read(descriptor, &chunk, chunk.count)
                if count < 0, errno == EINTR { continue }
                guard count > 0 else { break }
                for line in lines.append(chunk[..<count]) {
                    if let report = GuardReport(line: line) { output.yield(report) }
                }
            }
            close(descriptor)
            output.finish()
        }
        return (stream, output)
    }
}
