import LatchMachine
import LatchNode
import RaftCore
import Testing

/// The node knows level 5. Its cluster begins at level 1, because the node announces no disk.
@Suite("The level of the cluster")
struct LevelTests {
    private let new = Command.release(ParticipantKey(lease: 1, requestID: 1))

    private func newerNode() throws -> NodeStage {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        return stage
    }

    /// etcd #12987, consul #2889, nomad #26425: an entry of a new leader stopped all older nodes.
    @Test("a leader refuses what is new until the upgrade is finished (P13)")
    func gate() throws {
        let stage = try newerNode()
        #expect(stage.open() != 0)
        guard case .failed(.notUnderstood)? = stage.call({ .command(new, $0) }) else {
            Issue.record("older members could not apply this command")
            return
        }
        guard case .done(let next)? = stage.ask({ .changeMembers(.raise(to: 2), $0) }) else {
            Issue.record("the only member knows level 2")
            return
        }
        #expect(next.level == 2)
        #expect(stage.apply(new) == .closed)
    }

    @Test("a brief command takes its full form until the upgrade is finished")
    func brief() throws {
        let stage = try newerNode()
        let session = stage.open()
        let join = Command.join(.demo, session, requestID: 0, participant: "a").briefly
        guard case .latched? = stage.apply(join) else {
            Issue.record("older members must be able to apply it")
            return
        }
        #expect(stage.node.machine.encodeSnapshot()[9] == 6)
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: 2), reply) }
        #expect(stage.apply(join) == .applied(index: stage.node.machine.lastApplied))
        #expect(stage.node.machine.encodeSnapshot()[9] == 7)
    }

    @Test("a new cluster begins at the newest level")
    func beginning() throws {
        let stage = try NodeStage { settings in
            settings.introduction = Member(id: ServerID(1), disk: 7)
        }
        stage.node.startOnLoop()
        #expect(stage.open() != 0)
        #expect(stage.node.raft.configuration.level == 5)
        #expect(stage.node.machine.level == 5)
    }

    @Test(
        "the commands of level 5 are refused below it, and any command begins its rules",
        arguments: [2, 3, 4] as [UInt8])
    func level5(level: UInt8) throws {
        let stage = try newerNode()
        #expect(stage.open() != 0)
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: level), reply) }
        let extra = Acquisition(
            .demo, lease: 1, requestID: 1, participant: "a", mode: Mode(isExtra: true))
        let commands: [Command] = [.acquire(extra), .job(.demo, .expect(.init(maxFailures: 0)))]
        for command in commands {
            guard case .failed(.notUnderstood)? = stage.call({ .command(command, $0) }) else {
                Issue.record("older members could not apply \(command)")
                return
            }
        }
        #expect(stage.apply(new) == .closed)
        #expect(stage.node.machine.level <= level)
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: 5), reply) }
        #expect(stage.apply(new) == .closed)
        #expect(stage.node.machine.level == 5)
    }

    @Test("new clusters with one story give their first sessions other ids, also before a leader")
    func sessionIDs() throws {
        let ids = try [1, 2].map { (seed: UInt64) in
            let stage = try NodeStage(seed: seed) {
                $0.introduction = Member(id: ServerID(1), disk: 7)
            }
            let sink = ResultSink(loop: stage.loop)
            stage.node.submit(.command(.openSession(.demo, timeoutMilliseconds: 999), sink))
            stage.node.startOnLoop()
            stage.wait { !sink.isWaiting }
            guard case .answer(.sessionOpened(let id), _)? = sink.result else {
                return SessionID(0)
            }
            return id
        }
        #expect(ids[0] >> 48 != ids[1] >> 48 && ids[0] << 16 == ids[1] << 16)
    }

    @Test("nobody can raise the level above what the leader knows, or lower it")
    func bounds() throws {
        let stage = try newerNode()
        #expect(stage.open() != 0)
        guard case .refused(let refusal)? = stage.ask({ .changeMembers(.raise(to: 6), $0) }) else {
            Issue.record("level 6 is unknown")
            return
        }
        #expect(
            "\(refusal)"
                == "node 1 knows only cluster version 5, not 6. Install the newer latchd there first"
        )
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: 2), reply) }
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: 1), reply) }
        #expect(stage.node.raft.configuration.level == 2)
    }
}
