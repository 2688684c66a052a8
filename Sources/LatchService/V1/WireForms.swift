import LatchAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

// Conversions from the types of the state machine to the messages of `latchd.v1`.

extension Latchd_V1_LatchState {
    /// - Parameter hasSessions: Whether to list the sessions and modes of all participants.
    /// - Parameter maySee: Whether the caller may learn the name of another latch.
    init(
        _ view: LatchView, hasSessions: Bool = true,
        maySee: (PrimitiveName) -> Bool = { _ in false }
    ) {
        self.init()
        let state = view.state
        term = state.term
        if let holder = state.holder { self.holder = holder }
        participants = state.participants
        fencingToken = state.fencingToken
        value = state.value
        if hasSessions { sessionIds = view.participantSessions }
        let held = view.holders
        modes = view.modes(onlyHolders: !hasSessions).compactMap {
            Latchd_V1_ParticipantMode($0, isHolder: $0.position < held.count, maySee: maySee)
        }
        drains = view.drains.map { Latchd_V1_DrainState($0, requestID: 0) }
        priorityPauseMs = view.priorityPauseMilliseconds
        if let pause: Pause = view.pause { self.pause = Latchd_V1_PauseState(pause) }
        shared = view.isShared
        guard view.slotCount > 1 || shared else { return }
        // An older client shows the readers as the holders of a semaphore, not as waiters.
        slots = UInt32(shared ? Limits.slotsPerLatch : view.slotCount)
        holders = held.map { holder in
            .with {
                $0.slot = UInt32(holder.slot)
                $0.name = holder.name
                $0.sessionID = holder.session
                $0.fencingToken = holder.fencingToken
                $0.term = holder.term
                $0.value = holder.value
            }
        }
    }
}

extension Latchd_V1_ParticipantMode {
    /// Nil if there is nothing to show.
    fileprivate init?(
        _ participant: ParticipantMode, isHolder: Bool, maySee: (PrimitiveName) -> Bool
    ) {
        self.init()
        shared = participant.mode.isShared
        priority = participant.mode.priority
        preempts = participant.mode.preemptMilliseconds != nil
        groupSize = UInt32(participant.groupSize)
        keepsGrant = isHolder && participant.mode.keepsGrant
        hearsDrain = keepsGrant || isHolder && participant.mode.hearsDrain
        incomplete = participant.waitsFor != nil
        if let other = participant.waitsFor, maySee(other) {
            (waitsFor.namespace, waitsFor.name) = (other.namespace, other.name)
        }
        guard self != Self() else { return nil }
        position = UInt32(participant.position)
    }
}

extension Latchd_V1_DrainState {
    init(_ drain: DrainView, requestID: UInt64) {
        self.init()
        self.requestID = requestID
        fencingToken = drain.fencingToken
        slot = UInt32(drain.slot)
        remainingMs = drain.remainingMilliseconds
        successor = drain.successor
        kind = Latchd_V1_DrainKind(drain.kind)
    }
}

extension Latchd_V1_DrainKind {
    fileprivate init(_ kind: DrainKind) {
        switch kind {
        case .handOver: self = .handOver
        case .eviction: self = .eviction
        case .preemption: self = .preemption
        }
    }
}

extension Latchd_V1_Term {
    init(_ record: TermRecord) {
        self.init()
        term = record.term
        fencingToken = record.fencingToken
        holder = record.holder
        sessionID = record.session
        began = Latchd_V1_TermEdge(record.began)
        if let ended = record.ended { self.ended = Latchd_V1_TermEdge(ended) }
        endedBy = record.endedBy
        gapMs = record.gapMilliseconds
        overlapBoundMs = record.overlapBoundMilliseconds
        chain = record.chain
        slot = UInt32(record.slot)
        if let status = record.exitStatus { exitStatus = UInt32(status) }
        shared = record.isShared
        (incomplete, abandoned) = (record.isIncomplete, record.isAbandoned)
        crashed = record.isCrashed
        drains = record.drains.map { asked in
            .with {
                $0.kind = Latchd_V1_DrainKind(asked.kind)
                $0.participant = asked.participant
                $0.by = asked.author
                $0.logTimeMs = asked.logTimeMilliseconds
                $0.wallTimeMs = asked.wallTimeMilliseconds
                ($0.calledOff, $0.inPause) = (asked.isCalledOff, asked.isInPause)
            }
        }
        guard let drain = record.drain else { return }
        (drainEnd, preempted) = (drain.isForced ? .forced : .inTime, drain.isPreemption)
    }
}

extension Latchd_V1_TermEdge {
    init(_ edge: TermEdge) {
        self.init()
        cause = Latchd_V1_Cause(edge.cause)
        index = edge.index
        raftTerm = edge.raftTerm
        logTimeMs = edge.logTimeMilliseconds
        wallTimeMs = edge.wallTimeMilliseconds
    }
}

