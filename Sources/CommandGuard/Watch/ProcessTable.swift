import CLatchProcess
import Foundation

/// The ancestors of a holder and their children. An orphan of the holder can be nowhere else.
struct ProcessTable {
    /// Says that a process comes from a fork of `pid` at or after `tick`. It is kept in the soft
    /// `RLIMIT_LOCKS`, which a child inherits and Linux does not enforce.
    struct Mark {
        let pid: Int32
        let tick: UInt64
    }

    /// The bits of a limit above the 22 of the pid and the 36 of the tick.
    private static let sign: UInt64 = 0x15

    var entries: [Descendants.Entry] = []
    var marks: [Int32: Mark] = [:]

    /// Returns nil if `/proc` shows no steady picture.
    static func read(around ancestors: [Descendants.Entry]) -> ProcessTable? {
        for _ in 0..<Descendants.mostLooks {
            guard let before: [[Int32]] = try? broods(of: ancestors) else { return nil }
            var table: ProcessTable = ProcessTable()
            for (ancestor, brood) in zip(ancestors, before) where !brood.isEmpty {
                table.entries.append(ancestor)
                for pid in brood {
                    // A hidden process counts as young and alive.
                    let seen: Descendants.Entry? = try? Descendants.entry(of: pid)
                    table.entries.append(
                        .init(
                            pid: pid, parent: ancestor.pid, group: 0,
                            startTime: seen?.startTime ?? .max, isAlive: seen?.isAlive ?? true))
                    table.marks[pid] = mark(of: pid)
                }
            }
            // A process that has ended during the look may have left a child.
            if (try? broods(of: ancestors)) == before { return table }
        }
        return nil
    }

    /// Marks the ancestors of a new holder, and looks at its past. The last `own` are of latchctl.
    static func family(of holder: Descendants.Entry, below ancestors: [Descendants.Entry], own: Int)
        -> Family
    {
        // Only a mark from a later tick counts.
        if holder.startTime >= BootTime.now.ticks { usleep(10_000) }
        for ancestor in ancestors.dropLast(own) { setMark(of: ancestor.pid) }
        let others: [Descendants.Entry] = ((try? broods(of: ancestors)) ?? []).dropLast(own)
            .joined()
            .compactMap { try? Descendants.entry(of: $0) }.filter {
                $0.startTime >= holder.startTime
            }
        let isAlone: Bool =
            (try? Children.listed(of: holder.pid)) == []
            && !SignalState.isIgnored(SIGCHLD, by: holder.pid)
        let now: Descendants.Entry? = try? Descendants.entry(of: holder.pid)
        return Family(
            of: holder, below: ancestors, beside: others,
            hasForked: !isAlone || now?.isAlive != true || now?.hasCollected != false)
    }

    /// Reads the children from below, because orphans move upwards.
    private static func broods(of ancestors: [Descendants.Entry]) throws -> [[Int32]] {
        try ancestors.map { ancestor in
            let now: Descendants.Entry? = try Descendants.entry(of: ancestor.pid)
            if let now, now.identity != ancestor.identity { return [] }
            return try Children.listed(of: ancestor.pid)
        }
    }

    /// A failure only leaves a doubt.
    static func setMark(of pid: Int32) {
        let limit: UInt64 = sign << 58 | UInt64(pid) << 36 | BootTime.now.ticks % (1 << 36)
        guard latchd_set_mark(pid, limit) != 0, geteuid() == 0 else { return }
        let ids: [UInt32] = ["Uid:", "Gid:"].compactMap {
            Descendants.words(after: $0, in: "\(pid)/status").first.flatMap { UInt32($0) }
        }
        if ids.count == 2 { _ = latchd_set_mark_as(ids[0], ids[1], pid, limit) }
    }

    private static func mark(of pid: Int32) -> Mark? {
        let soft: String? = Descendants.words(after: "Max file locks", in: "\(pid)/limits").first
        guard let soft, let limit = UInt64(soft), limit >> 58 == sign else { return nil }
        return Mark(pid: Int32((limit >> 36) % (1 << 22)), tick: limit % (1 << 36))
    }
}
