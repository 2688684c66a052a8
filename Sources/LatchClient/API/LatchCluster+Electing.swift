import Synchronization

extension LatchCluster {
    /// Runs `body` under each grant of a latch, until it ends by itself.
    ///
    /// ```swift
    /// try await cluster.elect("scheduler") { grant in
    ///     while true { try await schedule(fencedBy: grant.fencingToken) }
    /// }
    /// ```
    ///
    /// A loss or a drain cancels `body`, and the participant joins again as a ``Latch`` does.
    /// After a cancellation or a shutdown, the work keeps its latch until it has ended. After a
    /// loss, or at the deadline of a forced drain, another holder may already work.
    /// - Returns: The result of a `body` that returns under a valid grant, without a drain.
    /// - Throws: The error of such a `body`. ``LatchError`` if the cluster refuses for good.
    ///   `CancellationError` after a cancellation or a graceful shutdown.
    public func elect<Result: Sendable>(
        _ name: String, options: LatchOptions = LatchOptions(),
        _ body: @escaping @Sendable (Grant) async throws -> Result
    ) async throws -> Result {
        var configuration: Latch.Configuration = Latch.Configuration(options: options)
        configuration.shutdownPatience = Self.longestInterval
        let result: Mutex<Result?> = Mutex(nil)
        let latch: Latch = try Latch(name, on: self, configuration: configuration) { grant in
            result.withLock { $0 = nil }
            let value: Result = try await body(grant)
            if !grant.isDraining { grant.finish() }
            result.withLock { $0 = value }
            // Only an error ends a service, and this one reports no failure to the cluster.
            throw CancellationError()
        }
        do {
            try await latch.run()
        } catch is CancellationError {
            if let value: Result = result.withLock({ $0 }) { return value }
        }
        throw CancellationError()
    }
}
