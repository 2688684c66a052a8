import CommandGuard
import Foundation
import LatchClient

/// Rules as text: one on each line. A word with special characters is a JSON string.
enum RuleFile {
    struct Mistake: Error, CustomStringConvertible { let description: String }

    static func text(_ rules: [AccessRules.Rule]) -> String {
        let rows = [["# IDENTITY", "RIGHT", "NAMESPACE", "LATCH"]] + rules.map(words)
        // A `Table` would escape the words once more.
        let widths = (0..<3).map { column in rows.map { $0[column].count + 2 }.max() ?? 0 }
        return rows.map { row in
            zip(row, widths).map { $0 + String(repeating: " ", count: $1 - $0.count) }.joined()
                + row[3]
        }.joined(separator: "\n")
    }

    static func line(_ rule: AccessRules.Rule) -> String { words(rule).joined(separator: " ") }

    private static func words(_ rule: AccessRules.Rule) -> [String] {
        [rule.identity, rule.right.rawValue, rule.namespace, rule.latch].map { word in
            let plain = /[^\s"#][^\s"]*/.matchingSemantics(.unicodeScalar)
            if word.wholeMatch(of: plain) != nil, printable(word) == word { return word }
            let parts = word.unicodeScalars.map { String($0) }.map { part in
                part != "\"" && printable(part) == part
                    ? part : part.utf16.map { String(format: "\\u%04x", $0) }.joined()
            }
            return "\"" + parts.joined() + "\""
        }
    }

    static func rules(_ text: String) throws(Mistake) -> [AccessRules.Rule] {
        var rules: [AccessRules.Rule] = []
        let word = /"(?:[^"\\]|\\.)*"|\S+/.matchingSemantics(.unicodeScalar)
        // Other line ends could hide a rule in a comment, because a diff does not show them.
        let lines = text.trimmingPrefix("\u{FEFF}")
            .split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }
        for (number, line) in zip(1..., lines) {
            let found = line.matches(of: word).map { String($0.output) }.prefix {
                !$0.hasPrefix("#")
            }
            if found.isEmpty { continue }
            let words = found.compactMap {
                $0.unicodeScalars.first == "\""
                    ? try? JSONDecoder().decode(String.self, from: Data($0.utf8)) : $0
            }
            guard found.count == 4, words.count == 4,
                let right = AccessRules.Right(rawValue: words[1])
            else {
                throw Mistake(
                    description:
                        "line \(number): write IDENTITY RIGHT NAMESPACE LATCH, with observe, "
                        + "hold, operate or admin as the right. A word with spaces needs double quotes"
                )
            }
            rules.append(
                AccessRules.Rule(
                    identity: words[0], right: right, namespace: words[2], latch: words[3]))
        }
        guard !rules.isEmpty else {
            throw Mistake(
                description: "it has no rule, so every team would lose its latches. To take rights "
                    + "away, use latchctl access drop")
        }
        return rules
    }
}
