/// A command for the machine, from one log entry. It is one pointer, so a copy costs little.
package indirect enum Command: Hashable, Sendable {
    /// A new leader's first entry. It starts the grace, so that clients have time to find the
    /// leader. The first one of a new cluster also brings the high bits of its session ids.
    case leaderElected(graceMilliseconds: UInt64, idPrefix: UInt16 = 0)
    case openSession(PrimitiveName, timeoutMilliseconds: UInt64)
    /// Keep-alives that arrived together. The machine handles them one by one, in this order.
    case renew([Renewal])
    /// Ends a session. A repeated command does nothing (AS9). A crash expires a lease early.
    case closeSession(PrimitiveName, SessionID, isCrash: Bool = false)
    /// Removes whole latches with their sessions; any client may ask (AS10). Removes a latch that
    /// is held only if `evenIfHeld` is true.
    case delete([PrimitiveName], evenIfHeld: Bool = true)
    /// A session's command for its latch. The session's commands are applied in the order of their
    /// request ids. With request id 0, the command has no place in this order, and its answer is
    /// not kept (AQ4).
    case sequenced(PrimitiveName, SessionID, requestID: UInt64, SessionCommand)
    /// Ends the wait of `requestID` for missing request ids. All missing and all waiting ids become
    /// void. Does nothing if `requestID` was decided in the meantime.
    case closeGap(SessionID, requestID: UInt64)
    /// Ends sessions whose deadline had passed when the leader looked. The machine checks each one
    /// again. Then it ends acquisitions, drains and pauses whose time is over, and forgets latches
    /// that were unused for a long time.
    case expire([Expiry])
    /// Like ``SessionCommand/handOver(token:to:)``, for an operator.
    case handOverByOperator(PrimitiveName, fencingToken: UInt64, to: String)
    /// Takes a participant out for an operator. Its session stays open. The command applies only if
    /// session and token match; 0 matches any.
    case evict(PrimitiveName, participant: String, session: SessionID, fencingToken: UInt64)
    /// Begins a new life of the cluster after a backup was restored. It is in no log: the state
    /// after it is the first snapshot. All sessions end, because their clients may have lost them
    /// since the backup, and no old holder may come back. Numbers go on with this incarnation.
    case restore(incarnation: UInt16)
    /// Replaces the rules of a revision.
    case changeRules(of: UInt64, adding: [AccessRule], removing: [AccessRule])

    /// Like `sequenced`, but the answer has only its index, so the session keeps no copy of the
    /// queue. A lease may publish and hand over in the place of a session, with request id 0.
    case brief(PrimitiveName, SessionID, requestID: UInt64, SessionCommand)
    /// Opens a session without a latch, which acquires any number of latches. It is renewed and
    /// closed under the name ``PrimitiveName/lease``.
    case grantLease(timeoutMilliseconds: UInt64)
    /// Takes a latch or a place in its queue. A repetition or a late copy changes nothing.
    case acquire(Acquisition)
    /// Ends an acquisition, also one that has not come yet. The ledger keeps a holder's status.
    /// Abandoned work is no success for a job.
    case release(ParticipantKey, exitStatus: UInt8? = nil, isAbandoned: Bool = false)
    /// Ends acquisitions whose owner has lost the right to their latches.
    case withdraw(LeaseID, requestIDs: [UInt64])
    /// A command of etcd's API.
    case keyed(KeyCommand)

    /// Does the next portion of the work that ``CommandEnvelope/isPortioned`` has left.
    case sweep
    /// Asks a holder to release its latch, for an operator. ``expire(_:)`` acts on the deadline.
    case drain(DrainOrder)
    /// Changes the expectation or the pause of a name, for an operator.
    case job(PrimitiveName, JobOrder)

    /// The level that brought the command. A cluster below it must not get the command, because its
    /// older nodes could not apply it.
    package var level: UInt8 {
        switch self {
        case .leaderElected(_, let idPrefix): idPrefix == 0 ? 1 : 3
        case .closeSession(_, _, true): 5
        case .openSession, .renew, .closeSession, .delete, .closeGap, .expire,
            .handOverByOperator, .evict, .restore, .changeRules:
            1
        case .sequenced(_, _, _, let command): command.level
        case .brief(_, _, _, let command): max(2, command.level)
        case .sweep: 3
        case .job(_, let order): order.limitsFailures ? 5 : 4
        case .release(_, _, true): 4
        case .drain(let order): order.isRevised ? 4 : 3
        case .acquire(let request):
            request.mode.isExtra ? 5 : request.isRevised ? 4 : request.hasMode ? 3 : 2
        case .grantLease, .release, .withdraw: 2
        case .keyed(let command): command.level
        }
    }

    /// The oldest layout of a snapshot that can keep the effects of the command.
    var layout: UInt16 {
        switch self {
        case .leaderElected(_, let idPrefix): idPrefix == 0 ? 6 : 9
        case .closeSession(_, _, true): 11
        case .openSession, .renew, .closeSession, .delete, .closeGap, .expire,
            .handOverByOperator, .evict, .restore, .changeRules, .sequenced:
            6
        case .sweep: 9
        case .job(_, let order): order.limitsFailures ? 11 : 10
        case .release(_, _, true): 10
        case .drain(let order): order.isRevised ? 10 : 9
        case .acquire(let request) where request.isRevised: request.mode.isExtra ? 11 : 10
        case .brief, .grantLease, .withdraw: 7
        case .acquire(let request): request.hasMode ? 9 : request.isPlain ? 7 : 8
        case .release(_, let exitStatus, _): exitStatus == nil ? 7 : 8
        case .keyed(let command): command.level == 2 ? 8 : 9
        }
    }

    /// The same command with a brief answer, if it has such a form.
    package var briefly: Command {
        guard case .sequenced(let name, let session, let requestID, let command) = self else {
            return self
        }
        return .brief(name, session, requestID: requestID, command)
    }

    /// The same command for level 4, if it uses the modes.
    package var revised: Command {
        if case .acquire(var request) = self, request.isRevised != request.hasMode {
            request.isRevised = request.hasMode
            return .acquire(request)
        }
        guard case .drain(var order) = self else { return self }
        order.isRevised = true
        return .drain(order)
    }

    var mayTakeLong: Bool {
        switch self {
        case .closeSession(let name, _, _): name == .lease
        case .delete(let names, _): !names.isEmpty
        case .expire, .evict, .keyed(.revoke): true
        case .leaderElected, .openSession, .renew, .sequenced, .closeGap, .handOverByOperator,
            .restore, .changeRules, .brief, .grantLease, .acquire, .release, .withdraw,
            .keyed, .sweep, .drain, .job:
            false
        }
    }

    package static func revokeLease(_ lease: LeaseID, isCrash: Bool = false) -> Command {
        .closeSession(.lease, lease, isCrash: isCrash)
    }

    /// A command that only uses up a request id. Its request was refused before it became a
    /// command, and the next id must not wait for it (AQ11). The machine refuses it as a
    /// join without a participant.
    package static func useUp(
        _ requestID: UInt64, of session: SessionID, on name: PrimitiveName
    ) -> Command {
        .join(name, session, requestID: requestID, participant: "")
    }

    package static func join(
        _ name: PrimitiveName, _ session: SessionID, requestID: UInt64, participant: String
    ) -> Command {
        .sequenced(name, session, requestID: requestID, .join(ExactText(participant)))
    }

    package static func leave(
        _ name: PrimitiveName, _ session: SessionID, requestID: UInt64, participant: String
    ) -> Command {
        .sequenced(name, session, requestID: requestID, .leave(ExactText(participant)))
    }

    package static func handOver(
        _ name: PrimitiveName, _ session: SessionID, requestID: UInt64, fencingToken: UInt64,
        to: String
    ) -> Command {
        .sequenced(
            name, session, requestID: requestID, .handOver(token: fencingToken, to: ExactText(to)))
    }

    package static func publish(
        _ name: PrimitiveName, _ session: SessionID, requestID: UInt64, fencingToken: UInt64,
        value: String
    ) -> Command {
        .sequenced(
            name, session, requestID: requestID,
            .publish(token: fencingToken, value: ExactText(value)))
    }

    package static func openStream(
        _ name: PrimitiveName, _ session: SessionID, requestID: UInt64, index: UInt64
    ) -> Command {
        .sequenced(name, session, requestID: requestID, .openStream(index: index))
    }
}

