import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import Testing

/// A new latch of the shared cluster, with an expectation.
private struct Job: Sendable {
    let cluster: TestCluster
    let client: LatchCluster
    let name = "job-\(UUID().uuidString)"

    func start(_ verb: String, _ options: String = "", script: String? = nil) throws -> NodeProcess
    {
        let words = [verb, name] + options.split(separator: " ").map(String.init)
        return try Tool(cluster).start(words + (script.map { ["--", "sh", "-c", $0] } ?? []))
    }

    func pause() async throws {
        try await client.pause(name, namespace: "default", reason: "a\nb", by: "ada", for: nil)
    }

    func resume() async throws { try await client.resume(name, namespace: "default") }

    /// Waits until so many terms have ended, and tells whether any was a success.
    func hasSucceeded(in terms: Int = 1) async throws -> Bool {
        try await until("the end of \(terms) terms") {
            (try? await client.history(name))?.terms.count { $0.ended != nil } == terms
        }
        return try #require(try await client.job(name, namespace: "default")).lastSuccess != nil
    }
}

private func withJob(_ body: (Job) async throws -> Void) async throws {
    try await SharedCluster.withClient { cluster, client in
        let job = Job(cluster: cluster, client: client)
        try await client.expect(
            (.seconds(86_400), nil, nil, nil), of: job.name, namespace: "default")
        try await body(job)
    }
}

private let long = Duration.seconds(600)

