import HashTreeCollections

/// The owners of sessions, and the rules.
extension LatchMachine {
    /// The rights of everybody.
    package var access: AccessRules { state.access }
    package var accessRevision: UInt64 { state.access.revision }

    /// The operator who last deleted a latch of this name; nil if none is known.
    package func deleter(of name: PrimitiveName) -> String? { state.deletions.author(for: name) }

    /// How a node that has applied this state knows a session.
    package enum Ownership: Sendable {
        /// It belongs to the caller, or to everybody. It still lasts for this time without a
        /// renewal, in the log time applied here.
        case own(remainingMilliseconds: UInt64)
        /// It belongs to another caller.
        case foreign
        /// It is over, or never was.
        case none
        /// An entry that is not applied here may have opened it.
        case unknown
    }

    /// Whether a session was opened by a caller without a name.
    package func isOwnerless(_ id: SessionID) -> Bool { state.sessions[id]?.owner.isEmpty ?? false }

    /// - Parameter caller: Nil: it may use every session.
    package func ownership(of id: SessionID, for caller: String?) -> Ownership {
        guard let session = state.sessions[id] else {
            return ReplicatedState.index(ofEntryNumber: id) > lastApplied ? .unknown : .none
        }
        guard let caller, !session.owner.isEmpty, !session.owner.hasSameBytes(as: caller) else {
            return .own(
                remainingMilliseconds: session.deadlineMilliseconds.subtractingToZero(
                    logTimeMilliseconds))
        }
        return .foreign
    }

    /// Replaces a session of another caller by none, so that its command finds no session.
    func hidingSessions(in command: Command, from caller: String) -> Command {
        func hidden(_ id: SessionID) -> SessionID {
            if case .foreign = ownership(of: id, for: caller) { 0 } else { id }
        }
        switch command {
        case .closeSession(let name, let session, let isCrash):
            return .closeSession(name, hidden(session), isCrash: isCrash)
        case .sequenced(let name, let session, let requestID, let command):
            return .sequenced(name, hidden(session), requestID: requestID, command)
        case .brief(let name, let session, let requestID, let command):
            return .brief(name, hidden(session), requestID: requestID, command)
        case .acquire(var request):
            request.key = ParticipantKey(
                lease: hidden(request.key.owner), requestID: request.key.requestID)
            return .acquire(request)
        case .release(let key, let exitStatus, let isAbandoned):
            let key = ParticipantKey(lease: hidden(key.owner), requestID: key.requestID)
            return .release(key, exitStatus: exitStatus, isAbandoned: isAbandoned)
        case .renew(let renewals):
            return .renew(
                renewals.map {
                    Renewal(
                        primitive: $0.primitive, session: hidden($0.session),
                        acknowledgedRequestID: $0.acknowledgedRequestID, streams: $0.streams)
                })
        case .leaderElected, .restore, .openSession, .delete, .closeGap, .expire, .sweep,
            .handOverByOperator, .evict, .changeRules, .grantLease, .withdraw, .keyed,
            .drain, .job:
            return command
        }
    }
}
