import LatchCoding

// The parts of layouts 9 and 10 that keep the modes, with their checks.

extension TermRecord {
    /// The flags and the drain as one byte; 0 for a plain term.
    var marks: UInt8 {
        let shared: UInt8 = (isShared ? 1 : 0) | (shortfall?.rawValue ?? 0)
        guard let drain else { return shared }
        return shared | 2 | (drain.isForced ? 4 : 0) | (drain.isPreemption ? 8 : 0)
    }

    mutating func readMarks(from reader: inout ByteReader, layout: UInt16) throws(DecodingFailure) {
        let read = try reader.read(UInt8.self, "marks")
        isShared = read & 1 != 0
        if layout >= 10 { shortfall = Shortfall(rawValue: read & (layout == 10 ? 48 : 112)) }
        if read & 2 != 0 { drain = DrainEnd(isForced: read & 4 != 0, isPreemption: read & 8 != 0) }
        guard marks == read else { throw .invalid(field: "marks", reason: "\(read) is not known") }
        if layout >= 10, ended != nil { drains = try reader.readDrainRecords() }
    }
}

extension FieldSink {
    mutating func write(_ records: [DrainRecord]) {
        write(UInt32(records.count))
        for record in records {
            write(record.kind.rawValue)
            write(record.participant)
            write(record.author)
            write(record.logTimeMilliseconds)
            write(record.wallTimeMilliseconds)
            write(record.isInPause)
            write(record.isCalledOff)
        }
    }
}

extension ByteReader {
    fileprivate mutating func readDrainRecords() throws(DecodingFailure) -> [DrainRecord] {
        try readArray("drain records", minimumBytesEach: 6, limit: DrainRecord.kept) {
            reader throws(DecodingFailure) in
            DrainRecord(
                kind: try reader.readDrainKind(), participant: try reader.readName("participant"),
                author: try reader.readName("author"),
                logTimeMilliseconds: try reader.read(UInt64.self, "log time"),
                wallTimeMilliseconds: try reader.read(UInt64.self, "wall time"),
                isInPause: try reader.readBool("is in a pause"),
                isCalledOff: try reader.readBool("is called off"))
        }
    }

    private mutating func readDrainKind() throws(DecodingFailure) -> DrainKind {
        guard let kind = DrainKind(rawValue: try read(UInt8.self, "kind of drain")) else {
            throw .invalid(field: "drain", reason: "its kind is not known")
        }
        return kind
    }

    fileprivate mutating func readDrain(
        of holder: Participant, isRevised: Bool
    ) throws(DecodingFailure) -> Drain {
        let kind: DrainKind = try readDrainKind()
        var drain: Drain = Drain(
            kind: kind, holder: holder.key,
            successor: kind == .eviction
                ? nil : (try ParticipantKey(from: &self), try readName("successor")),
            deadlineMilliseconds: try read(UInt64.self, "end of the drain"),
            author: try readName("author"), isForced: try readBool("is forced"),
            onlyAsks: kind == .preemption && holder.mode.keepsGrant)
        if isRevised, let time = try readTime("beginning of the drain") {
            drain.began = (try read(UInt64.self, "index of the drain"), time)
        }
        return drain
    }

    fileprivate mutating func readTime(_ field: StaticString) throws(DecodingFailure) -> UInt64? {
        try readBool(field) ? try read(UInt64.self, field) : nil
    }
}

extension ByteWriter {
    mutating func write(modeOf participant: Participant, isRevised: Bool) {
        write(participant.hasMode)
        guard participant.hasMode else { return }
        write(participant.mode)
        write(UInt8(participant.groupSize))
        if isRevised, participant.mode.preempts { write(participant.asksSinceMilliseconds) }
    }

    fileprivate mutating func write(time: UInt64?) {
        write(time != nil)
        if let time { write(time) }
    }

    fileprivate mutating func write(_ drain: Drain, isRevised: Bool) {
        write(drain.kind.rawValue)
        if let (key, name) = drain.successor {
            write(key)
            write(name)
        }
        write(drain.deadlineMilliseconds)
        write(drain.author)
        write(drain.isForced)
        if isRevised { write(time: drain.began?.milliseconds) }
        if let began = drain.began { write(began.index) }
    }
}

extension Wishes {
    init(from reader: inout ByteReader, interval: UInt64, layout: UInt16) throws(DecodingFailure) {
        var (mode, size) = (Mode(), 0)
        if layout >= 9, try reader.readBool("has mode") {
            (mode, size) = (try Mode(from: &reader), Int(try reader.read(UInt8.self, "group size")))
            guard mode != Mode() || size > 0 else {
                throw .invalid(field: "mode", reason: "a plain participant has none")
            }
        }
        guard !mode.keepsGrant || layout >= 10 && !mode.hearsDrain else {
            throw .invalid(field: "mode", reason: "it cannot keep its grant")
        }
        guard !mode.isExtra || layout >= 11 else {
            throw .invalid(field: "mode", reason: "it cannot be an extra run")
        }
        let since: UInt64 =
            layout >= 10 && mode.preempts ? try reader.read(UInt64.self, "asks since") : 0
        self.init(mode, intervalMilliseconds: interval, groupSize: size, asksSince: since)
    }
}