private func tellsOfPause(_ text: String) -> Bool {
    text.contains(#/paused by ada since \d+.*: "a\\.+b"/#)
}

@Suite("Successes, time limits and pauses in latchctl run and the Swift library", .waiting)
struct JobEndTests {
    @Test("--max-time gives 118, and the next holder finds no process of the command")
    func maxTime() async throws {
        try await withJob { job in
            let child = "setsid flock \(job.name) sh -c 'trap \"\" TERM; sleep 600' &"
            let hung = try job.start(
                "run", "--ttl 10m --max-time 1s --kill-grace 500ms --retry -E 0",
                script: "trap 'exit 0' TERM; \(child) kill -STOP $$; wait")
            defer { hung.kill() }
            try await hung.wait(for: "HOLDING")
            let next = try job.start(
                "run", "--ttl 10m --max-time 400d", script: "flock -n \(job.name) true && exit 7")
            try await #expect(hung.exit() == 118 && hung.output.contains("--max-time 1s is over"))
            try await #expect(next.exit() == 7, "\(next.output)")
            try await #expect(job.client.history(job.name).terms.map(\.exitStatus) == [118, 7])
            try await #expect(!job.hasSucceeded(in: 2))
        }
    }

    @Test("a command that exits with 0 at a drain has no success, even if that was called off")
    func calledOff() async throws {
        try await withJob { job in
            let script = "trap '' TERM; echo ready; until [ -e \(job.name) ]; do sleep 0.05; done"
            let run = try job.start("run", "--ttl 10m", script: script)
            defer { run.kill() }
            try await run.wait(for: "ready")
            let next = try await job.client.hold(
                job.name, ttl: long, priority: 1, preempt: true, drain: long)
            try await run.wait(for: "DRAINING")
            try await next.leave()
            try Data().write(to: job.cluster.folder.appendingPathComponent(job.name))
            try await #expect(run.exit() == 119)
            try await #expect(!job.hasSucceeded())
            try await #expect(job.start("run", "--ttl 10m", script: "true").exit() == 0)
            try await #expect(job.hasSucceeded(in: 2))
        }
    }

    @Test("a command that exits with 0 at a user's SIGTERM has no success, and the history says so")
    func interrupted() async throws {
        try await withJob { job in
            let run = try job.start(
                "run", "--ttl 10m",
                script: "trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done")
            defer { run.kill() }
            try await run.wait(for: "ready")
            kill(run.pid, SIGTERM)
            try await #expect(run.exit() == 0)
            try await #expect(!job.hasSucceeded())
            try await Tool(job.cluster).expect("history \(job.name)", says: "released, abandoned")
            try await Tool(job.cluster).expect("why \(job.name)", says: "was cut short")
        }
    }

    @Test("a waiter tells of a pause and of its end, and a try tells of it with 123")
    func paused() async throws {
        try await withJob { job in
            let holder = try await job.client.hold(job.name, participant: "first", ttl: long)
            let run = try job.start("run", "--ttl 10m", script: "exit 7")
            defer { run.kill() }
            try await run.wait(for: "waiting, behind first")
            try await job.pause()
            try await until("run tells") { tellsOfPause(run.output) }
            try await job.resume()
            try await until("run tells again") { run.output.hasSuffix("behind first\n") }
            try await job.pause()
            try await holder.leave()
            let hold = try job.start("hold", "--ttl 10m --json")
            defer { hold.kill() }
            try await hold.wait(for: #""by":"ada""#)
            for mode in ["", "--shared", "--also a\(job.name)"] {
                let (code, text) = try await job.start("run", "--if-free \(mode)", script: "true")
                    .result()
                #expect(code == 123 && tellsOfPause(text), "\(text)")
            }
            for wait in [Duration.zero, .milliseconds(200)] {
                let busy = await #expect(throws: LatchError.self) {
                    try await job.client.withLatch(job.name, ttl: long, wait: wait) { _ in }
                }
                #expect(busy?.code == .waitedTooLong && tellsOfPause(busy?.message ?? ""))
            }
            let latch = try await job.client.latch(job.name)
            #expect(latch.holder == nil && latch.holders.isEmpty && latch.waiting.count == 2)
            try await job.resume()
            try await #expect(run.exit() == 7)
            try await hold.wait(for: #""holding""#)
        }
    }

    @Test("a waiting group outlasts pause --drain")
    func drainedGroup() async throws {
        try await withJob { job in
            let other = try await job.client.hold("z\(job.name)", ttl: long)
            let run = try job.start("run", "--ttl 10m --also \(other.name)", script: "exit 7")
            defer { run.kill() }
            try await run.wait(for: "waiting")
            try await #expect(job.start("pause", "--reason r --drain 10m").exit() == 0)
            try await run.wait(for: "\(job.name) is paused")
            try await other.leave()
            try await job.resume()
            try await #expect(run.exit() == 7)
        }
    }

    @Test("a block that is asked to drain, and ends well, has a success")
    func askedBlock() async throws {
        try await withJob { job in
            try await job.client.withLatch(job.name, ttl: long) { grant in
                _ = try await job.client.evict(
                    holderOf: job.name, fencingToken: grant.fencingToken, drain: long)
                #expect(await grant.draining() != nil)
            }
            try await #expect(job.hasSucceeded())
        }
    }

    @Test("work that throws or is cancelled has no success, and work that returns has one")
    func blocks() async throws {
        try await withJob { job in
            struct Crash: Error {}
            let (client, name) = (job.client, job.name)
            try? await client.withLatch(name, ttl: long) { _ -> Void in throw Crash() }
            try? await Latch(name, on: client) { _ in throw Crash() }.run()
            let (begun, output) = AsyncStream<Void>.makeStream()
            let sleep: @Sendable (Grant?) async -> Void = { _ in
                output.yield()
                try? await Task.sleep(for: long)
            }
            let ways: [@Sendable () async throws -> Void] = [
                { try await client.withLatch(name, ttl: long) { await sleep($0) } },
                { try await Latch(name, on: client) { await sleep($0) }.run() },
                {
                    let hold = try await client.hold(name, ttl: long)
                    await sleep(hold.grant)
                    try await hold.leave()
                },
            ]
            for way in ways {
                let task = Task { try await way() }
                for await _ in begun { break }
                task.cancel()
                try await task.value
            }
            try await #expect(!job.hasSucceeded(in: 5))
            try await job.cluster.withClient(timeout: .seconds(hangGuard)) {
                try await $0.withLatch(name, ttl: long) { _ in }
            }
            try await #expect(job.hasSucceeded(in: 6))
        }
    }
}
