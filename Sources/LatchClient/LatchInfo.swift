import LatchAPI

/// The state of a latch at one moment.
public struct LatchInfo: Sendable, Hashable {
    /// The namespace of the latch.
    public let namespace: String
    /// The name of the latch.
    public let name: String
    /// The number of grants so far. It starts again after the latch is deleted.
    public let term: UInt64
    /// The participant that holds the latch. Nil if the latch has no participants.
    public let holder: String?
    /// The participants in the order of the queue. The holder is the first.
    public let participants: [String]
    /// The token of the last grant, which only ever grows. 0 before the first grant. Nil if it is
    /// not known.
    public let fencingToken: UInt64?
    /// The text that the holder published. Empty if there is none.
    public let value: String
    /// The session of each participant, in the order of ``participants``.
    public let sessionIDs: [UInt64]
    /// A log index at which the latch was in this state.
    public let index: UInt64
    /// How old the answer to a stale read may be: it contains every change that was committed
    /// before that time. Nil for a linearizable read, or if the node was never up to date.
    public let age: Duration?

    /// Creates a value from its parts.
    public init(
        namespace: String, name: String, term: UInt64, holder: String?, participants: [String],
        fencingToken: UInt64?, value: String = "", sessionIDs: [UInt64] = [], index: UInt64,
        age: Duration? = nil
    ) {
        self.namespace = namespace
        self.name = name
        self.term = term
        self.holder = holder
        self.participants = participants
        self.fencingToken = fencingToken
        self.value = value
        self.sessionIDs = sessionIDs
        self.index = index
        self.age = age
    }

    init(_ entry: Latchd_V1_LatchEntry, index: UInt64, age: Duration? = nil) {
        self.init(
            LatchName(namespace: entry.namespace, name: entry.name), entry.state, index: index,
            age: age)
    }

    init(
        _ name: LatchName, _ state: Latchd_V1_LatchState, index: UInt64, age: Duration? = nil
    ) {
        self.init(
            namespace: name.namespace, name: name.name, term: state.term,
            holder: state.hasHolder ? state.holder : nil, participants: state.participants,
            fencingToken: state.fencingToken, value: state.value, sessionIDs: state.sessionIds,
            index: index, age: age)
    }

    /// Compares texts by their bytes, as the nodes do.
    public static func == (left: Self, right: Self) -> Bool {
        left.shows(right) && left.index == right.index && left.age == right.age
    }

    /// Whether `other` shows the same state, whatever its index and age.
    package func shows(_ other: Self) -> Bool {
        term == other.term && fencingToken == other.fencingToken && sessionIDs == other.sessionIDs
            && haveSameBytes(texts, other.texts)
    }

    private var texts: [String?] { [namespace, name, holder, value] + participants.map { $0 } }
}

/// One page of a list of latches.
public struct LatchPage: Sendable, Hashable {
    /// The latches, in byte order of namespace and name.
    public let latches: [LatchInfo]
    /// The token to request the next page with. Nil on the last page.
    public let nextPageToken: String?
    /// The log index of the state that the page shows.
    public let index: UInt64
}
