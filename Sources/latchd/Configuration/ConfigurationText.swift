import Sockets

/// Checks the text before the YAML parser reads it.
///
/// A configuration needs only a small part of YAML. These checks refuse text that could make the
/// parser slow or its messages unclear.
enum ConfigurationText {
    /// The size limit of a file in bytes. A real file has a few kilobytes.
    static let maximumBytes = 64 << 10
    /// The opening brackets and braces in the whole file. This limits the nesting.
    static let maximumOpenBrackets = 256
    /// The number of aliases. Each one repeats a value, so many of them could use much memory.
    static let maximumAliases = 16

    /// Returns the file's text, or nil if there are problems.
    static func check(_ bytes: [UInt8], problems: ProblemList) -> String? {
        let decoded: String
        do {
            decoded = try TextFile.text(of: bytes, atMost: maximumBytes)
        } catch {
            problems.add(
                error.message, at: Position(line: error.line, column: error.column), path: "")
            return nil
        }
        // The parser refuses a tab before a comment, and in an empty line.
        let text = lines(of: decoded).map { line in
            let rest = line.drop { $0 == " " || $0 == "\t" }
            guard rest.first ?? "#" == "#" else { return String(line) }
            return String(repeating: " ", count: line.count - rest.count) + String(rest)
        }.joined(separator: "\n")
        let before = problems.problems.count
        checkBombs(text, problems: problems)
        return problems.problems.count == before ? text : nil
    }

    /// Returns the first line that a chat, a terminal or a merge has left in the file.
    static func leftover(in bytes: [UInt8]) -> ConfigurationProblem? {
        guard let text = try? TextFile.text(of: bytes, atMost: maximumBytes) else { return nil }
        for (number, line) in zip(1..., lines(of: text)) {
            guard let message = TextFile.leftover(in: line) else { continue }
            return ConfigurationProblem(
                position: Position(line: number, column: 1), path: "", message: message)
        }
        return nil
    }

    static func lines(of text: String) -> [Substring.UnicodeScalarView] {
        text.unicodeScalars.split(separator: "\n", omittingEmptySubsequences: false)
    }

    /// Returns the position of the first matching scalar, or of the end.
    static func position(
        in scalars: String.UnicodeScalarView, of isMatch: (Unicode.Scalar) -> Bool
    ) -> Position {
        var position = Position.start
        for scalar in scalars {
            if isMatch(scalar) { return position }
            if scalar == "\n" {
                position = Position(line: position.line + 1, column: 1)
            } else {
                position.column += 1
            }
        }
        return position
    }

    /// Returns the characters that look like spaces and are none to YAML. They explain the errors
    /// that follow from them.
    ///
    /// - Parameter countingTabs: False if the parser has taken the text, as it does with JSON.
    static func falseSpaces(in text: String, countingTabs: Bool) -> [ConfigurationProblem] {
        zip(1..., lines(of: text)).compactMap { number, line in
            let indent = line.prefix { $0.properties.isWhitespace || $0 == "-" }
            let code = line.prefix { $0 != "#" && $0 != "\"" && $0 != "'" }
            let tab = countingTabs ? Array(indent).firstIndex(of: "\t") : nil
            let wide = Array(code).firstIndex { !$0.isASCII && $0.properties.isWhitespace }
            guard let place = tab ?? wide else { return nil }
            return ConfigurationProblem(
                position: Position(line: number, column: place + 1), path: "",
                message: tab != nil
                    ? "a tab in the indentation. YAML indents with spaces only; replace the tab by spaces."
                    : "a no-break or other special space, as web pages have them; type a plain one."
            )
        }
    }

    private static func checkBombs(_ text: String, problems: ProblemList) {
        var (openBrackets, aliases) = (0, 0)
        var previous: Unicode.Scalar = "\n"
        var comment = Comment()
        let position = position(in: text.unicodeScalars) { scalar in
            defer { previous = scalar }
            guard !comment.contains(scalar, after: previous) else { return false }
            // "? " starts a complex key, which nests like a bracket.
            if scalar == "[" || scalar == "{" || (previous == "?" && scalar == " ") {
                openBrackets += 1
            }
            if previous == "*", scalar.properties.isXIDContinue || scalar == "-" { aliases += 1 }
            return openBrackets > maximumOpenBrackets || aliases > maximumAliases
        }
        if openBrackets > maximumOpenBrackets {
            problems.add(
                "more than \(maximumOpenBrackets) brackets; a configuration needs a few.",
                at: position, path: "")
        } else if aliases > maximumAliases {
            problems.add(
                "more than \(maximumAliases) aliases (*name); write some values out.",
                at: position, path: "")
        }
    }

    /// Follows a text, and knows the parts that are certainly no YAML.
    ///
    /// A `#` may also stand within quotes. So a comment counts only up to a quote that could end a
    /// value.
    private struct Comment {
        private var isOpen = false
        private var isAfterQuote = false

        mutating func contains(_ scalar: Unicode.Scalar, after previous: Unicode.Scalar) -> Bool {
            switch scalar {
            case "\n", "\r", "\u{85}", "\u{2028}", "\u{2029}": isOpen = false
            case "#" where previous.isASCII && previous.properties.isWhitespace: isOpen = true
            case ",", ":", "]", "}": if isAfterQuote { isOpen = false }
            default: break
            }
            if scalar != " ", scalar != "\t" { isAfterQuote = scalar == "\"" || scalar == "'" }
            return isOpen
        }
    }
}