/// A session's command for its latch, without the session and the request id.
package enum SessionCommand: Hashable, Sendable {
    /// Adds the session's participant of this name at the end of the queue.
    case join(ExactText)
    /// Takes the session's participant of this name out of the latch. The session stays open.
    case leave(ExactText)
    /// Hands the latch to a waiting participant named `to`. The holder becomes the last in line.
    case handOver(token: UInt64, to: ExactText)
    /// Sets the latch's value, which lasts until the latch changes hands.
    case publish(token: UInt64, value: ExactText)
    /// Opens or re-opens the Events stream that is named by the request id. `index` is
    /// the highest one that the client has seen.
    case openStream(index: UInt64)

    /// See ``Command/level``.
    var level: UInt8 {
        switch self {
        case .join, .leave, .handOver, .publish, .openStream: 1
        }
    }

    /// Whether a retry under the same request id is the same command. The index of an Events call
    /// does not count, because it may grow between two tries.
    func isSameCommand(as other: SessionCommand) -> Bool {
        if case .openStream = self, case .openStream = other { return true }
        return self == other
    }
}

/// One keep-alive. It acknowledges answers and stream frames, and moves the session's deadline.
package struct Renewal: Hashable, Sendable {
    package let primitive: PrimitiveName
    package let session: SessionID
    /// The highest request id for which the client has an answer.
    package let acknowledgedRequestID: UInt64
    /// Every open stream with its last received response id. An unlisted stream is closed if its id
    /// is at most `acknowledgedRequestID`.
    package let streams: [StreamAcknowledgement]

    package init(
        primitive: PrimitiveName, session: SessionID, acknowledgedRequestID: UInt64,
        streams: [StreamAcknowledgement]
    ) {
        self.primitive = primitive
        self.session = session
        self.acknowledgedRequestID = acknowledgedRequestID
        self.streams = streams
    }

    package init(lease: LeaseID) {
        self.init(primitive: .lease, session: lease, acknowledgedRequestID: 0, streams: [])
    }
}

