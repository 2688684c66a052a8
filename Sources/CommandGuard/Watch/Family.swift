import CLatchProcess
import Foundation

/// Finds the processes that may descend from a holder, also after its end.
///
/// An orphan goes to one of its ancestors, so only their children need a look. There a mark tells
/// the holder's orphans from its siblings. Docs/Internals/Guard.md has the argument.
struct Family {
    /// The mark of a process that descends from no holder. The low 48 bits are for holders.
    static let blank: UInt64 = 0x4C44 << 48

    let holder: Descendants.Entry
    /// The processes between the holder and this one, from the parent upwards.
    private let ancestors: [Descendants.Entry]
    /// Bits that other holders have by chance can only cause a doubt.
    private let bits: UInt64 = (0..<48).shuffled().prefix(12).reduce(0) { $0 | UInt64(1) << $1 }
    /// Whether the holder and all of its descendants took the mark.
    private(set) var isMarked: Bool
    /// A fork that is under way copies the old mark, and its child shows only later.
    private(set) var sweepsLeft: Int = 5

    /// - Parameter isLate: Whether the registration has waited, while the holder was at work.
    init(of holder: Descendants.Entry, below ancestors: [Descendants.Entry], isLate: Bool) {
        self.holder = holder
        self.ancestors = ancestors
        isMarked = Self.mark(of: holder.pid) != nil
        sweep()
        do { try markEarlyOrphans(isLate: isLate) } catch { isMarked = false }
        // A holder that has ended meanwhile may have left children without a mark.
        if (try? Descendants.entry(of: holder.pid))?.isAlive != true { isMarked = false }
    }

    /// Marks the holder, the orphans that may be its own, and all their descendants.
    mutating func sweep() {
        sweepsLeft -= 1
        do {
            try markTrees([holder.pid])
            try markTrees(Children.listed(of: getpid()).filter(mayDescend))
        } catch {
            isMarked = false
        }
    }

    /// A subreaper in between may already have adopted a daemon of the holder.
    private mutating func markEarlyOrphans(isLate: Bool) throws(Descendants.Unreadable) {
        let children: [Int32] = try Children.listed(of: holder.pid)
        let line: [UInt8] = try Descendants.contents(of: "/proc/\(holder.pid)/stat") ?? []
        let fields: ArraySlice<UInt8> = line.split(separator: UInt8(ascii: ")")).last ?? []
        // Field 11 counts the page faults of collected children.
        let faults: ArraySlice<UInt8> = fields.split(separator: 32).dropFirst(8).first ?? []
        let hadChildren: Bool = !children.isEmpty || !faults.elementsEqual("0".utf8)
        guard hadChildren || SignalState.isIgnored(SIGCHLD, by: holder.pid) else { return }
        for ancestor in ancestors {
            let younger: [Int32] = try Children.listed(of: ancestor.pid).filter(mayDescend)
            try markTrees(younger.filter { isLate || getsid($0) != getsid(ancestor.pid) })
        }
    }

    private mutating func markTrees(_ roots: [Int32]) throws(Descendants.Unreadable) {
        var open: [Int32] = roots
        while isMarked, let pid: Int32 = open.popLast() {
            // A process that has lost its mark gets no new one, and stays a suspect for all.
            if let old = Self.mark(of: pid), old & bits != bits {
                isMarked = Self.setMark(old | bits, of: pid)
            }
            open += try Children.listed(of: pid)
        }
    }

    /// Returns the living processes that may descend from the ended holder. Nil: unknown.
    func suspects() -> [Int32]? {
        for _ in 0..<Descendants.mostLooks {
            guard let before: [[Int32]] = try? broods() else { return nil }
            let orphans: Set<Int32> = Set(sweepsLeft > 0 ? before[ancestors.count] : [])
            let found: [Int32] = before.joined().filter { pid in
                guard mayDescend(pid) else { return false }
                guard isMarked, !orphans.contains(pid), let mark = Self.mark(of: pid) else {
                    return true
                }
                return mark & bits == bits
            }
            // A process that has ended during the look may have left a child.
            if (try? broods()) == before { return found }
        }
        return nil
    }

    /// The children of each ancestor, and then of this process. Orphans move in that direction.
    private func broods() throws -> [[Int32]] {
        let lower: [[Int32]] = try ancestors.map { ancestor in
            let now: Descendants.Entry? = try Descendants.entry(of: ancestor.pid)
            if let now, now.identity != ancestor.identity { return [] }
            return try Children.listed(of: ancestor.pid)
        }
        return try lower + [Children.listed(of: getpid())]
    }

    private func mayDescend(_ pid: Int32) -> Bool {
        guard let entry = try? Descendants.entry(of: pid) else { return true }
        guard entry.isAlive, !ancestors.contains(where: { $0.identity == entry.identity }) else {
            return false
        }
        guard entry.startTime == holder.startTime else { return entry.startTime > holder.startTime }
        // Within one tick the pids give the order. A far lower one may have wrapped around.
        return !(0...32).contains(holder.pid - pid)
    }

    /// Returns false if the process lives and has not taken the mark.
    private static func setMark(_ mark: UInt64, of pid: Int32) -> Bool {
        if latchd_set_mark(pid, mark) == 0 || errno == ESRCH { return true }
        let ids: [UInt32] = ["Uid:", "Gid:"].compactMap {
            Descendants.words(after: $0, in: "\(pid)/status").first.flatMap { UInt32($0) }
        }
        return ids.count == 2 && latchd_set_mark_as(ids[0], ids[1], pid, mark) == 0
    }

    /// Nil if the process is hidden, or its limit was reset.
    static func mark(of pid: Int32) -> UInt64? {
        let soft: String? = Descendants.words(after: "Max file locks", in: "\(pid)/limits").first
        guard let soft, let mark = UInt64(soft), mark >> 48 == blank >> 48 else { return nil }
        return mark
    }
}
