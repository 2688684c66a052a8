package import RaftCore

// The draws of a simulated disk.
extension SeededGenerator {
    /// Returns a number from 0 up to, but not including, `bound`. Returns 0 if there is none.
    package mutating func next(below bound: Int) -> Int {
        bound <= 0 ? 0 : Int(draw(upTo: UInt64(bound) - 1))
    }

    /// Returns true in `numerator` of `denominator` cases.
    package mutating func chance(_ numerator: Int, in denominator: Int) -> Bool {
        next(below: denominator) < numerator
    }

    package mutating func bytes(_ count: Int) -> [UInt8] {
        let words: [UInt64] = (0..<(count + 7) / 8).map { _ in next() }
        return words.withUnsafeBytes { Array(UnsafeRawBufferPointer(rebasing: $0[..<count])) }
    }
}
