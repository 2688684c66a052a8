import CommandGuard
import Foundation
import LatchAPI
import LatchConsole
import SwiftProtobuf
import Testing

@testable import LatchClient
@testable import latchctl

/// A term from `began` to `ended`, in seconds since 1970. Log time is 990,000 s behind.
private func term(
    _ number: UInt64, _ holder: String, _ cause: Latchd_V1_Cause, at began: UInt64,
    ended: (cause: Latchd_V1_Cause, at: UInt64)? = nil, gap: UInt64 = 0, overlap: UInt64 = 0
) -> LatchTerm {
    LatchTerm(
        Latchd_V1_Term.with {
            $0.term = number
            $0.fencingToken = 65_590 + number
            $0.holder = holder
            $0.began = edge(cause, began)
            if let ended { $0.ended = edge(ended.cause, ended.at) }
            $0.gapMs = gap
            $0.overlapBoundMs = overlap
        })
}

private func edge(_ cause: Latchd_V1_Cause, _ seconds: UInt64) -> Latchd_V1_TermEdge {
    .with {
        $0.cause = cause
        $0.wallTimeMs = seconds * 1_000
        $0.logTimeMs = (seconds - 990_000) * 1_000
        $0.raftTerm = 3
    }
}

/// The ledger at the moment ``LedgerTests/now``.
private func history(_ terms: [LatchTerm], isTruncated: Bool = false) -> LatchHistory {
    LatchHistory(terms: terms, isTruncated: isTruncated, index: 7, logTime: .seconds(10_120))
}

private func latch(_ participants: [String]) -> LatchInfo {
    LatchInfo(
        namespace: "default", name: "payments", term: 2, holder: participants.first,
        participants: participants, fencingToken: 65_592, index: 9)
}

@Suite("The ledger in words")
struct LedgerTests {
    private let now = Date(timeIntervalSince1970: 1_000_120)

    @Test("why tells the holder, the time and cause of the grant, and the gap before it")
    func expired() {
        let terms = [
            term(1, "worker-1", .joined, at: 999_000, ended: (.expired, 1_000_000)),
            term(2, "worker-2", .expired, at: 1_000_000, gap: 5_100),
        ]
        let text = whyText("payments", history(terms), latch(["worker-2", "worker-3"]), now: now)
        #expect(text.contains("worker-2 holds payments since "), "\(text)")
        #expect(text.contains("(2 m 0 s), token 65592"), "\(text)")
        #expect(text.contains("worker-1's lease was not renewed in time"), "\(text)")
        #expect(text.contains("nobody held it for 5.1 s of the cluster's time"), "\(text)")
        #expect(text.contains("Next in line: worker-3."), "\(text)")
    }

    @Test(
        "why explains the first holder, an eviction with its overlap, a free latch, and one never held"
    )
    func others() {
        let first = [term(1, "a", .joined, at: 1_000_000)]
        #expect(whyText("x", history(first), latch(["a"]), now: now).contains("first in line"))
        let evicted = [
            term(1, "a", .joined, at: 999_000, ended: (.evicted, 1_000_000)),
            term(2, "b", .evicted, at: 1_000_000, overlap: 2_500),
        ]
        let text = whyText("x", history(evicted), latch(["b"]), now: now)
        #expect(text.contains("an operator took a out"), "\(text)")
        #expect(text.contains("up to 2.5 s"), "\(text)")
        let free = whyText("x", history(Array(evicted.prefix(1))), nil, now: now)
        #expect(free.contains("Nobody holds x") && free.contains("a held it last"), "\(free)")
        #expect(whyText("x", history([]), nil, now: now) == "Nobody has held x yet.")
    }

    @Test("every cause has words", arguments: 0...8)
    func causes(number: Int) throws {
        let cause = try #require(Latchd_V1_Cause(rawValue: number))
        let terms = [
            term(1, "a", .joined, at: 999_000, ended: (cause, 1_000_000)),
            term(2, "b", cause, at: 1_000_000),
        ]
        #expect(whyText("x", history(terms), nil, now: now).contains("because "))
        #expect(!historyText(history(terms), now: now).isEmpty)
    }

    @Test("history has one line per term, and JSON keeps large numbers as text")
    func table() throws {
        let terms = [
            term(1, "a", .joined, at: 1_000_000, ended: (.resigned, 1_000_060)),
            term(2, "b", .handedOver, at: 1_000_060, overlap: 40),
        ]
        let ledger = history(terms, isTruncated: true)
        let lines = historyText(ledger, now: now).split(separator: "\n")
        #expect(lines.count == 4 && lines[0] == "(older terms are not shown)")
        #expect(lines[2].contains("1 m 0 s") && lines[2].contains("resigned"))
        #expect(lines[3].contains("now") && lines[3].contains("handed over"))
        #expect(lines[3].contains("≤ 40 ms"))
        let text = ledger.json(namespace: "n", name: "x").text(pretty: false)
        #expect(text.contains(#""fencing_token":"65592""#), "\(text)")
        #expect(text.contains(#""cause":"handed-over""#), "\(text)")
        #expect(text.contains(#""log_time_ms":10120000"#), "\(text)")
        #expect(historyText(ledger.newest(1), now: now).split(separator: "\n").count == 3)
    }