/// The last response id that the client received on one stream.
package struct StreamAcknowledgement: Hashable, Sendable {
    package let stream: UInt64
    package let responseID: UInt64
    package init(stream: UInt64, responseID: UInt64) {
        self.stream = stream
        self.responseID = responseID
    }
}

/// A session that looked expired to the leader. The earliest deadline comes first.
package struct Expiry: Hashable, Comparable, Sendable {
    package let session: SessionID
    /// The deadline that the leader saw, in log time. If a renewal has moved it, the session lives.
    package let deadlineMilliseconds: UInt64
    package init(session: SessionID, deadlineMilliseconds: UInt64) {
        self.session = session
        self.deadlineMilliseconds = deadlineMilliseconds
    }

    package static func < (left: Self, right: Self) -> Bool {
        (left.deadlineMilliseconds, left.session) < (right.deadlineMilliseconds, right.session)
    }
}

/// The payload of one log entry: a command, the call that waits for it, and the time.
package struct LogRecord: Hashable, Sendable {
    /// The server whose client waits, and that server's number for the call; both 0 if no client
    /// waits.
    package let origin: UInt16
    package let number: UInt64
    /// The leader's log time when it appended the entry, in milliseconds.
    package let logTimeMilliseconds: UInt64
    /// The leader's wall clock then, in milliseconds since 1970; 0 if unknown. It is only for
    /// people who read the ledger, and decides nothing.
    package let wallTimeMilliseconds: UInt64
    package let envelope: CommandEnvelope

    package var command: Command { envelope.command }

    package init(
        origin: UInt16, number: UInt64, logTimeMilliseconds: UInt64,
        wallTimeMilliseconds: UInt64 = 0, envelope: CommandEnvelope
    ) {
        self.origin = origin
        self.number = number
        self.logTimeMilliseconds = logTimeMilliseconds
        self.wallTimeMilliseconds = wallTimeMilliseconds
        self.envelope = envelope
    }

    package init(
        origin: UInt16, number: UInt64, logTimeMilliseconds: UInt64,
        wallTimeMilliseconds: UInt64 = 0, command: Command
    ) {
        self.init(
            origin: origin, number: number, logTimeMilliseconds: logTimeMilliseconds,
            wallTimeMilliseconds: wallTimeMilliseconds, envelope: CommandEnvelope(command))
    }
}
