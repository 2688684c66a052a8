/// The reason why a text is not the value that it should be, with the right form.
package struct Misspelling: Error, Equatable, CustomStringConvertible {
    package let description: String
}

/// Reads and spells durations or sizes, in files and on the command line.
///
/// A quantity is one or more numbers with a unit each: `10s`, `1.5 s`, `1m30s`, `64Mi`. The case of
/// the letters does not matter.
package struct Units: Sendable {
    /// Durations in milliseconds.
    package static let durations = Units(
        kind: "a duration", examples: "50ms, 1.5s, 2m or 1h30m", isExact: true,
        units: [
            Unit("ms", 1, ["msec", "msecs", "millis", "millisecond", "milliseconds"]),
            Unit("s", 1_000, ["sec", "secs", "second", "seconds"]),
            Unit("m", 60_000, ["min", "mins", "minute", "minutes"]),
            Unit("h", 3_600_000, ["hr", "hrs", "hour", "hours"]),
            Unit("d", 86_400_000, ["day", "days"], isUsual: false),
        ])
    /// Sizes in bytes.
    package static let sizes = Units(
        kind: "a size", examples: "512B, 16KiB, 64MiB or 1GB", isExact: false,
        units: [
            Unit("B", 1, ["byte", "bytes"]),
            Unit("kB", 1_000, isUsual: false), Unit("KiB", 1 << 10, ["ki"]),
            Unit("MB", 1_000_000, isUsual: false), Unit("MiB", 1 << 20, ["mi"]),
            Unit("GB", 1_000_000_000, isUsual: false), Unit("GiB", 1 << 30, ["gi"]),
        ])

    private struct Unit {
        let symbol: String
        let factor: Int
        /// All spellings, in lower case.
        let names: [String]
        /// Whether messages and ``spell(_:)`` use the unit.
        let isUsual: Bool

        init(_ symbol: String, _ factor: Int, _ names: [String] = [], isUsual: Bool = true) {
            self.symbol = symbol
            self.factor = factor
            self.names = [symbol.lowercased()] + names
            self.isUsual = isUsual
        }
    }

    /// The largest amount. As milliseconds it is a billion hours.
    private static let largest: Int128 = 3_600_000_000_000_000

    private let kind: String
    private let examples: String
    /// Whether a fraction of the smallest unit is a mistake. Otherwise it is dropped.
    private let isExact: Bool
    /// In ascending order.
    private let units: [Unit]

    /// Returns the amount in the smallest unit.
    package func parse(_ text: String) throws(Misspelling) -> Int {
        func mistake(_ words: String) -> Misspelling {
            Misspelling(description: "\(quoted(text)) \(words)")
        }
        let malformed = mistake("is not \(kind). Write a number and a unit: \(examples).")
        var rest = text.lowercased().unicodeScalars[...]
        func take(while isPart: (Unicode.Scalar) -> Bool) -> String {
            rest = rest.drop(while: \.properties.isWhitespace)
            let part = rest.prefix(while: isPart)
            rest = rest[part.endIndex...].drop(while: \.properties.isWhitespace)
            return String(part)
        }
        var (sum, factorBefore): (Int128, Int?) = (0, nil)
        repeat {
            let number = take { ("0"..."9").contains($0) || $0 == "." || $0 == "_" || $0 == "," }
            let name = take { ("a"..."z").contains($0) }
            guard !number.contains(",") else {
                throw mistake("has a comma. Write a fraction with a point, and thousands without.")
            }
            let parts = number.filter { $0 != "_" }
                .split(separator: ".", omittingEmptySubsequences: false)
            let digits = String(parts.joined())
            guard parts.count <= 2, !digits.isEmpty else { throw malformed }
            guard let unit = units.first(where: { $0.names.contains(name) }) else {
                // A number alone, or `64M`, which some programs read as 64MB and others as 64MiB.
                let meant = units.filter {
                    name.isEmpty ? $0.isUsual : [name + "b", name + "ib"].contains($0.names[0])
                }
                guard !meant.isEmpty, rest.isEmpty, factorBefore == nil else { throw malformed }
                let choices = orList(meant.map { number + $0.symbol })
                throw mistake(
                    "has \(name.isEmpty ? "no" : "half a") unit. Write \(choices), whichever is meant."
                )
            }
            guard unit.factor < factorBefore ?? .max else { throw malformed }
            factorBefore = unit.factor
            guard digits.count <= 24, let scaled = Int128(digits) else {
                throw mistake("has far too many digits.")
            }
            let scale = parts.dropFirst().joined().reduce(Int128(1)) { scale, _ in scale * 10 }
            let (amount, fraction) = (scaled * Int128(unit.factor))
                .quotientAndRemainder(dividingBy: scale)
            guard fraction == 0 || !isExact else {
                throw mistake("is finer than 1\(units[0].symbol).")
            }
            sum += amount
            guard sum <= Self.largest else { throw mistake("is far too large.") }
        } while !rest.isEmpty
        return Int(sum)
    }

    /// Returns the shortest exact spelling: `90000` gives `90s`, `120000` gives `2m`.
    package func spell(_ amount: Int) -> String {
        let unit = units.last { $0.isUsual && amount != 0 && amount % $0.factor == 0 } ?? units[0]
        return "\(amount / unit.factor)\(unit.symbol)"
    }
}

/// A duration as people type it: `250ms`, `10s`.
package struct TimeSpan: CustomStringConvertible, Sendable {
    package let duration: Duration

    package init(_ duration: Duration) {
        self.duration = duration
    }

    @Sendable package static func parse(_ text: String) throws -> TimeSpan {
        TimeSpan(.milliseconds(try Units.durations.parse(text)))
    }

    package var description: String { Units.durations.spell(Int(clamping: milliseconds(duration))) }
}

/// Reads yes or no, in a file or as an answer. Nil if the text is neither.
package func truth(of text: String) -> Bool? {
    switch text.split(whereSeparator: \.isWhitespace).joined(separator: " ").lowercased() {
    case "true", "yes", "y", "on": true
    case "false", "no", "n", "off": false
    default: nil
    }
}
