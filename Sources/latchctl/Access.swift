import ArgumentParser
import Foundation
import LatchClient
import LatchConsole

/// `latchctl access`.
struct Access: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Shows and changes who may do what.",
        discussion: """
            Rights are observe, hold, operate and admin. Each contains those before it. A latch is a name, or the \
            begin of names with * at its end. Without a rule, only the client admin may do anything. The identity * \
            is everybody with a certificate, and anonymous is everybody without one.

            Examples:
              latchctl access allow payments hold 'payments/*'
              latchctl access show

            Exit status: 0 done, 1 refused, or no answer.
            """,
        subcommands: [
            AccessAllow.self, AccessDrop.self, AccessShow.self, AccessApply.self, AccessCan.self,
            AccessLog.self,
        ])

    /// Adds rules, which replace those for the same identity and latches.
    static func allow(_ new: [AccessRules.Rule], in cluster: LatchCluster) async throws {
        var isLowered: Bool = false
        let outcome: AccessOutcome = try await cluster.changeAccess { rules in
            isLowered = rules.contains { old in
                new.contains { $0.hasLatches(of: old) && $0.right.rank < old.right.rank }
            }
            return rules.filter { !new.contains(where: $0.hasLatches) } + new
        }
        report(new.map { "\($0.sentence)." }.joined(separator: " "), outcome)
        guard isLowered, let identity = new.first?.identity else { return }
        warnOfRights(of: identity, by: outcome.rules.filter { !new.contains($0) })
    }

    /// Reports a change, and how many nodes have it.
    fileprivate static func report(_ text: String, _ outcome: AccessOutcome) {
        let all: String = counted(outcome.members.nodes.count, "node", "nodes")
        let count: String = "\(outcome.done) of \(all)"
        let gap: String? =
            outcome.hasEffect ? trial(in: outcome.members) : "until the cluster has certificates"
        guard let gap else { return Console.say("\(text) In force on \(count).") }
        Console.say("\(text) Known to \(count), without effect \(gap).")
    }

    /// Names the nodes that serve callers without a right. Nil if there are none.
    fileprivate static func trial(in status: ClusterStatus) -> String? {
        let ids: [String] = status.nodes.compactMap(\.status).filter(\.isInsecure).map {
            String($0.id)
        }
        let names: String = ids.joined(separator: ", ")
        return ids.isEmpty ? nil : "for latches on node \(names), because of insecure: true"
    }

    /// Names the rights that are left to somebody who has lost one.
    fileprivate static func warnOfRights(of identity: String, by rules: [AccessRules.Rule]) {
        if identity == "admin" {
            Console.complain(
                "admin may do everything without a rule. Only latchctl cert rotate locks its key out."
            )
        }
        // Anybody can leave a certificate at home.
        let names: [String] = identity == "anonymous" ? [identity] : [identity, "*", "anonymous"]
        for rule in rules where names.contains(rule.identity) {
            let kind: String = rule.identity == identity ? "rule" : "rule for everybody"
            Console.complain(
                "This \(kind) still counts for \(printable(identity)): \(rule.sentence).")
        }
    }

    fileprivate static let noEffect: String =
        "This cluster has no certificates, so its rules have no effect."
}

private typealias Rule = AccessRules.Rule

extension AccessRules.Right: ExpressibleByArgument {
    package init?(argument: String) { self.init(rawValue: argument.lowercased()) }

    fileprivate var rank: Int { Self.allCases.firstIndex(of: self) ?? 0 }
}

/// The options for the latches of a rule.
struct RuleOptions: ParsableArguments {
    @Option(
        name: .customLong("namespace"),
        help: "The namespace of the latches. '*': all latches of all namespaces. (default: default)"
    )
    var named: String?

    var namespace: String { named ?? LatchCluster.defaultNamespace }
}

