import ClusterHarness
import ClusterSharing
import Foundation
import SeededRandom
import Testing

@Suite("Every verb of latchctl while nodes are being killed (O-rows)", .working)
struct VerbsUnderKillsTests {
    /// `LATCH_VERB_ROUNDS` is the number of rounds. Each round runs every verb.
    private static let rounds =
        ProcessInfo.processInfo.environment["LATCH_VERB_ROUNDS"].flatMap { Int($0) }
        ?? effort(short: 1, long: 4)
    private static let seed =
        ProcessInfo.processInfo.environment["LATCH_SEED"].flatMap { UInt64($0) }
        ?? UInt64.random(in: 0..<1_000_000)

    @Test("every verb works while one node at a time is down, and nobody loses a place")
    func verbs() async throws {
        print("verbs under kills: \(Self.rounds) rounds, LATCH_SEED=\(Self.seed)")
        try await TestCluster.withCluster(timing: .quick) { cluster in
            let tool = Tool(cluster)
            let first = try tool.start(["hold", "job", "--participant", "alpha", "--ttl", "10m"])
            try await first.wait(for: "HOLDING token")
            let second = try tool.start(["hold", "job", "--participant", "beta", "--ttl", "10m"])
            try await second.wait(for: "waiting, behind alpha")
            let watch = try tool.start(["watch", "job"])
            try await watch.wait(for: "held by")

            let kills = try await Self.underKills(of: cluster) {
                for round in 0..<Self.rounds {
                    try await lookAround(tool)
                    try await passOn(tool)
                    try await evictOne(tool, round)
                    try await runOne(tool, round)
                }
            }
            print("verbs under kills: \(kills) kills")
            #expect(kills >= max(1, Self.rounds / 2))

            for process in [first, second, watch] {
                #expect(process.isRunning, "\(process.output)")
                #expect(!process.output.contains("LOST"), "\(process.output)")
            }
            try await expectWholeHistory(tool)
            for process in [first, second, watch] {
                process.send(SIGINT)
                try await #expect(process.exit() == 0)
            }
        }
    }

    /// Runs `body` while nodes are killed. Returns the number of kills.
    private static func underKills(
        of cluster: TestCluster, _ body: () async throws -> Void
    ) async throws -> Int {
        let nemesis = Task { try await Self.nemesis(cluster) }
        do {
            try await body()
        } catch {
            // Wait for the nemesis, which may be starting a node. The cluster must not end
            // before that.
            nemesis.cancel()
            _ = await nemesis.result
            throw error
        }
        nemesis.cancel()
        return try await nemesis.value
    }

    /// Kills one node after the other, the leader or a follower, while all others run. Returns
    /// the number of kills.
    private static func nemesis(_ cluster: TestCluster) async throws -> Int {
        var chance = SplitMix(seed: seed)
        var kills = 0
        while !Task.isCancelled {
            let victim = Int.random(in: 1...3, using: &chance)
            await cluster.kill(victim)
            kills += 1
            let downtime = Int.random(in: 0...400, using: &chance)
            // Start the node even if the test is over, because the last checks need all nodes.
            try await Task { try await Task.sleep(for: .milliseconds(downtime)) }.value
            try await cluster.start(victim)
            try await Task { _ = try await cluster.catchUp(victim) }.value
        }
        return kills
    }

    private func lookAround(_ tool: Tool) async throws {
        for (verb, names) in [
            ("get", ["alpha", "beta"]), ("queue", ["alpha", "beta"]), ("history", ["alpha"]),
            ("why", ["alpha"]),
        ] {
            let looked = try await tool.run([verb, "job"])
            #expect(looked.code == 0, "\(verb): \(looked.text)")
            #expect(names.allSatisfy(looked.text.contains), "\(verb): \(looked.text)")
        }
        let list = try await tool.run(["list"])
        #expect(list.code == 0 && list.text.contains("job"), "\(list.text)")
        // Exit code 2 means that there is no leader at this moment, or a warning.
        for verb in ["status", "doctor"] {
            let told = try await tool.run([verb])
            #expect([0, 2].contains(told.code), "\(verb): \(told.text)")
            #expect(!told.text.isEmpty)
        }
    }

    /// An operator passes the latch to the waiting participant, once.
    private func passOn(_ tool: Tool) async throws {
        let before = try await newest(tool)
        let next = before.holder == "alpha" ? "beta" : "alpha"
        let handover = try await tool.run(
            ["handover", "job", next, "--token", before.fencing_token])
        if handover.code != 0 {
            // The answer was lost with a node. The change was made once or not at all.
            expectUnknown(handover)
        }
        let after = try await newest(tool)
        let isDone = after.term == before.term + 1 && after.holder == next
        #expect(isDone || handover.code != 0 && after.term == before.term, "\(after)")
    }

    private func expectUnknown(_ result: (code: Int32, text: String)) {
        let isTold = ["may have done it", "whether it was done"].contains {
            result.text.contains($0)
        }
        #expect(result.code == 1 && isTold, "\(result.text)")
    }

    /// Evicts a waiting participant, which must learn of it and end.
    private func evictOne(_ tool: Tool, _ round: Int) async throws {
        let name = "c\(round)"
        let third = try tool.start(["hold", "job", "--participant", name, "--ttl", "10m"])
        try await third.wait(for: " and 1 other")
        let evict = try await tool.run(["evict", "job", name])
        if evict.code != 0 { expectUnknown(evict) }
        try await #expect(third.exit() == 3, "\(third.output)")
        let queue = try await tool.run(["queue", "job"])
        #expect(queue.code == 0 && !queue.text.contains(name), "\(queue.text)")
    }

    /// Runs a command under a latch of its own, and then deletes the latch.
    private func runOne(_ tool: Tool, _ round: Int) async throws {
        let name = "side-\(round)"
        let run = try await tool.run(
            ["run", name, "--ttl", "10m", "--", "sh", "-c", "exit 7"])
        #expect(run.code == 7, "\(run.text)")
        let gone = try await tool.run(["delete", name, "--yes"])
        #expect(gone.code == 0, "\(gone.text)")
        let get = try await tool.run(["get", name])
        #expect(get.code == 4, "\(get.text)")
    }

    private struct Term: Decodable {
        let term: UInt64
        let fencing_token: String
        let holder: String
    }

    private func terms(_ tool: Tool) async throws -> [Term] {
        struct History: Decodable { let terms: [Term] }
        let history = try await tool.run(["history", "job", "--json", "--last", "64"])
        return try JSONDecoder().decode(History.self, from: Data(history.text.utf8)).terms
    }

    private func newest(_ tool: Tool) async throws -> Term {
        let terms = try await terms(tool)
        return try #require(terms.max { $0.term < $1.term })
    }

    /// Checks that terms follow each other without a gap, and that their tokens grow.
    private func expectWholeHistory(_ tool: Tool) async throws {
        let terms = try await terms(tool).sorted { $0.term < $1.term }
        #expect(terms.map(\.term) == Array(1...UInt64(terms.count)))
        let tokens = terms.compactMap { UInt64($0.fencing_token) }
        #expect(tokens.count == terms.count && zip(tokens, tokens.dropFirst()).allSatisfy(<))
    }
}
