import HashTreeCollections
import LatchCoding

// The last part of a snapshot in layout 7. A lease does not list its acquisitions there, because
// the queues of the latches have them.
extension ReplicatedState {
    func writeLeases(to writer: inout ByteWriter) {
        writer.write(UInt32(leases.count - endedLeases.count))
        for (id, lease) in leases where !hasEnded(id) {
            guard let session = sessions[id] else {
                preconditionFailure("every lease has its session")
            }
            writer.write(id)
            writer.write(session.owner)
            writer.write(session.timeoutMilliseconds)
            writer.write(session.deadlineMilliseconds)
            lease.write(to: &writer, hasModes: layout >= 9)
        }
        guard layout >= 9 else { return }
        writer.write(UInt32(endedLeases.count))
        for (id, end) in endedLeases {
            writer.write(id)
            writer.write(end.cause.rawValue)
            writer.write(end.idleSinceMilliseconds)
            if layout >= 11 { writer.write(end.isCrash) }
            leases[id]?.write(to: &writer, hasModes: true)
        }
        writer.write(UInt32(doomedLatches.count))
        for (name, author) in doomedLatches {
            writer.write(name)
            writer.write(author)
        }
        writeGroups(to: &writer)
    }

    /// Reads and checks the leases, and returns their deadlines.
    ///
    /// - Parameter queued: The acquisitions in the queues of all latches.
    mutating func readLeases(
        from reader: inout ByteReader,
        with queued: inout [(key: ParticipantKey, latch: PrimitiveName)], _ limits: Limits
    ) throws(DecodingFailure) -> [Expiry] {
        var deadlines: [Expiry] = []
        for _ in 0..<(try reader.readCount("leases", minimumBytesEach: 44)) {
            let id = try reader.read(UInt64.self, "lease")
            let session = Session(
                primitive: nil, owner: try reader.readName("owner"),
                timeoutMilliseconds: try reader.read(UInt64.self, "timeout"),
                deadlineMilliseconds: try reader.read(UInt64.self, "deadline"))
            try session.check(id, in: self, limits)
            guard id > deadlines.last?.session ?? 0, hasGivenOut(id),
                insert(session, for: id)
            else {
                throw .invalid(field: "lease", reason: "\(id) is out of order or in the future")
            }
            try readLease(id, from: &reader)
            renewalsPerKilosecond += session.renewalsPerKilosecond
            deadlines.append(
                Expiry(session: id, deadlineMilliseconds: session.deadlineMilliseconds))
        }
        if layout >= 9 {
            try readUnfinished(from: &reader)
            try readGroups(from: &reader)
        }
        // In this order the tables of the leases are as dense as they can be.
        queued.sort { $0.key < $1.key }
        for (key, name) in queued {
            leases.update(key.owner) { $0.latches.insert(name, for: key.requestID) }
        }
        acquisitions = queued.count
        try checkLeases(limits)
        try checkGroups()
        findLackingLatches()
        return deadlines
    }

    private mutating func readLease(
        _ id: LeaseID, from reader: inout ByteReader
    ) throws(DecodingFailure) {
        let lease = try Lease(from: &reader, hasModes: layout >= 9)
        for (requestID, limit) in lease.timeLimits {
            let key = ParticipantKey(lease: id, requestID: requestID)
            limited.insert(LimitedAcquisition(milliseconds: limit.milliseconds, key: key))
        }
        leases.insert(lease, for: id)
    }

