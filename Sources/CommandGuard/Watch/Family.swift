/// Decides which processes may descend from a holder, also after its end. A value: the process
/// table is an argument. Docs/Internals/Guard.md has the argument.
struct Family {
    let holder: Descendants.Entry
    /// The processes above the holder, from its parent up to the guard.
    let ancestors: [Descendants.Entry]
    private let strangers: Set<Descendants.Identity>

    /// - Parameter hasForked: Whether the holder has ever had a child, read after `others`.
    init(
        of holder: Descendants.Entry, below ancestors: [Descendants.Entry],
        beside others: [Descendants.Entry], hasForked: Bool
    ) {
        (self.holder, self.ancestors) = (holder, ancestors)
        strangers = hasForked ? [] : Set(others.map(\.identity))
    }

    /// Returns the living processes that may be orphans of the holder.
    func suspects(in table: ProcessTable) -> [Int32] {
        let known: Set<Descendants.Identity> = Set(ancestors.map(\.identity))
        let living: [Int32] = table.entries.filter { known.contains($0.identity) }.map(\.pid)
        return table.entries.filter { one in
            guard one.isAlive, living.contains(one.parent), !living.contains(one.pid), !isOlder(one)
            else { return false }
            if strangers.contains(one.identity) { return false }
            guard let mark: ProcessTable.Mark = table.marks[one.pid] else { return true }
            return !(living.contains(mark.pid) && mark.tick > holder.startTime)
        }.map(\.pid)
    }

    private func isOlder(_ one: Descendants.Entry) -> Bool {
        guard one.startTime == holder.startTime else { return one.startTime < holder.startTime }
        // Within one tick the pids give the order. A far lower one may have wrapped around.
        return (1...32).contains(holder.pid - one.pid)
    }
}
