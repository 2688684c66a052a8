import DequeModule
import HashTreeCollections
package import LatchCoding

extension LatchMachine {
    /// Restores a machine from the output of ``encodeSnapshot()``.
    ///
    /// - Throws: If the bytes are cut, damaged or of another version, or if the state breaks an
    ///   order, a limit or an invariant that the machine relies on. A state that no log leads to
    ///   may pass if it does no harm.
    package init(snapshot: [UInt8], limits: Limits = .standard) throws(DecodingFailure) {
        var decoder = SnapshotDecoder(limits: limits)
        try ByteReader.withReader(over: snapshot) { reader throws(DecodingFailure) in
            try reader.verifyChecksum(of: "snapshot")
            try decoder.readState(from: &reader)
        }
        self.limits = limits
        state = decoder.state
        deadlines = SortedChunks(ascending: decoder.deadlines.sorted())
    }
}

/// Reads the body of a snapshot, and checks everything that the machine relies on.
private struct SnapshotDecoder {
    /// The limits for the state.
    let limits: Limits
    var state = ReplicatedState(incarnation: 0)
    /// The deadline of every session.
    var deadlines: [Expiry] = []
    var unused: [UnusedLatch] = []
    /// The acquisitions in the queues, which their leases do not list again.
    var acquisitions: [(key: ParticipantKey, latch: PrimitiveName)] = []
    var names = NameNumbers()

    private var hasLeases: Bool { state.layout >= 7 }
    private var hasSlots: Bool { state.layout >= 8 }
    private var hasModes: Bool { state.layout >= 9 }

    mutating func readState(from reader: inout ByteReader) throws(DecodingFailure) {
        let magic = try reader.readRaw(count: SnapshotLayout.magic.count, "snapshot magic")
        guard magic.elementsEqual(SnapshotLayout.magic) else {
            throw .invalid(field: "snapshot magic", reason: "these bytes are no snapshot")
        }
        let version = try reader.read(UInt16.self, "snapshot version")
        guard SnapshotLayout.versions.contains(version) else {
            throw .invalid(field: "snapshot version", reason: "\(version) is not known here")
        }
        state.layout = version
        reader.isCompact = hasLeases
        state.incarnation = try reader.read(UInt16.self, "incarnation")
        if version >= 9 { state.idPrefix = try reader.read(UInt16.self, "id prefix") }
        state.lastApplied = try reader.read(UInt64.self, "last applied")
        guard state.lastApplied <= ReplicatedState.highestSnapshotIndex else {
            throw .invalid(field: "last applied", reason: "no log is as long")
        }
        state.time = LogTime(
            nowMilliseconds: try reader.read(UInt64.self, "log time"),
            graceStartMilliseconds: try reader.read(UInt64.self, "grace start"),
            graceMilliseconds: try reader.read(UInt64.self, "grace"))
        guard state.time.graceStartMilliseconds <= state.time.nowMilliseconds else {
            throw .invalid(field: "grace start", reason: "it is in the future")
        }
        state.digest = RollingDigest(try reader.read(UInt64.self, "digest"))
        state.highestForgottenTerm = try reader.read(UInt64.self, "highest forgotten term")
        state.deletions = try DeletionLog(from: &reader)
        state.access = try AccessRules(from: &reader)
        if version >= 10 {
            state.jobs.value = try reader.readJobs(limit: limits.jobs, layout: version)
        }
        if version >= 11 {
            state.forcedHolders.value = try ForcedHolders(from: &reader, limit: limits.jobs)
        }
        let count = try reader.readCount(
            "primitives", minimumBytesEach: 76, limit: limits.primitives)
        var last: PrimitiveName?
        for _ in 0..<count {
            let name = try readPrimitive(from: &reader)
            guard last.map({ $0 < name }) ?? true else {
                throw .invalid(field: "primitives", reason: "they are not in order")
            }
            last = name
        }
        if hasLeases {
            deadlines += try state.readLeases(from: &reader, with: &acquisitions, limits)
        }
        if state.layout >= 8 { try state.readKeys(from: &reader, limits) }
        guard state.ledgerCount <= limits.primitives else {
            throw .tooLong(
                field: "slots", length: UInt64(state.ledgerCount), limit: limits.primitives)
        }
        guard state.sessions.count <= limits.sessions else {
            throw .tooLong(
                field: "sessions", length: UInt64(state.sessions.count), limit: limits.sessions)
        }
        state.unused = SortedChunks(ascending: unused.sorted())
    }

