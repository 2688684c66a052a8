/// The order in which the nodes are tried. The node that answered last is first. Nodes that failed
/// are last, with the oldest failure before the newer ones. Pure.
package struct EndpointRotation: Sendable {
    /// All endpoints in the order of the user's list. Never empty in use.
    package let endpoints: [Endpoint]
    /// The addresses of further members, which the nodes have named.
    private var learned: [Endpoint] = []
    /// The addresses that belong to exactly one member. Any other may be a balancer.
    private(set) var direct: Set<Endpoint> = []
    /// The member that has last called itself the leader, unless it has failed since then.
    private var leader: Endpoint?
    private var preferred = 0
    /// The number of the last failure of each endpoint. An endpoint that has answered since has
    /// none.
    private var failedAt: [Endpoint: UInt64] = [:]
    private var failures: UInt64 = 0

    /// - Parameter offset: The place of the first endpoint. A random one lets clients with the same
    ///   list use different nodes.
    package init(_ endpoints: [Endpoint], startingAt offset: Int = 0) {
        var seen: Set<Endpoint> = []
        self.endpoints = endpoints.filter { seen.insert($0).inserted }
        if !self.endpoints.isEmpty { preferred = abs(offset % self.endpoints.count) }
    }

    /// Returns every endpoint once, the best first. `wanted` is always the first, even if it has
    /// failed or is not in the list.
    package func order(wanted: Endpoint? = nil) -> [Endpoint] {
        let ring = endpoints[preferred...] + endpoints[..<preferred] + learned
        // `sorted` is stable, so equal nodes keep the order of the ring.
        let byHealth = ring.sorted { (failedAt[$0] ?? 0) < (failedAt[$1] ?? 0) }
        guard let wanted else { return byHealth }
        return [wanted] + byHealth.filter { $0 != wanted }
    }

    /// Notes the members that the node behind `endpoint` has named. They are tried last.
    ///
    /// Does nothing if `endpoint` is not among them. This client is then behind a port forward or a
    /// proxy, and the addresses may lead to other machines from here.
    package mutating func learn(
        _ members: [Endpoint], from endpoint: Endpoint, isLeader: Bool = false
    ) {
        guard members.contains(endpoint) else { return }
        learned = members.filter { !endpoints.contains($0) }
        direct = Set(members.filter { member in members.count { $0 == member } == 1 })
        if isLeader || leader == endpoint {
            leader = isLeader && direct.contains(endpoint) ? endpoint : nil
        }
    }

    /// Puts the leader first, because a follower would forward each call.
    mutating func preferLeader() { if let leader { succeeded(leader) } }

    /// Notes an answer of `endpoint`, which is now tried first.
    package mutating func succeeded(_ endpoint: Endpoint) {
        failedAt[endpoint] = nil
        if let place = endpoints.firstIndex(of: endpoint) { preferred = place }
    }

    /// Notes a failure of `endpoint`.
    package mutating func failed(_ endpoint: Endpoint) {
        if leader == endpoint { leader = nil }
        failures += 1
        failedAt[endpoint] = failures
    }
}
