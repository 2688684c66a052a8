import LatchMachine
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import Testing

@testable import LatchNode

/// A follower. The test acts as its leader, server 2.
private struct Follower {
    var links: StageLinks { stage.links }
    let stage: NodeStage
    private var log: [Entry] = []

    init() throws {
        stage = try NodeStage(members: 3)
        links.areUp = true
        stage.node.startOnLoop()
        commit([])
    }

    /// Appends commands of this node's clients as the leader would, and commits them.
    mutating func commit(_ proposals: [ForwardedProposals.Proposal]) {
        let previous = log.count
        for proposal in proposals {
            let payload = LogRecord.encode(
                origin: 1, number: proposal.number, logTimeMilliseconds: 1, wallTimeMilliseconds: 0,
                encodedCommand: proposal.command)
            log.append(
                Entry(index: LogIndex(UInt64(log.count) + 1), term: Term(1), payload: payload))
        }
        let append = AppendEntries(
            prevLogIndex: LogIndex(UInt64(previous)),
            prevLogTerm: previous == 0 ? .zero : Term(1), entries: Array(log[previous...]),
            leaderCommit: LogIndex(UInt64(log.count)), readRound: 0)
        let message = Message(from: ServerID(2), term: Term(1), body: .appendEntries(append))
        stage.node.handle(.received(.raft(message), from: ServerID(2)))
        stage.node.handle(.batchEnded)
        stage.loop.run()
    }

    /// Breaks the link to the leader and restores it. The leader stays the same.
    func relink() {
        stage.node.handle(.linkDown(ServerID(2)))
        stage.node.handle(.linkUp(ServerID(2)))
        stage.loop.run()
    }

    /// Returns the commands that the node has sent to the leader since the last call.
    func takeProposals() -> [ForwardedProposals.Proposal] {
        links.takeSent().flatMap { frame -> [ForwardedProposals.Proposal] in
            if case .proposals(let forwarded) = frame { forwarded.proposals } else { [] }
        }
    }

    func submit(_ command: Command) -> ResultSink {
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.command(command, sink))
        stage.loop.run()
        return sink
    }
}

@Suite("A follower loses its link to a living leader")
struct LostLinkTests {
    private static let commands: [Command] = [
        .openSession(.demo, timeoutMilliseconds: 60_000), .delete([.demo]),
        .evict(.demo, participant: "a", session: 0, fencingToken: 0),
        .join(.demo, 1, requestID: 0, participant: "a"), .closeSession(.demo, 1),
    ]

    @Test("every kind of call that was lost with the link is sent again", arguments: commands)
    func lost(command: Command) throws {
        var follower = try Follower()
        let sink = follower.submit(command)
        let lost = follower.takeProposals()
        #expect(lost.map(\.command) == [command.encoded()])
        follower.relink()
        let probe = follower.takeProposals()
        #expect(probe.map(\.command) == [Command.renew([]).encoded()])
        follower.commit(probe)
        let again = follower.takeProposals()
        #expect(again == lost)
        #expect(sink.isWaiting)
        follower.commit(again)
        guard case .answer? = sink.result else {
            Issue.record("the call got \(String(describing: sink.result))")
            return
        }
    }

    @Test("a call that had arrived before the link broke is not done twice", arguments: commands)
    func arrived(command: Command) throws {
        var follower = try Follower()
        let sink = follower.submit(command)
        let arrived = follower.takeProposals()
        follower.relink()
        follower.commit(arrived + follower.takeProposals())
        #expect(follower.takeProposals().isEmpty)
        guard case .answer? = sink.result else {
            Issue.record("the call got \(String(describing: sink.result))")
            return
        }
    }
}
