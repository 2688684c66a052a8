import ArgumentParser
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("Rules mean what a person has typed")
struct RuleFileTests {
    @Test("a file works as any editor saves it", arguments: ["\n", "\r\n"])
    func editors(end: String) throws {
        let lines = [
            "\u{FEFF}# teams\u{2028}mallory admin * *", "",
            " pay\thold  default pay/#1  # the first one", "",
        ]
        let rule = AccessRules.Rule(
            identity: "pay", right: .hold, namespace: "default", latch: "pay/#1")
        #expect(try RuleFile.rules(lines.joined(separator: end)) == [rule])
    }

    @Test(
        "apply reads the output of show",
        arguments: [
            "plain/*", "", "two words", "#1", "a\\n", "\"", "a\r\nb", "\u{301}é", "\u{202E}",
        ])
    func roundTrip(name: String) throws {
        let rules = [AccessRules.Rule(identity: "*", right: .hold, namespace: name, latch: name)]
        #expect(try RuleFile.rules(RuleFile.text(rules)) == rules)
    }

    @Test(
        "a file without rules, or with a broken one, is refused",
        arguments: ["", "# nothing", "a hold x", "a hold x y z", "a own x y", "a hold x \"y"])
    func mistakes(text: String) {
        #expect(throws: RuleFile.Mistake.self) { try RuleFile.rules(text) }
    }

    @Test("the right admin for some latches is refused, not widened")
    func admin() throws {
        _ = try AccessAllow.parse(["bob", "admin"])
        for more in [["payments/*"], ["--namespace", "staging"]] {
            #expect(throws: (any Error).self) { try AccessAllow.parse(["bob", "admin"] + more) }
        }
    }
}
