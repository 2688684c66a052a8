import HashTreeCollections

/// Reads of the local state. The caller checks whether it is recent enough.
extension LatchMachine {
    /// The result of a Get.
    package enum GetResult: Hashable, Sendable {
        case unknownSession
        /// The session has earlier commands that are not decided yet.
        case notYet
        case found(LatchState)
    }

    /// The latch, for a live session whose commands up to `requestID` are decided.
    package func get(
        _ primitive: PrimitiveName, session: SessionID, requestID: UInt64
    ) -> GetResult {
        guard let found = state.session(session, of: primitive),
            let latch = latchState(primitive)
        else { return .unknownSession }
        return found.lastRequestID < requestID ? .notYet : .found(latch)
    }

    /// The latch, without a session; nil if it does not exist. Takes linear time.
    package func latchState(_ primitive: PrimitiveName) -> LatchState? {
        state.primitives[primitive]?.value.latch
    }

    /// The latch with its ledger; nil if it does not exist. Takes constant time.
    package func view(_ name: PrimitiveName) -> LatchView? {
        state.primitives[name].map {
            LatchView(
                name: name, index: lastApplied, logTimeMilliseconds: logTimeMilliseconds,
                primitive: $0, endedLeases: state.endedLeases, groups: state.groups)
        }
    }

    /// How long a live session lasts after its last renewal, in log time.
    package func timeoutMilliseconds(of session: SessionID) -> UInt64? {
        state.sessions[session]?.timeoutMilliseconds
    }

    /// The name of the latch that a live session was opened on.
    package func primitive(of session: SessionID) -> PrimitiveName? {
        state.sessions[session]?.primitive
    }

    /// Whether the session is alive and belongs to this latch.
    package func isOpen(session: SessionID, of primitive: PrimitiveName) -> Bool {
        state.session(session, of: primitive) != nil
    }

    /// The result of a whole ``NameSearch``.
    package func primitives(
        namespace: String?, prefix: String = "", after: PrimitiveName? = nil, limit: Int = .max,
        in sight: Sight? = nil
    ) -> [PrimitiveName] {
        var search = NameSearch(
            namespace: namespace, prefix: prefix, after: after, limit: limit, in: sight)
        search.advance(in: self, jumps: .max)
        return search.found
    }

    /// The same names, each with its latch.
    package func latches(
        namespace: String?, prefix: String, after: PrimitiveName?, limit: Int,
        in sight: Sight? = nil
    ) -> [LatchView] {
        primitives(namespace: namespace, prefix: prefix, after: after, limit: limit, in: sight)
            .compactMap(view)
    }
}
