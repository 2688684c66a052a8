import RaftCore
import Testing

@Suite("PreVote and stickiness (thesis §9.6, §4.2.3)")
struct PreVoteTests {
    @Test("asking for pre-votes changes neither term nor vote, and writes nothing")
    func preVoteChangesNothing() throws {
        var server = try TestServer.follower()
        let effects = server.wait(milliseconds: 601)
        #expect(server.raft.currentTerm == Term(1))
        #expect(effects.persist == nil)
        #expect(effects.sendNow.map(\.message.term) == [Term(2), Term(2)])
        #expect(effects.voteRequests.allSatisfy { $0.isPreVote })
    }

    @Test("answering a pre-vote changes neither term nor vote, and writes nothing")
    func grantChangesNothing() throws {
        var server = try TestServer()
        let effects = server.receive(RequestVote.vote(isPreVote: true, round: 5), term: 8)
        #expect(server.raft.currentTerm == .zero && server.raft.votedFor == nil)
        #expect(effects.persist == nil)
        #expect(
            effects.voteReplies == [
                RequestVoteReply(voteGranted: true, isPreVote: true, round: 5)
            ])
        #expect(effects.sendNow.map(\.message.term) == [Term(8)])
        // A pre-vote promises nothing, so another candidate may get one too.
        let other = server.receive(
            RequestVote.vote(isPreVote: true), from: TestServer.three, term: 8)
        #expect(other.voteReplies.map(\.voteGranted) == [true])
    }

    @Test("without a majority of pre-votes no term is raised (C4)")
    func isolatedServerKeepsItsTerm() throws {
        var server = try TestServer.follower(term: 3)
        for _ in 0..<50 { server.waitForTimer() }
        #expect(server.raft.currentTerm == Term(3))
    }

    @Test("a server that heard its leader within the smallest timeout refuses pre-votes and votes")
    func stickiness() throws {
        var server = try TestServer.follower()
        server.now = server.now.advanced(byMilliseconds: 299)
        let preVote = server.receive(
            RequestVote.vote(isPreVote: true), from: TestServer.three, term: 2)
        #expect(preVote.voteReplies.map(\.voteGranted) == [false])
        let vote = server.receive(RequestVote.vote(), from: TestServer.three, term: 2)
        #expect(vote.allMessages.isEmpty && vote.persist == nil)
        #expect(server.raft.currentTerm == Term(1))
        server.now = server.now.advanced(byMilliseconds: 1)
        let later = server.receive(
            RequestVote.vote(isPreVote: true), from: TestServer.three, term: 2)
        #expect(later.voteReplies.map(\.voteGranted) == [true])
    }

    @Test(
        "a server is left out when others hear a leader in two rounds in a row, until it hears one")
    func leftOut() throws {
        var server = try TestServer.follower()
        func refusal(hearsLeader: Bool) -> Message.Body {
            .requestVoteReply(
                RequestVoteReply(
                    voteGranted: false, isPreVote: true, round: server.round,
                    hearsLeader: hearsLeader))
        }
        for (hearsLeader, isLeftOut) in [
            (true, false), (false, false), (true, false), (true, true), (true, true),
        ] {
            server.waitForTimer()
            server.receive(refusal(hearsLeader: hearsLeader), term: 1)
            #expect(server.raft.isLeftOut == isLeftOut)
        }
        server.receive(.appendEntries(.heartbeat(after: 0, term: 0)), term: 1)
        #expect(!server.raft.isLeftOut)
    }

    @Test("a server that refuses a vote for its leader's sake says so")
    func hearsLeader() throws {
        var server = try TestServer.follower()
        let request = RequestVote.vote(isPreVote: true)
        let sticky = server.receive(request, from: TestServer.three, term: 2)
        #expect(sticky.voteReplies.map(\.hearsLeader) == [true])
        let stale = server.receive(request, from: TestServer.three, term: 1)
        #expect(stale.voteReplies.map(\.hearsLeader) == [false])
    }

    @Test("a leader refuses pre-votes")
    func leaderRefuses() throws {
        var server = try TestServer.servingLeader(term: 2)
        let effects = server.receive(
            RequestVote.vote(lastIndex: 9, lastTerm: 2, isPreVote: true), term: 3)
        #expect(effects.voteReplies.map(\.voteGranted) == [false])
        #expect(server.raft.role == .leader)
    }

    @Test("stickiness does not bind against the leader itself: it restarted and campaigns (B24)")
    func leaderCampaigns() throws {
        var server = try TestServer.follower()
        let effects = server.receive(RequestVote.vote(isPreVote: true), term: 2)
        #expect(effects.voteReplies.map(\.voteGranted) == [true])
    }

    @Test(
        "a pre-candidate that is behind learns the term from a refusal, then asks anew (C5)"
    )
    func lowerTermCatchesUp() throws {
        var server = try TestServer(
            restoring: PersistentState(
                currentTerm: Term(2), entries: TestServer.entries(terms: [1, 2])))
        server.waitForTimer()
        server.receive(server.vote(isPreVote: true, granted: false), term: 5)
        #expect(server.raft.currentTerm == Term(5))
        #expect(server.waitForTimer().sendNow.isEmpty)
        server.persisted()
        let effects = server.waitForTimer()
        #expect(effects.sendNow.map(\.message.term) == [Term(6), Term(6)])
    }

    @Test("a voter of a higher term refuses a pre-vote and says its term (B24)")
    func higherTermVoter() throws {
        var server = try TestServer(restoring: PersistentState(currentTerm: Term(7)))
        let effects = server.receive(RequestVote.vote(isPreVote: true), term: 3)
        #expect(effects.voteReplies.map(\.voteGranted) == [false])
        #expect(effects.sendNow.map(\.message.term) == [Term(7)])
    }

    @Test("a voter of a lower term can be part of the quorum (C5)")
    func lowerTermVoter() throws {
        var server = try TestServer(restoring: PersistentState(currentTerm: Term(1)))
        let effects = server.receive(RequestVote.vote(isPreVote: true), term: 9)
        #expect(effects.voteReplies.map(\.voteGranted) == [true])
        let vote = server.receive(RequestVote.vote(), term: 9)
        #expect(vote.voteReplies.map(\.voteGranted) == [true])
    }

    @Test("a round of pre-votes and an election can still win after their timeouts (D20)")
    func lateRound() throws {
        var server = try TestServer.follower()
        server.wait(milliseconds: 601)
        for isPreVote in [true, false] {
            let late = server.vote(isPreVote: isPreVote)
            for _ in 0..<100 { server.waitForTimer() }
            server.receive(late, term: 2)
            #expect(server.raft.role == (isPreVote ? .candidate : .leader))
            server.persisted()
        }
    }

    @Test("a server answers no pre-vote while its vote waits for the disk (D20)")
    func voteUnderWay() throws {
        var server = try TestServer(restoring: PersistentState(currentTerm: Term(1)))
        server.receive(RequestVote.vote(), term: 2)
        #expect(server.receive(RequestVote.vote(isPreVote: true), term: 3).voteReplies.isEmpty)
        server.persisted()
        let effects = server.receive(RequestVote.vote(isPreVote: true), term: 3)
        #expect(effects.voteReplies.map(\.voteGranted) == [true])
    }

    @Test("a pre-vote from before the leader's last message is not counted")
    func staleRound() throws {
        var server = try TestServer.follower()
        server.wait(milliseconds: 601)
        let earlier = server.vote(isPreVote: true)
        server.waitForTimer()
        server.receive(.appendEntries(.heartbeat(after: 0, term: 0)), term: 1)
        server.waitForTimer()
        server.receive(earlier, term: 2)
        #expect(server.raft.role == .preCandidate)
        server.receive(server.vote(isPreVote: true), term: 2)
        #expect(server.raft.role == .candidate)
    }

    @Test("a pre-candidate that is refused by a majority is a follower until its timer fires")
    func refusedByMajority() throws {
        var server = try TestServer.follower()
        server.wait(milliseconds: 601)
        for voter in [TestServer.two, TestServer.three] {
            server.receive(server.vote(isPreVote: true, granted: false), from: voter, term: 1)
        }
        #expect(server.raft.role == .follower)
        #expect(server.raft.deadline > server.now)
    }

    /// Returns a server that voted for server 3 after a minute without a leader.
    private func voter(after delay: UInt64, sync: UInt64 = 0) throws -> TestServer {
        var server = try TestServer.follower()
        server.now = server.now.advanced(byMilliseconds: 60_000)
        server.receive(RequestVote.vote(isPreVote: true), from: TestServer.three, term: 2)
        server.now = server.now.advanced(byMilliseconds: delay)
        server.receive(RequestVote.vote(isPreVote: true), from: TestServer.three, term: 2)
        server.receive(RequestVote.vote(), from: TestServer.three, term: 2)
        server.now = server.now.advanced(byMilliseconds: sync)
        server.persisted()
        return server
    }

    /// Lets server 2 grant all pre-votes at once. Returns the time until term 3 begins.
    private func wait(of server: inout TestServer) -> UInt64 {
        let start = server.now
        for _ in 0..<100 where server.raft.currentTerm == Term(2) {
            server.waitForTimer()
            server.receive(server.vote(isPreVote: true), term: 3)
        }
        return server.now.milliseconds(since: start)
    }

    @Test(
        "a voter waits for its candidate twice as long as the election has taken, within a limit",
        arguments: [
            (10, 10, 300...600), (1_000, 0, 2_000...2_600), (0, 1_000, 2_000...2_600),
            (60_000, 0, 5_300...6_200),
        ] as [(UInt64, UInt64, ClosedRange<UInt64>)])
    func voterGivesWay(delay: UInt64, sync: UInt64, expected: ClosedRange<UInt64>) throws {
        var server = try voter(after: delay, sync: sync)
        #expect(expected.contains(wait(of: &server)))
    }

    @Test("a voter does not wait for one that has led or is gone", arguments: [true, false])
    func nobodyToWaitFor(hasLed: Bool) throws {
        var server = try voter(after: 1_000)
        if hasLed {
            server.receive(
                .appendEntries(.heartbeat(after: 0, term: 0)), from: TestServer.three, term: 2)
        } else {
            server.step(.peerUnreachable(TestServer.three))
        }
        #expect(wait(of: &server) <= 600)
    }

    @Test("a pre-vote from before a leadership delays no election", arguments: [true, false])
    func oldPreVote(leads: Bool) throws {
        var server = try TestServer.candidate()
        server.receive(RequestVote.vote(isPreVote: true), from: TestServer.three, term: 2)
        server.receive(
            leads ? server.vote(isPreVote: false) : .appendEntries(.heartbeat(after: 0, term: 0)),
            term: 1)
        server.persisted()
        server.now = server.now.advanced(byMilliseconds: 60_000)
        server.receive(
            RequestVote.vote(lastIndex: 1, lastTerm: 1, isTransfer: true), from: TestServer.three,
            term: 2)
        server.persisted()
        #expect(server.raft.votedFor == TestServer.three)
        #expect(wait(of: &server) <= 600)
    }
}
