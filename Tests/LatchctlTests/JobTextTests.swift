import ArgumentParser
import LatchAPI
import SwiftProtobuf
import Testing

@testable import LatchClient
@testable import latchctl

@Suite("Expectations and pauses in the options and the output of latchctl")
struct JobTextTests {
    @Test(
        "wrong usage is refused with its cause",
        arguments: [
            ("expect a", "either limits"), ("expect a --held --drop", "either limits"),
            ("expect --held", "Name the latch"), ("expect --drop", "Name the latch"),
            ("expect a --grace 1s", "needs --held"), ("expect a --held --grace 0s", "1ms and 400d"),
            ("expect a --max-held 401d", "1ms and 400d"), ("expect a --max-held=-1s", "duration"),
            ("expect a --success-every 5", "no unit"), ("pause a", "--reason"),
            ("pause a --reason ''", "not 0"), ("pause a --reason r --for 0s", "1ms and 400d"),
            ("pause a --reason " + String(repeating: "ü", count: 513), "not 1026"),
            ("expect a --max-failures=-1", "is invalid"),
            ("expect a --max-failures 0 --drop", "either limits"),
            ("pause a --reason r --drain 25h", "24h"),
            ("pause a --reason r --for 1m --drain 1m", "longer than --drain"),
        ])
    func usage(line: String, cause: String) throws {
        let error = try #require(throws: (any Error).self) {
            try Latchctl.parseAsRoot(commandWords(line) ?? [])
        }
        #expect(Latchctl.message(for: error).contains(cause))
        #expect(Latchctl.exitCode(for: error) == .validationFailure)
    }

    private func latch(_ fill: (inout Latchd_V1_LatchEntry) -> Void) -> LatchInfo {
        var entry = Latchd_V1_LatchEntry()
        (entry.namespace, entry.name, entry.heldMs) = ("n", "x", 5)
        (entry.state.holder, entry.state.participants) = ("a", ["a"])
        fill(&entry)
        return LatchInfo(entry, index: 9)
    }

    @Test("a latch stays equal as time passes, but not when it is paused")
    func equality() {
        let (early, late) = (latch { _ in }, latch { $0.heldMs = 6 })
        #expect(early == late && early.hashValue == late.hashValue)
        #expect(early != latch { $0.state.pause.reason = "r" })
    }

    @Test("HELD and STATE follow all other columns")
    func columns() {
        let slots = latch {
            ($0.state.slots, $0.state.holders) = (2, [.with { $0.name = "a" }])
        }
        #expect(
            listText([slots, latch { $0.state.pause.reason = "r" }]) == """
                NAMESPACE  NAME  HOLDER  WAITING  TERM  TOKEN  SLOT            HELD  STATE
                n          x     a             0     0      0  0 (of 2 slots)  5 ms
                n          x     a             0     0      0                  5 ms  paused
                """)
    }
}
