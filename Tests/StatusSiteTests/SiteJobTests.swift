import Foundation
import LatchCertificates
import LatchMachine
import LocalMachine
import Sockets
import Testing

@testable import LatchNode
@testable import StatusSite

extension RealNode {
    fileprivate func order(_ name: String, _ order: JobOrder) async {
        let result = await apply(.job(PrimitiveName(namespace: "app", name: name), order))
        if case .answer(.applied, _) = result { return }
        Issue.record("\(name): \(result)")
    }

    /// Waits for metrics that contain `text`.
    fileprivate func scrape(
        with text: String, as reader: LiveCredentials? = nil
    ) async throws -> String {
        try await poll("/metrics", as: reader) { $1.contains(text) ? $1 : nil }
    }
}

@Suite("Status site: jobs")
struct SiteJobTests {
    private let soon = JobOrder.expect(Expectation(successEvery: 1))
    private let pause = JobOrder.pause(reason: "migration", by: "ada", milliseconds: 0)

    private func value(_ metric: String, of name: String, in page: String) -> UInt64? {
        let start = "latchd_job_\(metric){latch_namespace=\"app\",latch=\"\(name)\"} "
        return page.split(separator: "\n").first { $0.hasPrefix(start) }
            .flatMap { UInt64($0.dropFirst(start.count)) }
    }

