import Foundation
import LatchCertificates
import LatchMachine
import LatchNode
import LocalMachine
import NIOPosix
import RaftCore
import Sockets
import Testing
import Yams

@testable import StatusSite

@Suite("Status site: a real node", .serialized)
struct SiteTests {
    static let monitoring = URL(fileURLWithPath: #filePath)
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Config/monitoring")

    /// Returns the names of the metrics in a file of rules or panels, without the suffixes of
    /// histograms.
    private func names(in file: String) throws -> Set<String> {
        let text = try String(
            contentsOf: Self.monitoring.appendingPathComponent(file), encoding: .utf8)
        let words = text.matches(of: /(latchd|process)_[a-z0-9_]+/).map { String($0.output.0) }
        return Set(words.map { $0.replacing(/_bucket$/, with: "") })
    }

    private func sample(_ line: String, in page: String) -> Double? {
        page.split(separator: "\n").first { $0.hasPrefix(line + " ") }
            .flatMap { Double($0.dropFirst(line.count + 1)) }
    }

    @Test("every metric that the dashboard and the alerts name is one of a running node's")
    func metrics() async throws {
        let began = Date().timeIntervalSince1970
        let nodes = try await RealNode.start(1)
        try await nodes[0].becomes(200)
        let answer = try await nodes[0].get("/metrics")
        #expect(answer.head.contains("text/plain; version=0.0.4"))
        let types = Set(
            answer.body.split(separator: "\n").filter { $0.hasPrefix("# TYPE ") }
                .map { String($0.split(separator: " ")[2]) })
        for file in ["alerts.yaml", "grafana-dashboard.json"] {
            let named = try names(in: file)
            #expect(named.count > 5)
            #expect(named.subtracting(types) == [], "in \(file)")
        }
        #expect(sample("latchd_raft_role{role=\"leader\"}", in: answer.body) == 1)
        #expect((sample("latchd_persist_duration_seconds_count", in: answer.body) ?? 0) > 0)
        let start = try #require(sample("process_start_time_seconds", in: answer.body))
        #expect((began - 1...Date().timeIntervalSince1970).contains(start))
        await nodes[0].stop()
    }

    @Test("a site that other machines reach shows strangers only whether the node works")
    func strangers() async throws {
        let authority = try Authority(cluster: "site")
        let nodes = try await RealNode.start(1, with: authority, isOpen: true)
        try await nodes[0].becomes(200)
        let client = try credentials(.client("prometheus"), by: authority)
        for path in ["/", "/metrics", "/api/overview"] {
            let refused = try await nodes[0].get(path)
            #expect(refused.status == 403 && refused.body.contains("latchctl cert client NAME"))
            let status = try await nodes[0].get(path, as: client).status
            #expect(status == (path == "/metrics" ? 200 : 403))
        }
        let rule = AccessRule(
            identity: "prometheus", right: .observe, namespace: "*", latch: "*")
        _ = await nodes[0].apply(.changeRules(of: 0, adding: [rule], removing: []))
        #expect(try await nodes[0].get("/", as: client).status == 200)
        let member = Member(id: ServerID(1), status: "0.0.0.0:\(nodes[0].port)")
        var peer = SiteSettings(endpoint: .loopback(port: 0), cluster: "site", version: "1")
        peer.credentials = try credentials(.node(2), by: authority)
        try await until("another node reads the site") {
            await PeerPages.read([member], MultiThreadedEventLoopGroup.singleton, peer)[1] != nil
        }
        await nodes[0].stop()
    }

    @Test("a trial shows the site to everybody, and counts the readers that it would refuse")
    func trial() async throws {
        let authority = try Authority(cluster: "site")
        let node = try await RealNode.start(1, with: authority, isOpen: true, isTrial: true)[0]
        func refusals() async throws -> UInt64 {
            try await node.node.read().meters.refusals.reduce(0, +)
        }
        try await node.becomes(200)
        let client = try credentials(.client("prometheus"), by: authority)
        #expect(try await node.get("/metrics", as: client).status == 200)
        #expect(try await refusals() == 0)
        #expect(try await node.get("/metrics").status == 200)
        #expect(try await node.get("/", as: client).status == 200)
        #expect(try await refusals() == 2)
        await node.stop()
    }

    @Test("a lost server and its successor give one series, because they have one number")
    func successor() async throws {
        let nodes = try await RealNode.start(3)
        var found: (reading: NodeReading, settings: NodeSettings)?
        // An election may come between two questions.
        for attempt in 0..<300 where found == nil {
            let node = nodes[attempt % 3]
            try await node.becomes(200)
            let reading = try await node.node.read()
            if reading.status.raft.role == .leader { found = (reading, node.node.settings) }
        }
        var leader = try #require(found)
        var lost = try #require(leader.reading.status.raft.followers.first)
        lost.id = ServerID(lost.id.number, admittedAt: LogIndex(7))
        leader.reading.status.raft.followers.append(lost)
        var page = Exposition()
        Metrics.peers(leader.reading, leader.settings, &page)
        for metric in ["latchd_peer_lag_entries{", "latchd_peer_last_heard_seconds{"] {
            #expect(page.text.ranges(of: metric).count == 2, "\(page.text)")
        }
        for node in nodes { await node.stop() }
    }

    @Test("the page's data names a certificate near its end")
    func ending() async throws {
        let authority = try Authority(cluster: "site")
        let day = 86_400
        let own = try credentials(.node(1), by: authority, lasting: -90 * day..<(3 * day + 600))
        let node = try await RealNode.start(1, with: authority, as: own)[0]
        let body = try await node.get("/api/node").body
        #expect(
            body.contains(#""certificateWarnings":["the certificate of node 1 ends in 3 days"]"#))
        await node.stop()
    }

    @Test("a reader with an old certificate is noticed in a rotation, and refused after it")
    func rotation() async throws {
        let old = try Authority(cluster: "site")
        let new = try Authority(cluster: "site")
        let voucher = try old.vouch(for: new)
        let directory = FileManager.default.temporaryDirectory
            .appendingPathComponent("latchd-site-tls-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func write(_ authority: Authority, trusting: [UInt8], _ voucher: [UInt8]) throws {
            let issued = try authority.issue(#require(PeerIdentity("spiffe://site/node/1")))
            try Credentials.Files(
                authorities: trusting, certificate: issued.certificate + voucher, key: issued.key
            ).write(to: directory)
        }
        try write(old, trusting: old.certificate, [])
        let own = try LiveCredentials(directory: directory)
        let nodes = try await RealNode.start(1, as: own, isOpen: true)
        try await nodes[0].becomes(200)
        let reader = try credentials(.client("prometheus"), by: old, trusting: new)
        try await nodes[0].withConnection(as: reader) { readMetrics in
            #expect(try await readMetrics()?.hasPrefix("HTTP/1.1 200") == true)

            try write(new, trusting: new.certificate + old.certificate, voucher)
            #expect(own.refresh() == .replaced)
            #expect(try await nodes[0].get("/metrics", as: reader).status == 200)
            #expect(own.outdatedReaders == ["prometheus at 127.0.0.1"])
            let renewed = try credentials(.client("prometheus"), by: new)
            #expect(try await nodes[0].get("/metrics", as: renewed).status == 200)
            #expect(own.outdatedReaders == [])

            try write(new, trusting: new.certificate, [])
            #expect(own.refresh() == .replaced)
            // The connection is from before the rotation, and its certificate is worth nothing now.
            #expect(try await readMetrics() == nil)
            await #expect(throws: (any Error).self) {
                guard try await nodes[0].get("/metrics", as: reader).status == 200 else {
                    throw RealNode.TookTooLong()
                }
            }
        }
        await nodes[0].stop()
    }

    @Test("with two of three nodes gone, the alert for no quorum fires, and /readyz says why")
    func noQuorum() async throws {
        let nodes = try await RealNode.start(3)
        for node in nodes { try await node.becomes(200) }
        let rules = try String(
            contentsOf: Self.monitoring.appendingPathComponent("alerts.yaml"), encoding: .utf8)
        // The test evaluates this rule by hand below.
        let rule =
            #"max by (job, cluster) (latchd_check_passing{check="quorum"}) == 0"#
        #expect(rules.contains(rule))
        let passing = "latchd_check_passing{check=\"quorum\"}"
        func waitForQuorum(_ node: RealNode, toBe value: Double) async throws {
            try await node.poll("/metrics") { sample(passing, in: $1) == value ? () : nil }
        }
        for node in nodes { try await waitForQuorum(node, toBe: 1) }
        await nodes[1].stop()
        await nodes[2].stop()
        try await nodes[0].becomes(503)
        try await waitForQuorum(nodes[0], toBe: 0)
        let verbose = try await nodes[0].get("/readyz?verbose").body
        #expect(verbose.contains("[+]alive"))
        #expect(verbose.contains("[-]quorum"))
        #expect(try await nodes[0].get("/livez").status == 200)
        await nodes[0].stop()
    }

    @Test("hostile names leave as JSON, searched and paged; the page forbids foreign scripts")
    func hostileNames() async throws {
        let nodes = try await RealNode.start(1)
        let node = nodes[0]
        try await node.becomes(200)
        let evil = "</script><img src=x onerror=alert(1)>\"\\\n"
        for name in [evil, "plain-1", "plain-2"] {
            let primitive = PrimitiveName(namespace: "", name: name)
            let opened = await node.apply(.openSession(primitive, timeoutMilliseconds: 600_000))
            guard case .answer(.sessionOpened(let session), _) = opened else {
                Issue.record("no session: \(opened)")
                continue
            }
            _ = await node.apply(
                .join(primitive, session, requestID: 1, participant: "<b>\(name)"))
        }
        let all = try await node.get("/api/latches?limit=2")
        #expect(all.head.contains("application/json"))
        let first = try JSONDecoder().decode(LatchPage.self, from: Data(all.body.utf8))
        #expect(first.latches.map(\.name) == [evil, "plain-1"])
        let after = try #require(
            first.next?.addingPercentEncoding(withAllowedCharacters: .alphanumerics))
        let rest: LatchPage = try await node.json("/api/latches?after=\(after)")
        #expect(rest.latches.map(\.name) == ["plain-2"])
        #expect(rest.next == nil)
        let found: LatchPage = try await node.json("/api/latches?q=PLAIN-2")
        #expect(found.latches.map(\.holder) == ["<b>plain-2"])
        let detail: LatchDetail = try await node.json("/api/latch?namespace=&name=plain-1")
        #expect(detail.terms.map(\.began.cause) == ["joined"])
        let page = try await node.get("/")
        #expect(page.head.contains("script-src 'self'"))
        #expect(page.head.contains("default-src 'none'"))
        let overview = try await node.overview { view in
            view.events.contains { $0.name == "plain-2" }
        }
        #expect(overview.events.contains { $0.name == evil && $0.cause == "joined" })
        #expect(overview.members.first?.node?.role == "leader")
        await node.stop()
    }

    @Test("the page and the metrics have the holders of all slots")
    func slots() async throws {
        let node = try await RealNode.start(1, isAtNewestLevel: true)[0]
        try await node.becomes(200)
        _ = await node.apply(.delete([]))
        let granted = await node.apply(.grantLease(timeoutMilliseconds: 600_000))
        guard case .answer(.leaseGranted(let lease), _) = granted else {
            Issue.record("no lease: \(granted)")
            return
        }
        let name = PrimitiveName(namespace: "", name: "pool")
        for number in 1...4 as ClosedRange<UInt64> {
            let request = Acquisition(
                name, lease: lease, requestID: number, participant: "p\(number)", slots: 2)
            _ = await node.apply(.acquire(request))
        }
        _ = await node.apply(.release(ParticipantKey(lease: lease, requestID: 2), exitStatus: 7))
        let page: LatchPage = try await node.json("/api/latches?q=p3")
        #expect(page.latches.map(\.holders) == [["p1", "p3"]])
        #expect(page.latches.map(\.waiting) == [["p4"]])
        let detail: LatchDetail = try await node.json("/api/latch?namespace=&name=pool")
        #expect(detail.terms.map(\.slot) == [1, 1, 0])
        #expect(detail.terms.map(\.exitStatus) == [nil, 7, nil])
        // The overview and the metrics share a reading, which may be a moment old.
        _ = try await node.overview {
            $0.events.contains { $0.participant == "p3" && $0.slot == 1 }
        }
        let metrics = try await node.get("/metrics").body
        #expect(metrics.contains("\nlatchd_holders 2\n"))
        #expect(metrics.contains("latchd_terms_total{cause=\"joined\"} 2\n"))
        await node.stop()
    }

    @Test("the page's files name no other site, and its script makes no markup from text")
    func pageFiles() {
        let files = [
            PackageResources.index_html, PackageResources.page_css, Routes.script,
        ]
        .map { String(decoding: $0, as: UTF8.self) }
        for file in files {
            let links = file.replacing("http://www.w3.org/2000/svg", with: "")
            #expect(!links.contains("http:") && !links.contains("https:"))
            for word in ["innerHTML", "outerHTML", "insertAdjacent", "document.write", "eval("] {
                #expect(!file.contains(word))
            }
        }
    }
}
