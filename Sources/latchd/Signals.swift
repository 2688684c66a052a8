import Dispatch
import Foundation
import Logging

/// The handling of signals. SIGTERM and SIGINT stop the node in order, and SIGHUP lets it read its
/// configuration again. Other signals neither end nor pause it.
///
/// Log rotation, administration tools and closing terminals often send such signals, but the
/// cluster needs the node. Signals that a process cannot ignore, and signals that report a defect
/// of the process, keep their effect.
enum Signals {
    /// Users send these signals on purpose, so the log says that they have no effect.
    private static let told = [
        (SIGQUIT, "SIGQUIT"), (SIGUSR1, "SIGUSR1"), (SIGUSR2, "SIGUSR2"), (SIGTSTP, "SIGTSTP"),
    ]
    private static let kept = [
        SIGTERM, SIGINT, SIGKILL, SIGSTOP, SIGCONT, SIGCHLD,
        SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV, SIGSYS,
    ]

    /// Ignores the other signals until the process ends. Returns the SIGHUPs; those that nobody has
    /// handled yet are one.
    static func ignoreAllButEnding(_ logger: Logger) -> AsyncStream<Void> {
        // 64 is the last realtime signal of Linux. `signal` ignores invalid numbers. The process
        // still learns the reason for an ignored signal from the error of a call: a closed
        // connection (SIGPIPE), a file at its size limit (SIGXFSZ), a terminal of another job
        // (SIGTTOU).
        for number in 1...Int32(64) where !kept.contains(number) { signal(number, SIG_IGN) }
        for (number, name) in told {
            handle(number) {
                logger.notice(
                    "\(name) does nothing: SIGHUP reads the configuration again, SIGTERM ends the node"
                )
            }
        }
        let (hangups, continuation) = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingNewest(1))
        handle(SIGHUP) { continuation.yield() }
        return hangups
    }

    /// Lets the kernel collect ended children. The node starts none, but process 1 gets orphans.
    static func leaveChildrenToKernel() {
        signal(SIGCHLD, SIG_IGN)
        while waitpid(-1, nil, WNOHANG) > 0 {}
    }

    /// Calls `handler` after each signal, until the process ends.
    private static func handle(_ number: Int32, _ handler: @escaping @Sendable () -> Void) {
        let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
        source.setEventHandler {
            handler()
            withExtendedLifetime(source) {}
        }
        source.resume()
    }
}
