import Foundation
import RaftCore
import RaftSimulation
import SeededRandom
import Testing

/// The numbers that the environment can set for a run.
enum Wish {
    static func number(_ name: String) -> UInt64? {
        ProcessInfo.processInfo.environment[name].flatMap(UInt64.init)
    }

    /// Runs only this seed, with its whole trace.
    static var seed: UInt64? { number("LATCH_SEED") }
    /// The number of seeds.
    static var seedCount: UInt64 { number("LATCH_SEEDS") ?? effort(short: 8, long: 100) }
    /// The first seed. Those before 5 take long.
    static var firstSeed: UInt64 { number("LATCH_FIRST_SEED") ?? effort(short: 5, long: 1) }
}

@Suite("Simulation", .serialized)
struct SimulationTests {
    @Test("no seed breaks an invariant, and every cluster recovers (I1–I10, I12–I60)")
    func seeds() async throws {
        TrapReport.install()
        if let seed = Wish.seed { return try Simulation(seed: seed, mode: .printed).run() }
        let first = Wish.firstSeed
        let summary = await SeedRunner().run(seeds: first..<(first + Wish.seedCount), lanes: 2)
        for other in summary.failures.dropFirst() {
            print("seed \(other.seed): \(other.violation)")
        }
        if let failure = summary.failures.first { throw failure.shrunk() }
        #expect(summary.seeds == Int(Wish.seedCount))
        #expect(summary.marks.leakedSeeds == 0)
        let missing = summary.marks.unreached
        print(
            "\(summary.seeds) seeds, \(summary.marks.turns) turns, \(summary.marks.commits) commits, "
                + "marks not reached: \(missing.map(\.name).joined(separator: ", "))")
        guard Wish.seedCount >= 8 else { return }
        let share = Wish.seedCount >= 100 ? 10 : 2
        #expect(missing.count * share <= Mark.allCases.count, "the generator grew soft")
    }

    @Test(
        "a cluster works while its disks or links stay slow, or its disks stand still (I59, I60)",
        arguments: [
            (Trial.Fault.slowDisks, Mark.electedOnSlowDisks), (.slowLinks, .electedOnSlowLinks),
            (.stalledDisks, .electedAfterStall),
        ])
    func trial(fault: Trial.Fault, mark: Mark) throws {
        let found: UInt64? = (1...1_000).first {
            Trial.takes($0) && Simulation(seed: $0).options.trial?.fault == fault
                && Simulation(seed: $0).options.serverCount >= 3
        }
        let simulation: Simulation = Simulation(seed: try #require(found))
        try simulation.run()
        #expect(simulation.marks.count(mark) > 0)
    }

    @Test("the modes keep their promises while a cluster goes from version 3 to 4 (I37, I54–I56)")
    func upgradeUnderModes() throws {
        let count = min(max(1, Int(Wish.seedCount / 8)), 20)
        var found = 0
        for seed: UInt64 in 1...10_000 where found < count {
            let simulation = Simulation(seed: seed)
            guard simulation.options.members.olderLevel == 3,
                !simulation.options.clients.themes.isEmpty
            else { continue }
            found += 1
            try simulation.run()
        }
        #expect(found == count)
    }

    @Test(
        "a cluster grants nothing in a pause, and has no jobs before version 4 (I37, I57, I58)",
        arguments: [3, 4] as [UInt8])
    func jobs(level: UInt8) throws {
        var options = SwarmOptions()
        (options.clients.count, options.clients.leases, options.clients.hasJobs) = (1, 2, true)
        (options.clients.latchNames, options.clients.sessionTimeoutMilliseconds) = (1, 200...400)
        (options.members.knownLevel, options.faultMilliseconds) = (level, level == 4 ? 2_000 : 300)
        let simulation = Simulation(
            seed: 2, options: options, generator: SeededGenerator(seed: 2), mode: .hashOnly)
        try simulation.run()
        #expect(simulation.marks.count(level == 4 ? .toldGrantAfterPause : .jobBeforeUpgrade) > 0)
    }

    @Test(
        "the same seed twice is the same run (I21)",
        arguments: effort(short: [8], long: [1, 2, 3, 5, 8, 13, 21, 34]) as [UInt64])
    func determinism(seed: UInt64) throws {
        let first = Simulation(seed: seed)
        try first.run()
        let second = Simulation(seed: seed, mode: .recent(60))
        try second.run()
        #expect(first.trace.hash == second.trace.hash)
        #expect(first.marks.turns == second.marks.turns)
    }

    @Test(
        "a node that joins a restored cluster has a true backup at once (I48), and the run is freed"
    )
    func emptyBackup() throws {
        var options = SwarmOptions()
        (options.hasBackup, options.hasAmbushes, options.faultMilliseconds) = (true, true, 600)
        (options.members.joinLimit, options.members.join) = (1, 1)
        (options.clients.leases, options.clients.observers) = (1, 1)
        options.clients.sessionTimeoutMilliseconds = 60...300
        func run() throws -> () -> Int {
            let simulation = Simulation(
                seed: 1, options: options, generator: SeededGenerator(seed: 1), mode: .hashOnly)
            try simulation.run()
            #expect(simulation.marks.count(.backupOfEmptyNode) > 0)
            let survivors = simulation.census()
            withExtendedLifetime(simulation) { #expect(survivors() > 0) }
            return survivors
        }
        #expect(try run()() == 0)
    }

    @Test("seeds that are kept because they failed pass (Kept.txt)")
    func kept() throws {
        let file = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "Kept.txt")
        let lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n")
            .filter { !$0.hasPrefix("#") }
        #expect(!lines.isEmpty)
        for line in lines.suffix(effort(short: 3, long: lines.count)) {
            let parts = line.split(separator: "|", maxSplits: 3).map {
                $0.trimmingCharacters(in: .whitespaces)
            }
            try #require(parts.count == 4, "\(line)")
            let seed = try #require(UInt64(parts[0]), "\(line)")
            let mask = try #require(SwarmMask(parts[1]), "\(line)")
            do {
                try Simulation(seed: seed, mask: mask).run()
            } catch {
                Issue.record("\(line): \(error)")
            }
        }
    }

    @Test("a mask is written and read alike")
    func masks() throws {
        for text in ["none", "loss,crash", "clients=1,ms=400", "delay,retire,clients=2"] {
            let mask = try #require(SwarmMask(text))
            #expect(SwarmMask(mask.description) == mask)
        }
        #expect(SwarmMask("rain") == nil)
    }
}
