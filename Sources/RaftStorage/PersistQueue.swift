import Foundation
import RaftCore

/// The steps on their way to the writer thread. The node's loop adds steps without waiting for the
/// disk. The writer takes all of them at once, and sleeps while there are none.
///
/// `@unchecked Sendable`: every property is used only while `condition` is locked.
final class PersistQueue: @unchecked Sendable {
    private enum Phase {
        /// New steps are accepted.
        case open
        /// No new steps are accepted. The remaining ones are still written.
        case closing
        /// The writer has ended, or never started.
        case finished
    }

    /// See ``RaftStorage/prepare(_:done:)``.
    typealias Preparation = (image: MachineImage, done: @Sendable () -> Void)

    private let condition = NSCondition()
    /// Wakes the writer. The condition would cost one more system call for each step.
    private let wakeUp: DispatchSemaphore = DispatchSemaphore(value: 0)
    private var phase = Phase.open
    private var waiting: [Persist] = []
    private var preparations: [Preparation] = []
    private var inFlight = 0
    private var isWriterAsleep = false

    private func locked<Result>(_ body: () -> Result) -> Result {
        condition.lock()
        defer { condition.unlock() }
        return body()
    }

    /// The number of steps that are not yet durable.
    var count: Int { locked { waiting.count + inFlight } }

    /// Whether steps wait for the writer.
    var hasWaiting: Bool { locked { !waiting.isEmpty } }

    /// Adds a step. After a close or a failure, the step is dropped and never acknowledged.
    func add(_ persist: Persist) { change { waiting.append(persist) } }

    func add(_ preparation: Preparation) { change { preparations.append(preparation) } }

    private func change(by body: () -> Void) {
        let mustWake = locked {
            guard phase == .open else { return false }
            body()
            defer { isWriterAsleep = false }
            return isWriterAsleep
        }
        // Signals outside the lock. Otherwise the writer would wake up only to wait for the lock.
        if mustWake { wakeUp.signal() }
    }

    /// Takes all work. If `waits` is true, waits until there is some. Returns nil when the queue is
    /// closed and has no steps.
    func takeAll(waits: Bool) -> ([Persist], [Preparation])? {
        locked {
            inFlight = 0
            while waits, waiting.isEmpty, preparations.isEmpty, phase == .open {
                isWriterAsleep = true
                condition.unlock()
                wakeUp.wait()
                condition.lock()
            }
            guard !waiting.isEmpty || phase == .open else { return nil }
            defer { (waiting, preparations) = ([], []) }
            inFlight = waiting.count
            return (waiting, preparations)
        }
    }

    /// Accepts no more steps. The writer ends once it has written the remaining ones.
    func close() { change { phase = .closing } }

    /// Notes that the writer has ended, and drops the remaining steps.
    func finish() {
        locked {
            phase = .finished
            (waiting, preparations) = ([], [])
            inFlight = 0
            condition.broadcast()
        }
    }

    /// Blocks until ``finish()``.
    func waitUntilFinished() {
        locked {
            while phase != .finished { condition.wait() }
        }
    }
}
