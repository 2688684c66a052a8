import GRPCEdge
import LatchNode
import NIOCore
import NIOPosix

/// All data about this node at one moment.
struct Reading: Sendable {
    /// Nil if the node's loop did not answer in time.
    let node: NodeReading?
    let terms: TermMeter.Reading
    let edge: EdgeReading?
    let process = ProcessReading()
    /// The start of the site, in milliseconds since 1970. It stands for the start of the process: a
    /// confined process may not be able to read the file with the exact time.
    let startMilliseconds: UInt64
    /// Milliseconds since 1970.
    let wallMilliseconds: UInt64

    init(
        _ node: LatchNode, _ terms: TermMeter, _ edge: GRPCServer, startMilliseconds: UInt64,
        patience: TimeAmount
    ) async {
        let read = await Self.inTime(patience) {
            let reading = try await node.read()
            let numbers = try await terms.read(on: node.loop)
            return (node: reading, terms: numbers)
        }
        self.node = read?.node
        self.terms = read?.terms ?? TermMeter.Reading()
        self.edge = try? await edge.read()
        self.startMilliseconds = startMilliseconds
        wallMilliseconds = node.settings.wallClock()
    }

    /// Returns the result of `work`, which asks the node's loop. Returns nil if there is none after
    /// `patience`. If the loop hangs, the task of `work` stays, but no caller waits for it.
    static func inTime<Value: Sendable>(
        _ patience: TimeAmount, _ work: @escaping @Sendable () async throws -> Value
    ) async -> Value? {
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        let promise = loop.makePromise(of: Value.self)
        promise.completeWithTask(work)
        // Only the first completion of a promise has an effect.
        let timeout = loop.scheduleTask(in: patience) { promise.fail(CancellationError()) }
        defer { timeout.cancel() }
        return try? await promise.futureResult.get()
    }
}

/// A value that all requests within a short time share, so that many requests cause little work.
actor Shared<Value: Sendable> {
    private let lifetime: Duration
    private let make: @Sendable () async -> Value
    private var newest: (value: Value, at: ContinuousClock.Instant)?
    private var underWay: Task<Value, Never>?

    init(for lifetime: Duration, _ make: @escaping @Sendable () async -> Value) {
        self.lifetime = lifetime
        self.make = make
    }

    /// Returns a value that is not older than its lifetime.
    func current() async -> Value {
        if let newest, newest.at.duration(to: .now) < lifetime { return newest.value }
        if let underWay { return await underWay.value }
        let task = Task { [make] in await make() }
        underWay = task
        let value = await task.value
        underWay = nil
        newest = (value, .now)
        return value
    }
}
