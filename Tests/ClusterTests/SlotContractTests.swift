import AtomixAPI
import ClusterHarness
import ClusterSharing
import GRPCCore
import LatchAPI
import LatchClient
import SwiftProtobuf
import Testing

extension LeaseCaller {
    fileprivate func take(
        _ number: UInt64, slots: UInt32 = 0, interval: UInt64 = 0
    ) async throws -> Latchd_V1_AcquireResponse {
        var request = request(number, "p\(number)")
        (request.slots, request.minIntervalMs) = (slots, interval)
        return try await first(request)
    }

    fileprivate func verdict(_ token: UInt64, slot: UInt32) async throws -> Latchd_V1_TokenVerdict {
        try await stub.checkToken(
            .with { ($0.latch, $0.fencingToken, $0.slot) = (latch, token, slot) }
        )
        .verdict
    }
}

@Suite("latchd.v1: slots, minimum intervals and exit statuses", .working)
struct SlotContractTests {
    @Test("two slots with one token are published, checked and handed over one by one")
    func slots() async throws {
        try await onEveryNode("slots") { connection, name in
            let first = try await LeaseCaller(connection, name)
            let lease = try await LeaseCaller(connection, name)
            try await #expect(first.take(1, slots: 2).slot == 0)
            try await #expect(first.take(2, slots: 2).slot == 1)
            for number in 3...5 as ClosedRange<UInt64> {
                try await #expect(lease.take(number, slots: 2).position == number - 2)
            }
            try await first.revoke()
            let held = try await lease.take(4, slots: 2)
            let token = held.fencingToken
            #expect(held.state == .holding && held.slot == 1)
            _ = try await lease.stub.publish(
                .with {
                    ($0.leaseID, $0.latch) = (lease.id, lease.latch)
                    ($0.fencingToken, $0.slot, $0.value) = (token, 1, "here")
                })
            let state = try await lease.state()
            #expect(state.slots == 2 && state.participants == ["p3", "p4", "p5"])
            #expect(state.holders.map(\.value) == ["", "here"])
            #expect(state.holders.map(\.fencingToken) == [token, token])
            let after = try await lease.stub.handOver(
                .with {
                    ($0.latch, $0.fencingToken, $0.slot, $0.to) = (lease.latch, token, 1, "p5")
                })
            #expect(after.state.participants == ["p3", "p5", "p4"])
            try await #expect(lease.verdict(token, slot: 0) == .current)
            try await #expect(lease.verdict(token, slot: 1) == .outdated)
            try await #expect(lease.verdict(token, slot: 2) == .unknown)
            try await #expect(lease.terms().map(\.slot) == [0, 1, 0, 1, 1])
            try await #expect(lease.renew().losses.map(\.requestID) == [4])
            try await lease.revoke()
        }
    }

    @Test("Acquire, Join and Atomix with another number of slots are refused with both numbers")
    func mismatch() async throws {
        try await onEveryNode("slots-mismatch") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            _ = try await lease.take(1, slots: 3)
            let v1 = LatchV1Caller(connection, name)
            let session = try await v1.open()
            for (asked, error) in [
                (4, try await failure { _ = try await lease.take(2, slots: 4) }),
                (1, try await failure { _ = try await lease.take(3) }),
                (1, try await failure { _ = try await v1.joinOnce(session, "j", requestID: 1) }),
            ] {
                #expect(error.code == .failedPrecondition && error.reason == "slots-mismatch")
                #expect(error.message.contains("has 3 slots, and the request asks for \(asked)"))
            }
            let atomix = LatchCaller(connection, name: name, namespace: "v1")
            try await atomix.create()
            try await #expect(atomix.latch("atomix").header.status == .error)
            try await #expect(lease.state().participants == ["p1"])
            try await lease.release(1)
            try await #expect(v1.joinOnce(session, "j", requestID: 2).state == .holding)
            try await lease.revoke()
        }
    }

    @Test("a second run within the interval is skipped, and the ledger has the first one's status")
    func interval() async throws {
        try await onEveryNode("interval") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            try await #expect(lease.take(1, interval: 3_600_000).state == .holding)
            func release(status: UInt32) async throws {
                _ = try await lease.stub.release(
                    .with { ($0.leaseID, $0.requestID, $0.exitStatus) = (lease.id, 1, status) })
            }
            try await #expect(failure { try await release(status: 256) }.code == .invalidArgument)
            try await release(status: 0)
            let skipped = try await lease.take(2, interval: 3_600_000)
            #expect(skipped.state == .skipped && skipped.sinceLastTermMs < 3_600_000)
            try await #expect(lease.take(3).state == .holding)
            try await #expect(lease.terms().map(\.hasExitStatus) == [true, false])
            try await lease.revoke()
        }
    }
}
