import CommandGuard
import Foundation
import LatchClient
import LatchConsole

/// The node that the package has installed on this machine.
struct InstalledNode: Equatable {
    /// The directory with its certificate.
    let tls: String?
    /// Its client address.
    let own: String
    /// The client addresses of all members in its file.
    let all: [String]

    /// Reads the effective settings, as `latchd --check` prints them.
    init?(settings: String) {
        func values(_ key: String) -> [String] {
            settings.split(separator: "\n").filter { $0.hasPrefix("\(key): ") }.map { line in
                let value: String = String(line.dropFirst(key.count + 2))
                return (try? JSONDecoder().decode(String.self, from: Data(value.utf8))) ?? value
            }
        }
        let clients: [String] = values("    client")
        guard let own = zip(values("  - id"), clients).first(where: { [$0.0] == values("node") })
        else { return nil }
        (tls, self.own, all) = (values("tls").first, own.1, clients)
    }

    static func find() -> InstalledNode? {
        guard access(Installation.configuration, R_OK) == 0, let latchd = ConfigCheck.findLatchd()
        else { return nil }
        let words: [String] = ["--check", "--config", Installation.configuration]
        return InstalledNode(settings: output(of: latchd, words, isQuiet: true).text)
    }
}

extension ClusterOptions {
    /// Returns the options for the installed node, if nothing names endpoints and no node answers
    /// at the default ones.
    ///
    /// Only verbs that look at a cluster use this. A job must never take its latch in another
    /// cluster because its own is down.
    /// - Parameter needsItsCertificate: Whether the caller must have named the node's directory.
    func orInstalledNode(needsItsCertificate: Bool = false) async -> ClusterOptions {
        guard !namesEndpoints, let node = InstalledNode.find(), await members() == nil else {
            return self
        }
        let named: String? = tls ?? ProcessInfo.processInfo.environment[Self.tlsVariable]
        if needsItsCertificate, named == nil || named != node.tls { return self }
        var options: ClusterOptions = self
        if named == nil, let tls = node.tls {
            guard access("\(tls)/tls.crt", R_OK) == 0 else {
                if errno == EACCES {
                    Console.complain("latchctl: to ask this machine's node, be root or use --tls")
                }
                return self
            }
            options.tls = tls
        }
        // The node knows the members better than its file does.
        options.endpoints = node.own
        options.endpoints = (await options.members() ?? node.all).joined(separator: ",")
        return options
    }

    /// Asks for the client addresses of all members. Nil if no node answers.
    private func members() async -> [String]? {
        guard let cluster = try? makeCluster() else { return nil }
        let status: ClusterStatus? = try? await cluster.status()
        await cluster.shutdown()
        // Nodes that contradict each other have answered, too.
        guard let status else { return cluster.endpoints.map(\.description) }
        guard status.nodes.contains(where: { $0.status != nil }) else { return nil }
        return status.nodes.compactMap(\.endpoint?.description)
    }
}
