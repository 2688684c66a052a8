/// The number, sum and distribution of values, in a few fixed buckets.
///
/// It is a plain value for the thread that owns it. Recording takes no lock and allocates no
/// memory. Other threads get a copy.
package struct Histogram: Sendable, Equatable {
    /// The upper bounds of the buckets, ascending. A value equal to a bound belongs to its bucket.
    package let bounds: [UInt64]
    /// The number of values in each bucket. One more bucket counts the values above the last bound.
    package private(set) var counts: [UInt64]
    /// The sum of all values. It wraps at 2⁶⁴.
    package private(set) var sum: UInt64 = 0
    /// The largest value so far; 0 before the first.
    package private(set) var largest: UInt64 = 0

    /// Creates an empty histogram. The upper bounds must ascend.
    package init(bounds: [UInt64]) {
        self.bounds = bounds
        counts = Array(repeating: 0, count: bounds.count + 1)
    }

    /// The number of recorded values.
    package var count: UInt64 { counts.reduce(0, &+) }

    /// Adds one value.
    package mutating func record(_ value: UInt64) {
        var bucket = 0
        while bucket < bounds.count, value > bounds[bucket] { bucket &+= 1 }
        counts[bucket] &+= 1
        sum &+= value
        largest = max(largest, value)
    }

    /// Adds the values of another histogram with the same bounds.
    package mutating func add(_ other: Histogram) {
        for bucket in counts.indices { counts[bucket] &+= other.counts[bucket] }
        sum &+= other.sum
        largest = max(largest, other.largest)
    }

    /// An upper bound for the smallest `share` (0 to 1) of all values; nil if there are no values.
    /// Beyond the last bound, it is the largest value.
    package func quantile(_ share: Double) -> UInt64? {
        let count = count
        guard count > 0 else { return nil }
        let wanted = max(1, (share * Double(count)).rounded(.up))
        var seen: UInt64 = 0
        for (bucket, bound) in bounds.enumerated() {
            seen &+= counts[bucket]
            if Double(seen) >= wanted { return min(bound, largest) }
        }
        return largest
    }
}

extension Histogram {
    /// Bounds for times from 50 µs to 5 s, in nanoseconds: disk writes, calls, turns of a loop.
    package static let nanosecondBounds: [UInt64] = [
        50_000, 100_000, 250_000, 500_000,
        1_000_000, 2_500_000, 5_000_000, 10_000_000, 25_000_000, 50_000_000,
        100_000_000, 250_000_000, 500_000_000,
        1_000_000_000, 2_500_000_000, 5_000_000_000,
    ]

    /// Bounds for times from 1 ms to 5 min, in milliseconds: failovers.
    package static let millisecondBounds: [UInt64] = [
        1, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 300_000,
    ]

    /// Bounds for batch sizes.
    package static let sizeBounds: [UInt64] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 4_096]
}
