import AtomixAPI
import ClusterHarness
import ClusterSharing
import Foundation
import LatchClient
import LocalMachine
import SeededRandom
import Sockets
import Testing

/// The tests play an operator with the real programs: from a node's file to a secure cluster,
/// and to a new authority while everything runs.
@Suite("Certificates, from the first to a new authority (attacks 4 and 11)", .waiting)
struct CertificateStoryTests {
    @Test("strangers learn why they are refused; a rotation under load loses nothing")
    func story() async throws {
        try await TestCluster.withCertificates { cluster in
            let made = try await cluster.latchctl(["cert", "cluster", "node1.yaml"])
            #expect(made.code == 0, "\(made.text)")
            for line in [
                "ca/      the CA: keep it off the nodes  until ",
                "node-2/  127.0.0.1 localhost ::1        until ",
                "admin/   may do everything              until ",
            ] { #expect(made.text.contains(line), "\(made.text)") }
            try await cluster.begin()

            // Nobody without a certificate gets in, and a node only sees the status. Each
            // learns what to do.
            let stranger = try await cluster.latchctl(["list"], as: nil)
            #expect(stranger.code == 1)
            #expect(stranger.text.contains("latchctl --tls DIRECTORY"), "\(stranger.text)")
            let status = try await cluster.latchctl(["status"], as: "node-2")
            #expect(status.code == 0, "\(status.text)")
            // Its status also tries a write.
            let first = try await cluster.latchctl(["status", "--json"], as: "node-2").text
            let second = try await cluster.latchctl(["status", "--json"], as: "node-2").text
            let commit = /"commit_index" : \d+/
            #expect(
                first.firstMatch(of: commit)?.output != second.firstMatch(of: commit)?.output)
            let list = try await cluster.latchctl(["list"], as: "node-2")
            #expect(list.text.contains("may only ask for the status"), "\(list.text)")

            // The time limit is longer than the test waits, so these refusals come at once.
            try await cluster.makeForeignClient("foreign")
            for (folder, cause) in [
                ("missing", "missing/ca.crt cannot be read"),
                ("foreign", "no CA in ca.crt has signed it"),
            ] {
                for (verb, code) in [
                    ("list", 1), ("status", 2), ("watch a", 1), ("backup b", 1),
                    ("run --quiet a", 122),
                ] {
                    let words = verb.split(separator: " ").map(String.init)
                    let end = try await cluster.latchctl(
                        words + ["--timeout", "1h"] + (code == 122 ? ["--", "true"] : []),
                        as: folder)
                    let first = end.text.prefix { $0 != "\n" }
                    #expect(end.code == code && first.contains(cause), "\(verb): \(end.text)")
                    #expect(!end.text.contains("Check that"), "\(end.text)")
                }
            }

            // A program whose files come late goes on when they are there.
            let client = try await cluster.client(as: "payments")
            let unready = await #expect(throws: LatchError.self) {
                try await client.nodeStatus()
            }
            #expect(unready?.code == .refused)
            #expect(try await cluster.latchctl(["cert", "client", "payments"]).code == 0)
            #expect(try await cluster.latchctl(["cert", "client", "payments"]).code == 0)
            _ = try await cluster.access("allow", "payments", "hold", "payments/*")
            _ = try await eventually("the new files in use") {
                try? await client.nodeStatus()
            }
            try await client.withLatch("payments/primary", ttl: .seconds(20)) { grant in
                let term = try await client.status().currentTerm
                let load = Load(client)
                try await cluster.rotate(["cert", "rotate"])

                // The client is connected since before, so it still shows its old certificate.
                let early = try await cluster.latchctl(
                    ["cert", "rotate", "--finish"], as: "admin")
                #expect(early.code == 1)
                #expect(
                    early.text.contains(
                        "the old CA is still needed by payments at 127.0.0.1. "
                            + "Copy the new files to them, and try again"),
                    "\(early.text)")
                // The nodes ask their clients to connect again.
                try await cluster.withEvents {
                    try await cluster.rotate(["cert", "rotate", "--finish", "--force"])
                }
                let deadline = grant.deadline
                try await until("a renewal with the new certificates") { grant.deadline > deadline }
                #expect(await load.stop() > Load.least)
                #expect(grant.isValid)
                #expect(try await client.status().currentTerm == term)
            }
        }
    }

    @Test("a thousand strangers a second at a leader's port for peers cause no election (13)")
    func strangers() async throws {
        try await TestCluster.withCertificates { cluster in
            try await cluster.begin(with: [])
            let client = try await cluster.client(as: "admin")
            let leader = try await eventually("a leader") {
                try await client.status().leader
            }
            try await client.withLatch("a", ttl: .seconds(600)) { grant in
                let before = try await cluster.memory(of: leader.id)
                try await cluster.flood(leader.id, for: effort(short: 2, long: 5))
                #expect(grant.isValid)
                #expect(try await cluster.memory(of: leader.id) < before + 64 << 20)
            }
            #expect(try await client.status().leader?.currentTerm == leader.currentTerm)
        }
    }

    @Test("a node joins a cluster with certificates, and another machine replaces a dead one")
    func joining() async throws {
        try await TestCluster.withCertificates(timing: .quick) { cluster in
            try await cluster.begin(with: [])
            try await cluster.join(4)
            try await cluster.expectMembers(["4 learner ready, without a vote"])
            try await cluster.join(3)
            try await cluster.expectMembers(["3 voter ready", "4 learner ready, without a vote"])
            let client = try await cluster.client(as: "admin")
            try await client.withLatch("a") { grant in #expect(grant.isValid) }
        }
    }

    @Test("further names are added to the certificates of nodes, and a rotation keeps them")
    func furtherNames() async throws {
        try await TestCluster.withCertificates { cluster in
            func make(_ host: String) async throws -> (code: Int32, text: String) {
                try await cluster.latchctl(["cert", "cluster", "node1.yaml", "--host", host])
            }
            for host in ["Latchd.latchd.svc", "fd00:0::7", "*.example.org"] {
                #expect(try await make(host).code == 0)
            }
            let again = try await make("fd00::7")
            #expect(again.text == "All certificates are there already.\n")
            for wrong in ["a:7401", "a,URI:spiffe://secure/client/admin", "", "*.10.0.0.1"] {
                #expect(try await make(wrong).code == 64, "\(wrong)")
            }
            #expect(try await cluster.latchctl(["cert", "rotate"]).code == 0)
            #expect(
                try await cluster.hosts(of: "node-2") == [
                    "127.0.0.1", "localhost", "::1", "latchd.latchd.svc", "fd00::7",
                    "*.example.org",
                ])
        }
    }

    @Test("a rotation that was cut off before the new key was saved can begin again")
    func cutOff() async throws {
        try await TestCluster.withCertificates { cluster in
            #expect(try await cluster.latchctl(["cert", "cluster", "node1.yaml"]).code == 0)
            try await cluster.cutOffRotation()
            for words in [["rotate"], ["rotate", "--finish", "--force"], ["check", "node-2"]] {
                let result = try await cluster.latchctl(["cert"] + words)
                #expect(result.code == 0, "\(words): \(result.text)")
            }
        }
    }
}

