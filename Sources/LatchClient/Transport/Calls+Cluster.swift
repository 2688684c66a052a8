/// The error of a call that was not made. A later call may succeed.
struct NotAsked: Error {
    let code: LatchError.Code
    let reason: String
}

// The rounds in which a client asks every endpoint for its cluster.
extension Calls {
    /// Finds out the cluster of every endpoint before the first call. Repeats this while an
    /// endpoint belongs to another cluster, and after a node has refused the disks.
    /// - Throws: ``LatchError`` (`mixedClusters`, or `refused` if all nodes refuse). `NotAsked` if
    ///   only the node at `endpoint` did not tell its cluster, or if the mixture may pass.
    func checkCluster(before endpoint: Endpoint) async throws {
        let isRoundOlder: Bool = cluster.isAsking
        do {
            try await awaitRound(before: endpoint)
        } catch let error as LatchError where isRoundOlder && error.code == .mixedClusters {
            // Its answers may be older than this call, and the mixture may be over.
            try await awaitRound(before: endpoint)
        }
    }

    private func awaitRound(before endpoint: Endpoint) async throws {
        guard let round = cluster.settle(isBeforeCall: true, { await self.askAll(races: true) })
        else { return }
        let failures = await round.value
        if let objection = cluster.objection {
            guard objection.isPassing else { throw objection }
            let own = objection.attempts.first { $0.endpoint == endpoint }?.reason
            throw NotAsked(code: .refused, reason: own ?? objection.message)
        }
        guard let failure = failures[endpoint] else { return }
        // If all nodes refuse, for example without a certificate, a later call fails too.
        if endpoints.allSatisfy({ failures[$0]?.code == .refused }) { throw failure }
        throw NotAsked(code: failure.code, reason: failure.message)
    }

    /// Asks the endpoints again from time to time, without waiting for their answers. A node that
    /// starts later may belong to another cluster, and the members may change.
    func refreshKnowledge() {
        _ = cluster.settle(isBeforeCall: false) { await self.askAll(races: false) }
    }

    /// Asks the user's endpoints, and the learned ones if none of those answers.
    fileprivate func askAll(races: Bool) async -> KnownCluster.Failures {
        let listed = endpoints
        var round = await ask(listed, races: races)
        let learned = round.answers.isEmpty ? order().filter { !listed.contains($0) } : []
        cluster.substitute(learned)
        let failures = round.failures
        if !learned.isEmpty { round = await ask(learned, races: false) }
        if round.silent.isEmpty { cluster.adoptSuccessor() }
        return failures.merging(round.failures) { $1 }
    }

    private struct Round {
        var answers: [NodeStatus] = []
        var failures: KnownCluster.Failures = [:]
        var silent: Set<Endpoint>

        /// Whether a working node that meets no other cluster names all silent endpoints as its
        /// members. Then they are probably just down.
        var isVouchedFor: Bool {
            answers.contains { answer in
                answer.isReady && answer.identity?.rivals.isEmpty != false
                    && silent.isSubset(of: answer.members.compactMap { Endpoint($0.clientAddress) })
            }
        }
    }

    private enum News: Sendable {
        case answer(Endpoint, Result<NodeStatus, LatchError>)
        case answersAreLate
        case graceIsOver
        case patienceIsOver
    }

    /// Asks `endpoints` at once. After the first answer it waits only a limited time for the
    /// others, unless their last answers are part of a mixture. Later answers still count.
    /// - Parameter races: Whether to ask again on new connections until the first answer. A
    ///   balancer may have chosen a dead node.
    private func ask(_ endpoints: [Endpoint], races: Bool) async -> Round {
        let (news, output) = AsyncStream<News>.makeStream()
        let began = ContinuousClock.now
        var round = Round(silent: Set(endpoints))
        var firsts: [Endpoint: Task<Void, Never>] = [:]
        var spares: [Task<Void, Never>] = []
        defer { for spare in spares { spare.cancel() } }
        for endpoint in endpoints {
            round.failures[endpoint] = LatchError(.unreachable, "no answer in time")
            firsts[endpoint] = question(endpoint, isSpare: false, into: output)
        }
        func timer(_ time: Duration, _ end: News) -> Task<Void, any Error> {
            Task(executorPreference: LibraryThread.renewals) {
                try await rest(for: time)
                // No node is late while its connection still waits for this thread.
                try await LibraryThread.renewals.waitForTurn()
                output.yield(end)
            }
        }
        var timers = [timer(min(settings.patience, settings.timeout / 4), .patienceIsOver)]
        if races { timers.append(timer(lateness, .answersAreLate)) }
        defer { for timer in timers { timer.cancel() } }
        var (isGraceOver, isPatienceOver) = (false, false)
        for await item in news {
            switch item {
            case .answer(let endpoint, _) where !round.silent.contains(endpoint): break
            case .answer(let endpoint, .success(let status)):
                firsts[endpoint]?.cancel()
                if round.answers.isEmpty {
                    timers.append(timer(Self.grace + (.now - began), .graceIsOver))
                }
                round.answers.append(status)
                round.failures[endpoint] = nil
                round.silent.remove(endpoint)
            case .answer(let endpoint, .failure(let error)):
                round.failures[endpoint] = error
                round.silent.remove(endpoint)
            case .answersAreLate:
                guard round.answers.isEmpty else { break }
                for endpoint in round.silent where !isDirect(endpoint) {
                    for _ in 0..<max(Self.sparesAtOnce / endpoints.count, 1) {
                        spares.append(question(endpoint, isSpare: true, into: output))
                    }
                }
                timers.append(timer(lateness, .answersAreLate))
            case .graceIsOver: isGraceOver = true
            case .patienceIsOver: isPatienceOver = true
            }
            let isLate = isPatienceOver || isGraceOver && round.isVouchedFor
            if round.silent.isEmpty { break }
            if isLate, !round.answers.isEmpty, !cluster.histories.isMixed { break }
        }
        return round
    }

    private func question(
        _ endpoint: Endpoint, isSpare: Bool, into output: AsyncStream<News>.Continuation
    ) -> Task<Void, Never> {
        LibraryThread.renewals.start {
            do throws(LatchError) {
                let status: NodeStatus = try await self.status(
                    of: endpoint, in: .renewals, isSpare: isSpare)
                output.yield(.answer(endpoint, .success(status)))
            } catch {
                if !isSpare { output.yield(.answer(endpoint, .failure(error))) }
            }
        }
    }

    /// A balancer gets as many further tries as a list of three nodes. With one at a time a call
    /// has only ten tries, and all of them may meet the two frozen nodes of five.
    private static let sparesAtOnce: Int = 3
    private var lateness: Duration { min(settings.timeout / 10, .seconds(1)) }
    /// A member that runs needs at most twice the time of the fastest one, and this much more.
    private static let grace: Duration = .milliseconds(100)
}

extension LatchCluster {
    /// Begins the round that the first call would wait for.
    package func connect() {
        _ = calls.cluster.settle(isBeforeCall: true) { [calls] in await calls.askAll(races: true) }
    }

    /// The nodes of other clusters with the same name that the endpoints have reported. Nil if
    /// there are none.
    package var rivalry: LatchError? {
        let rivals = calls.cluster.histories.rivals
        guard !rivals.isEmpty else { return nil }
        return LatchError(
            .mixedClusters,
            "different clusters run under the name \(quoted(calls.cluster.name ?? ""))",
            attempts: rivals)
    }
}
