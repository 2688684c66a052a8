import LatchCoding
import RaftCore
import Testing

@Suite("Changes of the members (thesis §4)")
struct MembershipTests {
    private static let one = ServerID(1)
    private static let two = TestServer.two
    private static let three = TestServer.three

    /// The entry with a configuration of these voters, as another leader may write it.
    private static func entry(_ index: UInt64, term: UInt64 = 1, voters: [ServerID]) -> Entry {
        Entry(
            index: LogIndex(index), term: Term(term),
            payload: ClusterConfiguration(voters: voters).encoded())
    }

    // MARK: Which members count

    @Test("the newest members in the log count from the moment of their entry (§4.1)")
    func inForceAtOnce() throws {
        var server = try TestServer.servingLeader()
        let learner = server.admit(4)
        #expect(server.raft.configuration[learner]?.kind == .learner)
        #expect(server.raft.commitIndex == LogIndex(1))
        #expect(server.raft.status.followers.map(\.id) == [Self.two, Self.three, learner])
    }

    @Test("a follower that truncates a change goes back to the members before it")
    func truncated() throws {
        var server = try TestServer.follower(term: 1, terms: [1])
        func append(_ entries: [Entry], after index: UInt64) -> Message.Body {
            .appendEntries(
                AppendEntries(
                    prevLogIndex: LogIndex(index), prevLogTerm: Term(1), entries: entries,
                    leaderCommit: .zero, readRound: 0))
        }
        server.receive(append([Self.entry(2, voters: [Self.one, Self.two])], after: 1), term: 1)
        #expect(server.raft.configuration.voters == [Self.one, Self.two])
        let other = TestServer.entries(terms: [2], from: 2)
        server.receive(append(other, after: 1), from: Self.three, term: 2)
        #expect(server.raft.configuration == .three)
    }

    /// camunda PR 62837: after a restart such a server waited for a quorum that was gone.
    @Test("a restart keeps members that were appended and not committed")
    func restart() throws {
        let state = PersistentState(
            currentTerm: Term(1), entries: [Self.entry(1, voters: [Self.one, Self.two])])
        let server = try TestServer(restoring: state)
        #expect(server.raft.configuration.voters == [Self.one, Self.two])
        #expect(server.raft.commitIndex == .zero)
    }

    /// canonical/raft #250: an uncommitted configuration in a snapshot could not be rolled back.
    @Test("a snapshot has the members of its own index, not the newest ones (§7)")
    func snapshotHasItsOwnMembers() throws {
        var server = try TestServer.servingLeader()
        server.admit(4)
        let image = MachineImage(after: LogPosition(index: LogIndex(1), term: Term(1)), data: [])
        let effects = server.step(.snapshotTaken(image))
        #expect(effects.persist?.snapshot?.configuration == .three)
        #expect(server.raft.configuration.members.count == 4)
    }

    /// openraft #1808: a newer, never committed configuration stayed in force, and two majorities
    /// without a common server were possible.
    @Test("a snapshot that replaces the log replaces its members too")
    func installed() throws {
        var server = try TestServer.follower(term: 1, terms: [1])
        let append = AppendEntries(
            prevLogIndex: LogIndex(1), prevLogTerm: Term(1),
            entries: [Self.entry(2, voters: [Self.one, Self.two])], leaderCommit: .zero,
            readRound: 0)
        server.receive(.appendEntries(append), term: 1)
        let chunk = InstallSnapshot(
            lastIncludedIndex: LogIndex(5), lastIncludedTerm: Term(2), configuration: .three,
            totalBytes: 0, checksum: 0, offset: 0, chunk: [])
        server.receive(.installSnapshot(chunk), from: Self.three, term: 2)
        #expect(server.raft.commitIndex == LogIndex(5))
        #expect(server.raft.configuration == .three)
    }

