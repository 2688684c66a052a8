import ArgumentParser
import Foundation
import LatchClient
import LatchConsole

/// `latchctl init`.
struct Init: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        abstract: "Writes the certificates and configuration files of a new cluster.",
        discussion: """
            Makes the directories ca, node-1, node-2 and so on, and admin in the current directory, and prints the \
            next steps. Nodes use the ports 7301 (peers), 7401 (clients) and 7501 (status). Further nodes on the same \
            host count up from there.

            It overwrites nothing. A later run writes only the missing directories, for nodes that join. So to \
            replace a node, move its directory away and name all hosts again, with the new one in its place. The other \
            directories do not learn that address, so write them anew if their nodes must join through it.

            Examples:
              latchctl init payments 10.0.0.11 10.0.0.12 10.0.0.13
              latchctl init payments db1 db2 db3 --host latchd.example.org
              latchctl init trial 127.0.0.1 127.0.0.1 127.0.0.1

            Exit status: 0 done or there already, 1 something is wrong or differs, and nothing was made.
            """)

    /// The directories are written here, and get their places only when all are whole.
    private static let draft: String = ".latchctl-init"

    @Argument(help: ArgumentHelp("The name of the cluster.", valueName: "cluster"))
    var name: String

    @Argument(help: ArgumentHelp("The name or IP address of each node.", valueName: "host"))
    var hosts: [String]

    @Option(
        name: .customLong("host"),
        help: ArgumentHelp(
            "A further name in all nodes' certificates, as of a load balancer. May be repeated.",
            valueName: "name"),
        transform: CertCluster.host)
    var furtherHosts: [String] = []

    @Option(
        help: ArgumentHelp(
            "Where the nodes listen. Default: their IP address, or 0.0.0.0 for a name. Names in IPv6 need '::'.",
            valueName: "address"))
    var listen: String?

    func validate() throws { _ = try ClusterPlan(name: name, hosts: hosts, listen: listen) }

    func run() async throws {
        let plan: ClusterPlan = try ClusterPlan(name: name, hosts: hosts, listen: listen)
        try await Cert.complaining {
            let all: [String] = ["ca"] + plan.nodes.map(\.directory) + ["admin"]
            let missing: [String] = all.filter { !Issuer.exists($0) }
            let isNew: Bool = missing == all
            if missing.contains("ca"), let other = all.first(where: Issuer.exists) {
                throw TLSFailure(
                    "\(other) is there already, but ca is not. Go to the directory with ca, or to an empty one"
                )
            }
            let issuer: Issuer? = isNew ? nil : try Issuer.open(cluster: name)
            let further: [String] = try furtherHostsOfOthers(in: plan) + furtherHosts
            if let issuer, missing.isEmpty {
                try checkResult(of: plan, by: issuer)
                Console.say("All directories of \(name) are there already; nothing was changed.")
                return
            }
            try publish(missing) { try write(missing, of: plan, by: issuer, further) }.report()
            let nodes: [ClusterPlan.Node] = plan.nodes.filter { missing.contains($0.directory) }
            let warning: [String] =
                isNew || nodes.count < plan.nodes.count
                ? []
                : [
                    "These steps need a running node. Without one, see Docs/Runbooks.md#restore-a-backup"
                ]
            let steps: [String] =
                warning + starts(of: nodes, in: plan, joins: !isNew)
                + (isNew ? firstSteps(plan) : corrections(plan))
            if !steps.isEmpty { Console.say("\n" + steps.joined(separator: "\n")) }
        }
    }

    /// Throws unless the directories have what this command would write.
    private func checkResult(of plan: ClusterPlan, by issuer: Issuer) throws {
        let next: String = "node-\(plan.nodes.count + 1)"
        guard !Issuer.exists(next) else {
            throw TLSFailure("\(next) is there already, but no host is named for it")
        }
        for node in plan.nodes {
            try issuer.check(node.directory, .node(UInt16(node.id)))
            let known: [String] = try Issuer.hosts(of: node.directory)
            if let host = furtherHosts.first(where: { !known.contains($0) }) {
                throw TLSFailure(
                    "\(node.directory) lacks the name \(host). latchctl cert cluster --host adds it"
                )
            }
        }
        try issuer.check("admin", .client("admin"))
        try plan.checkFiles()
        guard try DefaultEndpoints.named(in: "admin") != nil else {
            throw TLSFailure("admin is there already, but has no file endpoints")
        }
    }

    /// Returns the further names of the nodes that exist, and throws if one has another host.
    private func furtherHostsOfOthers(in plan: ClusterPlan) throws -> [String] {
        try plan.nodes.filter { Issuer.exists($0.directory) }.flatMap { node -> [String] in
            let known: [String] = try Issuer.hosts(of: node.directory)
            guard known.contains(node.host) else {
                let step: String =
                    Issuer.exists("\(node.directory)/data")
                    ? "stop it, and move the directory with its data elsewhere"
                    : "rm -r \(node.directory)"
                throw TLSFailure(
                    """
                    \(node.directory) is there already, for \(known.first ?? "another host") and not for \
                    \(node.host). To replace that node, first: \(step)
                    """)
            }
            return Array(known.drop { !Issuer.localHosts.contains($0) })
        }
    }

    private func write(
        _ missing: [String], of plan: ClusterPlan, by known: Issuer?, _ further: [String]
    ) throws -> Issuer {
        var issuer: Issuer = try known ?? Issuer.openOrCreate(cluster: name)
        for node in plan.nodes where missing.contains(node.directory) {
            try issuer.issue(
                node.directory, .node(UInt16(node.id)), hosts: [node.host], further: further,
                texts: [node.file: plan.configuration(of: node, joins: known != nil)])
        }
        if missing.contains("admin") {
            try issuer.issue(client: "admin", endpoints: plan.endpoints)
        }
        return issuer
    }

    /// Runs `write` in an empty directory, and then moves its results here.
    private func publish(_ directories: [String], _ write: () throws -> Issuer) throws -> Issuer {
        let here: String = FileManager.default.currentDirectoryPath
        func check(_ result: Int32) throws {
            guard result != 0 else { return }
            let reason: String = String(cString: strerror(errno))
            throw TLSFailure("cannot write in \(printable(here)): \(reason)")
        }
        // A run that was killed has left it.
        try? FileManager.default.removeItem(atPath: Self.draft)
        try check(mkdir(Self.draft, 0o700))
        defer { try? FileManager.default.removeItem(atPath: Self.draft) }
        try check(chdir(Self.draft))
        let result: Result<Issuer, any Error> = Result(catching: write)
        try check(chdir(".."))
        let issuer: Issuer = try result.get()
        for (count, directory) in directories.enumerated() {
            do {
                try check(rename("\(Self.draft)/\(directory)", directory))
            } catch {
                for moved in directories[..<count] { rename(moved, "\(Self.draft)/\(moved)") }
                throw error
            }
        }
        return issuer
    }

    // MARK: The next steps

    private func starts(of nodes: [ClusterPlan.Node], in plan: ClusterPlan, joins: Bool) -> [String]
    {
        guard let first = nodes.first else { return [] }
        let flag: String = joins ? "--join" : "--bootstrap"
        guard !plan.isOneMachine else {
            return ["Start each node in its own terminal. \(flag) is for the first start only:"]
                + nodes.map { "  latchd --config \($0.file) \(flag)" }
        }
        return ["Copy each node's directory to its machine, and run there as root:"]
            + nodes.map {
                "  latchd-bootstrap \($0.directory)\(joins ? " --join" : "")    # on \($0.host)"
            }
            + ["Without the package: latchd --config \(first.file) \(flag)"]
    }

    private func firstSteps(_ plan: ClusterPlan) -> [String] {
        let count: Int = plan.nodes.count
        let steps: [String] = [
            "Then, in this directory:",
            "  latchctl status --tls admin",
            "  latchctl cert client report --hold 'report*'",
            "  latchctl run --tls report report -- date",
        ]
        if count == 1 || plan.isOneMachine {
            return steps + ["This cluster has one machine, and stops with it."]
        }
        guard count.isMultiple(of: 2) else { return steps }
        return steps + [
            "The cluster \(name) has \(count) nodes, which survive no more failures than \(count - 1)."
        ]
    }

    private func corrections(_ plan: ClusterPlan) -> [String] {
        let names: [String] = (try? Issuer.open().directories()) ?? []
        let old: [String] = names.filter { name in
            (try? DefaultEndpoints.named(in: name)).map { $0 != plan.endpoints } ?? false
        }
        guard !old.isEmpty else { return [] }
        let list: String = shellWord(plan.endpoints.joined(separator: ","))
        return [
            "Clients need one living node in their endpoints. Correct these files, and their copies:",
            "  echo \(list) | tee \(old.map { shellWord("\($0)/endpoints") }.joined(separator: " "))",
        ]
    }
}
