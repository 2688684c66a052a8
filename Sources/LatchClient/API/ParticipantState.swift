import Dispatch
import Synchronization

/// Where a participant stands in its latch.
///
/// Positions count from 1, in the order of ``LatchInfo/participants``: the holder has position 1,
/// and the next holder has position 2. With three slots the next holder has position 4. The
/// free slots of a paused latch count as if they were held.
public enum ParticipantState: Sendable, Hashable {
    /// The participant is not in the queue. It has not started, connects to the cluster, pauses
    /// before it joins again, or has ended.
    case idle
    /// The participant waits. The smallest position is 2.
    case queued(position: Int)
    /// The participant holds the latch.
    case holding(Grant)
    /// The participant holds the latch, but the cluster does not confirm it, perhaps because it has
    /// no quorum. The deadline of the grant still applies: finish the work, or prepare to stop.
    case jeopardy(Grant)
    /// The grant or the place in the queue is lost. Exactly one such state follows each grant.
    /// After a hand-over the participant waits again.
    case lost(LossReason)

    /// The grant of this state, if it has one. Its deadline may have passed.
    public var grant: Grant? {
        switch self {
        case .holding(let grant), .jeopardy(let grant): grant
        case .idle, .queued, .lost: nil
        }
    }

    /// Returns the state that follows from a change that `tracker` reports.
    func next(after change: ParticipantTracker.Change, of tracker: Acquisition)
        -> ParticipantState
    {
        switch change {
        case .queued(let position): return .queued(position: position)
        case .began(let token, let term, let slot):
            return .holding(Grant(fencingToken: token, term: term, slot: slot, tracker: tracker))
        case .jeopardy: return grant.map(ParticipantState.jeopardy) ?? self
        case .confirmed: return grant.map(ParticipantState.holding) ?? self
        case .draining: return self
        case .ended(let reason): return .lost(reason)
        case .over(let reason):
            // The end of the grant may have shown the loss already.
            if case .lost = self { return self }
            return .lost(reason)
        }
    }
}

/// The reason why a participant lost the latch or its place in the queue.
public enum LossReason: Sendable, Hashable, CustomStringConvertible {
    /// The servers do not know the session: it expired, it was closed, or the latch was deleted.
    case sessionEnded
    /// No keep-alive was acknowledged for a whole TTL, so the servers may have ended the session.
    case deadlinePassed
    /// The session is alive, but the participant is not in the latch.
    case removed
    /// An operator took the participant out of the latch.
    case evicted
    /// The latch was passed to another participant. This one waits at the end of the queue.
    case handedOver
    /// The latch was deleted.
    case deleted
    /// The cluster was restored from a backup, which ends all earlier sessions.
    case restored
    /// The participant left by itself.
    case resigned
    /// A node refused for good, or skipped or preempted the participant. The text says why.
    case failed(String)

    /// The holder has not left in the time that a waiter of higher priority gave it.
    public static let preempted: LossReason = .failed(
        "a participant of higher priority has preempted the holder")

    /// The text of ``failed(_:)`` for a holder that has lost its right.
    package static let withdrawal: String = "the right to hold the latch was withdrawn"
    /// The text of ``failed(_:)`` for a holder whose loss may have been missed.
    package static let unconfirmed: String =
        "the grant was not confirmed after more losses than the servers can list"

    /// The reason as a text for the user.
    public var description: String {
        switch self {
        case .sessionEnded:
            "the session ended on the servers (it expired, or the latch was deleted)"
        case .deadlinePassed: "no keep-alive was acknowledged for a whole TTL"
        case .removed: "the participant was removed from the latch"
        case .evicted: "an operator took the participant out of the latch"
        case .handedOver: "the latch was handed over to another participant"
        case .deleted: "the latch was deleted"
        case .restored: "the cluster was restored from a backup"
        case .resigned: "the participant left"
        case .failed(let message): message
        }
    }
}

/// The states of a participant as a sequence. The current state comes first.
public struct ParticipantStates: AsyncSequence, Sendable {
    /// A state of the participant.
    public typealias Element = ParticipantState
    /// The sequence never throws.
    public typealias Failure = Never

    let stream: AsyncStream<ParticipantState>

    /// Creates a reader. If it is more than 256 states behind, it misses the oldest ones.
    public func makeAsyncIterator() -> AsyncStream<ParticipantState>.Iterator {
        stream.makeAsyncIterator()
    }
}

/// The state of a participant, and the readers of its states.
final class StateBoard: Sendable {
    private struct State {
        var current = ParticipantState.idle
        var readers: [UInt64: AsyncStream<ParticipantState>.Continuation] = [:]
        var lastReader: UInt64 = 0
        var isFinished = false
    }

    /// Wakes the readers of all boards. A change comes under the lock of a tracker. The waking of a
    /// task may wait for its cancellation handler, and that handler may need the same lock.
    private static let waking: DispatchQueue = DispatchQueue(label: "latchd.states")

    private let state = Mutex(State())

    var current: ParticipantState { state.withLock { $0.current } }

    /// Returns the current state and those that follow.
    func states() -> ParticipantStates {
        let (stream, output) = AsyncStream<ParticipantState>.makeStream(
            bufferingPolicy: .bufferingNewest(256))
        state.withLock { state in
            output.yield(state.current)
            guard !state.isFinished else { return output.finish() }
            state.lastReader += 1
            let number = state.lastReader
            state.readers[number] = output
            output.onTermination = { [weak self] _ in
                // `onTermination` never runs under the lock: a reader ends in its own task, or in
                // `finish` below.
                _ = self?.state.withLock { $0.readers.removeValue(forKey: number) }
            }
        }
        return ParticipantStates(stream: stream)
    }

    func show(_ new: ParticipantState) {
        state.withLock { state in
            // A place comes again only with news of a pause.
            let isPlace: Bool = if case .queued = new { true } else { false }
            guard isPlace || new != state.current else { return }
            state.current = new
            guard !state.readers.isEmpty else { return }
            Self.waking.async { [readers = state.readers] in
                for reader in readers.values { reader.yield(new) }
            }
        }
    }

    /// Ends all sequences.
    func finish() {
        let readers = state.withLock { state in
            state.isFinished = true
            defer { state.readers = [:] }
            return Array(state.readers.values)
        }
        guard !readers.isEmpty else { return }
        Self.waking.async { for reader in readers { reader.finish() } }
    }
}
