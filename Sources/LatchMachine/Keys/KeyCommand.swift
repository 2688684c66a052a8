/// A command of etcd's API. Every key belongs to a lease, and goes with it.
package enum KeyCommand: Hashable, Sendable {
    /// Opens a lease under this id, or under a free one if it is 0. Only a long grant may have a
    /// TTL above ``seconds``.
    case grant(KeyLeaseID, seconds: UInt64, isLong: Bool = false)
    /// Ends a lease, and deletes all its keys in one revision.
    case revoke(KeyLeaseID)
    /// Renews a lease that the accepting node did not know. The others share a
    /// ``Command/renew(_:)``.
    case renew(KeyLeaseID)
    case transact(Transaction)

    /// The TTLs that a lease may have. A shorter one is raised.
    package static let seconds: ClosedRange<UInt64> = 2...86_400
    /// The longest TTL of a long grant. It is that of etcd.
    package static let longestSeconds: UInt64 = 9_000_000_000
    /// The time for which a lease outlives its TTL. etcd's clients count from the arrival of an
    /// answer, and Go's client looks at its clock only once a second.
    static let marginMilliseconds: UInt64 = 1_000

    /// See ``Command/level``.
    var level: UInt8 {
        switch self {
        case .grant(_, _, let isLong): isLong ? 3 : 2
        case .revoke, .renew, .transact: 2
        }
    }

    /// The TTL of a lease whose session has this timeout.
    package static func seconds(ofTimeout milliseconds: UInt64) -> UInt64 {
        milliseconds.subtractingToZero(marginMilliseconds) / 1_000
    }
}

/// A question about keys and their leases, which changes nothing.
package enum KeyQuery: Hashable, Sendable {
    /// A transaction whose operations only read.
    case read(Transaction)
    case timeToLive(KeyLeaseID, listsKeys: Bool)
    case leases

    /// Reads nothing, and needs no right. As a linearizable read it shows that there is a quorum.
    package static let nothing: KeyQuery = .read(Transaction())
}

/// The answer to a ``KeyCommand`` or a ``KeyQuery``.
package enum KeyAnswer: Hashable, Sendable {
    /// A lease is revoked, or a watch has begun.
    case done
    /// A lease is granted or renewed.
    case alive(KeyLeaseID, seconds: UInt64)
    /// One result for each operation of the chosen branch.
    case transacted(succeeded: Bool, [KeyResult])
    case timeToLive(remaining: UInt64, granted: UInt64, keys: [ByteString])
    case leases([KeyLeaseID])
    case refused(KeyRefusal)
}

/// The result of one ``KeyOperation``.
package struct KeyResult: Hashable, Sendable {
    /// The keys that were read. After a write: their previous versions, if it asked for them.
    package var pairs: [KeyValue]
    /// The number of keys that were in the range, before any filter or limit.
    package var count: Int
    /// Whether the limit has cut the list.
    package var hasMore: Bool

    package init(pairs: [KeyValue] = [], count: Int = 0, hasMore: Bool = false) {
        self.pairs = pairs
        self.count = count
        self.hasMore = hasMore
    }
}

/// Why a ``KeyCommand`` or a ``KeyQuery`` had no effect.
package enum KeyRefusal: Error, Hashable, Sendable {
    case emptyKey
    case tooLarge
    case tooManyOperations
    /// A branch puts a key twice, or puts and deletes it.
    case duplicateKey
    case needsLease
    /// A put keeps the value or the lease of a key that does not exist.
    case keyNotFound
    /// The lease is over, never was, or belongs to another caller.
    case leaseNotFound
    case leaseExists
    case ttlTooLarge
    /// Keys have changed since the revision of a read.
    case compacted
    case futureRevision
    /// A key of this latch belongs to another caller's lease, and the right `operate` is missing.
    case foreignKey(PrimitiveName)
    /// A client of another API has made the latch that would show the key.
    case latchTaken(PrimitiveName)
    /// A limit of ``Limits`` is reached. The text names it.
    case limit(String)
}
