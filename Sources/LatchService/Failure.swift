import LatchMachine
import LatchNode
import Sockets

/// The reason why a call failed, for the trailing metadata `latchd-reason` and `latchd-message`.
///
/// Atomix has only one failure, status ERROR. Its stock clients ignore the metadata.
struct Failure: Error, Equatable, Sendable {
    enum Reason: String, Sendable {
        case unknownSession = "unknown-session"
        case noLeader = "no-leader"
        case overloaded
        case limit
        case outcomeUnknown = "outcome-unknown"
        case alreadyAcknowledged = "already-acknowledged"
        case gap
        case invalid
        case tokenMoved = "token-moved"
        case noSuchParticipant = "no-such-participant"
        case noSuchLatch = "no-such-latch"
        case otherCluster = "other-cluster"
        case denied
        case rulesMoved = "rules-moved"
        case upgradeNeeded = "upgrade-needed"
        case slotsMismatch = "slots-mismatch"
        case paused
    }

    let reason: Reason
    let message: String
    /// Whether a repetition may succeed, although the reason is a final one.
    let mayPass: Bool

    init(_ reason: Reason, _ message: String, mayPass: Bool = false) {
        self.mayPass = mayPass
        self.reason = reason
        self.message = message
    }

    static func invalid(_ message: String) -> Failure { Failure(.invalid, message) }

    var trailers: [(name: String, value: String)] {
        [("latchd-reason", reason.rawValue), ("latchd-message", message)]
    }

    init(_ failure: NodeFailure) {
        self =
            switch failure {
            case .noLeader:
                Failure(.noLeader, "no leader was found in time; nothing was done, try again")
            case .leftOut:
                Failure(
                    .noLeader,
                    "nothing was done: this node does not hear the leader, but others do; use another one"
                )
            case .standsBack(let text): Failure(.noLeader, "nothing was done: \(text)")
            case .stuckDisk: Failure(.overloaded("the disk of this node does not answer"))
            case .overloaded(let text), .leaseLimit(let text):
                Failure(.overloaded, "nothing was done: \(text); try again later")
            case .outcomeUnknown:
                Failure(
                    .outcomeUnknown,
                    "the command may or may not have been applied; repeat it with the same request id"
                )
            case .notUnderstood:
                Failure(
                    .upgradeNeeded,
                    "nothing was done: the cluster does not know this command yet; finish its upgrade: latchctl upgrade"
                )
            case .gap:
                Failure(.gap, "the session's earlier requests did not come in time")
            case .shuttingDown:
                Failure(.noLeader, "nothing was done: this node is stopping, use another one")
            case .denied(let denial): Failure(.denied, denial.text)
            }
    }
}

/// The latch, session, participant and token of a call, for its error messages.
struct Subject {
    var name = PrimitiveName(namespace: "", name: "")
    var session: SessionID = 0
    /// Whether `session` is a lease.
    var isLease = false
    var participant = ""
    var token: UInt64 = 0

    /// The name of the latch as messages show it.
    private var latch: String {
        quoted(name.namespace.isEmpty ? name.name : "\(name)")
    }

    var noSuchLatch: Failure {
        let title: String = name.namespace.isEmpty ? "\(latch) in the empty namespace" : latch
        return Failure(
            .noSuchLatch,
            "there is no latch \(title): it was deleted, or nobody has joined it; latchctl list shows all latches"
        )
    }

    func deleted(by author: String) -> Failure {
        Failure(
            .noSuchLatch,
            "there is no latch \(latch): an earlier latch of this name was deleted by \(author)")
    }

    var unknownSession: Failure {
        guard !isLease else {
            return Failure(
                .unknownSession,
                "lease \(session) is over: it expired or was revoked; get a new one and acquire again"
            )
        }
        return Failure(
            .unknownSession,
            "session \(session) on latch \(latch) is over: it expired, was closed, or its latch was "
                + "deleted; open a new one and join again")
    }

    /// The failure for a refusal by the state machine.
    func failure(_ rejection: Rejection) -> Failure {
        switch rejection {
        case .unknownSession: unknownSession
        case .noSuchPrimitive: noSuchLatch
        case .tokenMoved:
            Failure(
                .tokenMoved,
                "token \(token) is not the current one of latch \(latch)"
                    + (session == 0
                        ? ""
                        : ", or \(isLease ? "lease" : "session") \(session) does not hold the latch")
                    + "; nothing was done, GetLatch shows the holder")
        case .noSuchParticipant:
            Failure(
                .noSuchParticipant,
                "latch \(latch) has no participant \(quoted(participant)) that waits (for a hand-over) or "
                    + "belongs to the given session (for an eviction); nothing was done, GetLatch shows the "
                    + "participants; a waiter within its minimum interval cannot take the latch")
        case .alreadyAcknowledged:
            Failure(
                .alreadyAcknowledged,
                "the answer to this request id is no longer kept; use the next id")
        case .gap:
            Failure(
                .gap,
                "an earlier request id of the session never came, so all ids up to this one are void; use the next id"
            )
        case .invalid:
            Failure(
                .invalid,
                "this request id was used for an invalid request; correct the request, and use the next id"
            )
        case .rulesMoved:
            Failure(.rulesMoved, "somebody else has just changed the rules; nothing was done")
        case .slotsMismatch(let text):
            Failure(
                .slotsMismatch,
                "the participants of latch \(latch) disagree: \(text); use its number, or change "
                    + "the number when all its participants have gone")
        case .wrongMode(let text): Failure(.invalid, "nothing was done in latch \(latch): \(text)")
        case .paused:
            Failure(.paused, "latch \(latch) is paused, so nobody can get it; nothing was done")
        case .onlyForKeys:
            Failure(
                .invalid,
                "the namespace \(PrimitiveName.keyNamespace) shows the locks of etcd's clients, so nobody can join, "
                    + "pause, drain or hand over its latches; use an etcd client, or another namespace"
            )
        case .requestMismatch:
            Failure(.invalid, "the request id was used before for another request")
        case .limit(let text): Failure(.limit, "a limit of the cluster is reached: \(text)")
        case .beingDeleted:
            Failure(.overloaded, "the latch is being deleted; nothing was done, repeat the request")
        case .tooManyEarly:
            Failure(
                .overloaded,
                "too many requests of the session wait for an earlier request id; nothing was done, "
                    + "repeat this one when the earlier one is answered")
        }
    }

    /// The failure for a result that is not the success that the method expects.
    func failure(_ result: NodeResult) -> Failure {
        switch result {
        case .failed(let failure): Failure(failure)
        case .unknownSession, .renewed(false, _, _): unknownSession
        case .answer(.refused(let rejection), _): failure(rejection)
        case .answer, .renewed, .lease, .latch, .view, .history, .latches, .jobs, .primitives,
            .access:
            Failure(.outcomeUnknown, "the cluster gave an answer that does not fit this call")
        }
    }
}
