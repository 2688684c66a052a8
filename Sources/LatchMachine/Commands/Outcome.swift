/// An effect of one applied entry on waiting calls and streams. Frames come before the
/// answer.
package enum Outcome: Hashable, Sendable {
    /// The answer to the call of this entry. It is the entry's last outcome.
    case answer(Answer)
    /// The answer to an early command, which this entry decides (AQ3).
    indirect case earlyAnswer(SessionID, requestID: UInt64, Answer)
    /// A frame for the client of this stream, if it is connected to this node.
    indirect case frame(StreamKey, Frame)
    /// A client has opened or re-opened this stream. Any earlier connection of the stream ends
    /// (AE4). Comes before the frames for the new connection.
    case streamTaken(StreamKey)
    /// This session has ended. Its waiting calls are answered with `unknownSession`.
    case sessionEnded(SessionID)
    /// The latch was created or removed, or its ``LatchMachine/view(_:)`` has changed. Comes right
    /// before the answer. In no digest.
    case changed(PrimitiveName)
    /// A participant has lost its place. The end of a session, which has its own outcome, has none
    /// of these. Only those of acquisitions are in the digest.
    case departed(ParticipantKey, Departure)
    /// An acquisition has entered a latch. In no digest.
    case acquisitionBegan
    /// A term of this slot began or ended. Slot 0 has no such outcome. In no digest.
    indirect case slotChanged(PrimitiveName, Int)
    /// The group with this first key holds all its latches now, or has ended. In no digest.
    case groupChanged(ParticipantKey)
    /// The lease has a new loss or other drains, or has ended.
    case leaseChanged(LeaseID)
    /// All changes of keys in this entry, at least one.
    case keysChanged([KeyEvent])
}

/// The answer to one command.
package enum Answer: Hashable, Sendable {
    /// For entries without a waiting call: leaderElected, closeGap, expire, restore,
    /// withdraw, sweep.
    case done
    /// openSession: the id of the new session.
    case sessionOpened(SessionID)
    /// renew: one result for each renewal, in order. False means an unknown session.
    case renewed([Bool])
    /// closeSession, release: always succeeds.
    case closed
    /// delete: the result for each latch, in order.
    case deleted([Deletion])
    /// join, leave, handOver, publish, evict, drain: the state right after the command, and the
    /// index at which it was applied. A retry gets the first ones again (AQ1).
    indirect case latched(LatchState, index: UInt64)
    /// brief, job: the index at which the command was applied. A retry of a brief command gets the
    /// first one again.
    case applied(index: UInt64)
    /// grantLease: the id of the new lease.
    case leaseGranted(LeaseID)
    /// acquire: the place right after the command.
    indirect case placed(Place)
    /// keyed: the answer, and the revision of this entry.
    indirect case keyed(KeyAnswer, revision: Revision)
    /// openStream: the frames that are not yet acknowledged, in order, including OPEN_STREAM (AE4).
    indirect case streamOpened(StreamKey, replay: [Frame])
    /// The command came early and waits for earlier request ids. Its answer comes as
    /// `.earlyAnswer`.
    case early
    indirect case refused(Rejection)

    /// The index at which a command of a session or an operator took effect; nil for a refusal, and
    /// for other commands.
    package var appliedAt: UInt64? {
        if case .latched(_, let index) = self { return index }
        if case .applied(let index) = self { return index }
        return nil
    }
}

/// The result of deleting one latch.
package enum Deletion: UInt8, Hashable, Sendable {
    case deleted
    /// The latch is held, and only a free one was to be deleted.
    case spared
    /// The latch did not exist.
    case missing
}

/// Why a command had no effect.
package enum Rejection: Hashable, Sendable {
    case unknownSession
    /// The request id is decided, and its answer is no longer kept (AQ2, L7).
    case alreadyAcknowledged
    /// The request id became void when a gap was closed.
    case gap
    /// The same request id came before with another command (A12).
    case requestMismatch
    /// The request has a value that is not allowed. This answer is final for its request id.
    case invalid
    /// A limit of ``Limits`` is reached. The text names it. This answer is final for its request
    /// id.
    case limit(String)
    /// The session already holds as many commands as it may. It remembers nothing of this one.
    case tooManyEarly
    /// The latch takes no newcomer until its deletion is done. The request id stays unused.
    case beingDeleted
    /// The fencing token is not the current one, or another session holds the latch.
    case tokenMoved
    /// No participant of that name waits and may hold now (hand over), or is in the latch with that
    /// session (evict).
    case noSuchParticipant
    /// An operator named a latch that does not exist.
    case noSuchPrimitive
    /// Somebody else has changed the rules in the meantime.
    case rulesMoved
    /// The participants of the latch have another number of slots. The text has both numbers.
    case slotsMismatch(String)
    /// The latch or its namespace shows the keys of etcd's API.
    case onlyForKeys
    /// A hand-over does not go with the mode of the holder or the successor. The text says why.
    case wrongMode(String)
    /// A hand-over would grant a paused latch.
    case paused
}

/// One frame of an Events stream. Response ids count from 1 in each stream (AE2).
package struct Frame: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        case open
        case changed(LatchState)
        case close
    }
    package let responseID: UInt64
    /// The log index of the entry that caused the frame.
    package let index: UInt64
    package let content: Content

    package init(responseID: UInt64, index: UInt64, content: Content) {
        self.responseID = responseID
        self.index = index
        self.content = content
    }
}
