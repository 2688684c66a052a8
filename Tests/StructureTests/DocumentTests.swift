import Foundation
import Testing

@Suite("The documents agree with the tree")
struct DocumentTests {
    private func expectNone(_ findings: [Finding]) {
        #expect(findings.isEmpty, "\n\(findings.map(\.description).joined(separator: "\n"))")
    }

    @Test("Docs/Internals/Architecture.md names every target", arguments: SourceTree.sourceFolders)
    func codemap(folder: String) throws {
        let document = try #require(SourceTree.file("Docs/Internals/Architecture.md"))
        #expect(document.text.contains("`\(folder)`"))
    }

    @Test("links between documents lead somewhere")
    func links() {
        expectNone(
            SourceTree.documents.flatMap { document in
                Checks.deadLinks(document) { path in
                    FileManager.default.fileExists(
                        atPath: SourceTree.root.appendingPathComponent(path).path)
                }
            })
    }

    @Test("every make target that a document names exists, and `make help` explains every target")
    func makeTargets() throws {
        let makefile = try #require(SourceTree.file("Makefile"))
        let targets = makefile.lines.compactMap { line -> (name: String, explained: Bool)? in
            guard let match = line.firstMatch(of: #/^([a-z-]+):/#) else { return nil }
            return (String(match.1), line.contains("## "))
        }
        #expect(targets.count > 10)
        #expect(targets.filter { !$0.explained }.map(\.name) == [])
        let known = Set(targets.map(\.name))
        expectNone(SourceTree.documents.flatMap { Checks.unknownMakeTargets($0, known: known) })
    }

    @Test("each code in a comment or title is defined (Docs/Reference/Faults.md says where)")
    func codes() throws {
        var known: Set<String> = []
        for page in ["Reference/Faults.md", "Reference/Atomix.md", "Internals/Testing.md"] {
            let text = try #require(SourceTree.file("Docs/\(page)")).text
            known.formUnion(text.matches(of: #/\| ([A-Z]{1,2}\d+)\*? \|/#).map { String($0.1) })
        }
        let mutants = try #require(SourceTree.file("Tests/Tools/Mutants/mutants.toml")).text
        known.formUnion(mutants.matches(of: #/id = "(\w+)"/#).map { String($0.1) })
        #expect(known.count > 300)
        let files = SourceTree.allText.filter { !$0.path.hasSuffix(".md") }
        expectNone(files.flatMap { Checks.unknownCodes($0, known: known) })
        let wrong = SourceFile(path: "T.swift", text: "// Never twice (M01, A" + "Q99).")
        #expect(Checks.unknownCodes(wrong, known: known).count == 1)
    }

    @Test("every function that a document names as `File.swift: function` exists")
    func hops() {
        let sources = SourceTree.swiftFiles.filter { $0.target != nil }
        expectNone(SourceTree.documents.flatMap { Checks.deadHops($0, in: sources) })
    }

    @Test("the functions in the table of Docs/Internals/Raft.md are in the files beside them")
    func figure2() throws {
        let document = try #require(SourceTree.file("Docs/Internals/Raft.md"))
        let rows = document.lines.compactMap { line in
            line.firstMatch(of: #/^\| [^|]+ \| ([^|]+\.swift`) \| ([^|]+) \|$/#)
        }
        #expect(rows.count > 20)
        for row in rows {
            let files = row.1.matches(of: #/`(\S+)`/#)
                .compactMap { SourceTree.file("Sources/RaftCore/\($0.1)") }
            for name in row.2.matches(of: #/`(?:\w+\.)?(\w+)[^`]*`/#).map(\.1) {
                #expect(files.contains { $0.code.contains(name) }, "\(row.1): \(name)")
            }
        }
    }

    @Test("each decision record has a number of its own")
    func decisions() throws {
        let folder = SourceTree.root.appendingPathComponent("Docs/Internals/Decisions").path
        let names = try FileManager.default.contentsOfDirectory(atPath: folder)
        let numbers = Set(names.compactMap { Int($0.prefix(4)) })
        #expect(!names.isEmpty && numbers.count == names.count)
    }
}
