import LatchCoding

/// For each name, the log time until which a holder that was forced out may still act. A ledger
/// cannot keep that time, because it drops old terms and goes with its latch.
struct ForcedHolders: Sendable {
    private var times: SortedTable<PrimitiveName, UInt64> = SortedTable()
    /// The same rows, the earliest first.
    private var ends: SortedChunks<Alarm> = SortedChunks()
    /// The latest time that was dropped. It counts for every name, so a full table hides nobody.
    private var droppedMilliseconds: UInt64 = 0

    init() {}

    subscript(name: PrimitiveName) -> UInt64 { max(times[name] ?? 0, droppedMilliseconds) }

    mutating func note(_ name: PrimitiveName, until time: UInt64, now: UInt64, limit: Int) {
        let old: UInt64 = times.remove(name) ?? 0
        ends.remove(Alarm(milliseconds: old, name: name, slot: 0))
        insert(name, max(old, time))
        // Two rows go for one that comes, so the table shrinks without a long step.
        for _ in 0..<2 {
            guard let first: Alarm = ends.first, first.milliseconds < now || ends.count > limit
            else { return }
            ends.remove(first)
            times.remove(first.name)
            droppedMilliseconds = max(droppedMilliseconds, first.milliseconds)
        }
    }

    private mutating func insert(_ name: PrimitiveName, _ time: UInt64) {
        times.insert(time, for: name)
        ends.insert(Alarm(milliseconds: time, name: name, slot: 0))
    }

    func write(to writer: inout ByteWriter) {
        writer.write(droppedMilliseconds)
        writer.write(UInt32(times.count))
        for (name, time) in times {
            writer.write(name)
            writer.write(time)
        }
    }

    init(from reader: inout ByteReader, limit: Int) throws(DecodingFailure) {
        droppedMilliseconds = try reader.read(UInt64.self, "dropped holders")
        for _ in 0..<(try reader.readCount("forced holders", minimumBytesEach: 16, limit: limit)) {
            let name: PrimitiveName = try PrimitiveName(from: &reader)
            guard times.last.map({ $0.key < name }) ?? true else {
                throw .invalid(field: "forced holders", reason: "they are not in order")
            }
            insert(name, try reader.read(UInt64.self, "believed until"))
        }
    }
}

extension LatchMachine {
    mutating func noteForcedHolder(of name: PrimitiveName, until time: UInt64) {
        let now: UInt64 = logTimeMilliseconds
        guard state.level >= 5, time > now else { return }
        state.forcedHolders.value.note(name, until: time, now: now, limit: limits.jobs)
    }
}
