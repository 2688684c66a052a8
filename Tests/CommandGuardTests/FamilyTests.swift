import SeededRandom
import Testing

@testable import CommandGuard

/// A kernel with few pids, which knows who has forked whom. Process 1 is the guard.
private struct Kernel {
    struct Process {
        var parent: Int32
        var start: UInt64
        var mark: ProcessTable.Mark?
        var isOfHolder = false
        var adopts = false
        var hasForked = false
    }

    var all: [Int32: Process] = [1: Process(parent: 0, start: 0, adopts: true)]
    var tick: UInt64 = 1
    private var last: Int32 = 1

    var pids: [Int32] { all.keys.sorted() }
    var table: ProcessTable {
        ProcessTable(entries: pids.map(entry), marks: all.compactMapValues(\.mark))
    }

    func entry(_ pid: Int32) -> Descendants.Entry {
        .init(
            pid: pid, parent: all[pid]?.parent ?? 0, group: 0, startTime: all[pid]?.start ?? 0,
            isAlive: true)
    }

    func ancestors(of pid: Int32) -> [Int32] {
        Array(sequence(first: pid) { all[$0]?.parent }.dropFirst().dropLast())
    }

    @discardableResult
    mutating func fork(_ pid: Int32) -> Int32 {
        repeat { last = last % 80 + 1 } while all[last] != nil
        all[last] = Process(
            parent: pid, start: tick, mark: all[pid]?.mark, isOfHolder: all[pid]?.isOfHolder == true
        )
        all[pid]?.hasForked = true
        return last
    }

    mutating func end(_ pid: Int32) {
        let heir = ancestors(of: pid).first { all[$0]?.adopts == true } ?? 1
        for child in pids where all[child]?.parent == pid { all[child]?.parent = heir }
        all[pid] = nil
    }

    mutating func mark(_ pid: Int32) { all[pid]?.mark = .init(pid: pid, tick: tick) }

    mutating func register(_ holder: Int32) -> Family {
        let line = ancestors(of: holder)
        tick += 1
        for pid in line.dropLast() { mark(pid) }
        return Family(
            of: entry(holder), below: line.map(entry), beside: table.entries,
            hasForked: all[holder]?.hasForked != false)
    }

    mutating func play(_ steps: UInt64, _ dice: inout SplitMix, sparing spared: Int32) {
        for _ in 0..<dice.next(below: steps) {
            guard let pid = pids.dropFirst().randomElement(using: &dice) else { return }
            switch dice.next(below: 12) {
            case 0...3: if all.count < 12 { fork(pid) }
            case 4...6: if pid != spared { end(pid) }
            case 7, 8: mark(pid)
            case 9: all[pid]?.adopts = true
            case 10: all[pid]?.mark = nil
            default:  // default: open set (numbers)
                // Other programs use pids meanwhile.
                (tick, last) = (tick + 1, [1, 78, last][Int(dice.next(below: 3))])
            }
        }
    }
}

@Suite("The descendants of a crashed holder")
struct FamilyTests {
    @Test("each living descendant is a suspect, or is below one")
    func noDescendantIsCleared() throws {
        var orphans = 0
        for seed: UInt64 in 0..<3_000 {
            var (kernel, dice) = (Kernel(), SplitMix(seed: seed))
            let program = kernel.fork(1)
            kernel.play(16, &dice, sparing: program)
            let holder = kernel.fork(kernel.pids.dropFirst().randomElement(using: &dice) ?? 1)
            kernel.all[holder]?.isOfHolder = true
            kernel.play(24, &dice, sparing: holder)
            let family = kernel.register(holder)
            kernel.play(60, &dice, sparing: holder)
            kernel.end(holder)
            kernel.play(16, &dice, sparing: 0)
            let suspects = family.suspects(in: kernel.table)
            for pid in kernel.pids where kernel.all[pid]?.isOfHolder == true {
                orphans += 1
                let isFound = ([pid] + kernel.ancestors(of: pid)).contains { suspects.contains($0) }
                try #require(isFound, "seed \(seed), process \(pid)")
            }
        }
        #expect(orphans > 1_000)
    }

    @Test("the other workers of a server are no suspects", arguments: [false, true])
    func workersAreCleared(afterHelper: Bool) {
        var kernel = Kernel()
        let master = kernel.fork(1)
        kernel.fork(master)
        let holder = kernel.fork(master)
        if afterHelper {
            kernel.end(kernel.fork(holder))
            kernel.tick += 1
            kernel.mark(master)
        }
        kernel.fork(master)
        let family = kernel.register(holder)
        kernel.end(holder)
        kernel.fork(master)
        #expect(family.suspects(in: kernel.table).isEmpty)
    }
}
