import Dispatch
import NIOCore
import NIOPosix

/// A thread of the library, with its tasks, timers and connections. The program can fill or block
/// Swift's cooperative pool and NIO's shared threads, but none of its code runs here.
final class LibraryThread: TaskExecutor {
    /// Renews leases and sessions, and watches their deadlines.
    static let renewals: LibraryThread = LibraryThread()
    /// Releases latches. It is a second thread, because a program can end many at once.
    static let releases: LibraryThread = LibraryThread()

    let loop: any EventLoop
    private let group: MultiThreadedEventLoopGroup

    private init() {
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        loop = group.next()
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Starts a task on this thread.
    @discardableResult
    func start<Value: Sendable>(
        _ body: @escaping @Sendable () async -> Value
    ) -> Task<Value, Never> {
        Task(executorPreference: self, operation: body)
    }
}

extension Task {
    /// Cancels a task of the program. Its cancellation handlers may block, so they get a queue of
    /// their own. Such a queue gets a thread even while the cooperative pool is full.
    func cancelAside() {
        DispatchQueue(label: "latchd.cancellation").async { cancel() }
    }
}
