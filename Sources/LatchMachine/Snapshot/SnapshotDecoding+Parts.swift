import LatchCoding

/// The decoding of the parts of a latch. These functions get the texts of one latch so far, see
/// ``NameNumbers``.
extension ByteReader {
    mutating func readText(
        _ texts: inout [String]
    ) throws(DecodingFailure) -> String {
        let number = try readCount("name number", minimumBytesEach: 0)
        guard number <= texts.count else {
            throw .invalid(field: "name number", reason: "\(number) was not introduced")
        }
        if number == texts.count { texts.append(try readName("name")) }
        return texts[number]
    }

    mutating func readLatch(
        _ texts: inout [String], limit: Int = .max
    ) throws(DecodingFailure) -> LatchState {
        var latch = LatchState(
            term: try read(UInt64.self, "term"), fencingToken: try read(UInt64.self, "token"))
        latch.participants = try readArray("participants", minimumBytesEach: 4) {
            reader throws(DecodingFailure) in try reader.readText(&texts)
        }
        if latch.participants.count > 1, latch.participants[0].isEmpty {
            latch.participants.removeFirst()
        } else {
            latch.holder = latch.participants.first
        }
        guard latch.participants.count <= limit else {
            throw .tooLong(
                field: "participants", length: UInt64(latch.participants.count), limit: limit)
        }
        latch.value = try readText(&texts)
        return latch
    }

    /// Reads the extras of a latch without its slots, and the numbers of the held ones.
    mutating func readExtras() throws(DecodingFailure) -> (Extras?, [Int]) {
        let extras = Extras(
            slotCount: Int(try read(UInt16.self, "slots")),
            intervalEndMilliseconds: try read(UInt64.self, "interval end"))
        let held = try readArray("held slots", minimumBytesEach: 2, limit: Limits.slotsPerLatch) {
            reader throws(DecodingFailure) in Int(try reader.read(UInt16.self, "slot"))
        }
        guard (1...Limits.slotsPerLatch).contains(extras.slotCount),
            zip(held, held.dropFirst() + [Limits.slotsPerLatch]).allSatisfy(<)
        else { throw .invalid(field: "held slots", reason: "they are not in order, or too many") }
        return (extras, held)
    }

    mutating func readLedger(
        of slot: Int, layout: UInt16, _ texts: inout [String]
    ) throws(DecodingFailure) -> (Ledger, [TermRecord]) {
        let hasStatuses = layout >= 8
        let idleSince = try read(UInt64.self, "idle since")
        let believedUntil = try read(UInt64.self, "believed until")
        let records = try readArray("term records", minimumBytesEach: 90, limit: Ledger.kept) {
            reader throws(DecodingFailure) in
            var record = TermRecord(
                holder: try reader.readText(&texts), term: try reader.read(UInt64.self, "term"),
                fencingToken: try reader.read(UInt64.self, "token"),
                session: try reader.read(UInt64.self, "session"), began: try reader.readEdge(),
                ended: try reader.readBool("has ended") ? try reader.readEdge() : nil,
                endedBy: try reader.readName("ended by"),
                gapMilliseconds: try reader.read(UInt64.self, "gap"),
                overlapBoundMilliseconds: try reader.read(UInt64.self, "overlap bound"),
                chain: try reader.read(UInt64.self, "chain"), slotNumber: UInt16(slot),
                exitStatus: (hasStatuses ? try reader.readBool("has exit status") : false)
                    ? try reader.read(UInt8.self, "exit status") : nil)
            if layout >= 9 { try record.readMarks(from: &reader, layout: layout) }
            return record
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

    mutating func readSession(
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
