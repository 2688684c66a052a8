import CLatchProcess
import Foundation

/// The connection of latchctl to the guard: the process and three pipes.
final class GuardLink {
    /// The reports of the guard. The sequence ends with the guard or with this link.
    let reports: AsyncStream<GuardReport>

    /// The child of this process: the guard, or its ``Keeper``.
    let pid: Int32
    private let control: Int32
    private let output: AsyncStream<GuardReport>.Continuation
    /// See ``Vigil/pipe``. With its own reading end, the write cannot fail.
    private let vigil: (read: Int32, write: Int32)
    let sharesGroup: Bool
    let ticket: String
    private var isCollected = false

    /// Starts a guard, which starts the command.
    ///
    /// - Parameters:
    ///   - deadline: With ``GuardProcess/Setup/noGrant``, the guard waits for ``begin(_:)``.
    ///   - sharesGroup: Whether the command runs in the process group of this process.
    ///   - environment: The variables to add to the environment of this process.
    ///   - signals: The state in which the command starts.
    ///   - isRehearsal: Whether the guard only checks the command. See ``Rehearsal``.
    ///   - ticket: See ``Vigil/ticket``.
    ///   - program: The path of latchctl.
    /// - Throws: ``RunFailure``. No process was started then.
    init(
        timing: GuardTiming, deadline: BootTime, sharesGroup: Bool, jeopardyCommand: [String],
        command: [UnsafeMutablePointer<CChar>], environment: [String: String],
        signals: SignalState, isRehearsal: Bool = false, ticket: String = "",
        program: String = ownProgram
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
        let vigil = try Self.pipe()
        own += [vigil.read, vigil.write]
        let arguments = GuardProcess.Setup(
            control: orders.read, report: answers.write, timing: timing, deadline: deadline,
            sharesGroup: sharesGroup, signals: signals,
            jeopardyCommand: jeopardyCommand.map(cString),
            command: command, isRehearsal: isRehearsal,
            vigil: Vigil(pipe: vigil.read, ticket: ticket)
        ).arguments
        defer { for text in arguments.dropLast(command.count) { text.deallocate() } }
        let (pid, error) = Spawn(
            path: program, arguments: arguments, kept: [orders.read, answers.write, vigil.read],
            signals: SignalState(ignored: signals.ignored, blocked: .max),
            leadsGroup: !sharesGroup, environment: environment
        ).start()
        guard error == 0 else {
            throw RunFailure(
                "cannot start the guard of the command (\(program))", errno: error)
        }
        own = []
        self.pid = pid
        self.vigil = vigil
        self.ticket = ticket
        self.sharesGroup = sharesGroup
        control = orders.write
        // If the guard is stopped, a full pipe must not block latchctl.
        _ = fcntl(control, F_SETFL, O_NONBLOCK)
        (reports, output) = Self.read(answers.read)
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
    func end() {
        _ = write(vigil.write, [0] as [UInt8], 1)
        for descriptor in [vigil.read, vigil.write, control] { close(descriptor) }
        if !isCollected {
            // A keeper collects its guard first, which would otherwise be left to process 1.
            var state: siginfo_t = siginfo_t()
            if sharesGroup { waitid(P_PID, id_t(pid), &state, WEXITED | WSTOPPED | WNOWAIT) }
            kill(pid, SIGKILL)
            var status: Int32 = 0
            while waitpid(pid, &status, 0) < 0, errno == EINTR {}
            isCollected = true
        }
        output.finish()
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
    static func read(
        _ descriptor: Int32
    ) -> (reports: AsyncStream<GuardReport>, output: AsyncStream<GuardReport>.Continuation) {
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