    @Test("bytes that are no configuration are not stored as one")
    func damaged() throws {
        var server = try TestServer.follower(term: 1)
        let entry = Entry(
            index: LogIndex(1), term: Term(1), payload: [ClusterConfiguration.mark, 3, 0])
        let append = AppendEntries(
            prevLogIndex: .zero, prevLogTerm: .zero, entries: [entry], leaderCommit: .zero,
            readRound: 0)
        let effects = server.receive(.appendEntries(append), term: 1)
        #expect(
            effects.decisions == [.ignoredMessage(from: Self.two, reason: .malformedEntries)])
        let state = PersistentState(currentTerm: Term(1), entries: [entry])
        #expect(throws: RestoreFailure.brokenLog) { _ = try TestServer(restoring: state) }
        var twice: [UInt8] = ClusterConfiguration.three.encoded()
        // This is the last byte of the first id.
        twice[14] = 2
        let failure = DecodingFailure.invalid(field: "members", reason: "they are not in order")
        #expect(throws: failure) { try ClusterConfiguration(decoding: twice) }
    }

    // MARK: Changes by a leader

    /// The mistake in the thesis, found in 2015; baidu/braft #182, atomix/copycat #23.
    @Test("a leader changes nothing before its own term has a commit (errata of §4.1)")
    func ownTermFirst() throws {
        var server = try TestServer.leader(term: 2, terms: [1])
        server.persisted()
        let next = server.raft.configuration.without(Self.three)
        #expect(server.raft.objection(to: next) == .notNow)
        server.step(.reconfigure(next))
        #expect(server.raft.configuration == .three)
        server.acknowledge(through: 2, from: Self.two)
        #expect(server.raft.objection(to: next) != .notNow)
    }

    @Test("the next change waits until the last one is committed")
    func oneChangeAtATime() throws {
        var server = try TestServer.servingLeader()
        server.admit(4)
        let another = server.raft.configuration.without(Self.three)
        #expect(server.raft.objection(to: another) == .notNow)
        server.persisted()
        server.acknowledge(through: 2, from: Self.two)
        #expect(server.raft.objection(to: another) != .notNow)
    }

    @Test("two voters never change in one entry")
    func oneVoterAtATime() throws {
        let server = try TestServer.servingLeader(size: 5)
        let two = server.raft.configuration.without(ServerID(4)).without(ServerID(5))
        #expect(server.raft.objection(to: two) == .severalVoters)
    }

    @Test("a cluster has at most 32 members", arguments: [32, 33] as [UInt16])
    func mostMembers(count: UInt16) throws {
        let raft = try TestServer.servingLeader().raft
        let new: [Member] = (4...count).map { Member(id: raft.nextID(for: $0), kind: .observer) }
        let next = raft.configuration.with(members: raft.configuration.members + new)
        let isRefused: Bool = raft.objection(to: next) == .tooManyMembers
        #expect(isRefused == (count == 33))
    }

    /// openraft PR 2002, RedisRaft #2: an empty node replayed old members and elected itself.
    @Test("a node that comes back gets an id that nobody had")
    func freshID() throws {
        var server = try TestServer.servingLeader()
        let first = server.admit(3)
        #expect(first == ServerID(3, admittedAt: LogIndex(2)) && first != Self.three)
        server.commitAll()
        let old = server.raft.configuration.with(Member(id: ServerID(4)))
        #expect(server.raft.objection(to: old) == .foreignID(ServerID(4)))
        #expect(server.admit(3) == ServerID(3, admittedAt: LogIndex(3)))
    }

    /// openraft #2091: a leader removed itself and lost its office before the commit.
    @Test("a leader that is to leave hands leadership over, and removes nobody without its vote")
    func leaderLeaves() throws {
        var server = try TestServer.servingLeader(size: 5)
        #expect(
            server.raft.objection(to: server.raft.configuration.without(Self.one))
                == .withoutLeader)
        var me = try #require(server.raft.configuration[Self.one])
        me.departure = .wanted
        server.step(.reconfigure(server.raft.configuration.with(me)))
        server.commitAll()
        server.waitAndHear()
        #expect(server.effects.timeoutNows.isEmpty == false || server.raft.isTransferring)
        #expect(server.raft.configuration.voters.contains(Self.one))
    }

    // MARK: Changes that weaken the cluster

    @Test(
        "a change leaves a cluster that stands one more loss, unless the voter that goes is dead",
        arguments: [
            // (voters, silent ones, the one to remove, whether it is allowed)
            (3, [], 3, false), (3, [3], 3, true), (3, [2], 3, false),
            (4, [], 4, true), (4, [3], 4, false), (4, [4], 4, true),
            (5, [], 5, true), (5, [4], 5, false), (5, [4], 4, true), (5, [4, 5], 4, true),
            (2, [], 2, false),
        ] as [(Int, [UInt16], UInt16, Bool)])
    func mayGo(size: Int, silent: [UInt16], goes: UInt16, isAllowed: Bool) throws {
        var server = try TestServer.servingLeader(size: size)
        for _ in 0..<201 { server.waitAndHear(except: silent.map { ServerID($0) }) }
        try #require(server.raft.role == .leader)
        let objection = server.raft.objection(
            to: server.raft.configuration.without(ServerID(goes)))
        #expect((objection == nil) == isAllowed, "\(String(describing: objection))")
    }

    @Test("a voter that is only paused is not dead: it may not go yet")
    func paused() throws {
        var server = try TestServer.servingLeader()
        for _ in 0..<30 { server.waitAndHear(except: [Self.three]) }
        let next = server.raft.configuration.without(Self.three)
        #expect(
            server.raft.objection(to: next) == .fragile(voters: [Self.one, Self.two], silent: []))
    }

    @Test("a member that must go at any price goes, if the others can still commit that")
    func forced() throws {
        var server = try TestServer.servingLeader()
        var member = try #require(server.raft.configuration[Self.three])
        member.departure = .forced
        server.step(.reconfigure(server.raft.configuration.with(member)))
        server.commitAll()
        server.waitAndHear()
        #expect(server.raft.configuration.voters.count == 3, "the leader first asks who lives")
        server.waitAndHear()
        #expect(server.raft.configuration.voters == [Self.one, Self.two])
    }

    // MARK: Learners

    /// hashicorp/raft PR 308, 398, 483: non-voters counted as a quorum, were handed leadership, and
    /// campaigned.
    @Test("a learner counts for no majority, and is never handed leadership")
    func learnersDoNotCount() throws {
        var server = try TestServer.servingLeader()
        let learner = server.admit(4)
        server.persisted()
        server.acknowledge(through: 2, from: learner)
        #expect(server.raft.commitIndex == LogIndex(1))
        #expect(server.step(.read(ReadID(1))).reads.isEmpty)
        #expect(server.acknowledge(through: 2, from: learner, round: 1).reads.isEmpty)
        server.acknowledge(through: 2, from: Self.two, round: 1)
        #expect(server.raft.commitIndex == LogIndex(2))
        server.step(.transferLeadership(to: learner))
        #expect(!server.raft.isTransferring)
        for _ in 0..<20 { server.waitAndHear(except: [Self.two, Self.three]) }
        #expect(server.raft.role != .leader)
    }

    @Test("a learner gets an entry only when it is committed")
    func committedEntriesOnly() throws {
        var server = try TestServer.servingLeader()
        let learner = server.admit(4)
        server.commitAll()
        let early = server.propose([1]).appends(to: learner).flatMap(\.entries)
        #expect(early == [])
        server.persisted()
        let appends = server.acknowledge(through: 3, from: Self.two).appends(to: learner)
        let indexes = appends.flatMap(\.entries).map(\.index)
        #expect(indexes == [LogIndex(3)])
        #expect(appends.last?.leaderCommit == LogIndex(3))
    }

    @Test("a server without a vote waits for a leader: it neither campaigns nor obeys TimeoutNow")
    func noCampaign() throws {
        let state = PersistentState(
            currentTerm: Term(1), entries: [Self.entry(1, voters: [Self.two, Self.three])])
        var server = try TestServer(restoring: state)
        server.receive(.appendEntries(.heartbeat(after: 1, term: 1)), term: 1)
        for _ in 0..<5 { server.waitForTimer() }
        #expect(server.raft.role == .follower && server.raft.leader == nil)
        server.receive(.timeoutNow, term: 1)
        #expect(server.raft.role == .follower && server.raft.currentTerm == Term(1))
    }

    @Test("a server without a vote answers whoever asks for one (§4.1)")
    func answersStrangers() throws {
        let state = PersistentState(
            currentTerm: Term(1), entries: [Self.entry(1, voters: [Self.two, Self.three])])
        var server = try TestServer(restoring: state)
        let request = RequestVote.vote(lastIndex: 1, lastTerm: 1)
        let effects = server.receive(request, from: ServerID(9), term: 5)
        #expect(effects.voteReplies.map(\.voteGranted) == [true])
    }

    @Test("a vote of a server that has none is not counted")
    func strangersVote() throws {
        var server = try TestServer.candidate(size: 5)
        for stranger in 6...9 as ClosedRange<UInt16> {
            server.receive(
                server.vote(isPreVote: false), from: ServerID(stranger), term: 1)
        }
        #expect(server.raft.role == .candidate)
    }

    // MARK: Free places

    /// baidu/braft #292: an empty node did not join an idle cluster before the first write.
    @Test("learners fill free places by themselves, and one voter becomes three, never two")
    func growth() throws {
        var server = try TestServer.servingLeader(size: 1)
        let second = server.admit(2)
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.configuration.voters == [Self.one])
        let third = server.admit(3)
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.configuration.voters == [Self.one, second, third])
        server.admit(4)
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.configuration.voters.count == 3)
    }

    @Test(
        "a successor takes the place of a silent server with its number: first one goes, then one comes"
    )
    func succession() throws {
        var server = try TestServer.servingLeader()
        for _ in 0..<30 { server.waitAndHear(except: [Self.three]) }
        let successor = server.admit(3)
        var seen: [[ServerID]] = []
        for _ in 0..<200 {
            server.waitAndHear(except: [Self.three])
            let voters = server.raft.configuration.voters
            if voters != seen.last { seen.append(voters) }
        }
        #expect(
            seen == [
                [Self.one, Self.two, Self.three], [Self.one, Self.two],
                [Self.one, Self.two, successor],
            ])
        #expect(server.raft.standing(of: Self.three, disk: 1) == .removed)
        #expect(server.raft.standing(of: successor, disk: 1) == .accepted)
        let later = ServerID(9, admittedAt: LogIndex(1 << 40))
        #expect(server.raft.standing(of: later, disk: 1) == .accepted)
    }

    @Test("a voter that comes back in time keeps its place, and its successor goes")
    func comeback() throws {
        var server = try TestServer.servingLeader()
        for _ in 0..<30 { server.waitAndHear(except: [Self.three]) }
        let successor = server.admit(3)
        for _ in 0..<10 { server.waitAndHear(except: [Self.three]) }
        #expect(server.raft.configuration[successor] != nil)
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.configuration == .three)
        #expect(server.raft.standing(of: successor, disk: 1) == .removed)
    }

    @Test("a spare allows a removal only if it can get its vote first")
    func removalWithSpare() throws {
        var server = try TestServer.servingLeader()
        server.admit(4)
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.objection(toRemoving: Self.two) == nil)
        for _ in 0..<30 { server.waitAndHear(except: [Self.three]) }
        #expect(
            server.raft.objection(toRemoving: Self.two)
                == .fragile(voters: [Self.one, Self.three], silent: [Self.three]))
    }

    @Test(
        "a voter that already leaves does not count for the next removal",
        arguments: [Member.Departure.wanted, .forced])
    func removalsInARow(departure: Member.Departure) throws {
        var server = try TestServer.servingLeader(size: 4)
        server.waitAndHear()
        #expect(server.raft.objection(toRemoving: Self.three) == nil)
        let leaving = Member(id: ServerID(4), departure: departure)
        server.step(.reconfigure(server.raft.configuration.with(leaving)))
        #expect(
            server.raft.objection(toRemoving: Self.three)
                == .fragile(voters: [Self.one, Self.two], silent: []))
    }

    /// etcd #13196, #20967: members that were removed long ago came back after an upgrade.
    @Test("a removed founder stays out after an upgrade, a snapshot and a restart")
    func staysOut() throws {
        var server = try TestServer.servingLeader()
        for _ in 0..<201 { server.waitAndHear(except: [Self.three]) }
        var next = server.raft.configuration.without(Self.three)
        for level: UInt8 in [1, 2] {
            next.level = level
            server.step(.reconfigure(next))
            server.commitAll()
        }
        let last = LogPosition(index: server.raft.commitIndex, term: Term(1))
        let snapshot = server.step(.snapshotTaken(MachineImage(after: last, data: []))).persist?
            .snapshot
        // The new process gets the three founders, as from an old file.
        server = try TestServer(
            restoring: PersistentState(currentTerm: Term(1), snapshot: snapshot))
        #expect(server.raft.configuration == next)
        #expect(server.raft.standing(of: Self.three, disk: 1) == .removed)
    }

    @Test("a voter that is to leave a full cluster waits until another one has come")
    func replacedAlive() throws {
        var server = try TestServer.servingLeader()
        var leaving = try #require(server.raft.configuration[Self.three])
        leaving.departure = .wanted
        server.step(.reconfigure(server.raft.configuration.with(leaving)))
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.configuration.voters.count == 3)
        let learner = server.admit(4)
        for _ in 0..<10 { server.waitAndHear() }
        #expect(server.raft.configuration.voters == [Self.one, Self.two, learner])
    }
}

extension TestServer {
    /// The leader admits a new server as learner.
    @discardableResult
    mutating func admit(_ number: UInt16) -> ServerID {
        let id = raft.nextID(for: number)
        step(.reconfigure(raft.configuration.with(Member(id: id, kind: .learner))))
        return id
    }

    /// The disk and all followers have the whole log.
    mutating func commitAll() {
        persisted()
        for follower in raft.status.followers where raft.role == .leader {
            acknowledge(through: lastIndex, from: follower.id)
        }
    }

    /// A heartbeat, which all followers answer except the silent ones. The disk is never busy.
    mutating func waitAndHear(except silent: [ServerID] = []) {
        let effects = wait(milliseconds: 50)
        persisted()
        for follower in raft.status.followers
        where raft.role == .leader && !silent.contains(follower.id) {
            let round = effects.appends(to: follower.id).last?.readRound ?? 0
            acknowledge(through: lastIndex, from: follower.id, round: round)
        }
        self.effects = effects
    }
}
