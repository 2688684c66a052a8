import FaultyDisk
import Foundation
import RaftCore
import RaftStorage
import Testing

@Suite("Power cuts at every disk operation of directed lives", .serialized)
struct DirectedCutTests {
    @Test(
        "a cut at every operation, and at every operation of some openings, loses nothing (D21)",
        arguments: Stories.allCases)
    func everyOperation(story: Stories) {
        let life = story.run(sample: .max)
        #expect(life.refusal == nil && life.failures.isEmpty && life.hasEnded)
        #expect(life.cuts.count == life.operations.count, "each operation is a cut")
        var recoveries = 0
        for cut in life.cuts where isTried(cut.operation) {
            for (number, survival) in Survival.allCases.enumerated() {
                guard isExhaustive || number % 3 == cut.operation % 3 else { continue }
                let isCutAgain = isExhaustive || (cut.operation % 20 == 0 && number < 3)
                let verdict = Verdict(
                    after: cut, states: life.states, survival: survival,
                    seed: UInt64(cut.operation), sample: isCutAgain ? .max : 0)
                guard verdict.complaint == nil else {
                    return report(verdict, "\(survival)", life, at: cut)
                }
                for again in verdict.opening.cuts {
                    recoveries += 1
                    let second = Verdict(
                        after: again, states: verdict.opening.states,
                        survival: Survival.allCases[again.operation % Survival.allCases.count],
                        seed: UInt64(again.operation))
                    guard second.complaint == nil else {
                        return report(second, "again, \(survival)", verdict.opening, at: again)
                    }
                }
            }
        }
        #expect(recoveries > 0)
    }

    @Test("a small transaction is one write to the write-ahead log, its sync, and the watermark")
    func joinedWrites() {
        let life = Stories.append.run(sample: 0)
        let letters = life.operations.map { operation in
            if case .write(let path, _, _) = operation {
                return path.hasSuffix("-wal") ? "w" : path.hasSuffix("watermark") ? "m" : "."
            }
            if case .synchronize(let path) = operation, path.hasSuffix("-wal") { return "s" }
            return "."
        }
        #expect(letters.joined().contains("wsmwsmwsmwsm"), "\(letters.joined())")
    }

    private func report(
        _ verdict: Verdict, _ kind: String, _ life: Life.Result, at cut: Cut
    ) {
        let story = Story(
            reproduction: "make test ONLY=DirectedCutTests",
            complaint: "\(kind): \(verdict.complaint ?? "")", operations: life.operations,
            cut: cut.operation)
        Issue.record("\(story)")
    }

    @Test("the check complains about a disk whose syncs do nothing")
    func lyingDisk() {
        var complaints = 0
        for seed in 1...10 as ClosedRange<UInt64> {
            let life = Life.run(
                on: DiskImage(), hasOpened: false, seed: seed, sample: 5, diskLies: true,
                script: Stories.append.script)
            for cut in life.cuts where cut.acknowledged > 0 {
                let verdict = Verdict(
                    after: cut, states: life.states, survival: .sectors, seed: seed)
                if verdict.complaint != nil { complaints += 1 }
            }
        }
        #expect(complaints > 0)
    }
}
