/// The reason why a call failed.
///
/// ```swift
/// do {
///     try await cluster.withLatch("migration", wait: .seconds(5)) { _ in try await migrate() }
/// } catch let error as LatchError where error.code == .waitedTooLong {
///     print("another process migrates")
/// }
/// ```
public struct LatchError: Error, Sendable, CustomStringConvertible {
    /// The kind of a failure.
    public enum Code: String, Sendable {
        /// The arguments can never work: for example a malformed address, a name that is too long,
        /// or a TTL out of range.
        case invalidArgument
        /// There is no such latch, or the latch has no such participant.
        case notFound
        /// No node answered in time. A node that was asked may still execute the call.
        case unreachable
        /// The cluster has no leader; it may lack a quorum. The nodes that say so did nothing. A
        /// node of ``LatchError/attempts`` that did not answer in time may still execute the call.
        case noLeader
        /// The cluster has reached one of its limits. The nodes that say so did nothing.
        case overloaded
        /// The cluster may or may not have executed the call.
        case outcomeUnknown
        /// The session has ended: it expired, it was closed, or its latch was deleted.
        case sessionLost
        /// The caller lacks a right. The message says which, and how an administrator gives it.
        case denied
        /// The node refused for another reason. The message says which, and for some refusals
        /// ``LatchError/reason`` does too.
        case refused
        /// The grant is over: its deadline has passed, or the latch was lost.
        case grantLost
        /// The fencing token is not that of the current grant.
        case tokenMoved
        /// The latch was not granted within the time limit of the caller.
        case waitedTooLong
        /// The endpoints belong to different clusters, and each cluster could grant the same latch.
        /// Nothing was done.
        case mixedClusters
        /// The client was shut down.
        case shutDown
    }

    /// A refusal that a program may want to tell from others. Later versions may add reasons.
    public struct Reason: Sendable, Hashable, CustomStringConvertible {
        /// The reason as one word.
        public let description: String

        /// A term of the latch began within the minimum interval. The participant is not in the
        /// latch.
        public static let skipped: Reason = Reason(description: "skipped")
        /// The participants of the latch have another number of slots. The message has both
        /// numbers. The number can change when all participants have gone.
        public static let slotsMismatch: Reason = Reason(description: "slots-mismatch")
        /// A node or the cluster version is too old. Slots and minimum intervals need version 2.
        /// Shared latches, groups, priorities and drains need version 3.
        public static let upgradeNeeded: Reason = Reason(description: "upgrade-needed")
        /// The cluster has reached a fixed limit, such as the length of a queue. The message names
        /// it. The code is `overloaded`, and a later call may succeed.
        public static let limit: Reason = Reason(description: "limit")
        /// An operator has paused the latch, so it cannot be handed over.
        public static let paused: Reason = Reason(description: "paused")
    }

    /// The last failure of one node.
    public struct Attempt: Sendable, Hashable, CustomStringConvertible {
        /// The address of the node.
        public let endpoint: Endpoint
        /// The failure, as a text for the user.
        public let reason: String

        /// `host:port: reason`.
        public var description: String { "\(endpoint): \(reason)" }
    }

    /// The kind of the failure.
    public let code: Code
    /// The failure, as a text for the user.
    public let message: String
    /// The last failure of each node, in the order in which the nodes were first asked.
    public let attempts: [Attempt]
    /// The exact reason of some refusals. Nil for all other errors.
    public let reason: Reason?
    /// For ``Reason/skipped``: the time since the newest term began, in the cluster's log time.
    public private(set) var sinceLastTerm: Duration?
    /// Whether a mixture of clusters may end by itself: at most one of them has a leader.
    package var isPassing: Bool = false

    init(_ code: Code, _ message: String, attempts: [Attempt] = [], reason: Reason? = nil) {
        self.code = code
        self.message = printableLines(message)
        self.attempts = attempts
        self.reason = reason
    }

    static let shutDown: LatchError = LatchError(.shutDown, "the client was shut down")

    static let upgradeNeeded: LatchError = LatchError(
        .refused,
        """
        slots and minimum intervals need level 2, and the cluster is at level 1: \
        upgrade all nodes, and then run latchctl upgrade --finish
        """, reason: .upgradeNeeded)

