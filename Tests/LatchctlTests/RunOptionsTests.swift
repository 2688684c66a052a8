import ArgumentParser
import LatchClient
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

    private func rules(_ words: String...) throws -> RunRules {
        try Run.parse(["job"] + words + ["--", "true"]).rules
    }

    @Test("the code for conflicts replaces 120, 123 and 124, and hides no failure")
    func conflicts() throws {
        let ends: [RunEnd] = [
            .skipped(sinceLastTerm: .zero), .busy(holder: nil), .notInTime, .lost(""),
            .refused("", isWorthRetrying: false), .ended(.exited(123)),
        ]
        let (plain, quiet) = (try rules(), try rules("-E", "0"))
        let codes = [plain, quiet].map { rules in
            ends.map { rules.code(after: $0, isCutShort: false) }
        }
        #expect(codes == [[120, 123, 124, 121, 122, 123], [0, 0, 0, 121, 122, 123]])
        #expect(ends.prefix(3).map { quiet.code(after: $0, isCutShort: true) } == [121, 123, 124])
    }

    @Test("a skip ends latchctl, but the repetition of a lost command waits for the interval")
    func skips() throws {
        let skip = RunEnd.skipped(sinceLastTerm: .seconds(60))
        let retried = try rules("--retry", "--min-interval", "4m")
        #expect(retried.pause(after: skip, waited: .zero) == nil)
        #expect(retried.pause(after: skip, waited: .zero, isCutShort: true) == .seconds(180))
        let limited = try rules("--retry", "--min-interval", "4m", "--wait", "200s")
        #expect(limited.pause(after: skip, waited: .seconds(19), isCutShort: true) != nil)
        #expect(limited.pause(after: skip, waited: .seconds(21), isCutShort: true) == nil)
    }

    @Test("--extra drops the interval of a cron line, and only --kill-mode mixed spares children")
    func extraAndMixed() throws {
        let extra = try rules("--min-interval", "23h", "--extra")
        #expect(extra.mode.isExtra && extra.minimumInterval == .zero)
        let mixed = try rules("--kill-mode", "mixed")
        #expect(mixed.sparesChildren && !extra.sparesChildren)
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
            ["job", "--slots", "0", "--", "true"],
            ["job", "--slots", "1001", "--", "true"], ["job", "-E", "256", "--", "true"],
            ["job", "--min-interval", "401d", "--", "true"],
            ["job", "--max-time", "0s", "--", "true"], ["job", "--max-time=-1s", "--", "true"],
            ["job", "--max-time", "401d", "--", "true"],
            ["job", "--kill-mode", "none", "--", "true"],
            ["job", "--ttl", "25h", "--", "true"],
        ]
        for arguments in wrong {
            #expect(throws: (any Error).self, "\(arguments)") { try Run.parse(arguments) }
        }
    }
}
