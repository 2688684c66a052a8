import DequeModule
import HeapModule
import LatchMachine
import RaftCore

/// The participants whose clients wait for news on this node.
///
/// A change of a latch wakes only those that it concerns: new holders, the next in line, and
/// those that have lost their place. The others learn their position from one pass over the queue,
/// at most once a second. So a hand-off costs the same however long the queue is.
///
/// A group is known by its first key. Its position is that in the latch for which it waits.
struct Contenders {
    private struct Entry {
        let sink: any PlaceSink
        /// The index of the join.
        let joinedAt: UInt64
        var shown: Place
        /// The latch that `shown` describes, if that is not the first one of a group.
        var otherLatch: PrimitiveName?
        var isFinished: Bool = false

        var latch: PrimitiveName { otherLatch ?? sink.interest.latch }
    }

    /// The entries of one latch.
    private struct Line {
        var sinks = 0
        /// The sinks that want every position.
        var curious = 0
        /// The number of sinks of each group whose first key is in another latch. Never iterated
        /// over without a sort.
        var groups: [ParticipantKey: Int] = [:]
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

    /// News for the sinks of one key, from `position` on.
    private struct Errand {
        let key: ParticipantKey
        var departure: Departure?
        var isPass: Bool = false
        var position: Int = 0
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
    /// The news for keys with more sinks than a turn serves. It goes on before all other news, so
    /// no key is here twice.
    private var begun: [Errand] = []
    private(set) var count = 0
    /// The sum of ``Line/curious``.
    private var curious: Int = 0

    var hasNews: Bool {
        !(departed.isEmpty && granted.isEmpty && changed.isEmpty && passing.isEmpty
            && begun.isEmpty)
    }

    /// The moment of the next pass; nil if none is planned.
    var nextPass: Instant? { passes.min?.due }

    /// Adds a sink that was shown `place`.
    mutating func add(
        _ sink: any PlaceSink, shown place: Place, joinedAt: UInt64, in other: PrimitiveName? = nil
    ) {
        let entry = Entry(sink: sink, joinedAt: joinedAt, shown: place, otherLatch: other)
        entries[sink.interest.key, default: []].append(entry)
        adjust(entry, by: 1)
    }

    mutating func remove(_ sink: any PlaceSink) {
        let key = sink.interest.key
        guard let position = entries[key]?.firstIndex(where: { $0.sink === sink }) else { return }
        if let entry = entries[key]?.remove(at: position) { adjust(entry, by: -1) }
        if entries[key]?.isEmpty == true { entries[key] = nil }
        if let errand = begun.firstIndex(where: { $0.key == key && position < $0.position }) {
            begun[errand].position -= 1
        }
    }

    private mutating func adjust(_ entry: Entry, by change: Int) {
        count += change
        let (interest, name) = (entry.sink.interest, entry.latch)
        var line = lines.removeValue(forKey: name) ?? Line()
        line.sinks += change
        if interest.reportsPosition {
            (line.curious, curious) = (line.curious + change, curious + change)
        }
        if entry.otherLatch != nil {
            let sinks: Int = line.groups[interest.key, default: 0] + change
            line.groups[interest.key] = sinks > 0 ? sinks : nil
        }
        if line.sinks > 0 { lines[name] = line }
    }

    /// Notes that a participant has lost its place. `departure` is nil if the reason is unknown.
    mutating func noteDeparture(of key: ParticipantKey, _ departure: Departure?) {
        guard count > 0, entries[key] != nil else { return }
        // Older news would show the departure without its reason.
        begun.removeAll { $0.key == key && $0.departure == nil }
        departed.append((key, departure))
    }

    /// Notes that a participant has got a slot, or that the wait of a group is over. The holder of
    /// slot 0 needs no such note.
    mutating func noteGrant(to key: ParticipantKey) {
        if count > 0, entries[key] != nil { granted.append(key) }
    }

    /// Notes that an entry changed this latch.
    mutating func latchChanged(_ name: PrimitiveName) {
        if changed.last == name { return }
        if count > 0, lines[name] != nil, isChanged.insert(name).inserted { changed.append(name) }
    }

