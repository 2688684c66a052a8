import EtcdService
import Foundation
import LatchMachine
import NIOEmbedded
import SwiftProtobuf
import Testing

@testable import LatchNode

@Suite("etcd's API: the Lock and Election services")
struct LockTests {
    private let stage: EtcdStage

    init() throws {
        stage = try EtcdStage()
        for id: Int64 in [1, 2, 3, -26] { try stage.grant(id) }
    }

    @Test("calls and keys stand in one queue, also with the keys of a nested name")
    func queue() throws {
        try stage.put("a/b/1")
        let (second, third) = (stage.lock(lease: -26), stage.lock(lease: 3))
        #expect(second.end == nil)
        try stage.delete("a/b/1")
        #expect(try second.read(Etcd_LockResponse.self).map(\.key.text) == ["a/-1a"])
        #expect(third.end == nil)
        #expect(
            stage.end(of: "Lock/Unlock", Etcd_UnlockRequest.with { $0.key = "a/-1a".bytes }) == "0 "
        )
        #expect(third.end == "0 ")
        #expect(stage.node.watchers.keys.count == 0)
    }

    @Test("a waiter whose lease has ended never wins, and the one behind it keeps waiting")
    func waiterWithoutLease() throws {
        let calls = [1, 2, 3].map { stage.lock(lease: $0) }
        try stage.revoke(2)
        #expect(calls.map(\.end) == ["0 ", "5 etcdserver: requested lease not found", nil])
        // The holder and the waiter go in one revision.
        stage.apply(.delete([PrimitiveName(key: ByteString("a"))]))
        #expect(calls[2].end == "5 etcdserver: requested lease not found")
        #expect(stage.lock(lease: 2).end == "5 etcdserver: requested lease not found")
    }

    @Test("a waiter whose key is deleted hears that, and not that its lease has ended")
    func waiterWithoutKey() throws {
        let calls = [1, 2].map { stage.lock(lease: $0) }
        try stage.delete("a/2")
        #expect(calls[1].end == "10 latchd: the key of this call was deleted; call again")
    }

    @Test("a cancelled call deletes its key, even if it is cancelled before the write is applied")
    func cancellation() throws {
        _ = stage.lock(lease: 1)
        stage.lock(lease: 2).cancel()
        stage.lock(lease: 3, waits: false).cancel()
        stage.lock(lease: 0, waits: false).cancel()
        stage.lock(lease: 0).cancel()
        #expect(try stage.keys() == ["a/1"])
        #expect(stage.node.machine.leaseCount == 4 && stage.node.watchers.keys.count == 0)
    }

    @Test("a repeated call keeps its place, and no cancelled call takes the lock of another")
    func repetition() throws {
        _ = stage.lock(lease: 1)
        stage.lock(lease: 1, waits: false).cancel()
        let (first, other, again) = (
            stage.lock(lease: 2), stage.lock(lease: 3), stage.lock(lease: 2)
        )
        first.cancel()
        #expect(try stage.keys() == ["a/1", "a/2", "a/3"])
        try stage.revoke(1)
        #expect(again.end == "0 " && other.end == nil)
    }

    @Test("a call that wins writes its key again if another call could still take it back")
    func laterWriter() throws {
        _ = stage.lock(lease: 1)
        let (first, other) = (stage.lock(lease: 2), stage.lock(lease: 3))
        // A second call writes the key and is cancelled. Its withdrawal is slow.
        try stage.put("a/2", lease: 2)
        let key = KeyRange(ByteString("a/2"))
        let isLast = KeyComparison(
            key, .modRevision, .equal, number: Int64(stage.node.machine.revision))
        try stage.revoke(1)
        #expect(first.end == "0 ")
        stage.apply(.keyed(.transact(Transaction(if: [isLast], then: [.delete(key)]))))
        #expect(try stage.keys() == ["a/2", "a/3"] && other.end == nil)
    }

    @Test("a newcomer to a queue that moves shares the write of the next release")
    func sharedWrite() throws {
        let stage = try EtcdStage { $0.releasePatienceMilliseconds = 5 }
        for id: Int64 in 1...3 { try stage.grant(id) }
        let calls = [1, 2, 3].map { stage.lock(lease: $0) }
        #expect(stage.node.machine.keyCount == 2)
        try stage.delete("a/1")
        #expect(try stage.keys() == ["a/2", "a/3"] && calls.map(\.end) == ["0 ", "0 ", nil])
    }

    @Test("a call without a lease gets one of 60 seconds")
    func withoutLease() throws {
        #expect(stage.lock(lease: 0).end == "0 ")
        let waiter = stage.lock(lease: 1)
        stage.pass(milliseconds: 60_900)
        #expect(waiter.end == nil)
        stage.pass(milliseconds: 200)
        #expect(waiter.end == "0 ")
    }

    @Test("Observe sends each leader and value; a lost key cannot proclaim, but may resign")
    func election() throws {
        let name = Etcd_LeaderRequest.with { $0.name = "e".bytes }
        func campaign(_ lease: Int64, _ value: String) -> EtcdCall {
            stage.open("Election/Campaign").send(
                Etcd_CampaignRequest.with {
                    ($0.name, $0.lease, $0.value) = (name.name, lease, value.bytes)
                })
        }
        #expect(stage.end(of: "Election/Leader", name) == "2 election: no leader")
        let early = stage.open("Election/Observe").send(name)
        let leader = try #require(
            try campaign(1, "one").read(Etcd_CampaignResponse.self).first?.leader)
        let second = campaign(2, "two")
        let late = stage.open("Election/Observe").send(name)
        let proclaim = Etcd_ProclaimRequest.with { ($0.leader, $0.value) = (leader, "uno".bytes) }
        #expect(stage.end(of: "Election/Proclaim", proclaim) == "0 ")
        for _ in 0..<2 {
            #expect(
                stage.end(of: "Election/Resign", Etcd_ResignRequest.with { $0.leader = leader })
                    == "0 ")
        }
        #expect(second.end == "0 ")
        #expect(stage.end(of: "Election/Proclaim", proclaim) == "2 election: not leader")
        #expect(
            stage.end(of: "Election/Resign", Etcd_ResignRequest())
                == "2 \"leader\" field must be provided")
        try stage.revoke(2)
        _ = campaign(3, "three")
        for observer in [early, late] {
            #expect(
                try observer.read(Etcd_LeaderResponse.self).map(\.kv.value.text) == [
                    "one", "uno", "two", "three",
                ])
        }
    }
}
