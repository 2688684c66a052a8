// Figures as text for people, in the same form in latchd and latchctl.

/// The number with a comma before each group of three digits.
package func grouped(_ number: some BinaryInteger) -> String {
    let digits = Array(String(number))
    return digits.enumerated().map { place, digit in
        place > 0 && (digits.count - place).isMultiple(of: 3) ? ",\(digit)" : String(digit)
    }.joined()
}

/// A number of things, as in "1 latch" or "812 latches".
package func counted(_ number: some BinaryInteger, _ one: String, _ many: String) -> String {
    "\(grouped(number)) \(number == 1 ? one : many)"
}

/// A size in kB or MB.
package func readable(bytes: Int) -> String {
    bytes < 1_000_000 ? "\((bytes + 999) / 1_000) kB" : "\(bytes / 1_000_000) MB"
}

/// A duration, rounded: `12 ms`, `3.4 s`, `5 m 12 s`, `2 h 3 m`, `4 d 1 h`.
package func readable(_ duration: Duration) -> String {
    let count = max(0, milliseconds(duration))
    let seconds = count / 1_000
    switch count {
    case ..<1_000: return "\(count) ms"
    case ..<60_000: return "\(seconds).\(count % 1_000 / 100) s"
    case ..<3_600_000: return "\(seconds / 60) m \(seconds % 60) s"
    case ..<86_400_000: return "\(seconds / 3_600) h \(seconds % 3_600 / 60) m"
    default:  // default: open set (numbers)
        return "\(seconds / 86_400) d \(seconds % 86_400 / 3_600) h"
    }
}

/// Converts to whole milliseconds: rounds toward zero, and saturates.
package func milliseconds(_ duration: Duration) -> Int64 {
    let (seconds, attoseconds) = duration.components
    return Int64(clamping: Int128(seconds) * 1_000 + Int128(attoseconds / 1_000_000_000_000_000))
}

/// Joins words as in `a, b or c`.
package func orList(_ words: [String]) -> String {
    guard words.count > 1, let last = words.last else { return words.first ?? "" }
    return words.dropLast().joined(separator: ", ") + " or " + last
}

/// The value as sixteen hexadecimal digits.
package func hexadecimal(_ value: UInt64) -> String { digits(value, radix: 16, count: 16) }

/// The first half of a state's digest, for people who compare two of them.
package func shortDigest(_ digest: UInt64) -> String { String(hexadecimal(digest).prefix(8)) }

/// The number with zeros before it, so that it has at least `count` digits.
func digits(_ number: some BinaryInteger, radix: Int, count: Int) -> String {
    let text = String(number, radix: radix)
    return String(repeating: "0", count: max(0, count - text.count)) + text
}
