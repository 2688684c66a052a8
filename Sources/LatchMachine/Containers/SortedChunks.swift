/// A sorted collection without duplicates: a ``SortedTable`` without values.
struct SortedChunks<Element: Comparable & Sendable>: Sendable, Sequence {
    private var table = SortedTable<Element, Void>()

    init() {}

    /// Creates a collection from elements that already ascend strictly.
    init(ascending elements: [Element]) {
        for element in elements { insert(element) }
    }

    var count: Int { table.count }
    var isEmpty: Bool { table.isEmpty }
    var first: Element? { table.first?.key }
    var last: Element? { table.last?.key }

    /// Inserts an element. Returns false if an equal one was there already.
    @discardableResult
    mutating func insert(_ element: Element) -> Bool { table.insert((), for: element) }

    /// Removes an element. Returns false if there was no equal one.
    @discardableResult
    mutating func remove(_ element: Element) -> Bool { table.remove(element) != nil }

    /// Whether an equal element is here. Uses a binary search, unlike other sequences.
    func contains(_ element: Element) -> Bool { table[element] != nil }

    /// The number of elements from `lower` on that are below `upper`.
    func count(from lower: Element, below upper: Element) -> Int {
        table.count(from: lower, below: upper)
    }

    /// The greatest element below `element`.
    func last(below element: Element) -> Element? { table.last(below: element)?.key }

    /// Iterates in ascending order.
    func makeIterator() -> Iterator { Iterator(rows: table.makeIterator()) }

    /// The elements that are not less than `element`, ascending.
    func from(_ element: Element) -> Iterator { Iterator(rows: table.from(element)) }

    struct Iterator: IteratorProtocol {
        fileprivate var rows: SortedTable<Element, Void>.Iterator

        mutating func next() -> Element? { rows.next()?.key }
    }
}
