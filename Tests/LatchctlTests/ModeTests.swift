import ArgumentParser
import CommandGuard
import Foundation
import LatchAPI
import LatchConsole
import SwiftProtobuf
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("The modes in the options and the output of latchctl")
struct ModeTests {
    private func objection(_ line: String) -> String {
        do {
            _ = try Latchctl.parseAsRoot(commandWords(line) ?? [])
            return ""
        } catch {
            return Latchctl.message(for: error)
        }
    }

    @Test("a combination without sense is refused with a sentence that names its options")
    func refusals() {
        for mode in ["--shared", "--also b"] {
            for other in ["--slots 2", "--priority -1", "--preempt", "--min-interval 1m"] {
                let names = [mode, other].map { $0.prefix { $0 != " " } }
                let text = objection("run a \(mode) \(other) -- true")
                #expect(text.hasPrefix("\(names[0]) does not go with \(names[1]):"), "\(text)")
            }
        }
        let most = (1...63).map { "--also l\($0)" }.joined(separator: " ")
        for (line, words) in [
            ("hold a --shared --slots 2", "does not go with"), ("hold a --also a", "second time"),
            ("hold a --also b --also b", "second time"), ("hold a \(most) --also z", "not 65"),
            ("hold a --also ''", "empty"), ("hold a --drain 5s", "needs --preempt"),
            ("hold a --priority 2147483648", "--priority"),
            ("hold a --preempt --drain 25h", "24h"), ("evict a b --drain 0s", "1ms"),
            ("handover a b --drain 25h", "24h"), ("run a --preempt --once -- true", "--if-free"),
            ("run a --preempt --min-interval 1m -- true", "--min-interval"),
        ] {
            #expect(objection(line).contains(words), "\(line)")
        }
        #expect(objection("hold a --shared \(most)").isEmpty)
        #expect(objection("hold \u{E9} --also e\u{301}").isEmpty)
    }

    @Test("the options become the mode of the request")
    func options() throws {
        let preferred = try Run.parse(["a", "--priority", "-3", "--preempt", "--", "true"])
        #expect(
            preferred.rules.mode
                == ParticipationMode(priority: -3, preempt: .seconds(30), endsWork: true))
        let group = try Run.parse(["a", "--also", "c", "--also", "b", "--shared", "--", "true"])
        #expect(
            group.rules.mode == ParticipationMode(shared: true, also: ["c", "b"], endsWork: true))
    }

    private func latch(_ fill: (inout Latchd_V1_LatchState) -> Void) -> LatchInfo {
        var state = Latchd_V1_LatchState()
        (state.holder, state.fencingToken, state.term) = ("a", 7, 1)
        (state.participants, state.sessionIds) = (["a", "b"], [1, 2])
        state.modes = [.with { $0.hearsDrain = true }]
        fill(&state)
        return LatchInfo(LatchName(namespace: "n", name: "x"), state, index: 9)
    }

    private func history(_ fills: (inout Latchd_V1_Term) -> Void...) -> LatchHistory {
        let terms = fills.map { fill in
            var term = Latchd_V1_Term()
            fill(&term)
            return LatchTerm(term)
        }
        return LatchHistory(terms: terms, isTruncated: false, index: 9, logTime: .zero)
    }

    @Test("every view shows a preemption, and an ordinary latch gains no key")
    func preemption() {
        let asked = latch { state in
            state.modes.append(.with { ($0.position, $0.priority, $0.preempts) = (1, 5, true) })
            state.drains = [
                .with { ($0.kind, $0.fencingToken, $0.remainingMs) = (.preemption, 7, 2_500) }
            ]
        }
        let why = whyText("x", history({ $0.holder = "a" }), asked, now: .now)
        for text in [latchText(asked), watchText(asked), why] {
            #expect(text.contains("b (priority 5, preempts)"), "\(text)")
            #expect(text.contains("a is asked to drain") && text.contains("2.5 s"), "\(text)")
        }
        #expect(listText([asked]).hasSuffix("draining"))
        #expect(queueText(asked).hasSuffix("waits, priority 5, preempts"))
        let json = asked.json.text(pretty: false)
        #expect(json.contains(#""modes":[{"name":"b","place":2,"preempts":true,"priority":5}]"#))
        #expect(json.contains(#""kind":"preemption","remaining_ms":2500"#))
        let plain = latch { _ in }.json.text(pretty: false)
        #expect(!plain.contains("modes") && !plain.contains("drains") && !plain.contains("shared"))
    }

    @Test("get and why name the latch that a group lacks")
    func incompleteGroup() {
        let group = latch {
            $0.modes = [.with { ($0.groupSize, $0.incomplete, $0.waitsFor.name) = (2, true, "y") }]
        }
        for text in [
            latchText(group), whyText("x", history({ $0.holder = "a" }), group, now: .now),
        ] {
            #expect(text.contains("waits for y"), "\(text)")
        }
    }

    @Test("why and history name who asked for a drain that was called off")
    func calledOff() {
        let terms = history({ term in
            (term.holder, term.ended.cause, term.exitStatus) = ("a", .closed, 143)
            term.drains = [.with { ($0.kind, $0.participant, $0.by) = (.preemption, "b", "guest") }]
            term.drains[0].calledOff = true
        })
        for text in [whyText("x", terms, nil, now: .now), historyText(terms, now: .now)] {
            #expect(text.contains("preemptor b (guest)") && text.contains("called off"), "\(text)")
            #expect(!text.contains("FAILED"))
        }
        let json = terms.json(namespace: "n", name: "x").text(pretty: false)
        #expect(json.contains(#""drains":[{"by":"guest","called_off":true,"kind":"preemption""#))
    }

    @Test("why names the reader that a writer has waited for, whatever its slot")
    func readers() {
        let terms = history(
            { ($0.holder, $0.shared, $0.ended.cause, $0.ended.index) = ("r0", true, .closed, 3) },
            {
                ($0.holder, $0.shared, $0.slot) = ("r1", true, 1)
                ($0.ended.cause, $0.ended.index) = (.expired, 5)
            },
            { ($0.holder, $0.began.cause, $0.began.index) = ("a", .expired, 5) })
        let why = whyText("x", terms, latch { _ in }, now: .now)
        #expect(why.hasPrefix("a holds x") && why.contains("r1's lease was not renewed"), "\(why)")
        let lines = historyText(terms, now: .now).split(separator: "\n")
        #expect(
            lines.map { $0.split(separator: " ").last } == ["MODE", "reader", "reader", "writer"])
    }

    @Test("a drained hand-over claims no overlap only after a release in time")
    func results() {
        let change = DrainedChange(slot: 0, token: 7, successor: "b")
        let ends: [(Latchd_V1_Cause, Latchd_V1_DrainEnd, String, String)] = [
            (.closed, .inTime, "b", "with no overlap; b got it"),
            (.handedOver, .forced, "b", "was forced"), (.expired, .inTime, "b", "(expired)"),
            (.closed, .inTime, "c", "but b did not get it"),
        ]
        for (cause, end, next, words) in ends {
            let terms = history(
                {
                    ($0.holder, $0.fencingToken, $0.ended.cause, $0.drainEnd) = ("a", 7, cause, end)
                },
                { ($0.holder, $0.fencingToken) = (next, 8) })
            let result = change.result(in: terms, latch { _ in })
            #expect(result.line.contains(words) && result.isDone == (next == "b"), "\(result.line)")
            #expect(result.line.contains("no overlap") == (cause == .closed))
        }
        let open = history({ ($0.holder, $0.fencingToken) = ("a", 7) })
        #expect(!change.result(in: open, latch { _ in }).isDone)
    }
}
