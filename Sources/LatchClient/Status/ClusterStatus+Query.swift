import GRPCCore
import LatchAPI

extension ClusterStatus {
    /// Asks every endpoint, and then every member that the answers name and that was not asked yet.
    /// - Throws: ``LatchError`` (`mixedClusters`), `CancellationError`.
    static func query(_ calls: Calls) async throws -> ClusterStatus {
        var answers = await ask(calls.endpoints, calls)
        if members(of: answers).isEmpty {
            // The user's list may be old. Members that the client has learned may still answer.
            answers += await ask(calls.order().filter { !calls.endpoints.contains($0) }, calls)
        }
        try Task.checkCancellation()
        if let objection = calls.cluster.names.objection(to: calls.endpoints) { throw objection }
        // Only these answers count, whatever log the client has used before.
        var histories = ClusterHistories()
        for answer in answers {
            histories.record(try? answer.result.get().identity, of: answer.endpoint)
        }
        let name = calls.cluster.name ?? ""
        if let objection = histories.objection(to: answers.map(\.endpoint), named: name) {
            throw objection
        }
        let listed = answers.compactMap { try? $0.result.get().identity }
        let known = Set(answers.compactMap { (try? $0.result.get())?.id })
        let more = members(of: answers).filter { !known.contains($0.id) }
            .compactMap { Endpoint($0.clientAddress) }
            .filter { endpoint in !answers.contains { $0.endpoint == endpoint } }
        answers += await ask(more, calls).map { answer in
            guard let identity = try? answer.result.get().identity,
                listed.contains(where: { $0.difference(from: identity) != nil })
            else { return answer }
            let failure = LatchError(.mixedClusters, "another cluster of this name answers there")
            return Answer(endpoint: answer.endpoint, result: .failure(failure))
        }
        try Task.checkCancellation()
        return ClusterStatus(answers: answers)
    }

    /// The answer of one node, or the reason why there is none.
    package struct Answer: Sendable {
        package let endpoint: Endpoint
        package let result: Result<NodeStatus, LatchError>
    }

    private static func ask(_ endpoints: [Endpoint], _ calls: Calls) async -> [Answer] {
        await withTaskGroup(of: (Int, Answer).self) { group in
            for (place, endpoint) in endpoints.enumerated() {
                group.addTask { (place, await ask(endpoint, calls)) }
            }
            var answers: [(Int, Answer)] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    private static func ask(_ endpoint: Endpoint, _ calls: Calls) async -> Answer {
        do {
            let status = try await calls.status(of: endpoint)
            calls.recordOutcome(of: endpoint, failed: false)
            return Answer(endpoint: endpoint, result: .success(status))
        } catch {
            calls.recordOutcome(of: endpoint, failed: true)
            return Answer(endpoint: endpoint, result: .failure(error))
        }
    }

    private static func members(of answers: [Answer]) -> [MemberStatus] {
        var seen: Set<UInt32> = []
        return answers.compactMap { try? $0.result.get() }.flatMap(\.members)
            .filter { seen.insert($0.id).inserted }
    }

    /// Combines the answers into one row for each member, and one for each address that belongs to
    /// no known member.
    package init(answers: [Answer]) {
        var nodes: [UInt32: Node] = [:]
        for member in Self.members(of: answers) {
            nodes[member.id] = Node(
                id: member.id, endpoint: Endpoint(member.clientAddress), status: nil,
                failure: "not asked: its client address is unknown")
        }
        var strangers: [Node] = []
        for answer in answers {
            switch answer.result {
            case .success(let status):
                // Show the address that worked.
                nodes[status.id] = Node(
                    id: status.id, endpoint: answer.endpoint, status: status, failure: nil)
            case .failure(let error):
                let owner = nodes.values.first { $0.endpoint == answer.endpoint }
                if let id = owner?.id {
                    if owner?.status == nil { nodes[id]?.failure = error.description }
                } else {
                    strangers.append(
                        Node(
                            id: nil, endpoint: answer.endpoint, status: nil,
                            failure: error.description))
                }
            }
        }
        self.init(nodes: nodes.values.sorted { ($0.id ?? 0) < ($1.id ?? 0) } + strangers)
    }
}

extension Calls {
    /// Asks the node at `endpoint` once for its status.
    /// - Parameter isSpare: Whether to ask on a new connection, which the renewals then use.
    func status(
        of endpoint: Endpoint, in lane: Lane = .calls, isSpare: Bool = false
    ) async throws(LatchError) -> NodeStatus {
        do {
            // Half of the time: the other half is for the members that the answers name.
            let attempt = try uncheckedAttempt(
                at: endpoint, timeout: min(settings.attemptTimeout, settings.timeout / 2), in: lane)
            let asked = ContinuousClock.now
            let response = try await askForStatus(in: attempt, isSpare: isSpare)
            var status = NodeStatus(response)
            status.identity = NodeIdentity(response, during: asked...ContinuousClock.now)
            cluster.record(status, of: endpoint)
            if status.cluster == cluster.name, !cluster.histories.isMixed {
                learn(status, from: endpoint)
            }
            return status
        } catch {
            if !Task.isCancelled, !isSpare { cluster.record(nil, of: endpoint) }
            switch CallVerdict(error) {
            case .retry(let code, let reason): throw LatchError(code, reason)
            case .fail(let error): throw error
            case .cancelled: throw LatchError(.unreachable, "the call was cancelled")
            }
        }
    }

    private func askForStatus(
        in attempt: Attempt, isSpare: Bool
    ) async throws -> Latchd_V1_StatusResponse {
        if isSpare {
            return try await withPath(to: attempt.endpoint, isNew: true) { path, client in
                let response: Latchd_V1_StatusResponse =
                    try await Latchd_V1_Cluster.Client(wrapping: client)
                    .status(.init(), options: attempt.options)
                let status: NodeStatus = NodeStatus(response)
                guard status.isReady || status.members.count < 2 else {
                    throw NotAsked(code: .unreachable, reason: "the node is not ready")
                }
                path.prefer()
                return response
            }
        }
        do {
            return try await attempt.cluster.status(.init(), options: attempt.options)
        } catch {
            if !Task.isCancelled, !isDirect(attempt.endpoint) {
                attempt.transport.avoid(unchangedSince: attempt.began)
            }
            throw error
        }
    }
}
