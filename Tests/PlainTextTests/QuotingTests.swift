import Foundation
import LatchText
import SeededRandom
import Testing

/// Returns texts of the pieces that quoting gets wrong, and of random scalars.
private func hardTexts(seed: UInt64, count: Int) -> [String] {
    let pieces = [
        "'", "\"", "\\", "$", "$(echo x)", "`", ";", "#", "*", "~", "!", "%", "%s", "-", "=", "&",
        "|", "{a,b}", " ", "\t", "\n", "\r\n", "\u{1B}[2J", "\u{7F}", "\u{85}", "\u{9B}", "\u{A0}",
        "\u{301}", "\u{600}", "\u{200D}", "\u{2028}", "\u{202E}", "\u{FEFF}", "\u{E0001}", "é",
        "🔑", "a", "n", "7",
    ]
    var random = SplitMix(seed: seed)
    return (0..<count).map { _ in
        (0..<random.next(below: 7)).map { _ in
            let place = Int(random.next(below: UInt64(pieces.count + 3)))
            guard place >= pieces.count else { return pieces[place] }
            return String(Unicode.Scalar(UInt32(1 + random.next(below: 0x1_FFFF))) ?? "x")
        }.joined()
    }
}

/// Runs a script with `sh`, and returns the parts of its output that zero bytes end.
private func output(ofScript script: String) throws -> [[UInt8]] {
    let folder = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID())")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: folder) }
    try Data(script.utf8).write(to: folder.appendingPathComponent("script"))
    let (shell, pipe) = (Process(), Pipe())
    shell.executableURL = URL(fileURLWithPath: "/bin/sh")
    shell.arguments = ["script"]
    shell.currentDirectoryURL = folder
    shell.standardInput = FileHandle.nullDevice
    shell.standardOutput = pipe
    try shell.run()
    let bytes = [UInt8](pipe.fileHandleForReading.readDataToEndOfFile())
    shell.waitUntilExit()
    #expect(shell.terminationStatus == 0)
    return bytes.split(separator: 0, omittingEmptySubsequences: false).dropLast().map(Array.init)
}

/// Whether a terminal shows the text as it is, on one line.
private func isHarmless(_ text: String) -> Bool {
    let obeyed: [Unicode.GeneralCategory] = [
        .control, .format, .lineSeparator, .paragraphSeparator,
    ]
    return !text.unicodeScalars.contains { obeyed.contains($0.properties.generalCategory) }
}

@Suite("Text from outside stays text")
struct QuotingTests {
    private static let seeds: [UInt64] = [1, 2, 3]

    @Test("a real sh reads a word as the bytes of its text", arguments: seeds)
    func shell(seed: UInt64) throws {
        let texts = hardTexts(seed: seed, count: 400) + ["report'\u{301};touch ran;#"]
        let words = texts.map(shellWord)
        let read = try output(ofScript: words.map { "printf '%s\\0' \($0)\n" }.joined())
        try #require(read.count == texts.count)
        for (text, bytes) in zip(texts, read) { #expect(Array(text.utf8) == bytes) }
        #expect(words.allSatisfy(isHarmless))
    }

    @Test("a suggested command names its namespace, and no operand looks like an option")
    func commands() {
        #expect(latchctlCommand("queue", ["a/b"], namespace: "default") == "latchctl queue a/b")
        #expect(
            latchctlCommand("queue", ["a b"], namespace: "")
                == "latchctl queue 'a b' --namespace ''")
        #expect(
            latchctlCommand("queue", ["-a"], namespace: "-n")
                == "latchctl queue --namespace=-n -- -a")
        #expect(latchctlCommand("queue", ["a\0b"], namespace: "default") == nil)
    }

    @Test("a real JSON reader gets the bytes of the text", arguments: seeds)
    func json(seed: UInt64) throws {
        let texts = hardTexts(seed: seed, count: 400) + ["a\0"]
        let own = "[" + texts.map { jsonString($0) }.joined(separator: ",") + "]"
        for document in [own, printableJSON(try JSONEncoder().encode(texts))] {
            let read = try JSONDecoder().decode([String].self, from: Data(document.utf8))
            #expect(read.map { Array($0.utf8) } == texts.map { Array($0.utf8) })
            #expect(isHarmless(document))
        }
    }

    @Test("a word of the log is one field: plain bytes, or a JSON string", arguments: seeds)
    func log(seed: UInt64) throws {
        for text in hardTexts(seed: seed, count: 400) {
            let word = logWord(text)
            #expect(isHarmless(word))
            if word.utf8.first == UInt8(ascii: "\"") {
                let read = try JSONDecoder().decode([String].self, from: Data("[\(word)]".utf8))
                #expect(read.map { Array($0.utf8) } == [Array(text.utf8)])
            } else {
                #expect(word.utf8.elementsEqual(text.utf8) && !word.isEmpty)
                #expect(!word.utf8.contains(where: " =\"\\".utf8.contains))
            }
        }
    }

    @Test("a terminal obeys no name, and two names never print the same bytes", arguments: seeds)
    func terminal(seed: UInt64) {
        let texts = hardTexts(seed: seed, count: 2_000) + ["\n", "\\n"]
        let shown = texts.map { printable($0) }
        #expect(shown.allSatisfy(isHarmless) && texts.map(quoted).allSatisfy(isHarmless))
        #expect(Set(shown.map { Array($0.utf8) }).count == Set(texts.map { Array($0.utf8) }).count)
        #expect(shown.allSatisfy { printableLines($0) == $0 && printableLine($0) == $0 })
    }

    @Test("escapes are readable, and ordinary text stays")
    func forms() {
        #expect(printable("a\nb\t\u{1B}[2J\\") == "a\\nb\\t\\u{1b}[2J\\\\")
        #expect(printable("grün 東京") == "grün 東京")
        #expect(printableLines("a\nb\r") == "a\nb\\r" && printableLine("a\nb") == "a\\nb")
        #expect(quoted("a\"\u{301}") == "\"a\\\"\u{301}\"")
        #expect(shortened("aéb", to: 2) == "a…" && shortened("aé", to: 3) == "aé")
        #expect(jsonString("\u{E0001}", isForYAML: true) == "\"\\U000e0001\"")
    }
}
