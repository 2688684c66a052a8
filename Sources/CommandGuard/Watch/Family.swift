/// Decides which processes may descend from a holder, also after its end. A value: the process
/// table is an argument. Docs/Internals/Guard.md has the argument.
struct Family {
    let holder: Descendants.Entry
    /// The processes above the holder, from its parent up to the guard.
    let ancestors: [Descendants.Entry]
    /// The pids that other processes had at `since`, when the holder had never had a child.
    private var strangers: Set<Int32> = []
    private let since: UInt64

    /// - Parameters:
    ///   - own: So many of the last ancestors belong to latchctl.
    ///   - broods: The children of each ancestor at `tick`.
    ///   - hasForked: Whether the holder has ever had a child, read after `broods`.
    init(
        of holder: Descendants.Entry, below ancestors: [Descendants.Entry], own: Int,
        at tick: UInt64, broods: [[Int32]], hasForked: Bool
    ) {
        (self.holder, self.ancestors, since) = (holder, ancestors, tick)
        if !hasForked { strangers = Set(broods.dropLast(own).joined()) }
    }

    /// Returns the living processes that may be orphans of the holder.
    func suspects(in table: ProcessTable) -> [Int32] {
        let known: Set<Descendants.Identity> = Set(ancestors.map(\.identity))
        let living: [Int32] = table.entries.filter { known.contains($0.identity) }.map(\.pid)
        return table.entries.filter { one in
            guard one.isAlive, living.contains(one.parent), !living.contains(one.pid), !isOlder(one)
            else { return false }
            if strangers.contains(one.pid), one.startTime <= since { return false }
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
