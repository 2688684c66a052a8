import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import Testing

@testable import LatchNode

/// An observer that records the views.
private final class Watcher: ObserverSink, @unchecked Sendable {
    let loop: any EventLoop
    private(set) var holders: [String?] = []

    init(_ loop: any EventLoop) { self.loop = loop }
    func show(_ view: LatchView?, index: UInt64) { holders.append(view?.state.holder) }
    func end(_ failure: NodeFailure) {}
}

/// Member 1 of three was restarted. Its disk has only a part of the committed entries, and server 2
/// leads.
@Suite("A node that is behind")
struct CatchUpTests {
    private static let term = Term(3)

    private static func entry(_ index: UInt64, _ command: Command) -> Entry {
        let record = LogRecord(
            origin: 2, number: index, logTimeMilliseconds: index, command: command)
        return Entry(index: LogIndex(index), term: term, payload: record.encoded())
    }

    @Test("a snapshot waits if it is large beside the log, or if a follower still receives one")
    func snapshotDelay() {
        func delays(
            _ count: UInt64, snapshot: Int = 0, log: Int = 0, rank: Int = 0, isSending: Bool = false
        ) -> Bool {
            CommittedLog.delaysSnapshot(
                after: count, least: 100, snapshotBytes: snapshot, logBytes: log, rank: rank,
                isSending: isSending)
        }
        #expect(!delays(100, snapshot: 1_000_000))
        for (rank, megabytes) in [2, 3, 4, 2].enumerated() {
            #expect(delays(100, snapshot: 6 << 20, log: megabytes << 20 - 1, rank: rank))
            #expect(!delays(100, snapshot: 6 << 20, log: megabytes << 20, rank: rank))
        }
        #expect(delays(999, isSending: true))
        #expect(!delays(1_000, isSending: true))
    }

    private static func position(_ index: UInt64) -> LogPosition {
        LogPosition(index: LogIndex(index), term: index == 0 ? .zero : term)
    }

    /// A snapshot of the current term, in which "old" holds the latch.
    private static var snapshot: PersistentState {
        var machine = LatchMachine()
        var outcomes: [Outcome] = []
        for (index, command) in [
            (1, .openSession(.demo, timeoutMilliseconds: 60_000)),
            (2, .join(.demo, 1, requestID: 1, participant: "old")),
        ] as [(UInt64, Command)] {
            let record = LogRecord(
                origin: 2, number: index, logTimeMilliseconds: index, command: command)
            machine.apply(record, at: index, raftTerm: term.rawValue, into: &outcomes)
        }
        return PersistentState(
            currentTerm: term,
            snapshot: Snapshot(
                lastIncludedIndex: LogIndex(2), lastIncludedTerm: term, configuration: .three,
                data: machine.encodeSnapshot()))
    }

    /// The entries after the snapshot: "old" leaves, and "new" joins.
    private static let news = [
        entry(3, .join(.demo, 1, requestID: 2, participant: "new")),
        entry(4, .leave(.demo, 1, requestID: 3, participant: "old")),
    ]

    private func stage(
        _ recovered: PersistentState, _ change: (inout NodeSettings) -> Void = { _ in }
    ) throws -> NodeStage {
        let stage = try NodeStage(members: 3, recovered: recovered, change)
        stage.links.areUp = true
        stage.node.startOnLoop()
        return stage
    }