    /// Reads the work that later entries finish.
    private mutating func readUnfinished(from reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount("ended leases", minimumBytesEach: 33)) {
            let id = try reader.read(UInt64.self, "lease")
            let end = TermEnd(
                cause: try reader.readCause(),
                idleSinceMilliseconds: try reader.read(UInt64.self, "idle since"),
                isCrash: layout >= 11 ? try reader.readBool("is crash") : false)
            guard id > endedLeases.last?.key ?? 0, hasGivenOut(id), sessions[id] == nil,
                [.closed, .expired, .evicted].contains(end.cause),
                !end.isCrash || end.cause == .expired,
                end.idleSinceMilliseconds <= time.nowMilliseconds
            else { throw .invalid(field: "ended lease", reason: "\(id) cannot have ended so") }
            endedLeases.insert(end, for: id)
            try readLease(id, from: &reader)
        }
        for _ in 0..<(try reader.readCount("deletions under way", minimumBytesEach: 12)) {
            let name = try PrimitiveName(from: &reader)
            guard doomedLatches.last.map({ $0.key < name }) ?? true else {
                throw .invalid(field: "deletion", reason: "\(name) is out of order")
            }
            doomedLatches.insert(try reader.readName("author"), for: name)
        }
    }

    /// Checks that leases and queues have the same acquisitions, and everything that follows from
    /// the leases.
    func checkLeases(_ limits: Limits) throws(DecodingFailure) {
        var (queued, listed, timed, renewals) = (0, 0, 0, 0)
        for (name, latch) in primitives {
            for key in latch.value.queue.map(\.key) where key.isOfLease {
                guard leases[key.owner]?.latches[key.requestID] == name else {
                    throw .invalid(field: "acquisition", reason: "\(name) has one of no lease")
                }
                queued += 1
            }
        }
        for (id, lease) in leases {
            guard sessions[id]?.isLease ?? hasEnded(id), isSound(lease, id, limits) else {
                throw .invalid(field: "lease", reason: "\(id) is not in order, or past a limit")
            }
            listed += lease.latches.count
            timed += lease.timeLimits.count
            renewals += sessions[id]?.renewalsPerKilosecond ?? 0
        }
        guard queued == listed, listed == acquisitions, listed <= limits.acquisitions,
            timed == limited.count, renewals == renewalsPerKilosecond
        else { throw .invalid(field: "leases", reason: "they disagree with the latches") }
    }

    private func isSound(_ lease: Lease, _ id: LeaseID, _ limits: Limits) -> Bool {
        lease.used.count <= Lease.rangesKept && lease.used.areApart(upTo: .max)
            && lease.latches.count <= limits.acquisitionsPerLease
            && lease.latches.allSatisfy { lease.hasUsed($0.key) }
            && lease.losses.newest.allSatisfy { $0.index <= lastApplied }
            && lease.timeLimits.allSatisfy { requestID, limit in
                let key = ParticipantKey(lease: id, requestID: requestID)
                return lease.latches[requestID] != nil
                    && [nil, .expired, .evicted].contains(limit.finalCause)
                    && limited.contains(
                        LimitedAcquisition(milliseconds: limit.milliseconds, key: key))
            }
    }
}

extension Lease {
    fileprivate func write(to writer: inout ByteWriter, hasModes: Bool) {
        writer.write(used)
        writer.write(UInt32(timeLimits.count))
        for (requestID, limit) in timeLimits {
            writer.write(requestID)
            writer.write(limit.milliseconds)
            writer.write(limit.isWithdrawn)
            guard hasModes, limit.isWithdrawn else { continue }
            writer.write(limit.finalCause != nil)
            if let cause = limit.finalCause { writer.write(cause.rawValue) }
        }
        writer.write(losses.count)
        for loss in losses.newest {
            writer.write(loss.requestID)
            writer.write(loss.fencingToken)
            writer.write(loss.cause.rawValue)
            writer.write(loss.index)
        }
    }

    fileprivate init(from reader: inout ByteReader, hasModes: Bool) throws(DecodingFailure) {
        used = try reader.readRanges("used request ids")
        var last: UInt64 = 0
        for _ in 0..<(try reader.readCount("time limits", minimumBytesEach: 17)) {
            let requestID = try reader.read(UInt64.self, "request id")
            guard requestID > last else {
                throw .invalid(field: "time limits", reason: "they are not in order")
            }
            last = requestID
            var limit = TimeLimit(
                milliseconds: try reader.read(UInt64.self, "time limit"),
                isWithdrawn: try reader.readBool("is withdrawn"))
            if hasModes, limit.isWithdrawn, try reader.readBool("is final") {
                limit.finalCause = try reader.readCause()
            }
            timeLimits.insert(limit, for: requestID)
        }
        let count = try reader.read(UInt64.self, "losses")
        var newest: [Loss] = []
        for _ in 0..<min(count, UInt64(Losses.kept)) {
            newest.append(
                Loss(
                    requestID: try reader.read(UInt64.self, "request id"),
                    fencingToken: try reader.read(UInt64.self, "token"),
                    cause: try reader.readCause(), index: try reader.read(UInt64.self, "index")))
        }
        losses = Losses(count: count, newest: newest)
    }
}
