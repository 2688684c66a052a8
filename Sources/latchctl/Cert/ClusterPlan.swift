import ArgumentParser
import LatchClient

/// The nodes that `latchctl init` describes, and their configuration files.
struct ClusterPlan {
    struct Node {
        let id: Int
        let host: String
        /// The number of earlier nodes on the same host.
        let offset: Int

        var directory: String { "node-\(id)" }
        var file: String { "\(directory)/node\(id).yaml" }

        func address(_ firstPort: Int, on other: String? = nil) -> String {
            let host: String = other ?? host
            return "\(host.contains(":") ? "[\(host)]" : host):\(firstPort + offset)"
        }
    }

    /// latchd and latchd-bootstrap look for this line, and then found no cluster.
    static let joinMark: String = "# This node joins a cluster that exists."
    private static let ports: (peer: Int, client: Int, status: Int) = (7301, 7401, 7501)

    let name: String
    let nodes: [Node]
    /// Whether all nodes run on one machine.
    let isOneMachine: Bool
    private let listen: String?

    /// - Throws: `ValidationError`.
    init(name: String, hosts: [String], listen: String? = nil) throws {
        guard Endpoint(host: name, port: 1)?.socketAddress == nil else {
            throw ValidationError("\(quoted(name)) is an address. The cluster's name comes first.")
        }
        guard name.allSatisfy(\.isASCII), PeerIdentity(cluster: name, .node(1)) != nil else {
            throw ValidationError(
                "\(quoted(name)) is no cluster name. Allowed are 1 to 64 letters, digits, '-', '.' and '_'."
            )
        }
        guard (1...7).contains(hosts.count) else {
            throw ValidationError("Name 1 to 7 hosts, not \(hosts.count). Three are usual.")
        }
        let places: [Endpoint] = try hosts.map(Self.place)
        if let wildcard = places.first(where: \.isWildcard) {
            throw ValidationError("\(wildcard.host) is no address that others can dial.")
        }
        let machines: [String] = places.map { Issuer.localHosts.contains($0.host) ? "" : $0.host }
        nodes = places.indices.map { index in
            Node(
                id: index + 1, host: places[index].host,
                offset: machines[..<index].count { $0 == machines[index] })
        }
        isOneMachine =
            places.allSatisfy(\.isLoopback) || hosts.count > 1 && Set(machines).count == 1
        self.name = name
        self.listen = try listen.map { try Self.place($0).host }
        if isOneMachine, listen != nil, Set(machines).count > 1 {
            throw ValidationError("With --listen these nodes would share their ports.")
        }
        guard !isOneMachine else { return }
        if let local = places.first(where: \.isLoopback) {
            throw ValidationError(
                "Other machines cannot reach \(local.host). Write that machine's name or address.")
        }
        if let twin = nodes.first(where: { $0.offset > 0 }) {
            throw ValidationError(
                "\(twin.host) is named twice. Give each node its own host, or all the same one for a trial."
            )
        }
    }

    private static func place(_ text: String) throws -> Endpoint {
        let place: Endpoint? =
            text.hasPrefix("[") ? Endpoint("\(text):1") : Endpoint(host: text, port: 1)
        guard let place, !place.host.contains("%"), !".\(place.host)".contains("..") else {
            throw ValidationError(
                "\(quoted(text)) is no host. Write one name or IP address, without a port.")
        }
        return place
    }

    /// The client addresses of all nodes.
    var endpoints: [String] { nodes.map { $0.address(Self.ports.client) } }

    /// Throws unless the nodes' files have the names and addresses of this plan. Other settings are
    /// the operator's. Only the newest file knows a node that came later, so one must know all.
    func checkFiles() throws {
        var outdated: [TLSFailure] = []
        for node in nodes {
            let bytes: [UInt8] = try Credentials.Files.read(node.file)
            let found: String = String(decoding: bytes, as: UTF8.self)
            let wanted: String = configuration(of: node, joins: false)
            func difference(at start: String) -> TLSFailure? {
                let old: [String] = Self.lines(of: found, at: start)
                let new: [String] = Self.lines(of: wanted, at: start)
                if let line = new.first(where: { !old.contains($0) }) {
                    return TLSFailure("\(node.file) is there already, but lacks the line \(line)")
                }
                guard let line = old.first(where: { !new.contains($0) }) else { return nil }
                return TLSFailure("\(node.file) is there already, but has the line \(line)")
            }
            for start in ["cluster:", "node:", "  - {id: \(node.id),", "listen:"] {
                if let failure = difference(at: start) { throw failure }
            }
            if let failure = difference(at: "  - {id:") { outdated.append(failure) }
        }
        if outdated.count == nodes.count { throw outdated[0] }
    }

    private static func lines(of text: String, at start: String) -> [String] {
        let all: [Substring] = text.split(whereSeparator: \.isNewline)
        return all.filter { $0.hasPrefix(start) }.map { String($0) }
    }

    /// Returns the file of a node. Its paths are relative, so the directory works in any place.
    func configuration(of node: Node, joins: Bool) -> String {
        let (peer, client, status): (Int, Int, Int) = Self.ports
        var lines: [String] = joins ? [Self.joinMark] : []
        lines += ["cluster: \"\(name)\"", "node: \(node.id)", "data: data", "tls: .", "members:"]
        for member in nodes {
            lines.append(
                """
                  - {id: \(member.id), peer: "\(member.address(peer))", client: "\(member.address(client))", \
                status: "\(member.address(status))"}
                """)
        }
        // Debian gives a machine's own name the address 127.0.1.1, which no other machine reaches.
        let isName: Bool =
            node.host != "localhost" && Endpoint(host: node.host, port: 1)?.socketAddress == nil
        if let host = listen ?? (isName ? "0.0.0.0" : nil) {
            lines.append(
                """
                listen: {peer: "\(node.address(peer, on: host))", client: "\(node.address(client, on: host))"}
                status: "\(node.address(status, on: host))"
                """)
        }
        return lines.joined(separator: "\n") + "\n"
    }
}
