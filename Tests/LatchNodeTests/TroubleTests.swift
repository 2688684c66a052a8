import LatchMachine
import LatchMeters
import Logging
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode
@testable import PeerTransport

/// A log that keeps the events from level `notice` on.
private final class RecordedLog: LogHandler, @unchecked Sendable {
    var logLevel = Logger.Level.notice
    var metadata: Logger.Metadata = [:]
    private(set) var events: [LogEvent] = []

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) { events.append(event) }

    func takeMessages() -> [String] {
        defer { events = [] }
        return events.map { "\($0.level): \($0.message)" }
    }
}

@Suite("Warnings of a node")
struct TroubleTests {
    private let log = RecordedLog()

    private func stage() throws -> NodeStage {
        try NodeStage(members: 3, logger: Logger(label: "test") { [log] _ in log })
    }

    @Test("a node without a leader warns after five seconds, and says when it has one")
    func leaderless() throws {
        let stage = try stage()
        stage.node.startOnLoop()
        stage.loop.advanceTime(by: .milliseconds(4_900))
        #expect(log.takeMessages().isEmpty)
        stage.loop.advanceTime(by: .milliseconds(1_000))
        let metadata = log.events.first?.metadata
        #expect(log.takeMessages() == ["warning: no leader"])
        #expect(metadata?["seconds"] == "5")
        #expect(
            metadata?["reason"]
                == "an election needs 2 of 3 nodes, and this one is not connected to 2, 3")

