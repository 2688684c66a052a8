import HistoryChecker
import SeededRandom
import Testing

@Suite("The checker and generated histories of leases")
struct GeneratedLeaseTests {
    private let seeds: UInt64 = effort(short: 100, long: 500)

    @Test("the checker accepts the history of a correct server, also from its text")
    func goodOnes() throws {
        for seed in 1...seeds {
            let history = GeneratedLeases.make(seed: seed)
            let text = HistoryText.encode(history)
            #expect(try HistoryText.parse(text) == history)
            if case .linearizable = HistoryChecker.check(history) { continue }
            Issue.record("seed \(seed)\n\(text)")
        }
    }

    @Test("the checker finds a holder that is also told that it waits, in every history")
    func twoPlaces() {
        var damaged = 0
        for seed in 1...seeds {
            var history = GeneratedLeases.make(seed: seed)
            for (position, operation) in history.enumerated() {
                guard case .acquired(.holding(let session, _, _, _)) = operation.outcome,
                    operation.index != nil
                else { continue }
                history.insert(operation, at: position)
                history[position].outcome = .acquired(
                    .queued(session: session, position: nil, holder: nil))
                #expect(HistoryChecker.check(history).isViolation, "seed \(seed)")
                damaged += 1
                break
            }
        }
        #expect(damaged > seeds * 3 / 10)
    }
}
