import DequeModule
import HeapModule
import LatchMachine
import NIOCore

/// The observers of latches on this node.
///
/// A sink first waits until this node reaches its index. Then it is shown the latch at once, and
/// after every change. Sinks with the same latch and loop share one delivery.
struct Observers {
    /// The sinks on one loop that are shown every change of one latch.
    fileprivate struct Group {
        let loop: any EventLoop
        var sinks: [any ObserverSink] = []
        /// The position of each sink in `sinks`. Never iterated over.
        var places: [ObjectIdentifier: Int] = [:]
    }

    private var groups: [PrimitiveName: [Group]] = [:]
    /// The sinks that have not been shown their latch yet.
    private var waiting = WaitingSinks()
    /// The latches whose change is not shown yet, oldest first, and the same as a set.
    private var changed: Deque<PrimitiveName> = []
    private var isChanged: Set<PrimitiveName> = []
    private var isEverythingChanged = false
    private var shown = 0

    var count: Int { shown + waiting.count }
    var hasChanges: Bool { !changed.isEmpty }
    /// The number of places in memory for waiting sinks. The number of sinks bounds it.
    var waitingPlaces: Int { waiting.placeCount }

    /// Adds a sink and returns its number.
    ///
    /// - Parameter isAdmitted: False if the sink must wait for ``admit(upTo:)``.
    @discardableResult
    mutating func add(
        _ sink: any ObserverSink, to name: PrimitiveName, minimumIndex: UInt64,
        isAdmitted: Bool = true
    ) -> UInt64 {
        remove(sink, from: name)
        return waiting.add(sink, name, minimumIndex: minimumIndex, isAdmitted: isAdmitted)
    }

    /// Admits the sinks up to this number. Everything committed before they came is now applied.
    mutating func admit(upTo number: UInt64) { waiting.admit(upTo: number) }

    mutating func remove(_ sink: any ObserverSink, from name: PrimitiveName) {
        let key = ObjectIdentifier(sink)
        for position in (groups[name] ?? []).indices {
            guard groups[name]?[position].remove(key) == true else { continue }
            shown -= 1
            if groups[name]?[position].sinks.isEmpty == true {
                groups[name]?.remove(at: position)
                if groups[name]?.isEmpty == true { groups[name] = nil }
            }
            return
        }
        waiting.remove(sink, name)
    }

    /// Notes that an entry changed this latch.
    mutating func latchChanged(_ name: PrimitiveName) {
        if groups[name] != nil, isChanged.insert(name).inserted { changed.append(name) }
    }

    /// Notes that a snapshot replaced the machine.
    mutating func machineRestored() {
        isEverythingChanged = !groups.isEmpty
    }

    /// The next things to show. First come changed latches with their sinks, up to about `changes`
    /// sinks. Then come up to `newcomers` new sinks whose index is reached. From now on, they see
    /// every change.
    mutating func takeShows(
        lastApplied: UInt64, changes: Int = .max, newcomers: Int = .max
    ) -> [(name: PrimitiveName, loop: any EventLoop, sinks: [any ObserverSink])] {
        var shows: [(name: PrimitiveName, loop: any EventLoop, sinks: [any ObserverSink])] = []
        if isEverythingChanged {
            isEverythingChanged = false
            (changed, isChanged) = (Deque(groups.keys.sorted()), Set(groups.keys))
        }
        var count: Int = 0
        while count < changes, let name = changed.popFirst() {
            isChanged.remove(name)
            for group in groups[name] ?? [] {
                shows.append((name, group.loop, group.sinks))
                count += group.sinks.count
            }
        }
        for _ in 0..<newcomers {
            guard let (name, sink) = waiting.takeNext(upTo: lastApplied) else { break }
            insert(sink, name)
            shows.append((name, sink.loop, [sink]))
        }
        return shows
    }

    private mutating func insert(_ sink: any ObserverSink, _ name: PrimitiveName) {
        shown += 1
        let position = (groups[name] ?? []).firstIndex { $0.loop === sink.loop }
        if let position {
            groups[name]?[position].append(sink)
        } else {
            var group = Group(loop: sink.loop)
            group.append(sink)
            groups[name, default: []].append(group)
        }
    }