        let start = LogPosition(index: .zero, term: .zero)
        stage.hearLeader(term: 100, after: start, committed: 0)
        #expect(log.takeMessages() == ["notice: over: no leader"])
        stage.links.areUp = true
        stage.loop.advanceTime(by: .seconds(8))
        #expect(
            log.events.last?.metadata?["reason"]
                == "enough nodes are connected, but they elect none: compare their logs")
    }

    /// Returns node 1 as the leader of three, with a command that waits for its disk.
    private func leaderWithHungDisk() throws -> NodeStage {
        let stage = try stage()
        stage.elect(in: 1)
        follow(stage, for: 200, storing: [2, 3])
        try #require(stage.node.status.readiness == .ready)
        stage.disk.isBusy = true
        stage.node.submit(.command(.closeSession(.demo, .max), ResultSink(loop: stage.loop)))
        _ = log.takeMessages()
        return stage
    }

    /// Lets both followers answer for some milliseconds. Only those in `storing` store entries.
    private func follow(_ stage: NodeStage, for time: Int, storing: [UInt16]) {
        for _ in 0..<time / 50 {
            stage.loop.advanceTime(by: .milliseconds(50))
            for number: UInt16 in [2, 3] {
                let (raft, id) = (stage.node.raft, ServerID(number))
                let index = storing.contains(number) ? raft.log.lastIndex : raft.matchIndex(of: id)
                let reply = AppendEntriesReply(result: .matched(index), readRound: 0)
                stage.hear(
                    .raft(Message(from: id, term: Term(1), body: .appendEntriesReply(reply))),
                    from: number)
            }
        }
    }

    @Test(
        "an idle follower hears of the commit of its keep-alive at once, even if its disk is slow")
    func commitNotice() throws {
        let stage = try leaderWithHungDisk()
        stage.disk.isBusy = false
        follow(stage, for: 100, storing: [2, 3])
        func acknowledge(as number: UInt16, upTo index: LogIndex? = nil) {
            let reply = AppendEntriesReply(
                result: .matched(index ?? stage.node.raft.log.lastIndex), readRound: 0,
                awaitsCommit: false)
            let body = Message.Body.appendEntriesReply(reply)
            stage.hear(
                .raft(Message(from: ServerID(number), term: Term(1), body: body)), from: number)
        }
        acknowledge(as: 2)
        acknowledge(as: 3)
        let renewal = ForwardedProposals.Proposal(
            number: 1, command: Command.renew([Renewal(lease: 1)]).encoded())
        stage.hear(.proposals(ForwardedProposals(term: Term(1), proposals: [renewal])), from: 2)
        // An older answer has waited for the disk.
        acknowledge(as: 2, upTo: stage.node.raft.commitIndex)
        _ = stage.links.takeSent()
        acknowledge(as: 3)
        var told: [ServerID] = []
        for case (.raft(let message), let server) in stage.links.sent {
            guard case .appendEntries(let append) = message.body else { continue }
            if append.leaderCommit == stage.node.raft.log.lastIndex { told.append(server) }
        }
        #expect(told == [ServerID(2)])
    }

    private func hasHandedOver(_ stage: NodeStage) -> Bool {
        stage.links.takeSent().contains { frame in
            if case .raft(let message) = frame, case .timeoutNow = message.body {
                true
            } else {
                false
            }
        }
    }

    @Test(
        "an idle leader whose disk hangs says so, is not ready, and hands over after five seconds")
    func hungDisk() throws {
        let stage = try leaderWithHungDisk()
        follow(stage, for: 1_900, storing: [2, 3])
        #expect(stage.node.status.problems.isEmpty && stage.node.status.readiness == .ready)
        follow(stage, for: 2_900, storing: [2, 3])
        #expect(stage.node.status.problems.map(\.kind) == [.disk])
        #expect(stage.node.status.readiness == .notReady)
        #expect(log.takeMessages().first == "warning: the disk does not answer")
        #expect(!hasHandedOver(stage))
        follow(stage, for: 1_200, storing: [2, 3])
        #expect(hasHandedOver(stage))
        // The attempt has failed. The leader takes commands again.
        follow(stage, for: 3_000, storing: [2, 3])
        #expect(!hasHandedOver(stage) && !stage.node.raft.isTransferring)

        stage.disk.isBusy = false
        follow(stage, for: 100, storing: [2, 3])
        #expect(log.takeMessages().last == "notice: over: the disk does not answer")
        #expect(stage.node.status.problems.isEmpty && stage.node.status.readiness == .ready)
    }

    @Test("a leader whose disk hangs stays if the others could not elect one without it")
    func noSuccessor() throws {
        let stage = try leaderWithHungDisk()
        follow(stage, for: 8_000, storing: [2])
        #expect(stage.node.status.problems.map(\.kind) == [.disk, .commit])
        #expect(log.takeMessages().contains("warning: nothing is committed"))
        #expect(!hasHandedOver(stage))
    }

    @Test(
        "a follower that is behind because of its disk sends its callers to other nodes",
        arguments: [false, true])
    func hungFollower(awaitsRules: Bool) throws {
        let stage = try stage()
        stage.links.areUp = true
        stage.node.startOnLoop()
        stage.disk.isBusy = true
        for _ in 0..<25 {
            stage.hearLeader(term: 1, after: LogPosition(index: .zero, term: .zero), committed: 9)
            stage.loop.advanceTime(by: .milliseconds(100))
        }
        let sink = ResultSink(loop: stage.loop, canAskElsewhere: true)
        let caller: Caller = awaitsRules ? .client("shop") : .unchecked
        stage.node.submit(.command(.closeSession(.demo, .max), sink), from: caller)
        stage.loop.advanceTime(by: .milliseconds(1))
        #expect(sink.failure == .stuckDisk)
    }

    /// Takes 30 ms for each new term of a latch.
    private final class SlowObserver: TermObserver {
        let loop: InterruptedLoop

        init(_ loop: InterruptedLoop) { self.loop = loop }

        func latchDeleted(_ deleted: DeletedLatch) {}
        func termChanged(_ change: TermChange) {
            if change.isEnd { return }
            loop.skipped = loop.skipped + .milliseconds(30)
        }
    }

    @Test("slow turns are counted, and logged with their cause at most once a second")
    func slowTurns() throws {
        let stage = try NodeStage(
            logger: Logger(label: "test") { [log] _ in log }, running: { InterruptedLoop($0) })
        let loop = try #require(stage.node.loop as? InterruptedLoop)
        stage.node.termObserver = SlowObserver(loop)
        stage.node.startOnLoop()
        let session = stage.open()
        stage.loop.advanceTime(by: .seconds(1))
        _ = log.takeMessages()
        var indexes: [UInt64] = []
        for _ in 0..<3 {
            let answer = stage.apply(.join(.demo, session, requestID: 0, participant: "p"))
            indexes.append(answer?.appliedAt ?? 0)
            stage.apply(.leave(.demo, session, requestID: 0, participant: "p"))
        }
        let first = try #require(log.events.first?.metadata)
        #expect(log.takeMessages() == ["notice: slow turns"])
        #expect(first["cause"] == "entries, the slowest: sequenced at \(indexes[0])")
        #expect(first["count"] == "1" && first["longest_ms"] == "30" && first["cpu_ms"] == "0")
        stage.loop.advanceTime(by: .seconds(2))
        #expect(log.events.map { $0.metadata?["count"] } == ["2"])
        #expect(stage.node.meters.turns.sum == 90_000_000)
    }

    @Test("refused clients are a problem for a while")
    func refusedClients() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        stage.node.noteRefusedClient(because: "Too many open files")
        stage.loop.advanceTime(by: .seconds(1))
        #expect(stage.node.status.problems.map(\.kind) == [.clients])
        #expect(stage.node.status.readiness == .ready)
        stage.loop.advanceTime(by: .seconds(15))
        #expect(stage.node.status.problems.isEmpty)
    }

    @Test("only a node with a slow disk tells the shortest TTL")
    func slowDisk() throws {
        let stage = try NodeStage.atNewestLevel()
        #expect(stage.open(timeout: 60_000) > 0 && stage.grantLease(timeout: 9_000) > 0)
        for _ in 0..<2 {
            #expect(stage.ask { .status($0) }?.shortestTTLMilliseconds == nil)
            stage.disk.isBusy = true
            stage.node.submit(.command(.delete([]), ResultSink(loop: stage.loop)))
            stage.loop.advanceTime(by: .milliseconds(300))
            stage.disk.isBusy = false
            stage.loop.run()
        }
        #expect(stage.ask { .status($0) }?.shortestTTLMilliseconds == 9_000)
    }

    @Test("a node whose loop stands still is not ready")
    func stuckLoop() throws {
        let stage = try NodeStage(running: { InterruptedLoop($0) })
        let loop = try #require(stage.node.loop as? InterruptedLoop)
        stage.node.startOnLoop()
        #expect(stage.open() > 0 && stage.node.status.readiness == .ready)
        loop.skipped = .seconds(2)
        #expect(stage.node.status.readiness == .notReady)
    }

    @Test("a peer that breaks the protocol is named in a warning")
    func violation() throws {
        let stage = try stage()
        stage.node.handle(.protocolViolation(ServerID(2), reason: "a frame is too long"))
        let metadata = try #require(log.events.first?.metadata)
        #expect(metadata["peer"] == "2" && metadata["reason"] == "a frame is too long")
        #expect(log.takeMessages() == ["warning: peer broke the protocol"])
    }

    @Test(
        "each trouble with a peer is a warning with advice, and a notice when it is over",
        arguments: PeerTrouble.Kind.allCases)
    func peer(kind: PeerTrouble.Kind) throws {
        let stage = try stage()
        let trouble = PeerTrouble(
            kind: kind, peer: ServerID(2), endpoint: .loopback(port: 5_679), reason: "refused")
        stage.node.handle(.trouble(trouble, milliseconds: 7_000))
        let metadata = try #require(log.events.first?.metadata)
        #expect(log.takeMessages() == ["warning: \(kind.message)"])
        #expect(metadata["peer"] == "2" && metadata["address"] == "127.0.0.1:5679")
        #expect(metadata["reason"] == "refused" && metadata["seconds"] == "7")
        #expect(metadata["check"].map { "\($0)".isEmpty } == false)

        stage.node.handle(.troubleIsOver(trouble, milliseconds: 9_000))
        #expect(log.takeMessages() == ["notice: over: \(kind.message)"])
    }
}