    /// Notes that a snapshot replaced the machine. Any participant may have moved.
    mutating func machineRestored() {
        departed.append(contentsOf: entries.keys.sorted().lazy.map { ($0, nil) })
    }

    /// Shows news, and then the positions that are due, to about `limit` sinks.
    mutating func show(
        from machine: LatchMachine, at now: Instant, limit: Int, into outbox: inout Outbox
    ) {
        var left: Int = limit
        while left > 0 {
            // Departures come first: a grant may have ended already, and only they know why.
            if let errand = begun.popLast() {
                left -= show(errand, limit: limit, machine, &outbox)
            } else if let (key, departure) = departed.popFirst() {
                // No entry tells of the latches that a snapshot has changed.
                if departure == nil {
                    for entry in entries[key] ?? [] { latchChanged(entry.latch) }
                }
                left -= show(Errand(key: key, departure: departure), limit: limit, machine, &outbox)
            } else if let key = granted.popFirst() {
                left -= show(Errand(key: key), limit: limit, machine, &outbox)
            } else if let name = changed.popFirst() {
                isChanged.remove(name)
                left -= 1
                for key in machine.owners(in: name, all: false) {
                    left -= show(Errand(key: key), limit: limit, machine, &outbox)
                }
                if curious > 0 { planPass(of: name) }
            } else if let key = passing.popFirst() {
                left -= show(Errand(key: key, isPass: true), limit: limit, machine, &outbox)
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
        let groups: [ParticipantKey] = lines[name]?.groups.keys.sorted() ?? []
        let owners: [ParticipantKey] = machine.owners(in: name, all: true) + groups
        for key in owners where entries[key] != nil && seen.insert(key).inserted {
            passing.append(key)
        }
        return 1 + owners.count / 16
    }

    /// Returns the number of sinks that it has looked at: at least 1, and at most `limit`.
    private mutating func show(
        _ errand: Errand, limit: Int, _ machine: LatchMachine, _ outbox: inout Outbox
    ) -> Int {
        let (key, departure, isPass) = (errand.key, errand.departure, errand.isPass)
        // A session may be the owner of two places of one latch.
        guard !begun.contains(where: { $0.key == key }),
            var listed = entries.removeValue(forKey: key)
        else {
            return 1
        }
        let looked: Range<Int> = listed.indices.dropFirst(errand.position).prefix(limit)
        let left: Int = listed.count - looked.endIndex
        var hasFinished: Bool = false
        for position in looked {
            let entry: Entry = listed[position]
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
            let hasMoved: Bool = place.waitsFor != entry.shown.waitsFor
            let isNews = isPass ? place != entry.shown : place.standing != entry.shown.standing
            guard isLast || (isNews || hasMoved) && interest.reportsPosition else { continue }
            outbox.show(place, index: machine.lastApplied, to: entry.sink)
            listed[position].shown = place
            if isLast {
                (listed[position].isFinished, hasFinished) = (true, true)
                adjust(entry, by: -1)
            } else if hasMoved {
                listed[position].otherLatch = machine.otherLatch(of: interest, at: place)
                adjust(listed[position], by: 1)
                adjust(entry, by: -1)
            }
        }
        if hasFinished {
            listed.replaceSubrange(looked, with: listed[looked].filter { !$0.isFinished })
        }
        if left > 0 {
            begun.append(
                Errand(
                    key: key, departure: departure, isPass: isPass, position: listed.count - left))
        }
        entries[key] = listed.isEmpty ? nil : listed
        return max(1, looked.count)
    }

    mutating func removeAll() -> [any PlaceSink] {
        defer { self = Contenders() }
        return entries.keys.sorted().flatMap { entries[$0]?.map(\.sink) ?? [] }
    }
}

extension LatchMachine {
    /// The latch for which a group waits, if it is not the first and the client wants positions.
    func otherLatch(of interest: Interest, at place: Place) -> PrimitiveName? {
        guard interest.reportsPosition, place.waitsFor > 0 else { return nil }
        let requestID: UInt64 = interest.key.requestID + UInt64(place.waitsFor)
        return latch(of: ParticipantKey(lease: interest.key.owner, requestID: requestID))
    }
}
