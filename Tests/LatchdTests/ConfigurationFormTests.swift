import Foundation
import Logging
import Testing

@testable import latchd

@Suite("Configuration: the forms in which people save it")
struct ConfigurationFormTests {
    private static let notes = String(repeating: "# *note* [it's] *one*\n", count: 300)

    @Test(
        "these forms mean the same",
        arguments: [
            smallest + "---\n", "---\n---\n" + smallest + "...\n", smallest + "--- # end\n# more\n",
            smallest + "sessions:\n  # grace: 2s\nlisten:\n", smallest + "\t# note\n\t\n",
            smallest + "log:\t# note\n  level:\tINFO\t# note\n", notes + smallest,
            smallest + "insecure: False\n", smallest + "insecure: off\n",
            smallest + "limits: {uncommitted_bytes: 64Mi, request_timeout: 5 S}\n",
            smallest + "raft: {election_timeout: 0.3s .. 0.6s}\n",
            smallest + "raft: {election_timeout: 300ms...600ms}\n",
            smallest.replacing("\n", with: "\r"),
            """
            {
            \t"cluster": "demo",
            \t"node": 1,
            \t"data": "\\/data",
            \t"members": [
            \t\t{"id":1, "peer": "127.0.0.1:7301", "client": "http://127.0.0.1:7401"}
            \t]
            }
            """,
            """
            x-one: &one {id: 1, peer: "127.0.0.1:7301"}
            x-other: &other {id: 2, peer: "b:1", client: "b:2"}
            cluster: demo
            node: &_id 1
            data: /data
            members:
              - <<: [*one, *other]
                id: *_id
                client: 127.0.0.1:7401
            """,
        ])
    func same(text: String) throws {
        #expect(try load(text).configuration == load(smallest).configuration)
    }

    @Test("words have their usual meanings")
    func words() throws {
        let settings = try load(smallest + "insecure: yes\nlog: {level: WARN, format: JSON}\n")
            .configuration
        #expect(settings.isInsecure)
        #expect(
            settings.tuning.log.level.rawValue == "warning" && settings.tuning.log.format == .json)
    }

    @Test(
        "a form that means something else to people is refused with the cause",
        arguments: [
            ("data: $HOME/x", "has a variable"), ("data: ${STATE_DIRECTORY}", "has a variable"),
            ("data: “/data”", "typographic quotes"), ("data: /data\u{200B}", "U+200B"),
            ("data: /data\ntls: false", "is no switch"), ("data:\u{A0}/data", "a no-break"),
            ("data: \"{{ state }}/x\"", "has a variable"), ("data: \"%S/x\"", "has a variable"),
            ("data: /var/<name>", "has a variable"), ("data: file:///x", "is a URL"),
            ("data: NULL", "no value"), ("data: /x# state", "has a comment"),
            ("data: |\n  /x", "a line end"), ("data: /data\ntls: disabled", "is no switch"),
            ("data: /data\nlog:\n\u{A0} level: info", "a no-break"),
        ])
    func refused(line: String, cause: String) {
        let found = problems(smallest.replacing("data: /data", with: line))
        #expect(found.contains { $0.contains(cause) }, "\(found)")
    }

    @Test("data that lies in a directory with such a name still opens, with a warning")
    func existing() throws {
        let base = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID())").path
        try FileManager.default.createDirectory(
            atPath: base + "/$HOME/x", withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: base) }
        let text = smallest.replacing("/data", with: "$HOME/x")
        let loaded = try ConfigurationLoader.parse(Array(text.utf8), file: "f", directory: base)
        #expect(loaded.configuration.dataDirectory == base + "/$HOME/x")
        #expect(loaded.warnings.contains { $0.path == "data" })
    }

    @Test("aliases stay limited, also behind a # within quotes")
    func aliases() {
        let many = String(repeating: ", *_a", count: 17)
        for start in ["1", "\"a #\"", "'a\n# b' "] {
            let found = problems(smallest + "x-a: &_a 1\nx-b: [\(start)\(many)]\n")
            #expect(found.first?.contains("more than 16 aliases") == true, "\(found)")
        }
        let levels = (1...8).map { "x-\($0): &a\($0) [*a\($0 - 1), *a\($0 - 1)]\n" }.joined()
        let wide = "x-0: &a0 [\(String(repeating: "1, ", count: 100))]\n"
        #expect(
            problems(smallest + wide + levels)
                == ["1:1: more than 5000 values; a configuration needs a few."])
    }

    @Test(
        "a leftover of a chat, a terminal, a browser or a merge is the only problem",
        arguments: [
            ("```yaml\n\(smallest)```\n", "1:1: a Markdown fence."),
            ("Try this:\n\n  ~~~\n\(smallest)", "3:1: a Markdown fence."),
            ("\(smallest)\u{1B}[36mtls\u{1B}[0m: tls\n", "6:1: colour codes"),
            ("\(smallest)<<<<<<< HEAD\ntls: a\n=======\n", "6:1: the mark of a merge conflict."),
            ("<!DOCTYPE html>\n<p>a: b</p>\n", "1:1: this is a web page."),
            ("{\\rtf1\\ansi cluster: demo}", "1:1: this is rich text."),
            ("$ cat node1.yaml\n\(smallest)", "1:1: a command with its prompt."),
        ] as [(String, String)])
    func leftovers(text: String, start: String) {
        let found = problems(text)
        #expect(found.count == 1 && found[0].hasPrefix(start), "\(found)")
    }
}
