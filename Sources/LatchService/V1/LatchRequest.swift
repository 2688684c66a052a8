import LatchAPI
import LatchMachine
import Sockets

/// The checks of all `latchd.v1` requests. An invalid request gets INVALID_ARGUMENT with the name
/// of the field and its allowed values.
enum LatchRequest {
    /// The number of sessions and leases that one KeepAlive beat may renew.
    static let maximumSessionsOfBeat = 1_000

    /// The number of latches that one Delete call may name. One log entry deletes them all.
    static let maximumLatchesOfDeletion = 100

    /// Checks the name of a latch.
    static func name(
        _ name: Latchd_V1_LatchName, isPresent: Bool, field: String = "latch"
    ) throws(Failure) -> PrimitiveName {
        guard isPresent else { throw .invalid("\(field) is missing: name the latch") }
        guard !name.name.isEmpty else {
            throw .invalid(
                "\(field).name is empty; a name has 1 to \(Limits.nameBytes) bytes of UTF-8")
        }
        try check(name.name, "\(field).name")
        try check(name.namespace, "\(field).namespace")
        return PrimitiveName(namespace: name.namespace, name: name.name)
    }

    /// Checks a session and the latch that it belongs to.
    static func session(
        _ session: Latchd_V1_Session, isPresent: Bool
    ) throws(Failure) -> (name: PrimitiveName, id: SessionID) {
        guard isPresent else {
            throw .invalid("session is missing: send the session that OpenSession returned")
        }
        guard session.id != 0 else {
            throw .invalid("session.id is 0: send the session that OpenSession returned, unchanged")
        }
        let name = try name(session.latch, isPresent: session.hasLatch, field: "session.latch")
        return (name, session.id)
    }

    /// Checks the id of a lease.
    static func lease(_ id: UInt64) throws(Failure) -> LeaseID {
        guard id != 0 else { throw .invalid("lease_id is 0: send the id that GrantLease returned") }
        return id
    }

    /// Checks the lease and the number of an acquisition.
    static func acquisition(lease id: UInt64, requestID: UInt64) throws(Failure) -> ParticipantKey {
        let lease = try lease(id)
        guard requestID != 0 else {
            throw .invalid("request_id is 0: number the acquisitions of a lease from 1")
        }
        return ParticipantKey(lease: lease, requestID: requestID)
    }

    /// Checks a request for latches, and that its modes fit together.
    static func acquisition(_ request: Latchd_V1_AcquireRequest, isExtra: Bool = false)
        throws(Failure) -> Acquisition
    {
        let key = try acquisition(lease: request.leaseID, requestID: request.requestID)
        let latch = try name(request.latch, isPresent: request.hasLatch)
        let participant = try Self.participant(request.participant)
        try check(request.value, "value")
        try check(request.slots, "slots", upTo: Limits.slotsPerLatch)
        try check(
            request.minIntervalMs, "min_interval_ms", upTo: Limits.maximumIntervalMilliseconds)
        try check(
            UInt(request.also.count) + 1, "the number of latches", upTo: Limits.latchesPerGroup)
        var also: [PrimitiveName] = []
        for other in request.also { also.append(try name(other, isPresent: true, field: "also")) }
        let mode = Mode(
            isShared: request.shared, priority: request.priority,
            preemptMilliseconds: request.hasPreemptDrainMs
                ? try drainTime(request.preemptDrainMs, "preempt_drain_ms") : nil,
            hearsDrain: request.hearsDrain, keepsGrant: request.keepsGrant, isExtra: isExtra)
        let checked = Acquisition(
            latch, lease: key.owner, requestID: key.requestID, participant: participant,
            value: request.value,
            waitMilliseconds: request.hasWaitMs ? request.waitMs : Acquisition.withoutLimit,
            slots: max(1, Int(request.slots)), intervalMilliseconds: request.minIntervalMs,
            mode: mode, also: also)
        if let conflict = checked.conflict { throw .invalid(printable(conflict)) }
        return checked
    }

