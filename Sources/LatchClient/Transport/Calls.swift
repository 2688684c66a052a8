import GRPCCore
import LatchAPI
import Synchronization

/// Performs calls: it tries one node after the other until one answers.
final class Calls: Sendable {
    /// One attempt: the connection to a node, and the options for the call.
    struct Attempt: Sendable {
        let endpoint: Endpoint
        let connection: NodeConnection
        let transport: NodeTransport
        let options: CallOptions
        let overlap: Overlap
        var began: ContinuousClock.Instant = .now
    }

    let settings: LatchSettings
    let cluster: KnownCluster
    let channels: Channels
    let log: ClientLog
    /// After a shutdown the connections serve only the leases of running work.
    let isClosed: Atomic<Bool> = Atomic(false)
    private let rotation: Mutex<EndpointRotation>
    /// The number of the program's calls on the connections of the renewals.
    private let riders: Mutex<Int> = Mutex(0)
    private static let mostRiders: Int = 6
    private let lastWrite: Mutex<Duration> = Mutex(.zero)

    init(endpoints: [Endpoint], settings: LatchSettings) {
        self.settings = settings
        cluster = KnownCluster(settings.cluster, endpoints: endpoints)
        channels = Channels(settings: settings, cluster: cluster)
        log = ClientLog(settings)
        let start = Int.random(in: 0..<max(1, endpoints.count))
        rotation = Mutex(EndpointRotation(endpoints, startingAt: start))
    }

    var endpoints: [Endpoint] { rotation.withLock { $0.endpoints } }

    func order(wanted: Endpoint? = nil) -> [Endpoint] {
        rotation.withLock { $0.order(wanted: wanted) }
    }

    func isDirect(_ endpoint: Endpoint) -> Bool {
        rotation.withLock { $0.direct.contains(endpoint) }
    }

    /// Gives the repetition of a failed attempt a new connection, if that may reach another node.
    /// - Parameter use: How long a connection serves at least.
    func distrust(_ attempt: Attempt, after use: Duration = .zero) {
        guard !isDirect(attempt.endpoint) else { return }
        attempt.transport.avoid(unchangedSince: attempt.began, after: use)
        if .now - attempt.began > settings.attemptTimeout / 2 { cluster.noteSilence() }
    }

    func recordOutcome(of endpoint: Endpoint, failed: Bool) {
        rotation.withLock { failed ? $0.failed(endpoint) : $0.succeeded(endpoint) }
        if failed { cluster.lookSoon() }
    }

    /// The time for the first answer of a stream that is repeated without a limit. Slow renewals
    /// keep the place of a waiter, so its answer may be as slow.
    var firstAnswerTime: Duration { max(settings.attemptTimeout, channels.roundTrip * 2) }

    func noteRenewal(took time: Duration) { channels.roundTrip = time }

    func noteWrite(took time: Duration) {
        if settings.stretchesTimeout { lastWrite.withLock { $0 = min(time, settings.timeout) } }
    }

    func learn(_ status: NodeStatus, from endpoint: Endpoint) {
        let addresses = status.members.compactMap { Endpoint($0.clientAddress) }
        rotation.withLock {
            $0.learn(addresses, from: endpoint, isLeader: status.role == .leader && status.isReady)
        }
    }

    func preferLeader() { rotation.withLock { $0.preferLeader() } }

    /// Runs `body` with the connection to `endpoint`, and `timeout` as the time limit of a call.
    /// Every call begins here. It waits until the client knows that all endpoints belong to one
    /// cluster.
    /// - Parameter isOfSession: Whether the call belongs to an open session. Such a call does not
    ///   wait: the session continues in its own cluster.
    func withAttempt<Result: Sendable>(
        at endpoint: Endpoint, timeout: Duration?, isOfSession: Bool, in lane: Lane,
        mayRide: Bool = true, overlap: Overlap, _ body: (Attempt) async throws -> Result
    ) async throws -> Result {
        if !isOfSession, isClosed.load(ordering: .relaxed) { throw LatchError.shutDown }
        // Behind a balancer only the connection of the renewals is known to work.
        let rides: Bool =
            mayRide && lane == .calls && !isDirect(endpoint)
            && riders.withLock { count in
                defer { count = min(count + 1, Self.mostRiders) }
                return count < Self.mostRiders
            }
        defer { if rides { riders.withLock { $0 -= 1 } } }
        var attempt: Attempt = try uncheckedAttempt(
            at: endpoint, timeout: timeout, in: rides ? .renewals : lane, overlap: overlap)
        if !isOfSession { try await checkCluster(before: endpoint) }
        attempt.began = .now
        do {
            return try await body(attempt)
        } catch {
            if !Task.isCancelled, case .retry(let code, _) = CallVerdict(error) {
                // A node with a hung disk is overloaded too, but a busy one needs few handshakes.
                distrust(attempt, after: code == .overloaded ? .milliseconds(500) : .zero)
            }
            throw error
        }
    }

