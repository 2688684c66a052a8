package import Foundation
import LocalMachine
import Synchronization

/// One real process of a test, such as a node.
///
/// Only its pid is used to end it: by `kill`, by the cluster's `stop`, or when the test process
/// exits.
package final class NodeProcess: Sendable {
    package let pid: Int32
    private let name: String
    private let collected = Mutex<Int32?>(nil)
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
        var environment = ProcessInfo.processInfo.environment
        environment["SWIFT_BACKTRACE"] = "enable=no"
        // They are for another cluster.
        for name in ["LATCHCTL_ENDPOINTS", "LATCHCTL_TLS"] { environment[name] = nil }
        environment.merge(added) { _, new in new }
        pid = try AtExit.start {
            try Self.spawn([binary.path] + arguments, environment, in: folder, log: log)
        }
        name = binary.lastPathComponent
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

    /// `Process` would crash now and then: it lists the open descriptors, and reads past the end of
    /// its buffer if there are more than about 1,300.
    private static func spawn(
        _ command: [String], _ environment: [String: String], in folder: URL?, log: URL
    ) throws -> Int32 {
        typealias Actions = UnsafeMutablePointer<posix_spawn_file_actions_t>
        // Swift's module of the C library leaves these two out.
        let closeFrom = unsafeBitCast(
            dlsym(nil, "posix_spawn_file_actions_addclosefrom_np"),
            to: (@convention(c) (Actions, Int32) -> Int32).self)
        let enter = unsafeBitCast(
            dlsym(nil, "posix_spawn_file_actions_addchdir_np"),
            to: (@convention(c) (Actions, UnsafePointer<CChar>) -> Int32).self)
        var (attributes, actions) = (posix_spawnattr_t(), posix_spawn_file_actions_t())
        posix_spawnattr_init(&attributes)
        posix_spawn_file_actions_init(&actions)
        let words = command.map { strdup($0) }
        let variables = environment.map { strdup("\($0.key)=\($0.value)") }
        defer {
            posix_spawnattr_destroy(&attributes)
            posix_spawn_file_actions_destroy(&actions)
            for text in words + variables { free(text) }
        }
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETPGROUP))
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDWR, 0)
        posix_spawn_file_actions_addopen(
            &actions, 1, log.path, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        posix_spawn_file_actions_adddup2(&actions, 1, 2)
        _ = closeFrom(&actions, 3)
        if let folder { _ = enter(&actions, folder.path) }
        var pid: pid_t = 0
        let error = posix_spawn(
            &pid, command[0], &actions, &attributes, words + [nil], variables + [nil])
        guard error == 0 else { throw HarnessError("\(command[0]) does not start: errno \(error)") }
        return pid
    }

    package var isRunning: Bool { exitCode == nil }

    /// Sends a signal, unless the process has ended. After SIGSTOP it waits until all threads have
    /// stopped, which takes a while on a busy machine.
    package func send(_ signal: Int32) {
        guard isRunning else { return }
        Foundation.kill(pid, signal)
        if signal == SIGSTOP { AtExit.waitForEnd(of: pid, or: WSTOPPED) }
    }

    /// Sends `kill -9`, and waits until the process is gone.
    package func kill() {
        guard isRunning else { return }
        Foundation.kill(pid, SIGKILL)
        AtExit.waitForEnd(of: pid)
        _ = exitCode
    }

    /// The exit code, or 128 plus the signal that ended the process. Nil while it runs.
    package var exitCode: Int32? {
        collected.withLock { code in
            guard code == nil else { return code }
            var information = siginfo_t()
            waitid(P_PID, id_t(pid), &information, WEXITED | WNOWAIT | WNOHANG)
            guard information.si_signo == SIGCHLD else { return nil }
            // Another process may get the pid as soon as this one is collected.
            AtExit.forget(pid)
            waitpid(pid, nil, 0)
            let status = information._sifields._sigchld.si_status
            code = information.si_code == CInt(CLD_EXITED) ? status : 128 + status
            return code
        }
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
