import HashTreeCollections

/// The state that is equal on all servers at equal indexes, except for
/// ``Session/queuedDeadlineMilliseconds``. A copy takes constant time.
struct ReplicatedState: Sendable {
    /// The high 16 bits of every entry number. It never goes back.
    var incarnation: UInt16
    /// The number that the cluster's first leader has drawn; 0 before level 3.
    var idPrefix: UInt16 = 0
    var lastApplied: UInt64 = 0
    var time = LogTime()
    var digest = RollingDigest()
    /// The highest ``Command/layout`` of any applied command. So a snapshot is never newer than the
    /// log that it stands for.
    var layout = SnapshotLayout.versions.lowerBound
    /// The sessions of latches and of leases.
    private(set) var sessions: TreeDictionary<SessionID, Session> = [:]
    var primitives = SortedTable<PrimitiveName, Boxed<Primitive>>()
    /// The holders of all latches, and their slots from 1 on that have a ledger. Both follow from
    /// `primitives`.
    var holders = 0
    var extraSlots = 0
    /// Every latch without a session, participant or job, the longest unused first. It follows
    /// from `primitives`.
    var unused = SortedChunks<UnusedLatch>()
    var leases = SortedTable<LeaseID, Lease>()
    /// The acquisitions with a time limit. This and the next two follow from `leases`.
    var limited = SortedChunks<LimitedAcquisition>()
    var acquisitions = 0
    var renewalsPerKilosecond = 0
    /// The leases that are over, and still have acquisitions for later entries to end. They are in
    /// `leases`, and have no session.
    var endedLeases = SortedTable<LeaseID, TermEnd>()
    /// The latches that later entries delete, each with the author of the deletion. A name stays
    /// until all of them are gone.
    var doomedLatches = SortedTable<PrimitiveName, String>()
    /// The requests for several latches, by their first key.
    var groups = SortedTable<ParticipantKey, Group>()
    /// The groups that have ended, and still have members to take out or to withdraw.
    var endingGroups = SortedChunks<ParticipantKey>()
    /// The ends of drains and pauses, and the acquisitions that are asked to drain. Both follow
    /// from `primitives`.
    var alarms = SortedChunks<Alarm>()
    var asked = SortedChunks<ParticipantKey>()
    /// The highest term of any forgotten latch. New latches count on from it, so that the terms of
    /// a forgotten name never go back.
    var highestForgottenTerm: UInt64 = 0
    var deletions = DeletionLog()
    var access = AccessRules()
    var keySpace: Boxed<KeySpace> = Boxed(KeySpace())
    var jobs: Boxed<Jobs> = Boxed(Jobs())
    var forcedHolders: Boxed<ForcedHolders> = Boxed(ForcedHolders())

    /// The highest level of any applied command.
    var level: UInt8 { layout == 6 ? 1 : layout <= 8 ? 2 : UInt8(layout - 6) }

    /// Whether the modes follow the rules of level 4. The first command of that level begins them.
    var isRevised: Bool { layout >= 10 }

    /// The ledgers of all latches: one for each slot.
    var ledgerCount: Int { primitives.count + extraSlots }

    /// The highest index in a snapshot. At a million entries a second, a log reaches it after four
    /// years. So an index always fits into the 48 bits that an entry number has for it.
    static let highestSnapshotIndex: UInt64 = 1 << 47

    /// The number that the entry at `index` gives out: the fencing token of a grant, or the id of a
    /// participant under a lease.
    ///
    /// It grows with the index, and the incarnation never goes back. So no number comes twice, not
    /// even after a backup was restored (I14).
    func entryNumber(at index: UInt64) -> UInt64 {
        UInt64(incarnation) << 48 | Self.index(ofEntryNumber: index)
    }

    /// The id of a session or lease that the entry at `index` opens. A cluster that is set up anew
    /// has the same indexes again, so only the prefix keeps an old client out of a new session.
    func sessionID(at index: UInt64) -> SessionID {
        max(UInt64(idPrefix) << 48 | Self.index(ofEntryNumber: index), entryNumber(at: index))
    }

    /// The index of the entry that gave out `number`.
    static func index(ofEntryNumber number: UInt64) -> UInt64 { number & 0xFFFF_FFFF_FFFF }

    /// Whether an applied entry can have given out this number.
    func hasGivenOut(_ number: UInt64) -> Bool {
        number <= sessionID(at: lastApplied) && Self.index(ofEntryNumber: number) <= lastApplied
    }

    /// Changes a latch in place. Returns nil if there is no such latch.
    @discardableResult
    mutating func change<Result>(
        _ name: PrimitiveName, _ body: (inout Primitive) -> Result
    ) -> Result? {
        primitives.change(name, holders: &holders, body)
    }

    /// Adds a session. Returns false if its id was taken.
    @discardableResult
    mutating func insert(_ session: Session, for id: SessionID) -> Bool {
        sessions.updateValue(session, forKey: id) == nil
    }

    mutating func remove(session id: SessionID) -> Session? { sessions.removeValue(forKey: id) }

    /// Changes a live session in place.
    ///
    /// `sessions[id]?.change()` is no substitute. In a debug build of swift-collections 1.6.0, it
    /// asserts on a tree node that it has just copied, and that a snapshot's thread may free.
    mutating func change<Result>(session id: SessionID, _ body: (inout Session) -> Result) -> Result
    {
        func missing() -> Session { preconditionFailure("I15: only a live session changes") }
        return sessions.updateValue(forKey: id, default: missing(), with: body)
    }

    /// Whether this is one of the ``endedLeases``.
    func hasEnded(_ id: LeaseID) -> Bool { endedLeases[id] != nil }

    func isLiveLease(_ id: LeaseID) -> Bool { leases[id] != nil && !hasEnded(id) }

    /// The session, if it is alive and belongs to this latch (AS13).
    func session(_ id: SessionID, of primitive: PrimitiveName) -> Session? {
        guard let session = sessions[id], session.primitive == primitive else { return nil }
        return session
    }
}

extension SortedTable<PrimitiveName, Boxed<Primitive>> {
    /// Like ``ReplicatedState/change(_:_:)``, for a change that reads other parts of the state.
    mutating func change<Result>(
        _ name: PrimitiveName, holders: inout Int, _ body: (inout Primitive) -> Result
    ) -> Result? {
        func counting(_ latch: inout Primitive) -> Result {
            holders -= latch.queue.holderCount
            defer { holders += latch.queue.holderCount }
            return body(&latch)
        }
        return update(name) { counting(&$0.value) }
    }
}
