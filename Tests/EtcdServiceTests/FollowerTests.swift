import EtcdService
import Foundation
import LatchMachine
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import SwiftProtobuf
import Testing

@testable import LatchNode

/// Member 1 of three follows server 2, which the test plays.
@Suite("etcd's API: calls at a follower")
final class FollowerTests {
    private let stage: EtcdStage
    private var last: UInt64 = 0

    init() throws {
        stage = try EtcdStage(members: 3) {
            ($0.keyEffortAtOnce, $0.requestTimeoutMilliseconds) = (1, 200)
        }
        stage.links.areUp = true
        commit(.grant(1, seconds: 9), .grant(2, seconds: 9))
    }

    private func hear(_ frame: PeerFrame) {
        stage.node.handle(.received(frame, from: ServerID(2)))
        stage.node.handle(.batchEnded)
        stage.loop.run()
    }

    /// - Parameter withheld: The number of further entries that the leader has committed.
    private func commit(_ records: [LogRecord], withheld: UInt64 = 0) {
        let entries = zip((last + 1)..., records).map {
            Entry(index: LogIndex($0), term: Term(1), payload: $1.encoded())
        }
        let append = AppendEntries(
            prevLogIndex: LogIndex(last), prevLogTerm: Term(min(last, 1)), entries: entries,
            leaderCommit: LogIndex(last + UInt64(records.count) + withheld), readRound: 0)
        last += UInt64(records.count)
        hear(.raft(Message(from: ServerID(2), term: Term(1), body: .appendEntries(append))))
    }

    private func commit(_ commands: KeyCommand...) {
        commit(
            commands.map {
                LogRecord(origin: 2, number: 0, logTimeMilliseconds: 0, command: .keyed($0))
            })
    }

    private func takeSent() -> [PeerFrame] {
        stage.links.takeSent()
    }

    private func takeForwarded() throws -> [LogRecord] {
        var records: [LogRecord] = []
        for case .proposals(let forwarded) in takeSent() {
            records += try forwarded.proposals.map {
                LogRecord(
                    origin: 1, number: $0.number, logTimeMilliseconds: 0,
                    envelope: try CommandEnvelope(decoding: $0.command))
            }
        }
        return records
    }

    @Test(
        "a waiter wins only after the leader has confirmed that its lease still lives",
        arguments: [true, false])
    func confirmation(lives: Bool) throws {
        let put = KeyPut(ByteString("a/1"), value: ByteString(), lease: 1)
        commit(.transact(Transaction(then: [.put(put)])))
        let waiter = stage.lock(lease: 2)
        commit(try takeForwarded())
        commit(.revoke(1))
        // In this node's state the waiter is the first. The leader has committed one more entry.
        #expect(stage.node.machine.keyCount == 1 && waiter.end == nil)
        for case .readIndexRequest(let number) in takeSent() {
            hear(.readIndexReply(ReadIndexReply(number: number, index: LogIndex(last + 1))))
        }
        #expect(waiter.end == nil)
        commit(lives ? .renew(2) : .revoke(2))
        #expect(waiter.end == (lives ? "0 " : "5 etcdserver: requested lease not found"))
    }

    private func confirmReads() {
        for case .readIndexRequest(let number) in takeSent() {
            hear(.readIndexReply(ReadIndexReply(number: number, index: LogIndex(last))))
        }
    }

    @Test(
        "refusals for a right, alarms and a linearizable list of members need a quorum",
        arguments: [true, false])
    func health(hasQuorum: Bool) {
        let ann = client("ann")
        let calls = [
            stage.open("KV/Range", as: ann).send(rangeRequest("health")),
            stage.open("KV/Put", as: ann).send(putRequest("health", lease: 1)),
            stage.open("Lease/LeaseGrant", as: ann).send(Etcd_LeaseGrantRequest()),
            stage.open("Maintenance/Alarm", as: ann).send(Etcd_AlarmRequest()),
            stage.open("Cluster/MemberList", as: ann).send(
                Etcd_MemberListRequest.with { $0.linearizable = true }),
        ]
        for _ in calls where hasQuorum { confirmReads() }
        stage.pass(milliseconds: 250)
        let (denied, noLeader) = ("7 etcdserver: permission denied", "14 etcdserver: no leader")
        let expected: [String?] =
            hasQuorum ? [denied, denied, denied, "0 ", "0 "] : calls.map { _ in noLeader }
        #expect(calls.map(\.end) == expected)
    }

