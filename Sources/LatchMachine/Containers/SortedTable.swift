/// Values in the order of their keys, stored in small chunks.
///
/// A search, insertion or removal costs a binary search and a change of one chunk. Copies share all
/// chunks, and the first change after a copy copies only one chunk and the list of chunks. So a
/// snapshot image can keep a copy. The order never depends on hashing. Two keys must be equal if
/// neither is less.
package struct SortedTable<Key: Comparable & Sendable, Value: Sendable>: Sendable, Sequence {
    package typealias Element = (key: Key, value: Value)

    /// The largest number of rows in a chunk. A full chunk is split.
    private static var capacity: Int { 256 }

    /// Invariant: no chunk is empty; keys ascend strictly within and across chunks.
    private var chunks: [[Element]] = []
    /// One key between each two chunks: above all keys before it, and not above any key after it.
    private var borders: [Key] = []
    private(set) var count = 0
    /// The position of the last change. A search looks there first, because an entry and its
    /// outcomes ask for one key several times. No result depends on it.
    private var hint: Position = Position(chunk: 0, offset: 0)

    package init() {}

    var isEmpty: Bool { count == 0 }
    var first: Element? { chunks.first?.first }
    var last: Element? { chunks.last?.last }

    subscript(key: Key) -> Value? {
        guard let place = find(key) else { return nil }
        return chunks[place.chunk][place.offset].value
    }

    /// Changes a value in place. Returns nil if there is no such key.
    @discardableResult
    mutating func update<Result>(_ key: Key, _ change: (inout Value) -> Result) -> Result? {
        if !has(key, at: hint) {
            hint = search(key)
            guard has(key, at: hint) else { return nil }
        }
        return change(&chunks[hint.chunk][hint.offset].value)
    }

    /// Adds a row. Returns false, and changes nothing, if the key is there already.
    @discardableResult
    package mutating func insert(_ value: Value, for key: Key) -> Bool {
        guard let last = chunks.last?.last?.key, !(last < key) else {
            append((key, value))
            return true
        }
        var place = position(of: key)
        guard !has(key, at: place) else { return false }
        if chunks[place.chunk].count == Self.capacity {
            split(place.chunk)
            place = position(of: key)
        }
        chunks[place.chunk].insert((key, value), at: place.offset)
        hint = place
        count += 1
        return true
    }

    /// Removes a row and returns its value.
    @discardableResult
    package mutating func remove(_ key: Key) -> Value? {
        guard let place = find(key) else { return nil }
        let row = chunks[place.chunk].remove(at: place.offset)
        hint = place
        count -= 1
        mergeIfSmall(place.chunk)
        return row.value
    }

    /// The number of keys below `key`. Takes one step for each chunk before it.
    func rank(of key: Key) -> Int {
        let place = position(of: key)
        return chunks.prefix(place.chunk).reduce(place.offset) { $0 + $1.count }
    }

    /// The number of keys from `lower` on that are below `upper`. Takes one step for each chunk
    /// between them.
    func count(from lower: Key, below upper: Key?) -> Int {
        let start = position(of: lower)
        let end = upper.map(position) ?? Position(chunk: chunks.count, offset: 0)
        guard start.chunk <= end.chunk else { return 0 }
        let between = chunks[start.chunk..<end.chunk].reduce(0) { $0 + $1.count }
        return Swift.max(0, between - start.offset + end.offset)
    }

    /// The row with the greatest key below `key`.
    func last(below key: Key) -> Element? {
        let place = position(of: key)
        if place.offset > 0 { return chunks[place.chunk][place.offset - 1] }
        return place.chunk > 0 ? chunks[place.chunk - 1].last : nil
    }

    /// Iterates in ascending order.
    package func makeIterator() -> Iterator {
        Iterator(chunks: chunks, place: Position(chunk: 0, offset: 0))
    }

    /// The rows whose keys are not less than `key`, ascending.
    package func from(_ key: Key) -> Iterator {
        Iterator(chunks: chunks, place: position(of: key))
    }

    package struct Iterator: IteratorProtocol {
        fileprivate let chunks: [[Element]]
        fileprivate var place: Position

        package mutating func next() -> Element? {
            if place.chunk < chunks.count, place.offset == chunks[place.chunk].count {
                place = Position(chunk: place.chunk + 1, offset: 0)
            }
            guard place.chunk < chunks.count else { return nil }
            defer { place.offset += 1 }
            return chunks[place.chunk][place.offset]
        }
    }

    fileprivate struct Position {
        var chunk: Int
        var offset: Int
    }

    private func find(_ key: Key) -> Position? {
        if isEmpty { return nil }
        if has(key, at: hint) { return hint }
        let place: Position = search(key)
        return has(key, at: place) ? place : nil
    }

    /// The position at which `key` stands or belongs. It may be the end of its chunk.
    private func position(of key: Key) -> Position { belongs(key, at: hint) ? hint : search(key) }

    private func search(_ key: Key) -> Position {
        guard !chunks.isEmpty else { return Position(chunk: 0, offset: 0) }
        let chunk =
            borders.isEmpty ? 0 : borders.withUnsafeBufferPointer { $0.lowerBound { !(key < $0) } }
        // `lowerBound` would copy each row that it looks at, and so touch the memory of its value.
        return chunks[chunk].withUnsafeBufferPointer { rows in
            var (low, high) = (0, rows.count)
            while low < high {
                let middle = (low + high) / 2
                if rows[middle].key < key { low = middle + 1 } else { high = middle }
            }
            return Position(chunk: chunk, offset: low)
        }
    }

    /// False at both ends of a chunk, where the borders decide.
    private func belongs(_ key: Key, at place: Position) -> Bool {
        guard place.offset > 0, place.chunk < chunks.count else { return false }
        return chunks[place.chunk].withUnsafeBufferPointer { rows in
            place.offset < rows.count && rows[place.offset - 1].key < key
                && !(rows[place.offset].key < key)
        }
    }

    private func has(_ key: Key, at place: Position) -> Bool {
        guard place.chunk < chunks.count else { return false }
        return chunks[place.chunk].withUnsafeBufferPointer { rows in
            place.offset < rows.count && rows[place.offset].key == key
        }
    }

    /// Appends a row whose key is greater than all others. This is the common case, and it keeps
    /// chunks full instead of splitting them.
    private mutating func append(_ row: Element) {
        if let last = chunks.indices.last, chunks[last].count < Self.capacity {
            chunks[last].append(row)
        } else {
            if !chunks.isEmpty { borders.append(row.key) }
            chunks.append([row])
        }
        count += 1
    }

    /// Both halves get new memory, because one of them may never grow again.
    private mutating func split(_ index: Int) {
        let full = chunks[index]
        let half = full.count / 2
        chunks[index] = Array(full[..<half])
        chunks.insert(Array(full[half...]), at: index + 1)
        borders.insert(full[half].key, at: index)
    }

    private mutating func mergeIfSmall(_ index: Int) {
        if chunks[index].isEmpty {
            chunks.remove(at: index)
            if !borders.isEmpty { borders.remove(at: Swift.max(index - 1, 0)) }
        } else if index + 1 < chunks.count,
            chunks[index].count + chunks[index + 1].count <= Self.capacity / 2
        {
            chunks[index] += chunks.remove(at: index + 1)
            borders.remove(at: index)
        }
    }
}

extension RandomAccessCollection where Index == Int {
    /// The first position whose element does not satisfy `precedes`. Only a prefix may satisfy it.
    func lowerBound(_ precedes: (Element) -> Bool) -> Int {
        var (low, high) = (startIndex, endIndex)
        while low < high {
            let middle = (low + high) / 2
            if precedes(self[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
