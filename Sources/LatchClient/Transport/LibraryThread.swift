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
    let connects: ConnectQueue = ConnectQueue()
    private let group: MultiThreadedEventLoopGroup

    init() {
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1, metricsDelegate: connects)
        loop = group.next()
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        connects.run(on: loop) { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Returns when the connections that are waiting now have begun.
    func waitForTurn() async throws {
        let turn: EventLoopPromise<Void> = loop.makePromise()
        connects.add(turn)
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
final class ConnectQueue: NIOEventLoopMetricsDelegate {
    static let width: Int = 4
    static let mostJobs: Int = 64

    private struct State {
        var begun: Int = 0
        var waiting: CircularBuffer<EventLoopPromise<Void>> = []
        var jobsRun: Int = 0
        var jobs: CircularBuffer<(loop: any EventLoop, run: @Sendable () -> Void)> = []

        mutating func takeJob() -> (@Sendable () -> Void)? {
            guard jobsRun < ConnectQueue.mostJobs, let job = jobs.popFirst() else { return nil }
            jobsRun += 1
            return job.run
        }
    }

    private let state: Mutex<State> = Mutex(State())
    private let waker: DispatchQueue = DispatchQueue(label: "latchd.connects")

    /// Lets `turn` succeed when a connection may begin. One that has failed takes no room.
    func add(_ turn: EventLoopPromise<Void>) {
        turn.futureResult.eventLoop.execute {
            turn.futureResult.whenSuccess { self.state.withLock { $0.begun += 1 } }
            self.state.withLock { $0.waiting.append(turn) }
            self.serve()
        }
    }

    func run(on loop: any EventLoop, _ job: @escaping @Sendable () -> Void) {
        loop.execute {
            self.state.withLock { $0.jobs.append((loop, job)) }
            self.serve()
        }
    }

    private func serve() {
        while let job = state.withLock({ $0.takeJob() }) { job() }
        while let turn = state.withLock({ $0.begun < Self.width ? $0.waiting.popFirst() : nil }) {
            turn.succeed()
        }
    }

    /// The thread turns to its sockets now. Only a task from another thread wakes it there.
    func processedTick(info: NIOEventLoopTickInfo) {
        let loop: (any EventLoop)? = state.withLock { state in
            (state.begun, state.jobsRun) = (0, 0)
            return state.jobs.first?.loop ?? state.waiting.first?.futureResult.eventLoop
        }
        if let loop { waker.async { loop.execute(self.serve) } }
    }
}

extension Task {
    /// Cancels a task of the program. Its cancellation handlers may block, so they get a queue of
    /// their own. Such a queue gets a thread even while the cooperative pool is full.
    func cancelAside() {
        DispatchQueue(label: "latchd.cancellation").async { cancel() }
    }
}
