package import RaftCore

extension SeededGenerator {
    /// Returns true in `permille` of 1,000 cases.
    package mutating func happens(permille: UInt64) -> Bool {
        permille > 0 && draw(upTo: 999) < permille
    }

    /// Returns a random element.
    package mutating func pick<Element>(_ elements: [Element]) -> Element {
        elements[Int(draw(upTo: UInt64(elements.count - 1)))]
    }

    /// Returns a random number from 0 up to but not including `bound`.
    package mutating func below(_ bound: Int) -> Int {
        Int(draw(upTo: UInt64(max(1, bound) - 1)))
    }
}
