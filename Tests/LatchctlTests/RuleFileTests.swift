import ArgumentParser
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("Rules mean what a person has typed")
struct RuleFileTests {
    @Test("a file works as any editor saves it", arguments: ["\n", "\r\n", "\r"])
    func editors(end: String) throws {
        let lines = [
            "\u{FEFF}# teams\u{2028}mallory admin * *", "",
            " pay\thold  default pay/#1  # the first one", "",
        ]
        let rule = AccessRules.Rule(
            identity: "pay", right: .hold, namespace: "default", latch: "pay/#1")
        let text = lines.joined(separator: end)
        #expect(try rules(text) == [rule])
        #expect(try rules(text + text) == [rule, rule])
        let wide = text.utf16.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] }
        #expect(try RuleFile.rules(wide) == [rule])
    }

    @Test(
        "apply reads the output of show",
        arguments: [
            "plain/", "", "'a'", "\u{FEFF}a", "a\0", "a=b", "e\u{301}", "\"\u{301}", "\u{E0001}",
            "a\\",
            "two words", "#1", "a\\n", "\"", "a\r\nb", "\u{301}é", "\u{202E}",
        ])
    func roundTrip(name: String) throws {
        let latch = name.isEmpty ? "*" : name
        let rules = [AccessRules.Rule(identity: "*", right: .hold, namespace: name, latch: latch)]
        #expect(try self.rules(RuleFile.text(rules)) == rules)
    }

    @Test(
        "a file without rules, or with a broken one, is refused",
        arguments: ["", "# nothing", "a hold x", "a hold x y z", "a own x y", "a hold x \"y"])
    func mistakes(text: String) {
        #expect(throws: RuleFile.Mistake.self) { try rules(text) }
    }

    @Test(
        "a rule that matches nobody is refused with its line and the cause",
        arguments: [
            (
                "Payments hold default a",
                "no certificate has the name \"Payments\". Write payments."
            ),
            ("spiffe://c/client/web hold default a", "Write web."),
            ("a,b hold default a", "Name one client"), ("team-* hold default a", "Name one client"),
            ("web hold prod-* a", "the namespace \"prod-*\" is no pattern"),
            ("'web' hold default a", "the quotes of 'web'"),
            ("web hold default “a”", "the quotes of “a”"),
            ("web hold 'my latch'", "the quotes of 'my latch'"),
            ("web hold default a\u{200B}", "invisible character"),
            ("web hold default a*b", "neither a latch"), ("web hold * a", "for all latches"),
            ("web admin default *", "for all latches"),
            ("# hidden\rweb hold default a", "mixes line ends"),
        ])
    func nobody(line: String, cause: String) {
        let mistake = #expect(throws: RuleFile.Mistake.self) {
            try rules("\"node 1\" HOLD default a\n\(line)\n")
        }
        #expect(mistake?.description.hasPrefix("line 2: ") == true)
        #expect(mistake?.description.contains(cause) == true, "\(mistake?.description ?? "")")
    }

    @Test("allow refuses a rule for nobody, and drop takes a stored one away")
    func stored() throws {
        #expect(throws: (any Error).self) { try AccessAllow.parse(["Payments", "hold", "a"]) }
        #expect(try AccessDrop.parse(["Payments"]).identity == "Payments")
    }

    @Test("a file without an end is refused for its size")
    func endless() {
        let mistake = #expect(throws: RuleFile.Mistake.self) { try RuleFile.read("/dev/zero") }
        #expect(mistake?.description.contains("larger than 4MiB") == true)
    }

    @Test("two spellings of an accent are two names")
    func spellings() throws {
        let (composed, decomposed) = ("caf\u{E9}", "cafe\u{301}")
        let both = try rules("web hold default \(composed)\nweb hold default \(decomposed)")
        #expect(Set(both).count == 2 && !both[0].hasLatches(of: both[1]))
        let states = [composed, decomposed, composed].map {
            LatchInfo(
                namespace: "", name: "a", term: 1, holder: "p", participants: ["p"],
                fencingToken: 1, value: $0, index: 1)
        }
        #expect(!states[0].shows(states[1]) && states[0] != states[1] && states[0] == states[2])
    }

    @Test(
        "the error names a leftover of a terminal, a chat or a merge",
        arguments: [
            ("\u{1B}[1m# IDENTITY RIGHT\u{1B}[0m", "colour codes"),
            ("web hold default a\u{1B}[0m", "colour codes"), ("```text", "a Markdown fence"),
            ("<<<<<<< HEAD", "the mark of a merge conflict"), ("$ cat rules", "a command"),
        ])
    func leftovers(line: String, cause: String) {
        #expect {
            try rules("web hold default b\n\(line)\n")
        } throws: { "\($0)".hasPrefix("line 2: \(cause)") }
    }

    private func rules(_ text: String) throws -> [AccessRules.Rule] {
        try RuleFile.rules(Array(text.utf8))
    }

    @Test("the right admin for some latches is refused, not widened")
    func admin() throws {
        _ = try AccessAllow.parse(["bob", "Admin"])
        for more in [["payments/*"], ["--namespace", "staging"]] {
            #expect(throws: (any Error).self) { try AccessAllow.parse(["bob", "admin"] + more) }
        }
    }
}
