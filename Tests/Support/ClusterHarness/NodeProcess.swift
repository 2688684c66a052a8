package import Foundation

/// One real process of a test, such as a node.
///
/// Only its pid is used to end it: by `kill`, by the cluster's `stop`, or when the test process
/// exits.
package final class NodeProcess: Sendable {
    private let process: Process
    package let log: URL

    /// Starts the binary with `arguments`, and appends its output to `log`.
    ///
    /// - Parameters:
    ///   - environment: variables to add to those of this process.
    ///   - folder: the working directory. Nil: that of this process.
    package init(
        binary: URL, arguments: [String], log: URL, environment added: [String: String] = [:],
        folder: URL? = nil
    ) throws {
        if !FileManager.default.fileExists(atPath: log.path) {
            _ = FileManager.default.createFile(atPath: log.path, contents: nil)
        }
        let output = try FileHandle(forWritingTo: log)
        try output.seekToEnd()
        let process = Process()
        process.executableURL = binary
        process.arguments = arguments
        if let folder { process.currentDirectoryURL = folder }
        process.standardOutput = output
        process.standardError = output
        process.standardInput = FileHandle.nullDevice
        var environment = ProcessInfo.processInfo.environment
        environment["SWIFT_BACKTRACE"] = "enable=no"
        // They are for another cluster.
        for name in ["LATCHCTL_ENDPOINTS", "LATCHCTL_TLS"] { environment[name] = nil }
        environment.merge(added) { _, new in new }
        process.environment = environment
        try AtExit.start(process)
        self.process = process
        self.log = log
    }

    /// Starts a command in `folder`, with a new log there.
    package convenience init(
        _ command: [String], in folder: URL, environment: [String: String] = [:]
    ) throws {
        let isPath = command[0].hasPrefix("/")
        try self.init(
            binary: URL(fileURLWithPath: isPath ? command[0] : "/usr/bin/env"),
            arguments: Array(command.dropFirst(isPath ? 1 : 0)),
            log: folder.appendingPathComponent("\(UUID().uuidString).log"),
            environment: environment, folder: folder)
    }

    package var pid: Int32 { process.processIdentifier }
    package var isRunning: Bool { end == nil }

    /// Sends a signal, unless the process has ended. After SIGSTOP it waits until all threads have
    /// stopped, which takes a while on a busy machine.
    package func send(_ signal: Int32) {
        guard isRunning else { return }
        Foundation.kill(pid, signal)
        if signal == SIGSTOP { AtExit.waitForEnd(of: pid, or: WSTOPPED) }
    }

    /// Sends `kill -9`, and waits until the process is gone.
    package func kill() {
        if isRunning {
            Foundation.kill(pid, SIGKILL)
            AtExit.waitForEnd(of: pid)
        }
        AtExit.forget(pid)
    }

    /// The exit code of a process that has ended by itself. Nil while it runs.
    package var exitCode: Int32? {
        guard let end else { return nil }
        AtExit.forget(pid)
        return end
    }

    /// The exit code, or 128 plus the signal that ended the process. Nil while it runs.
    private var end: Int32? {
        guard process.isRunning else {
            return process.terminationReason == .exit
                ? process.terminationStatus : 128 + process.terminationStatus
        }
        // On Linux `Process` can miss the end of a child (swift-corelibs-foundation, issue 4795).
        // The kernel knows it. `Process` still collects the child.
        var information = siginfo_t()
        let found = waitid(P_PID, id_t(pid), &information, WEXITED | WNOWAIT | WNOHANG)
        guard found == 0 else {
            // `Process` has just collected it, and will note that in a moment.
            while process.isRunning { sched_yield() }
            return self.end
        }
        guard information.si_signo == SIGCHLD else { return nil }
        let status = information._sifields._sigchld.si_status
        return information.si_code == CInt(CLD_EXITED) ? status : 128 + status
    }

    /// Waits for the process to end by itself, and returns its exit code.
    package func exit(within seconds: Double = hangGuard) async throws -> Int32 {
        do {
            return try await eventually(
                "the exit of \(name)", within: seconds, longestPause: .milliseconds(50)
            ) {
                exitCode
            }
        } catch {
            throw ClusterFailure(cause: error, logs: "\(kernelView)\n\(output)")
        }
    }

    /// Waits for the process to end by itself, and returns its exit code and its output.
    package func result() async throws -> (code: Int32, text: String) {
        (try await exit(), output)
    }

    /// Waits until the output has `text`.
    package func wait(for text: String) async throws {
        do {
            try await until("\"\(text)\"") { output.contains(text) }
        } catch {
            throw ClusterFailure(cause: error, logs: output)
        }
    }

    private var name: String { process.executableURL?.lastPathComponent ?? "a process" }

    /// The kernel's view of the process: its command line, its state (`Z`: it has ended), and what
    /// its threads wait for.
    private var kernelView: String {
        func read(_ file: String) -> String {
            let path = "/proc/\(pid)/\(file)"
            return (try? String(contentsOfFile: path, encoding: .utf8)) ?? "?"
        }
        let words = read("cmdline").replacingOccurrences(of: "\0", with: " ")
        let state = read("status").split(separator: "\n").first { $0.hasPrefix("State") } ?? "gone"
        let threads = try? FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/task")
        let waits = (threads ?? []).map { read("task/\($0)/wchan") }.sorted()
        return "\(words)\n\(state); threads wait in \(waits.joined(separator: ", "))"
    }

    /// The whole output of the process.
    package var output: String {
        (try? String(contentsOf: log, encoding: .utf8)) ?? ""
    }
}
