import LatchMeters
import Sockets

/// Writes metrics in Prometheus' text format, version 0.0.4. Each metric has a HELP and a TYPE
/// line.
///
/// The caller decides the names, the labels and their order. This type escapes the values.
struct Exposition {
    static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    typealias Labels = KeyValuePairs<String, String>

    private(set) var text = ""

    /// Adds a gauge: a number that goes up and down. Adds nothing if the value is nil.
    mutating func gauge(_ name: String, _ help: String, _ value: (some Numeric)?) {
        guard let value else { return }
        begin(name, "gauge", help)
        sample(name, [:], value)
    }

    /// Adds a gauge with one sample for each set of labels.
    mutating func gauges(_ name: String, _ help: String, _ samples: [(Labels, Double)]) {
        add(name, "gauge", help, samples)
    }

    /// Adds a gauge whose labels come from ``written(_:)``, so that many gauges can share them.
    mutating func gauges(_ name: String, _ help: String, written samples: [(String, UInt64)]) {
        begin(name, "gauge", help)
        for (labels, value) in samples { text += "\(name){\(labels)} \(value)\n" }
    }

    /// Adds a counter: a number that only grows. Its name ends with `_total`. Adds nothing if the
    /// value is nil.
    mutating func counter(_ name: String, _ help: String, _ value: (some Numeric)?) {
        guard let value else { return }
        begin(name, "counter", help)
        sample(name, [:], value)
    }

    /// Adds a counter with one sample for each set of labels.
    mutating func counters(_ name: String, _ help: String, _ samples: [(Labels, UInt64)]) {
        add(name, "counter", help, samples)
    }

    /// Adds a histogram.
    ///
    /// - Parameter unit: The number by which the values are divided. For example, 1e9 turns
    ///   nanoseconds into seconds.
    mutating func histogram(
        _ name: String, _ help: String, _ histogram: Histogram, unit: Double = 1
    ) {
        histograms(name, help, [([:], histogram)], unit: unit)
    }

    /// Adds one histogram for each set of labels: cumulated buckets, sum and count.
    mutating func histograms(
        _ name: String, _ help: String, _ all: [(Labels, Histogram)], unit: Double
    ) {
        begin(name, "histogram", help)
        for (labels, histogram) in all {
            var total: UInt64 = 0
            for (bound, count) in zip(histogram.bounds, histogram.counts) {
                total &+= count
                let edge = Self.number(Double(bound) / unit)
                sample(name + "_bucket", labels, total, last: ("le", edge))
            }
            sample(name + "_bucket", labels, histogram.count, last: ("le", "+Inf"))
            sample(name + "_sum", labels, Double(histogram.sum) / unit)
            sample(name + "_count", labels, histogram.count)
        }
    }

    // MARK: Lines

    private mutating func add(
        _ name: String, _ type: String, _ help: String, _ samples: [(Labels, some Numeric)]
    ) {
        begin(name, type, help)
        for (labels, value) in samples { sample(name, labels, value) }
    }

    private mutating func begin(_ name: String, _ type: String, _ help: String) {
        text += "# HELP \(name) \(Self.escaped(help, quotes: false))\n"
        text += "# TYPE \(name) \(type)\n"
    }

    private mutating func sample(
        _ name: String, _ labels: Labels, _ value: some Numeric, last: (String, String)? = nil
    ) {
        text += name
        var pairs: [String] = labels.isEmpty ? [] : [Self.written(labels)]
        if let last { pairs.append("\(last.0)=\"\(last.1)\"") }
        if !pairs.isEmpty { text += "{" + pairs.joined(separator: ",") + "}" }
        text += " \(Self.number(value))\n"
    }

    /// The text between the braces.
    static func written(_ labels: Labels) -> String {
        labels.map { "\($0)=\"\(escaped($1, quotes: true))\"" }.joined(separator: ",")
    }

    /// Escapes the value of a label, or a help text if `quotes` is false.
    static func escaped(_ text: String, quotes: Bool) -> String {
        var result = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\\": result += "\\\\"
            case "\n": result += "\\n"
            case "\"" where quotes: result += "\\\""
            // default: open set of characters
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    /// Formats a number. Whole numbers have no fraction.
    static func number(_ value: some Numeric) -> String {
        guard let value = value as? Double else { return "\(value)" }
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value > 0 ? "+Inf" : "-Inf" }
        if let whole = Int64(exactly: value) { return "\(whole)" }
        return "\(value)"
    }
}
