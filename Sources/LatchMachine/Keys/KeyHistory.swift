import DequeModule

/// The newest changes of all keys, for watches that begin in the past.
struct KeyHistory: Sendable {
    /// Oldest first. A revision is here with all its events, or with none.
    private(set) var events: Deque<KeyEvent> = []
    /// The newest revision whose events are not kept; 0 if all are.
    private(set) var droppedThrough: Revision
    private(set) var byteCount: Int = 0
    private(set) var dropped: DroppedEvents

    init(droppedThrough: Revision = 0, events: [KeyEvent] = []) {
        self.droppedThrough = droppedThrough
        dropped = DroppedEvents(unknownThrough: droppedThrough)
        self.events = Deque(events)
        byteCount = events.reduce(0) { $0 + $1.byteCount }
    }

    /// No key has changed after this revision.
    var lastChange: Revision { events.last?.revision ?? droppedThrough }

    func exceeds(_ limits: Limits) -> Bool {
        events.count > limits.keyEvents || byteCount > limits.keyEventBytes
    }

    /// Adds the events of one revision, and drops the oldest revisions over the limits.
    mutating func append(_ new: [KeyEvent], _ limits: Limits) {
        for event in new {
            events.append(event)
            byteCount += event.byteCount
        }
        while let first = events.first, exceeds(limits) || first.revision == droppedThrough {
            droppedThrough = first.revision
            dropped.note(first, limits)
            byteCount -= events.removeFirst().byteCount
        }
    }

    /// The events of a range from `start` on. Takes time in proportion to all events since then.
    func events(in range: KeyRange, from start: Revision) -> [KeyEvent] {
        events.suffix(count(from: start)).filter { range.contains($0.key) }
    }

    /// The number of events from the revision `start` on.
    func count(from start: Revision) -> Int {
        start > lastChange ? 0 : events.count - events.lowerBound { $0.revision < start }
    }
}

/// The past of a watch.
package enum KeyReplay: Hashable, Sendable {
    /// The events in the order of their revisions.
    case events([KeyEvent])
    /// The history no longer reaches back to the start. It is complete from `oldest` on.
    case compacted(oldest: Revision)
}

extension LatchMachine {
    /// Whether a restore has lost revisions, and the layout has no history that could say which.
    var lacksKeyHistory: Bool { state.layout < 8 && incarnation > 0 }

    /// Begins the history anew after a restore. Watches may have seen changes that the backup
    /// lacked. Layouts before 8 have no history, so there this waits for layout 8.
    mutating func dropKeyHistory(through revision: Revision) {
        if state.layout >= 8 { state.keySpace.value.history = KeyHistory(droppedThrough: revision) }
    }

    /// The events of a range from the revision `start` on.
    ///
    /// A waiter that reconnects may ask from hours ago. If it heard "compacted", it would give up
    /// and leave its key in the queue. So the state answers for one key. It may report a deletion
    /// that was before `start`; lock clients then look again.
    package func replay(_ range: KeyRange, from start: Revision) -> KeyReplay {
        let history = state.keySpace.value.history
        let pair = range.isOneKey ? state.keySpace.value.rows[range.key]?.pair : nil
        if let pair, pair.modRevision < start { return .events([]) }
        let dropped = lacksKeyHistory ? lastApplied : history.droppedThrough
        if start > dropped { return .events(history.events(in: range, from: start)) }
        guard range.isOneKey else {
            return .compacted(oldest: history.events.first?.revision ?? dropped.addingSaturated(1))
        }
        func deletion(at revision: Revision) -> KeyEvent {
            KeyEvent(key: range.key, revision: revision, current: nil, previous: nil)
        }
        guard let pair else { return .events([deletion(at: revision)]) }
        let put = KeyEvent(key: range.key, revision: pair.modRevision, current: pair, previous: nil)
        return .events(
            pair.createRevision > start ? [deletion(at: pair.createRevision - 1), put] : [put])
    }
}
