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
            or the begin of names and *, and may be repeated.

            A directory that is there is checked, and stays as it is. A right goes to every key of that name, so \
            never use the name of a stolen key again.

            Examples:
              latchctl cert client payments
              latchctl cert client report --hold 'report*'

            Exit status: 0 done, 1 something is wrong. If only the right is missing, repeat the command.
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

    /// Throws unless the directory that is there serves this command.
    private func checkDirectory(by issuer: Issuer) throws {
        // A script that passes a client's directory on must not get this one.
        guard name != "admin" || !rules.isEmpty else {
            throw TLSFailure("admin is there already, and belongs to the administrator")
        }
        try issuer.checkCertificate(in: name, of: .client(name))
        guard rules.isEmpty || Issuer.exists("\(name)/tls.key") else {
            // The key may have moved to its owner, who can still get a right.
            return Console.complain("latchctl: \(name) is there already, but has no tls.key")
        }
        try Issuer.checkFiles(in: name)
        let found: [String]? = try DefaultEndpoints.named(in: name)
        let given: [String]? = cluster.endpoints.map(Endpoint.texts)
        let wanted: [String] = try given ?? found ?? DefaultEndpoints.named(in: "admin") ?? []
        guard Set(wanted) != Set(found ?? []) else { return }
        let old: String = found?.joined(separator: ",") ?? "nothing"
        let difference: TLSFailure = TLSFailure(
            "\(name)/endpoints has \(old), and not \(wanted.joined(separator: ","))")
        // With a right, --endpoints may only be the administrator's way to the nodes.
        guard !rules.isEmpty else { throw difference }
        Console.complain("latchctl: \(difference)")
    }

    /// The cluster does not remember a dropped rule, so it cannot be told from a new one.
    private func allow(in nodes: LatchCluster, isOldKey: Bool) async throws {
        var known: [AccessRules.Rule] = rules
        if isOldKey { known = try await nodes.access().rules }
        try await Access.allow(rules, in: nodes)
        guard rules.contains(where: { !known.contains($0) }) else { return }
        Console.complain(
            """
            latchctl: the key in \(name) is not new, and every copy of it now has a rule that it lacked. \
            If it was stolen, run latchctl access drop, and use a new name.
            """)
    }

    func run() async throws {
        var isOldKey: Bool = false
        try await Cert.complaining {
            var issuer: Issuer = try Issuer.open()
            isOldKey = Issuer.exists(name)
            if isOldKey {
                try checkDirectory(by: issuer)
                if rules.isEmpty { Console.say("\(name) is there already; nothing was changed.") }
                return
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
            try await administrator.withCluster { try await allow(in: $0, isOldKey: isOldKey) }
        } catch {
            Console.complain(
                "The directory \(name) is ready, but may lack its right. Repeat this command to give it."
            )
            throw error
        }
    }
}