    @Test("only jobs have metrics with their names, and the names stay text")
    func facts() async throws {
        let began = UInt64(Date().timeIntervalSince1970)
        let node = try await RealNode.atNewestLevel()
        let lease = try await node.lease(600_000, of: "alice")
        await node.order("a\"} 1\n\\", soon)
        await node.order("pay", .expect(Expectation(successEvery: 3_600_000, maxHeld: 1)))
        for number in UInt64(1)...5 { await node.acquire("pay", lease, number, as: "p\(number)") }
        await node.acquire("ordinary", lease, 6, as: "p")
        _ = await node.apply(.release(ParticipantKey(lease: lease, requestID: 1)))
        _ = await node.apply(.release(ParticipantKey(lease: lease, requestID: 2), exitStatus: 7))
        let page = try await node.scrape(with: #"latch="pay",kind="hung"} 1"#)
        #expect(page.contains(#"latch="pay",kind="late"} 0"#) && !page.contains("ordinary"))
        #expect(page.contains(#"latch="a\"} 1\n\\",kind="late"} 1"#))
        let counts = ["holders", "waiters", "paused", "last_exit_status"]
        #expect(counts.map { value($0, of: "pay", in: page) } == [1, 2, 0, 7])
        for moment in ["held_since", "last_success"] {
            let time = try #require(value("\(moment)_timestamp_seconds", of: "pay", in: page))
            #expect((began...UInt64(Date().timeIntervalSince1970)).contains(time))
        }
        await node.stop()
    }

    @Test("a reader gets the names that it may observe, and a count of the other violations")
    func rights() async throws {
        let authority = try Authority(cluster: "site")
        let node = try await RealNode.start(
            1, with: authority, isOpen: true, isAtNewestLevel: true)[0]
        try await node.becomes(200)
        _ = await node.apply(.delete([]))
        for name in ["ours", "secret"] { await node.order(name, soon) }
        let reader = try credentials(.client("prometheus"), by: authority)
        let count = #"latchd_unnamed_job_violations{kind="late"} "#
        #expect(try await !node.scrape(with: count + "2", as: reader).contains("latch="))
        let rule = AccessRule(
            identity: "prometheus", right: .observe, namespace: "app", latch: "our*")
        _ = await node.apply(.changeRules(of: 0, adding: [rule], removing: []))
        let admin = try credentials(.client("admin"), by: authority)
        #expect(try await node.scrape(with: count + "0", as: admin).contains("secret"))
        let peer = try credentials(.node(2), by: authority)
        #expect(try await node.scrape(with: count + "0", as: peer).contains("secret"))
        let page = try await node.scrape(with: count + "1", as: reader)
        #expect(page.contains(#"latch="ours",kind="late"} 1"#) && !page.contains("secret"))
        await node.stop()
    }

    @Test("on loopback, a host name that a web page can own gets the count and no names")
    func foreignHost() async throws {
        let node = try await RealNode.atNewestLevel()
        await node.order("secret", soon)
        _ = try await node.scrape(with: #"latch="secret",kind="late"} 1"#)
        let page = try await node.poll("/metrics", host: "other.example:\(node.port)") {
            $1.contains(#"latchd_unnamed_job_violations{kind="late"} 1"#) ? $1 : nil
        }
        #expect(!page.contains("secret"))
        await node.stop()
    }

    @Test("a node's own clock makes no job late, and a node that is behind gives no verdict")
    func stale() async throws {
        let node = try await RealNode.atNewestLevel()
        await node.order("pay", .expect(Expectation(successEvery: 3_600_000)))
        await node.order("old", pause)
        await node.order("typo", .expect(Expectation(maxHeld: 1)))
        let state = try await node.node.localState()
        await node.stop()
        let later = state.wallMilliseconds + 90_000_000
        func page(_ elections: [LeaderTerm], isCurrent: Bool = true) -> String {
            let copy = LocalState(
                machine: state.machine, elections: elections, ageMilliseconds: 0,
                isCurrent: isCurrent, wallMilliseconds: later)
            return Metrics.jobs(copy) { _ in true }
        }
        let afterOutage = [LeaderTerm(term: 9, firstMilliseconds: later, lastMilliseconds: later)]
        for series in [
            #""pay",kind="late"} "#, #""old",kind="paused"} "#, #""typo",kind="unused"} "#,
        ] {
            #expect(page(state.elections).contains(series + "0"))
            #expect(page(afterOutage).contains(series + "1"))
        }
        #expect(!page(afterOutage, isCurrent: false).contains("\nlatchd_"))
    }

    @Test("a pause has waiters and no holder, silences its expectation, and is no failover gap")
    func paused() async throws {
        let node = try await RealNode.atNewestLevel()
        let lasting = try await node.lease(600_000, of: "alice")
        await node.acquire("pay", try await node.lease(2_000, of: "bob"), 1, as: "silent")
        await node.order("pay", soon)
        await node.order("pay", pause)
        await node.acquire("pay", lasting, 1, as: "next")
        let page = try await node.scrape(with: #"holders{latch_namespace="app",latch="pay"} 0"#)
        #expect(["waiters", "paused"].map { value($0, of: "pay", in: page) } == [1, 1])
        #expect(page.contains(#"latch="pay",kind="late"} 0"#))
        let lane = try #require(try await node.lanes("").lanes.first)
        #expect(lane.waiting == ["next"] && lane.tracks[0].holder == nil)
        #expect(lane.job?.pause?.by == "ada" && lane.job?.pause?.reason == "migration")
        let list: LatchPage = try await node.json("/api/latches")
        #expect(list.latches.map(\.holder) == [nil] && list.latches[0].pause?.by == "ada")
        let detail: LatchDetail = try await node.json("/api/latch?namespace=app&name=pay")
        #expect(detail.holderCount == 0 && detail.participants == ["next"] && detail.pause != nil)

        await node.order("pay", .resume)
        _ = try await node.overview { $0.events.contains { $0.participant == "next" } }
        let after = try await node.get("/metrics").body
        #expect(after.contains("\nlatchd_failover_gap_seconds_count 0\n"))
        await node.stop()
    }

    @Test("the page names a crash, and the metrics count it as an expiry")
    func crash() async throws {
        let node = try await RealNode.atNewestLevel()
        let dead = try await node.lease(600_000, of: "alice")
        await node.order("pay", soon)
        await node.acquire("pay", dead, 1, as: "dead")
        await node.acquire("pay", try await node.lease(600_000, of: "bob"), 1, as: "next")
        _ = await node.apply(.revokeLease(dead, isCrash: true))
        _ = try await node.overview { $0.events.contains { $0.text.hasSuffix("holder crashed") } }
        _ = try await node.scrape(with: "\nlatchd_sessions_expired_total 1\n")
        _ = try await node.scrape(with: #"latchd_terms_total{cause="expired"} 1"#)
        let lanes = try await node.lanes("")
        #expect(lanes.incidents.map(\.term.crashed) == [true])
        #expect(lanes.lanes.first?.job?.lastCrashed == true)
        await node.stop()
    }

    @Test("a violated latch has the first lane however old it is, and its job names the holder")
    func firstLane() async throws {
        let node = try await RealNode.atNewestLevel()
        let lease = try await node.lease(600_000, of: "alice")
        await node.order("pay", .expect(Expectation(maxFailures: 0)))
        for number in UInt64(1)...2 { await node.acquire("pay", lease, number, as: "p\(number)") }
        _ = try await node.scrape(with: #"latch="pay",kind="failed"} 0"#)
        _ = await node.apply(.release(ParticipantKey(lease: lease, requestID: 1), exitStatus: 7))
        for number in UInt64(3)...32 { await node.acquire("n\(number)", lease, number, as: "p") }
        _ = try await node.scrape(with: #"latch="pay",kind="failed"} 1"#)
        let first = try await node.lanes("")
        let names: [String] = first.lanes.prefix(2).map(\.name)
        #expect(names == ["pay", "n32"])
        let job = try #require(first.violated.jobs.first)
        #expect(job.holder == "p2")
        #expect(job.maxFailures == 0)
        let rest: [String] = try await node.lanes("skip=25").lanes.map(\.name)
        #expect(rest == ["n8", "n7", "n6", "n5", "n4", "n3"])
        await node.stop()
    }

    @Test("the page lists 25 violations of latches that do not exist, and a search finds the rest")
    func bounded() async throws {
        let node = try await RealNode.atNewestLevel()
        await node.order("well", .expect(Expectation(maxHeld: 1)))
        await node.order("resting", pause)
        for number in 10..<40 { await node.order("job-\(number)", soon) }
        _ = try await node.scrape(with: #"latch="job-39",kind="late"} 1"#)
        let all = try await node.lanes("")
        #expect(all.lanes.isEmpty && all.violated.found == 30 && all.violated.jobs.count == 25)
        #expect(all.paused.jobs.map(\.name) == ["resting"])
        #expect(all.unknown.jobs.map(\.name) == ["well"])
        #expect(try await node.lanes("q=JOB-39").violated.jobs.map(\.name) == ["job-39"])
        let one = try await node.lanes("namespace=app&name=job-39").lanes[0]
        #expect(one.job?.violations.map(\.kind) == ["late"])
        #expect(try await node.lanes("namespace=app&name=job-3").lanes[0].job == nil)
        await node.stop()
    }
}
