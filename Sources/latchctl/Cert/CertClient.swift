import ArgumentParser
import LatchClient
import LatchConsole

/// `latchctl cert client`.
struct CertClient: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "client",
        abstract: "Makes a certificate for a program, a team or a person.",
        discussion: """
            Makes a directory of that name. Its owner uses it with --tls, or with the variable LATCHCTL_TLS. It gets \
            the addresses of --endpoints, or else the file endpoints of the directory admin.

            --observe, --hold and --operate also give that right, through the directory admin. Each takes a latch, \
            or the begin of names and *, and may be repeated. With them, a directory that is there stays as it is.

            Examples:
              latchctl cert client payments
              latchctl cert client report --hold 'report*'

            Exit codes: 0 done, 1 something is wrong. If only the right is missing, repeat the command.
            """)

    @Argument(help: "Who it is: lower-case letters, digits, '-', '.' and '_'.")
    var name: String

    @Option(help: ArgumentHelp("Latches that it may see.", valueName: "latch"))
    var observe: [String] = []

    @Option(help: ArgumentHelp("Latches that it may hold.", valueName: "latch"))
    var hold: [String] = []

    @Option(help: ArgumentHelp("Latches that it may take from others.", valueName: "latch"))
    var operate: [String] = []

    @OptionGroup var options: RuleOptions
    @OptionGroup var cluster: ClusterOptions

    /// The rules, with the strongest right for each latch.
    private var rules: [AccessRules.Rule] {
        let wishes: [(AccessRules.Right, [String])] = [
            (.operate, operate), (.hold, hold), (.observe, observe),
        ]
        var rules: [AccessRules.Rule] = []
        for (right, latches) in wishes {
            for latch in latches {
                let rule: AccessRules.Rule = AccessRules.Rule(
                    identity: name, right: right, namespace: options.namespace, latch: latch)
                if !rules.contains(where: rule.hasLatches) { rules.append(rule) }
            }
        }
        return rules
    }

    func validate() throws {
        guard !rules.isEmpty || options.named == nil else {
            throw ValidationError("--namespace needs --observe, --hold or --operate.")
        }
        guard !rules.isEmpty,
            let problem = objectionToRule(identity: name, namespace: options.namespace)
        else { return }
        throw ValidationError(problem)
    }

    func run() async throws {
        try await Cert.complaining {
            var issuer: Issuer = try Issuer.open()
            if Issuer.exists(name) {
                if !rules.isEmpty, try issuer.hasClient(name) { return }
                throw TLSFailure("\(name) is there already. latchctl cert rotate renews it")
            }
            let endpoints: [String]? =
                try cluster.endpoints.map(Endpoint.texts) ?? DefaultEndpoints.named(in: "admin")
            try issuer.issue(client: name, endpoints: endpoints)
            issuer.report()
        }
        guard !rules.isEmpty else { return }
        var administrator: ClusterOptions = cluster
        if cluster.tls == nil, Issuer.exists("admin") { administrator.tls = "admin" }
        do {
            try await administrator.withCluster { try await Access.allow(rules, in: $0) }
        } catch {
            Console.complain(
                "The directory \(name) is ready, but may lack its right. Repeat this command to give it."
            )
            throw error
        }
    }
}
