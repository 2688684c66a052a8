import NIOCore
import NIOPosix
import Synchronization

/// Wakes one waiting task at a given moment, or earlier when it rings.
final class Alarm: Sendable {
    private struct State {
        var isRung = false
        var sleeper: CheckedContinuation<Void, Never>?
    }

    private let state = Mutex(State())

    /// Ends the current wait. Without one, the next wait ends at once.
    func ring() {
        let sleeper = state.withLock { state in
            state.isRung = state.sleeper == nil
            return state.sleeper.take()
        }
        sleeper?.resume()
    }

    /// Waits until `moment`, a ring, or the cancellation of the task. It may return too early, so
    /// look again what is due. Only one task may wait at a time.
    func wait(until moment: ContinuousClock.Instant? = nil) async {
        let timer = moment.map { moment in
            Task {
                try await Task.sleep(until: moment, clock: .continuous)
                self.ring()
            }
        }
        // Swift's timer needs the cooperative pool, and NIO's stands still while the machine is
        // suspended. So a task on a thread of the library uses both.
        let second: Scheduled<Void>? = moment.flatMap { moment in
            MultiThreadedEventLoopGroup.currentEventLoop?.scheduleTask(
                in: TimeAmount(min(moment - .now, KeepAliveSchedule.longest)), ring)
        }
        defer {
            timer?.cancel()
            // NIO searches all its timers to cancel one.
            if let moment, .now < moment { second?.cancel() }
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { sleeper in
                let wasRung = state.withLock { state in
                    let wasRung = state.isRung
                    state = State(sleeper: wasRung ? nil : sleeper)
                    return wasRung
                }
                if wasRung { sleeper.resume() }
            }
        } onCancel: {
            ring()
        }
    }
}

/// Wakes any number of tasks that wait for a change.
final class Watchers: Sendable {
    private let alarms: Mutex<[Alarm]> = Mutex([])

    func ring() {
        for alarm in alarms.withLock({ $0 }) { alarm.ring() }
    }

    /// Asks `isOver` after each ring, until it is true or the task is cancelled.
    func wait(until isOver: () -> Bool) async {
        let alarm: Alarm = Alarm()
        alarms.withLock { $0.append(alarm) }
        defer { alarms.withLock { $0.removeAll { $0 === alarm } } }
        while !isOver(), !Task.isCancelled { await alarm.wait() }
    }
}

/// Sleeps as `Task.sleep` does, but also wakes a ``LibraryThread`` while the cooperative pool is
/// full.
func rest(until moment: ContinuousClock.Instant) async throws {
    let alarm: Alarm = Alarm()
    while .now < moment, !Task.isCancelled { await alarm.wait(until: moment) }
    try Task.checkCancellation()
}

func rest(for time: Duration) async throws {
    try await rest(until: .now + time)
}

extension Task where Success == Void, Failure == Never {
    /// Waits until this task ends, `limit` has passed, or the waiting task is cancelled.
    func wait(atMost limit: Duration) async {
        let alarm = Alarm()
        LibraryThread.releases.start {
            await self.value
            alarm.ring()
        }
        await alarm.wait(until: .now + limit)
    }
}

/// Stands in for the clock of a client's leases. Only tests have one.
package protocol TimeSource: Sendable {
    var now: ContinuousClock.Instant { get }
    func call(at moment: ContinuousClock.Instant, _ ring: @escaping @Sendable () -> Void)
}

// The time of leases, renewals and grants. The limits of calls always count real time.
extension Calls {
    var now: ContinuousClock.Instant { settings.time?.now ?? .now }

    /// See ``Alarm/wait(until:)``.
    func wait(_ alarm: Alarm, until moment: ContinuousClock.Instant?) async {
        guard let time = settings.time, let moment else { return await alarm.wait(until: moment) }
        time.call(at: moment, alarm.ring)
        await alarm.wait()
    }

    func pause(for time: Duration) async { await wait(Alarm(), until: now + time) }
}
