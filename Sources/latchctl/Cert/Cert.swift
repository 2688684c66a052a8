import ArgumentParser
import CommandGuard
import Foundation
import LatchClient
import LatchConsole

/// `latchctl cert`.
struct Cert: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Makes certificates for nodes and clients.",
        discussion: """
            A certificate says who a node or a client is. Each has a directory with ca.crt, tls.crt and tls.key, which \
            you copy to its machine. The directory ca has the certificate authority (CA) that signs them all. \
            The key ca/ca.key can sign a certificate for any node or client. Keep that key off the nodes.

            Examples:
              latchctl cert cluster latchd.yaml
              latchctl cert client payments

            Exit status: 0 done, 1 something is wrong, and nothing was made.
            """,
        subcommands: [CertCluster.self, CertClient.self, CertRotate.self, CertCheck.self])

    /// Runs `body`, and turns its errors into a message and an exit code.
    static func complaining(_ body: () async throws -> Void) async throws {
        // Two runs in one directory would mix the keys of two authorities.
        let lock = open(".", O_RDONLY | O_CLOEXEC)
        defer { close(lock) }
        if flock(lock, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
            Console.complain("latchctl: waiting for another run in this directory")
            flock(lock, LOCK_EX)
        }
        do {
            try await body()
        } catch let failure as TLSFailure {
            Console.complain("latchctl: \(failure)")
            throw Exit.failure
        } catch let error as LatchError {
            Console.complain(explain(error))
            throw Exit.failure
        } catch let error as CocoaError {
            let path: String = URL(fileURLWithPath: error.filePath ?? ".").path
            Console.complain("latchctl: \(printable(path)): \(error.localizedDescription)")
            throw Exit.failure
        }
    }
}

/// `latchctl cert cluster`.
struct CertCluster: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster",
        abstract: "Makes a CA, and certificates for all nodes and an administrator.",
        discussion: """
            Reads the members from a node's configuration file, by asking latchd. Makes the directories ca, node-1, \
            node-2 and so on, and admin in the current directory. Copy each node's directory to its machine, to the \
            place that the key tls of its configuration names. Certificates that are there already stay as they are, \
            unless they lack their node's address. latchctl init also writes the configuration files.

            gRPC in other languages checks that a node's certificate has the name that it dials. --host adds such a \
            name, of a load balancer or a Kubernetes service. A node's certificate that lacks it is made anew.

            Examples:
              latchctl cert cluster latchd.yaml
              latchctl cert cluster latchd.yaml --host latchd.latchd.svc

            Exit status: 0 done, 1 something is wrong, 78 the file cannot be used.
            """)

    @Argument(
        help: ArgumentHelp("The configuration file of any node.", valueName: "file"),
        completion: .file(extensions: ["yaml", "yml"]))
    var file: String

    @Option(
        name: .customLong("host"),
        help: ArgumentHelp(
            "A further name or IP address of all nodes. May be repeated.", valueName: "name"),
        transform: Self.host)
    var furtherHosts: [String] = []

    /// Returns the one spelling of a name, a name after `*.`, or an IP address.
    @Sendable static func host(_ text: String) throws -> String {
        let star: String = text.hasPrefix("*.") ? "*." : ""
        guard let endpoint = Endpoint(host: String(text.dropFirst(star.count)), port: 1),
            !endpoint.host.contains("%"), star.isEmpty || endpoint.socketAddress == nil
        else { throw ValidationError("Write one host name or IP address, without a port.") }
        return star + endpoint.host
    }

    func run() async throws {
        let lines = try members().split(separator: "\n").map(String.init)
        try await Cert.complaining {
            guard let cluster = lines.first else { throw TLSFailure("latchd names no cluster") }
            if !Issuer.exists("ca/ca.key"), isComplete(cluster, members: lines.dropFirst()) {
                return Console.say("All directories are there already; nothing was changed.")
            }
            var issuer = try Issuer.openOrCreate(cluster: cluster)
            var roles: [(String, PeerIdentity.Role)] = [("admin", .client("admin"))]
            for line in lines.dropFirst() {
                let words = line.split(separator: " ").map(String.init)
                let directory: String = "node-\(words[0])"
                let role: PeerIdentity.Role = .node(UInt16(words[0]) ?? 0)
                try issuer.issue(
                    directory, role, hosts: Array(words.dropFirst()), further: furtherHosts)
                roles.append((directory, role))
            }
            try issuer.issue("admin", .client("admin"))
            try check(roles, by: issuer)
            issuer.report()
        }
    }

    /// Whether nothing is left to sign, so that the CA may stay in its safe place.
    private func isComplete(_ cluster: String, members: ArraySlice<String>) -> Bool {
        guard let admin = try? Issuer.checkFiles(in: "admin"),
            admin.identity.cluster == cluster.lowercased()
        else { return false }
        return members.allSatisfy { line in
            let words: [String] = line.split(separator: " ").map(String.init)
            let directory: String = "node-\(words[0])"
            let found: Credentials? = try? Issuer.checkFiles(in: directory)
            let hosts: Set<String> = Set((try? Issuer.hosts(of: directory)) ?? [])
            return found?.authority == admin.authority
                && found?.identity.role == .node(UInt16(words[0]) ?? 0)
                && hosts.isSuperset(of: words.dropFirst()) && hosts.isSuperset(of: furtherHosts)
        }
    }

    /// Throws if a directory is wrong. It only warns in a run that has made others, and where the
    /// cluster may work all the same: a key has moved to its machine, or all are of one other CA.
    private func check(_ roles: [(String, PeerIdentity.Role)], by issuer: Issuer) throws {
        let authorities: [UInt64] = roles.compactMap { directory, role -> UInt64? in
            let found: Credentials? = try? Issuer.checkFiles(in: directory)
            return found?.identity.role == role ? found?.authority : nil
        }
        let fitTogether: Bool = authorities.count == roles.count && Set(authorities).count == 1
        for (directory, role) in roles {
            do {
                try issuer.check(directory, role)
            } catch {
                let hasKey: Bool = access("\(directory)/tls.key", R_OK) == 0
                guard issuer.hasWritten || fitTogether || !hasKey else { throw error }
                Console.complain("latchctl: \(error)")
            }
        }
    }

    /// Asks latchd for the name of the cluster and its members.
    private func members() throws -> String {
        let (status, text): (Int32, String) = output(
            of: try ConfigCheck.latchd(), ["--members", "--config", file])
        guard status == 0 else { throw ExitCode(status) }
        return text
    }
}

