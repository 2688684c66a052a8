import Synchronization

/// The client's knowledge of its cluster. All calls and connections share it.
final class KnownCluster: Sendable {
    /// The header field with the name of a cluster. In a request it is the client's cluster, in a
    /// refusal that of the node.
    static let field = "latchd-cluster"

    /// For each endpoint that did not tell its cluster, the reason.
    typealias Failures = [Endpoint: LatchError]

    private struct State {
        var names: ClusterNames
        /// Whether every endpoint had its time to tell its cluster.
        var isAsked = false
        var asking: Task<Failures, Never>?
        /// The moment to ask the silent endpoints again.
        var nextLook = ContinuousClock.now + KnownCluster.pause
        /// The moment to ask for the members again.
        var nextLookAtMembers = ContinuousClock.now + KnownCluster.pause
    }

    private static let pause = Duration.seconds(5)

    /// The user's endpoints. Other addresses come from the nodes, and may lead to another machine
    /// from here.
    private let endpoints: [Endpoint]
    private let state: Mutex<State>

    init(_ name: String?, endpoints: [Endpoint]) {
        self.endpoints = endpoints
        state = Mutex(State(names: ClusterNames(own: name), isAsked: name != nil))
    }

    /// The name of the cluster. Nil: no node has told it yet.
    var name: String? { state.withLock { $0.names.own } }

    var names: ClusterNames { state.withLock { $0.names } }

    /// Notes that the node behind `endpoint` belongs to the cluster `name`.
    func record(_ name: String, of endpoint: Endpoint) {
        guard endpoints.contains(endpoint) else { return }
        state.withLock { $0.names.record(name, of: endpoint) }
    }

    /// Returns the endpoints that have not told their cluster, if it is time to ask them again.
    func takeSilent(at now: ContinuousClock.Instant) -> [Endpoint] {
        state.withLock { state in
            guard now >= state.nextLook else { return [] }
            state.nextLook = now + Self.pause
            return endpoints.filter { !state.names.knows($0) }
        }
    }

    /// Returns true twice a minute: it is time to ask for the members again.
    func takeLookAtMembers(at now: ContinuousClock.Instant) -> Bool {
        state.withLock { state in
            guard now >= state.nextLookAtMembers else { return false }
            state.nextLookAtMembers = now + .seconds(30)
            return true
        }
    }

    /// Runs `ask`, which asks every endpoint for its cluster. Concurrent callers share one run.
    /// - Returns: Nil if the endpoints were asked before and all belong to one cluster.
    func settle(_ ask: @escaping @Sendable () async -> Failures) async -> Failures? {
        let asking = state.withLock { state -> Task<Failures, Never>? in
            guard !state.isAsked || !state.names.isOne else { return nil }
            if let asking = state.asking { return asking }
            let asking = Task {
                let failures = await ask()
                self.state.withLock { state in
                    state.asking = nil
                    state.isAsked = state.names.own != nil
                }
                return failures
            }
            state.asking = asking
            return asking
        }
        return await asking?.value
    }
}

/// The error of a call that was not made. A later call may succeed.
struct NotAsked: Error {
    let code: LatchError.Code
    let reason: String
}

extension Calls {
    /// Finds out the cluster of every endpoint before the first call. Repeats this while an
    /// endpoint belongs to another cluster.
    /// - Throws: ``LatchError`` (`mixedClusters`, or `refused` if all nodes refuse). `NotAsked` if
    ///   only the node at `endpoint` did not tell its cluster.
    func checkCluster(before endpoint: Endpoint) async throws {
        refreshKnowledge()
        guard let failures = await cluster.settle({ await self.askAll() }) else { return }
        if let objection = cluster.names.objection(to: endpoints) { throw objection }
        guard let failure = failures[endpoint] else { return }
        // If all nodes refuse, for example without a certificate, a later call fails too.
        if failures.count == endpoints.count, failures.values.allSatisfy({ $0.code == .refused }) {
            throw failure
        }
        throw NotAsked(code: failure.code, reason: failure.message)
    }

    /// Asks the silent endpoints again from time to time, without waiting for their answers. A node
    /// that starts later may belong to another cluster. Also asks the best node for the members.
    func refreshKnowledge() {
        let best = cluster.takeLookAtMembers(at: .now) ? order().prefix(1) : []
        for endpoint in cluster.takeSilent(at: .now) + best {
            Task { _ = try? await status(of: endpoint) }
        }
    }

    /// The reason to give up all sessions. Nil if there is none. See
    /// ``ClusterNames/isWrongFromTheStart``.
    var wrongListError: LatchError? {
        let names = cluster.names
        return names.isWrongFromTheStart ? names.objection(to: endpoints) : nil
    }

    /// Asks every endpoint for its cluster. After the first answer it waits only a short time for
    /// the others. Later answers still count.
    private func askAll() async -> KnownCluster.Failures {
        let (answers, output) = AsyncStream<(Endpoint, LatchError?)?>.makeStream()
        var failures: KnownCluster.Failures = [:]
        for endpoint in endpoints {
            failures[endpoint] = LatchError(.unreachable, "no answer in time")
            Task {
                do throws(LatchError) {
                    _ = try await status(of: endpoint)
                    output.yield((endpoint, nil))
                } catch {
                    output.yield((endpoint, error))
                }
            }
        }
        let patience = min(.seconds(1), settings.timeout / 4)
        let timer = Task {
            try await Task.sleep(for: patience, clock: .continuous)
            output.yield(nil)
        }
        defer { timer.cancel() }
        var (left, isLate) = (endpoints.count, false)
        for await answer in answers {
            if let (endpoint, error) = answer {
                failures[endpoint] = error
                left -= 1
            } else {
                isLate = true
            }
            if left == 0 || isLate && cluster.name != nil { break }
        }
        return failures
    }
}