/// `latchctl access allow`.
struct AccessAllow: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "allow", abstract: "Gives somebody a right.",
        discussion: """
            An earlier right of the same identity to the same latches is replaced.

            Examples:
              latchctl access allow payments hold 'payments/*'
              latchctl access allow oncall operate '*' --namespace '*'
              latchctl access allow alice admin

            Exit status: 0 done, 1 refused, or no answer.
            """)

    @Argument(help: "The name in a certificate, '*' or anonymous.") var identity: String
    @Argument(help: "observe, hold, operate or admin.") var right: AccessRules.Right
    @Argument(help: "A latch, or the begin of names and *. The right admin needs none.")
    var latch: String?
    @OptionGroup var options: RuleOptions
    @OptionGroup var cluster: ClusterOptions

    mutating func validate() throws {
        if let problem = objectionToRule(identity: identity, namespace: options.namespace) {
            throw ValidationError(problem)
        }
        guard latch != nil || right == .admin else {
            throw ValidationError("Name the latches, for example '*'.")
        }
        guard right != .admin || [latch, options.named].allSatisfy({ $0 ?? "*" == "*" }) else {
            throw ValidationError(
                "The right admin is for the whole cluster. For some latches, give the right operate."
            )
        }
    }

    func run() async throws {
        let isAdmin = right == .admin
        let rule = Rule(
            identity: identity, right: right, namespace: isAdmin ? "*" : options.namespace,
            latch: isAdmin ? "*" : latch ?? "*")
        try await cluster.withCluster { try await Access.allow([rule], in: $0) }
    }
}

/// `latchctl access drop`.
struct AccessDrop: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "drop", abstract: "Takes the rights of somebody away.",
        discussion: """
            Names the latches as the rule does. Without latches, all rules of the identity go, or those of \
            --namespace. A holder without its right keeps its latch for its TTL at most; latchctl evict takes it \
            at once.

            Examples:
              latchctl access drop payments
              latchctl access drop payments 'payments/*'

            Exit status: 0 done, 4 there is no such rule, 1 refused, or no answer.
            """)

    @Argument(help: "The identity of the rules.") var identity: String
    @Argument(help: "The latches of one rule.") var latch: String?
    @OptionGroup var options: RuleOptions
    @OptionGroup var cluster: ClusterOptions

    func run() async throws {
        func isMeant(_ rule: Rule) -> Bool {
            let isOfAllNamespaces = latch == nil && options.named == nil
            return rule.hasLatches(
                of: Rule(
                    identity: identity, right: rule.right,
                    namespace: isOfAllNamespaces ? rule.namespace : options.namespace,
                    latch: latch ?? rule.latch))
        }
        try await cluster.withCluster { cluster in
            let rules = try await cluster.access().rules
            defer { Access.warnOfRights(of: identity, by: rules.filter { !isMeant($0) }) }
            guard rules.contains(where: isMeant) else {
                Console.complain("latchctl: \(printable(identity)) has no such rule")
                throw Exit.notFound
            }
            let outcome = try await cluster.changeAccess { $0.filter { !isMeant($0) } }
            Access.report("Dropped.", outcome)
        }
    }
}

/// `latchctl access show`.
struct AccessShow: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Shows the rules, or those that count for you.",
        discussion: """
            latchctl access apply takes the same form.

            Examples:
              latchctl access show

            Exit status: 0 shown, 1 no answer.
            """)

    @OptionGroup var cluster: ClusterOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let access = try await cluster.access()
            if access.caller == nil { Console.complain(Access.noEffect) }
            // Only an administrator gets the changes.
            if access.revision > 0, access.changes.isEmpty {
                Console.complain("Only the rules that count for you are shown.")
            }
            output.show(
                RuleFile.text(access.rules),
                ["you": access.caller, "rules": access.rules.map(\.json)])
        }
    }
}