/// `latchctl cert rotate`.
struct CertRotate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate",
        abstract: "Renews all certificates, by a new CA.",
        discussion: """
            Renews the directories beside ca. Copy them to their machines in any order: the old CA vouches for \
            the new one, so old and new certificates work together, and nothing needs a restart. When all are copied, \
            --finish takes the old CA out. Then copy them once more.

            --finish asks the nodes first, and does nothing while a node or a connected client shows an old \
            certificate. A program that is not connected is not noticed. Clients read their new files when they \
            connect; the nodes ask them to do so every five minutes. Restart programs that read them only once.

            Examples:
              latchctl cert rotate
              latchctl cert rotate --finish

            Exit status: 0 done, 1 something is wrong.
            """)

    @Flag(help: "Trust the old CA no longer.")
    var finish = false

    @Flag(help: "With --finish: ask nobody. Those with an old certificate are locked out.")
    var force = false

    @OptionGroup var cluster: ClusterOptions

    func run() async throws {
        try await Cert.complaining {
            var issuer = try Issuer.open()
            if finish {
                var cluster: ClusterOptions = cluster
                if cluster.tlsDirectory == nil, Issuer.exists("admin/endpoints") {
                    cluster.tls = "admin"
                }
                if !force { try await cluster.withCluster { try await issuer.askNodes(of: $0) } }
                guard try issuer.finishRotation() else {
                    Console.say("The last rotation is finished already; nothing was changed.")
                    Console.say("A key that was stolen since it began needs a new rotation.")
                    return
                }
                Console.say("Copy the directories once more: the old CA is out of them.")
                Console.say(
                    "Old keys work until then. latchctl doctor names each node that takes them.")
            } else {
                let isNew = try issuer.rotate()
                issuer.report()
                if !isNew {
                    Console.say(
                        """
                        A rotation is under way, so these are by the same CA as the last ones.
                        If a key was stolen: finish this rotation, then rotate and finish once more.
                        """)
                }
                Console.say(
                    """
                    Copy the directories again, in any order. Nothing needs a restart.
                    Then, and not before: latchctl cert rotate --finish
                    """)
            }
        }
    }
}

/// `latchctl cert check`.
struct CertCheck: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Says whose certificate is in a directory, or what is wrong with it.",
        discussion: """
            It reads only the directory. latchctl status --tls DIRECTORY shows whether the nodes accept it.

            Examples:
              latchctl cert check /etc/latchd/tls

            Exit status: 0 it can be used, 1 it cannot.
            """)

    @Argument(help: ArgumentHelp("The directory.", valueName: "directory"), completion: .directory)
    var directory: String

    func run() async throws {
        try await Cert.complaining {
            let credentials = try Credentials(Credentials.Files(directory: directory))
            let rehearsal: Rehearsal = try Rehearsal(credentials)
            if case .node = credentials.identity.role, let failure = rehearsal.asListener {
                throw failure
            }
            if let failure = rehearsal.asDialler { throw failure }
            Console.say("\(credentials.identity), until \(month(in: credentials.secondsLeft))")
            for end in credentials.nearEnds { Console.say(end.warning) }
            for risk in credentials.risks(in: directory) { Console.say(risk) }
            if credentials.trustsOldAuthority {
                Console.say("ca.crt still trusts the old CA of a rotation")
            }
            let hosts: [String] = (try? Issuer.hosts(of: directory)) ?? []
            if !hosts.isEmpty { Console.say("hosts: \(hosts.joined(separator: " "))") }
            if let endpoints = try DefaultEndpoints.named(in: directory) {
                Console.say("endpoints: \(endpoints.joined(separator: " "))")
            }
        }
    }
}

/// Returns the month that is so many seconds away, as in 2028-12.
func month(in seconds: Int) -> String {
    Date(timeIntervalSinceNow: Double(seconds)).formatted(.iso8601.year().month())
}