    /// Reads one latch with its sessions, and returns its name.
    private mutating func readPrimitive(
        from reader: inout ByteReader
    ) throws(DecodingFailure) -> PrimitiveName {
        let name = try PrimitiveName(from: &reader)
        var texts: [String] = []
        let hasExtras = hasSlots ? try reader.readBool("has extras") : false
        let latch = try reader.readLatch(&texts, limit: limits.longestQueue(at: state.level))
        var extras: Extras?
        var held = latch.holder == nil ? [] : [0]
        if hasExtras { (extras, held) = try reader.readExtras() }
        let queue = try readQueue(of: latch, name, held, hasExtras, &texts, from: &reader)
        let changedAt = hasLeases ? try reader.read(UInt64.self, "last change") : nil
        let newestNumber = try reader.read(UInt64.self, "newest event")
        let events = try reader.readArray(
            "events", minimumBytesEach: 32, limit: limits.eventsPerLatch
        ) { reader throws(DecodingFailure) in
            LatchEvent(
                index: try reader.read(UInt64.self, "event index"),
                state: try reader.readLatch(&texts))
        }
        guard UInt64(events.count) <= newestNumber, events.isEmpty == (newestNumber == 0) else {
            throw .invalid(field: "events", reason: "their number and count disagree")
        }
        let ring = EventRing(newestNumber: newestNumber, events: Deque(events))
        try ring.check(against: latch, upTo: state)
        let lastChange = changedAt ?? ring.newest?.index ?? 0
        guard lastChange == ring.newest?.index ?? lastChange, lastChange <= state.lastApplied,
            lastChange > 0 || latch == LatchState(term: latch.term)
        else { throw .invalid(field: "last change", reason: "it is not that of the latch") }
        var slot = Slot(term: latch.term, fencingToken: latch.fencingToken)
        try readLedger(of: 0, &slot, queue, &texts, from: &reader)
        if var read = extras {
            try readSlots(into: &read, queue, &texts, from: &reader)
            if hasModes { try read.readModes(from: &reader, queue, layout: state.layout) }
            extras = read
        }
        var primitive = Primitive(
            queue: queue, firstSlot: slot, extras: extras.map(Boxed.init), changedAt: lastChange)
        primitive.mirror(state.jobs.value[name])
        guard held.isEmpty == (latch.holder == nil),
            primitive.pause == nil ? queue.isEmpty == held.isEmpty : hasExtras
        else { throw .invalid(field: "slots", reason: "they do not fit the participants") }
        try primitive.checkSlots(upTo: state)
        try primitive.checkModes(upTo: state)
        if newestNumber > 0 { primitive.changeAudience { $0.ring = ring } }
        let unusedSince = try reader.read(UInt64.self, "unused since")
        try readSessions(of: name, &primitive, &texts, from: &reader)
        names.reset()
        for text in texts where !names.number(of: text).isNew {
            throw .invalid(field: "name", reason: "it has two numbers")
        }
        // The participants of such a latch are checked with the keys.
        let mayShowKeys = state.layout >= 8 && name.isInKeyNamespace
        for key in queue.map(\.key)
        where !key.isOfLease && !mayShowKeys && !primitive.sessions.contains(key.owner) {
            throw .invalid(field: "participant session", reason: "session \(key.owner) is not open")
        }
        let since = primitive.endUseIfEmpty(at: min(unusedSince, state.time.nowMilliseconds))
        let isUnused = since != nil
        guard unusedSince == since ?? 0,
            !isUnused || events.count < 2
        else { throw .invalid(field: "unused since", reason: "the latch does not look like it") }
        if isUnused { unused.append(UnusedLatch(sinceMilliseconds: unusedSince, name: name)) }
        guard primitive.cursors.isEmpty || lastChange == 0 || ring.newest != nil else {
            throw .invalid(field: "events", reason: "a stream needs the newest")
        }
        state.primitives.insert(Boxed(primitive), for: name)
        state.list(drainsOf: primitive, name, isThere: true)
        state.holders += queue.holderCount
        state.extraSlots += primitive.ledgerCount - 1
        return name
    }

