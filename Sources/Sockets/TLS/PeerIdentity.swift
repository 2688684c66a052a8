/// The identity in a certificate: a node or a client of one cluster.
///
/// It is the certificate's URI name, `spiffe://CLUSTER/node/2` or
/// `spiffe://CLUSTER/client/payments`. Nobody reads the common name.
package struct PeerIdentity: Hashable, Sendable, CustomStringConvertible {
    package enum Role: Hashable, Sendable {
        case node(UInt16)
        case client(String)
    }

    /// The beginning of every URI name. The name of the cluster follows it.
    package static let scheme: String = "spiffe://"

    /// The name of the cluster, in lower case.
    package let cluster: String
    package let role: Role

    /// Nil if the name of the cluster or of the client has characters that a URI name cannot have.
    package init?(cluster: String, _ role: Role) {
        self.cluster = cluster.lowercased()
        self.role = role
        guard Self.isName(self.cluster) else { return nil }
        if case .client(let name) = role, !Self.isName(name) || name.hasPrefix(".") { return nil }
        // Rules and sessions know all callers without a certificate by this name.
        if role == .client("anonymous") { return nil }
    }

    /// Reads a URI name. Nil for every other spelling than that of ``description``.
    package init?(_ uri: String) {
        let parts = uri.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 5 else { return nil }
        switch parts[3] {
        case "node": self.init(cluster: parts[2], .node(UInt16(parts[4]) ?? 0))
        case "client": self.init(cluster: parts[2], .client(parts[4]))
        default: return nil  // default: open set (words)
        }
        guard role != .node(0), Array(description.utf8) == Array(uri.utf8) else { return nil }
    }

    /// The name for people, who know the cluster.
    package var name: String {
        switch role {
        case .node(let id): "node \(id)"
        case .client(let name): name
        }
    }

    package var description: String {
        switch role {
        case .node(let id): "\(Self.scheme)\(cluster)/node/\(id)"
        case .client(let name): "\(Self.scheme)\(cluster)/client/\(name)"
        }
    }

    private static func isName(_ text: String) -> Bool {
        (1...64).contains(text.utf8.count)
            && text.utf8.allSatisfy { byte in
                (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
                    || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
                    || "-._".utf8.contains(byte)
            }
    }
}

/// Returns why a new rule of access could never match. Nil if it can.
///
/// The state machine takes such rules, because older logs contain them.
package func objectionToRule(identity: String, namespace: String) -> String? {
    func isClient(_ name: String) -> Bool { PeerIdentity(cluster: "any", .client(name)) != nil }
    let node: PeerIdentity? = PeerIdentity(
        "\(PeerIdentity.scheme)any/node/\(identity.dropFirst(5))")
    guard isClient(identity) || node?.name == identity || ["*", "anonymous"].contains(identity)
    else {
        let guess = PeerIdentity(identity)?.name ?? identity.lowercased()
        return "no certificate has the name \(quoted(identity)). "
            + (isClient(guess)
                ? "Write \(guess)."
                : "Name one client with a-z, 0-9, '-', '.' and '_', or everybody with * alone.")
    }
    guard namespace == "*" || !namespace.utf8.contains(UInt8(ascii: "*")) else {
        return "the namespace \(quoted(namespace)) is no pattern. Name one namespace, or all "
            + "with * alone."
    }
    return nil
}

/// The party at the other end of a connection.
package enum Caller: Hashable, Sendable {
    /// The port has no certificates and asks for none.
    case unchecked
    /// The port has certificates, but the connection is plaintext.
    case plaintext
    /// The connection is encrypted, but shows no identity of this cluster. The text is the reason.
    case nobody(String)
    case known(PeerIdentity)
}
