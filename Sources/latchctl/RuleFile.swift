import Foundation
import LatchClient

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

    /// Returns why a rule could never match. Nil if it can.
    ///
    /// The nodes take such rules, because older ones may be stored.
    static func problem(identity: String, namespace: String) -> String? {
        func isClient(_ name: String) -> Bool { PeerIdentity(cluster: "any", .client(name)) != nil }
        let isNode = identity.wholeMatch(of: /node [1-9][0-9]{0,4}/) != nil
        guard isClient(identity) || isNode || ["*", "anonymous"].contains(identity) else {
            let guess = PeerIdentity(identity)?.name ?? identity.lowercased()
            return "no certificate has the name \(quoted(identity)). "
                + (isClient(guess)
                    ? "Write \(guess)."
                    : "Name one client with a-z, 0-9, '-', '.' and '_', or everybody with * alone.")
        }
        guard namespace == "*" || !namespace.utf8.contains(UInt8(ascii: "*")) else {
            return "the namespace \(quoted(namespace)) is no pattern. Name one namespace, or all "
                + "with * alone."
        }
        return nil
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
                throw Mistake(description: "line \(number): \(error)")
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
        if let problem = problem(identity: words[0], namespace: words[2]) {
            throw Mistake(description: problem)
        }
        return AccessRules.Rule(
            identity: words[0], right: right, namespace: words[2], latch: words[3])
    }

    /// Returns the words before the comment.
    private static func words(in line: Substring.UnicodeScalarView) throws(Mistake) -> [String] {
        var words: [String] = []
        var rest = line.drop(while: \.properties.isWhitespace)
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
            } else if falseQuotes.contains(first), let last = word.dropFirst().last,
                falseQuotes.contains(last)
            {
                throw Mistake(
                    description:
                        "the quotes of \(printable(String(word))) would be a part of the name. "
                        + "Write none, or straight double quotes")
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
