import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

/// A watch that records its beginning and its news, as revisions.
private final class Recorder: KeyWatchSink, @unchecked Sendable {
    let loop: any EventLoop
    let interest: KeyInterest
    private(set) var began: Revision?
    private(set) var revisions: [Revision] = []
    private(set) var end: KeyNews?

    init(_ range: KeyRange, from start: Revision, on loop: any EventLoop) {
        self.loop = loop
        interest = KeyInterest(range, from: start)
    }

    func complete(_ result: NodeResult) {
        if case .answer(.keyed(.done, let revision), _) = result { began = revision }
        if case .failed(let failure) = result { end = .ended(failure) }
    }

    func show(_ news: KeyNews) {
        if case .events(let events) = news {
            revisions += events.map(\.revision)
        } else {
            end = news
        }
    }
}

/// Member 1 of three follows server 2.
@Suite("etcd's API on a node that is behind")
struct KeyTests {
    private static let key = KeyRange(ByteString("a/1"))
    private static let put = KeyCommand.transact(
        Transaction(then: [.put(KeyPut(key.key, value: ByteString(), lease: 1))]))
    /// The commands of the entries 1 to 6.
    private static let log: [KeyCommand] = [
        .grant(1, seconds: 9), put, put, .revoke(1), .grant(1, seconds: 7), put,
    ]

    private let stage: NodeStage

    init() throws {
        stage = try NodeStage(members: 3) {
            $0.limits.keyEvents = 2
            // Every watch is then a crowd when the rules change.
            $0.thresholds.rightsPerPortion = 0
        }
        stage.links.areUp = true
        stage.node.startOnLoop()
    }

    private static func record(_ index: UInt64) -> LogRecord {
        LogRecord(
            origin: 2, number: index, logTimeMilliseconds: 0, command: .keyed(log[Int(index) - 1]))
    }

    private static func position(_ index: UInt64) -> LogPosition {
        LogPosition(index: LogIndex(index), term: Term(index == 0 ? 0 : 1))
    }

    private func hear(_ records: [LogRecord], after index: UInt64) {
        let entries = zip((index + 1)..., records).map {
            Entry(index: LogIndex($0), term: Term(1), payload: $1.encoded())
        }
        stage.hearLeader(
            term: 1, after: Self.position(index), entries, committed: index + UInt64(records.count))
    }

    private func hear(_ indexes: ClosedRange<UInt64>) {
        hear(indexes.map(Self.record), after: indexes.lowerBound - 1)
    }

    private func watch(_ range: KeyRange, from start: Revision) -> Recorder {
        let sink = Recorder(range, from: start, on: stage.loop)
        stage.node.submit(start == 0 ? .read(.watch(sink), sink) : .keyed(.watch(sink)))
        stage.loop.run()
        return sink
    }

    /// Commits the commands that the node has forwarded, after the entry at `index`.
    private func commitForwarded(after index: UInt64) throws -> UInt64 {
        var records: [LogRecord] = []
        for case .proposals(let forwarded) in stage.links.takeSent() {
            records += try forwarded.proposals.map {
                LogRecord(
                    origin: 1, number: $0.number, logTimeMilliseconds: 0,
                    envelope: try CommandEnvelope(decoding: $0.command))
            }
        }
        hear(records, after: index)
        return index + UInt64(records.count)
    }

    @Test("a watch from a later revision waits for it; a watch from now sees nothing of the past")
    func start() {
        hear(1...1)
        let (ahead, now) = (watch(Self.key, from: 3), watch(Self.key, from: 0))
        stage.confirmReads(at: 3)
        #expect(ahead.began == 1 && now.began == nil)
        hear(2...3)
        hear(4...4)
        #expect(ahead.revisions == [3, 4])
        #expect(now.began == 3 && now.revisions == [4])
        stage.node.stopOnLoop()
        #expect(watch(Self.key, from: 3).end == .ended(.shuttingDown))
    }

    @Test("after a snapshot, a watch of one key learns of its deletion, and a range is compacted")
    func snapshot() {
        hear(1...2)
        let (one, all) = (
            watch(Self.key, from: 3), watch(KeyRange(prefix: ByteString("a")), from: 2)
        )
        var machine = LatchMachine(limits: stage.node.settings.limits)
        var outcomes: [Outcome] = []
        for index: UInt64 in 1...6 {
            machine.apply(Self.record(index), at: index, raftTerm: 1, into: &outcomes)
        }
        let rule = AccessRule(identity: "a", right: .hold, namespace: "*", latch: "*")
        let change = LogRecord(
            origin: 2, number: 7, logTimeMilliseconds: 0,
            command: .changeRules(of: 0, adding: [rule], removing: []))
        machine.apply(change, at: 7, raftTerm: 1, into: &outcomes)
        stage.hearSnapshot(machine.encodeSnapshot(), at: Self.position(7))
        #expect(stage.node.access.revision != 0)
        #expect(one.revisions == [5, 6] && one.end == nil)
        #expect(all.revisions == [2] && all.end == .compacted(oldest: 4))
    }

    @Test(
        "a keep-alive finds a lease that the node did not know, or knew an older one of",
        arguments: [true, false])
    func renewal(knowsOlder: Bool) throws {
        let known: UInt64 = knowsOlder ? 3 : 4
        hear(1...known)
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.keyed(.renew(1, sink)))
        stage.loop.run()
        hear(known + 1...6)
        #expect(sink.isWaiting)
        _ = try commitForwarded(after: try commitForwarded(after: 6))
        guard case .answer(.keyed(let answer, _), _)? = sink.result else {
            Issue.record("the keep-alive has no answer")
            return
        }
        #expect(answer == .alive(1, seconds: 7))
    }
}
