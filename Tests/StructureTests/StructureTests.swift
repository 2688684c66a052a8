import Foundation
import Testing

@Suite("The repository keeps its own rules")
struct StructureTests {
    /// Fails with all findings of a check, not only with the first one.
    private func expectNone(_ findings: [Finding]) {
        #expect(findings.isEmpty, "\n\(findings.map(\.description).joined(separator: "\n"))")
    }

    @Test("there are files to look at")
    func notEmpty() {
        #expect(SourceTree.swiftFiles.count > 50)
        #expect(SourceTree.sourceFolders.contains("RaftCore"))
    }

    @Test("every target of Sources has a rule", arguments: SourceTree.sourceFolders)
    func ruled(folder: String) {
        #expect(TargetRules.rule(for: folder) != nil)
    }

    @Test("the targets of Sources leave ordinary names to applications")
    func names() {
        let names = SourceTree.sourceFolders + TargetRules.all.flatMap(\.targets)
        #expect(names.filter { !TargetRules.isOwnName($0) } == [])
        #expect(["Files", "CSQLite", "Stage"].filter(TargetRules.isOwnName) == [])
    }

    @Test("targets import what their rule allows", arguments: TargetRules.all.map(\.name))
    func imports(target: String) throws {
        let rule = try #require(TargetRules.rule(for: target))
        let files = SourceTree.swiftFiles.filter { $0.target == target }
        expectNone(files.flatMap { Checks.imports($0, rule: rule) })
    }

    @Test("the pure targets have no clock, no waiting, no randomness, no hash order")
    func pureTargets() {
        let pure = Set(TargetRules.all.filter(\.isPure).map(\.name))
        let files = SourceTree.swiftFiles.filter { pure.contains($0.target ?? "") }
        #expect(!files.isEmpty)
        expectNone(files.flatMap(Checks.pureWords))
    }

