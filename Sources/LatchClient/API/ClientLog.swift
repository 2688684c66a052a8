import Dispatch
import Logging
import Synchronization

/// The participant or the observer that a message is about.
protocol LogSubject: Sendable {
    var name: LatchName { get }
    var participant: String { get }
    /// Whether a long wait is its normal state.
    var isStandby: Bool { get }
}

extension ParticipationRequest: LogSubject {}

/// The log of a client. A handler may block, so the messages wait in a bounded queue with a thread
/// of its own. No method calls the handler, so all are safe under a lock.
final class ClientLog: Sendable {
    private struct Wait {
        let subject: any LogSubject
        let text: @Sendable () -> String?
        let dueAt: ContinuousClock.Instant
    }

    private struct State {
        var pending: Int = 0
        var dropped: Int = 0
        var waits: [UInt64: Wait] = [:]
        var lastWait: UInt64 = 0
        var isLooking: Bool = false
        /// The moment when a wait for each latch was last logged. Many tasks may share a latch.
        var told: [LatchName: (text: String, at: ContinuousClock.Instant)] = [:]
    }

    /// The largest number of messages that wait for the handler. Further ones are only counted.
    static let capacity: Int = 10_000

    private let settings: LatchSettings
    private let queue: DispatchQueue = DispatchQueue(label: "latchd.log")
    private let state: Mutex<State> = Mutex(State())

    init(_ settings: LatchSettings) {
        self.settings = settings
    }

    /// Logs a message about `subject`.
    func say(_ level: Logger.Level, _ text: String, of subject: any LogSubject) {
        guard settings.isLogged else { return }
        let hasRoom: Bool = state.withLock { state in
            let hasRoom: Bool = state.pending < Self.capacity
            if hasRoom { state.pending += 1 } else { state.dropped += 1 }
            return hasRoom
        }
        if hasRoom { queue.async { self.write(level, text, of: subject) } }
    }

    private func write(_ level: Logger.Level, _ text: String, of subject: any LogSubject) {
        let logger: Logger = settings.logger ?? Logger(label: "latchd")
        logger.log(
            level: level, "latch \(quoted(subject.name.name)): \(text)",
            metadata: [
                "namespace": .string(printableLine(subject.name.namespace)),
                "participant": .string(printableLine(subject.participant)),
            ])
        let dropped: Int = state.withLock { state in
            state.pending -= 1
            defer { state.dropped = 0 }
            return state.dropped
        }
        if dropped > 0 { logger.warning("\(dropped) messages were dropped: the log is too slow") }
    }

    /// Gives the waiting messages a short time, because the program may be about to end.
    func flush() async {
        guard state.withLock({ $0.pending > 0 }) else { return }
        let alarm: Alarm = Alarm()
        queue.async { alarm.ring() }
        let limit: ContinuousClock.Instant = .now + settings.shutdownTime
        await LibraryThread.releases.start { await alarm.wait(until: limit) }.value
    }

    // MARK: Waits without a time limit

    /// Logs `text` after ``LatchSettings/silentWait``, unless the wait has ended by then.
    /// - Returns: The number for ``endWait(_:)``.
    func beginWait(
        of subject: any LogSubject, _ text: @escaping @Sendable () -> String?
    ) -> UInt64 {
        guard settings.isLogged else { return 0 }
        let wait: Wait = Wait(subject: subject, text: text, dueAt: .now + settings.silentWait)
        return state.withLock { state in
            state.lastWait += 1
            state.waits[state.lastWait] = wait
            if !state.isLooking { lookLater() }
            state.isLooking = true
            return state.lastWait
        }
    }

    /// Waits for cancelled work, and warns if that takes long.
    func outwait<Value>(_ work: Task<Value, Never>, of request: ParticipationRequest) async {
        let wait: UInt64 = beginWait(of: request) {
            "still waiting for cancelled work to end; it should call grant.check() before each step"
        }
        _ = await work.value
        endWait(wait)
    }

    func endWait(_ number: UInt64) {
        _ = state.withLock { $0.waits.removeValue(forKey: number) }
    }

    /// All waits share one timer, so a short wait costs none.
    private func lookLater() {
        queue.asyncAfter(deadline: .now() + settings.silentWait / .seconds(10)) {
            let now: ContinuousClock.Instant = .now
            for (number, wait) in self.state.withLock({ $0.waits }) where wait.dueAt <= now {
                self.endWait(number)
                guard let text = wait.text() else { continue }
                let name: LatchName = wait.subject.name
                guard self.state.withLock({ $0.told[name]?.text != text }) else { continue }
                self.state.withLock { $0.told[name] = (text, now) }
                self.say(wait.subject.isStandby ? .info : .warning, text, of: wait.subject)
            }
            self.state.withLock { state in
                state.told = state.told.filter { now - $0.value.at < .seconds(60) }
                state.isLooking = !state.waits.isEmpty || !state.told.isEmpty
                if state.isLooking { self.lookLater() }
            }
        }
    }
}
