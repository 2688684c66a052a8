import Dispatch
import NIOCore
import NIOPosix
import Synchronization

/// A thread of the library, with its tasks, timers and connections. The program can fill or block
/// Swift's cooperative pool and NIO's shared threads, but none of its code runs here.
final class LibraryThread: TaskExecutor {
    /// Renews leases and sessions, and watches their deadlines.
    static let renewals: LibraryThread = LibraryThread()
    /// Releases latches. It is a second thread, because a program can end many at once.
    static let releases: LibraryThread = LibraryThread()

    let loop: any EventLoop
    private let pacer: Pacer = Pacer()
    private let group: MultiThreadedEventLoopGroup

    init() {
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: pacer)
        loop = group.next()
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        loop.execute { self.pacer.add { job.runSynchronously(on: self.asUnownedTaskExecutor()) } }
    }

    /// Lets `turn` succeed when a connection may begin. One that has failed takes no room.
    func enqueue(turn: EventLoopPromise<Void>) {
        loop.execute { self.pacer.add(turn) }
    }

    /// Returns when the connections that are waiting now have begun.
    func waitForTurn() async throws {
        let turn: EventLoopPromise<Void> = loop.makePromise()
        enqueue(turn: turn)
        try await turn.getOrFailOnCancel()
    }

    /// Starts a task on this thread.
    @discardableResult
    func start<Value: Sendable>(
        _ body: @escaping @Sendable () async -> Value
    ) -> Task<Value, Never> {
        Task(executorPreference: self, operation: body)
    }
}

/// Lets a thread begin only a few connections and jobs before it reads its sockets again. NIO reads
/// them only when no task is left. A thread that is short of CPU would otherwise never see its
/// answers, and would make more and more tries to get them.
private final class Pacer: NIOEventLoopMetricsDelegate {
    typealias Job = @Sendable () -> Void

    private struct State {
        var jobs: CircularBuffer<Job> = []
        var turns: CircularBuffer<EventLoopPromise<Void>> = []
        /// How many may still begin before the next read.
        var room: (jobs: Int, turns: Int) = Pacer.room

        mutating func takeJob() -> Job? {
            guard room.jobs > 0, !jobs.isEmpty else { return nil }
            room.jobs -= 1
            return jobs.removeFirst()
        }
    }

    private static let room: (jobs: Int, turns: Int) = (64, 4)
    /// It is no queue of Dispatch, because the program can block all threads of those.
    private static let waker: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(
        numberOfThreads: 1)
    private let waker: any EventLoop = Pacer.waker.next()
    private let state: Mutex<State> = Mutex(State())

    func add(_ turn: EventLoopPromise<Void>) {
        turn.futureResult.whenSuccess { self.state.withLock { $0.room.turns -= 1 } }
        state.withLock { $0.turns.append(turn) }
        serve()
    }

    func add(_ job: @escaping Job) {
        state.withLock { $0.jobs.append(job) }
        serve()
    }

    private func serve() {
        while let job = state.withLock({ $0.takeJob() }) { job() }
        while let turn = state.withLock({ $0.room.turns > 0 ? $0.turns.popFirst() : nil }) {
            turn.succeed()
        }
    }

    /// The thread turns to its sockets now. Only a task from another thread wakes it there.
    func processedTick(info: NIOEventLoopTickInfo) {
        let isDone: Bool = state.withLock { state in
            state.room = Self.room
            return state.jobs.isEmpty && state.turns.isEmpty
        }
        guard !isDone, let loop = MultiThreadedEventLoopGroup.currentEventLoop else { return }
        waker.execute { loop.execute(self.serve) }
    }
}

extension Task {
    /// Cancels a task of the program. Its cancellation handlers may block, so they get a queue of
    /// their own. Such a queue gets a thread even while the cooperative pool is full.
    func cancelAside() {
        DispatchQueue(label: "latchd.cancellation").async { cancel() }
    }
}
