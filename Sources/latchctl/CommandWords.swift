/// Splits a command line into words at spaces, as a shell does. '…' and "…" keep spaces, and \
/// keeps the next character (not within '…'). Other features of a shell do not work.
///
/// Returns nil if a quote is not closed or \ is the last character.
func commandWords(_ text: String) -> [String]? {
    var words: [String] = []
    var word: String?
    var quote: Unicode.Scalar?
    var isEscaped = false
    for character in text.unicodeScalars {
        if isEscaped {
            word = (word ?? "") + String(character)
            isEscaped = false
        } else if character == "\\", quote != "'" {
            isEscaped = true
        } else if character == quote {
            quote = nil
        } else if quote == nil, character == "'" || character == "\"" {
            quote = character
            word = word ?? ""
        } else if quote == nil, character.properties.isWhitespace {
            if let ended = word { words.append(ended) }
            word = nil
        } else {
            word = (word ?? "") + String(character)
        }
    }
    guard quote == nil, !isEscaped else { return nil }
    if let ended = word { words.append(ended) }
    return words
}
