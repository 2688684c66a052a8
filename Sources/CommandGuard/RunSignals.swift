import Dispatch
import Foundation

/// The signals that `latchctl run` passes on to its command.
package struct RunSignals {
    static let passed = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH]

    /// The signals that get their default action in the command: SIGPIPE, and those of ``passed``
    /// that the parent process did not ignore. The command then starts as under a shell, and
    /// `nohup` still works.
    let defaults: [Int32]

    /// Handles the signals, and passes each to `output`. Ignores SIGPIPE, so that latchctl
    /// continues when the reader of standard error is gone. Resets SIGCHLD, so that latchctl hears
    /// the end of its children.
    init(_ output: @escaping @Sendable (Int32) -> Void) {
        signal(SIGPIPE, SIG_IGN)
        signal(SIGCHLD, SIG_DFL)
        let heard = Self.passed.filter { !Self.isIgnored($0) }
        defaults = heard + [SIGPIPE]
        for number in heard { Self.handle(number) { output(number) } }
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
