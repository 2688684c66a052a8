/// One call of one client with its answer and their times: one line of a history.
///
/// All times are nanoseconds of one monotonic clock for the whole history. A frame of an events
/// stream is an operation too. Its `invoked` is the time at which the stream was requested.
///
/// Each attempt of a repeated call may be an operation of its own, with the same session and
/// request id. Or all attempts are one operation, from the first invocation to the answer.
package struct ClientOperation: Hashable, Sendable {
    /// The number of the operation in reports. It is unique in its history.
    package var id: Int
    package var client: Int
    /// The node that got the call. Nil if it is unknown or if there were several.
    package var node: Int?
    /// The time in nanoseconds at which the client sent the call. The recorder takes it before the
    /// sending, never after.
    package var invoked: UInt64
    /// The time in nanoseconds at which the client had the answer. Nil if the outcome is unknown:
    /// the call may take effect at any later time or never.
    package var returned: UInt64?
    package var call: Call
    /// The answer to the client. Nil exactly if `returned` is nil.
    package var outcome: Outcome?
    /// The log index in the answer. Nil or 0 if there is none.
    package var index: UInt64?

    package init(
        id: Int, client: Int, node: Int? = nil, invoked: UInt64, returned: UInt64? = nil,
        call: Call, outcome: Outcome? = nil, index: UInt64? = nil
    ) {
        self.id = id
        self.client = client
        self.node = node
        self.invoked = invoked
        self.returned = returned
        self.call = call
        self.outcome = outcome
        self.index = index
    }
}

/// A client's call. `latch` is the latch's full name in any spelling that the recorder uses.
package enum Call: Hashable, Sendable {
    /// Create. The timeout in milliseconds is the one that applies after the server's limits.
    case openSession(latch: String, timeoutMilliseconds: UInt64)
    case keepAlive(latch: String, session: UInt64)
    /// Close without delete.
    case closeSession(latch: String, session: UInt64)
    /// Close with delete. It ends all sessions of the latch and resets its terms (AS10).
    case deleteLatch(latch: String)
    /// Latch. The same session and request id mean the same command. Request id 0: not sequenced.
    case join(latch: String, session: UInt64, requestID: UInt64, participant: String)
    /// Takes one participant out of the latch. The session stays open.
    case leave(latch: String, session: UInt64, requestID: UInt64, participant: String)
    /// The holder with `token` hands the latch over to any waiting participant named `to`,
    /// and becomes the last in line. Without a session: an operator, not sequenced.
    case handOver(latch: String, session: UInt64?, requestID: UInt64, token: UInt64, to: String)
    /// The holder with `token` sets the latch's value. The next grant empties it.
    case publish(latch: String, session: UInt64, requestID: UInt64, token: UInt64, value: String)
    /// An operator takes out the first participant of that name, or the one of a session. Its
    /// session stays open. With a token, this happens only while the token is current.
    case evict(latch: String, participant: String, session: UInt64?, token: UInt64?)
    /// Get, or a read without a session.
    case read(latch: String, session: UInt64?)
    /// One received frame of an events stream.
    case frame(latch: String, session: UInt64, stream: UInt64, responseID: UInt64)

    /// GrantLease. The answer is `opened`, because leases and sessions share their ids.
    case grantLease(ttlMilliseconds: UInt64)
    case renewLease(lease: UInt64, knownLosses: UInt64)
    case revokeLease(lease: UInt64)
    /// One response of an Acquire, or an attempt without any. The same lease and request id mean
    /// the same participant. The wait is in milliseconds: nil has no limit, and 0 only tries.
    case acquire(
        latch: String, lease: UInt64, requestID: UInt64, participant: String, value: String,
        wait: UInt64?, sharing: Sharing = Sharing())
    case release(lease: UInt64, requestID: UInt64)
    /// A hand-over by a holder that came by Acquire. Each attempt is a command of its own.
    case handOverUnderLease(latch: String, lease: UInt64, token: UInt64, to: String)
    /// A publish by a holder that came by Acquire. Each attempt is a command of its own.
    case publishUnderLease(latch: String, lease: UInt64, token: UInt64, value: String)

    /// An operator asks the holder with `token` to release. After so many milliseconds the latch is
    /// handed over to `to`, or without it the holder is evicted.
    case drain(latch: String, token: UInt64, to: String?, milliseconds: UInt64)
    /// An operator stops new grants. Without a time, the pause lasts until a resume.
    case pause(latch: String, milliseconds: UInt64?)
    case resume(latch: String)

    /// A call of etcd's API. Its locks and leases are apart from all others.
    case keyed(KeyCall)
}

