/// The full name of a latch. Both parts may be any text.
///
/// Names are equal if their bytes are equal. `String`'s own `==` also treats differently composed
/// accents as equal, which depends on Unicode tables and disagrees with `<`.
package struct PrimitiveName: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The Atomix "application" of the client. The wire calls it namespace.
    package let namespace: String
    package let name: String

    package init(namespace: String, name: String) {
        self.namespace = namespace
        self.name = name
    }

    @_effects(readonly) @inline(never)
    package static func == (left: Self, right: Self) -> Bool {
        left.name.hasSameBytes(as: right.name) && left.namespace.hasSameBytes(as: right.namespace)
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(namespace.utf8.count)
        namespace.withBytes { hasher.combine(bytes: $0) }
        name.withBytes { hasher.combine(bytes: $0) }
    }

    /// Compares the UTF-8 bytes, namespace first. The order is the same in every locale.
    ///
    /// With the attribute, a search does not retain each name that it looks at.
    @_effects(readonly)
    package static func < (left: Self, right: Self) -> Bool {
        let order =
            left.namespace._isIdentical(to: right.namespace)
            ? 0 : left.namespace.compareBytes(with: right.namespace)
        return (order == 0 ? left.name.compareBytes(with: right.name) : order) < 0
    }

    package var description: String { "\(namespace)/\(name)" }
}

/// The number of a session, never used twice; 0 means no session. The high 16 bits are the
/// cluster's random prefix or its incarnation, whichever is larger. The low 48 bits are the log
/// index of the entry that opened the session.
package typealias SessionID = UInt64

/// One Events stream: the session and the request id that opened it.
package struct StreamKey: Hashable, Comparable, Sendable {
    package let session: SessionID
    package let stream: UInt64

    package init(session: SessionID, stream: UInt64) {
        self.session = session
        self.stream = stream
    }

    package static func < (left: Self, right: Self) -> Bool {
        (left.session, left.stream) < (right.session, right.stream)
    }
}

/// A latch as its clients see it at one log index.
package struct LatchState: Hashable, Sendable {
    /// The Atomix term counter (`Latch.id`). It grows by one with every holder.
    package var term: UInt64
    /// The participant that holds the latch; nil if there is none. In a pause, others may wait.
    package var holder: String?
    /// The queue, with the holder first.
    package var participants: [String]
    /// The token of the newest grant; 0 before the first one. The high 16 bits are the cluster's
    /// incarnation, the low 48 bits the log index of the grant. For one latch name it only ever
    /// grows, even across a deletion.
    package var fencingToken: UInt64
    /// The value that the holder published under this token; empty if there is none.
    package var value: String

    package init(
        term: UInt64 = 0, holder: String? = nil, participants: [String] = [],
        fencingToken: UInt64 = 0, value: String = ""
    ) {
        self.term = term
        self.holder = holder
        self.participants = participants
        self.fencingToken = fencingToken
        self.value = value
    }
}

/// The limits of the replicated state. They change the result of `apply`, so they must be equal on
/// every node. A change of one needs new commands, and so a new level.
package struct Limits: Hashable, Sendable {
    /// Sessions and leases together.
    package var sessions = 1_000_000
    /// Latches that exist, used or unused, each with the number of its slots that have a ledger. If
    /// there is no room, a new latch or slot replaces an unused latch.
    package var primitives = 1_000_000
    /// The length of a queue that a command with a full answer no longer joins.
    package var participantsPerLatch = 1_024
    /// The same for acquisitions and brief commands.
    package var contendersPerLatch = 16_384
    /// The acquisitions of all leases, holding or waiting.
    package var acquisitions = 2_000_000
    /// Below level 3 one entry ends them all, so this bounds the time of that entry.
    package var acquisitionsPerLease = 200_000
    package var streamsPerSession = 64
    /// Commands that one session holds while earlier request ids are missing (AQ3).
    package var earlyCommandsPerSession = 64
    /// Answers that one session keeps for retries (AQ1, AQ5).
    package var answersPerSession = 64
    /// Events that one latch's ring keeps for streams that resume.
    package var eventsPerLatch = 128
    /// Participant names in one latch's ring, in total. The newest event always stays.
    package var ringNamesPerLatch = 16_384
    /// The terms in the ledgers of all latches, roughly. This keeps memory and snapshots bounded.
    package var termsInAllLedgers = 1_000_000
    /// The most that one expiry entry ends of each: sessions, overdue acquisitions, unused latches.
    package var sessionsPerExpiry = 256
    /// The size of a ``Portion``: the changes of latches that take a few milliseconds.
    package var workPerEntry = 512
    /// The participants that cost as much as one change if an entry only copies or passes them.
    package var participantsPerWork = 32
    /// The log time without a session after which a latch is forgotten. Eight days let the operator
    /// of a weekly job still see its last run.
    package var forgetAfterMilliseconds: UInt64 = 8 * 86_400_000
    /// The expectations, and likewise the pauses.
    package var jobs: Int = 10_000
    /// The keys of etcd's API. One request looks at no more.
    package var keysInAll: Int = 100_000
    package var keysPerLease: Int = 1_024
    /// The keys that one transaction deletes.
    package var keysPerDeletion: Int = 10_000
    /// The bytes of the keys in one answer. Many clients accept at most 4 MiB.
    package var keyAnswerBytes: Int = 3 << 20
    /// The changes of keys that are kept for watches, and their bytes.
    package var keyEvents: Int = 10_000
    package var keyEventBytes: Int = 4 << 20

    package static let standard = Limits()
    package init() {}

    /// The largest number of participants that the commands up to this level can put into a latch.
    func longestQueue(at level: UInt8) -> Int {
        level == 1 ? participantsPerLatch : max(participantsPerLatch, contendersPerLatch)
    }

    /// The number of terms that a ledger keeps when a term begins among `latches` latches. At least
    /// two: the chain of a term continues from the term before.
    func termsPerLedger(among latches: Int) -> Int {
        max(2, min(Ledger.kept, termsInAllLedgers / max(latches, 1)))
    }

    /// The number of terms that each of `slots` slots keeps at most. It bounds the history of one
    /// latch.
    static func termsPerSlot(among slots: Int) -> Int { max(2, 16 * Ledger.kept / slots) }

    /// The slots of a semaphore, and the readers that hold together.
    package static let slotsPerLatch = 1_000
    package static let latchesPerGroup = 64
    package static let maximumDrainMilliseconds: UInt64 = 86_400_000
    /// The drains that one report of a lease shows.
    package static let drainsPerReport = 256
    /// The longest minimum interval. It is enough for a yearly job.
    package static let maximumIntervalMilliseconds: UInt64 = 400 * 86_400_000
    /// The longest name, namespace, participant or published value, in UTF-8 bytes.
    package static let nameBytes = 1_024
    package static let minimumTimeoutMilliseconds: UInt64 = 10
    package static let maximumTimeoutMilliseconds: UInt64 = 86_400_000
    package static let defaultTimeoutMilliseconds: UInt64 = 30_000
}
