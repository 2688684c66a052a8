import ArgumentParser
import Foundation
import LatchFiles
import Logging
import RaftCore
import Sockets

/// The command line. It reads the configuration and runs the node, or reports the problems.
@main
struct LatchdCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "latchd",
        abstract:
            "One node of a latch cluster: decides who holds a named latch, and tells everybody.",
        discussion: """
            EXAMPLES
              A single node for a laptop or a test, without a file:
                latchd --dev
              The very first start of a node, once, with an empty data directory:
                latchd --config Config/node1.yaml --bootstrap
              A node that joins a running cluster, or replaces a dead one under its number:
                latchd --config Config/node4.yaml --join
              Every later start:
                latchd --config Config/node1.yaml
              Check a file and see the effective settings, without starting anything:
                latchd --config Config/node1.yaml --check
              Check the files of a whole cluster, also against each other:
                latchd --check Config/node1.yaml Config/node2.yaml Config/node3.yaml
              Check a backup, or the data directory of a stopped node:
                latchd verify /var/backups/payments.latch
              Begin the cluster anew, from a backup or from the only node that is left:
                latchd restore /var/backups/payments.latch --config Config/node1.yaml
                latchd recover --config Config/node1.yaml

            EXIT STATUS
            \(ExitStatus.table)

            Logs go to standard error. SIGTERM and SIGINT hand leadership over and stop the node.
            """,
        version: "latchd \(latchdVersion)")

    @Option(
        name: [.long, .customShort("c")],
        help: ArgumentHelp("The YAML file of this node; see Config/node1.yaml.", valueName: "file"),
        completion: .file(extensions: ["yaml", "yml"]))
    var config: String?

    @Argument(
        help: ArgumentHelp("With --check: the files of more nodes.", valueName: "file"),
        completion: .file(extensions: ["yaml", "yml"]))
    var files: [String] = []

    @Flag(
        help:
            "Check the file, print the effective settings and warnings, start nothing. Several are compared."
    )
    var check = false

    @Flag(
        help:
            "Create the data of a new node. For the first start only; existing data stays as it is."
    )
    var bootstrap = false

    @Flag(
        help:
            "Join the running cluster of the members in the file. Does nothing if there is data already."
    )
    var join = false

    @Flag(help: "With --join: serve clients and reads, and never vote.")
    var observer = false

    @Flag(help: "With --join: put existing data aside first, and join as a new node.")
    var setAside = false

    @OptionGroup(title: "Development and tests")
    var development: DevelopmentOptions

    @Flag(help: .hidden)
    var members = false

    #if DEBUG
    /// For the tests of upgrades: the node knows one cluster version more, like the next release.
    @Flag(help: .hidden)
    var nextRelease = false
    #else
    private var nextRelease: Bool { false }
    #endif

    /// The commands that start no node. Their names are the first word after latchd.
    private static let tools: [any AsyncParsableCommand.Type] = [
        Verify.self, Restore.self, Recover.self,
    ]

    static func main() async {
        guard !OwnArguments.texts.isEmpty else {
            Terminal.complain(
                """
                latchd: cannot read its own command line: /proc must be mounted, and /proc/self/cmdline readable. \
                Nothing was started.
                """)
            Foundation.exit(ExitStatus.systemError.rawValue)
        }
        let arguments = OwnArguments.texts.dropFirst()
        let tool = arguments.first.flatMap { word in
            tools.first { $0.configuration.commandName == "latchd \(word)" }
        }
        if let tool { return await tool.parseAndRun(Array(arguments.dropFirst())) }
        await parseAndRun(Array(arguments))
    }

    mutating func validate() throws {
        guard !development.dev else { return try refuseOptionsOfFiles() }
        guard !check || !bootstrap else {
            throw ValidationError("--check starts nothing, so --bootstrap has no meaning with it.")
        }
        guard join || !setAside && !observer else {
            throw ValidationError("--set-aside and --observer have a meaning only with --join.")
        }
        guard !join || !bootstrap else {
            throw ValidationError(
                "--join is for a cluster that runs, --bootstrap for a new one."
            )
        }
        guard check || files.isEmpty else {
            throw ValidationError(
                "Name the node's file after --config; only --check takes several.")
        }
        guard config != nil || !files.isEmpty else {
            throw ValidationError(
                "Name the node's file, as in: latchd --config FILE. To try latchd out: latchd --dev"
            )
        }
    }

    private func refuseOptionsOfFiles() throws {
        let given: KeyValuePairs<String, Bool> = [
            "--config": config != nil, "a file": !files.isEmpty, "--check": check,
            "--bootstrap": bootstrap, "--join": join, "--observer": observer,
            "--set-aside": setAside, "--members": members,
        ]
        guard let option = given.first(where: { $0.value }) else { return }
        throw ValidationError(
            "--dev runs a new single node without a file, so \(option.key) has no meaning with it.")
    }

    mutating func run() async throws {
        guard !development.dev else { return try await DevelopmentNode.run(development) }
        let all = [config].compactMap(\.self) + files
        guard all.count == 1, let config = all.first else { return try check(all) }
        var loaded = try accept { () throws(ConfigurationFailure) in
            // A list of members is for those who make certificates, so it needs none.
            try members
                ? ConfigurationLoader.read(path: config) : ConfigurationLoader.load(path: config)
        }
        guard !members else { return Terminal.say(MemberList.text(loaded)) }
        if bootstrap, loaded.onlyJoins {
            throw refusal(
                "latchd: this file is for a cluster that exists. Use --join, not --bootstrap.")
        }
        if !bootstrap, join || !check { loaded.warnings.removeAll(where: \.isForNewCluster) }
        guard !check else {
            loaded.checkCredentials(file: config)
            return Terminal.say(String(ConfigurationPrinter.yaml(loaded, file: config).dropLast()))
        }
        let credentials = try accept { () throws(ConfigurationFailure) in
            try loaded.readCredentials(file: config)
        }
        let logger = loaded.configuration.tuning.log.logger(label: "latchd", sink: .standardError)
        for warning in loaded.warnings {
            logger.warning("configuration: \(warning.line(file: config))")
        }
        do {
            try await Server(
                file: config, configuration: loaded.configuration, credentials: credentials,
                bootstrap: bootstrap, joins: join, observes: observer, setsAside: setAside,
                level: ClusterConfiguration.newestLevel + (nextRelease ? 1 : 0), logger: logger
            )
            .runUntilSignal()
            LogSink.standardError.flush()
        } catch {
            let status = (error as? StartFailure)?.status ?? .systemError
            LogSink.standardError.end(
                with: "\(error)", ["status": .stringConvertible(status.rawValue)])
            throw ExitCode(status.rawValue)
        }
    }

    /// Returns the result of `read`, or prints the problems and ends the program.
    private func accept<Value>(
        _ read: () throws(ConfigurationFailure) -> Value
    ) throws -> Value {
        do throws(ConfigurationFailure) {
            return try read()
        } catch {
            throw refusal(error.description)
        }
    }

    private func check(_ files: [String]) throws {
        let report = ConfigurationReport(files: files)
        for finding in report.findings { Terminal.say(finding) }
        if !report.problems.isEmpty { throw refusal(report.problems.joined(separator: "\n")) }
    }

    /// Prints the problems, and returns the exit status for them.
    private func refusal(_ problems: String) -> ExitCode {
        Terminal.complain(problems)
        return ExitCode(ExitStatus.badConfiguration.rawValue)
    }
}