    @Test("after a restart a new observer never sees an old holder, even in a long term")
    func restart() throws {
        let stage = try stage(Self.snapshot)
        let watcher = Watcher(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 0, watcher))
        stage.hearLeader(term: 3, after: Self.position(2), committed: 4)
        // The node has applied an entry of the current term and knows a leader, but that is not
        // enough.
        #expect(stage.node.machine.lastApplied == 2)
        #expect(watcher.holders.isEmpty)
        #expect(stage.ask { .status($0) }?.readiness == .notReady)
        let local = try #require(stage.ask { .localView(.demo, $0) })
        #expect(local.index == 2 && local.ageMilliseconds == nil)
        stage.confirmReads(at: 4)
        #expect(watcher.holders.isEmpty)
        stage.hearLeader(term: 3, after: Self.position(2), Self.news, committed: 4)
        #expect(watcher.holders == ["new"])
        #expect(stage.ask { .status($0) }?.readiness == .ready)
    }

    @Test(
        "a node that was paused or cut off asks for the commit index before it shows a latch again")
    func paused() throws {
        let stage = try stage(Self.snapshot)
        let early = Watcher(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 0, early))
        stage.hearLeader(term: 3, after: Self.position(2), committed: 2)
        stage.confirmReads(at: 2)
        #expect(early.holders == ["old"])
        // The other nodes have committed more entries in the meantime.
        let late = Watcher(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 2, late))
        stage.loop.run()
        #expect(late.holders.isEmpty)
        stage.confirmReads(at: 4)
        stage.hearLeader(term: 3, after: Self.position(2), Self.news, committed: 4)
        #expect(late.holders == ["new"])
        #expect(early.holders == ["old", "new"])
    }

    /// A node with many committed entries, which applies one in each turn.
    private func longBacklog() throws -> NodeStage {
        let count: UInt64 = 3_000
        let recovered = PersistentState(
            currentTerm: Self.term, entries: (1...count).map { Self.entry($0, .renew([])) })
        let stage = try stage(recovered) { $0.maximumEntriesPerTurn = 1 }
        stage.hearLeader(term: 3, after: Self.position(count), committed: count)
        #expect(stage.node.raft.commitIndex == LogIndex(count))
        return stage
    }

    @Test("it applies a long log in slices, and answers its leader and candidates in between")
    func slices() throws {
        let stage = try longBacklog()
        #expect(stage.node.machine.lastApplied < 10)
        _ = stage.links.takeSent()
        stage.hearLeader(term: 3, after: Self.position(3_000), committed: 3_000)
        #expect(
            stage.links.takeSent().contains { frame in
                if case .raft(let message) = frame, case .appendEntriesReply = message.body {
                    true
                } else {
                    false
                }
            })
        let request = RequestVote(
            lastLogIndex: LogIndex(3_000), lastLogTerm: Self.term, isPreVote: false, round: 1,
            isLeadershipTransfer: true)
        stage.hear(
            .raft(Message(from: ServerID(3), term: Term(4), body: .requestVote(request))), from: 3)
        #expect(stage.node.raft.votedFor == ServerID(3))
        #expect(stage.node.machine.lastApplied < 100)
        stage.wait { stage.node.machine.lastApplied == 3_000 }
        #expect(stage.node.machine.lastApplied == 3_000)
    }

    @Test("it asks for no votes and accepts no leadership before it has applied all entries")
    func asksForNoVotes() throws {
        let stage = try longBacklog()
        stage.hear(.raft(Message(from: ServerID(2), term: Self.term, body: .timeoutNow)))
        // Wait for longer than any election timeout.
        stage.loop.advanceTime(by: .milliseconds(1_000))
        #expect(stage.node.machine.lastApplied < 3_000)
        #expect(stage.node.raft.role == .follower)
        stage.wait { stage.node.raft.role != .follower }
        #expect(stage.node.raft.role == .preCandidate)
        #expect(stage.node.machine.lastApplied == 3_000)
    }

    @Test(
        "a snapshot is decoded in the background, and the entries after it are applied afterwards")
    func snapshotInBackground() throws {
        let stage = try stage(PersistentState(currentTerm: Self.term))
        let watcher = Watcher(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 0, watcher))
        stage.background.isBusy = true
        let data = Self.snapshot.snapshot?.data ?? []
        stage.hearSnapshot(data, at: Self.position(2))
        stage.hearLeader(term: 3, after: Self.position(2), Self.news, committed: 4)
        stage.confirmReads(at: 4)
        #expect(stage.node.raft.commitIndex == LogIndex(4))
        #expect(stage.node.machine.lastApplied == 0)
        #expect(watcher.holders.isEmpty)
        stage.background.isBusy = false
        stage.loop.run()
        #expect(stage.node.machine.lastApplied == 4)
        #expect(watcher.holders == ["new"])
    }

    /// A session opens a stream, and joins four times.
    private static let story: [Entry] = [
        entry(1, .openSession(.demo, timeoutMilliseconds: 60_000)),
        entry(2, .openStream(.demo, 1, requestID: 1, index: 0)),
        entry(3, .join(.demo, 1, requestID: 2, participant: "a")),
        entry(4, .join(.demo, 1, requestID: 3, participant: "b")),
        entry(5, .join(.demo, 1, requestID: 4, participant: "c")),
        entry(6, .join(.demo, 1, requestID: 5, participant: "d")),
    ]

    private func image(at index: Int, for stage: NodeStage) throws -> [UInt8] {
        let state = PersistentState(currentTerm: Self.term, entries: Array(Self.story[..<index]))
        return try StoredState(state, limits: stage.node.settings.limits).machine.encodeSnapshot()
    }

    @Test(
        "a snapshot overtakes one that is being decoded, whichever ends first", arguments: [0, 1])
    func overtaken(first: Int) throws {
        let stage = try stage(PersistentState(currentTerm: Self.term))
        stage.background.isBusy = true
        stage.hearSnapshot(try image(at: 2, for: stage), at: Self.position(2))
        stage.hearLeader(term: 3, after: Self.position(2), [Self.story[2]], committed: 3)
        stage.hearSnapshot(try image(at: 5, for: stage), at: Self.position(5))
        stage.hearLeader(term: 3, after: Self.position(5), [Self.story[5]], committed: 6)
        try #require(stage.background.count == 2)
        stage.background.finish(at: first)
        stage.loop.advanceTime(by: .milliseconds(5))
        #expect(stage.node.machine.lastApplied == (first == 0 ? 0 : 6))
        stage.background.isBusy = false
        stage.loop.advanceTime(by: .milliseconds(5))
        #expect(try image(at: 6, for: stage) == stage.node.machine.encodeSnapshot())
    }

    @Test(
        "a stream gets the frames of a snapshot before later ones, or ends if they are gone (AE8)",
        arguments: [false, true])
    func stream(isLost: Bool) throws {
        let stage = try stage(PersistentState(currentTerm: Self.term)) {
            $0.limits.eventsPerLatch = isLost ? 2 : 3
        }
        stage.hearLeader(term: 3, after: Self.position(0), Array(Self.story[..<2]), committed: 2)
        let (sink, key) = (ConnectionSink(loop: stage.loop), StreamKey(session: 1, stream: 1))
        stage.node.watchers.subscribers.add(key, sink, after: 1, into: &stage.node.outbox)
        stage.background.isBusy = true
        stage.hearSnapshot(try image(at: 5, for: stage), at: Self.position(5))
        stage.hearLeader(term: 3, after: Self.position(5), [Self.story[5]], committed: 6)
        stage.background.isBusy = false
        stage.wait { stage.node.machine.lastApplied == 6 }
        let ids: [UInt64] = isLost ? [] : [2, 3, 4, 5]
        let ends: [String] = isLost ? ["lagged(after: 1, index: 5)"] : []
        #expect(sink.frames.map(\.responseID) == ids)
        #expect(sink.ends.map { "\($0)" } == ends)
    }

    @Test("a poll goes to the log if its place has changed during its read")
    func poll() throws {
        let stage = try stage(PersistentState(currentTerm: Self.term))
        let request = Acquisition(.demo, lease: 1, requestID: 1, participant: "a")
        let entries: [Entry] = [
            Self.entry(1, .grantLease(timeoutMilliseconds: 60_000)),
            Self.entry(2, .acquire(request)),
        ]
        stage.hearLeader(term: 3, after: Self.position(0), entries, committed: 2)
        let sink = PlaceRecorder(stage.loop, Interest(.demo, request.key, participant: "a"))
        sink.isPoll = true
        stage.node.submit(.join(.acquire(request), sink))
        stage.loop.run()
        let release: Entry = Self.entry(3, .release(request.key))
        stage.hearLeader(term: 3, after: Self.position(2), [release], committed: 3)
        stage.confirmReads(at: 3)
        stage.loop.advanceTime(by: .milliseconds(5))
        var sent: [[UInt8]] = []
        for case .proposals(let all) in stage.links.takeSent() {
            sent += all.proposals.map(\.command)
        }
        #expect(sent == [Command.acquire(request).encoded()] && !sink.isAnswered)
    }
}

@Suite("The age of the applied state")
struct FreshnessTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant(milliseconds: milliseconds) }

    @Test("it counts from the newest report that is applied, even if the node never catches up")
    func reports() {
        var freshness = Freshness()
        for step in 1...10 as ClosedRange<UInt64> {
            freshness.leaderReported(committed: step * 100, at: at(step))
            // The node applies entries half as fast as they are committed.
            freshness.settle(lastApplied: step * 50)
        }
        #expect(freshness.moment == at(4))
        freshness.settle(lastApplied: 1_000)
        #expect(freshness.moment == at(10))
    }

    @Test("after a pause of the process old messages in its sockets do not make the state newer")
    func pause() {
        var freshness = Freshness()
        freshness.leaderReported(committed: 1, at: at(10))
        freshness.settle(lastApplied: 1)
        freshness.pauseEnded(at: at(9_000))
        freshness.leaderReported(committed: 1, at: at(9_001))
        freshness.settle(lastApplied: 1)
        #expect(freshness.moment == at(10))
        freshness.leaderReported(committed: 1, at: at(9_100))
        freshness.settle(lastApplied: 1)
        #expect(freshness.moment == at(9_100))
    }
}
