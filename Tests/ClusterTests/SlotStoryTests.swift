import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LocalMachine
import SwiftProtobuf
import Testing

@testable import LatchClient

@Suite("Slots and intervals with real nodes", .waiting)
struct SlotStoryTests {
    private func withClient(_ body: (Tool, LatchCluster) async throws -> Void) async throws {
        try await SharedCluster.withClient { try await body(Tool($0), $1) }
    }

    @Test("three workers get three slots, the fourth gets the freed one, and nobody a fourth")
    func workers() async throws {
        try await withClient { tool, client in
            var workers: [NodeProcess] = []
            defer { for worker in workers { worker.kill() } }
            let command = "echo works in $LATCHD_SLOT of $LATCHD_SLOTS; exec sleep 600"
            for number in 0..<4 {
                let name = "w\(number)"
                let worker = try tool.start(
                    [
                        "run", "shards", "--slots", "3", "--participant", name, "--publish",
                        name, "--ttl", "10m", "--", "sh", "-c", command,
                    ])
                workers.append(worker)
                let text = number < 3 ? "works in \(number) of 3" : " and 2 others"
                try await worker.wait(for: text)
            }
            try await #expect(
                client.latch("shards").holders.map(\.value) == ["w0", "w1", "w2"])
            try await #expect(client.allLatches(prefix: "shards").map(\.holders.count) == [3])

            func expect(_ words: String, _ code: Int32, _ texts: String...) async throws {
                let words = words.split(separator: " ").map { String($0) }
                let run = try await tool.run(words + (words[0] == "run" ? ["--", "true"] : []))
                #expect(run.code == code && texts.allSatisfy(run.text.contains), "\(run)")
            }
            try await expect("run shards --slots 3 --if-free", 123, "all 3 slots are held")
            try await expect("run shards --slots 47 --retry -q", 122, "47", "3", "--slots")
            try await expect("hold shards", 1, "1", "3", "--slots")
            try await expect("evict shards w2", 1, "w2 holds slot 2")
            try await expect("handover shards w3", 1, "name one with --slot")

            workers[1].send(SIGTERM)
            try await workers[3].wait(for: "works in 1 of 3")
            try await expect("why shards", 0, "w3 holds slot 1", "FAILED, exit status 143")
            try await expect("history shards", 0, "SLOT", "EXIT")

            let next = try tool.start([
                "hold", "shards", "--slots", "3", "--participant", "h", "--ttl", "10m",
            ])
            workers.append(next)
            try await next.wait(for: "waiting")
            try await expect("handover shards h --slot 2", 0, "h holds slot 2 now")
            try await next.wait(for: ", slot 2")
            try await #expect(workers[2].exit() == 121)
            try await expect("evict shards w3 --force", 0, "nobody holds slot 1 now")
            try await #expect(workers[3].exit() == 121)
            try await #expect(client.latch("shards").holders.map(\.name) == ["w0", "h"])
        }
    }

    @Test("two slots with one token under one lease stay apart, also for an observer")
    func oneToken() async throws {
        let name = "twins"
        try await withClient { tool, client in
            let long = Duration.seconds(3_600)
            var observations = try client.observe(name).makeAsyncIterator()
            _ = try await observations.next()
            // Both holders share the lease of this client, which the test revokes.
            let dying = try LatchCluster(endpoints: tool.endpoints)
            var holds: [LatchHold] = []
            for _ in 0..<2 {
                holds.append(try await dying.hold(name, ttl: long, slots: 2))
            }
            let a = try await client.hold(name, participant: "a", ttl: long, slots: 2)
            let b = try await client.hold(name, participant: "b", ttl: long, slots: 2)
            let revoke = Latchd_V1_RevokeLeaseRequest.with {
                $0.leaseID = holds[0].participation.lease.id
            }
            await dying.shutdown()
            _ = try await client.calls.perform(client.calls.plan) {
                try await $0.latches.revokeLease(revoke)
            }
            let (first, second) = try await eventually("both hold") { () -> (Grant, Grant)? in
                guard let first = a.grant, let second = b.grant else { return nil }
                return (first, second)
            }
            #expect(first.fencingToken == second.fencingToken && first != second)
            #expect(holds.allSatisfy { $0.grant == nil })

            try await b.publish("of b")
            let c = try await client.hold(name, participant: "c", ttl: long, slots: 2)
            try await a.handOver(to: "c")
            let third = try await eventually("c holds") { c.grant }
            #expect(third.slot == first.slot && second.isValid && !first.isValid)
            for (grant, verdict) in [(first, TokenCheck.Verdict.outdated), (second, .current)] {
                let check = try await client.checkToken(
                    grant.fencingToken, of: name, slot: grant.slot)
                #expect(check.verdict == verdict)
            }
            try await #expect(client.latch(name).holders[second.slot].value == "of b")

            second.report(exitStatus: 9)
            for hold in [a, c, b] { try await hold.leave() }
            let ledger = try await client.history(name).terms
            #expect(ledger.count == 5 && ledger.compactMap(\.exitStatus) == [9])
            var ended: [LatchTerm] = []
            while ended.last?.exitStatus == nil, let news = try await observations.next() {
                #expect(!news.isReset)
                ended += news.terms.filter { $0.ended != nil }
                ended.sort { $0.ended?.index ?? 0 < $1.ended?.index ?? 0 }
            }
            #expect(ended.count == 5 && Set(ended) == Set(ledger))
            // The number of slots changes when all participants have gone.
            try await #expect(client.withLatch(name, wait: .zero) { $0.slot } == 0)
        }
    }

    @Test(
        "a waiter is skipped at its turn, and --retry repeats a lost command after the interval"
    )
    func intervals() async throws {
        try await withClient { tool, client in
            try await withShortTime(2_000) { time in
                let (name, interval) = ("spaced-\(time)", Duration.milliseconds(time))
                let holder = try await client.hold(name, ttl: .seconds(600))
                // The term of the holder must be older than the interval of the waiter.
                try await until("the term is old enough") {
                    // A write moves the log time.
                    try await client.writeNothing(within: .seconds(hangGuard))
                    let history = try await client.history(name)
                    return history.length(of: history.terms[0]) > interval
                }
                let before = try await client.hold(name, ttl: .seconds(600))
                let waiter = try tool.start(
                    [
                        "run", name, "--wait", "5m", "--ttl", "10m", "--min-interval", "\(time)ms",
                        "--", "false",
                    ])
                defer { waiter.kill() }
                try await waiter.wait(for: " and 1 other")
                try await holder.leave()
                try await before.leave()
                let history = try await client.history(name)
                try inTime(history.length(of: history.terms[1]) < interval, "the term was too long")
                try await #expect(waiter.exit() == 120, "\(waiter.output)")
            }

            let mark = tool.cluster.folder.appendingPathComponent("began").path
            let retried = try tool.start(
                [
                    "run", "again", "--retry", "--min-interval", "3s", "--participant", "r",
                    "--ttl", "10m", "--",
                    "sh", "-c", "mkdir \"$0\" || exit 7; echo began; exec sleep 600", mark,
                ])
            defer { retried.kill() }
            try await retried.wait(for: "began\n")
            try await client.evict("r", from: "again")
            try await #expect(retried.exit() == 7, "\(retried.output)")
            let terms = try await client.history("again").terms
            try #require(terms.map(\.exitStatus) == [nil, 7])
            #expect(terms[1].began.logTime - terms[0].began.logTime >= .seconds(3))
        }
    }
}