    static func skipped(_ request: ParticipationRequest, sinceLastTerm: Duration) -> LatchError {
        var error = LatchError(
            .refused,
            """
            skipped: a term of \(quoted(request.name.name)) began \(readable(sinceLastTerm)) ago, \
            and the minimum interval is \(TimeSpan(request.minimumInterval))
            """, reason: .skipped)
        error.sinceLastTerm = sinceLastTerm
        return error
    }

    /// The error of a call that may have used up the minimum interval without doing its work.
    static func unseenTerm(_ request: ParticipationRequest) -> LatchError {
        LatchError(
            .outcomeUnknown,
            """
            this call may have begun, without an answer, the last term of \
            \(quoted(request.name.name)), so its minimum interval runs although no work was done
            """)
    }

    /// The error of a wait whose time ends during an outage.
    static func cutOff(_ request: ParticipationRequest) -> LatchError {
        LatchError(
            .unreachable,
            "the time to wait for \(quoted(request.name.name)) ended while the cluster did not answer"
        )
    }

    /// The message, followed by the failure of each node.
    public var description: String {
        attempts.isEmpty
            ? message
            : message + " (" + attempts.map(\.description).joined(separator: "; ") + ")"
    }
}

/// The last failure of each node in one call. Once the outcome of an attempt is unknown, it stays
/// unknown until an attempt succeeds.
struct AttemptLog: Sendable {
    private(set) var attempts: [LatchError.Attempt] = []
    private var codes: [Endpoint: LatchError.Code] = [:]
    private var isOutcomeUnknown = false
    /// Whether a failed attempt may have changed the latch, or may still change it.
    private var mayBeDone = false

    mutating func record(
        _ endpoint: Endpoint, _ code: LatchError.Code, _ reason: String, mayBeDone: Bool = false
    ) {
        let attempt = LatchError.Attempt(endpoint: endpoint, reason: printableLine(reason))
        if let place = attempts.firstIndex(where: { $0.endpoint == endpoint }) {
            attempts[place] = attempt
        } else {
            attempts.append(attempt)
        }
        codes[endpoint] = code
        if code == .outcomeUnknown { isOutcomeUnknown = true }
        if mayBeDone { self.mayBeDone = true }
    }

    /// Judges the final refusal of a call without a request id. If an earlier attempt may have
    /// succeeded without an answer, that success may be the cause of the refusal: the outcome is
    /// then unknown.
    func judged(_ refusal: LatchError, of name: LatchName) -> LatchError {
        guard mayBeDone, refusal.code == .notFound || refusal.code == .tokenMoved else {
            return refusal
        }
        let commands = ["history", "queue"].map {
            latchctlCommand($0, [name.name], namespace: name.namespace) ?? "latchctl \($0)"
        }
        return LatchError(
            .outcomeUnknown,
            """
            \(refusal.message), but an earlier attempt, of which no answer came, may have done it; \
            \(commands.joined(separator: " and ")) show what is
            """, attempts: attempts)
    }

    /// Combines the failures into one error. An answer from a node counts more than silence.
    /// Without a request id, an attempt that may have succeeded counts most.
    func summary(after elapsed: Duration, isNumbered: Bool = true) -> LatchError {
        let order: [LatchError.Code] = [.overloaded, .noLeader, .refused]
        let code =
            isOutcomeUnknown || !isNumbered && mayBeDone
            ? .outcomeUnknown : order.first { codes.values.contains($0) } ?? .unreachable
        let time = milliseconds(elapsed)
        let text =
            switch code {
            case .outcomeUnknown: "no node could say within \(time) ms whether it was done"
            case .overloaded: "the cluster is overloaded: refused for \(time) ms"
            case .noLeader: "the cluster had no leader for \(time) ms"
            case .refused: "no node could do it within \(time) ms"
            case .invalidArgument, .notFound, .unreachable, .sessionLost, .grantLost, .denied,
                .tokenMoved, .waitedTooLong, .mixedClusters, .shutDown:
                "no node answered within \(time) ms"
            }
        return LatchError(code, text, attempts: attempts)
    }
}

extension LatchError {
    /// Whether the same call may succeed later with the same arguments.
    var mayPass: Bool {
        switch code {
        case .unreachable, .noLeader, .overloaded, .outcomeUnknown, .sessionLost, .notFound,
            .grantLost, .tokenMoved, .waitedTooLong, .denied:
            true
        case .refused: reason == nil || reason == .skipped
        case .mixedClusters: isPassing
        case .invalidArgument, .shutDown: false
        }
    }
}
