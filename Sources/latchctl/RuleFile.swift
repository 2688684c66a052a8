import Foundation
import LatchClient
import LatchFiles

/// Rules as text: one on each line. A word with special characters is a JSON string.
enum RuleFile {
    struct Mistake: Error, CustomStringConvertible { let description: String }

    /// The size limit of a file. A cluster keeps at most 256 KiB of rules.
    private static let maximumBytes = 4 << 20
    /// Quotes that people take for double ones. They would be a part of the name.
    private static let falseQuotes = "'‘’‚“”„«»`".unicodeScalars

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
            let isSpecial = word.unicodeScalars.first.map { $0 == "#" || falseQuotes.contains($0) }
            return isSpecial == true ? jsonString(word) : logWord(word)
        }
    }

    static func read(_ path: String) throws(Mistake) -> [AccessRules.Rule] {
        let bytes: [UInt8]
        do {
            bytes = try FileBytes.read(path, atMost: maximumBytes + 1)
        } catch {
            throw Mistake(description: error.message)
        }
        return try rules(bytes)
    }

    static func rules(_ bytes: [UInt8]) throws(Mistake) -> [AccessRules.Rule] {
        let text: String
        do {
            text = try TextFile.text(of: bytes, atMost: maximumBytes)
        } catch {
            throw Mistake(description: "line \(error.line): \(error.message)")
        }
        var rules: [AccessRules.Rule] = []
        let lines = text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
        for (number, line) in zip(1..., lines) {
            do {
                if let rule = try rule(words(in: line)) { rules.append(rule) }
            } catch {
                let cause: String = TextFile.leftover(in: line) ?? "\(error)"
                throw Mistake(description: "line \(number): \(cause)")
            }
        }
        guard !rules.isEmpty else {
            throw Mistake(
                description: "it has no rule, so every team would lose its latches. To take rights "
                    + "away, use latchctl access drop")
        }
        return rules
    }

    private static let malformed = Mistake(
        description: "write IDENTITY RIGHT NAMESPACE LATCH, with observe, hold, operate or admin "
            + "as the right. A word with spaces needs double quotes")

    /// Returns nil for a line without words.
    private static func rule(_ words: [String]) throws(Mistake) -> AccessRules.Rule? {
        guard !words.isEmpty else { return nil }
        guard words.count == 4, let right = AccessRules.Right(rawValue: words[1].lowercased())
        else { throw malformed }
        let rule: AccessRules.Rule = AccessRules.Rule(
            identity: words[0], right: right, namespace: words[2], latch: words[3])
        if let problem = problem(of: rule) { throw Mistake(description: problem) }
        return rule
    }

    /// Returns why the nodes would refuse a rule. They cannot name its line.
    private static func problem(of rule: AccessRules.Rule) -> String? {
        if rule.latch.isEmpty || rule.latch.utf8.dropLast().contains(UInt8(ascii: "*")) {
            return "\(quoted(rule.latch)) is neither a latch, nor the begin of names and *"
        }
        if rule.right == .admin || rule.namespace == "*", (rule.namespace, rule.latch) != ("*", "*")
        {
            return "the right admin and the namespace * are for all latches: write * * at the end"
        }
        return objectionToRule(identity: rule.identity, namespace: rule.namespace)
    }

    /// Returns the words before the comment.
    private static func words(in line: Substring.UnicodeScalarView) throws(Mistake) -> [String] {
        var words: [String] = []
        // Files that were joined have their byte order marks in the middle.
        var rest = line.drop { $0.properties.isWhitespace || $0 == "\u{FEFF}" }
        while let first = rest.first, first != "#" {
            var word = rest.prefix { !$0.properties.isWhitespace }
            if first == "\"" {
                var isEscaped = false
                let end = rest.dropFirst().firstIndex { scalar in
                    defer { isEscaped = !isEscaped && scalar == "\\" }
                    return !isEscaped && scalar == "\""
                }
                word = end.map { rest[...$0] } ?? rest
                let json = Data(String(word).utf8)
                guard let text = try? JSONDecoder().decode(String.self, from: json) else {
                    throw malformed
                }
                words.append(text)
            } else if falseQuotes.contains(first),
                let last = rest.dropFirst().split(whereSeparator: \.properties.isWhitespace)
                    .first(where: { $0.last.map(falseQuotes.contains) == true })
            {
                let name: String = printable(String(rest[..<last.endIndex]))
                throw Mistake(
                    description: "the quotes of \(name) would be a part of the name. "
                        + "Write none, or straight double quotes")
            } else if word.contains("\u{1B}")
                || [first, word.last].contains(where: { $0?.properties.generalCategory == .format })
            {
                throw Mistake(
                    description: "\(quoted(String(word))) has an invisible character. Remove it")
            } else {
                words.append(String(word))
            }
            rest = rest[word.endIndex...].drop(while: \.properties.isWhitespace)
        }
        // An editor shows a new line there, and a diff does not.
        guard rest.drop(while: { $0 != "\r" }).allSatisfy(\.properties.isWhitespace) else {
            throw Mistake(
                description:
                    "the comment has a CR, so the file mixes line ends. Save it with one kind")
        }
        return words
    }
}
