import ArgumentParser
import CommandGuard
import Foundation
import LatchConsole

/// `latchctl config`.
struct Config: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Checks configuration files of nodes.",
        discussion: """
            Examples:
              latchctl config check /etc/latchd/latchd.yaml

            Exit status: the same as for latchctl config check.
            """,
        subcommands: [ConfigCheck.self])
}

/// `latchctl config check`. It starts `latchd --check`, so the check is exactly that of a node.
struct ConfigCheck: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Checks the files of one or more nodes, and starts nothing.",
        discussion: """
            It reports all mistakes at once, each with its file, line, column and key, and with the allowed values. \
            For one valid file it prints the effective settings. It also compares several files: they must belong to \
            one cluster, have the same members, and share no node, address or data directory. It runs latchd --check, \
            with the latchd beside latchctl, or else the one in PATH.

            Examples:
              latchctl config check /etc/latchd/latchd.yaml
              latchctl config check node1.yaml node2.yaml node3.yaml

            Exit status: 0 no mistakes, 78 a mistake, 1 latchd was not found.
            """)

    @Argument(
        help: ArgumentHelp("The files of one or more nodes of a cluster.", valueName: "file"),
        completion: .file(extensions: ["yaml", "yml"]))
    var files: [String]

    func run() throws {
        // Threads of the Swift runtime block signals, and `exec` keeps the signal mask of its
        // thread.
        var none = sigset_t()
        sigemptyset(&none)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        let program = try Self.latchd()
        execv(program, (["latchd", "--check", "--"] + files).map(cString) + [nil])
        Console.complain("latchctl: cannot run \(program): \(String(cString: strerror(errno)))")
        throw Exit.failure
    }

    /// Returns the path of latchd, which alone reads its configuration: the program beside
    /// latchctl, or else the one in `PATH`.
    static func findLatchd() -> String? {
        let own = Bundle.main.executableURL?.deletingLastPathComponent().path
        let path = ProcessInfo.processInfo.environment["PATH"] ?? ""
        let folders = [own].compactMap(\.self) + path.split(separator: ":").map(String.init)
        return folders.map { "\($0)/latchd" }.first(where: FileManager.default.isExecutableFile)
    }

    /// Returns the path of latchd, or complains.
    static func latchd() throws -> String {
        guard let program = findLatchd() else {
            Console.complain(
                """
                latchctl: cannot find latchd, which reads its own configuration.
                It is neither beside latchctl nor in PATH.
                """)
            throw Exit.failure
        }
        return program
    }
}
