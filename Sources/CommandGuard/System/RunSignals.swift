import CLatchProcess
import Dispatch
import Foundation
import Synchronization

/// The signals that latchctl gets.
package enum RunSignals {
    /// `latchctl run` passes these on to its command.
    static let passed = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH]

    /// The handler's end of a pipe.
    private static let pipe: Atomic<Int32> = Atomic(-1)
    /// The signals that the caller has probably got too.
    private static let shared: Atomic<UInt64> = Atomic(0)
    /// Whether this process had a controlling terminal at its start.
    private static let hasTerminal: Atomic<Bool> = Atomic(false)
    private static let continued: Atomic<Int> = Atomic(0)

    /// How often this process was continued after a stop.
    static var continuations: Int { continued.load(ordering: .relaxed) }

    /// Gives `output` each SIGCHLD, and those of ``passed`` that are not ignored. Ignores
    /// SIGPIPE, so that latchctl continues when the reader of standard error is gone.
    static func listen(_ output: @escaping @Sendable (Int32) -> Void) throws(RunFailure) {
        hasTerminal.store(Terminal() != nil, ordering: .relaxed)
        signal(SIGPIPE, SIG_IGN)
        let heard: [Int32] = (passed + [SIGCONT]).filter { !isIgnored($0) } + [SIGCHLD]
        let source: Int32 = try open(for: heard)
        Thread.detachNewThread {
            unblock(heard)
            while let (number, _) = next(from: source) { if number != SIGCONT { output(number) } }
        }
    }

    /// Returns a pipe that gets these signals from now on.
    static func open(for numbers: [Int32]) throws(RunFailure) -> Int32 {
        let ends: (read: Int32, write: Int32) = try GuardLink.pipe()
        _ = fcntl(ends.write, F_SETFL, O_NONBLOCK)
        // The handler must not be the first to use a variable, because that takes a lock.
        pipe.store(ends.write, ordering: .relaxed)
        shared.store(0, ordering: .relaxed)
        continued.store(0, ordering: .relaxed)
        var action: sigaction = sigaction()
        action.sa_flags = SA_SIGINFO | SA_RESTART
        sigfillset(&action.sa_mask)
        action.__sigaction_handler.sa_sigaction = { number, info, _ in
            RunSignals.note(number, from: latchd_signal_sender(info))
        }
        for number in numbers { sigaction(number, &action, nil) }
        return ends.read
    }

    /// Lets this thread take the signals, because all others may block them.
    static func unblock(_ numbers: [Int32]) {
        var set: sigset_t = SignalState.set(numbers.map(SignalState.bit).reduce(0, |))
        pthread_sigmask(SIG_UNBLOCK, &set, nil)
    }

    static func next(from source: Int32) -> (number: Int32, sender: Int32)? {
        var message: (Int32, Int32) = (0, 0)
        return read(source, &message, 8) == 8 ? message : nil
    }

    /// Runs in the handler. A parent that has sent the signal itself expects an exit code.
    private static func note(_ number: Int32, from sender: Int32) {
        // A fault of this process would repeat without end.
        let isFault: Bool = number >= SIGILL && number <= SIGFPE || number == SIGSEGV
        if isFault, sender < 0 { latchd_die_by(number) }
        if number == SIGCONT { continued.add(1, ordering: .relaxed) }
        if sender < 0 || number == SIGINT && sender != getppid() {
            shared.bitwiseOr(SignalState.bit(number), ordering: .relaxed)
        }
        let before: Int32 = errno
        var message: (Int32, Int32) = (number, sender)
        _ = write(pipe.load(ordering: .relaxed), &message, 8)
        errno = before
    }

    /// Ends this process by the signal that `code` stands for, if the caller got that signal too. A
    /// shell goes on with its script after Ctrl-C, unless its child has died of it.
    package static func dieIfInterrupted(code: Int32) {
        let number: Int32 = code - 128
        guard hasTerminal.load(ordering: .relaxed), RunCore.endingSignals.contains(number),
            shared.load(ordering: .relaxed) & SignalState.bit(number) != 0
        else { return }
        latchd_die_by(number)
    }

    /// Calls `handler` for every signal with this number, until the process ends. A signal keeps
    /// its former action until then, because an ignored one would be lost.
    package static func handle(_ number: Int32, _ handler: @escaping @Sendable () -> Void) {
        let queue = DispatchQueue(label: "signals")
        let source = DispatchSource.makeSignalSource(signal: number, queue: queue)
        let registration = DispatchSemaphore(value: 0)
        source.setRegistrationHandler { registration.signal() }
        source.setEventHandler {
            handler()
            withExtendedLifetime(source) {}
        }
        source.resume()
        registration.wait()
        #if canImport(Darwin)
        // On Linux the source replaces the signal's action itself.
        signal(number, SIG_IGN)
        #endif
    }

    package static func isIgnored(_ number: Int32) -> Bool {
        var action = sigaction()
        sigaction(number, nil, &action)
        return unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
            == unsafeBitCast(SIG_IGN, to: Int.self)
    }
}
