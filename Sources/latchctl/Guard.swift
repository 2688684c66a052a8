import ArgumentParser
import CommandGuard
import Foundation
import LatchClient

/// `latchctl guard`.
struct Guard: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Runs a program that uses a library, and frees its latches when it crashes.",
        discussion: """
            The program needs no change. Its library tells the guard of each lease, on the socket in LATCHD_GUARD. \
            When a process has ended, the guard ends its leases, so a successor need not wait for the TTL. In any \
            doubt the TTL applies, for example while a child of that process still runs.

            The guard needs the same cluster and certificate as the program. Its options do not reach the program, \
            but LATCHCTL_ENDPOINTS and LATCHCTL_TLS serve both.

            Signals, the terminal and the exit status pass through. The guard works as process 1, and restarts \
            nothing. The program also runs if the cluster does not answer. Give a systemd \
            unit KillMode=mixed, and with Type=notify also NotifyAccess=all.

            With --kill-mode mixed, the guard owns its program, as latchctl run does. A stop reaches the program once. \
            The program ends with a killed guard, and its other processes end with the program. Without that option, \
            the program outlives a killed guard.

            Examples:
              latchctl guard --kill-mode mixed -- ./service
              latchctl guard --kill-mode mixed --tls /etc/shop/tls -- gunicorn --workers 4 shop:app

            Exit status: that of the program, 125 latchctl failed before the start, 126 the program cannot be \
            executed, 127 the program was not found, 64 wrong usage. A signal that ends the program ends latchctl too.
            """)

    enum KillMode: String, CaseIterable, ExpressibleByArgument {
        case none
        case mixed
    }

    @OptionGroup var cluster: ClusterOptions

    @Option(
        help: ArgumentHelp(
            "Whether the guard ends the program's processes (mixed), or only watches them (none).",
            valueName: "mode"))
    var killMode: KillMode = .none

    @Flag(help: "Print a line for each lease that the guard watches.")
    var verbose: Bool = false

    @Argument(
        parsing: .postTerminator,
        help: ArgumentHelp("The program and its arguments, after --.", valueName: "program"))
    var program: [String] = []

    mutating func validate() throws {
        guard !program.isEmpty else {
            throw ValidationError("Name the program after --, as in: latchctl guard -- ./service")
        }
    }

    func run() async throws {
        // The reports need the threads of the tasks, of which there may be only one.
        Thread.detachNewThread { [self] in
            CrashWatch.run(
                Array(rawArguments.suffix(program.count)), closedStreams: Main.closedStreams,
                isVerbose: verbose, connect: connect)
        }
        while true { try await Task.sleep(for: .seconds(86_400)) }
    }

    private func connect() throws -> (LatchCluster, Will?) {
        if let tls: String = cluster.tls, !tls.isEmpty, access(tls + "/", X_OK) != 0 {
            let reason: String = String(cString: strerror(errno))
            throw RunFailure("--tls \(printable(tls)): \(reason)")
        }
        return try (cluster.makeCluster(), killMode == .mixed ? cluster.will() : nil)
    }
}