extension Extras {
    func writeModes(to writer: inout ByteWriter, _ queue: Queue, layout: UInt16) {
        writer.write(readers.idleSinceMilliseconds)
        writer.write(readers.readersBelievedUntilMilliseconds)
        writer.write(readers.writersBelievedUntilMilliseconds)
        writer.write(failures?.count ?? 0)
        if let failures {
            writer.write(UInt32(bitPattern: failures.priority))
            writer.write(failures.endMilliseconds)
            writer.write(failures.isPausing)
        }
        writer.write(UInt32(drains.count))
        for (slot, drain) in drains {
            writer.write(UInt16(slot))
            if layout >= 10 { writer.write(UInt8(drain.requests.count)) }
            for request in drain.requests { writer.write(request, isRevised: layout >= 10) }
        }
        guard layout >= 10 else { return }
        for (slot, _) in queue.holders { writer.write(drainRecords[slot] ?? [DrainRecord]()) }
        writer.write(isRevised)
        writer.write(work != nil)
        if let work { writer.write(time: work.beganMilliseconds) }
    }

    mutating func readModes(
        from reader: inout ByteReader, _ queue: Queue, layout: UInt16
    ) throws(DecodingFailure) {
        readers = ReaderMarks(
            idleSinceMilliseconds: try reader.read(UInt64.self, "idle since"),
            readersBelievedUntilMilliseconds: try reader.read(UInt64.self, "believed until"),
            writersBelievedUntilMilliseconds: try reader.read(UInt64.self, "believed until"))
        let count = try reader.read(UInt8.self, "failures")
        if count > 0 {
            failures = Failures(
                count: count, priority: Int32(bitPattern: try reader.read(UInt32.self, "priority")),
                endMilliseconds: try reader.read(UInt64.self, "end of the pause"),
                isPausing: try reader.readBool("is pausing"))
        }
        for _ in 0..<(try reader.readCount("drains", minimumBytesEach: 16)) {
            let slot = Int(try reader.read(UInt16.self, "slot"))
            guard let holder = queue.holder(of: slot), slot > drains.last?.key ?? -1
            else { throw .invalid(field: "drain", reason: "slot \(slot) cannot have it") }
            var requests: [Drain] = []
            for _ in 0..<(layout >= 10 ? try reader.read(UInt8.self, "requests") : 1) {
                requests.append(try reader.readDrain(of: holder, isRevised: layout >= 10))
            }
            let kinds: [DrainKind] = requests.map(\.kind)
            guard kinds.allSatisfy({ kinds.firstIndex(of: $0) == kinds.lastIndex(of: $0) }),
                let drain = Drain.joining(requests), drain.requests.map(\.kind) == kinds
            else { throw .invalid(field: "drain", reason: "its requests are out of order") }
            if kinds.contains(.handOver) { handOvers.insert(slot) }
            drains.insert(drain, for: slot)
        }
        guard layout >= 10 else { return }
        for (slot, _) in queue.holders {
            let records: [DrainRecord] = try reader.readDrainRecords()
            if !records.isEmpty { drainRecords.insert(records, for: slot) }
        }
        isRevised = try reader.readBool("is revised")
        if try reader.readBool("has work") {
            work = Work(beganMilliseconds: try reader.readTime("beginning of the work"))
        }
    }
}

extension Primitive {
    /// Checks that readers hold alone and have their ledgers, and the modes, drains and failures.
    func checkModes(upTo state: ReplicatedState) throws(DecodingFailure) {
        guard state.layout >= 9 else { return }
        let conflicts = queue.map {
            $0.mode.conflict(
                slots: slotCount, interval: $0.intervalMilliseconds, isInGroup: $0.groupSize > 0)
        }
        for case let conflict? in conflicts { throw .invalid(field: "mode", reason: conflict) }
        let now: UInt64 = state.time.nowMilliseconds
        guard queue.map(\.asksSinceMilliseconds).allSatisfy({ $0 <= now }),
            extras?.value.work?.beganMilliseconds ?? 0 <= now
        else { throw .invalid(field: "mode", reason: "it has a time in the future") }
        guard let extras = extras?.value else {
            guard queue.readerCount <= 1 else {
                throw .invalid(field: "readers", reason: "they have no ledgers")
            }
            return
        }
        guard queue.holders.allSatisfy({ $0.participant.mode.isShared == queue.isShared }),
            min(queue.readerCount, Limits.slotsPerLatch) <= ledgerCount,
            extras.readers.idleSinceMilliseconds <= state.time.nowMilliseconds
        else { throw .invalid(field: "readers", reason: "they do not fit the latch") }
        guard extras.failures?.count ?? 0 <= Failures.mostCounted else {
            throw .invalid(field: "failures", reason: "they are too many")
        }
        let latest = state.time.deadline(timeout: Limits.maximumDrainMilliseconds)
        for (slot, drain) in drains {
            guard let holder = queue.holder(of: slot), holder.key == drain.holder,
                drain.requests.allSatisfy({ $0.fits(holder.mode, within: now...latest) })
            else { throw .invalid(field: "drain", reason: "it does not fit slot \(slot)") }
        }
    }
}

