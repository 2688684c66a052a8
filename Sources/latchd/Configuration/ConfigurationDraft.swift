import GRPCEdge
import Sockets

/// The values of one file, key by key, before the rules that compare keys.
///
/// A nil field is a key that is missing or has a reported problem.
struct ConfigurationDraft {
    var cluster: Located<String>?
    var node: Located<Int>?
    var data: Located<String>?
    var peerListen: Located<Endpoint>?
    var clientListen: Located<Endpoint>?
    var statusListen: Located<Endpoint>?
    var tls: Located<String>?
    var insecure: Located<Bool>?
    var members: Located<[Member]>?
    /// The keys of ``TuningKey``, with defaults filled in.
    var tuning = NodeConfiguration.Tuning()
    /// The positions of the keys that are in the file and valid.
    private(set) var places: [String: Position] = [:]

    struct Member {
        var id: Located<Int>?
        var peer: Located<Endpoint>?
        var client: Located<Endpoint>?
        var status: Located<Endpoint>?
    }

    static let keys =
        [
            "cluster", "node", "data", "tls", "insecure", "listen", "status", "members",
        ]
        + TuningKey.sections.map(\.key)

    /// - Parameter directory: The base of relative paths.
    init(_ tree: ConfigurationTree, directory: String, problems: ProblemList) {
        let top = MappingReader(tree, path: "", keys: Self.keys, problems: problems)
        guard case .mapping = tree else { return }
        cluster = top.required("cluster", meaning: "the name that all nodes of the cluster share")?
            .text("the cluster's name")
        node = top.required("node", meaning: "the id of this node, one of the members")?
            .integer(1...65_535)
        data = top.required("data", meaning: "the directory for this node's data")?
            .directory(in: directory)
        if let listen = top.optional("listen")?.section(keys: ["peer", "client"]) {
            peerListen = listen.optional("peer")?.address()
            clientListen = listen.optional("client")?.address()
        }
        statusListen = top.optional("status")?.address()
        tls = top.optional("tls")?.directory(in: directory)
        insecure = top.optional("insecure")?.flag()
        readMembers(top, problems: problems)
        readTuning(top)
        places = problems.places
        if places["limits.client_connections_per_address"] == nil {
            tuning.limits.clientConnectionsPerAddress =
                EdgeSettings.shareOfOneAddress(of: tuning.limits.clientConnections)
        }
    }

    /// Returns the place of the first of these keys that is in the file and valid.
    func place(of paths: String...) -> (Position, String)? {
        paths.lazy.compactMap { path in places[path].map { ($0, path) } }.first
    }

    private mutating func readMembers(_ top: MappingReader, problems: ProblemList) {
        let list = top.required(
            "members", meaning: "the list of all nodes with id, peer and client")?
            .list(of: "members")
        guard let list else { return }
        let members = list.value.map { element in
            let keys = element.mapping(keys: ["id", "peer", "client", "status"])
            guard case .mapping = element.tree else {
                return Member()
            }
            return Member(
                id: keys.required("id", meaning: "a number from 1 to 65535")?.integer(1...65_535),
                peer: keys.required("peer", meaning: "host:port for the other nodes")?.address(),
                client: keys.required("client", meaning: "host:port for clients")?.address(),
                status: keys.optional("status")?.address())
        }
        self.members = Located(value: members, position: list.position, path: list.path)
    }

    private mutating func readTuning(_ top: MappingReader) {
        for (name, keys) in TuningKey.sections {
            guard let section = top.optional(name)?.section(keys: keys.map(\.name)) else {
                continue
            }
            for key in keys {
                if let value = section.optional(key.name) { key.read(value, &tuning) }
            }
        }
    }
}
