/// The keys of etcd's API with their leases and their newest changes. A copy takes constant time.
struct KeySpace: Sendable {
    struct Row {
        let pair: KeyValue
        let seat: Seat
    }

    /// A key in the order of a latch's queue.
    struct Birth: Comparable {
        let revision: Revision
        var key: ByteString = ByteString()

        static func < (left: Self, right: Self) -> Bool {
            left.revision == right.revision ? left.key < right.key : left.revision < right.revision
        }
    }

    /// The keys of one lease. Its owner and its deadline are in its ``Session``.
    struct Attachment {
        let lease: LeaseID
        var attached: SortedChunks<ByteString> = SortedChunks()
    }

    /// The row of one key before and after an entry. Nil stands for no key.
    struct Change {
        let key: ByteString
        let seat: Seat
        let old: KeyValue?
        let new: KeyValue?
    }

    private(set) var rows: SortedTable<ByteString, Row> = SortedTable()
    private(set) var leases: SortedTable<KeyLeaseID, Attachment> = SortedTable()
    /// It follows from `leases`.
    private(set) var ids: SortedTable<LeaseID, KeyLeaseID> = SortedTable()
    /// The keys of each latch that has some, oldest first. It follows from `rows`.
    private(set) var lines: SortedTable<PrimitiveName, SortedChunks<Birth>> = SortedTable()
    var history: KeyHistory = KeyHistory()
    /// Whether a key came while ``PrimitiveName/keyNamespace`` had no latch. No other API can make
    /// a latch there from then on.
    var ownsNamespace: Bool = false

    mutating func add(_ lease: LeaseID, as id: KeyLeaseID) {
        leases.insert(Attachment(lease: lease), for: id)
        ids.insert(id, for: lease)
    }

    /// Removes a lease and its keys. Does nothing for a lease of another API.
    mutating func remove(_ lease: LeaseID) -> [Change] {
        guard let id = ids.remove(lease), let attachment = leases.remove(id) else { return [] }
        return attachment.attached.compactMap { key in
            rows[key].map { apply(Change(key: key, seat: $0.seat, old: $0.pair, new: nil)) }
        }
    }

    /// The keys of a lease; none for a lease of another API.
    func attached(to lease: LeaseID) -> SortedChunks<ByteString> {
        ids[lease].flatMap { leases[$0]?.attached } ?? SortedChunks()
    }

    /// Changes one key in all tables but the history, and returns the change.
    @discardableResult
    mutating func apply(_ change: Change) -> Change {
        let (key, latch) = (change.key, change.seat.latch)
        if change.old?.lease != change.new?.lease {
            if let old = change.old { leases.update(old.lease) { $0.attached.remove(key) } }
            if let new = change.new { leases.update(new.lease) { $0.attached.insert(key) } }
        }
        switch (change.old, change.new) {
        case (nil, let new?):
            rows.insert(Row(pair: new, seat: change.seat), for: key)
            let birth = Birth(revision: new.createRevision, key: key)
            if lines.update(latch, { $0.insert(birth) }) == nil {
                lines.insert(SortedChunks(ascending: [birth]), for: latch)
            }
        case (let old?, nil):
            rows.remove(key)
            let isEmpty = lines.update(latch) { line -> Bool in
                line.remove(Birth(revision: old.createRevision, key: key))
                return line.isEmpty
            }
            if isEmpty == true { lines.remove(latch) }
        case (_?, let new?): rows.update(key) { $0 = Row(pair: new, seat: change.seat) }
        case (nil, nil): break
        }
        return change
    }

    /// Takes back the changes of a transaction that is refused.
    mutating func undo(_ changes: [Change]) {
        for change in changes.reversed() {
            apply(Change(key: change.key, seat: change.seat, old: change.new, new: change.old))
        }
    }

    /// The rows of a latch in the order of its queue.
    func rows(in latch: PrimitiveName) -> [Row] { lines[latch]?.compactMap { rows[$0.key] } ?? [] }
}