    @Test("a late TimeToLive subtracts its delay, and a renewal its wait behind an earlier one")
    func lateSeconds() throws {
        let question = stage.open("Lease/LeaseTimeToLive").send(
            Etcd_LeaseTimeToLiveRequest.with { $0.id = 1 })
        stage.pass(milliseconds: 150)
        confirmReads()
        #expect(try question.read(Etcd_LeaseTimeToLiveResponse.self).map(\.ttl) == [8])
        let stream = stage.open("Lease/LeaseKeepAlive")
        for id: Int64 in [3, 1] { stream.send(Etcd_LeaseKeepAliveRequest.with { $0.id = id }) }
        let records = try takeForwarded()
        commit([try #require(records.last)])
        stage.pass(milliseconds: 150)
        commit([records[0]])
        #expect(try stream.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [0, 8])
    }

    @Test("a waiter whose key is gone does not write it again, and so wins at no later place")
    func lostPlace() throws {
        func put(_ lease: KeyLeaseID) -> KeyCommand {
            let put = KeyPut(ByteString("a/\(lease)"), value: ByteString(), lease: lease)
            return .transact(Transaction(then: [.put(put)]))
        }
        commit(put(1))
        let waiter = stage.lock(lease: 2)
        commit(try takeForwarded())
        // Another call writes the key, so the waiter must write it again before it wins.
        commit(put(2), .revoke(1))
        let rewrite = try takeForwarded()
        try #require(rewrite.count == 1)
        // That call unlocks first, and somebody else takes the lock.
        let unlock = Transaction(then: [.delete(KeyRange(ByteString("a/2")))])
        let commands: [KeyCommand] = [.transact(unlock), .grant(3, seconds: 9), put(3)]
        let before = commands.map {
            LogRecord(origin: 2, number: 0, logTimeMilliseconds: 0, command: .keyed($0))
        }
        commit(before + rewrite)
        #expect(waiter.end?.hasPrefix("10 ") == true && stage.node.machine.keyCount == 1)
        #expect(try takeForwarded().count == 1, "only its withdrawal follows")
    }

    @Test("a second write keeps the newest value, and its late answer is no win")
    func lateRewrite() throws {
        func put(_ lease: KeyLeaseID) -> KeyCommand {
            let put = KeyPut(ByteString("a/\(lease)"), value: ByteString("new"), lease: lease)
            return .transact(Transaction(then: [.put(put)]))
        }
        commit(put(1))
        let waiter = stage.lock(lease: 2)
        commit(try takeForwarded())
        commit(put(2), .revoke(1))
        let rewrite = try takeForwarded()
        stage.pass(milliseconds: 220)
        commit(rewrite)
        let request = Etcd_RangeRequest.with { ($0.key, $0.serializable) = ("a/2".bytes, true) }
        let response: Etcd_RangeResponse = try stage.call("KV/Range", request)
        #expect(response.kvs.map { "\($0.version) \($0.value.text)" } == ["3 new"])
        #expect(waiter.end == nil)
    }

    @Test("a key that is written after a snapshot has failed its call is deleted")
    func writeBehindSnapshot() throws {
        let waiter = stage.lock(lease: 1)
        let write = try takeForwarded()
        var machine = stage.node.machine
        last += 1
        machine.skip(to: last)
        let end = LogPosition(index: LogIndex(last), term: Term(1))
        hear(.snapshot(machine.encodeSnapshot(), at: end, of: stage.node.configuration))
        #expect(waiter.end == "14 etcdserver: request timed out")
        commit(write)
        #expect(stage.node.machine.keyCount == 1)
        commit(try takeForwarded())
        #expect(stage.node.machine.keyCount == 0)
    }

    @Test("a repetition that is cancelled during its write leaves the holder's key alone")
    func cancelledRepetition() throws {
        let holder = stage.lock(lease: 1)
        commit(try takeForwarded())
        let again = stage.lock(lease: 1)
        // Its first command only finds the key.
        commit(try takeForwarded())
        let write = try takeForwarded()
        try #require(holder.end == "0 " && write.count == 1)
        again.cancel()
        commit(write)
        #expect(try takeForwarded().isEmpty && stage.node.machine.keyCount == 1)
    }

    /// A Go waiter and one of the Lock service behind the key `a/1`, and a stream of renewals.
    private func waitingCalls() throws -> [EtcdCall] {
        let put = KeyPut(ByteString("a/1"), value: ByteString(), lease: 1)
        commit(.transact(Transaction(then: [.put(put)])))
        let calls = [
            stage.open("Watch/Watch").send(watchRequest("a/1", from: 4)), stage.lock(lease: 2),
            stage.open("Lease/LeaseKeepAlive"),
        ]
        commit(try takeForwarded())
        return calls
    }

    @Test("a node that does not hear the others' leader sends its waiters to them")
    func leftOut() throws {
        let calls = try waitingCalls()
        var round = stage.node.raft.openRound
        for _ in 0..<200 where !stage.node.raft.isLeftOut {
            #expect(calls.allSatisfy { $0.end == nil })
            stage.pass(milliseconds: 20)
            guard stage.node.raft.openRound != round else { continue }
            round = stage.node.raft.openRound
            let reply = RequestVoteReply(
                voteGranted: false, isPreVote: true, round: round, hearsLeader: true)
            hear(.raft(Message(from: ServerID(2), term: Term(1), body: .requestVoteReply(reply))))
        }
        // Its write must not wait here for the link.
        #expect(stage.lock("b", lease: 2).end == "14 etcdserver: no leader")
        let late = stage.open("Watch/Watch").send(watchRequest("a/1", from: 4))
        stage.pass(milliseconds: 250)
        #expect(Set((calls + [late]).map(\.end)) == ["14 latchd: use another node"])
    }

    @Test("a node whose disk hangs sends waiters and reads to the others, once it is behind")
    func hungDisk() throws {
        let calls = try waitingCalls()
        stage.disk.isBusy = true
        commit(.renew(1))
        for step in 0..<30 {
            if step == 15 { #expect(calls.allSatisfy { $0.end == nil }) }
            commit([], withheld: 9)
            stage.pass(milliseconds: 100)
        }
        let read = stage.open("KV/Range").send(rangeRequest("a/1"))
        #expect(Set((calls + [read]).map(\.end)) == ["14 latchd: use another node"])
        // It still reaches the leader, so the key of its waiter need not wait for the disk.
        for _ in 0..<40 {
            commit([], withheld: 9)
            stage.pass(milliseconds: 100)
        }
        #expect(try !takeForwarded().isEmpty)
    }

    @Test("a large write waits until the one before it is applied, and a keep-alive passes it")
    func largeWrites() throws {
        let calls = ["a", "b", "c"].map { stage.open("KV/Txn").send(putsRequest($0, count: 10)) }
        let renewal = stage.open("Lease/LeaseKeepAlive")
        renewal.send(Etcd_LeaseKeepAliveRequest.with { $0.id = 2 })
        stage.pass(milliseconds: 60)
        let first = try takeForwarded()
        #expect(first.count == 2)
        commit(first)
        #expect(try renewal.read(Etcd_LeaseKeepAliveResponse.self).map(\.ttl) == [9])
        stage.pass(milliseconds: 5)
        #expect(try takeForwarded().count == 1 && calls.map(\.end) == ["0 ", nil, nil])
        // The second one is never committed, so the time of the third ends in the queue.
        stage.pass(milliseconds: 170)
        #expect(try #require(calls[2].end).contains("reached the limit of 200 ms"))
        // The time of the second began with its turn.
        #expect(calls[1].end == nil)
        stage.pass(milliseconds: 40)
        #expect(calls[1].end == "14 etcdserver: request timed out")
        #expect(try takeForwarded().isEmpty && stage.node.requests.large.effortUnderWay == 0)
    }
}
