import DequeModule
import HeapModule
import LatchMachine
import RaftCore

/// The participants whose clients wait for news on this node.
///
/// A change of a latch wakes only those that it concerns: new holders, the next in line, and
/// those that have lost their place. The others learn their position from one pass over the queue,
/// at most once a second. So a hand-off costs the same however long the queue is.
struct Contenders {
    private struct Entry {
        let sink: any PlaceSink
        /// The index of the join.
        let joinedAt: UInt64
        var shown: Place
        var isFinished: Bool = false
    }

    /// The entries of one latch.
    private struct Line {
        var sinks = 0
        /// The sinks that want every position.
        var curious = 0
        /// The earliest moment for the next pass.
        var nextPass = Instant(milliseconds: 0)
        var isPassPlanned = false
    }

    private struct Pass: Comparable {
        let due: Instant
        let name: PrimitiveName

        static func < (left: Self, right: Self) -> Bool {
            left.due == right.due ? left.name < right.name : left.due < right.due
        }
    }

    private static let passIntervalMilliseconds: UInt64 = 1_000

    /// Never iterated over without a sort.
    private var entries: [ParticipantKey: [Entry]] = [:]
    /// Never iterated over.
    private var lines: [PrimitiveName: Line] = [:]
    private var passes = Heap<Pass>()
    /// The news that is not shown yet.
    private var departed: Deque<(key: ParticipantKey, departure: Departure?)> = []
    private var granted: Deque<ParticipantKey> = []
    private var changed: Deque<PrimitiveName> = []
    /// The same latches as a set. Never iterated over.
    private var isChanged: Set<PrimitiveName> = []
    /// The rest of the present pass.
    private var passing: Deque<ParticipantKey> = []
    private(set) var count = 0

    var hasNews: Bool {
        !(departed.isEmpty && granted.isEmpty && changed.isEmpty && passing.isEmpty)
    }

    /// The moment of the next pass; nil if none is planned.
    var nextPass: Instant? { passes.min?.due }

    /// Adds a sink that was shown `place`.
    mutating func add(_ sink: any PlaceSink, shown place: Place, joinedAt: UInt64) {
        entries[sink.interest.key, default: []].append(
            Entry(sink: sink, joinedAt: joinedAt, shown: place))
        adjust(sink.interest, by: 1)
    }

    mutating func remove(_ sink: any PlaceSink) {
        let key = sink.interest.key
        guard let position = entries[key]?.firstIndex(where: { $0.sink === sink }) else { return }
        entries[key]?.remove(at: position)
        if entries[key]?.isEmpty == true { entries[key] = nil }
        adjust(sink.interest, by: -1)
    }

    private mutating func adjust(_ interest: Interest, by change: Int) {
        count += change
        var line = lines[interest.latch] ?? Line()
        line.sinks += change
        if interest.reportsPosition { line.curious += change }
        lines[interest.latch] = line.sinks > 0 ? line : nil
    }

    /// Notes that a participant has lost its place. `departure` is nil if the reason is unknown.
    mutating func noteDeparture(of key: ParticipantKey, _ departure: Departure?) {
        if count > 0, entries[key] != nil { departed.append((key, departure)) }
    }

    /// Notes that a participant has got a slot. The holder of slot 0 needs no such note.
    mutating func noteGrant(to key: ParticipantKey) {
        if count > 0, entries[key] != nil { granted.append(key) }
    }

    /// Notes that an entry changed this latch.
    mutating func latchChanged(_ name: PrimitiveName) {
        if count > 0, lines[name] != nil, isChanged.insert(name).inserted { changed.append(name) }
    }

    /// Notes that a snapshot replaced the machine. Any participant may have moved.
    mutating func machineRestored() {
        for key in entries.keys.sorted() {
            departed.append((key, nil))
            for entry in entries[key] ?? [] { latchChanged(entry.sink.interest.latch) }
        }
    }

    /// Shows news, and then the positions that are due, to about `limit` sinks.
    mutating func show(
        from machine: LatchMachine, at now: Instant, limit: Int, into outbox: inout Outbox
    ) {
        var left: Int = limit
        while left > 0 {
            // Departures come first: a grant may have ended already, and only they know why.
            if let (key, departure) = departed.popFirst() {
                left -= show(key, departure, isPass: false, machine, &outbox)
            } else if let key = granted.popFirst() {
                left -= show(key, nil, isPass: false, machine, &outbox)
            } else if let name = changed.popFirst() {
                isChanged.remove(name)
                left -= 1
                for key in machine.owners(in: name, all: false) {
                    left -= show(key, nil, isPass: false, machine, &outbox)
                }
                planPass(of: name)
            } else if let key = passing.popFirst() {
                left -= show(key, nil, isPass: true, machine, &outbox)
            } else if let pass = passes.min, pass.due <= now {
                passes.removeMin()
                left -= beginPass(of: pass.name, machine, at: now)
            } else {
                return
            }
        }
    }

    private mutating func planPass(of name: PrimitiveName) {
        guard let line = lines[name], line.curious > 0, !line.isPassPlanned else { return }
        lines[name]?.isPassPlanned = true
        passes.insert(Pass(due: line.nextPass, name: name))
    }

    /// Returns its work, counted in sinks. To list an owner is much cheaper than to show its place.
    private mutating func beginPass(
        of name: PrimitiveName, _ machine: LatchMachine, at now: Instant
    ) -> Int {
        guard lines[name]?.isPassPlanned == true else { return 1 }
        lines[name]?.isPassPlanned = false
        lines[name]?.nextPass = now.advanced(byMilliseconds: Self.passIntervalMilliseconds)
        // A session with several participants stands in the queue several times.
        var seen: Set<ParticipantKey> = []
        let owners: [ParticipantKey] = machine.owners(in: name, all: true)
        for key in owners where entries[key] != nil && seen.insert(key).inserted {
            passing.append(key)
        }
        return 1 + owners.count / 16
    }

    /// Returns the number of sinks that it has looked at, but at least 1.
    private mutating func show(
        _ key: ParticipantKey, _ departure: Departure?, isPass: Bool, _ machine: LatchMachine,
        _ outbox: inout Outbox
    ) -> Int {
        guard var listed = entries[key] else { return 1 }
        let looked: Int = listed.count
        var hasFinished: Bool = false
        for (position, entry) in listed.enumerated() {
            let interest = entry.sink.interest
            // A participant that waits only for its grant has no news while it waits.
            guard interest.reportsPosition || !isPass else { continue }
            var place = machine.place(
                of: key, named: interest.participant, in: interest.latch, joinedAt: entry.joinedAt)
            if key.isOfLease, case .out = place.standing {
                if case .out(let cause) = departure { place.standing = .out(cause) }
                if departure == .timedOut { place.standing = .busy }
                if case .skipped(let since) = departure {
                    place.standing = .skipped(sinceMilliseconds: since)
                }
            }
            let isLast = interest.isLast(place)
            let isNews = isPass ? place != entry.shown : place.standing != entry.shown.standing
            guard isLast || isNews && interest.reportsPosition else { continue }
            outbox.show(place, index: machine.lastApplied, to: entry.sink)
            listed[position].shown = place
            guard isLast else { continue }
            (listed[position].isFinished, hasFinished) = (true, true)
            adjust(interest, by: -1)
        }
        if hasFinished { listed.removeAll(where: \.isFinished) }
        entries[key] = listed.isEmpty ? nil : listed
        return looked
    }

    mutating func removeAll() -> [any PlaceSink] {
        defer { self = Contenders() }
        return entries.keys.sorted().flatMap { entries[$0]?.map(\.sink) ?? [] }
    }
}