extension Latchd_V1_Cause {
    init(_ cause: Cause) {
        switch cause {
        case .joined: self = .joined
        case .resigned: self = .resigned
        case .closed: self = .closed
        case .expired: self = .expired
        case .evicted: self = .evicted
        case .handedOver: self = .handedOver
        case .deleted: self = .deleted
        case .restored: self = .restored
        }
    }
}

extension Latchd_V1_Deletion {
    init(_ deletion: Deletion) {
        switch deletion {
        case .deleted: self = .deleted
        case .spared: self = .spared
        case .missing: self = .noSuchLatch
        }
    }
}

extension Latchd_V1_SessionLife {
    /// Describes a session after a request to open or renew it.
    init(_ session: SessionID, _ state: Latchd_V1_SessionState, validFor milliseconds: UInt64 = 0) {
        self.init()
        sessionID = session
        self.state = state
        validForMs = milliseconds
    }

    /// Describes a session that was opened or renewed.
    static func alive(_ session: SessionID, timeout milliseconds: UInt64) -> Self {
        .init(session, .alive, validFor: certainLife(ofTimeout: milliseconds))
    }

    /// Adds the grant by which the session holds its latch, or the cause that ended its last term.
    mutating func show(_ view: LatchView?, index: UInt64) {
        self.index = index
        guard let view else {
            cause = .deleted
            return
        }
        if let grant = view.grant(of: sessionID) {
            (fencingToken, term) = grant
        } else if let ended = view.lastEnd(of: sessionID) {
            cause = Latchd_V1_Cause(ended.cause)
        }
    }

    /// Returns how long the session certainly lives after the client sends its request, in
    /// milliseconds. This is the timeout minus a thousandth of it, and at least 1 ms less, because
    /// two clocks never run at exactly the same rate.
    static func certainLife(ofTimeout milliseconds: UInt64) -> UInt64 {
        let margin = milliseconds / 1_000 + (milliseconds % 1_000 == 0 ? 0 : 1)
        return milliseconds - min(max(margin, 1), milliseconds)
    }
}

extension Latchd_V1_LeaseState {
    /// Describes a lease about which the cluster has not decided.
    init(undecided lease: LeaseID) {
        self.init()
        leaseID = lease
        state = .jeopardy
    }

    /// Describes a lease with the losses after the first `known` ones.
    init(_ lease: LeaseID, _ report: LeaseReport, after known: UInt64) {
        self.init()
        leaseID = lease
        index = report.index
        state = report.losses == nil ? .lost : .alive
        guard let all = report.losses else { return }
        lossCount = all.count
        drains = report.drains.map { Latchd_V1_DrainState($0, requestID: $0.requestID) }
        let news = all.after(known)
        reset = news.isIncomplete
        losses = news.losses.map { loss in
            .with {
                $0.requestID = loss.requestID
                $0.fencingToken = loss.fencingToken
                $0.cause = Latchd_V1_Cause(loss.cause)
                $0.index = loss.index
            }
        }
    }
}

extension Latchd_V1_JoinResponse {
    init(_ place: Place, index: UInt64) {
        self.init()
        self.index = index
        participants = UInt32(clamping: place.participants)
        switch place.standing {
        case .holding(let token, let term):
            (state, fencingToken, self.term) = (.holding, token, term)
        case .queued(let position):
            (state, self.position, holder) = (.queued, UInt32(clamping: position), place.holder)
        case .out(let cause?): (state, self.cause) = (.out, Latchd_V1_Cause(cause))
        case .out(nil), .busy, .skipped: state = .out
        }
    }
}

extension Latchd_V1_AcquireResponse {
    init(_ place: Place, index: UInt64) {
        self.init()
        self.index = index
        sessionID = place.session
        slot = UInt32(place.slot)
        waitsFor = UInt32(place.waitsFor)
        if let pause: Pause = place.pause { pauses = [Latchd_V1_PauseState(pause)] }
        grants = place.grants.map { grant in
            .with {
                $0.fencingToken = grant.fencingToken
                $0.term = grant.term
                $0.slot = UInt32(grant.slot)
            }
        }
        switch place.standing {
        case .holding(let token, let term):
            (state, fencingToken, self.term) = (.holding, token, term)
        case .queued(let position):
            (state, self.position, holder) = (.queued, UInt32(clamping: position), place.holder)
        case .busy: (state, holder) = (.busy, place.holder)
        case .skipped(let since): (state, sinceLastTermMs) = (.skipped, since)
        case .out(let cause?): (state, self.cause) = (.out, Latchd_V1_Cause(cause))
        case .out(nil): state = .out
        }
    }
}