/// The number of slots, the minimum interval and the modes that an Acquire asks for.
package struct Sharing: Hashable, Sendable {
    package var slots: UInt64
    package var intervalMilliseconds: UInt64
    package var isReader = false
    package var priority = 0
    package var preemptMilliseconds: UInt64?
    package var hearsDrain = false
    /// The request ids of its group. Each latch of a group has operations of its own.
    package var group: ClosedRange<UInt64>?

    package var hasMode: Bool {
        self != Sharing(slots: slots, intervalMilliseconds: intervalMilliseconds)
    }

    package init(slots: UInt64 = 1, intervalMilliseconds: UInt64 = 0) {
        self.slots = slots
        self.intervalMilliseconds = intervalMilliseconds
    }
}

/// The answer to a client.
package enum Outcome: Hashable, Sendable {
    /// The session was opened with this id.
    case opened(session: UInt64)
    case alive
    /// The session was closed or the latch deleted, now or before (AS9).
    case closed
    /// The session is unknown or has ended.
    case unknownSession
    /// The latch directly after the command, at the read, or after the change (events).
    case state(LatchView)
    /// The command took effect, but the answer does not show the latch.
    case done
    /// The command had no effect for this reason. The reason is also a statement about the latch.
    case denied(Denial)
    /// The call had no effect, and this attempt never will. Examples are overload, no leader, a
    /// void request id and invalid input. If this is not certain (`outcome-unknown`, a deadline),
    /// the outcome is nil. `already-acknowledged` counts as unknown.
    case refused(reason: String)
    case streamOpened
    case streamClosed
    /// A response of an Acquire.
    case acquired(AcquireAnswer)
    /// The lease was renewed.
    case renewed(RenewalAnswer)
}

/// The place of a participant that came by Acquire. `session` is its id, the number of its entry.
/// The checker compares a position and a holder only if they are not nil.
package enum AcquireAnswer: Hashable, Sendable {
    case queued(session: UInt64, position: UInt64?, holder: String?)
    case holding(session: UInt64, term: UInt64, token: UInt64, slot: UInt64 = 0)
    /// Another participant held the latch for the whole wait.
    case busy(holder: String?)
    /// The participant is not in the latch, and the request id is used up.
    case out
    /// A term began less than the interval ago.
    case skipped

    /// The participant's id, if it is in the latch.
    package var session: UInt64? {
        switch self {
        case .queued(let session, _, _), .holding(let session, _, _, _): session
        case .busy, .out, .skipped: nil
        }
    }
}

/// The losses in the answer to a renewal.
package struct RenewalAnswer: Hashable, Sendable {
    /// The number of grants that the lease has lost since its beginning.
    package var lossCount: UInt64
    /// The losses after the known ones, the oldest first.
    package var losses: [ReportedLoss]
    /// Whether older losses are missing.
    package var isReset: Bool

    package init(lossCount: UInt64 = 0, losses: [ReportedLoss] = [], isReset: Bool = false) {
        self.lossCount = lossCount
        self.losses = losses
        self.isReset = isReset
    }
}

/// A grant of a lease that the cluster has ended.
package struct ReportedLoss: Hashable, Sendable {
    package enum Cause: String, CaseIterable, Hashable, Sendable {
        case evicted
        case handedOver = "handed-over"
        case deleted
        /// By a preemption, or by the loss of another latch of the group.
        case withdrawn
    }

    package var requestID: UInt64
    package var token: UInt64
    package var cause: Cause

    package init(requestID: UInt64, token: UInt64, cause: Cause) {
        self.requestID = requestID
        self.token = token
        self.cause = cause
    }
}

/// The reason why the latch denied a command.
package enum Denial: String, Hashable, Sendable {
    /// The token is not the current one, or the holder belongs to another session.
    case tokenMoved = "token-moved"
    /// There is no such latch, or no such participant in it or waiting for it.
    case noSuchParticipant = "no-such-participant"
}

