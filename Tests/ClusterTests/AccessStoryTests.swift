import ClusterHarness
import ClusterSharing
import Foundation
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import Testing

/// The tests play an administrator and two teams with the real programs.
@Suite("Rights, from the first rule to the ledger (attacks 16 and 17)", .waiting)
struct AccessStoryTests {
    @Test("a team gets its latches and no others, and each refusal says how to change that")
    func story() async throws {
        try await TestCluster.withCertificates { cluster in
            try await cluster.begin(with: ["payments", "oncall"])
            let ruleless = try await cluster.latchctl(
                ["run", "job", "--min-interval", "4m", "--", "true"], as: "payments")
            #expect(ruleless.text.contains("access allow payments hold"), "\(ruleless.text)")
            let allowed = try await cluster.access("allow", "payments", "hold", "payments/*")
            #expect(
                allowed == "payments may hold payments/* (namespace default). "
                    + "In force on 3 of 3 nodes.\n")
            _ = try await cluster.access("allow", "oncall", "operate", "*")

            let client = try await cluster.client(as: "payments")
            let made = try await cluster.latchctl(
                ["run", "payments/job", "--", "echo", "done"], as: "payments")
            #expect(made.code == 0 && made.text.contains("done"), "\(made.text)")
            let hold = try await client.hold(
                "payments/primary", participant: "p-1", ttl: .seconds(600))
            _ = try await eventually("a grant") { hold.grant }
            let refused = try await cluster.latchctl(
                ["hold", "billing/primary"], as: "payments")
            #expect(refused.code == 1)
            #expect(
                refused.text == """
                    latchctl: payments may not hold billing/primary. An administrator can change that:
                      latchctl access allow payments hold billing/primary

                    """)
            let foreign = try await cluster.latchctl(["access", "show"], as: "payments")
            #expect(foreign.text.contains("payments/*") && !foreign.text.contains("oncall"))
            let change = try await cluster.latchctl(
                ["access", "allow", "payments", "admin"], as: "payments")
            #expect(change.code == 1 && change.text.contains("needs the right admin"))

            let file = "backup.latch"
            let backup = try await cluster.latchctl(["backup", file], as: "payments")
            #expect(backup.code == 1 && backup.text.contains("needs the right admin"))
            let timer = try await cluster.latchctl(["backup", file], as: "node-1")
            #expect(timer.code == 0, "the timer uses the node's certificate: \(timer.text)")

