import CLatchProcess
import Foundation
import LatchConsole

/// The guard: a process between latchctl and its command. Its main thread has one task: to end
/// the command before the deadline, whatever happens to latchctl.
///
/// The guard is the parent of the command. So no other process group can get the command's number
/// before the guard collects the command. The guard is also a subreaper, so it never loses sight of
/// a descendant.
package final class GuardProcess {
    /// The first argument of this mode. A ``GuardSetup`` and the words follow.
    package static let mode = "__guard"

    private let setup: GuardSetup
    private let words: [UnsafeMutablePointer<CChar>]
    private let timer: Int32
    private let signals: Int32
    /// The pipe from the ``Keeper``. Negative: there is none.
    private var keeper: Int32 = -1
    private var core: GuardCore
    private var relay: SignalRelay = SignalRelay()
    /// The last SIGTERM for the command's processes in the caller's group.
    private var groupTerminatedAt: BootTime?
    private var lines = LineBuffer()
    /// The pid of the command. 0: not started, or already collected.
    private var command: Int32 = 0
    private var jeopardyCommands: Set<Int32> = []
    private var isControlOpen = true
    private var isBlind = false
    /// The next moment to search `/proc` for descendants to kill that are not children.
    private var nextScan = BootTime(nanoseconds: 0)
    private static let name: String = "latchctl-guard"
    private static let scanningPeriod: Duration = .milliseconds(50)
    private var isFinished = false

    package static func main() -> Never {
        let all: [UnsafeMutablePointer<CChar>] = rawArguments
        guard all.count > 3, let setup = GuardSetup(argument: String(cString: all[2])) else {
            Console.complain("latchctl: \(mode) is for latchctl run alone")
            exit(RunExit.failure)
        }
        _ = latchd_set_name(name)
        do {
            try GuardProcess(setup, words: Array(all[3...])).run()
            // The keeper has the vigil then.
            if setup.sharesGroup { _exit(0) }
            setup.hangUp()
            Vigil.keep(at: setup.will)
        } catch {
            // The command was not started.
            error.write(to: setup.report)
            GuardReport.gone.write(to: setup.report)
            exit(RunExit.failure)
        }
    }

    /// - Throws: ``GuardReport/failed(_:errno:)``.
    private init(_ setup: GuardSetup, words: [UnsafeMutablePointer<CChar>]) throws(GuardReport) {
        (self.setup, self.words) = (setup, words)
        core = GuardCore(timing: setup.timing, deadline: setup.deadline ?? .now)
        for descriptor in [setup.control, setup.report, setup.will] {
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
        // If SIGCHLD is ignored, the kernel collects the children itself and sends no signal.
        signal(SIGCHLD, SIG_DFL)
        // Block every signal, so that only SIGKILL and SIGSTOP affect the guard. A terminal, a
        // supervisor, or a pipe without a reader cannot end it.
        var all = sigset_t()
        sigfillset(&all)
        sigprocmask(SIG_SETMASK, &all, nil)
        // If the guard is stopped when latchctl dies, SIGCONT lets it continue.
        _ = latchd_signal_at_parents_death(SIGCONT)
        sigdelset(&all, SIGPIPE)
        signals = latchd_signal_descriptor(&all)
        guard signals >= 0 else { throw .failed(.signals, errno: errno) }
        timer = latchd_boot_timer()
        guard timer >= 0 else { throw .failed(.timer, errno: errno) }
        guard latchd_become_subreaper() == 0 else { throw .failed(.orphans, errno: errno) }
        let own = latchd_open_process(getpid())
        guard own >= 0 else { throw .failed(.descriptors, errno: errno) }
        close(own)
        guard (try? Descendants.entry(of: getpid())) != nil else {
            throw .failed(.processes, errno: errno)
        }
    }

    private func run() throws(GuardReport) {
        if setup.rehearses,
            let found = Program.obstacle(to: Program.bytes(words[setup.jeopardyWords]))
        {
            tell(.notExecuted(found))
        }
        if setup.sharesGroup {
            keeper = try Keeper.split(setup, signals: signals)
            _ = latchd_signal_at_parents_death(SIGCONT)
            guard latchd_become_subreaper() == 0 else { throw .failed(.orphans, errno: errno) }
        }
        if setup.rehearses {
            let child: Int32 = latchd_fork()
            guard child >= 0 else { throw .failed(.command, errno: errno) }
            if child == 0 { _exit(0) }
            waitpid(child, nil, 0)
            tell(.ready)
        }
        if setup.deadline == nil {
            guard let deadline: BootTime = awaitGrant() else { return }
            core = GuardCore(timing: setup.timing, deadline: deadline)
        }
        try start()
        if setup.standsInFor != nil { Descriptors.current.leaveStreams() }
        // A short command does not pay for the vigil.
        var prepareAt: BootTime? = setup.sharesGroup ? nil : .now + .milliseconds(50)
        while !isFinished {
            let due: BootTime = core.wake(after: .now)
            let wake: BootTime = min(due, relay.wake ?? due, prepareAt ?? due)
            _ = latchd_set_boot_timer(timer, UInt64(max(1, wake.nanoseconds)))
            wait()
            if isControlOpen { readControl() }
            reap()
            step(.tick)
            for number in relay.takeDue(at: .now) { signalSharedGroup(number) }
            if let moment = prepareAt, moment <= .now {
                prepareAt = nil
                Vigil.prepare()
            }
        }
    }

    /// Sets the variables of the grant, and returns its deadline. Nil if no grant will come.
    private func awaitGrant() -> BootTime? {
        while true {
            var sources: [pollfd] = [keeper, setup.control].map {
                pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
            }
            guard poll(&sources, 2, -1) > 0 else { continue }
            // One byte at a time leaves the later orders in the pipe.
            var byte: UInt8 = 0
            if sources[0].revents != 0 {
                if read(keeper, &byte, 1) == 0 { endAtOnce() }
                continue
            }
            guard read(setup.control, &byte, 1) == 1 else { return nil }
            guard let line: String = lines.append([byte]).first else { continue }
            if case .deadline(let moment)? = GuardOrder(line: line) { return moment }
            guard putenv(cString(line)) == 0 else { return nil }
        }
    }

    private func endAtOnce() -> Never {
        Keeper.killAll()
        setup.hangUp()
        Vigil.keep(at: setup.will)
    }

    private func start() throws(GuardReport) {
        guard BootTime.now < core.latestStart else {
            tell(.late)
            tell(.gone)
            isFinished = true
            return
        }
        // The command has missed the signals so far, so they must be passed on.
        while latchd_next_signal(signals) != 0 {}
        let (pid, gate): (Int32, Int32) = try Trampoline(
            latestStart: core.latestStart, report: setup.report,
            command: Array(words[setup.jeopardyWords...])
        ).split(setup)
        defer { close(gate) }
        command = pid
        // If this fails, the trampoline's request to the kernel remains.
        _ = latchd_kill_at_own_end(-pid)
        if setup.sharesGroup { _ = latchd_kill_at_own_end(pid) }
        step(.commandStarted)
        tell(.started(pid))
        _ = write(gate, [0] as [UInt8], 1)
    }

    /// Waits until the timer fires, a signal comes, or latchctl or the keeper sends something.
    private func wait() {
        var sources: [pollfd] = [timer, signals, keeper, setup.control].map {
            pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
        }
        poll(&sources, nfds_t(isControlOpen ? 4 : 3), -1)
        readSignals()
    }

    private func readSignals() {
        while case let number = latchd_next_signal(signals), number != 0 {
            if number == SIGTERM { groupTerminatedAt = .now }
            if number == SIGCONT { relay.jobContinued(at: .now) }
            relay.guardGot(number, at: .now)
            // A terminal or a service manager signals all. latchctl may notice that too late.
            if setup.signals.ignored & SignalState.bit(number) == 0 {
                core.noteSignal(number, at: .now)
            }
        }
        var number: UInt8 = 0
        while keeper >= 0, case let count = read(keeper, &number, 1), count >= 0 {
            if count == 0 { endAtOnce() }
            relay.keeperGot(Int32(number), at: .now)
        }
    }

    private func readControl() {
        var source = pollfd(fd: setup.control, events: Int16(POLLIN), revents: 0)
        while poll(&source, 1, 0) > 0 {
            var chunk = [UInt8](repeating: 0, count: 4_096)
            let count = read(setup.control, &chunk, chunk.count)
            guard count > 0 else {
                if count < 0, errno == EINTR { continue }
                // A SIGKILL for `latchctl guard` is meant for its program.
                if setup.standsInFor != nil { endAtOnce() }
                isControlOpen = false
                return step(.orphaned)
            }
            for line in lines.append(chunk[..<count]) {
                if let order = GuardOrder(line: line) { step(.order(order)) }
            }
        }
    }

    /// Notes the command's end, but does not collect the command. So no other process or group can
    /// get its number. All other children are orphans, and are collected.
    private func reap() {
        guard command != 0 else { return }
        while true {
            var child = siginfo_t()
            guard waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0,
                child.si_signo == SIGCHLD
            else { return }
            let pid = child._sifields._sigchld.si_pid
            let status = child._sifields._sigchld.si_status
            if pid == command {
                readSignals()
                let exited = child.si_code == Int32(CLD_EXITED)
                return step(.commandEnded(exited ? .exited(status) : .signaled(status)))
            }
            waitpid(pid, nil, 0)
        }
    }

    private func step(_ input: GuardCore.Input) {
        for action in core.handle(input, at: .now) { perform(action) }
    }

    private func perform(_ action: GuardCore.Action) {
        switch action {
        case .signalGroup(let number):
            noteSignal(number)
            signalGroup(number)
            if setup.sharesGroup { relay.latchctlGot(number, at: .now) }
        case .signalCommand(let number):
            noteSignal(number)
            guard getpgid(command) == getpgrp() else { return signalCommand(number) }
            relay.latchctlGot(number, at: .now)
        case .terminateCommand:
            signalCommand(SIGTERM)
            signalCommand(SIGCONT)
        case .signalAll(SIGKILL): killAll()
        case .signalAll(let number): signalAll(number)
        case .lookForLeft: step(.left(isAnyLeft()))
        case .startJeopardyCommand: startJeopardyCommand()
        case .report(let report):
            tell(report)
            if report == .ending(.finished) { nameLeftovers() }
        case .finish: isFinished = true
        }
    }

    /// Call it before the signal is sent, because a handler may begin to ignore it. An ignored
    /// SIGINT or SIGQUIT proves nothing: `system` ignores them while its child works.
    private func noteSignal(_ number: Int32) {
        if number != SIGHUP || !SignalState.isIgnored(number, by: command) {
            core.noteSignal(number, at: .now)
        }
    }

    private func nameLeftovers() {
        guard let living: [Int32] = try? Children.living(but: command) else {
            return tell(.leftBehind("unknown"))
        }
        let left: [Int32] = living.filter { !jeopardyCommands.contains(getpgid($0)) }
        if !left.isEmpty { tell(.leftBehind(Children.names(from: left))) }
    }

    private func signalCommand(_ number: Int32) {
        if command != 0 { kill(command, number) }
    }

    /// Signals the group that the command leads, if any. The number is valid only until the command
    /// is collected.
    private func signalGroup(_ number: Int32) {
        if command != 0 { killpg(command, number) }
    }

    /// Signals the command's processes in the caller's group, and none of the caller's.
    private func signalSharedGroup(_ number: Int32) {
        if setup.timing.sparesChildren { return signalCommand(number) }
        let group: Int32 = getpgrp()
        if number == SIGTERM { groupTerminatedAt = .now }
        look { [core] () throws(Descendants.Unreadable) in
            try Descendants.signal([number], until: core.latestKill, onceIn: group) {
                $0.group != group
            }
        }
    }

    /// Signals each process of the command once. Many programs give up their clean-up on a second
    /// SIGTERM.
    private func signalAll(_ number: Int32) {
        let numbers = number == SIGTERM ? [SIGTERM, SIGCONT] : [number]
        // The successor of a dead latchctl waits, and the search costs time for every process of
        // the machine. Look before the signal, while the tree stands still.
        let isOneGroup: Bool = !isControlOpen && Children.areAll(in: command)
        // The group first: this takes one call and misses no process of the group.
        for number in numbers { signalGroup(number) }
        if isOneGroup { return }
        let group: Int32 = getpgrp()
        let told: BootTime? = core.isEndingLeftovers ? groupTerminatedAt : nil
        // The guard of a killed `run` has already sent SIGTERM to its processes.
        let spared: [Int32] =
            core.isEndingLeftovers
            ? Children.below([Self.name, Keeper.name], until: core.latestKill) : []
        look { [command, core] () throws(Descendants.Unreadable) in
            // The search of `/proc` may take too long, so it has a limit.
            try Descendants.signal(numbers, until: core.latestKill, onceIn: group) {
                $0.group == command || spared.contains($0.pid)
                    || ($0.group == group && told.map($0.existed) == true)
            }
        }
    }

    private func killAll() {
        signalGroup(SIGKILL)
        signalCommand(SIGKILL)
        look { [command] () throws(Descendants.Unreadable) in
            try Children.kill(but: command)
        }
        // The search of `/proc` takes long, and the guard does not notice the end of children
        // meanwhile.
        guard BootTime.now >= nextScan else { return }
        look { () throws(Descendants.Unreadable) in
            try Descendants.signal([SIGKILL])
        }
        nextScan = .now + Self.scanningPeriod
    }

    /// Whether any process of the command is left.
    private func isAnyLeft() -> Bool {
        if command != 0 {
            // This list may be incomplete. If it is empty, `collectEnded` asks the kernel.
            let others = look { [command] () throws(Descendants.Unreadable) in
                try Children.living(but: command)
            }
            guard let others, others.isEmpty else { return true }
            waitpid(command, nil, 0)
            command = 0
        }
        return Children.collectEnded()
    }

    /// Runs `body`. Returns nil if `/proc` cannot be read, and reports that once.
    @discardableResult
    private func look<Found>(
        _ body: () throws(Descendants.Unreadable) -> Found
    ) -> Found? {
        do {
            return try body()
        } catch {
            if !isBlind { tell(.blind(errno: error.errno)) }
            isBlind = true
            return nil
        }
    }

    private func startJeopardyCommand() {
        guard setup.jeopardyWords > 0 else { return }
        // A fork would copy the pipes whose end kills the command.
        let first: Trampoline = Trampoline(
            latestStart: core.latestStart, report: -1, command: Array(words[..<setup.jeopardyWords])
        )
        let spawn: Spawn = Spawn(
            path: ownProgram, arguments: first.arguments, signals: setup.signals,
            environment: ["LATCHD_EVENT": "jeopardy"])
        jeopardyCommands.insert(spawn.start().pid)
    }

    private func tell(_ report: GuardReport) { report.write(to: setup.report) }
}
