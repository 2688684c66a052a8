import Foundation
import Testing

@Suite("The manual's links reach their headings")
struct ManualTests {
    /// The anchors that GitHub makes of a page's headings.
    private static func anchors(of page: SourceFile) -> [String] {
        page.lines.filter { $0.hasPrefix("#") }.map { line in
            let title = line.drop { $0 == "#" }.dropFirst().lowercased()
            let kept = title.filter { $0.isLetter || $0.isNumber || "-_ ".contains($0) }
            return kept.replacingOccurrences(of: " ", with: "-")
        }
    }

    private static func deadAnchors(
        in page: SourceFile, open: (String) -> SourceFile?
    ) -> [String] {
        let folder = page.path.split(separator: "/").dropLast().joined(separator: "/")
        var dead: [String] = []
        for link in page.text.matches(of: #/\]\(([^):#\s]*)[#]([^)\s]+)\)/#) {
            let path = URL(fileURLWithPath: "/\(folder)/\(link.1)").standardizedFileURL.path
            let target = link.1.isEmpty ? page : open(String(path.dropFirst()))
            if let target, anchors(of: target).contains(String(link.2)) { continue }
            dead.append("\(page.path): \(link.1)#\(link.2)")
        }
        return dead
    }

    @Test("a link to a heading finds it")
    func headings() {
        let dead = SourceTree.documents.flatMap { Self.deadAnchors(in: $0, open: SourceTree.file) }
        #expect(dead == [])

        let other = SourceFile(path: "Docs/B.md", text: "## `hold --http`, or etcd's\n")
        let page = SourceFile(
            path: "Docs/A.md",
            text: "# Top\n[a](#top) [b](#end) [c](B.md#hold---http-or-etcds) [d](B.md#top)\n")
        let found = Self.deadAnchors(in: page) { $0 == other.path ? other : nil }
        #expect(found == ["Docs/A.md: #end", "Docs/A.md: B.md#top"])
    }
}