            let evicted = try await cluster.latchctl(
                ["evict", "payments/primary", "p-1", "--force"], as: "oncall")
            #expect(evicted.code == 0, "\(evicted.text)")
            let why = try await cluster.latchctl(["why", "payments/primary"], as: "payments")
            #expect(why.text.contains("p-1 was evicted by oncall"), "\(why.text)")
            // After a backup was restored, this line shows how old the rules are.
            #expect(await cluster.log(of: 1).contains("rules by=admin changed="))
            let log = try await cluster.access("log")
            #expect(log.contains("admin") && log.contains("+ payments hold default payments/*"))
            #expect(
                try await cluster.access("can", "payments", "hold", "payments/x") == "yes\n")
            await client.shutdown()
            try await pasteSuggestions(in: cluster)
        }
    }

    /// An administrator pastes the command of a refusal into a real shell.
    private func pasteSuggestions(in cluster: TestCluster) async throws {
        let names = ["a'\u{301};exit 7;#", "-b\u{1B}[2J\n", "caf\u{E9}", "cafe\u{301}"]
        for name in names {
            let get = ["get", "--namespace", "n s", "--", name]
            let refused = try await cluster.latchctl(get, as: "payments")
            let lines = refused.text.utf8.split(separator: 0x0A)
            try #require(refused.code == 1 && lines.count == 2, "\(refused.text)")
            let script =
                "latchctl() { \"$0\" \"$@\"; }; " + String(decoding: lines[1], as: UTF8.self)
            let pasted = try await cluster.latchctl(
                ["run", "paste", "--", "sh", "-c", script, BuiltPrograms.latchctl.path],
                as: "admin")
            #expect(pasted.code == 0, "\(pasted.text)")
            let missing = try await cluster.latchctl(get, as: "payments")
            #expect(missing.code == 4, "\(missing.text)")
            #expect(missing.text.utf8.count { $0 < 0x20 } == 1, "one line, and one hint")
            #expect(!(refused.text + pasted.text).utf8.contains(0x1B))
        }
        let rules = try await cluster.access("show")
        #expect(rules.ranges(of: "\"n s\"").count == names.count, "\(rules)")
    }

    @Test(
        "several teams: rules from a file, a deletion with its author, and what a drop leaves")
    func teams() async throws {
        try await TestCluster.withCertificates(of: anySize) { cluster in
            try await cluster.begin(with: ["payments", "oncall"])
            let file = cluster.folder.appendingPathComponent("rules.txt")
            try [
                "# saved on Windows", "payments hold default payments/*",
                "payments hold staging *",
                "* observe default *", "oncall operate * *", "anonymous hold default open",
            ].joined(separator: "\r\n").write(to: file, atomically: true, encoding: .utf8)
            #expect(try await cluster.access("apply", file.path).hasPrefix("5 rules. In force"))
            #expect(try await cluster.latchctl(["run", "open", "--", "true"]).code == 0)
            let reserved = try await cluster.latchctl(["cert", "client", "anonymous"])
            #expect(
                reserved.code != 0 && reserved.text.contains("reserved"), "\(reserved.text)")

            let (job, why) = (["run", "payments/job", "--", "true"], ["why", "payments/job"])
            #expect(try await cluster.latchctl(job, as: "payments").code == 0)
            _ = try await cluster.latchctl(["delete", "payments/job", "--yes"], as: "oncall")
            let gone = try await cluster.latchctl(why, as: "payments")
            #expect(gone.code == 4 && gone.text.contains("deleted by oncall"), "\(gone.text)")

            let dropped = try await cluster.access("drop", "payments", "--namespace", "staging")
            #expect(
                dropped.contains("still counts for payments: * may observe *"), "\(dropped)")
            #expect(try await cluster.latchctl(job, as: "payments").code == 0)
            let back = try await cluster.latchctl(why, as: "payments")
            #expect(back.code == 0 && back.text.contains("deleted by oncall"), "\(back.text)")
        }
    }

    @Test("a withdrawn right ends within the TTL, and `why` names its author")
    func withdrawal() async throws {
        try await TestCluster.withCertificates(of: anySize) { cluster in
            try await cluster.begin(with: ["payments"])
            let client = try await cluster.client(as: "payments")
            let admin = try await cluster.client(as: "admin")
            let name = "payments/primary"
            _ = try await cluster.access("allow", "payments", "hold", "payments/*")
            let hold = try await client.hold(name)
            let grant = try #require(hold.grant)
            let next = try await admin.hold(name, ttl: .seconds(600))
            _ = try await cluster.access("drop", "payments")
            let after = try await eventually("the next holder") { next.grant }
            #expect(!grant.isValid && after.fencingToken > grant.fencingToken)
            #expect(hold.state == .lost(.failed("the right to hold the latch was withdrawn")))
            let why = try await cluster.latchctl(["why", name], as: "admin").text
            #expect(
                why.contains("right of payments to hold it was withdrawn by admin"), "\(why)")
        }
    }

    @Test("a cluster that runs gets certificates and rules, and no holder loses its latch")
    func migration() async throws {
        try await TestCluster.withCertificates(timing: .quick) { cluster in
            try await cluster.change(cluster.ids, to: .plaintext)
            let old = try await cluster.client()
            let hold = try await old.hold("billing/primary")
            let grant = try await eventually("a grant") { hold.grant }
            let allow = ["access", "allow", "payments", "hold", "payments/*"]
            let written = try await cluster.latchctl(allow)
            #expect(
                written.text == "payments may hold payments/* (namespace default). Known to 3 "
                    + "of 3 nodes, without effect until the cluster has certificates.\n")
            #expect(try await cluster.latchctl(["cert", "cluster", "node1.yaml"]).code == 0)

            try await cluster.change(cluster.ids, to: .trial)
            let news = "caller=anonymous latch=default/billing/primary right=hold"
            _ = try await eventually("a report of the missing right") {
                for id in 1...3 where await cluster.log(of: id).contains(news) { return true }
                return nil
            }
            _ = try await eventually("it holds for sure") {
                if case .holding = hold.state { true } else { nil }
            }
            #expect(hold.grant?.fencingToken == grant.fencingToken)
            let stranger = try await cluster.latchctl(allow)
            #expect(stranger.code == 1 && stranger.text.contains("latchctl --tls admin"))
            await old.shutdown()

            #expect(try await cluster.latchctl(["cert", "client", "billing"]).code == 0)
            _ = try await cluster.access("allow", "billing", "hold", "billing/*")
            let new = try await cluster.client(as: "billing")
            let next = try await new.hold("billing/primary", ttl: .seconds(600))
            let token = try await eventually("a grant") { next.grant }.fencingToken
            for id in 1...3 { try await cluster.change([id], to: .certificates) }
            #expect(next.grant?.fencingToken == token)
            let late = try await cluster.latchctl(["get", "billing/primary"])
            #expect(late.text.contains("wants TLS with a certificate"), "\(late.text)")
        }
    }

    @Test("backups of a caller without the right never make the node busy")
    func forbiddenBackups() async throws {
        try await TestCluster.withCertificates(of: anySize) { cluster in
            try await cluster.begin(with: ["payments"])
            try await cluster.withConnection(as: "payments") { connection in
                @Sendable func backUp() async throws {
                    try await connection.cluster.backup(Latchd_V1_BackupRequest()) { response in
                        for try await _ in response.messages {}
                    }
                }
                let errors = await withTaskGroup(of: RPCError?.self) { group in
                    for _ in 0..<32 {
                        group.addTask {
                            await #expect(throws: RPCError.self) { try await backUp() }
                        }
                    }
                    return await group.reduce(into: [RPCError?]()) { $0.append($1) }
                }
                #expect(errors.allSatisfy { $0?.code == .permissionDenied }, "\(errors)")
            }
        }
    }

    @Test("a restored backup brings back a withdrawn right, and says so (attack 18)")
    func restore() async throws {
        try await TestCluster.withCertificates(of: anySize) { cluster in
            try await cluster.begin(with: ["payments"])
            func hold() async throws -> (code: Int32, text: String) {
                try await cluster.latchctl(
                    ["run", "payments/job", "--", "true"], as: "payments")
            }
            _ = try await cluster.access("allow", "payments", "hold", "payments/*")
            let backup = try await cluster.latchctl(["backup", "old.latch"], as: "admin")
            #expect(backup.code == 0, "\(backup.text)")
            _ = try await cluster.access("drop", "payments")
            #expect(try await hold().text.contains("payments may not hold"))

            let said = try await cluster.restore("old.latch")
            #expect(said.contains("as an administrator: latchctl access show"), "\(said)")
            #expect(said.contains("rights that you withdrew later are back"), "\(said)")
            #expect(try await cluster.access("show").contains("payments"))
            let held = try await hold()
            #expect(held.code == 0, "\(held.text)")
            #expect(await cluster.log(of: 1).contains("rules by=admin changed="))
            let log = try await cluster.access("log")
            #expect(log.contains("+ payments hold") && !log.contains("- payments hold"))
            _ = try await cluster.access("drop", "payments")
            #expect(try await hold().text.contains("payments may not hold"))
        }
    }
}
