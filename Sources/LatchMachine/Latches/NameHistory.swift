/// The past of a name. Only the terms go with its latch.
package struct NameHistory: Sendable {
    package let latch: LatchView?
    package let index: UInt64
    package let logTimeMilliseconds: UInt64
    package let deletedBy: String?
    /// Oldest first.
    package let pauses: [PauseChange]
    /// The log time until which a holder that was forced out at level 5 may still act; 0 if none.
    package let overlapUntilMilliseconds: UInt64
}

extension LatchMachine {
    package func history(of name: PrimitiveName) -> NameHistory {
        let until: UInt64 = state.forcedHolders.value[name]
        return NameHistory(
            latch: view(name), index: lastApplied, logTimeMilliseconds: logTimeMilliseconds,
            deletedBy: deleter(of: name), pauses: state.jobs.value.log.changes(of: name),
            overlapUntilMilliseconds: until > logTimeMilliseconds ? until : 0)
    }
}