    @Test(
        "the client's rules have no clock, no lock and no task", arguments: TargetRules.clientRules)
    func clientRules(path: String) throws {
        expectNone(Checks.clientRules(try #require(SourceTree.file(path))))
    }

    @Test("the storage and the transport do not know each other, nor the core the machine")
    func strangers() {
        let pairs = [
            ("RaftStorage", "PeerTransport"), ("RaftCore", "LatchMachine"),
            ("GRPCEdge", "LatchNode"),
        ]
        for (left, right) in pairs {
            #expect(TargetRules.rule(for: left)?.targets.contains(right) == false)
            #expect(TargetRules.rule(for: right)?.targets.contains(left) == false)
        }
        let servers: Set = [
            "RaftCore", "LatchMachine", "RaftStorage", "PeerTransport", "LatchNode", "LatchService",
        ]
        for client in ["LatchClient", "CommandGuard", "latchctl", "LatchAPI", "AtomixAPI"] {
            #expect(TargetRules.rule(for: client)?.targets.isDisjoint(with: servers) == true)
        }
    }

    @Test("Package.swift declares the dependencies of the rules, no more and no fewer")
    func manifest() throws {
        let manifest = Manifest(try #require(SourceTree.file("Package.swift")).text)
        // A system library has no dependencies.
        let libraries = [
            "CLatchNGHTTP2", "CLatchOpenSSL", "CLatchProcess", "CLatchSQLite", "CLatchZlib",
        ]
        for rule in TargetRules.all where !libraries.contains(rule.name) {
            let declared = try #require(
                manifest.dependencies[rule.name], "\(rule.name) is not declared")
            #expect(declared == rule.targets.union(rule.products), "\(rule.name)")
        }
    }

    /// Otherwise only `make fuzz` would notice a missing dependency.
    @Test("the configuration of latchd imports only what the fuzzers give it")
    func fuzzManifest() throws {
        // Only among the fuzzers is latchd no executable.
        let text = try #require(SourceTree.file("Package.swift")).text
        let there = Manifest(text.replacing("executableTarget(", with: "testTarget("))
        let rule = TargetRule(
            name: "latchd among the fuzzers",
            targets: try #require(there.dependencies["latchd"]))
        let fuzzed = SourceTree.swiftFiles.filter {
            $0.path.hasPrefix("Sources/latchd/Configuration/")
        }
        #expect(!fuzzed.isEmpty)
        expectNone(fuzzed.flatMap { Checks.imports($0, rule: rule) })
    }

    @Test("lines have at most 100 columns (with literals 120), files 400 lines (tests: 500)")
    func lengths() {
        expectNone(SourceTree.swiftFiles.flatMap(Checks.lengths))
    }

    @Test("a type has at most 3,500 lines with its extensions, and the node 30 stored properties")
    func types() throws {
        var lines: [String: Int] = [:]
        for file in SourceTree.swiftFiles {
            guard let target = file.target else { continue }
            var type: String?
            for line in file.lines {
                if line.first?.isLetter == true, line.last != "}",
                    let head = line.firstMatch(of: #/(?:class|struct|enum|extension) ([\w.]+)/#)
                {
                    type = "\(target).\(head.1)"
                }
                if let type { lines[type, default: 0] += 1 }
                if line == "}" { type = nil }
            }
        }
        #expect(lines.filter { $0.value > 3_500 } == [:])
        #expect(lines["LatchNode.LatchNode", default: 0] > Checks.longestSourceFile)
        let node = try #require(SourceTree.file("Sources/LatchNode/LatchNode.swift"))
        let stored = node.lines.count {
            $0.wholeMatch(of: #/    (package \S* ?)?(let|var) [^{]*/#) != nil
        }
        #expect((1...30).contains(stored))
    }

    /// At the level of sockets, the number of TCP_NODELAY means SO_DEBUG, which only root may set.
    @Test("options of TCP are set at the level of TCP")
    func optionLevels() {
        let wrong = SourceTree.swiftFiles.filter { $0.code.contains("socketOption(.tcp_") }
        #expect(wrong.map(\.path) == [])
    }

    /// A debug build has ICU's data, so no other test would notice.
    @Test("the programs use nothing that needs the data of ICU")
    func noLocales() {
        let needy =
            #/Formatter\b|\b(Calendar|TimeZone|Locale|NSRegular)|\.formatted\((?!\.iso8601)/#
            .wordBoundaryKind(.simple)
        let wrong = SourceTree.swiftFiles.filter { $0.target != nil && $0.code.contains(needy) }
        #expect(wrong.map(\.path) == [])
        #expect("Date().formatted()".contains(needy) && "Calendar.current".contains(needy))
    }

    @Test("a `default:` says which open set it stands for")
    func defaults() {
        expectNone(SourceTree.swiftFiles.filter { $0.target != nil }.flatMap(Checks.defaults))
    }

    @Test("notes for later have an issue's number; no file knows a machine")
    func notesAndPaths() {
        expectNone(SourceTree.allText.flatMap(Checks.unnumberedNotes))
        expectNone(SourceTree.allText.flatMap(Checks.machinePaths))
    }

    @Test("no comment refers to a document that is not here")
    func deadSections() {
        let files = SourceTree.allText.filter { !$0.path.hasSuffix(".md") }
        expectNone(files.flatMap(Checks.deadSections))
    }

    /// swift-testing waits for any child. An ended child that nobody has collected hides that of an
    /// exit test, and the wait then spins for ever. A `NodeProcess` is collected only on request.
    @Test("no target has both exit tests and the processes of the harness")
    func exitTests() {
        func targets(with words: String...) -> Set<Substring> {
            let files = SourceTree.swiftFiles.filter { file in
                words.contains { file.code.contains($0) }
            }
            return Set(files.compactMap { $0.path.split(separator: "/").dropFirst().first })
        }
        let (exiting, starting) = (
            targets(with: "processExitsWith:"), targets(with: "NodeProcess(", "TestCluster")
        )
        #expect(exiting.contains("LatchClientTests") && starting.contains("ClusterTests"))
        #expect(exiting.intersection(starting).subtracting(["StructureTests"]) == [])
    }

    @Test("tests are written with swift-testing")
    func noXCTest() {
        let name = "XC" + "Test"
        #expect(
            SourceTree.swiftFiles.filter { $0.code.contains("import \(name)") }.map(\.path) == [])
    }
}
