package import BinaryCoding
import DequeModule
import HashTreeCollections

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

    /// Whether the layout is 7.
    private var hasLeases: Bool { state.level > 1 }

    mutating func readState(from reader: inout ByteReader) throws(DecodingFailure) {
        let magic = try reader.readRaw(count: SnapshotLayout.magic.count, "snapshot magic")
        guard magic.elementsEqual(SnapshotLayout.magic) else {
            throw .invalid(field: "snapshot magic", reason: "these bytes are no snapshot")
        }
        let version = try reader.read(UInt16.self, "snapshot version")
        guard let layout = SnapshotLayout.versions.firstIndex(of: version) else {
            throw .invalid(field: "snapshot version", reason: "\(version) is not known here")
        }
        state.level = UInt8(layout + 1)
        reader.isCompact = hasLeases
        state.incarnation = try reader.read(UInt16.self, "incarnation")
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
        let latch = try reader.readLatch(&texts, limit: limits.longestQueue(at: state.level))
        let queue = try readQueue(of: latch, name, &texts, from: &reader)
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
        let (ledger, records) = try reader.readLedger(&texts)
        try ledger.check(records, against: latch, heldBy: queue.holder?.session, upTo: state)
        var primitive = Primitive(
            queue: queue, term: latch.term, fencingToken: latch.fencingToken,
            changedAt: lastChange, ledger: ledger)
        if newestNumber > 0 { primitive.changeAudience { $0.ring = ring } }
        let unusedSince = try reader.read(UInt64.self, "unused since")
        try readSessions(of: name, &primitive, &texts, from: &reader)
        for key in queue.map(\.key) where !key.isOfLease && !primitive.sessions.contains(key.owner)
        {
            throw .invalid(field: "participant session", reason: "session \(key.owner) is not open")
        }
        let isUnused = primitive.endUseIfEmpty(at: unusedSince)
        guard unusedSince <= (isUnused ? state.time.nowMilliseconds : 0),
            !isUnused || events.count < 2
        else { throw .invalid(field: "unused since", reason: "the latch does not look like it") }
        if isUnused { unused.append(UnusedLatch(sinceMilliseconds: unusedSince, name: name)) }
        guard primitive.cursors.isEmpty || lastChange == 0 || ring.newest != nil else {
            throw .invalid(field: "events", reason: "a stream needs the newest")
        }
        state.primitives.insert(Boxed(primitive), for: name)
        return name
    }

    private mutating func readQueue(
        of latch: LatchState, _ name: PrimitiveName, _ texts: inout [String],
        from reader: inout ByteReader
    ) throws(DecodingFailure) -> Queue {
        guard latch.holder != nil || latch.value.isEmpty else {
            throw .invalid(field: "value", reason: "the latch has no holder")
        }
        var queue = Queue()
        for participant in latch.participants {
            let session = try reader.read(UInt64.self, "participant session")
            let requestID = hasLeases ? try reader.read(UInt64.self, "acquisition") : 0
            var key = ParticipantKey(session: session)
            var value = queue.count == 0 ? latch.value : ""
            if requestID != 0 {
                key = ParticipantKey(
                    lease: try reader.read(UInt64.self, "lease"), requestID: requestID)
                if queue.count > 0 { value = try reader.readText(&texts) }
                guard session > key.owner, state.hasGivenOut(session) else {
                    throw .invalid(field: "acquisition", reason: "\(session) is out of its time")
                }
                acquisitions.append((key, name))
            }
            queue.append(Participant(key: key, session: session, name: participant, value: value))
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
            guard state.sessions.updateValue(session, forKey: id) == nil else {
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

/// These functions get the texts of one latch so far, see ``NameNumbers``.
extension ByteReader {
    fileprivate mutating func readText(
        _ texts: inout [String]
    ) throws(DecodingFailure) -> String {
        let number = try readCount("name number", minimumBytesEach: 0)
        guard number <= texts.count else {
            throw .invalid(field: "name number", reason: "\(number) was not introduced")
        }
        if number == texts.count { texts.append(try readName("name")) }
        return texts[number]
    }

    fileprivate mutating func readLatch(
        _ texts: inout [String], limit: Int = .max
    ) throws(DecodingFailure) -> LatchState {
        var latch = LatchState(
            term: try read(UInt64.self, "term"), fencingToken: try read(UInt64.self, "token"))
        latch.participants = try readArray("participants", minimumBytesEach: 4, limit: limit) {
            reader throws(DecodingFailure) in try reader.readText(&texts)
        }
        latch.holder = latch.participants.first
        latch.value = try readText(&texts)
        return latch
    }

    fileprivate mutating func readLedger(
        _ texts: inout [String]
    ) throws(DecodingFailure) -> (Ledger, [TermRecord]) {
        let idleSince = try read(UInt64.self, "idle since")
        let believedUntil = try read(UInt64.self, "believed until")
        let records = try readArray("term records", minimumBytesEach: 90, limit: Ledger.kept) {
            reader throws(DecodingFailure) in
            TermRecord(
                holder: try reader.readText(&texts), term: try reader.read(UInt64.self, "term"),
                fencingToken: try reader.read(UInt64.self, "token"),
                session: try reader.read(UInt64.self, "session"), began: try reader.readEdge(),
                ended: try reader.readBool("has ended") ? try reader.readEdge() : nil,
                endedBy: try reader.readName("ended by"),
                gapMilliseconds: try reader.read(UInt64.self, "gap"),
                overlapBoundMilliseconds: try reader.read(UInt64.self, "overlap bound"),
                chain: try reader.read(UInt64.self, "chain"))
        }
        return (
            Ledger(records: records, idleSince: idleSince, believedUntil: believedUntil), records
        )
    }

    mutating func readCause() throws(DecodingFailure) -> Cause {
        let raw = try read(UInt8.self, "cause")
        guard let cause = Cause(rawValue: raw) else {
            throw .invalid(field: "cause", reason: "\(raw) is not known")
        }
        return cause
    }

    mutating func readRanges(_ field: StaticString) throws(DecodingFailure) -> [VoidRange] {
        try readArray(field, minimumBytesEach: 16) { reader throws(DecodingFailure) in
            VoidRange(
                first: try reader.read(UInt64.self, field),
                last: try reader.read(UInt64.self, field))
        }
    }

    private mutating func readEdge() throws(DecodingFailure) -> TermEdge {
        TermEdge(
            cause: try readCause(), index: try read(UInt64.self, "edge index"),
            raftTerm: try read(UInt64.self, "Raft term"),
            logTimeMilliseconds: try read(UInt64.self, "edge log time"),
            wallTimeMilliseconds: try read(UInt64.self, "edge wall time"))
    }

    fileprivate mutating func readSession(
        of name: PrimitiveName, newestEvent: UInt64, hasBriefCommands: Bool, _ texts: inout [String]
    ) throws(DecodingFailure) -> Session {
        var session = Session(
            primitive: name, owner: try readText(&texts),
            timeoutMilliseconds: try read(UInt64.self, "timeout"),
            deadlineMilliseconds: try read(UInt64.self, "deadline"))
        session.lastRequestID = try read(UInt64.self, "last request id")
        session.acknowledgedRequestID = try read(UInt64.self, "acknowledged request id")
        session.answers = try readArray("answers", minimumBytesEach: 23) {
            reader throws(DecodingFailure) in
            StoredAnswer(
                requestID: try reader.read(UInt64.self, "answered request id"),
                command: try reader.readCommand(&texts),
                result: try reader.readResult(mayBeBrief: hasBriefCommands, &texts))
        }
        session.early = try readArray("early commands", minimumBytesEach: 21) {
            reader throws(DecodingFailure) in
            EarlyCommand(
                requestID: try reader.read(UInt64.self, "early request id"),
                command: try reader.readCommand(&texts),
                isBrief: hasBriefCommands ? try reader.readBool("is brief") : false)
        }
        session.streams = try readArray("streams", minimumBytesEach: 33) {
            reader throws(DecodingFailure) in try reader.readStream(newestEvent: newestEvent)
        }
        session.voids = try readRanges("voids")
        return session
    }

    private mutating func readCommand(
        _ texts: inout [String]
    ) throws(DecodingFailure) -> SessionCommand {
        try SessionCommand(
            code: try read(UInt8.self, "session command"), number: try read(UInt64.self, "number"),
            text: try readText(&texts))
    }

    private mutating func readResult(
        mayBeBrief: Bool, _ texts: inout [String]
    ) throws(DecodingFailure) -> CommandResult {
        let raw = try read(UInt8.self, "kind of answer")
        switch SnapshotLayout.Result(rawValue: raw) {
        case .latched:
            let index = try read(UInt64.self, "index")
            return .latched(try readLatch(&texts), index: index)
        case .applied where mayBeBrief: return .applied(index: try read(UInt64.self, "index"))
        case .applied, nil: throw .invalid(field: "kind of answer", reason: "\(raw) is not known")
        case .refused: break
        }
        let code = try read(UInt8.self, "rejection")
        let text = try readText(&texts)
        guard let rejection = Rejection(code: code, text: text) else {
            throw .invalid(field: "rejection", reason: "\(code) is never stored")
        }
        return .refused(rejection)
    }

    private mutating func readStream(
        newestEvent: UInt64
    ) throws(DecodingFailure) -> EventStream {
        var stream = EventStream(
            id: try read(UInt64.self, "stream"), openIndex: try read(UInt64.self, "open index"),
            baseEvent: try read(UInt64.self, "base event"), hasInitial: try readBool("initial"))
        stream.acknowledgedResponseID = try read(UInt64.self, "acknowledged response id")
        guard stream.baseEvent <= newestEvent, !stream.hasInitial || stream.baseEvent > 0,
            stream.acknowledgedResponseID <= stream.lastResponseID(newestEvent: newestEvent)
        else {
            throw .invalid(field: "stream", reason: "it is ahead of its latch")
        }
        return stream
    }
}
