import Foundation
import LatchAPI
import LatchConsole
import SwiftProtobuf
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("Slots and exit statuses in the output of latchctl")
struct SlotTextTests {
    /// Two holders have one name and one token.
    private let latch = LatchInfo(
        LatchName(namespace: "default", name: "shards"),
        Latchd_V1_LatchState.with { state in
            (state.slots, state.holder, state.fencingToken, state.term) = (3, "a", 7, 1)
            (state.participants, state.sessionIds) = (["a", "b", "b", "w"], [1, 2, 3, 4])
            state.holders = (0..<3).map { (slot: UInt32) in
                Latchd_V1_Holder.with {
                    ($0.slot, $0.name, $0.term) = (slot, slot == 0 ? "a" : "b", 1)
                    ($0.sessionID, $0.fencingToken) = (UInt64(slot) + 1, slot == 2 ? 9 : 7)
                    $0.value = slot == 1 ? "x\u{1B}y" : ""
                }
            }
        }, index: 9)

    private func history(_ terms: [(slot: UInt32, holder: String, status: UInt32?)]) -> LatchHistory
    {
        let terms = terms.map { term in
            LatchTerm(
                Latchd_V1_Term.with {
                    ($0.slot, $0.holder, $0.began.cause) = (term.slot, term.holder, .joined)
                    guard let status = term.status else { return }
                    ($0.exitStatus, $0.ended.cause) = (status, .closed)
                })
        }
        return LatchHistory(terms: terms, isTruncated: false, index: 9, logTime: .zero)
    }

    @Test("get, list, queue and watch show every holder, and only the others wait")
    func holders() {
        #expect(
            latchText(latch) == #"""
                name       shards
                namespace  default
                slots      3 of 3 held
                holders    slot 0: a, token 7, term 1
                           slot 1: b, token 7, term 1, value x\u{1b}y
                           slot 2: b, token 9, term 1
                index      9
                waiting    1. w
                """#)
        #expect(
            listText([latch]) == """
                NAMESPACE  NAME    HOLDER  WAITING  TERM  TOKEN  SLOT
                default    shards  a             1     1      7  0 (of 3 slots)
                default    shards  b                   1      7  1 (of 3 slots)
                default    shards  b                   1      9  2 (of 3 slots)
                """)
        #expect(
            queueText(latch) == """
                PLACE  PARTICIPANT  SESSION  STATE
                    -  a                  1  holds slot 0, token 7
                    -  b                  2  holds slot 1, token 7
                    -  b                  3  holds slot 2, token 9
                    1  w                  4  waits
                """)
        let watched = watchText(latch)
        #expect(watched.hasPrefix("3 of 3 slots held  slot 0: a (term 1, token 7)  slot 1: b"))
        #expect(watched.hasSuffix("slot 2: b (term 1, token 9)  waiting: w"), "\(watched)")
        let third = #"{"fencing_token":"9","name":"b","session_id":"3","slot":2,"term":1}"#
        #expect(latch.json.text(pretty: false).contains(third))
        let queued = queueJSON(latch).text(pretty: false)
        #expect(queued.contains(#""holds":true,"name":"b","place":3,"session_id":"3","slot":2}"#))
        #expect(queued.contains(#"{"holds":false,"name":"w","place":4,"session_id":"4"}"#))
    }

    @Test("evict takes the holder with the token, and delete counts all holders")
    func changes() {
        #expect(evictedPlace(in: latch, "b", session: nil, token: 9) == 2)
        #expect(evictedPlace(in: latch, "b", session: nil, token: 7) == 1)
        let wish = DeletionWish(latches: [latch], prefix: nil, namespace: "default", isForced: true)
        let step = wish.step(isConfirmed: false, canAsk: true)
        #expect("\(step)".contains("held by a and 2 others, 1 waiting"), "\(step)")
    }

    @Test("why explains each slot by its own terms")
    func why() {
        let terms = history([(0, "a", nil), (1, "z", 3), (2, "b", nil), (1, "b", nil)])
        let paragraphs = whyText("shards", terms, latch, now: .now).components(separatedBy: "\n\n")
        let starts = [
            "shards has 3 slots, and 3 holders.", "a holds slot 0 of shards",
            "b holds slot 1 of shards", "b holds slot 2 of shards", "Next in line: w.",
        ]
        #expect(paragraphs.elementsEqual(starts) { $0.hasPrefix($1) }, "\(paragraphs)")
        #expect(paragraphs.map { $0.contains("FAILED") } == [false, false, true, false, false])
    }

    @Test("history and why tell a failed command from a good one, and add nothing without a status")
    func statuses() {
        let failed = history([(0, "a", 0), (0, "b", 3)])
        let lines = historyText(failed, now: .now).split(separator: "\n")
        #expect(lines.map { $0.split(separator: " ").last } == ["EXIT", "0", "3"])
        #expect(whyText("x", failed, nil, now: .now).contains("FAILED, exit status 3"))
        let good = history([(0, "a", 0)])
        #expect(whyText("x", good, nil, now: .now).contains("succeeded, exit status 0"))
        let json = good.json(namespace: "n", name: "x").text(pretty: false)
        #expect(json.contains(#""exit_status":0"#) && !json.contains("slot"))
        let plain = historyText(history([(0, "a", nil)]), now: .now)
        #expect(!plain.contains("EXIT") && !plain.contains("SLOT"))
    }
}
