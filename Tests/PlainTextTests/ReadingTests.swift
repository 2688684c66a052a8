import LatchText
import Testing

@Suite("Values and files are read as people write them")
struct ReadingTests {
    @Test(
        "durations",
        arguments: [
            ("250ms", 250), ("0s", 0), ("1.5s", 1_500), ("0.5s", 500), (".5s", 500),
            ("1m30s", 90_000), ("5 m 12 s", 312_000), ("10 s", 10_000), ("10S", 10_000),
            (" 10\u{A0}sec\r", 10_000), ("2 hours", 7_200_000), ("1d", 86_400_000),
            ("1_000ms", 1_000), ("1000000000h", 3_600_000_000_000_000),
        ])
    func durations(text: String, milliseconds: Int) throws {
        #expect(try Units.durations.parse(text) == milliseconds)
        #expect(try Units.durations.parse(Units.durations.spell(milliseconds)) == milliseconds)
    }

    @Test(
        "sizes",
        arguments: [
            ("64MiB", 64 << 20), ("64Mi", 64 << 20), ("64 mib", 64 << 20), ("64MB", 64_000_000),
            ("0.5GiB", 1 << 29), ("1.1KiB", 1_126), ("16kb", 16_000),
        ])
    func sizes(text: String, bytes: Int) throws {
        #expect(try Units.sizes.parse(text) == bytes)
    }

    @Test(
        "an ambiguous or wrong duration is refused with the cause",
        arguments: [
            ("10", "has no unit. Write 10ms, 10s, 10m or 10h"), ("1,5s", "has a comma"),
            ("0.5ms", "is finer than 1ms"), ("1000000001h", "is far too large"),
            (String(repeating: "9", count: 50) + "s", "far too many digits"),
        ]
            + [
                "", "s", "-1s", "1m30", "30s1m", "1s1s", "1.2.3s", "1e3s", "1 0s", "5us", "١s",
                "1s!",
            ]
            .map { ($0, "is not a duration") })
    func noDurations(text: String, cause: String) {
        let error = #expect(throws: Misspelling.self) { try Units.durations.parse(text) }
        #expect(error?.description.contains(cause) == true, "\(error?.description ?? "")")
    }

    @Test("64M is refused, because programs differ about it")
    func halfUnit() {
        let error = #expect(throws: Misspelling.self) { try Units.sizes.parse("64M") }
        #expect(error?.description.contains("Write 64MB or 64MiB") == true)
    }

    @Test("yes and no")
    func truths() {
        #expect(["true", "True", "YES", " on\r", "y"].allSatisfy { truth(of: $0) == true })
        #expect(["false", "False", "no", "OFF"].allSatisfy { truth(of: $0) == false })
        #expect(["", "yep", "y es", "2"].allSatisfy { truth(of: $0) == nil })
    }

    @Test(
        "every encoding of Unicode, with every line end", arguments: ["", "\u{FEFF}"],
        ["\n", "\r\n", "\r"])
    func files(mark: String, end: String) throws {
        func bytes(_ units: [some FixedWidthInteger]) -> [[UInt8]] {
            [units.map(\.bigEndian), units.map(\.littleEndian)].map {
                $0.withUnsafeBytes(Array.init)
            }
        }
        let text = "\(mark)a: é\(end)\(end)b: 🔑\(end)"
        let forms =
            [Array(text.utf8)] + bytes(Array(text.utf16)) + bytes(text.unicodeScalars.map(\.value))
        for form in forms {
            #expect(try TextFile.text(of: form, atMost: 100) == "a: é\n\nb: 🔑\n", "\(form)")
        }
    }

    @Test(
        "other bytes are refused with the place and the cause",
        arguments: [
            ([0x61, 0x0A, 0x62, 0xE9, 0x0A], "2:2: not UTF-8 text; perhaps it is Latin-1"),
            ([0xFF, 0xFE, 0x61, 0, 0x62], "1:2: not UTF-16 text"),
            ([0x61, 0x62, 0, 0x63], "1:3: a zero byte"),
            (Array(repeating: 0x61, count: 9), "1:1: the file is larger than 8B"),
        ] as [([UInt8], String)])
    func noFiles(bytes: [UInt8], beginning: String) throws {
        let error = try #require(throws: TextFile.Mistake.self) {
            try TextFile.text(of: bytes, atMost: 8)
        }
        #expect("\(error.line):\(error.column): \(error.message)".hasPrefix(beginning))
    }
}
