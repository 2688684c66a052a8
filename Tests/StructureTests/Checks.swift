import Foundation

/// The checks, as functions from a text to findings. So a test can show that each check can fail.
enum Checks {
    static let longestLine = 100
    static let longestLiteralLine = 120
    static let longestSourceFile = 400
    static let longestTestFile = 500

    // MARK: Modules

    static func imports(_ file: SourceFile, rule: TargetRule) -> [Finding] {
        matches(
            #"^\s*(?:@\w+\s+|package\s+|public\s+|internal\s+|private\s+|fileprivate\s+)*import\s+"#
                + #"(?:(?:struct|class|enum|func|protocol|typealias|var|let)\s+)?(\w+)"#, in: file
        )
        .filter { !rule.modules.contains($0.word) }
        .map {
            Finding(
                path: file.path, line: $0.line, message: "\(rule.name) must not import \($0.word)")
        }
    }

    static func pureWords(_ file: SourceFile) -> [Finding] {
        TargetRules.forbiddenInPureTargets.flatMap { pattern, reason in
            matches("(\(pattern))", in: file).map {
                Finding(path: file.path, line: $0.line, message: "\($0.word): \(reason)")
            }
        }
    }

    static func clientRules(_ file: SourceFile) -> [Finding] {
        matches("(\(TargetRules.forbiddenInClientRules))", in: file).map {
            Finding(path: file.path, line: $0.line, message: "\($0.word): the rules are pure")
        }
    }

    // MARK: Style

    static func lengths(_ file: SourceFile) -> [Finding] {
        let (lines, code) = (file.lines, SourceFile.lines(of: file.code))
        let longLines = zip(lines, code).enumerated().compactMap { index, pair -> Finding? in
            guard pair.0.utf8.count > longestLine else { return nil }
            // A message in one literal can be searched for, so the formatter does not split it
            // either.
            let limit = hasLiteral(pair.0, code: pair.1) ? longestLiteralLine : longestLine
            guard pair.0.count > limit else { return nil }
            return Finding(
                path: file.path, line: index + 1,
                message: "\(pair.0.count) columns; at most \(limit)")
        }
        let limit = file.path.hasPrefix("Sources/") ? longestSourceFile : longestTestFile
        let count = lines.count - 1
        guard count > limit else { return longLines }
        return longLines
            + [Finding(path: file.path, line: count, message: "\(count) lines; at most \(limit)")]
    }

    /// Whether a line has a literal, or is inside one of several lines.
    private static func hasLiteral(_ line: Substring, code: Substring) -> Bool {
        if code.contains("\"") { return true }
        let isComment = ["//", "/*", "*"].contains { line.drop { $0 == " " }.hasPrefix($0) }
        return code.allSatisfy { $0 == " " } && !isComment
    }

    /// Finds each `default:` that hides new cases of our own enums. Over an open set, a comment
    /// beside it must name the set. Over numbers and texts it needs no comment, because there are
    /// always more of them.
    static func defaults(_ file: SourceFile) -> [Finding] {
        matches(#"^\s*(default)\s*:"#, in: file).filter { match in
            let lines = file.lines
            let near = lines[max(0, match.line - 2)...(match.line - 1)]
            return !near.contains { $0.contains("// default: ") }
                && !isOverLiterals(
                    lines[..<(match.line - 1)], indent: indent(lines[match.line - 1]))
        }.map {
            Finding(
                path: file.path, line: $0.line,
                message:
                    "`default:` hides new cases; list them, or say `// default: open set` and of what"
            )
        }
    }

    private static func indent(_ line: Substring) -> Int { line.prefix { $0 == " " }.count }

    /// Whether the last `case` of the same switch starts with a number or a text.
    private static func isOverLiterals(_ before: ArraySlice<Substring>, indent column: Int) -> Bool
    {
        let last = before.last { $0.dropFirst(column).hasPrefix("case ") && indent($0) == column }
        guard let first = last?.dropFirst(column + 5).first else { return false }
        return first == "\"" || first == "-" || first.isNumber
    }

    static func unnumberedNotes(_ file: SourceFile) -> [Finding] {
        // The words are put together so that this file does not find itself.
        let words = ["TO" + "DO", "FIX" + "ME", "X" + "XX"].joined(separator: "|")
        return numberedLines(file, containing: "\\b(?:\(words))\\b(?!.*#[0-9])")
            .map {
                Finding(
                    path: file.path, line: $0, message: "a note without an issue's number (#12)")
            }
    }

    /// Finds paths that exist only on one machine.
    static func machinePaths(_ file: SourceFile) -> [Finding] {
        let folders = ["wo" + "rk", "ho" + "me", "Us" + "ers", "ro" + "ot"].joined(separator: "|")
        return numberedLines(
            file, containing: "(?<![A-Za-z0-9._~)}-])/(?:\(folders))/[A-Za-z0-9._-]+"
        )
        .map { Finding(path: file.path, line: $0, message: "a path of one machine") }
    }

