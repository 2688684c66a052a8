import ArgumentParser
import CLatchProgram
import LatchClient

/// The command `latchctl` with all its verbs.
struct Latchctl: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "latchctl",
        abstract: "Looks at a latchd cluster and takes part in its latches.",
        discussion: """
            Any node answers any command, and latchctl skips nodes that do not answer. So name several nodes:

              latchctl status --endpoints 10.0.0.1:7401,10.0.0.2:7401,10.0.0.3:7401
              export LATCHCTL_ENDPOINTS=10.0.0.1:7401,10.0.0.2:7401,10.0.0.3:7401
              latchctl run nightly-report -- /usr/local/bin/report
              latchctl why nightly-report

            Exit status: 0 done, 1 the cluster refused or did not answer, or an answer was lost, 2 status: no leader \
            or no quorum, doctor: a warning, check: a violation, 3 hold: the latch was lost, 4 no such latch, \
            participant or expectation, 64 wrong usage, 78 config check: a file is wrong, 125 /proc is missing, 130 \
            interrupted twice. latchctl run and latchctl guard have their own: see their help.

            Only a terminal gets colours. NO_COLOR=1 turns them off.
            """,
        version: "latchctl \(latchctlVersion)",
        groupedSubcommands: [
            CommandGroup(name: "Holding", subcommands: [Run.self, Guard.self, Hold.self]),
            CommandGroup(
                name: "Inspection",
                subcommands: [Get.self, List.self, Watch.self, Queue.self, History.self, Why.self]),
            CommandGroup(
                name: "Intervention", subcommands: [Evict.self, Handover.self, Delete.self]),
            CommandGroup(
                name: "Job", subcommands: [Expect.self, Check.self, Pause.self, Resume.self]),
            CommandGroup(
                name: "Cluster",
                subcommands: [Status.self, Members.self, Upgrade.self, Backup.self, Doctor.self]),
            CommandGroup(
                name: "Setup and security",
                subcommands: [Init.self, Config.self, Cert.self, Access.self]),
        ])
}

extension Latchctl {
    /// Moves the common options from before the verb to behind it, where the parser wants them.
    static func verbFirst(_ arguments: [String]) -> [String] {
        let withValue = ["--endpoints", "--tls", "--timeout", "--namespace"]
        var rest = arguments[...]
        while let word = rest.first {
            if withValue.contains(word) {
                rest = rest.dropFirst(2)
            } else if word == "--json" || withValue.contains(where: { word.hasPrefix($0 + "=") }) {
                rest = rest.dropFirst()
            } else {
                break
            }
        }
        let options = arguments[..<rest.startIndex]
        guard !options.isEmpty else { return arguments }
        var (verbs, choices) = ([String](), configuration.subcommands)
        while let verb = choices.first(where: { name(of: $0) == rest.first }) {
            verbs.append(rest.removeFirst())
            choices = verb.configuration.subcommands
        }
        return verbs.isEmpty ? arguments : verbs + Array(options) + Array(rest)
    }

    /// Parses a correct line with its verb alone, because the parser inspects all its verbs.
    static func parseQuickly(_ words: [String]) -> (any ParsableCommand)? {
        guard let verb = configuration.subcommands.first(where: { name(of: $0) == words.first }),
            verb.configuration.subcommands.isEmpty,
            let command: any ParsableCommand = try? verb.parseAsRoot(Array(words.dropFirst()))
        else { return nil }
        return type(of: command) == verb ? command : nil
    }

    /// An interpolation would search for conformances, once for each verb.
    private static func name(of verb: any ParsableCommand.Type) -> String {
        verb.configuration.commandName ?? _typeName(verb, qualified: false).lowercased()
    }

    /// Returns a message if the first word is not a verb: an unknown word, or an option before the
    /// verb. The parser would only say "unexpected argument". Returns nil if the parser should
    /// judge.
    static func objection(to arguments: [String]) -> String? {
        guard let first = arguments.first else { return nil }
        let verbs = configuration.subcommands.map(name)
        guard first.hasPrefix("-") else {
            guard !(verbs + ["help"]).contains(first) else { return nil }
            let alike = first.isEmpty ? [] : verbs.filter { $0.hasPrefix(first.prefix(2)) }
            let guess = alike.isEmpty ? "" : " Did you mean \(alike.joined(separator: " or "))?"
            return """
                there is no subcommand \(quoted(first)).\(guess)
                The subcommands: \(verbs.joined(separator: ", ")). latchctl --help explains them.
                """
        }
        let verb = arguments.dropFirst().first(where: verbs.contains)
        guard let verb, !["-h", "--help", "--help-hidden", "--version"].contains(first),
            !first.hasPrefix("---")
        else { return nil }
        return "this option stands after the subcommand: latchctl \(verb) \(printable(first)) …"
    }
}

/// The version of the program. It is the same as that of latchd.
let latchctlVersion: String = LATCHD_VERSION

/// The exit codes of latchctl.
enum Exit {
    /// The cluster refused or did not answer, or the outcome is unknown.
    static let failure = ExitCode(1)
    /// `status`: there is no leader or no quorum, or no node answered. `check`: a violation.
    /// `pause`: a former holder may still act.
    static let unhealthy = ExitCode(2)
    /// `hold`: the latch was lost.
    static let lost = ExitCode(3)
    /// There is no such latch, or no such participant.
    static let notFound = ExitCode(4)
    /// The user pressed Ctrl-C a second time.
    static let interrupted: Int32 = 130
}
