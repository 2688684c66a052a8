/// A thing that clients with leases go through. A run must have each of them, because its verdict
/// would otherwise say nothing about it.
package enum LeaseEvent: String, CaseIterable, Sendable {
    case grant
    /// A grant while the lease holds another latch.
    case secondLatch = "second latch"
    /// A grant after a wait in a shared latch.
    case grantAfterWait = "grant after a wait"
    case failedTry = "failed try"
    case timeout
    /// An answered repetition of an Acquire, on any node.
    case repetition
    /// An answered copy of an Acquire after its release.
    case lateCopy = "late copy"
    /// A renewal that reports a new loss.
    case loss
    case revoke
    case expiry
    /// A grant of another slot than the first.
    case secondSlot = "second slot"
    /// A refusal for another number of slots.
    case mismatch
    case skip
    /// A grant with an interval, after the same client was skipped.
    case runAfterSkip = "run after a skip"
    /// A reader's grant of another slot than the first.
    case secondReader = "second reader"
    case group
    /// A renewal that reports the request of an operator, or of a waiter.
    case drain, preemption
    case grantAfterPause = "grant after a pause"
}
