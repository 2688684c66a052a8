import LatchMachine
import LatchNode

/// Latches and Raft leaders over time: `/api/lanes`. Times are milliseconds since 1970.
struct Lanes: Codable, Sendable {
    /// See `LeaderTerm`.
    struct RaftTerm: Codable, Sendable {
        var term: UInt64
        var leader: UInt16?
        var hasBeginning: Bool
        var first: UInt64
        var last: UInt64
    }

    var time: UInt64
    /// How old the data may be. Nil if the node was never up to date.
    var ageMs: UInt64?
    /// The number of latches that match.
    var found: Int = 0
    /// Violated latches come first, and then those that changed last.
    var lanes: [Lane] = []
    /// The value of `skip` for the next lanes. Nil at the end.
    var next: Int?
    /// Oldest first.
    var raftTerms: [RaftTerm]
    /// The expiries, evictions and failed jobs of all latches that match, newest first.
    var incidents: [Incidents.Row] = []
    /// The jobs that match, by name, whether their latches exist or not. None is in two lists.
    var violated: JobList = JobList()
    var paused: JobList = JobList()
    /// These have had no term, so their names may be wrong.
    var unknown: JobList = JobList()

    init(_ state: LocalState) {
        time = state.wallMilliseconds
        ageMs = state.ageMilliseconds
        raftTerms = state.elections.map {
            RaftTerm(
                term: $0.term, leader: $0.leader, hasBeginning: $0.hasBeginning,
                first: $0.firstMilliseconds, last: $0.lastMilliseconds)
        }
    }
}

/// One latch over time, with the deleted latches of its name that this node remembers.
struct Lane: Codable, Sendable {
    /// One slot.
    struct Track: Codable, Sendable {
        var slot: Int
        /// Oldest first.
        var terms: [LatchDetail.Term]
        /// Whether no term came before these.
        var isComplete: Bool
        var holder: Holder?
    }

    /// See `Tenure`.
    struct Holder: Codable, Sendable {
        var value: String
        var ttlMs: UInt64?
        var silentMs: UInt64?
        var identity: String?
        var mode: Mode?
        var drain: Drain?
    }

    struct Deletion: Codable, Sendable {
        var edge: LatchDetail.Edge
        var by: String?
    }

    /// The most that a lane shows.
    struct Size {
        let slots: Int
        let terms: Int
        let waiters: Int

        static let inList = Size(slots: 6, terms: 120, waiters: 3)
        static let whole = Size(slots: Limits.slotsPerLatch, terms: 4_000, waiters: 200)
    }

    var namespace: String
    var name: String
    var exists: Bool
    var slots: Int
    var holderCount: Int
    var waiting: [String]
    var waitingCount: Int
    /// One for each of `waiting`. Nil if none has a mode.
    var waitingModes: [Mode?]?
    /// True while readers hold, else nil.
    var shared: Bool?
    /// The rest of a pause of priorities. Nil if none runs.
    var priorityPauseMs: UInt64?
    /// The rest of a minimum interval. Nil if none runs.
    var intervalMs: UInt64?
    var tracks: [Track] = []
    /// The number of slots that have a ledger. It is larger than that of `tracks` in a list.
    var trackCount: Int
    /// Oldest first.
    var deletions: [Deletion]
    /// The caller that last deleted this name, from the replicated state. Not set in a list.
    var deletedBy: String?
    var job: JobPicture?

    /// - Parameter deleted: The earlier latches of this name, oldest first.
    init(
        _ name: PrimitiveName, in state: LocalState, after deleted: [DeletedLatch], _ size: Size
    ) {
        let machine: LatchMachine = state.machine
        let latch = machine.view(name)
        let lives = deleted.map(\.latch) + [latch].compactMap(\.self)
        namespace = name.namespace
        self.name = name.name
        exists = latch != nil
        slots = lives.last?.slotCount ?? 1
        holderCount = latch?.holderCount ?? 0
        waiting = latch?.waiters(limit: size.waiters) ?? []
        waitingCount = latch?.waiterCount ?? 0
        if let left = latch?.intervalLeftMilliseconds, left > 0 { intervalMs = left }
        trackCount = lives.map(\.ledgerCount).max() ?? 0
        deletions = deleted.map {
            Deletion(edge: LatchDetail.Edge($0.edge), by: $0.author.unlessEmpty)
        }
        let shown = min(trackCount, size.slots)
        tracks = (0..<shown).map { slot in
            let ledgers =
                deleted.map { $0.ledger(of: slot) } + [latch?.ledger(of: slot)].compactMap(\.self)
            let terms = zip(ledgers, lives).flatMap { Self.terms($0, of: $1, hasSlots: shown > 1) }
            let kept = terms.suffix(size.terms / shown)
            // A deletion changes no chain value, so this is the record from before it.
            let first = lives.lazy.compactMap { $0.ledger(of: slot).first }.first
            return Track(
                slot: slot, terms: Array(kept),
                isComplete: kept.count == terms.count && first?.beginsLedger != false,
                holder: latch.flatMap { Holder(of: slot, $0, machine) })
        }
        if let latch { addModes(of: latch) }
        job = machine.job(name).map { JobPicture($0, in: state) }
    }

    private static func terms(
        _ ledger: [TermRecord], of latch: LatchView, hasSlots: Bool
    ) -> [LatchDetail.Term] {
        ledger.enumerated().map { position, record in
            var term = LatchDetail.Term(record, hasSlots: hasSlots || latch.slotCount > 1)
            guard let ended = record.ended, ended.cause == .expired else { return term }
            // The gap of the next term counts from this holder's last sign of life.
            let next = ledger.dropFirst(position + 1).first
            let lastSign =
                next.map { $0.began.logTimeMilliseconds &- $0.gapMilliseconds }
                ?? latch.idleSinceMilliseconds(of: record.slot)
            term.silentMs = ended.logTimeMilliseconds - min(lastSign, ended.logTimeMilliseconds)
            return term
        }
    }
}

extension Lane.Holder {
    /// Nil if the slot is free.
    fileprivate init?(of slot: Int, _ latch: LatchView, _ machine: LatchMachine) {
        guard let holder = latch.holder(of: slot) else { return nil }
        let tenure = machine.tenure(of: slot, in: latch)
        self.init(
            value: holder.value, ttlMs: tenure?.timeoutMilliseconds,
            silentMs: tenure?.silentMilliseconds, identity: tenure?.identity.unlessEmpty)
    }
}

extension String {
    var unlessEmpty: String? { isEmpty ? nil : self }
}
