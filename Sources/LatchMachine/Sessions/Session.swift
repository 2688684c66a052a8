/// The state of one session: its deadline, commands, answers and streams.
struct Session: Sendable {
    /// The facts that never change. They have their own place, so that a look at a session copies
    /// no texts.
    private final class Opening: Sendable {
        let primitive: PrimitiveName?
        let owner: String
        let timeoutMilliseconds: UInt64

        init(_ primitive: PrimitiveName?, _ owner: String, timeoutMilliseconds: UInt64) {
            self.primitive = primitive
            self.owner = owner
            self.timeoutMilliseconds = timeoutMilliseconds
        }
    }
    private let opening: Opening
    /// The latch that the session was opened on. The session is unknown to all others (AS13).
    var primitive: PrimitiveName { opening.primitive ?? .lease }
    /// Whether it was opened on no latch. A ``Lease`` then has the same id.
    var isLease: Bool { opening.primitive == nil }
    /// The caller that opened the session. It is unknown to all others. Empty: it is everybody's.
    var owner: String { opening.owner }
    var timeoutMilliseconds: UInt64 { opening.timeoutMilliseconds }
    /// The log time of the opening or the last renewal, plus the timeout. No other call moves it
    /// (AS4).
    var deadlineMilliseconds: UInt64
    /// Every request id up to this one is decided: applied, refused or void. Never goes back.
    var lastRequestID: UInt64 = 0
    /// The highest request id that any keep-alive acknowledged, at most `lastRequestID`.
    var acknowledgedRequestID: UInt64 = 0
    /// Ascending by request id, all ≤ `lastRequestID`.
    var answers: [StoredAnswer] = []
    /// Ascending by request id, all > `lastRequestID` + 1.
    var early: [EarlyCommand] = []
    /// Ascending by id.
    var streams: [EventStream] = []
    /// Ascending and disjoint. Only the newest ranges are kept.
    var voids: [VoidRange] = []
    /// The session's place in `LatchMachine.deadlines`. It is derived: no snapshot or digest
    /// contains it, and no decision depends on it.
    var queuedDeadlineMilliseconds: UInt64

    /// The log time of the opening or the last renewal.
    var lastSignMilliseconds: UInt64 { deadlineMilliseconds.subtractingToZero(timeoutMilliseconds) }

    /// The number of void ranges that a session keeps. Older void ids count as already
    /// acknowledged.
    static let voidRangesKept = 8

    init(
        primitive: PrimitiveName?, owner: String, timeoutMilliseconds: UInt64,
        deadlineMilliseconds: UInt64
    ) {
        opening = Opening(primitive, owner, timeoutMilliseconds: timeoutMilliseconds)
        self.deadlineMilliseconds = deadlineMilliseconds
        queuedDeadlineMilliseconds = deadlineMilliseconds
    }
}

/// The answer to a command, kept for its retries (AQ1).
struct StoredAnswer: Sendable {
    let requestID: UInt64
    let command: SessionCommand
    let result: CommandResult

    var answer: Answer { result.answer }
}

/// A result that can be stored as an answer. An open stream needs none, because its own record
/// answers retries (AE4).
enum CommandResult: Sendable {
    case latched(LatchState, index: UInt64)
    case applied(index: UInt64)
    case refused(Rejection)
}

/// A command that waits for earlier request ids (AQ3).
struct EarlyCommand: Sendable {
    let requestID: UInt64
    let command: SessionCommand
    /// Whether its answer will leave out the state of the latch.
    let isBrief: Bool
}

/// Request ids that became void when a gap was closed. Commands with these ids are never applied.
struct VoidRange: Hashable, Sendable {
    let first: UInt64
    let last: UInt64
}