/// Calls, an observer and a participant that waits, until the end. A failure of one is a failure of
/// the test.
private final class Load: Sendable {
    static let least: Int = effort(short: 20, long: 100)

    private let calls: Task<Int, any Error>
    private let observer: Task<Void, any Error>
    private let participant: Task<Void, any Error>

    init(_ client: LatchCluster) {
        observer = Task {
            do {
                for try await seen in try client.observe("payments/primary") {
                    #expect(seen.latch?.term == 1, "the latch has changed hands")
                }
            } catch is CancellationError {}
        }
        calls = Task { [observer] in
            var count = 0
            while count <= Load.least || !observer.isCancelled {
                _ = try await client.latch("payments/primary")
                try await client.writeNothing()
                count += 1
                try await Task.sleep(for: .milliseconds(200))
            }
            return count
        }
        participant = Task {
            do {
                try await client.withLatch("payments/primary", ttl: .seconds(20)) { _ in
                    _ = Issue.record("the latch has changed hands")
                }
            } catch is CancellationError {}
        }
    }

    /// Ends the load after more than ``least`` calls, and returns their number.
    func stop() async -> Int {
        for task in [observer, participant] { task.cancel() }
        do {
            try await participant.value
            try await observer.value
            return try await calls.value
        } catch {
            Issue.record("a call failed: \(error)")
            return 0
        }
    }
}
