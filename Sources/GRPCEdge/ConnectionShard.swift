import NIOCore
import Sockets

/// The connections of one event loop. One timer serves them all.
final class ConnectionShard: @unchecked Sendable {
    let loop: any EventLoop
    let shared: EdgeShared
    let readQueue: ReadQueue
    private(set) var members: [ObjectIdentifier: Connection] = [:]
    private var clock: RepeatedTask?
    private var emptied: EventLoopPromise<Void>?
    /// One meter for each method. Only `loop` may touch them.
    var meters: [MethodMeter]

    init(loop: any EventLoop, shared: EdgeShared) {
        self.loop = loop
        self.shared = shared
        readQueue = ReadQueue(on: loop)
        meters = Array(repeating: MethodMeter(), count: shared.methods.methods.count)
    }

    func insert(_ connection: Connection) {
        members[ObjectIdentifier(connection)] = connection
        guard emptied == nil else { return connection.close() }
        startClock()
    }

    func remove(_ connection: Connection) {
        members[ObjectIdentifier(connection)] = nil
        guard members.isEmpty else { return }
        clock?.cancel()
        clock = nil
        emptied?.succeed()
    }

    /// Drains all connections.
    ///
    /// - Returns: A future that succeeds when the last connection is closed. After `timeout` the
    ///   server cuts the connections that are still open.
    func drain(timeout: TimeAmount) -> EventLoopFuture<Void> {
        loop.flatSubmit {
            if let emptied = self.emptied { return emptied.futureResult }
            let promise = self.loop.makePromise(of: Void.self)
            self.emptied = promise
            if self.members.isEmpty { promise.succeed() }
            for connection in self.members.values { connection.drain() }
            let cut = self.loop.scheduleTask(in: timeout) { self.cut() }
            promise.futureResult.whenComplete { _ in cut.cancel() }
            return promise.futureResult
        }
    }

    private func cut() {
        let connections = Array(members.values)
        let openCalls = connections.reduce(0) { $0 + $1.openCalls }
        if openCalls > 0 { shared.events.report(.drainCut(openCalls: openCalls)) }
        for connection in connections { connection.cut() }
        // Do not wait for a client that does not read its last bytes.
        loop.scheduleTask(in: .milliseconds(250)) {
            for connection in Array(self.members.values) { connection.close() }
        }
    }

    private func startClock() {
        guard clock == nil, shared.settings.sweepsByTimer else { return }
        let interval = TimeAmount.milliseconds(Int64(Liveness.sweepMilliseconds(shared.settings)))
        clock = loop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in
            for connection in Array(self.members.values) { connection.sweep() }
        }
    }
}
