package import GRPCEdge
import NIOCore
import Synchronization

/// Open calls that hear of changes of the node. Thread-safe.
package final class OpenCalls: Sendable {
    private let calls: Mutex<[ObjectIdentifier: Call]> = Mutex([:])

    package init() {}

    package func add(_ call: Call) { calls.withLock { $0[ObjectIdentifier(call)] = call } }

    package func remove(_ call: Call) { calls.withLock { $0[ObjectIdentifier(call)] = nil } }

    /// Runs `step` for each call, on the call's event loop.
    package func tell(_ step: @escaping @Sendable (Call) -> Void) {
        for call in calls.withLock({ Array($0.values) }) {
            call.loop.execute { step(call) }
        }
    }
}
