import AtomixAPI
import ClusterHarness
import ClusterSharing
import GRPCCore
import LatchAPI
import LatchClient
import SwiftProtobuf
import Testing

extension LeaseCaller {
    @discardableResult
    fileprivate func inMode(
        _ number: UInt64, _ change: (inout Latchd_V1_AcquireRequest) -> Void = { _ in }
    ) async throws -> Latchd_V1_AcquireResponse {
        var request = request(number, "p\(number)")
        change(&request)
        return try await stub.acquireInMode(request) { response in
            for try await message in response.messages { return message }
            throw HarnessError("AcquireInMode ended without a response")
        }
    }

    @discardableResult
    fileprivate func drain(
        _ token: UInt64, to: String = "", within milliseconds: UInt64
    ) async throws -> Latchd_V1_LatchState {
        let request = Latchd_V1_DrainRequest.with {
            ($0.latch, $0.fencingToken, $0.drainMs) = (latch, token, milliseconds)
            ($0.to, $0.evict) = (to, to.isEmpty)
        }
        return try await stub.drain(request).state
    }
}

@Suite("latchd.v1: readers, priorities, groups and drains", .working)
struct ModeContractTests {
    @Test("a plain Acquire refuses each mode, and takes no latch")
    func plain() async throws {
        try await onEveryNode("plain-mode") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let changes: [(inout Latchd_V1_AcquireRequest) -> Void] = [
                { $0.shared = true }, { $0.priority = -1 }, { $0.preemptDrainMs = 5 },
                { $0.also = [lease.on("b").latch] },
            ]
            for change in changes {
                var request = lease.request(1, "p")
                change(&request)
                let error = try await failure { _ = try await lease.first(request) }
                #expect(error.reason == "invalid" && error.message.contains("AcquireInMode"))
            }
            try await #expect(lease.acquire(1, "q", wait: 0).state == .holding)
            try await lease.revoke()
        }
    }

    @Test("readers hold together, and Join and Atomix wait behind them as writers")
    func readers() async throws {
        try await onEveryNode("readers") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            try await lease.inMode(1) { $0.shared = true }
            let second = try await lease.inMode(2) { $0.shared = true }
            #expect(second.state == .holding && second.slot == 1)
            let v1 = LatchV1Caller(connection, name)
            let session = try await v1.open()
            try await #expect(v1.joinOnce(session, "j", requestID: 1).state == .queued)
            let atomix = LatchCaller(connection, name: name, namespace: "v1")
            try await atomix.create()
            try await #expect(atomix.latch("atomix").latch.leader == "p1")
            let late = try await lease.inMode(3) { $0.shared = true }
            #expect(late.state == .queued && late.position == 3)
            let state = try await lease.state()
            #expect(state.shared && state.slots == 1_000 && state.holders.count == 2)
            #expect(state.modes.map(\.position) == [0, 1, 4])
            try await lease.revoke()
            let writer = try await v1.joinOnce(session, "j", requestID: 1)
            #expect(writer.state == .holding && writer.fencingToken > second.fencingToken)
            let check = try await lease.stub.checkToken(
                .with {
                    ($0.latch, $0.fencingToken, $0.slot) = (lease.latch, second.fencingToken, 1)
                })
            #expect(check.verdict == .outdated)
            try await #expect(lease.terms().map(\.shared) == [true, true, false])
            try await #expect(lease.state().slots == 0)
        }
    }

    @Test("a group names the latch that it lacks, lists its grants, and goes with one Release")
    func group() async throws {
        try await onEveryNode("group") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let other = lease.on(name + "-b")
            try await other.acquire(1, "rival")
            let tried = try await lease.inMode(2) { ($0.also, $0.waitMs) = ([other.latch], 0) }
            #expect(tried.state == .busy && tried.waitsFor == 1 && tried.holder == "rival")
            let queued = try await lease.inMode(4) { $0.also = [other.latch] }
            #expect(queued.state == .queued && queued.waitsFor == 1 && queued.grants.isEmpty)
            try await other.release(1)
            let held = try await lease.inMode(4) { $0.also = [other.latch] }
            let states = [try await lease.state(), try await other.state()]
            #expect(held.grants.map(\.fencingToken) == states.map(\.fencingToken))
            #expect(states.allSatisfy { $0.modes.map(\.groupSize) == [2] })
            try await lease.release(5)
            try await #expect(lease.state().participants.isEmpty)
            try await #expect(other.state().participants.isEmpty)
            try await lease.revoke()
        }
    }

    @Test("a drain is no loss, and the history tells one in time from a forced one")
    func drains() async throws {
        try await onEveryNode("drain") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let token = try await lease.inMode(1) { $0.hearsDrain = true }.fencingToken
            for number in [2, 3] as [UInt64] { try await lease.inMode(number) }
            try await lease.watch { received in
                let state = try await lease.drain(token, to: "p3", within: 600_000)
                #expect(state.drains.map(\.kind) == [.handOver] && state.modes[0].hearsDrain)
                try await received.wait("the drain") { !$0.drains.isEmpty }
            }
            let renewed = try await lease.renew()
            let drain = try #require(renewed.drains.first)
            #expect(drain.requestID == 1 && drain.fencingToken == token && drain.successor == "p3")
            #expect(renewed.losses.isEmpty && (1...600_000).contains(drain.remainingMs))
            try await lease.release(1)
            let successor = try await lease.inMode(3)
            try await lease.watch { received in
                try await lease.drain(successor.fencingToken, within: 1)
                try await received.wait("the loss") { $0.losses.map(\.cause) == [.evicted] }
            }
            let terms = try await lease.terms()
            #expect(terms.map(\.holder) == ["p1", "p3", "p2"] && terms[1].overlapBoundMs == 0)
            #expect(terms.map(\.drainEnd) == [.inTime, .forced, .unspecified])
            let stale = try await failure { try await lease.drain(token, within: 1) }
            #expect(stale.reason == "token-moved")
            try await lease.revoke()
        }
    }

    @Test("a preempted holder that stays loses its grant, and the latch waits for its Release")
    func preemption() async throws {
        try await onEveryNode("preempt") { connection, name in
            let lease = try await LeaseCaller(connection, name)
            let rival = try await LeaseCaller(connection, name)
            try await lease.inMode(1) { $0.hearsDrain = true }
            try await lease.watch { received in
                try await rival.inMode(2) { ($0.priority, $0.preemptDrainMs) = (4, 1) }
                try await received.wait("the loss") { $0.losses.map(\.cause) == [.expired] }
            }
            try await #expect(lease.inMode(1).state == .out)
            let state = try await lease.state()
            #expect(state.holder == "p1" && state.modes.map(\.priority) == [0, 4])
            try await lease.release(1)
            let terms = try await lease.terms()
            #expect(terms[0].preempted && terms[0].drainEnd == .forced)
            #expect(terms[1].holder == "p2" && terms[1].overlapBoundMs == 0)
            for caller in [lease, rival] { try await caller.revoke() }
        }
    }
}