    @Test("the length of a term is in log time, whatever the clocks of the nodes show")
    func clocks() {
        let hours: UInt64 = 5 * 3_600
        var closed = Latchd_V1_Term()
        closed.began = edge(.joined, 1_000_000)
        closed.ended = edge(.resigned, 1_000_003)
        // The clock of the next leader is five hours ahead, and the clock after that five hours
        // behind.
        closed.ended.wallTimeMs += hours * 1_000
        var open = Latchd_V1_Term()
        open.began = edge(.resigned, 1_000_003)
        open.began.wallTimeMs -= hours * 1_000
        open.holder = "b"
        let ledger = LatchHistory(
            terms: [LatchTerm(closed), LatchTerm(open)], isTruncated: false, index: 7,
            logTime: .seconds(10_007))
        let lines = historyText(ledger, now: now).split(separator: "\n")
        #expect(lines[1].contains("  3.0 s  ") && lines[2].contains("  4.0 s  "), "\(lines)")
        let why = whyText("x", ledger, latch(["b"]), now: now)
        #expect(why.contains("(4.0 s), token") && !why.contains(" h "), "\(why)")
    }

    @Test("queue shows positions, sessions and the holder")
    func queue() {
        let text = queueText(
            LatchInfo(
                namespace: "n", name: "x", term: 1, holder: "a", participants: ["a", "b"],
                fencingToken: 7, sessionIDs: [11, 12], index: 1))
        let lines = text.split(separator: "\n")
        #expect(lines.count == 3, "\(text)")
        #expect(lines[1].contains("11") && lines[1].contains("holds, token 7"))
        #expect(lines[2].contains("12") && lines[2].contains("waits"))
    }
}

@Suite("The diagnosis of doctor")
struct DiagnosisTests {
    private func spread(_ milliseconds: Int) -> Spread? { Spread([.milliseconds(milliseconds)]) }

    @Test(
        "a TTL needs 3 s and 15 syncs; writes stand in for a slow network and for older nodes",
        arguments: [(5, 30, 3), (700, 1_400, 13), (2_500, 5_000, 40), (5, 400, 6), (nil, 700, 13)]
            as [(Int?, Int, Int)])
    func writes(sync: Int?, write: Int, seconds: Int) {
        func level(_ ttl: Duration) -> Diagnosis.Level {
            Diagnosis(
                ttl: ttl, renewal: spread(write), sync: sync.map { .milliseconds($0) }, disk: nil
            ).worst
        }
        #expect(level(.seconds(seconds)) == .good)
        #expect(level(.seconds(seconds) - .milliseconds(1)) == .warning)
    }

    @Test("a slow disk is bad for a node, a short TTL deserves a warning")
    func others() {
        #expect(Diagnosis(ttl: .seconds(10), renewal: nil, disk: spread(80)).worst == .bad)
        #expect(Diagnosis(ttl: .seconds(10), renewal: nil, disk: spread(2)).worst == .good)
        #expect(Diagnosis(ttl: .seconds(1), renewal: nil, disk: nil).worst == .warning)
    }

    @Test("an unreachable endpoint causes a warning, and does not count as down")
    func unreached() {
        let diagnosis = Diagnosis(
            ttl: .seconds(10), renewal: spread(1), disk: nil, unreached: 2, of: 3)
        #expect(diagnosis.worst == .warning)
        #expect(diagnosis.findings[0].text.hasPrefix("2 of the 3 endpoints cannot be reached from"))
    }

    @Test("a takeover takes at most the TTL and a tick, and with an election also the grace")
    func bounds() {
        let diagnosis = Diagnosis(ttl: .seconds(10), renewal: nil, disk: nil)
        #expect(diagnosis.takeoverBound == .milliseconds(10_100))
        #expect(diagnosis.takeoverBoundWithElection == .milliseconds(13_300))
    }

    @Test("the figures of a distribution")
    func spreads() {
        let spread = Spread((1...100).map { .milliseconds($0) })
        #expect(spread?.p50Us == 51_000 && spread?.p99Us == 100_000 && spread?.maxUs == 100_000)
        #expect(Spread([]) == nil)
        #expect(Spread.text(1_449) == "1.4 ms" && Spread.text(51) == "0.1 ms")
    }

    @Test("a directory that cannot be written causes an error")
    func disk() throws {
        #expect(throws: RunFailure.self) { try DiskProbe(folder: "/proc/1", count: 1) }
        try #expect(DiskProbe(folder: NSTemporaryDirectory(), count: 3).samples.count == 3)
    }
}
