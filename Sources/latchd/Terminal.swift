import ArgumentParser
import Foundation
import LatchFiles
import Sockets

/// The output of latchd beside its log. No control character passes but line feeds.
enum Terminal {
    /// Prints a result. Ends the process if the result is lost, as on a full disk.
    static func say(_ text: String) {
        let code: Int32 = write(text, to: 1)
        // Nobody wants the output of a closed stream or pipe.
        guard ![0, EBADF, EPIPE].contains(code) else { return }
        complain("latchd: cannot write the output: \(String(cString: strerror(code)))")
        exit(ExitStatus.diskFailure.rawValue)
    }

    /// Reports a change. It is made, so a failure to print does not count.
    static func report(_ text: String) { _ = write(text, to: 1) }

    static func complain(_ text: String) { _ = write(text, to: 2) }

    private static func write(_ text: String, to descriptor: Int32) -> Int32 {
        FileBytes.send(Array((printableLines(text) + "\n").utf8), to: descriptor)
    }
}

extension AsyncParsableCommand {
    /// Like `main`, whose messages repeat wrong arguments with their control characters.
    static func parseAndRun(_ words: [String]) async {
        do {
            var command: any ParsableCommand = try await asyncParseAsRoot(words)
            if var waiting = command as? any AsyncParsableCommand {
                try await waiting.run()
            } else {
                try command.run()
            }
        } catch {
            let code: ExitCode = exitCode(for: error)
            let text: String = code.isSuccess ? "" : fullMessage(for: error)
            guard !text.isEmpty else { exit(withError: error) }
            Terminal.complain(text)
            exit(withError: code)
        }
    }
}
