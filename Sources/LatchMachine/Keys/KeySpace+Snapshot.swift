import DequeModule
import HashTreeCollections
import LatchCoding

// The last part of a snapshot in layout 8.
extension ReplicatedState {
    /// The latches of the keys' namespace, in order.
    private var latchesOfKeyNamespace: [(key: PrimitiveName, value: Boxed<Primitive>)] {
        let first = PrimitiveName(namespace: PrimitiveName.keyNamespace, name: "")
        return Array(IteratorSequence(primitives.from(first)).prefix { $0.key.isInKeyNamespace })
    }

    func writeKeys(to writer: inout ByteWriter) {
        let space = keySpace.value
        writer.write(space.ownsNamespace)
        for (_, latch) in latchesOfKeyNamespace { writer.write(latch.value.showsKeys) }
        writer.write(UInt32(space.ids.count))
        for (lease, id) in space.ids {
            writer.write(lease)
            writer.write(signed: id)
        }
        writer.write(UInt32(space.rows.count))
        for (key, row) in space.rows {
            writer.writeBlob(key.bytes)
            writer.write(versionOf: row.pair)
            writer.write(signed: row.seat.firstLease)
        }
        writer.write(space.history.droppedThrough)
        writer.write(UInt32(space.history.events.count))
        for event in space.history.events {
            writer.writeBlob(event.key.bytes)
            writer.write(event.revision)
            writer.write(event.current != nil)
            if let current = event.current { writer.write(versionOf: current) }
            writer.write(event.previous != nil)
            if let previous = event.previous { writer.write(versionOf: previous) }
        }
    }

    /// Reads the keys. The latches and the leases are read already.
    mutating func readKeys(from reader: inout ByteReader, _ limits: Limits) throws(DecodingFailure)
    {
        var space = KeySpace()
        space.ownsNamespace = try reader.readBool("owns namespace")
        for name in latchesOfKeyNamespace.map(\.key) where try reader.readBool("shows keys") {
            change(name) { $0.showsKeys = true }
        }
        var lastLease: LeaseID = 0
        for _ in 0..<(try reader.readCount("leases of keys", minimumBytesEach: 16)) {
            let lease = try reader.read(UInt64.self, "lease")
            let id = try reader.readSigned("id of lease")
            guard lease > lastLease, id != 0, space.leases[id] == nil else {
                throw .invalid(field: "leases of keys", reason: "they are not in order")
            }
            lastLease = lease
            space.add(lease, as: id)
        }
        var lastKey = ByteString()
        for _ in 0..<(try reader.readCount("keys", minimumBytesEach: 48, limit: limits.keysInAll)) {
            let key = try reader.readBytes("key")
            guard lastKey < key else {
                throw .invalid(field: "keys", reason: "they are not in order")
            }
            lastKey = key
            let pair = try reader.readVersion(of: key)
            let seat = Seat(key, firstLease: try reader.readSigned("first lease"))
            space.apply(KeySpace.Change(key: key, seat: seat, old: nil, new: pair))
        }
        space.history = KeyHistory(
            droppedThrough: try reader.read(UInt64.self, "dropped revision"),
            events: try reader.readArray(
                "key events", minimumBytesEach: 14, limit: limits.keyEvents
            ) { reader throws(DecodingFailure) in try reader.readKeyEvent() })
        keySpace = Boxed(space)
        try checkKeys(limits)
    }

    /// Checks that keys, leases and latches agree, and that no revision is ahead of the log.
    func checkKeys(_ limits: Limits) throws(DecodingFailure) {
        let space = keySpace.value
        var attached = 0
        for (id, attachment) in space.leases {
            guard isLiveLease(attachment.lease), space.ids[attachment.lease] == id,
                attachment.attached.count <= limits.keysPerLease,
                attachment.attached.allSatisfy({ space.rows[$0]?.pair.lease == id })
            else { throw .invalid(field: "lease", reason: "\(id) is over, or has other keys") }
            attached += attachment.attached.count
        }
        var shown = 0
        for (name, latch) in latchesOfKeyNamespace {
            let rows = space.rows(in: name)
            guard latch.value.agrees(with: rows), rows.count <= limits.participantsPerLatch else {
                throw .invalid(field: "latch", reason: "\(name) does not show its keys")
            }
            shown += rows.count
        }
        let history = space.history
        guard attached == space.rows.count, shown == attached, attached <= limits.keysInAll,
            space.rows.allSatisfy({ _, row in
                0 < row.pair.createRevision && row.pair.createRevision <= row.pair.modRevision
                    && row.pair.modRevision <= history.lastChange
            })
        else { throw .invalid(field: "keys", reason: "they disagree with leases or latches") }
        guard !history.exceeds(limits), history.lastChange <= lastApplied,
            history.events.first.map({ $0.revision > history.droppedThrough }) ?? true,
            zip(history.events, history.events.dropFirst()).allSatisfy({
                $0.revision <= $1.revision
            })
        else { throw .invalid(field: "key events", reason: "they are not in order") }
    }
}

extension ByteWriter {
    fileprivate mutating func write(versionOf pair: KeyValue) {
        writeBlob(pair.value.bytes)
        write(pair.createRevision)
        write(pair.modRevision)
        write(pair.version)
        write(signed: pair.lease)
    }
}

extension ByteReader {
    fileprivate mutating func readVersion(of key: ByteString) throws(DecodingFailure) -> KeyValue {
        KeyValue(
            key, value: try readBytes("value"),
            createRevision: try read(UInt64.self, "create revision"),
            modRevision: try read(UInt64.self, "mod revision"),
            version: try read(UInt64.self, "version"), lease: try readSigned("lease"))
    }

    fileprivate mutating func readKeyEvent() throws(DecodingFailure) -> KeyEvent {
        let key = try readBytes("key")
        return KeyEvent(
            key: key, revision: try read(UInt64.self, "revision"),
            current: try readBool("has version") ? try readVersion(of: key) : nil,
            previous: try readBool("has previous version") ? try readVersion(of: key) : nil)
    }
}
