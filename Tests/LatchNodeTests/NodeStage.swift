import LatchMachine
import Logging
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import RaftStorage
import Sockets
import Stage
import Testing

@testable import LatchNode

/// Runs the node's background work at once, unless a test makes it busy.
final class Background: @unchecked Sendable {
    private var waiting: [() -> Void] = []
    var isBusy = false {
        didSet { finishWaiting() }
    }

    var count: Int { waiting.count }

    func run(_ work: @escaping () -> Void) {
        waiting.append(work)
        finishWaiting()
    }

    /// Runs one piece of the waiting work, as if its thread were the fastest.
    func finish(at position: Int) { waiting.remove(at: position)() }

    private func finishWaiting() {
        while !isBusy, !waiting.isEmpty { waiting.removeFirst()() }
    }
}

/// Records the results of one call.
final class ResultSink: ReplySink, @unchecked Sendable {
    let loop: any EventLoop
    let canAskElsewhere: Bool
    var shownLatch: PrimitiveName?
    var isSteady = false
    private(set) var result: NodeResult?
    var isWaiting: Bool { result == nil }
    var failure: NodeFailure? { if case .failed(let reason)? = result { reason } else { nil } }

    init(loop: any EventLoop, canAskElsewhere: Bool = false) {
        self.loop = loop
        self.canAskElsewhere = canAskElsewhere
    }
    func complete(_ result: NodeResult) { self.result = result }
}

extension PrimitiveName {
    static let demo = PrimitiveName(namespace: "app", name: "demo")
    static let other = PrimitiveName(namespace: "app", name: "other")
}

extension ClusterConfiguration {
    /// Servers 1 to 3.
    static let three = ClusterConfiguration(voters: [ServerID(1), ServerID(2), ServerID(3)])
}

/// Records why a node halted.
final class Halts: @unchecked Sendable {
    private(set) var reasons: [String] = []
    func note(_ reason: LatchNode.HaltReason) { reasons.append("\(reason)") }
}

/// One node on a virtual loop. It is the only member of its cluster, or member 1 of `members`, and
/// then the test acts as its peers.
struct NodeStage {
    let loop: EmbeddedEventLoop
    let disk = StageDisk()
    let node: LatchNode
    let links = StageLinks()
    let background = Background()
    let halts = Halts()

    init(
        members count: UInt16 = 1, recovered: PersistentState = PersistentState(),
        seed: UInt64 = 1, mayHalt: Bool = false,
        logger: Logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
        _ change: (inout NodeSettings) -> Void = { _ in },
        running nodeLoop: ((EmbeddedEventLoop) -> any EventLoop)? = nil
    ) throws {
        loop = EmbeddedEventLoop()
        var settings = NodeSettings(of: count)
        change(&settings)
        node = try LatchNode.staged(
            settings, on: nodeLoop?(loop) ?? loop, disk: disk, links: links, from: recovered,
            seed: seed,
            logger: logger,
            runInBackground: { [background] in background.run($0) },
            onHalt: { [halts] reason in
                halts.note(reason)
                if !mayHalt { Issue.record("halted: \(reason)") }
            })
    }

    /// Lets time pass until a condition is true, at most two virtual seconds.
    func wait(until holds: () -> Bool) {
        for _ in 0..<2_000 where !holds() { loop.advanceTime(by: .milliseconds(1)) }
    }

    /// Delivers a frame of a peer.
    func hear(_ frame: PeerFrame, from server: UInt16 = 2) {
        node.handle(.received(frame, from: ServerID(server)))
        node.handle(.batchEnded)
        loop.run()
    }

    /// Delivers entries of server 2, the leader of `term`. They follow `previous` and announce the
    /// commit index.
    func hearLeader(
        term: UInt64, after previous: LogPosition, _ entries: [Entry] = [], committed: UInt64
    ) {
        let append = AppendEntries(
            prevLogIndex: previous.index, prevLogTerm: previous.term, entries: entries,
            leaderCommit: LogIndex(committed), readRound: 0)
        hear(.raft(Message(from: ServerID(2), term: Term(term), body: .appendEntries(append))))
    }

    func hearSnapshot(_ data: [UInt8], at last: LogPosition) {
        hear(.snapshot(data, at: last, of: .three))
    }

    /// Answers every read of the node as server 2, with this commit index.
    func confirmReads(at index: UInt64) {
        for case .readIndexRequest(let number) in links.takeSent() {
            hear(.readIndexReply(ReadIndexReply(number: number, index: LogIndex(index))))
        }
    }

    /// Makes the node the leader of `term`, with the votes of server 2.
    func elect(in term: UInt64) {
        links.areUp = true
        node.startOnLoop()
        wait { node.raft.role == .preCandidate }
        for isPreVote in [true, false] {
            let vote = RequestVoteReply(
                voteGranted: true, isPreVote: isPreVote, round: node.raft.openRound)
            hear(.raft(Message(from: ServerID(2), term: Term(term), body: .requestVoteReply(vote))))
        }
    }

    /// Makes one call and waits for its result.
    func call(
        as caller: Caller = .unchecked, _ request: (ResultSink) -> NodeRequest
    ) -> NodeResult? {
        let sink = ResultSink(loop: loop)
        node.submit(request(sink), from: caller)
        wait { sink.result != nil }
        return sink.result
    }

    /// Asks the node for its own state, and waits for the answer.
    func ask<Value>(_ request: (Reply<Value>) -> NodeRequest) -> Value? {
        let answer = Asked<Value>()
        node.submit(request(Reply(on: loop) { answer.value = try? $0.get() }))
        wait { answer.value != nil }
        return answer.value
    }

    private final class Asked<Value>: @unchecked Sendable {
        var value: Value?
    }

    @discardableResult
    func apply(_ command: Command, as caller: Caller = .unchecked) -> Answer? {
        guard case .answer(let answer, _)? = call(as: caller, { .command(command, $0) }) else {
            return nil
        }
        return answer
    }

    /// Opens a session. Returns 0 if that failed.
    func open(_ name: PrimitiveName = .demo, timeout: UInt64 = 60_000) -> SessionID {
        guard
            case .sessionOpened(let session)? = apply(
                .openSession(name, timeoutMilliseconds: timeout))
        else { return 0 }
        return session
    }
}

extension LatchNode {
    /// Takes a request of a caller without a name, who may do everything.
    func submit(_ request: NodeRequest) { submit(request, from: .unchecked) }
}
