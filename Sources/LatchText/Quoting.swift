// Text from outside, as it may stand in a terminal, a shell, a log and JSON.
//
// These functions look at scalars or bytes, never at a `Character`. Swift takes a quote with an
// accent behind it for one character that is no quote, but a shell sees the quote.

// MARK: Terminal

/// Returns `text` on one line, with escapes for all that a terminal would obey or hide.
package func printable(_ text: String) -> String {
    escaped(text, where: { $0 == "\\" || $0.isHidden }, as: \.bracedEscape)
}

/// Returns a whole message for a terminal. Its line feeds stay, and so do the escapes of the names
/// in it.
package func printableLines(_ text: String) -> String {
    escaped(text, where: { $0 != "\n" && $0.isHidden }, as: \.bracedEscape)
}

/// Returns a whole message on one line. The escapes of the names in it stay.
package func printableLine(_ text: String) -> String {
    escaped(text, where: \.isHidden, as: \.bracedEscape)
}

/// Returns `text` in double quotes, for a message. A long text is cut.
package func quoted(_ text: String) -> String {
    let shown = escaped(
        shortened(text, to: 200), where: { $0.endsQuotes || $0.isHidden }, as: \.bracedEscape)
    return "\"\(shown)\""
}

/// Returns `text` if it has at most so many bytes, else its beginning and `…`.
package func shortened(_ text: String, to bytes: Int) -> String {
    guard text.utf8.count > bytes else { return text }
    var end = text.utf8.index(text.startIndex, offsetBy: bytes)
    while UTF8.isContinuation(text.utf8[end]) { end = text.utf8.index(before: end) }
    return String(decoding: text.utf8[..<end], as: UTF8.self) + "…"
}

// MARK: Shell

/// Returns `text` as one word for a POSIX shell. The word is safe to print, too. No word can hold a
/// zero byte: the shell drops it.
package func shellWord(_ text: String) -> String {
    func isPlain(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar {
        case "a"..."z", "A"..."Z", "0"..."9", "/", "_", ".", ":", "@", "+", ",": true
        case _: false
        }
    }
    let scalars = text.unicodeScalars
    if !text.isEmpty, scalars.allSatisfy({ isPlain($0) || $0 == "-" }) { return text }
    guard scalars.contains(where: \.isHidden) else {
        // The shell fish reads a backslash even within single quotes.
        return "'" + escaped(text, where: { $0 == "'" || $0 == "\\" }, as: { "'\\\($0)'" }) + "'"
    }
    // Not every sh knows $'…'. A substitution drops the line feeds at its end, so those come from
    // IFS, which is a space, a tab and a line feed.
    let feeds = scalars.reversed().prefix { $0 == "\n" }.count
    let format = escaped(String(scalars.dropLast(feeds)), where: { !isPlain($0) }) { scalar in
        scalar.utf8.map { "\\" + digits($0, radix: 8, count: 3) }.joined()
    }
    return "\"$(printf '\(format)')" + String(repeating: "${IFS#??}", count: feeds) + "\""
}

/// Returns a command of latchctl that a person can paste. Nil if no command line can hold the
/// texts.
///
/// - Parameters:
///   - verb: The words before the operands, such as `access allow`.
///   - operands: Texts from outside.
package func latchctlCommand(_ verb: String, _ operands: [String], namespace: String) -> String? {
    func isLikeOption(_ text: String) -> Bool { text.utf8.first == UInt8(ascii: "-") }
    guard !(operands + [namespace]).contains(where: { $0.utf8.contains(0) }) else { return nil }
    let option = "--namespace\(isLikeOption(namespace) ? "=" : " ")\(shellWord(namespace))"
    let options = namespace == "default" ? [] : [option]
    let words = operands.map(shellWord)
    let rest = operands.contains(where: isLikeOption) ? options + ["--"] + words : words + options
    return (["latchctl", verb] + rest).joined(separator: " ")
}

// MARK: Log and JSON

/// Returns `text` as a word of logfmt: as it is, or as a JSON string if a reader could take it for
/// several words or fields.
package func logWord(_ text: String) -> String {
    let needsQuotes = text.unicodeScalars.contains {
        $0 == "=" || $0.endsQuotes || $0.isHidden || $0.properties.isWhitespace
    }
    return text.isEmpty || needsQuotes ? jsonString(text) : text
}

/// Returns `text` as a JSON string that is safe to print.
///
/// - Parameter isForYAML: YAML has the same strings, except for scalars above U+FFFF.
package func jsonString(_ text: String, isForYAML: Bool = false) -> String {
    let inner = escaped(text, where: { $0.endsQuotes || $0.isHidden }) { scalar in
        isForYAML && scalar.value > 0xFFFF
            ? "\\U" + digits(scalar.value, radix: 16, count: 8) : scalar.jsonEscape
    }
    return "\"\(inner)\""
}

/// Returns the output of a JSON encoder with the same meaning, and safe to print. Encoders escape
/// only what JSON demands.
package func printableJSON(_ bytes: some Collection<UInt8>) -> String {
    escaped(
        String(decoding: bytes, as: UTF8.self), where: { $0 != "\n" && $0.isHidden },
        as: \.jsonEscape)
}

// MARK: Scalars

private func escaped(
    _ text: String, where isSpecial: (Unicode.Scalar) -> Bool, as escape: (Unicode.Scalar) -> String
) -> String {
    guard text.unicodeScalars.contains(where: isSpecial) else { return text }
    var result = ""
    for scalar in text.unicodeScalars {
        if isSpecial(scalar) {
            result += escape(scalar)
        } else {
            result.unicodeScalars.append(scalar)
        }
    }
    return result
}

extension Unicode.Scalar {
    /// Whether the scalar could end a line, move the cursor, reorder text, or be invisible.
    fileprivate var isHidden: Bool {
        if isASCII { return value < 0x20 || value == 0x7F }
        switch properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .unassigned:
            return true
        default: return false  // default: open set (categories)
        }
    }

    /// Whether the scalar needs a backslash within double quotes.
    fileprivate var endsQuotes: Bool { self == "\"" || self == "\\" }

    private var shortEscape: String? {
        switch self {
        case "\n": "\\n"
        case "\r": "\\r"
        case "\t": "\\t"
        case _: endsQuotes ? "\\\(self)" : nil
        }
    }

    fileprivate var bracedEscape: String { shortEscape ?? "\\u{\(String(value, radix: 16))}" }

    fileprivate var jsonEscape: String {
        shortEscape ?? utf16.map { "\\u" + digits($0, radix: 16, count: 4) }.joined()
    }
}
