import ArgumentParser
import LatchConsole
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("The output of latchctl")
struct RenderingTests {
    @Test("columns are as wide as their longest cell, without spaces at the ends of lines")
    func table() {
        var table = Table([("NAME", .left), ("N", .right), ("NOTE", .left)])
        table.add(["a", "1", ""])
        table.add(["longer", "200", "x"])
        #expect(
            table.rendered() == """
                NAME      N  NOTE
                a         1
                longer  200  x
                """)
        let narrow = table.rendered()
        let long = String(repeating: "n", count: 300)
        table.add([long, "3", "y"])
        #expect(table.rendered() == narrow + "\n\(long)    3  y")
    }

    @Test("default addresses without a node behind them are shown only if no node answers")
    func guessedAddresses() throws {
        let lost = try ["127.0.0.1:7402", "127.0.0.1:7403"].map { text in
            ClusterStatus.Node(
                id: nil, endpoint: try Endpoint(parsing: text), status: nil, failure: "refused")
        }
        let answered = Sample.status([Sample.node(1, members: 1)])
        let some = ClusterStatus(nodes: answered.nodes + lost)
        let none = ClusterStatus(nodes: lost)
        let defaults = try ClusterOptions.parse(["--endpoints", ClusterOptions.defaultEndpoints])
        #expect(defaults.relevant(some) == answered)
        #expect(defaults.relevant(none) == none)
        let named = try ClusterOptions.parse(["--endpoints", "127.0.0.1:7401,127.0.0.1:7402"])
        #expect(named.relevant(some) == some)
    }

    @Test("the console passes no control character but line feeds and its own colours")
    func controlCharacters() {
        let text = "\u{1B}[32ma\u{1B}[0m\n\u{1B}[2J\u{9B}\\n"
        #expect(
            Console.harmless(text, mayHaveColours: true)
                == "\u{1B}[32ma\u{1B}[0m\n\\u{1b}[2J\\u{9b}\\n")
        #expect(!Console.harmless(text, mayHaveColours: false).utf8.contains(0x1B))
    }

    @Test(
        "durations as text",
        arguments: [
            (Duration.milliseconds(12), "12 ms"), (.milliseconds(3_450), "3.4 s"),
            (.seconds(312), "5 m 12 s"), (.seconds(7_380), "2 h 3 m"),
            (.seconds(349_200), "4 d 1 h"),
            (.seconds(-1), "0 ms"),
        ])
    func durations(duration: Duration, text: String) {
        #expect(readable(duration) == text)
    }

    @Test("the status names the leader, and shows a node that does not answer")
    func status() {
        let text = statusText(
            Sample.status([
                Sample.node(
                    1, role: .leader, applied: 120, heard: [2: .milliseconds(12)], links: [2]),
                Sample.node(2, applied: 118, links: [1]),
            ]))
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        #expect(lines[0] == "Cluster test: node 1 leads in Raft term 5, 1 latch, 2 participants.")
        #expect(lines.count == 7)
        #expect(lines[4].contains("follower"))
        #expect(lines[4].contains("12 ms"))
        #expect(lines[5].contains("UNREACHABLE from here and from node 1, 2: "))
        #expect(lines[6].hasPrefix("Node 3: SILENT. If it is lost, replace it: latchd "))
    }

    @Test("an upgrade says what is left to do")
    func upgrade() {
        var nodes = [Sample.node(1, role: .leader), Sample.node(2), Sample.node(3)]
        #expect(Sample.status(nodes).upgradeNote == nil)
        nodes[0].knownLevel = 2
        nodes[1].knownLevel = 2
        #expect(
            Sample.status(nodes).upgradeNote
                == "An upgrade is not complete: cluster version 2 is not known on node 3. The cluster is at version 1."
        )
        nodes[2].knownLevel = 2
        let whole = upgradeText(Sample.status(nodes))
        #expect(whole.contains("3  1        cluster version 2"), "\(whole)")
        #expect(whole.hasSuffix("until you say: latchctl upgrade --finish"), "\(whole)")
        for place in nodes.indices { nodes[place].level = 2 }
        let done = upgradeText(Sample.status(nodes))
        #expect(done.hasSuffix("The cluster is at version 2. Nothing is left to do."), "\(done)")
        #expect(Sample.status(nodes).releaseNote(beside: "1") == nil)
        #expect(Sample.status(nodes).releaseNote(beside: "2")?.contains("node 1, 2, 3.") == true)
    }

    @Test("without a majority the status names recover, and for a new cluster only the start")
    func majorityAdvice() {
        var last = Sample.node(2, leader: nil)
        let lost = statusText(Sample.status([last]))
        #expect(lost.contains("run on node 2: latchd recover --config FILE\n"), "\(lost)")
        #expect(lost.hasSuffix("&& latchd recover --config /etc/latchd/latchd.yaml"), "\(lost)")
        #expect(!lost.contains("--join"), "\(lost)")
        #expect(Sample.status([Sample.node(2, leader: nil, links: [3])]).majorityAdvice == nil)

        last.knownLevel = 3
        #expect(Sample.status([last]).upgradeNote?.contains("no answer from node 1, 3") == true)
        var first = Sample.node(1, term: 0, leader: nil, applied: 0)
        first.knownLevel = 3
        let new = statusText(Sample.status([first]))
        #expect(new.hasSuffix("waits for its other nodes. Start them."), "\(new)")
        #expect(upgradeText(Sample.status([first])).hasSuffix("at its first election."))
    }

    @Test("the status warns of certificates that end or do not fit, and of open nodes")
    func securityWarnings() {
        var node = Sample.node(1, role: .leader, members: 1)
        node.isInsecure = true
        node.certificate = CertificateStatus(
            timeLeft: .seconds(3 * 86_400), authority: 1, outdatedClients: [], problem: "no key")
        let lines = statusText(Sample.status([node])).split(separator: "\n").suffix(3)
        #expect(
            lines.first?.hasPrefix("Node 1 warns: the certificate of node 1 ends in 3 days") == true
        )
        #expect(lines.contains { $0.hasPrefix("Node 1 cannot use its newest certificate: no key") })
        #expect(lines.last == "Node 1 also serves strangers: its file says insecure: true")
        // A newer node knows the lifetime, and decides itself.
        node.knownLevel = 2
        #expect(!statusText(Sample.status([node])).contains("warns"))
        node.certificate?.warnings = ["ca.crt ends"]
        #expect(statusText(Sample.status([node])).contains("Node 1 warns: ca.crt ends; latchctl"))
        let diagnosis = Diagnosis(
            ttl: .seconds(10), renewal: nil, disk: nil, troubles: Sample.status([node]).findings)
        #expect(diagnosis.worst == .warning)
        #expect(diagnosis.findings.contains { $0.text.hasPrefix("Node 1 warns: ca.crt ends") })
    }

    @Test("a node that trusts more than others is named, and so is one that does not tell")
    func trust() {
        func status(_ sets: [UInt64]?...) -> ClusterStatus {
            var nodes: [NodeStatus] = [
                Sample.node(1, role: .leader), Sample.node(2), Sample.node(3),
            ]
            for (place, trusted) in sets.enumerated() {
                nodes[place].certificate = CertificateStatus(
                    timeLeft: .seconds(90_000_000), authority: 1, outdatedClients: [], problem: nil,
                    trustedAuthorities: trusted)
            }
            return Sample.status(nodes)
        }
        func named(_ status: ClusterStatus) -> [UInt32] {
            status.nodes.compactMap(\.id).filter { id in
                status.problems(of: id).contains { $0.kind == "trust" }
            }
        }
        let equal: ClusterStatus = status([7, 8], [7, 8], [7, 8])
        #expect(named(equal).isEmpty && equal.trustNote == nil)
        let mixed: ClusterStatus = status([7], nil, [7, 8])
        #expect(named(mixed) == [3])
        #expect(statusText(mixed).contains("a CA that is unknown on node 1."))
        #expect(statusText(mixed).contains("CAs of node 2 are unknown"))
        #expect(status().trustNote == nil)
    }

    @Test("the status does not call a node down that only this machine cannot reach")
    func behindPortForward() {
        let text = statusText(Sample.status([Sample.node(2, links: [1])]))
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        #expect(
            lines[0].contains("node 1 leads in Raft term 5 (not reachable from here)"), "\(text)")
        #expect(lines[3].contains("up, as node 2 says; not reachable from here: "), "\(text)")
        #expect(lines[5].contains("UNREACHABLE from here and from node 2: "), "\(text)")
    }

    private func latch(_ participants: [String]) -> LatchInfo {
        LatchInfo(
            namespace: "n", name: "a\nb", term: 3, holder: participants.first,
            participants: participants, fencingToken: 42, index: 9)
    }

    private func wish(_ latches: [LatchInfo], prefix: String? = nil, isForced: Bool = false)
        -> DeletionWish
    {
        DeletionWish(latches: latches, prefix: prefix, namespace: "n", isForced: isForced)
    }

    @Test("a latch without a holder is deleted after a yes")
    func deleteUnused() {
        let free = wish([latch([])])
        #expect(free.step(isConfirmed: true, canAsk: false) == .delete)
        let question = "Delete latch a\\nb in namespace n (nobody holds it, term 3)?"
        #expect(free.step(isConfirmed: false, canAsk: true) == .ask(question))
        #expect(
            free.step(isConfirmed: false, canAsk: false)
                == .refuse("\(question)\nThere is no terminal to ask on: --yes confirms."))
        #expect(free.result([.deleted]) == "deleted a\\nb in namespace n")
        #expect(free.result([.spared]).hasSuffix("stays: somebody holds it now"))
    }

    @Test("a held latch is deleted only with --force, and --force still asks")
    func deleteHeld() throws {
        let held = latch(["x", "y", "z"])
        let step = wish([held]).step(isConfirmed: true, canAsk: true)
        guard case .refuse(let reason) = step else {
            Issue.record("not refused: \(step)")
            return
        }
        #expect(reason.contains("held by x, 2 waiting"))
        #expect(reason.contains("--force"))
        let forced = wish([held], isForced: true)
        #expect(forced.step(isConfirmed: true, canAsk: false) == .delete)
        #expect(
            forced.step(isConfirmed: false, canAsk: true)
                == .ask("Delete latch a\\nb in namespace n (held by x, 2 waiting, term 3)?"))
    }

    @Test("delete --prefix tells how many latches match, which they are, and which stay")
    func deleteMany() {
        let latches = (1...12).map { number in
            LatchInfo(
                namespace: "n", name: "order-\(number)", term: 1, holder: number == 4 ? "x" : nil,
                participants: number == 4 ? ["x"] : [], fencingToken: 1, index: 9)
        }
        let many = wish(latches, prefix: "order-")
        #expect(many.chosen.count == 11)
        #expect(
            many.step(isConfirmed: false, canAsk: true)
                == .ask(
                    """
                    12 latches in namespace n that begin with order-:
                      order-1
                      order-2
                      order-3
                      order-5
                      order-6
                      order-7
                      order-8
                      order-9
                      order-10
                      order-11
                      … and 1 more
                    1 more is held, order-4 for example, and stays; --force deletes that too.
                    Delete 11 latches?
                    """))
        let fates = [.spared] + [LatchDeletion](repeating: .deleted, count: 10)
        #expect(
            many.result(fates)
                == "deleted 10 latches in namespace n; 2 stay, since somebody holds them")
        #expect(
            wish([], prefix: "x").step(isConfirmed: true, canAsk: true)
                == .refuse("no latch in namespace n begins with x."))
    }

    @Test("only yes means yes")
    func answers() {
        for answer in ["y", "Y", "yes", " YES "] { #expect(Console.isYes(answer)) }
        for answer in [nil, "", "n", "no", "yep", "delete"] { #expect(!Console.isYes(answer)) }
    }

    @Test("a change is reported in words, in JSON, or not at all")
    func changes() throws {
        let telling = try TellingOptions.parse(["--json", "-q"])
        #expect(telling.json && telling.quiet)
        let text = latch(["b"]).json(done: "handed-over", participant: "b").text(pretty: false)
        #expect(text.hasPrefix(#"{"done":"handed-over","latch":{"fencing_token":"42","#), "\(text)")
        let grant = Grant(fencingToken: 42, term: 3, deadline: .now)
        #expect(
            grant.json(hasSlots: false).text(pretty: false)
                == #"{"event":"holding","fencing_token":"42","term":3}"#)
    }

    @Test("the token and the digest are strings in JSON")
    func jsonForm() throws {
        let latch = LatchInfo(
            namespace: "n", name: "a/b", term: 2, holder: nil, participants: [],
            fencingToken: .max, index: 9)
        let text = watchJSON(latch).text(pretty: false)
        #expect(
            text == """
                {"event":"state","latch":{"fencing_token":"18446744073709551615","index":9,\
                "name":"a/b","namespace":"n","participants":[],"term":2}}
                """)
        #expect(hexadecimal(0xAB) == "00000000000000ab")
    }
}

