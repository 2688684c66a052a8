package import LatchMeters
import NIOCore
import Sockets

/// Counters for the calls of one method on one event loop.
package struct MethodMeter: Sendable {
    /// The number of open calls.
    package internal(set) var open = 0
    /// The number of ended calls for each status code.
    package private(set) var ended = [UInt64](repeating: 0, count: 17)
    /// The times from a request's headers to its status, in nanoseconds.
    package private(set) var durations = Histogram(bounds: Histogram.nanosecondBounds)

    mutating func note(_ code: GRPCStatusCode, after nanoseconds: UInt64) {
        open &-= 1
        ended[code.rawValue] &+= 1
        durations.record(nanoseconds)
    }

    /// Adds the counters of another event loop.
    mutating func add(_ other: MethodMeter) {
        open &+= other.open
        for code in ended.indices { ended[code] &+= other.ended[code] }
        durations.add(other.durations)
    }
}

/// The counters of a gRPC server.
package struct EdgeReading: Sendable {
    /// The methods in the order of registration.
    package let calls: [(method: Method, meter: MethodMeter)]
    package let connections: Int
    package let connectionLimit: Int
}

extension GRPCServer {
    /// Returns the counters for all event loops together.
    package func read() async throws -> EdgeReading {
        var sums = [MethodMeter](repeating: MethodMeter(), count: shared.methods.methods.count)
        for shard in shards.values {
            let meters = try await shard.loop.submit { shard.meters }.get()
            for (position, meter) in meters.enumerated() { sums[position].add(meter) }
        }
        return EdgeReading(
            calls: zip(shared.methods.methods, sums).map { (method: $0, meter: $1) },
            connections: openConnections,
            connectionLimit: shared.connectionLimit)
    }
}

extension Call {
    /// Counts the beginning of the call.
    func noteBegan(_ connection: Connection, method index: Int) {
        methodIndex = index
        began = loop.now
        connection.shard.meters[index].open &+= 1
    }

    /// Counts the end of the call, once.
    func noteEnded(_ connection: Connection?, _ code: GRPCStatusCode) {
        guard let connection, let index = methodIndex else { return }
        methodIndex = nil
        let duration = (loop.now - began).nanoseconds.magnitude
        connection.shard.meters[index].note(code, after: duration)
    }
}
