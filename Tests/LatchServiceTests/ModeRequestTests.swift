import LatchAPI
import LatchMachine
import SwiftProtobuf
import Testing

@testable import LatchService

@Suite("Requests with modes")
struct ModeRequestTests {
    private static func latches(_ names: [String]) -> [Latchd_V1_LatchName] {
        names.map { name in .with { $0.name = name } }
    }

    private func acquisition(
        _ change: (inout Latchd_V1_AcquireRequest) -> Void
    ) throws -> Acquisition {
        var request = Latchd_V1_AcquireRequest()
        (request.leaseID, request.requestID, request.participant) = (1, 1, "p")
        request.latch.name = "a"
        change(&request)
        return try LatchRequest.acquisition(request)
    }

    private func drain(_ change: (inout Latchd_V1_DrainRequest) -> Void) throws -> DrainOrder {
        var request = Latchd_V1_DrainRequest()
        (request.fencingToken, request.to, request.drainMs) = (7, "next", 500)
        request.latch.name = "a"
        change(&request)
        return try LatchRequest.drain(request)
    }

    @Test("every field reaches the command")
    func fields() throws {
        let preferred = try acquisition {
            ($0.priority, $0.preemptDrainMs, $0.hearsDrain, $0.slots) = (-3, 86_400_000, true, 2)
        }
        #expect(
            preferred.mode == Mode(priority: -3, preemptMilliseconds: 86_400_000, hearsDrain: true))
        let names = (1...63).map { "\($0)" }
        let group = try acquisition { ($0.shared, $0.also) = (true, Self.latches(names)) }
        #expect(group.mode == Mode(isShared: true) && group.also.map(\.name) == names)
        #expect(try !acquisition { _ in }.hasMode)
        let latch = PrimitiveName(namespace: "", name: "a")
        #expect(
            try drain { $0.slot = 4 }
                == DrainOrder(latch, fencingToken: 7, slot: 4, successor: "next", milliseconds: 500)
        )
        #expect(try drain { ($0.to, $0.evict) = ("", true) }.successor == nil)
    }

    @Test("a senseless acquisition is refused, and each kind has a sentence of its own")
    func senseless() {
        let changes: [(inout Latchd_V1_AcquireRequest) -> Void] = [
            { ($0.shared, $0.slots) = (true, 2) },
            { ($0.also, $0.priority) = (Self.latches(["b"]), 1) },
            { ($0.preemptDrainMs, $0.waitMs) = (5, 0) },
            { $0.preemptDrainMs = 0 },
            { $0.preemptDrainMs = 86_400_001 },
            { $0.also = Self.latches(["b", "a"]) },
            { $0.also = Self.latches([""]) },
            { $0.also = Self.latches((1...64).map { "\($0)" }) },
            { ($0.also, $0.requestID) = (Self.latches(["b"]), .max) },
        ]
        let failures = changes.map { change in
            #expect(throws: Failure.self) { try acquisition(change) }
        }
        #expect(failures.allSatisfy { $0?.reason == .invalid })
        #expect(Set(failures.map { $0?.message }).count == changes.count)
    }

    @Test("a latch that is named twice stays text in the message")
    func twice() {
        let failure = #expect(throws: Failure.self) {
            try acquisition { $0.also = Self.latches(["\u{1B}[2J", "\u{1B}[2J"]) }
        }
        #expect(failure?.message.contains("twice") == true)
        #expect(failure?.message.utf8.contains(0x1B) == false)
    }

    @Test("a wrong drain is refused with the name of its field")
    func wrongDrain() {
        let changes: [(String, (inout Latchd_V1_DrainRequest) -> Void)] = [
            ("to is empty", { $0.to = "" }),
            ("either to or evict", { $0.evict = true }),
            ("drain_ms is 0", { $0.drainMs = 0 }),
            ("drain_ms is 86400001", { $0.drainMs = 86_400_001 }),
            ("fencing_token is 0", { $0.fencingToken = 0 }),
            ("slot is 1000", { $0.slot = 1_000 }),
        ]
        for (text, change) in changes {
            let failure = #expect(throws: Failure.self) { try drain(change) }
            #expect(failure?.message.contains(text) == true)
        }
    }
}
