import GRPCCore
import Synchronization

/// The client's knowledge of its cluster. All calls and connections share it.
final class KnownCluster: Sendable {
    /// The header field with the name of a cluster. In a request it is the client's cluster, in a
    /// refusal that of the node.
    static let field = "latchd-cluster"
    /// The header field with the disks of the client's cluster. A node with another disk refuses.
    static let disksField: String = "latchd-known-disks"

    /// For each endpoint that did not tell its cluster, the reason.
    typealias Failures = [Endpoint: LatchError]

    private struct State {
        var names: ClusterNames
        var histories: ClusterHistories = ClusterHistories()
        /// The learned addresses that count, because none of the user's endpoints answers.
        var substitutes: [Endpoint] = []
        /// The number of reasons to ask all endpoints: the start, and each node that refused the
        /// disks.
        var doubts: UInt64 = 1
        /// The value of `doubts` when the last round began that got an answer.
        var settledDoubts: UInt64 = 0
        var asking: Task<Failures, Never>?
        /// The moment of the next round in the background.
        var nextLook = ContinuousClock.now + KnownCluster.pause
        weak var keeper: SessionKeeper?

        var isOne: Bool { names.isOne && !histories.isMixed }
    }

    /// The time between two rounds while an endpoint fails or differs.
    private static let pause = Duration.seconds(5)
    private static let longPause: Duration = .seconds(30)

    /// The user's endpoints. Other addresses come from the nodes, and may lead to another machine
    /// from here.
    private let endpoints: [Endpoint]
    private let state: Mutex<State>
    private let adoptions: Atomic<Int> = Atomic(0)

    init(_ name: String?, endpoints: [Endpoint]) {
        self.endpoints = EndpointRotation(endpoints).endpoints
        state = Mutex(State(names: ClusterNames(own: name)))
    }

    /// The name of the cluster. Nil: no node has told it yet.
    var name: String? { state.withLock { $0.names.own } }

    var names: ClusterNames { state.withLock { $0.names } }

    var histories: ClusterHistories { state.withLock { $0.histories } }

    /// Whether a round is under way.
    var isAsking: Bool { state.withLock { $0.asking != nil } }

    /// Grows when the client goes over to another log. Older session ids mean nothing there.
    var era: Int { adoptions.load(ordering: .acquiring) }

    /// The reason to make no call. Nil if there is none.
    var objection: LatchError? {
        state.withLock { state in
            state.names.objection(to: endpoints)
                ?? state.histories.objection(
                    to: endpoints + state.substitutes, named: state.names.own ?? "")
        }
    }

    /// The reason to give up all sessions. Nil if there is none.
    var wrongListError: LatchError? {
        state.withLock { $0.names.isWrongFromTheStart || $0.histories.endangersHolds }
            ? objection : nil
    }

    /// Tells `keeper` when its sessions must end.
    func attach(_ keeper: SessionKeeper) { state.withLock { $0.keeper = keeper } }

    /// Adds the client's cluster to a request.
    /// - Parameter isQuestion: Whether the request asks for the status, which any disk may answer.
    func sign(_ metadata: inout Metadata, isQuestion: Bool = false) {
        let (name, disks) = state.withLock { ($0.names.own, $0.histories.disks) }
        if let name { metadata.addString(name, forKey: Self.field) }
        if let disks, !isQuestion { metadata.addString(disks, forKey: Self.disksField) }
    }

    /// Notes the answer of the node behind `endpoint`. Nil: it did not answer.
    func record(_ status: NodeStatus?, of endpoint: Endpoint) {
        let keeper = state.withLock { state -> SessionKeeper? in
            let isListed = endpoints.contains(endpoint)
            guard isListed || state.substitutes.contains(endpoint) else { return nil }
            if isListed, let status { state.names.record(status.cluster, of: endpoint) }
            let isNamesake = status?.cluster == state.names.own
            state.histories.record(isNamesake ? status?.identity : nil, of: endpoint)
            return state.isOne ? nil : state.keeper
        }
        keeper?.wake()
    }

    /// Notes the cluster of the node behind `endpoint`, if its refusal names one.
    func record(refusal: RPCError, of endpoint: Endpoint) {
        guard let name = refusal.metadata[stringValues: Self.field].first(where: { _ in true })
        else { return }
        state.withLock { state in
            if endpoints.contains(endpoint) { state.names.record(name, of: endpoint) }
            guard name == state.names.own else { return }
            // The node has refused the disks: it is a new member, or it has another log.
            state.doubts += 1
            state.nextLook = .now
        }
    }

    /// Notes that a call has failed. The node may come back with another log.
    func lookSoon() {
        state.withLock { $0.nextLook = min($0.nextLook, .now + Self.pause) }
    }

    /// Notes that a connection was silent. If no renewals look for a better one, the next call
    /// begins with a round.
    func noteSilence() {
        guard state.withLock({ $0.keeper })?.isIdle != false else { return }
        state.withLock { if $0.asking == nil { $0.doubts += 1 } }
    }

    /// Lets the answers of learned addresses count, instead of those that counted before.
    func substitute(_ learned: [Endpoint]) {
        state.withLock { state in
            for endpoint in state.substitutes where !learned.contains(endpoint) {
                state.histories.record(nil, of: endpoint)
            }
            state.substitutes = learned
        }
    }

    /// Goes over to another log if only that one answers. Call it when every endpoint has answered
    /// or failed.
    func adoptSuccessor() {
        let (isDue, keeper) = state.withLock { ($0.histories.hasSuccessor, $0.keeper) }
        guard isDue else { return }
        // The sessions end first, because the new log may have given their ids to other clients.
        adoptions.add(1, ordering: .releasing)
        keeper?.loseAll()
        state.withLock { $0.histories.adoptSuccessor() }
    }

    /// Starts a round of `ask`, which asks every endpoint for its cluster, if one is needed or due.
    /// Concurrent callers share one round.
    /// - Parameter isBeforeCall: Whether the caller would wait for a round that is needed.
    /// - Returns: The round to wait for. Nil if the endpoints are known to be of one cluster.
    func settle(
        isBeforeCall: Bool, _ ask: @escaping @Sendable () async -> Failures
    ) -> Task<Failures, Never>? {
        state.withLock { state in
            let isNeeded = isBeforeCall && (state.settledDoubts < state.doubts || !state.isOne)
            if state.asking == nil, isNeeded || state.nextLook <= .now {
                let doubts = state.doubts
                state.nextLook = .now + Self.longPause
                state.asking = LibraryThread.renewals.start {
                    let failures = await ask()
                    self.endRound(failures, doubts: doubts)
                    return failures
                }
            }
            return isNeeded ? state.asking : nil
        }
    }

    private func endRound(_ failures: Failures, doubts: UInt64) {
        state.withLock { state in
            state.asking = nil
            if (endpoints + state.substitutes).contains(where: { failures[$0] == nil }) {
                state.settledDoubts = doubts
            }
            if !failures.isEmpty || !state.isOne {
                state.nextLook = min(state.nextLook, .now + Self.pause)
            }
        }
    }
}