/// The state of a latch in an answer.
package struct LatchView: Hashable, Sendable {
    /// The `Latch.id` of the Atomix API.
    package var term: UInt64
    /// The fencing token. Nil if the answer has none.
    package var token: UInt64?
    /// Nil if the latch has no holder.
    package var holder: String?
    /// The participants in order, the oldest first.
    package var participants: [String]
    /// The published value, "" if there is none. Nil if the answer does not show it.
    package var value: String?

    package init(
        term: UInt64 = 0, token: UInt64? = nil, holder: String? = nil, participants: [String] = [],
        value: String? = nil
    ) {
        self.term = term
        self.token = token
        self.holder = holder
        self.participants = participants
        self.value = value
    }
}

extension Call {
    /// The latch that the call refers to. It is empty for a call that names only a lease.
    package var latch: String {
        switch self {
        case .openSession(let latch, _), .keepAlive(let latch, _), .closeSession(let latch, _),
            .deleteLatch(let latch), .join(let latch, _, _, _), .leave(let latch, _, _, _),
            .handOver(let latch, _, _, _, _), .publish(let latch, _, _, _, _),
            .evict(let latch, _, _, _), .read(let latch, _), .frame(let latch, _, _, _),
            .acquire(let latch, _, _, _, _, _, _), .handOverUnderLease(let latch, _, _, _),
            .publishUnderLease(let latch, _, _, _), .keyed(.lock(let latch, _)),
            .keyed(.look(let latch, _)), .keyed(.unlock(let latch, _)), .drain(let latch, _, _, _),
            .pause(let latch, _), .resume(let latch):
            latch
        case .grantLease, .renewLease, .revokeLease, .release, .keyed: ""
        }
    }

    var isKeyed: Bool { if case .keyed = self { true } else { false } }

    /// The lease that makes the call.
    package var lease: UInt64? {
        switch self {
        case .renewLease(let lease, _), .revokeLease(let lease), .release(let lease, _),
            .acquire(_, let lease, _, _, _, _, _), .handOverUnderLease(_, let lease, _, _),
            .publishUnderLease(_, let lease, _, _):
            lease
        case .grantLease, .openSession, .keepAlive, .closeSession, .deleteLatch, .join, .leave,
            .handOver, .publish, .evict, .read, .frame, .keyed, .drain, .pause, .resume:
            nil
        }
    }

    /// Whether the call names no latch. It may then concern every latch of its lease.
    package var namesOnlyLease: Bool {
        switch self {
        case .grantLease, .renewLease, .revokeLease, .release: true
        case .acquire, .handOverUnderLease, .publishUnderLease, .openSession, .keepAlive,
            .closeSession, .deleteLatch, .join, .leave, .handOver, .publish, .evict, .read, .frame,
            .keyed, .drain, .pause, .resume:
            false
        }
    }

    /// The session that makes the call. An evict may name a session, but does not belong to it.
    package var session: UInt64? {
        switch self {
        case .openSession, .deleteLatch, .evict, .grantLease, .renewLease, .revokeLease, .acquire,
            .release, .handOverUnderLease, .publishUnderLease, .keyed, .drain, .pause, .resume:
            nil
        case .keepAlive(_, let session), .closeSession(_, let session),
            .join(_, let session, _, _), .leave(_, let session, _, _),
            .publish(_, let session, _, _, _), .frame(_, let session, _, _):
            session
        case .read(_, let session), .handOver(_, let session, _, _, _): session
        }
    }

    /// The request id of a command, 0 if it is not sequenced. Nil for other calls.
    var requestID: UInt64? {
        switch self {
        case .join(_, _, let request, _), .leave(_, _, let request, _),
            .handOver(_, _, let request, _, _), .publish(_, _, let request, _, _):
            request
        case .evict, .handOverUnderLease, .publishUnderLease, .drain, .pause, .resume: 0
        case .openSession, .keepAlive, .closeSession, .deleteLatch, .read, .frame, .grantLease,
            .renewLease, .revokeLease, .acquire, .release, .keyed:
            nil
        }
    }
}
