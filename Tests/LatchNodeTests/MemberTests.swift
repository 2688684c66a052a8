import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import Testing

@testable import LatchNode

@Suite("Members that join, leave, or are told to leave")
struct MemberTests {
    private let start = LogPosition(index: .zero, term: .zero)

    @Test("a node that follows its leader does not believe a stranger that it was removed")
    func dismissal() throws {
        let stage = try NodeStage(members: 3, mayHalt: true)
        stage.links.areUp = true
        stage.node.startOnLoop()
        let first = Entry(index: LogIndex(1), term: Term(1), payload: [])
        stage.hearLeader(term: 1, after: start, [first], committed: 1)
        stage.node.handle(.dismissed(reason: "node 1 was removed"))
        #expect(stage.halts.reasons.isEmpty)
        // Without a leader, the other one may be right.
        stage.loop.advanceTime(by: .seconds(2))
        stage.node.handle(.dismissed(reason: "node 1 was removed"))
        #expect(stage.halts.reasons == ["node 1 was removed"])
    }

    @Test("news of a restore stops a node only before its first leader", arguments: [false, true])
    func outlived(hasLeader: Bool) throws {
        let stage = try NodeStage(members: 3, mayHalt: true)
        stage.links.areUp = true
        stage.node.startOnLoop()
        if hasLeader { stage.hearLeader(term: 1, after: start, committed: 0) }
        stage.node.handle(.outlived(ServerID(3), reason: "restored"))
        #expect(stage.halts.reasons == (hasLeader ? [] : ["restored"]))
    }

    /// Asks the leader for a change. Returns the members in force then; nil if it refuses.
    private func change(_ stage: NodeStage, _ request: MemberRequest) -> [Member]? {
        guard case .done(let configuration)? = stage.ask({ .changeMembers(request, $0) }) else {
            return nil
        }
        return configuration.members
    }

    private func newcomer(disk: UInt64) -> MemberRequest {
        .join(Member(id: ServerID(2), kind: .learner, disk: disk, peer: "127.0.0.1:2"))
    }

    @Test("a node that joins replaces silent members of its number that never voted")
    func namesakes() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        stage.wait { stage.node.raft.isReadyToServe }
        let first = try #require(change(stage, newcomer(disk: 5)))
        #expect(first.map(\.disk) == [0, 5])
        // The leader has never heard it, so it must not say that it is alive.
        guard case .refused(.notNow)? = stage.ask({ .changeMembers(newcomer(disk: 6), $0) }) else {
            Issue.record("the second machine is not told to wait")
            return
        }
        // It has failed before its first start, and comes with another disk.
        stage.loop.advanceTime(by: .seconds(1))
        let second = try #require(change(stage, newcomer(disk: 6)))
        #expect(second.map(\.disk) == [0, 6])
    }

    @Test("an observer that has lost its disk stays one, even if it does not say so")
    func observer() throws {
        let stage = try NodeStage.atNewestLevel()
        #expect(change(stage, .join(Member(id: ServerID(2), kind: .observer, disk: 5))) != nil)
        stage.loop.advanceTime(by: .seconds(1))
        let members = try #require(change(stage, newcomer(disk: 6)))
        #expect(members.map(\.disk) == [7, 6])
        #expect(members.map(\.kind) == [.voter, .observer])
    }

    @Test("a node must ask again if its admission is undecided, or is gone again")
    func undecided() throws {
        let (stage, joiner) = (try NodeStage(), Member(id: ServerID(4), disk: 5))
        let unknown: JoinAnswer = stage.node.answer(to: joiner, [], .failure(.outcomeUnknown))
        #expect(unknown == .later("node 1 cannot decide now"))
        let gone: JoinAnswer = stage.node.answer(to: joiner, [], .success(.done(.three)))
        #expect(gone == .later("the members have changed again"))
    }

    @Test("a node that is no member awaits its vote only while its log ends before its admission")
    func beforeAdmission() throws {
        let stage = try NodeStage(members: 3) { $0.server = ServerID(4, admittedAt: LogIndex(1)) }
        stage.node.startOnLoop()
        #expect(stage.node.currentStatus.awaitsVote)
        let first = Entry(index: LogIndex(1), term: Term(1), payload: [])
        stage.hearLeader(term: 1, after: start, [first], committed: 1)
        #expect(!stage.node.currentStatus.awaitsVote)
    }

    @Test("a wish is answered with its own members, although the same turn changes them again")
    func twoWishes() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        stage.wait { stage.node.raft.isReadyToServe }
        stage.disk.isBusy = true
        let answer: MemberAnswer? = stage.ask { reply in
            stage.node.submit(.changeMembers(.resize(5), reply))
            stage.loop.run()
            stage.disk.isBusy = false
            return .changeMembers(.resize(7), Reply(on: stage.loop) { _ in })
        }
        guard case .done(let members)? = answer else {
            Issue.record("the wish is not fulfilled")
            return
        }
        #expect(members.wantedVoters == 5 && stage.node.raft.configuration.wantedVoters == 7)
    }

    @Test("a removal takes out all members with the number")
    func removal() throws {
        let members = [
            Member(id: ServerID(1)), Member(id: ServerID(2), kind: .learner, disk: 5),
            Member(id: ServerID(2, admittedAt: LogIndex(1)), kind: .learner, disk: 6),
        ]
        let entry = Entry(
            index: LogIndex(1), term: Term(1),
            payload: ClusterConfiguration(members: members).encoded())
        let stage = try NodeStage(
            recovered: PersistentState(currentTerm: Term(1), entries: [entry]))
        stage.node.startOnLoop()
        stage.wait { stage.node.raft.isReadyToServe }
        #expect(stage.node.raft.configuration.members.count == 3)
        #expect(change(stage, .remove(number: 2, isForced: false)) != nil)
        stage.wait { stage.node.raft.configuration.members.count == 1 }
        #expect(stage.node.raft.configuration.members.map(\.id) == [ServerID(1)])
    }
}
