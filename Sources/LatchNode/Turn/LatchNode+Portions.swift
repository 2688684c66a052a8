import NIOCore
import RaftCore
import Synchronization

/// The deliveries of one kind that the clients' loop has not done yet. Keep-alives wait behind them
/// there, so the node makes no more while there are many. Any thread may use it.
///
/// A full backlog must run empty first. That loop reads its sockets only when it has no task.
final class Backlog: Sendable {
    private let room: Int
    private let state: Mutex<(count: Int, isFull: Bool)> = Mutex((0, false))

    init(room: Int) { self.room = room }

    var hasRoom: Bool { state.withLock { !$0.isFull } }

    func add(_ work: Int) {
        state.withLock { state in
            state.count += work
            if state.count >= room { state.isFull = true }
        }
    }

    /// Returns whether there is room again.
    func remove(_ work: Int) -> Bool {
        state.withLock { state in
            state.count -= work
            guard state.isFull, state.count == 0 else { return false }
            state.isFull = false
            return true
        }
    }
}

/// A value on its way to the thread that frees it.
private final class Garbage: Sendable {
    private let value: Mutex<(any Sendable)?>

    init(_ value: any Sendable) { self.value = Mutex(value) }

    func free() { value.withLock { $0 = nil } }
}

// Long work goes in portions, or to another thread. So no turn delays a heartbeat.
extension LatchNode {
    /// The time that all long work of one turn shares. A leader sends a heartbeat every 50 ms, and
    /// followers wait 300 ms for it. A slice is much shorter than that, and the pauses between
    /// slices cost only a twentieth of the time.
    static let slice: TimeAmount = .milliseconds(10)
    /// The part of a slice in which a turn takes keep-alives, and likewise other calls.
    static let sliceForCalls: TimeAmount = .milliseconds(4)
    /// The number of entries, and of bytes, that take a noticeable time to free.
    private static let manyEntries: Int = 1_024
    private static let manyBytes: Int = 1 << 20

    /// The end of long work that begins now. Each kind gets some time, even if earlier ones have
    /// used up the slice.
    var endOfSlice: NIODeadline { max(slowTurns.began + Self.slice, loop.now + .milliseconds(2)) }

    /// Counts `work` until `clientLoop` has done all deliveries so far.
    func charge(_ work: Int, to backlog: Backlog, on clientLoop: any EventLoop) {
        backlog.add(work)
        outbox.run(on: clientLoop) { [weak self] in
            if backlog.remove(work) { self?.wake() }
        }
    }

    /// Takes a turn's input. While a flood is held back, renewals are the only calls in it.
    @inline(__always)
    func takeInput() -> Inbox.Contents {
        // The flag spares an ordinary turn the lock of the backlog.
        if requests.calls.isHeldBack { requests.calls.isHeldBack = !requests.answerBacklog.hasRoom }
        let limit: Int = callsPerTurn
        return inbox.drain(limit: limit, others: requests.calls.isHeldBack ? 0 : limit)
    }

    /// Follows a turn that began with a full window. The waiting calls go on, unless the clients'
    /// loop is behind with the answers.
    func paceFlood() {
        if let (loop, count) = outbox.busiest, count > 0 {
            charge(count, to: requests.answerBacklog, on: loop)
        }
        if !requests.answerBacklog.hasRoom { requests.calls.isHeldBack = true }
        if requests.calls.hasWaiting { schedule.leaveWork() }
    }

    /// Frees a large value on another thread. The last owner frees it, so that thread begins only
    /// after this turn has dropped its references.
    func discard(_ value: any Sendable) {
        let garbage = Garbage(value)
        loop.execute { [runners] in runners.background { garbage.free() } }
    }

    func discard(entries: some Collection<Entry> & Sendable) {
        let isLarge: Bool =
            entries.count >= Self.manyEntries
            || entries.reduce(0) { $0 + $1.payload.count } >= Self.manyBytes
        if isLarge { discard(entries) }
    }

    func discardOldMemory(of effects: Effects) {
        for log in effects.oldLogs { discard(entries: log) }
        for snapshot in effects.oldSnapshots where snapshot.data.count >= Self.manyBytes {
            discard(snapshot)
        }
    }
}
