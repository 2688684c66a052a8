import LatchAPI

/// The state of a latch at one moment.
///
/// With several ``slots``, read ``holders``. ``term``, ``holder``, ``fencingToken`` and ``value``
/// are then those of the lowest held slot, or else of slot 0.
public struct LatchInfo: Sendable, Hashable {
    /// The holder of one slot.
    public struct Holder: Sendable, Hashable {
        /// The slot, counted from 0.
        public let slot: Int
        /// The participant's name.
        public let name: String
        /// The participant's session. Nil if it is not known, as in a list of latches.
        public let sessionID: UInt64?
        /// The token of the grant.
        public let fencingToken: UInt64
        /// The number of grants of this slot so far.
        public let term: UInt64
        /// The text that the holder published. Empty if there is none.
        public let value: String

        /// Compares texts by their bytes, as the nodes do.
        public static func == (left: Self, right: Self) -> Bool {
            (left.slot, left.sessionID, left.fencingToken, left.term)
                == (right.slot, right.sessionID, right.fencingToken, right.term)
                && haveSameBytes([left.name, left.value], [right.name, right.value])
        }
    }

    /// The options of one participant's request.
    public struct Mode: Sendable, Hashable {
        /// Whether it is a reader.
        public let isShared: Bool
        /// Its priority. 0 is ordinary.
        public let priority: Int
        /// Whether it asks a holder of lower priority to drain.
        public let preempts: Bool
        /// The number of latches that it takes together, or 0 without a group. A group keeps each
        /// latch that it gets, so such a holder may still wait for another one.
        public let groupSize: Int
        /// Whether it is a holder that hears a request to drain.
        public let hearsDrain: Bool
        /// Whether it is a holder that a preemptor only asks.
        public let keepsGrant: Bool
        /// Whether it is a holder whose group still waits for another latch, and so does not work.
        public let isIncomplete: Bool
        /// The first such latch. Nil in a list or an observation, and without the right to see it.
        public var waitsFor: (namespace: String, name: String)? {
            lacking.map { ($0.namespace, $0.name) }
        }
        private let lacking: Latchd_V1_LatchName?

        init(_ mode: Latchd_V1_ParticipantMode) {
            (isShared, priority, preempts) = (mode.shared, Int(mode.priority), mode.preempts)
            (groupSize, hearsDrain) = (Int(mode.groupSize), mode.hearsDrain)
            (keepsGrant, isIncomplete) = (mode.keepsGrant, mode.incomplete)
            lacking = mode.hasWaitsFor ? mode.waitsFor : nil
        }
    }

    /// The namespace of the latch.
    public let namespace: String
    /// The name of the latch.
    public let name: String
    /// The number of grants so far. It starts again after the latch is deleted.
    public let term: UInt64
    /// The participant that holds the latch. Nil if it has none, or if all wait in a ``pause``.
    public let holder: String?
    /// The participants in the order of the queue. The holders come first.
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
    /// The number of participants that may hold the latch at once. 1 for an ordinary latch.
    public private(set) var slots: Int = 1
    /// The holders in the order of their slots. An ordinary latch has at most one, in slot 0.
    public private(set) var holders: [Holder] = []
    /// Whether readers hold the latch. Each of them has one of 1000 ``slots``.
    public private(set) var isShared: Bool = false
    /// The modes that are not ordinary, by the index in ``participants``. A list of latches has
    /// only those of the holders.
    public private(set) var modes: [Int: Mode] = [:]
    /// The running requests to holders to release the latch, in the order of their slots.
    public private(set) var drains: [Drain] = []
    /// The time for which preemption is paused, because preemptors have failed again and again.
    /// Zero without a pause.
    public private(set) var priorityPause: Duration = .zero
    /// An operator's stop of new grants. Nil if there is none.
    public private(set) var pause: LatchPause?
    /// The real time since the oldest open term began. Only reads have it, and `==` ignores it.
    package private(set) var heldFor: Duration?

    /// Returns the mode of the participant with this index in ``participants``.
    public func mode(at index: Int) -> Mode { modes[index] ?? Mode(Latchd_V1_ParticipantMode()) }

    /// The participants that wait, in the order of the queue.
    package var waiting: ArraySlice<String> { participants.dropFirst(holders.count) }

    /// Creates an ordinary latch from its parts.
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
        guard let holder else { return }
        holders = [
            Holder(
                slot: 0, name: holder, sessionID: sessionIDs.first,
                fencingToken: fencingToken ?? 0, term: term, value: value)
        ]
    }

    init(_ entry: Latchd_V1_LatchEntry, index: UInt64, age: Duration? = nil) {
        self.init(
            LatchName(namespace: entry.namespace, name: entry.name), entry.state, index: index,
            age: age)
        heldFor = entry.hasHeldMs ? .milliseconds(entry.heldMs) : nil
    }

    init(
        _ name: LatchName, _ state: Latchd_V1_LatchState, index: UInt64, age: Duration? = nil
    ) {
        self.init(
            namespace: name.namespace, name: name.name, term: state.term,
            holder: state.hasHolder ? state.holder : nil, participants: state.participants,
            fencingToken: state.fencingToken, value: state.value, sessionIDs: state.sessionIds,
            index: index, age: age)
        isShared = state.shared
        for mode in state.modes { modes[Int(mode.position)] = Mode(mode) }
        drains = state.drains.map { Drain($0) }
        priorityPause = .milliseconds(state.priorityPauseMs)
        pause = state.hasPause ? LatchPause(state.pause) : nil
        guard state.slots > 1 else { return }
        slots = Int(state.slots)
        holders = state.holders.map {
            Holder(
                slot: Int($0.slot), name: $0.name,
                sessionID: $0.sessionID == 0 ? nil : $0.sessionID, fencingToken: $0.fencingToken,
                term: $0.term, value: $0.value)
        }
    }

    /// Compares texts by their bytes, as the nodes do.
    public static func == (left: Self, right: Self) -> Bool {
        left.shows(right) && left.index == right.index && left.age == right.age
            && left.drains == right.drains && left.priorityPause == right.priorityPause
    }

    /// Hashes only parts that `==` compares.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(texts)
        hasher.combine(index)
    }

    /// Whether `other` shows the same state, whatever its index, age and remaining times.
    package func shows(_ other: Self) -> Bool {
        term == other.term && fencingToken == other.fencingToken && sessionIDs == other.sessionIDs
            && slots == other.slots && holders == other.holders && haveSameBytes(texts, other.texts)
            && hasModes(of: other) && pause == other.pause
    }

    private func hasModes(of other: Self) -> Bool {
        isShared == other.isShared && modes == other.modes
            && (priorityPause > .zero) == (other.priorityPause > .zero)
            && drains.elementsEqual(other.drains) { $0.isSameRequest(as: $1) }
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