    // MARK: Documents

    static func deadLinks(_ file: SourceFile, exists: (String) -> Bool) -> [Finding] {
        matches(#"\]\(([^)#\s]+)[^)]*\)"#, in: file, raw: true).compactMap { match in
            guard !match.word.contains("://") else { return nil }
            let folder = file.path.split(separator: "/").dropLast().joined(separator: "/")
            let target = URL(fileURLWithPath: "/\(folder)/\(match.word)").standardizedFileURL.path
            return exists(String(target.dropFirst()))
                ? nil
                : Finding(path: file.path, line: match.line, message: "no such file: \(match.word)")
        }
    }

    static func unknownMakeTargets(_ file: SourceFile, known: Set<String>) -> [Finding] {
        matches(#"(?:`|^\s*|&& )make ([a-z][a-z-]*)"#, in: file, raw: true).filter {
            !known.contains($0.word)
        }
        .map { Finding(path: file.path, line: $0.line, message: "no such target: make \($0.word)") }
    }

    /// Finds codes of faults, rules, invariants and mutants that no document defines.
    static func unknownCodes(_ file: SourceFile, known: Set<String>) -> [Finding] {
        let always = #"\b(?:A[WSQCENL]|I)\d{1,2}\b"#
        let inList = #"(?:(?<=\()|(?<=, ))[A-Z]{1,2}\d{1,2}(?=, |\)|$)"#
        return matches("(\(always)|\(inList))", in: file, raw: true).filter {
            !known.contains($0.word)
        }
        .map { Finding(path: file.path, line: $0.line, message: "no such code: \($0.word)") }
    }

    /// Finds functions that a document names as `File.swift: function` and that are not there. A
    /// name after an arrow or a comma belongs to the file before it.
    static func deadHops(_ document: SourceFile, in sources: [SourceFile]) -> [Finding] {
        var (findings, files, end): ([Finding], [SourceFile], String.Index) = (
            [], [], document.text.startIndex
        )
        for match in document.text.matches(of: #/(?:(?:→|,)\s+)?`([^`\n]+)`/#) {
            var name = match.1
            if let hop = name.wholeMatch(of: #/(\S+\.swift): (\w+)/#) {
                files = sources.filter { $0.path.hasSuffix("/\(hop.1)") }
                name = hop.2
            } else if !document.text[end..<match.range.lowerBound].allSatisfy(\.isWhitespace)
                || match.0.hasPrefix("`") || name.contains(#/\W/#)
            {
                files = []
                continue
            }
            end = match.range.upperBound
            guard !files.isEmpty || match.1.contains(": ") else { continue }
            let isThere = files.contains { file in
                ["func", "var", "let"].contains { file.code.contains("\($0) \(name)") }
            }
            if !isThere {
                let line = document.text[..<match.range.lowerBound].count { $0 == "\n" } + 1
                findings.append(
                    Finding(
                        path: document.path, line: line, message: "no such function: \(match.1)"))
            }
        }
        return findings
    }

    /// Finds references to the sections of a document that the repository does not have. Sections
    /// of the Raft paper and of an RFC are written as §5.3.
    static func deadSections(_ file: SourceFile) -> [Finding] {
        // The pattern is in two parts so that this file does not find itself.
        numberedLines(
            file, containing: #"(?i)\b(?:section|clause|chapter|pain)s? \d|§\S+ "# + "of the"
        ).map {
            Finding(path: file.path, line: $0, message: "a section of an unknown document")
        }
    }

    // MARK: Searching

    private static func numberedLines(_ file: SourceFile, containing pattern: String) -> [Int] {
        matches("(\(pattern))", in: file, raw: true).map(\.line)
    }

    /// Returns the line and the first group of each match. Ignores comments and literals unless
    /// `raw`.
    private static func matches(
        _ pattern: String, in file: SourceFile, raw: Bool = false
    ) -> [(line: Int, word: String)] {
        guard
            let expression = try? NSRegularExpression(pattern: pattern, options: .anchorsMatchLines)
        else { return [] }
        let text = raw ? file.text : file.code
        // Most files have no match, and one search is cheaper than one for each line.
        guard expression.firstMatch(in: text, range: NSRange(text.startIndex..., in: text)) != nil
        else { return [] }
        return SourceFile.lines(of: text).enumerated()
            .flatMap { offset, line -> [(line: Int, word: String)] in
                let line = String(line)
                let range = NSRange(line.startIndex..., in: line)
                return expression.matches(in: line, range: range).compactMap { match in
                    Range(match.range(at: 1), in: line).map { (offset + 1, String(line[$0])) }
                }
            }
    }
}
