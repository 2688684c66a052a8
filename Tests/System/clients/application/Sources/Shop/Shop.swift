import Files
import LatchClient
import Sockets

/// These values come from the application's own modules.
public let modules: [String] = [Files.name, Sockets.name]

/// Works until the latch is lost.
public func makeReport(on cluster: LatchCluster, began: @escaping @Sendable () -> Void) async throws
{
    try await cluster.withLatch("report", options: LatchOptions(ttl: .seconds(600))) { _ in
        began()
        try await Task.sleep(for: .seconds(600))
    }
}
