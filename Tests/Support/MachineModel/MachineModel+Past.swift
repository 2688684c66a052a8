package import LatchMachine

// The facts that a name keeps without its latch, from level 5 on (I57).
extension MachineModel {
    /// A ``PauseChange`` that the model can make.
    struct KnownPauseChange: Equatable, Sendable {
        let name: PrimitiveName
        let kind: PauseChange.Kind
        let author, reason: String
        let wallTime, length: UInt64
    }

    mutating func logPause(
        _ kind: PauseChange.Kind, of name: PrimitiveName, by author: String, reason: String = "",
        for length: UInt64 = 0
    ) {
        guard isAtLevel5 else { return }
        pauseLog.append(
            KnownPauseChange(
                name: name, kind: kind, author: author, reason: reason, wallTime: wallTime,
                length: length))
    }

    mutating func noteForced(outOf name: PrimitiveName, until time: UInt64) {
        guard isAtLevel5, time > max(logTime, forcedUntil[name] ?? 0) else { return }
        forcedUntil[name] = time
        marks.append(.keptForcedHolder)
    }

    /// Each may have renewed just now. The client of a key does not count on its extra second.
    mutating func noteHoldersOfBackup() {
        for (name, latch) in latches.sorted(by: { $0.key < $1.key }) {
            for holder in latch.slots.compactMap(\.holder) {
                guard let timeout = tenure(of: holder, in: name)?.timeout else { continue }
                noteForced(outOf: name, until: logTime + timeout - (latch.showsKeys ? 1_000 : 0))
            }
        }
    }

    /// The session or lease of a holder; nil if it is over.
    func tenure(of holder: Participant, in name: PrimitiveName) -> Session? {
        guard latches[name]?.showsKeys == true else { return sessions[holder.key.owner] }
        let lease = etcd.keys(in: name).first.flatMap { etcd.leases[$0.pair.lease] }
        return lease.flatMap { sessions[$0] }
    }

    /// Whether this is the past of a name. A full table may give it the overlap of another name.
    package func has(_ past: NameHistory, of name: PrimitiveName) -> Bool {
        let pauses = past.pauses.map {
            KnownPauseChange(
                name: $0.name, kind: $0.kind, author: $0.author, reason: $0.reason,
                wallTime: $0.wallMilliseconds, length: $0.milliseconds)
        }
        let logged: [KnownPauseChange] = pauseLog.suffix(1_000).filter { $0.name == name }
        let own: UInt64 = forcedUntil[name].flatMap { $0 > logTime ? $0 : nil } ?? 0
        let latest: UInt64 = forcedUntil.count > limits.jobs ? forcedUntil.values.max() ?? 0 : own
        return past.deletedBy == deleters[name] && (past.latch == nil) == (latches[name] == nil)
            && pauses.elementsEqual(logged.suffix(64))
            && (own...latest).contains(past.overlapUntilMilliseconds)
    }

    func compare(pastWith machine: LatchMachine) throws(Violation) {
        for name in Set(pauseLog.map(\.name)).union(forcedUntil.keys).union(latches.keys).sorted() {
            let past = machine.history(of: name)
            try require(
                has(past, of: name), "I42 model",
                "the past of \(name) at \(index): the machine has \(past.overlapUntilMilliseconds) "
                    + "and \(past.pauses), the model \(forcedUntil[name] ?? 0) and \(pauseLog)")
        }
    }
}