extension Drain {
    fileprivate func fits(_ mode: Mode, within times: ClosedRange<UInt64>) -> Bool {
        guard deadlineMilliseconds <= times.upperBound, began?.milliseconds ?? 0 <= times.lowerBound
        else { return false }
        switch kind {
        case .preemption: return isForced ? mode.hearsDrain : mode.isPreemptible
        case .eviction: return !isForced
        case .handOver: return !isForced && !mode.isShared
        }
    }
}

extension ReplicatedState {
    func writeGroups(to writer: inout ByteWriter) {
        writer.write(UInt32(groups.count))
        for (first, group) in groups {
            writer.write(first)
            writer.write(UInt8(group.size))
            writer.write(UInt8(clamping: group.waiting))
            if isRevised { writer.write(time: group.completeSinceMilliseconds) }
            writer.write(group.end != nil)
            guard let end = group.end else { continue }
            writer.write(end.cause.rawValue)
            writer.write(end.isAtOnce)
            writer.write(end.hasTimedOut)
            writer.write(end.exitStatus != nil)
            if let exitStatus = end.exitStatus { writer.write(exitStatus) }
            if isRevised { writer.write(end.isAbandoned) }
            writer.write(endingGroups.contains(first))
        }
    }

    mutating func readGroups(from reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount("groups", minimumBytesEach: 19)) {
            let first = try ParticipantKey(from: &reader)
            var read = Group(
                size: Int(try reader.read(UInt8.self, "group size")),
                waiting: Int(try reader.read(UInt8.self, "waiting members")))
            guard (2...Limits.latchesPerGroup).contains(read.size), first.isOfLease,
                first.requestID <= .max - UInt64(read.size - 1), group(of: first) == nil,
                groups.last.map({ $0.key < first }) ?? true
            else { throw .invalid(field: "group", reason: "it is out of order, or of a bad size") }
            if isRevised { read.completeSinceMilliseconds = try reader.readTime("complete since") }
            guard read.completeSinceMilliseconds ?? 0 <= time.nowMilliseconds else {
                throw .invalid(field: "group", reason: "it has a time in the future")
            }
            if try reader.readBool("has ended") {
                read.end = Group.End(
                    cause: try reader.readCause(), isAtOnce: try reader.readBool("is at once"),
                    hasTimedOut: try reader.readBool("has timed out"),
                    exitStatus: try reader.readBool("has exit status")
                        ? try reader.read(UInt8.self, "exit status") : nil,
                    isAbandoned: isRevised ? try reader.readBool("is abandoned") : false)
                if try reader.readBool("is ending") { endingGroups.insert(first) }
            }
            groups.insert(read, for: first)
        }
    }

    /// Finds the latches that each group waits for.
    mutating func findLackingLatches() {
        for (first, group) in groups where group.waiting > 0 {
            let lacking: [PrimitiveName] = group.members(from: first).compactMap { key in
                guard let name = leases[key.owner]?.latches[key.requestID],
                    let ticket = primitives[name]?.value.queue.ticket(of: key)
                else { return nil }
                return Queue.slot(of: ticket) == nil ? name : nil
            }
            groups.update(first) { $0.lacking = lacking }
        }
    }

    /// Checks that groups and queues have the same members. A group is whole, or on its way out.
    func checkGroups() throws(DecodingFailure) {
        guard layout >= 9 else { return }
        var unlisted = 0
        for (_, latch) in primitives {
            unlisted += latch.value.queue.map(\.groupSize).count { $0 > 0 }
        }
        for (first, group) in groups {
            var (present, waiting, withdrawn) = (0, 0, 0)
            let lease = leases[first.owner] ?? Lease()
            for key in group.members(from: first) {
                guard lease.hasUsed(key.requestID) else { throw Self.brokenGroup }
                guard let name = lease.latches[key.requestID] else { continue }
                guard let queue = primitives[name]?.value.queue, let ticket = queue.ticket(of: key),
                    queue[ticket]?.groupSize == group.size
                else { throw Self.brokenGroup }
                present += 1
                if Queue.slot(of: ticket) == nil { waiting += 1 }
                if lease.timeLimits[key.requestID]?.finalCause != nil { withdrawn += 1 }
            }
            let isWhole = present == group.size && waiting == group.waiting && withdrawn == 0
            let isGoing = endingGroups.contains(first) || withdrawn == present
            guard present > 0, hasEnded(first.owner) || (group.end == nil ? isWhole : isGoing),
                waiting == 0 || group.end?.isAtOnce != false
            else { throw Self.brokenGroup }
            unlisted -= present
        }
        guard unlisted == 0, endingGroups.allSatisfy({ groups[$0]?.end != nil }) else {
            throw Self.brokenGroup
        }
    }

    private static var brokenGroup: DecodingFailure {
        .invalid(field: "groups", reason: "they disagree with the latches")
    }
}
