/// The clusters that the endpoints belong to, as far as the nodes have told. Pure.
///
/// A client stays with the first cluster that answers. Two clusters do not know each other: both
/// would grant the same latch, and their fencing tokens cannot be compared.
package struct ClusterNames: Sendable {
    /// The client's own cluster. Nil: no node has told its cluster yet.
    package private(set) var own: String?
    /// The endpoints that belong, or once belonged, to the client's cluster.
    private var members: Set<Endpoint> = []
    /// The endpoints that now belong to another cluster, with its name.
    private var strangers: [Endpoint: String] = [:]

    /// - Parameter own: The name of the cluster, if the user gave it.
    package init(own: String? = nil) {
        self.own = own
    }

    /// Notes that the node behind `endpoint` belongs to the cluster `name`.
    package mutating func record(_ name: String, of endpoint: Endpoint) {
        if own == nil { own = name }
        if name == own {
            members.insert(endpoint)
            strangers[endpoint] = nil
        } else {
            strangers[endpoint] = name
        }
    }

    /// Whether no endpoint belongs to another cluster now.
    package var isOne: Bool { strangers.isEmpty }

    /// Whether an endpoint belongs to another cluster and never belonged to the client's own. The
    /// list was then wrong from the start, and another client may hold the same latch in the other
    /// cluster. An address that another cluster took over later does not count.
    package var isWrongFromTheStart: Bool { strangers.keys.contains { !members.contains($0) } }

    /// Returns the error that lists the clusters of all endpoints. Nil if there is only one
    /// cluster.
    /// - Parameter endpoints: All endpoints, in the order for the error.
    package func objection(to endpoints: [Endpoint]) -> LatchError? {
        guard let own, !isOne else { return nil }
        let attempts = endpoints.compactMap { endpoint -> LatchError.Attempt? in
            let name = strangers[endpoint] ?? (members.contains(endpoint) ? own : nil)
            return name.map {
                .init(endpoint: endpoint, reason: "belongs to cluster \(quoted($0))")
            }
        }
        let others = Set(strangers.values).sorted().map(quoted).joined(separator: ", ")
        return LatchError(
            .mixedClusters,
            "the endpoints belong to different clusters, \(quoted(own)) and \(others): nothing was done",
            attempts: attempts)
    }
}