/// `latchctl access apply`.
struct AccessApply: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Replaces all rules by those in a file.",
        discussion: """
            Each line has an identity, a right, a namespace and a latch. A word that begins with # starts a comment. \
            Write a word in double quotes if it is empty or has spaces.

            Examples:
              latchctl access apply rules.txt

            Exit status: 0 done, 1 refused, or no answer, 78 the file has a mistake, and nothing was done.
            """)

    @Argument(help: "The file, or - for standard input.", completion: .file()) var file: String
    @OptionGroup var cluster: ClusterOptions

    func run() async throws {
        let rules: [AccessRules.Rule]
        do throws(RuleFile.Mistake) {
            rules = try RuleFile.read(file)
        } catch {
            Console.complain("latchctl: \(printable(file)): \(error)")
            throw ExitCode(78)
        }
        try await cluster.withCluster { cluster in
            let outcome = try await cluster.changeAccess { _ in rules }
            Access.report("\(counted(rules.count, "rule", "rules")).", outcome)
        }
    }
}

/// `latchctl access can`.
struct AccessCan: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "can", abstract: "Says whether somebody may do something.",
        discussion: """
            In the namespace etcd.v3, observe and hold are answered for etcd's clients: a name stands for the keys \
            under NAME/, which a lock uses, and NAME* for all keys that begin so.

            Examples:
              latchctl access can payments hold payments/primary

            Exit status: 0 yes, 1 no, or no answer.
            """)

    @Argument(help: "The name in a certificate, or anonymous.") var identity: String
    @Argument(help: "observe, hold, operate or admin.") var right: AccessRules.Right
    @Argument(help: "The name of a latch. The right admin needs none.") var latch: String = "*"
    @OptionGroup var options: RuleOptions
    @OptionGroup var cluster: ClusterOptions

    func run() async throws {
        let question = Rule(
            identity: identity, right: right, namespace: options.namespace, latch: latch)
        try await cluster.withCluster { cluster in
            let access: AccessRules = try await cluster.access(asking: question)
            Console.say(access.isAllowed ? "yes" : "no")
            guard !access.isAllowed else { return }
            // A "no" also calms its reader: somebody is locked out.
            if access.caller == nil {
                Console.complain(Access.noEffect)
            } else if let status = try? await cluster.status(), let gap = Access.trial(in: status) {
                Console.complain("The rules have no effect \(gap).")
            }
            throw Exit.failure
        }
    }
}

/// `latchctl access log`.
struct AccessLog: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log", abstract: "Shows the last 64 changes of the rules, and their authors.",
        discussion: """
            Examples:
              latchctl access log

            Exit status: 0 shown, 1 no answer.
            """)

    @OptionGroup var cluster: ClusterOptions

    func run() async throws {
        try await cluster.withCluster { cluster in
            let access: AccessRules = try await cluster.access()
            let changes: [AccessRules.Change] = access.changes
            if changes.isEmpty {
                Console.complain("There are no changes, or you lack the right admin to see them.")
            } else if access.revision > UInt64(changes.count) {
                Console.complain(
                    "Only the last \(changes.count) of \(access.revision) changes are known.")
            }
            for change in changes {
                let time = Date(timeIntervalSince1970: Double(change.wallTime.components.seconds))
                let author = change.by.isEmpty ? "without a certificate" : printable(change.by)
                Console.say("\(time.formatted(.iso8601))  \(author)")
                for rule in change.removed { Console.say("  - \(RuleFile.line(rule))") }
                for rule in change.added { Console.say("  + \(RuleFile.line(rule))") }
            }
        }
    }
}

extension AccessRules.Rule {
    fileprivate var sentence: String {
        right == .admin
            ? "\(printable(identity)) may change the rules, and do everything else"
            : "\(printable(identity)) may \(right.rawValue) \(printable(latch)) "
                + "(namespace \(printable(namespace)))"
    }

    fileprivate var json: JSONObject {
        ["identity": identity, "right": right.rawValue, "namespace": namespace, "latch": latch]
    }
}
