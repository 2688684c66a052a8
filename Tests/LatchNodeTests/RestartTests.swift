import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import SeededRandom
import Stage
import Testing

@testable import LatchNode

/// One of three nodes. Each entry that begins or ends a term takes 1 ms on its virtual clock.
private final class SlowNode: TermObserver, @unchecked Sendable {
    let stage: NodeStage
    let clock: InterruptedLoop
    var mail: [(frame: PeerFrame, from: UInt16)] = []

    init(_ number: UInt16, _ recovered: PersistentState) throws {
        let stage = try NodeStage(
            members: 3, recovered: recovered,
            { settings in
                settings.server = ServerID(number)
                // The nodes have the same seed. The first one always campaigns first.
                settings.raft.electionTimeoutMilliseconds = number == 1 ? 300...310 : 500...600
            }, running: InterruptedLoop.init)
        clock = try #require(stage.node.loop as? InterruptedLoop)
        self.stage = stage
        stage.links.areUp = true
        stage.node.termObserver = self
        stage.node.startOnLoop()
    }

    /// Reads the mail, runs the loop for a moment, and posts what the node has sent.
    func step(among nodes: [SlowNode]) {
        for (frame, sender) in mail.takeAll() { stage.hear(frame, from: sender) }
        stage.loop.advanceTime(by: .microseconds(500))
        for (frame, peer) in stage.links.sent {
            nodes[Int(peer.number) - 1].mail.append((frame, stage.node.settings.server.number))
        }
        _ = stage.links.takeSent()
    }

    func termChanged(_ change: TermChange) { work() }
    func latchDeleted(_ deleted: DeletedLatch) {}
    private func work() { clock.skipped += .milliseconds(1) }
}

@Suite("A cluster that is started again")
struct RestartTests {
    /// A log in which participants join and leave. Each entry begins or ends a grant.
    private static func log(of count: UInt64) -> PersistentState {
        func payload(_ command: Command) -> [UInt8] {
            LogRecord(origin: 0, number: 0, logTimeMilliseconds: 1, command: command).encoded()
        }
        let join = payload(.join(.demo, 1, requestID: 0, participant: "a"))
        let leave = payload(.leave(.demo, 1, requestID: 0, participant: "a"))
        let open = payload(.openSession(.demo, timeoutMilliseconds: 86_400_000))
        return PersistentState(
            currentTerm: Term(1),
            entries: (1...count).map { index in
                Entry(
                    index: LogIndex(index), term: Term(1),
                    payload: index == 1 ? open : index.isMultiple(of: 2) ? join : leave)
            })
    }

    @Test("three nodes whose log takes longer than many election timeouts need one election")
    func oneElection() throws {
        let count: UInt64 = effort(short: 2_000, long: 100_000)
        let log = Self.log(of: count)
        let nodes = try (1...3).map { try SlowNode($0, log) }
        var status = nodes.map(\.stage.node.status)
        var (longestStep, servesEarly) = (TimeAmount.zero, false)
        for _ in 0..<count + 20_000 where status.contains(where: { $0.readiness != .ready }) {
            // The node with the earliest clock goes next, so no frame arrives in the past.
            let next = nodes.reduce(nodes[0]) { $1.clock.now < $0.clock.now ? $1 : $0 }
            let began = next.clock.now
            next.step(among: nodes)
            longestStep = max(longestStep, next.clock.now - began)
            status = nodes.map(\.stage.node.status)
            if status.contains(where: { $0.readiness == .ready && $0.lastApplied <= count }) {
                servesEarly = true
            }
        }
        #expect(status.map(\.readiness) == [.ready, .ready, .ready] && !servesEarly)
        #expect(status.map(\.raft.currentTerm) == [Term(2), Term(2), Term(2)])
        #expect(nodes.allSatisfy { $0.clock.skipped >= .milliseconds(Int64(count) - 1) })
        // A step has at most two slices.
        #expect(longestStep < .milliseconds(25))
    }
}