    /// Returns an attempt without the check of the cluster. That check needs it for its own
    /// question.
    func uncheckedAttempt(
        at endpoint: Endpoint, timeout: Duration?, in lane: Lane = .calls,
        overlap: Overlap = Overlap()
    ) throws -> Attempt {
        var options = CallOptions.defaults
        options.timeout = timeout
        options.waitForReady = false
        let channel = try channels.channel(for: endpoint, in: lane)
        return Attempt(
            endpoint: endpoint, connection: channel.client, transport: channel.transport,
            options: options, overlap: overlap)
    }

    /// The time limits of a call, and the node to try first.
    struct Plan: Sendable {
        /// The time limit of all attempts together.
        var timeout: Duration
        /// The time limit of one attempt.
        var attemptTimeout: Duration
        var backoff: Backoff
        /// The node to ask first in each round.
        var wanted: Endpoint?
        /// See ``Calls/withAttempt(at:timeout:isOfSession:in:mayRide:overlap:_:)``.
        var isOfSession = false
        var lane: Lane = .calls
        /// The latch that the call changes without a request id. A node may refuse a repetition
        /// because an earlier attempt succeeded. Nil: the call may be repeated without such a
        /// refusal.
        var unnumbered: LatchName?
        /// Whether the call is repeated after a `limit` too.
        var outlastsLimit: Bool = false

        /// Judges the error of an attempt.
        func verdict(on error: any Error) -> CallVerdict {
            let verdict = CallVerdict(error)
            guard outlastsLimit, case .fail(let refusal) = verdict, refusal.reason == .limit
            else { return verdict }
            return .retry(refusal.code, reason: refusal.message)
        }
    }

    var plan: Plan {
        Plan(
            timeout: max(settings.timeout, lastWrite.withLock { $0 } * 3),
            attemptTimeout: settings.attemptTimeout, backoff: settings.backoff)
    }

    /// Runs `body` against one node after the other until it returns. `body` must be safe to
    /// repeat.
    /// - Throws: ``LatchError`` if the call can never succeed or its time is over,
    ///   `CancellationError`.
    func perform<Result: Sendable>(
        _ plan: Plan, _ body: @Sendable (Attempt) async throws -> Result
    ) async throws -> Result {
        let clock = ContinuousClock()
        let start = clock.now
        let deadline = start + plan.timeout
        var log = AttemptLog()
        var round = 0
        let era = cluster.era
        let overlap: Overlap = Overlap()
        defer { overlap.close() }
        func summary() -> LatchError {
            let error = log.summary(after: clock.now - start, isNumbered: plan.unnumbered == nil)
            return error.code == .refused ? cluster.objection ?? error : error
        }
        while true {
            var waiting = order(wanted: plan.wanted)
            while !waiting.isEmpty {
                try Task.checkCancellation()
                let endpoint = waiting.removeFirst()
                let remaining = deadline - clock.now
                guard remaining > .zero else { throw summary() }
                guard !plan.isOfSession || cluster.era == era else {
                    throw LatchError(.sessionLost, "the cluster was restored, or founded anew")
                }
                do {
                    let timeout = min(plan.attemptTimeout, remaining)
                    let result = try await withAttempt(
                        at: endpoint, timeout: timeout, isOfSession: plan.isOfSession,
                        in: plan.lane, overlap: overlap, body)
                    recordOutcome(of: overlap.responder.withLock { $0 } ?? endpoint, failed: false)
                    return result
                } catch {
                    try Task.checkCancellation()
                    switch plan.verdict(on: error) {
                    case .cancelled: throw CancellationError()
                    case .fail(let refusal):
                        throw plan.unnumbered.map { log.judged(refusal, of: $0) } ?? refusal
                    case .retry(let code, let reason):
                        log.record(endpoint, code, reason, mayBeDone: mayBeDone(after: error))
                        recordOutcome(of: endpoint, failed: true)
                        if let trouble = certificateTrouble { throw trouble }
                    }
                }
            }
            let pause = plan.backoff.pause(afterRound: round, random: .random(in: 0..<1))
            round += 1
            guard clock.now + pause < deadline else { throw summary() }
            try await rest(for: pause)
        }
    }
}
