/// Reads the files that people write: the configuration and the rules.
package enum TextFile {
    /// The reason why the bytes are no text. Lines and columns count from 1.
    package struct Mistake: Error, Equatable {
        package let message: String
        package var line = 1
        package var column = 1
    }

    /// Returns the text of a file in UTF-8, UTF-16 or UTF-32, without a byte order mark, and with
    /// line feeds as line ends.
    ///
    /// - Parameters:
    ///   - bytes: The file, or more than `limit` bytes of it.
    ///   - limit: The size limit in bytes.
    package static func text(of bytes: [UInt8], atMost limit: Int) throws(Mistake) -> String {
        guard bytes.count <= limit else {
            throw Mistake(
                message:
                    "the file is larger than \(Units.sizes.spell(limit)); is this the right file?")
        }
        var (scalars, problem) = decoded(bytes)
        if scalars.first == "\u{FEFF}" { scalars.removeFirst() }
        // A CR alone ends a line only in a file that has no other line ends, because a diff does
        // not show it.
        let endsWithCR = !scalars.dropLast().contains("\n")
        var text = ""
        var (line, column) = (1, 1)
        for (place, scalar) in scalars.enumerated() {
            if scalar == "\r", scalars.dropFirst(place + 1).first == "\n" { continue }
            let isEnd = scalar == "\n" || scalar == "\r" && endsWithCR
            text.unicodeScalars.append(isEnd ? "\n" : scalar)
            (line, column) = isEnd ? (line + 1, 1) : (line, column + 1)
        }
        if let problem { throw Mistake(message: problem, line: line, column: column) }
        return text
    }

    /// Names what has come into a line on its way through a chat, a terminal, a browser or a merge.
    /// It explains an error: a file that is understood may have such a line.
    package static func leftover(in line: Substring.UnicodeScalarView) -> String? {
        if line.contains("\u{1B}") {
            return
                "colour codes of a terminal. Remove them, or save the text again without colours."
        }
        let start = String(line.drop { $0.properties.isWhitespace }.prefix(14)).lowercased()
        return leftovers.first { $0.starts.contains { start.utf8.starts(with: $0.utf8) } }?.message
    }

    private static let leftovers: [(starts: [String], message: String)] = [
        (["```", "~~~"], "a Markdown fence. Remove this line, and the one that closes it."),
        (
            ["<<<<<<<", "=======", ">>>>>>>"],
            "the mark of a merge conflict. Keep one side, and remove the marks."
        ),
        (["diff --git ", "@@ -"], "this is a diff, not the file. Apply it."),
        (["<!doctype html", "<html"], "this is a web page. Download the raw file."),
        (["{\\rtf"], "this is rich text. Save the file as plain text."),
        (["$ "], "a command with its prompt. Remove this line."),
    ]

    /// Returns the scalars up to the first mistake, and that mistake.
    private static func decoded(_ bytes: [UInt8]) -> ([Unicode.Scalar], problem: String?) {
        // Without a byte order mark the zeros of the first character tell the encoding, as in YAML.
        let zeros = bytes.prefix(4).map { $0 == 0 }
        if zeros.starts(with: [true, true]) {
            return decode(units(bytes, isBigEndian: true), as: UTF32.self)
        }
        if zeros.dropFirst(2) == [true, true] {
            return decode(units(bytes, isBigEndian: false), as: UTF32.self)
        }
        if bytes.starts(with: [0xFE, 0xFF]) || zeros.starts(with: [true, false]) {
            return decode(units(bytes, isBigEndian: true), as: UTF16.self)
        }
        if bytes.starts(with: [0xFF, 0xFE]) || zeros.starts(with: [false, true]) {
            return decode(units(bytes, isBigEndian: false), as: UTF16.self)
        }
        return decode(bytes, as: UTF8.self)
    }

    /// Joins bytes to code units. An incomplete last one is nil.
    private static func units<Unit: FixedWidthInteger>(
        _ bytes: [UInt8], isBigEndian: Bool
    ) -> [Unit?] {
        let size = Unit.bitWidth / 8
        return stride(from: 0, to: bytes.count, by: size).map { start in
            guard start + size <= bytes.count else { return nil }
            let unit = bytes[start..<start + size].reduce(Unit.zero) { $0 << 8 | Unit($1) }
            return isBigEndian ? unit : unit.byteSwapped
        }
    }

    private static func decode<Codec: UnicodeCodec>(
        _ units: [Codec.CodeUnit?], as: Codec.Type
    ) -> ([Unicode.Scalar], problem: String?) {
        var (codec, source) = (Codec(), units.compactMap(\.self).makeIterator())
        var scalars: [Unicode.Scalar] = []
        let bits = Codec.CodeUnit.bitWidth
        let cause = bits == 8 ? "Latin-1 or Windows-1252" : "damaged"
        let problem = "not UTF-\(bits) text; perhaps it is \(cause). Save the file as UTF-8."
        while true {
            switch codec.decode(&source) {
            case .scalarValue("\0"): return (scalars, "a zero byte: this is no text file.")
            case .scalarValue(let scalar): scalars.append(scalar)
            case .emptyInput: return (scalars, units.contains(nil) ? problem : nil)
            case .error: return (scalars, problem)
            }
        }
    }
}