    mutating func removeAll() -> [any ObserverSink] {
        let all =
            groups.keys.sorted().flatMap { groups[$0]?.flatMap(\.sinks) ?? [] }
            + waiting.sinks
        self = Observers()
        return all
    }
}

extension Observers.Group {
    fileprivate mutating func append(_ sink: any ObserverSink) {
        places[ObjectIdentifier(sink)] = sinks.count
        sinks.append(sink)
    }

    /// Removes a sink. The last sink takes its place.
    fileprivate mutating func remove(_ key: ObjectIdentifier) -> Bool {
        guard let place = places.removeValue(forKey: key) else { return false }
        let moved = sinks.removeLast()
        if place < sinks.count {
            sinks[place] = moved
            places[ObjectIdentifier(moved)] = place
        }
        return true
    }
}

/// The sinks whose index is not reached, in the order in which they will be shown: by index, then
/// by arrival.
///
/// A removed sink leaves its place, which is skipped later. If most places are empty, the empty
/// ones are deleted. So adding and removing cost O(log n).
private struct WaitingSinks {
    struct Place: Comparable {
        let minimumIndex: UInt64
        /// The number of the sink, in order of arrival.
        let number: UInt64

        static func < (left: Self, right: Self) -> Bool {
            (left.minimumIndex, left.number) < (right.minimumIndex, right.number)
        }
    }

    private struct Key: Hashable {
        let sink: ObjectIdentifier
        let name: PrimitiveName

        init(_ sink: any ObserverSink, _ name: PrimitiveName) {
            self.sink = ObjectIdentifier(sink)
            self.name = name
        }
    }

    private var places = Heap<Place>()
    /// The places of the sinks that are not admitted, in order of number.
    private var doubtful: Deque<Place> = []
    /// The waiting sinks, by number. Never iterated over.
    private var waiting: [UInt64: (name: PrimitiveName, sink: any ObserverSink)] = [:]
    /// Never iterated over.
    private var numbers: [Key: UInt64] = [:]
    private var lastNumber: UInt64 = 0

    var count: Int { waiting.count }
    var placeCount: Int { places.count + doubtful.count }

    /// All waiting sinks, the next one first.
    var sinks: [any ObserverSink] {
        (places.unordered.sorted() + doubtful).compactMap { waiting[$0.number]?.sink }
    }

    /// Adds a sink, which must not already wait for this latch.
    mutating func add(
        _ sink: any ObserverSink, _ name: PrimitiveName, minimumIndex: UInt64, isAdmitted: Bool
    ) -> UInt64 {
        lastNumber += 1
        numbers[Key(sink, name)] = lastNumber
        waiting[lastNumber] = (name, sink)
        let place = Place(minimumIndex: minimumIndex, number: lastNumber)
        if isAdmitted { places.insert(place) } else { doubtful.append(place) }
        return lastNumber
    }

    mutating func admit(upTo number: UInt64) {
        while let first = doubtful.first, first.number <= number {
            doubtful.removeFirst()
            if waiting[first.number] != nil { places.insert(first) }
        }
    }

    mutating func remove(_ sink: any ObserverSink, _ name: PrimitiveName) {
        guard let number = numbers.removeValue(forKey: Key(sink, name)) else { return }
        waiting[number] = nil
        guard placeCount > 2 * waiting.count + 64 else { return }
        places = Heap(places.unordered.filter { waiting[$0.number] != nil })
        doubtful.removeAll { waiting[$0.number] == nil }
    }

    /// Removes and returns the next sink whose index is reached.
    mutating func takeNext(
        upTo index: UInt64
    ) -> (name: PrimitiveName, sink: any ObserverSink)? {
        while let first = places.min, first.minimumIndex <= index {
            places.removeMin()
            guard let next = waiting.removeValue(forKey: first.number) else { continue }
            numbers[Key(next.sink, next.name)] = nil
            return next
        }
        return nil
    }
}
