import ArgumentParser
import CommandGuard
import Dispatch
import Foundation
import LatchConsole
import LatchFiles

/// The start of the process: the command line, or one of the two modes that `latchctl run` needs.
@main
enum Main {
    /// The standard streams that were closed at the start. They lead to `/dev/null` now.
    static let closedStreams: [Int32] = [0, 1, 2].filter { fcntl($0, F_GETFD) < 0 }

    static func main() {
        guard !OwnArguments.bytes.isEmpty else {
            Console.complain(
                """
                latchctl: cannot read its own command line: /proc must be mounted, and /proc/self/cmdline readable. \
                Nothing was done.
                """)
            exit(RunExit.failure)
        }
        let words = Latchctl.verbFirst(Array(OwnArguments.texts.dropFirst()))
        switch words.first {
        case GuardProcess.mode: GuardProcess.main()
        case Trampoline.mode: Trampoline.main()
        default:  // default: open set (words)
            if let objection = Latchctl.objection(to: words) {
                Console.complain("latchctl: \(objection)")
                exit(ExitCode.validationFailure.rawValue)
            }
            runCommand(words)
        }
    }

    /// Runs the command line while the main thread waits. With `dispatchMain()` the main thread
    /// would end, and `/proc/self/exe`, which starts the guard, would no longer work.
    private static func runCommand(_ words: [String]) -> Never {
        // Open the standard streams that are closed. Otherwise a connection could get one of their
        // numbers, and receive the messages for the user.
        for _ in closedStreams { _ = open("/dev/null", O_RDWR) }
        _ = SignalState.inherited
        let isDone = DispatchSemaphore(value: 0)
        Task.detached {
            await run(words)
            isDone.signal()
        }
        isDone.wait()
        exit(0)
    }

    private static func run(_ words: [String]) async {
        do {
            var command = try Latchctl.parseQuickly(words) ?? Latchctl.parseAsRoot(words)
            if var waiting = command as? any AsyncParsableCommand {
                try await waiting.run()
            } else {
                try command.run()
            }
        } catch let code as ExitCode {
            // The parser would first compose the whole help.
            exit(code.rawValue)
        } catch {
            // The parser repeats wrong arguments, and would print their control characters.
            let code = Latchctl.exitCode(for: error)
            let text = code.isSuccess ? "" : Latchctl.fullMessage(for: error)
            guard !text.isEmpty else { Latchctl.exit(withError: error) }
            Console.complain(text)
            exit(code.rawValue)
        }
    }
}