    /// Checks an operator's request to a holder.
    static func drain(_ request: Latchd_V1_DrainRequest) throws(Failure) -> DrainOrder {
        let latch = try name(request.latch, isPresent: request.hasLatch)
        guard !request.evict || request.to.isEmpty else {
            throw .invalid("send either to or evict, not both: an eviction names no successor")
        }
        return DrainOrder(
            latch, fencingToken: try token(request.fencingToken), slot: try slot(request.slot),
            successor: request.evict ? nil : try participant(request.to, field: "to"),
            milliseconds: try drainTime(request.drainMs, "drain_ms"))
    }

    private static func drainTime(_ milliseconds: UInt64, _ field: String) throws(Failure) -> UInt64
    {
        guard milliseconds != 0 else { throw .invalid("\(field) is 0: give the holder some time") }
        try check(milliseconds, field, upTo: Limits.maximumDrainMilliseconds)
        return milliseconds
    }

    /// Checks a request for a list. Returns the last name before its page, and the page's size.
    static func page(_ request: Latchd_V1_ListLatchesRequest, atMost most: Int) throws(Failure) -> (
        after: PrimitiveName?, size: Int
    ) {
        try check(request.namespace, "namespace")
        try check(request.prefix, "prefix")
        let after: PrimitiveName? = PrimitiveName(pageToken: request.pageToken)
        guard request.pageToken.isEmpty || after != nil else {
            throw .invalid("page_token is invalid: use next_page_token of the page before, or none")
        }
        return (after, request.pageSize == 0 ? 100 : min(Int(request.pageSize), most))
    }

    /// Checks the name of a participant.
    static func participant(
        _ text: String, field: String = "participant"
    ) throws(Failure) -> String {
        guard !text.isEmpty else {
            throw .invalid("\(field) is empty: name the participant, for example by its host")
        }
        try check(text, field)
        return text
    }

    /// Checks the fencing token that a command refers to.
    static func token(_ token: UInt64) throws(Failure) -> UInt64 {
        guard token != 0 else {
            throw .invalid("fencing_token is 0: send the token of the current grant")
        }
        return token
    }

    /// Checks a number that has an upper limit.
    static func check(
        _ number: some UnsignedInteger, _ field: String, upTo most: some BinaryInteger
    ) throws(Failure) {
        guard number <= most else { throw .invalid("\(field) is \(number); the limit is \(most)") }
    }

    /// Checks the slot of a grant. Only an acquisition can hold another one than 0.
    static func slot(_ slot: UInt32, isOfSession: Bool = false) throws(Failure) -> Int {
        try check(slot, "slot", upTo: Limits.slotsPerLatch - 1)
        guard slot == 0 || !isOfSession else {
            throw .invalid("slot is \(slot), but a session can hold only slot 0")
        }
        return Int(slot)
    }

    /// Throws if a text exceeds the size limit for names.
    static func check(_ text: String, _ field: @autoclosure () -> String) throws(Failure) {
        guard text.utf8.count <= Limits.nameBytes else {
            throw .invalid(
                "\(field()) has \(text.utf8.count) bytes of UTF-8; the limit is \(Limits.nameBytes)"
            )
        }
    }

    /// Returns the timeout of a session: the default for 0, otherwise the nearest allowed value.
    static func timeout(_ milliseconds: UInt64) -> UInt64 {
        guard milliseconds != 0 else { return Limits.defaultTimeoutMilliseconds }
        return min(
            max(milliseconds, Limits.minimumTimeoutMilliseconds),
            Limits.maximumTimeoutMilliseconds)
    }

    /// Returns the interval of an observer's heartbeats in milliseconds. The default is 5,000.
    static func heartbeat(_ milliseconds: UInt64) throws(Failure) -> Int64 {
        guard milliseconds != 0 else { return 5_000 }
        guard (100...60_000).contains(milliseconds) else {
            throw .invalid("heartbeat_ms is \(milliseconds): use 100 to 60000, or 0 for 5000")
        }
        return Int64(milliseconds)
    }
}
