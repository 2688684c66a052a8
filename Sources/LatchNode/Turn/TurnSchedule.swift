import NIOCore
import RaftCore

/// Decides when the next turn runs if no input starts one before.
struct TurnSchedule {
    /// A wake-up that is this many milliseconds late shows that the process was paused.
    private static let pause: UInt64 = 500
    /// The time between two slices of long work. A loop reads its sockets only when no task is due,
    /// so peers would otherwise wait until all work is done.
    static let timeBetweenSlices = TimeAmount.microseconds(500)

    private var isTurnQueued = false
    private var isWorkLeft = false
    private var nextSlice = NIODeadline.uptimeNanoseconds(0)
    private var wakeUp: (moment: Instant, task: Scheduled<Void>)?
    /// The time of the turns that have followed each other since the loop last read its sockets.
    private var deafTime: TimeAmount = .zero
    /// Whether no task may begin a turn, so that the loop reads its sockets.
    private(set) var isResting: Bool = false

    /// Runs `turn` soon, after the tasks that are already queued on the loop. One such turn is
    /// enough, so ``queuedTurnBegan()`` must come before the next one.
    mutating func queue(on loop: any EventLoop, _ turn: @escaping @Sendable () -> Void) {
        guard !isTurnQueued else { return }
        isTurnQueued = true
        loop.execute(turn)
    }

    mutating func queuedTurnBegan() { isTurnQueued = false }

    // MARK: Long work

    /// Whether a turn at `now` may do a slice of long work.
    func isSliceDue(at now: NIODeadline) -> Bool { now >= nextSlice }

    /// Notes that long work remains after this turn.
    mutating func leaveWork() { isWorkLeft = true }

    /// The moment of the next turn for the work that remains after this one; nil if none remains.
    mutating func takeNextSlice(after now: NIODeadline) -> NIODeadline? {
        guard isWorkLeft else { return nil }
        isWorkLeft = false
        nextSlice = now + Self.timeBetweenSlices
        return nextSlice
    }

    // MARK: Rests

    /// Counts a turn, and returns whether a rest begins. In a flood each turn finds the next one
    /// due, so without a rest the node would not hear its peers.
    mutating func beginsRest(after turn: TimeAmount, hasInput: Bool) -> Bool {
        deafTime = hasInput || isWorkLeft || isTurnQueued ? deafTime + turn : .zero
        guard deafTime >= LatchNode.slice, !isResting else { return false }
        isResting = true
        return true
    }

    mutating func endRest() { (isResting, deafTime) = (false, .zero) }

    mutating func peerWasHeard() { deafTime = .zero }

    // MARK: Deadlines

    /// Runs `turn` at `next`. If an earlier wake-up is still to come, it stays, because its turn
    /// sets the next one.
    mutating func wake(
        at next: Instant, on loop: any EventLoop, now: Instant,
        _ turn: @escaping @Sendable () -> Void
    ) {
        if let wakeUp, wakeUp.moment <= next, wakeUp.moment > now { return }
        cancelWakeUp()
        let delay = Int64(clamping: next.milliseconds(since: now))
        // A deadline may be long past. Its turn is due now, and is no sign of a pause.
        wakeUp = (max(next, now), loop.scheduleTask(in: .milliseconds(delay), turn))
    }

    func cancelWakeUp() { wakeUp?.task.cancel() }

    /// Whether the wake-up of this turn should have come long before `now`.
    func wasPaused(until now: Instant) -> Bool {
        wakeUp.map { now.milliseconds(since: $0.moment) > Self.pause } ?? false
    }
}
