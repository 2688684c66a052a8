import Foundation
import Testing

@Suite("The manual stays short, and its links reach their headings")
struct ManualTests {
    /// Counts as `wc -w` does, but without shown output. That is a `text` block, and the lines of a
    /// `console` block that have no prompt.
    private static func words(in page: SourceFile) -> Int {
        var (count, fence) = (0, Substring())
        for line in page.lines {
            let words = line.split(whereSeparator: \.isWhitespace)
            if let first = words.first, first.hasPrefix("```") {
                fence = first
            } else if fence == "```text" || (fence == "```console" && !isPrompt(words.first)) {
                continue
            }
            count += words.count
        }
        return count
    }

    private static func isPrompt(_ word: Substring?) -> Bool {
        word?.wholeMatch(of: #/[$>]|\w+@\S+[$#]/#) != nil
    }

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

    @Test("all Markdown has at most 67,800 words, without shown output")
    func length() {
        let count = SourceTree.documents.map(Self.words).reduce(0, +)
        #expect(count > 0 && count <= 67_800)

        let samples = [
            "# A\n\n| b  c |\n": 6, "```sh\na b\n```\nc": 5, "```text\n$ a\n```\nc": 3,
            "  ```console\n  $ a b\n  c d\n  ```\ne": 6, "```console\nroot@a:~# b\n> c\nd\n```": 6,
        ]
        for (text, count) in samples {
            #expect(Self.words(in: SourceFile(path: "Docs/A.md", text: text)) == count, "\(text)")
        }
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
