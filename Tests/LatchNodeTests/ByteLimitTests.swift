import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import Testing

@testable import LatchNode

@Suite("A node limits bytes, and not only numbers (I19)")
struct ByteLimitTests {
    private static let name = PrimitiveName(
        namespace: "app", name: String(repeating: "x", count: 1_000))
    /// A command of about 10,000 bytes that leaves nothing behind.
    private static let large = Command.delete(Array(repeating: name, count: 10))
    private static let largeRead = KeyQuery.read(
        Transaction(
            then: (0..<10).map { _ in .range(RangeQuery(KeyRange(ByteString(name.name)))) }))

    private func refusals(_ sinks: [ResultSink]) -> Int {
        sinks.count { if case .failed(.overloaded) = $0.result { true } else { false } }
    }

    private func submit(
        _ count: Int, to stage: NodeStage, _ request: (ResultSink) -> NodeRequest
    ) -> [ResultSink] {
        (0..<count).map { _ in
            let sink = ResultSink(loop: stage.loop)
            stage.node.submit(request(sink))
            stage.loop.run()
            return sink
        }
    }

    @Test("large entries bring a snapshot early, and only a few of them stay behind it")
    func log() throws {
        let stage = try NodeStage.atNewestLevel {
            $0.tuning.snapshotEveryBytes = 50_000
            $0.raft.bytesKeptBehindSnapshot = 25_000
        }
        var largest: Int = 0
        for _ in 0..<50 {
            #expect(stage.apply(Self.large) != nil)
            largest = max(largest, stage.node.raft.log.payloadBytes)
        }
        #expect((50_000...90_000).contains(largest))
        let log = stage.node.raft.log
        #expect(log.snapshotIndex.rawValue - log.baseIndex.rawValue == 2)
    }

    @Test(
        "large commands and reads are refused beyond their bytes; small ones pass, and room returns",
        arguments: [true, false])
    func requests(areReads: Bool) throws {
        let stage = try NodeStage(members: 3) { $0.thresholds.pendingBytes = 45_000 }
        stage.node.startOnLoop()
        for _ in 0..<2 {
            let large = submit(20, to: stage) {
                areReads ? .read(.keyed(Self.largeRead), $0) : .command(Self.large, $0)
            }
            #expect(refusals(large) == (areReads ? 16 : 15))
            let small = submit(20, to: stage) { .command(.closeSession(Self.name, 1), $0) }
            #expect(refusals(small) == 0)
            // Without a leader they all fail in the end.
            stage.loop.advanceTime(by: .seconds(6))
        }
    }

    @Test("keep-alives have bytes of their own")
    func renewals() throws {
        let stage = try NodeStage(members: 3) { $0.thresholds.pendingBytes = 4_500 }
        stage.node.startOnLoop()
        let renewal = Renewal(
            primitive: Self.name, session: 1, acknowledgedRequestID: 0, streams: [])
        for _ in 0..<2 {
            #expect(refusals(submit(2, to: stage) { .command(Self.large, $0) }) == 1)
            #expect(refusals(submit(20, to: stage) { .renew(renewal, $0) }) == 15)
            stage.loop.advanceTime(by: .seconds(6))
        }
    }

    @Test("the caller of a large command still sees its latch")
    func shownLatch() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.smallRequestBytes = 0 }
        let join = Command.join(.demo, stage.open(), requestID: 1, participant: "a")
        let result: NodeResult? = stage.call { sink in
            sink.shownLatch = .demo
            return .command(join, sink)
        }
        let view: LatchView? = if case .view(let shown, _)? = result { shown } else { nil }
        #expect(view?.state.holder == "a")
    }

    @Test("a large request whose turn never comes says so if there is no leader")
    func leaderless() throws {
        let stage = try NodeStage(members: 3) {
            ($0.thresholds.smallKeyEffort, $0.keyEffortAtOnce) = (-1, 0)
        }
        stage.node.startOnLoop()
        let sinks = submit(1, to: stage) { .keyed(.readLocally(Self.largeRead, $0)) }
        stage.loop.advanceTime(by: .seconds(6))
        #expect(sinks[0].failure == .noLeader)
    }

    @Test("a renewal waits behind only a few bytes in the log")
    func window() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.bytesInFlight = 25_000 }
        let lease = stage.grantLease()
        stage.disk.isBusy = true
        let before = stage.node.raft.log.lastIndex.rawValue
        var sinks = submit(10, to: stage) { .command(Self.large, $0) }
        #expect(stage.node.raft.log.lastIndex.rawValue == before + 3)
        sinks += submit(1, to: stage) { .renew(Renewal(lease: lease), $0) }
        #expect(stage.node.raft.log.lastIndex.rawValue == before + 4)
        stage.disk.isBusy = false
        stage.wait { !sinks.contains(where: \.isWaiting) }
        #expect(sinks.allSatisfy { !$0.isWaiting } && refusals(sinks) == 0)
    }

    @Test("a leader with many entries to apply proposes no more until it has applied them")
    func heldBack() throws {
        let stage = try NodeStage.atNewestLevel {
            ($0.thresholds.unappliedBytes, $0.maximumEntriesPerTurn) = (25_000, 1)
        }
        stage.disk.isBusy = true
        var sinks = submit(10, to: stage) { .command(Self.large, $0) }
        let last = stage.node.raft.log.lastIndex
        stage.disk.isBusy = false
        stage.loop.run()
        sinks += submit(1, to: stage) { .command(Self.large, $0) }
        stage.wait { stage.node.raft.log.lastIndex > last }
        #expect(stage.node.machine.lastApplied + 2 >= last.rawValue)
        stage.wait { sinks.allSatisfy { !$0.isWaiting } }
        #expect(stage.node.countsNoBytes && refusals(sinks) == 0)
    }

    @Test("a follower that cannot apply its entries takes no more, but still answers its leader")
    func unapplied() throws {
        let stage = try NodeStage(members: 3) { $0.thresholds.unappliedBytes = 25_000 }
        stage.links.areUp = true
        stage.node.startOnLoop()
        func position(_ index: UInt64) -> LogPosition {
            LogPosition(index: LogIndex(index), term: Term(1))
        }
        func hear(_ index: UInt64) {
            let record = LogRecord(
                origin: 2, number: 1, logTimeMilliseconds: 0, command: Self.large)
            let entry = Entry(index: LogIndex(index), term: Term(1), payload: record.encoded())
            stage.hearLeader(term: 1, after: position(index - 1), [entry], committed: index)
        }
        var machine = LatchMachine()
        machine.skip(to: 1)
        stage.background.isBusy = true
        stage.hearSnapshot(machine.encodeSnapshot(), at: position(1))
        for index: UInt64 in 2...9 { hear(index) }
        #expect(stage.node.raft.log.lastIndex == LogIndex(4))
        _ = stage.links.takeSent()
        hear(10)
        guard case .raft(let message)? = stage.links.takeSent().first,
            case .appendEntriesReply(let reply) = message.body
        else {
            Issue.record("the leader has no answer")
            return
        }
        #expect(reply.result == .matched(LogIndex(4)))
        stage.background.isBusy = false
        stage.wait { stage.node.machine.lastApplied == 4 }
        hear(5)
        stage.wait { stage.node.machine.lastApplied == 5 }
        #expect(stage.node.machine.lastApplied == 5)
    }
}
