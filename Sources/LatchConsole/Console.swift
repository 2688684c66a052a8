import Dispatch
import Foundation
import LatchFiles
import LatchText

/// Writes whole lines without a buffer, so that the reader of a pipe gets each line at once.
///
/// No control character passes but line feeds and latchctl's own colours.
package enum Console {
    /// The exit code after SIGPIPE.
    package static let brokenPipe: Int32 = 141

    package static func say(_ line: String) {
        writeOrExit(line + "\n", to: 1)
    }

    package static func complain(_ line: String) {
        writeOrExit(line + "\n", to: 2)
    }

    /// Whether standard input is a terminal, so that the user can answer questions.
    package static var isInteractive: Bool { isatty(0) == 1 }

    /// Asks the user on standard error, so that the output can be piped. Returns true only for yes.
    package static func ask(_ question: String) -> Bool {
        writeOrExit(question + " [y/N] ", to: 2)
        return isYes(FileBytes.typedLine())
    }

    /// Whether the answer is yes. Nil is the end of the input.
    package static func isYes(_ answer: String?) -> Bool {
        answer.flatMap(truth) == true
    }

    private static func writeOrExit(_ text: String, to descriptor: Int32) {
        switch write(text, to: descriptor) {
        case 0: return
        // NIO ignores SIGPIPE for the whole process, so only this error shows that the reader is
        // gone.
        case EPIPE: exit(brokenPipe)
        case let error:
            // A failure of standard error cannot be reported.
            guard descriptor == 1 else { return }
            let reason = String(cString: strerror(error))
            _ = write("latchctl: cannot write the output: \(reason)\n", to: 2)
            exit(1)
        }
    }

    /// Escapes the control characters that a caller has missed.
    package static func harmless(_ text: String, mayHaveColours: Bool) -> String {
        let parts = text.unicodeScalars.split(separator: "\u{1B}", omittingEmptySubsequences: false)
        return parts.enumerated().map { place, part in
            let isColour = ["[0m", "[31m", "[32m", "[33m"].contains {
                mayHaveColours && part.starts(with: $0.unicodeScalars)
            }
            let escape = place == 0 ? "" : isColour ? "\u{1B}" : printable("\u{1B}")
            return escape + printableLines(String(part))
        }.joined()
    }

    /// Returns 0, or the error that stopped the output.
    private static func write(_ text: String, to descriptor: Int32) -> Int32 {
        let shown = harmless(text, mayHaveColours: isatty(descriptor) == 1)
        return FileBytes.send(Array(shown.utf8), to: descriptor)
    }
}

/// Output for a participant. A renewal, a release or the end of the process must not wait for a
/// slow reader.
extension Console {
    private static let mentions: Backlog = Backlog { line in
        withoutStopping { _ = write(line + "\n", to: 2) }
    }
    private static let reports: Backlog = Backlog(say)

    /// Writes a line to standard error in the background. The line is lost if the reader is gone.
    package static func mention(_ line: String) { mentions.add(line) }

    /// Does ``say(_:)`` in the background.
    package static func report(_ line: String) { reports.add(line) }

    /// Waits until all lines of ``mention(_:)`` and ``report(_:)`` are written, but at most
    /// `seconds`.
    package static func finishMentions(within seconds: Double) {
        let end: DispatchTime = .now() + seconds
        for backlog in [reports, mentions] { backlog.finish(until: end) }
    }

    /// Runs `body`, which uses the terminal. In the background the kernel would stop this process
    /// with SIGTTOU, so the signal is blocked.
    package static func withoutStopping(_ body: () -> Void) {
        var stop = sigset_t()
        var before = sigset_t()
        sigemptyset(&stop)
        sigaddset(&stop, SIGTTOU)
        pthread_sigmask(SIG_BLOCK, &stop, &before)
        body()
        pthread_sigmask(SIG_SETMASK, &before, nil)
    }
}