    /// Reads and checks the ledger of a slot.
    private func readLedger(
        of number: Int, _ slot: inout Slot, _ queue: Queue, _ texts: inout [String],
        from reader: inout ByteReader
    ) throws(DecodingFailure) {
        let records: [TermRecord]
        (slot.ledger, records) = try reader.readLedger(of: number, layout: state.layout, &texts)
        try slot.check(records, heldBy: queue.holder(of: number), upTo: state)
    }

    /// Reads the slots from 1 on.
    private func readSlots(
        into extras: inout Extras, _ queue: Queue, _ texts: inout [String],
        from reader: inout ByteReader
    ) throws(DecodingFailure) {
        let count = try reader.readCount(
            "slots", minimumBytesEach: 36, limit: Limits.slotsPerLatch - 1)
        for number in 1..<count + 1 {
            var slot = Slot(
                term: try reader.read(UInt64.self, "term"),
                fencingToken: try reader.read(UInt64.self, "token"))
            try readLedger(of: number, &slot, queue, &texts, from: &reader)
            extras.slots.insert(slot, for: number)
            if let began = slot.ledger.newestBeginningMilliseconds {
                extras.newestBeginningMilliseconds = max(
                    began, extras.newestBeginningMilliseconds ?? 0)
            }
        }
    }

    /// - Parameter held: The slots of the first participants, ascending.
    private mutating func readQueue(
        of latch: LatchState, _ name: PrimitiveName, _ held: [Int], _ hasExtras: Bool,
        _ texts: inout [String], from reader: inout ByteReader
    ) throws(DecodingFailure) -> Queue {
        guard held.first == 0 || latch.value.isEmpty else {
            throw .invalid(field: "value", reason: "the latch has no holder")
        }
        guard held.count <= latch.participants.count else {
            throw .invalid(field: "held slots", reason: "there are fewer participants")
        }
        var queue = Queue()
        for (position, participant) in latch.participants.enumerated() {
            let slot = position < held.count ? held[position] : nil
            let session = try reader.read(UInt64.self, "participant session")
            let requestID = hasLeases ? try reader.read(UInt64.self, "acquisition") : 0
            var key = ParticipantKey(session: session)
            var value = slot == 0 ? latch.value : ""
            var wishes = Wishes.plain
            if requestID != 0 {
                key = ParticipantKey(
                    lease: try reader.read(UInt64.self, "lease"), requestID: requestID)
                if slot != 0 { value = try reader.readText(&texts) }
                let interval = hasExtras ? try reader.read(UInt64.self, "interval") : 0
                wishes = try Wishes(from: &reader, interval: interval, layout: state.layout)
                let index = ReplicatedState.index(ofEntryNumber:)
                guard index(session) > index(key.owner), state.hasGivenOut(session) else {
                    throw .invalid(field: "acquisition", reason: "\(session) is out of its time")
                }
                acquisitions.append((key, name))
            }
            let read = Participant(
                key: key, session: session, name: participant, value: value, wishes: wishes)
            guard read.mode.priority <= queue.lowestPriority ?? .max else {
                throw .invalid(field: "priority", reason: "the waiters are not in order")
            }
            if let slot { queue.seat(read, in: slot) } else { queue.append(read) }
        }
        return queue
    }

    private mutating func readSessions(
        of name: PrimitiveName, _ primitive: inout Primitive, _ texts: inout [String],
        from reader: inout ByteReader
    ) throws(DecodingFailure) {
        var last: SessionID = 0
        for _ in 0..<(try reader.readCount("sessions", minimumBytesEach: 60)) {
            let id = try reader.read(UInt64.self, "session")
            guard id > last, state.hasGivenOut(id) else {
                throw .invalid(field: "session", reason: "\(id) is out of order or in the future")
            }
            last = id
            let session = try reader.readSession(
                of: name, newestEvent: primitive.ring.newestNumber, hasBriefCommands: hasLeases,
                &texts)
            try session.check(id, in: state, limits)
            guard state.insert(session, for: id) else {
                throw .invalid(field: "session", reason: "\(id) occurs twice")
            }
            primitive.changeAudience { audience in
                audience.sessions.insert(id)
                for stream in session.streams {
                    let key = StreamKey(session: id, stream: stream.id)
                    audience.cursors.insert(StreamCursor(key: key, offset: stream.offset))
                }
            }
            deadlines.append(
                Expiry(session: id, deadlineMilliseconds: session.deadlineMilliseconds))
        }
    }
}