@Suite("The command line of latchctl")
struct ArgumentTests {
    @Test("the option wins over the environment, which wins over the default")
    func endpoints() {
        let environment = ["LATCHCTL_ENDPOINTS": "e:1"]
        #expect(
            ClusterOptions.endpointTexts("a:1, b:2,", environment: environment) == ["a:1", "b:2"])
        #expect(ClusterOptions.endpointTexts(nil, environment: environment) == ["e:1"])
        #expect(ClusterOptions.endpointTexts("\"a:1 b:2;c:3\"\r\n") == ["a:1", "b:2", "c:3"])
        #expect(
            ClusterOptions.endpointTexts(nil, environment: ["LATCHCTL_ENDPOINTS": ""]).count == 3)
    }

    @Test("a silent endpoint gets only half of a short wait")
    func patience() async throws {
        let options = try ClusterOptions.parse(["--endpoints", "127.0.0.1:1"])
        let cluster = try options.makeCluster(wait: .seconds(1))
        #expect(cluster.calls.settings.patience == .milliseconds(500))
        await cluster.shutdown()
    }

    @Test("a name is taken as it is; the namespace is an option")
    func hold() throws {
        let hold = try #require(
            Latchctl.parseAsRoot(["hold", "a/b", "--namespace", "n", "--ttl", "5s"]) as? Hold)
        #expect(hold.latch.name == "a/b")
        #expect(hold.latch.namespace == "n")
        #expect(hold.ttl.duration == .seconds(5))
    }

    @Test("delete needs only a name, and neither confirms nor forces by itself")
    func delete() throws {
        let plain = try #require(Latchctl.parseAsRoot(["delete", "a/b"]) as? Delete)
        #expect(plain.name == "a/b")
        #expect(plain.namespace == "default")
        #expect(!plain.change.yes)
        #expect(!plain.force)
        let sure = try #require(
            Latchctl.parseAsRoot(["delete", "a", "--namespace", "n", "--yes", "--force"])
                as? Delete)
        #expect(sure.namespace == "n")
        #expect(sure.change.yes)
        #expect(sure.force)
        let many = try #require(Latchctl.parseAsRoot(["delete", "--prefix", "a/"]) as? Delete)
        #expect(many.name == nil && many.prefix == "a/")
    }

    @Test(
        "wrong usage is refused",
        arguments: [
            ["hold"], ["delete"], ["delete", "a", "b"], ["delete", "a", "--prefix", "b"],
            ["delete", "--prefix", ""], ["hold", "a", "--ttl", "1ms"],
            ["hold", "a", "--participant", ""],
            ["get", "a", "--endpoints", "nonsense"], ["get", "a", "--endpoints", ","],
            ["status", "--timeout", "0s"], ["unlatch", "a"],
        ])
    func wrongUsage(arguments: [String]) {
        #expect(throws: (any Error).self) { try Latchctl.parseAsRoot(arguments) }
    }
}
