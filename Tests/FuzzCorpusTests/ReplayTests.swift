import Foundation
import SeededRandom
import Testing

/// Runs the committed cases of `Tests/Tools/Fuzz/Corpus` without a fuzzer.
@Suite("Committed fuzz cases are refused or keep their promise (N11, N12, N13, A1, S15, I22)")
struct ReplayTests {
    private static let corpus = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent()
        .appendingPathComponent("Tools/Fuzz/Corpus")

    private static func cases(of target: FuzzTarget) throws -> [(name: String, bytes: Data)] {
        let file = corpus.appendingPathComponent("\(target.rawValue).cases")
        return try String(contentsOf: file, encoding: .utf8).split(separator: "\n").map { line in
            let name = line.prefix { $0 != " " }
            let bytes = Data(base64Encoded: String(line.dropFirst(name.count + 1)))
            return (String(name), try #require(bytes, "\(target.rawValue)/\(name) is not base64"))
        }
    }

    @Test("every case of the corpus", arguments: FuzzTarget.allCases)
    func corpus(target: FuzzTarget) throws {
        let cases = try Self.cases(of: target)
        #expect(!cases.isEmpty, "no corpus for \(target.rawValue)")
        for (name, bytes) in cases {
            do throws(FuzzFinding) {
                try target.run([UInt8](bytes))
            } catch {
                Issue.record("\(target.rawValue)/\(name): \(error)")
            }
        }
    }

    @Test(
        "the corpus has snapshots of every layout", arguments: [FuzzTarget.snapshot, .backup])
    func layout(target: FuzzTarget) throws {
        // A snapshot of another version is refused after these ten bytes, and tests nothing.
        let beginnings = Set(FuzzTarget.snapshot.seeds.map { Data($0.prefix(10)) })
        #expect(beginnings.count == 6)
        let files = try Self.cases(of: target).map(\.bytes)
        for beginning in beginnings {
            #expect(
                files.contains { $0.range(of: beginning) != nil },
                "run Tests/Tools/Fuzz/fuzz for \(target.rawValue), and merge")
        }
    }

    @Test("every seed, cut anywhere and with bytes changed", arguments: FuzzTarget.allCases)
    func seeds(target: FuzzTarget) throws {
        for (number, seed) in target.seeds.enumerated() {
            for variant in Self.variants(of: seed, atMost: effort(short: 8, long: 60)) {
                do throws(FuzzFinding) {
                    try target.run(variant)
                } catch {
                    Issue.record("\(target.rawValue), seed \(number): \(hex(variant)): \(error)")
                    return
                }
            }
        }
    }

    /// Returns the seed, and copies with damage at evenly spread places.
    private static func variants(of seed: [UInt8], atMost count: Int) -> [[UInt8]] {
        let step = max(1, seed.count * 2 / count)
        return [seed]
            + stride(from: 0, to: seed.count, by: step).flatMap { place -> [[UInt8]] in
                var damaged = seed
                damaged[place] ^= 0x81
                return [damaged, Array(seed[..<place])]
            }
    }

    @Test("the whole corpus is small enough to be kept in the repository")
    func size() throws {
        var bytes = 0
        for target in FuzzTarget.allCases {
            for one in try Self.cases(of: target) { bytes += one.bytes.count }
        }
        #expect(bytes <= 300_000)
    }
}
