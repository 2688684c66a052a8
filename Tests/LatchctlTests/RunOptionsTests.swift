import ArgumentParser
import Testing

@testable import CommandGuard
@testable import latchctl

@Suite("The command line of latchctl run")
struct RunOptionsTests {
    @Test(
        "a command line is split as by a shell, and nothing else is done to it",
        arguments: [
            ("a b  c", ["a", "b", "c"]), ("a 'b c' \"d e\"", ["a", "b c", "d e"]),
            (#"a\ b "c\"d" 'e\f'"#, ["a b", "c\"d", #"e\f"#]), ("$X `y` *", ["$X", "`y`", "*"]),
            ("a''b ''", ["ab", ""]), ("", []),
            ("'a b'\u{301} \u{301}c", ["a b\u{301}", "\u{301}c"]),
        ])
    func words(text: String, expected: [String]) {
        #expect(commandWords(text) == expected)
    }

    @Test("a command line that cannot be split is refused", arguments: ["'a", "a\"", "a\\"])
    func noWords(text: String) {
        #expect(commandWords(text) == nil)
    }

    @Test(
        "--once, --if-free and --wait 0s try once, and exit with 123 if another participant holds",
        arguments: [["--once"], ["--if-free"], ["--wait", "0s"]])
    func once(words: [String]) throws {
        let rules = try Run.parse(["job"] + words + ["--", "true"]).rules
        // There is no time limit, because a limit of zero would end the wait before the first
        // answer.
        #expect(rules.isOnlyIfFree && rules.wait == nil && !rules.isRetried)
        let refused = RunEnd.refused("", isWorthRetrying: true)
        #expect(rules.pause(after: refused, waited: .zero) == nil)
        // With `--wait`, the cluster has this time to answer.
        let patient = try Run.parse(["job", "--once", "--wait", "5s", "--", "true"]).rules
        #expect(patient.isOnlyIfFree && patient.pause(after: refused, waited: .zero) != nil)
    }

    @Test("impossible options are refused before any call to the cluster")
    func usage() throws {
        _ = try Run.parse(["job", "--", "true", "--ttl", "nonsense"])
        let wrong: [[String]] = [
            ["job"], ["job", "true"], ["job", "--ttl", "100ms", "--", "true"],
            ["job", "--kill-grace", "9s", "--", "true"],
            ["job", "--on-jeopardy", "'", "--", "true"],
            ["job", "--participant", "", "--", "true"], ["job", "--once", "--retry", "--", "true"],
            ["job", "--if-free", "--retry", "--", "true"],
            ["job", "--wait", "0s", "--retry", "--", "true"],
        ]
        for arguments in wrong {
            #expect(throws: (any Error).self, "\(arguments)") { try Run.parse(arguments) }
        }
    }
}
