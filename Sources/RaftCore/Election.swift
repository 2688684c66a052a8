/// The state of a server for elections (§5.2, thesis §4.2.3 and §9.6).
struct Election: Sendable {
    /// The moment to ask for pre-votes, if no leader is heard and no campaign is won before.
    var deadline: Instant
    /// The moment of the leader's last message, for leader stickiness (thesis §4.2.3).
    var lastLeaderContact: Instant
    /// The number of the newest vote round, unique while the process lives.
    var round: UInt64 = 0
    var ballot = Ballot(round: 0, isPreVote: true, openedAt: Instant(milliseconds: 0))
    /// The rounds of a pre-candidate that have timed out, oldest first. Each can still win, because
    /// a voter's disk or link may only be slow.
    var earlierBallots: [Ballot] = []
    /// The round of pre-votes that began this server's last election, and how long it took. A voter
    /// knows only the beginning.
    var canvass: (began: Instant, milliseconds: UInt64) = (Instant(milliseconds: 0), 0)
    /// The first request for a pre-vote in the newest term that this server could grant.
    var asked: (term: Term, at: Instant)?
    /// The moment until which another candidate of this term goes first.
    var givesWayUntil: Instant?
    /// Whether another candidate may have won this term, and its first message is not due yet.
    var rivalMayLead: Bool = false
    /// The moment by which voters with a disk like this candidate's have stored their votes.
    var votesDue: Instant = Instant(milliseconds: 0)
    /// The number of rounds in a row, before the open one, in which another server heard a leader.
    var roundsLeftOut = 0

    // Evidence: the link to a server closed and a reconnect was refused, so its process is gone.
    // Evidence decides only *when* a server asks for pre-votes, and whether leader stickiness binds
    // a voter. The rules that make votes safe never depend on it: see Docs/Internals/Raft.md.

    /// The servers whose link closed, that refused a reconnect, and that are silent since.
    /// Ascending.
    var unreachable: [ServerID] = []
    /// The leader that is gone according to evidence; nil once a leader is heard.
    var suspect: ServerID?
    var hastenedDeadline: Instant?
    /// The number of quick vote rounds since the evidence. It has a limit.
    var hastenedCampaigns = 0

    /// Forgets all reasons to hasten or delay a campaign, because the term has a leader.
    mutating func end() {
        (suspect, hastenedDeadline, hastenedCampaigns) = (nil, nil, 0)
        (asked, givesWayUntil, rivalMayLead) = (nil, nil, false)
    }
}

extension Raft {
    /// The moment one randomized election timeout from now (§5.2).
    mutating func electionTimeout() -> Instant {
        now.advanced(byMilliseconds: generator.draw(from: settings.electionTimeoutMilliseconds))
    }

    /// Notes another candidate of this term. Random timeouts separate two candidates only on a fast
    /// network.
    mutating func noteRival(isBetter: Bool) {
        guard election.canvass.milliseconds > settings.heartbeatIntervalMilliseconds else { return }
        election.rivalMayLead = true
        if isBetter { giveWay() }
    }

    /// Lets another candidate of this term lead or begin the next one, for twice as long as this
    /// election has taken.
    mutating func giveWay() {
        election.givesWayUntil = now.advanced(
            byMilliseconds: 2 &* now.milliseconds(since: election.canvass.began))
    }

    /// Whether the voters that are silent since this server's election may still win it. Two
    /// candidates would else grant each other the next term while a third server stores its vote.
    func awaitsVotes(despite preVotes: Ballot) -> Bool {
        guard now < election.votesDue, let votes = election.earlierBallots.first, !votes.isPreVote
        else { return false }
        let lost: [ServerID] = votes.refused + preVotes.granted + election.unreachable
        return configuration.voters.count { votes.granted.contains($0) || !lost.contains($0) }
            >= configuration.majority
    }

    /// The longest time by which a fault that is over delays an election, in milliseconds.
    private static let longestDebt: UInt64 = 5_000

    /// Fits both waits to the present speed of disk and links, because they may stem from a stall.
    /// During a long wait, an empty write measures the disk again.
    mutating func shortenWaits(after preVotes: Ballot, into effects: inout Effects) {
        let pace: UInt64 =
            now.milliseconds(since: preVotes.openedAt) &+ persistence.syncMilliseconds
        let soon: Instant = now.advanced(byMilliseconds: Self.longestDebt)
        election.votesDue = min(election.votesDue, now.advanced(byMilliseconds: 4 &* pace))
        election.givesWayUntil = election.givesWayUntil.map {
            min($0, soon.advanced(byMilliseconds: 4 &* pace))
        }
        let end: Instant = max(election.votesDue, election.givesWayUntil ?? now)
        if end > soon, persistence.queued.isEmpty { openPersist(into: &effects) }
    }

    /// The time by which a silence from `moment` on may outlast the election timeout: as long as a
    /// commit was overdue then, up to 5 s. No election could finish while the disks stand still.
    ///
    /// A leader that was elected over slow links adds two round trips while its commits stay slow.
    /// TCP then delivers in bursts, which can be a round trip apart.
    func stallAllowance(at moment: Instant) -> UInt64 {
        let overdue: UInt64 = commitIndex < log.lastIndex ? pace.overdue(at: moment) : 0
        let timeouts: ClosedRange<UInt64> = settings.electionTimeoutMilliseconds
        let roundTrip: UInt64 = min(election.canvass.milliseconds, pace.milliseconds)
        let bursts: UInt64 = role == .leader && roundTrip > timeouts.lowerBound ? 2 &* roundTrip : 0
        return min(overdue - min(overdue, timeouts.upperBound), Self.longestDebt) &+ bursts
    }

    /// Notes that a server that cannot campaign hears no leader. It waits for one.
    mutating func missLeader(into effects: inout Effects) {
        if let leader { effects.decisions.append(.missedLeader(leader)) }
        leader = nil
        election.deadline = electionTimeout()
        election.hastenedDeadline = nil
    }

    /// The moment to repeat a campaign that has not won.
    ///
    /// While evidence stands, it comes soon: a voter may get the same evidence some milliseconds
    /// later. The pause doubles every second round. It is longer for a real election, which waits
    /// for disks, and never exceeds an election timeout. The number of short pauses has a limit.
    mutating func campaignTimeout() -> Instant {
        let ordinary = electionTimeout()
        guard isSuspectGone, election.hastenedCampaigns < Raft.hastenedCampaignLimit else {
            return ordinary
        }
        let doublings = election.hastenedCampaigns / 2
        election.hastenedCampaigns += 1
        let unit = max(1, settings.unreachableLeaderDelayMilliseconds)
        let base = (role == .candidate ? unit &* 4 : unit) << UInt64(doublings)
        let pause = base &+ generator.draw(upTo: base)
        return min(ordinary, now.advanced(byMilliseconds: pause))
    }

    /// The number of quick vote rounds. After them the ordinary election timeouts apply.
    private static let hastenedCampaignLimit = 6

    /// Whether the other voters are a majority, without those that are gone according to evidence.
    package var othersMayLead: Bool {
        configuration.voters.count { $0 != id && !election.unreachable.contains($0) }
            >= configuration.majority
    }

    /// Whether the evidence still says that the last leader is gone.
    var isSuspectGone: Bool {
        guard let suspect = election.suspect else { return false }
        return election.unreachable.contains(suspect)
    }

    mutating func handleUnreachable(_ server: ServerID, into effects: inout Effects) {
        guard server != id, server == leader || configuration[server] != nil else { return }
        if !election.unreachable.contains(server) {
            let place = election.unreachable.firstIndex { server < $0 }
            election.unreachable.insert(server, at: place ?? election.unreachable.count)
        }
        if server == votedFor { election.givesWayUntil = nil }
        switch role {
        case .leader:
            loseLink(to: server, into: &effects)
        case .follower:
            if leader == server, isVoter { hastenCampaign(into: &effects, against: server) }
        case .preCandidate, .candidate:
            break
        }
    }

    mutating func handleReachable(_ server: ServerID, into effects: inout Effects) {
        clearEvidence(about: server, into: &effects)
        if role == .leader { resumeLink(to: server, into: &effects) }
    }

    /// Deletes the evidence about `server` after any sign of life.
    mutating func clearEvidence(about server: ServerID, into effects: inout Effects) {
        guard let place = election.unreachable.firstIndex(of: server) else { return }
        election.unreachable.remove(at: place)
        effects.decisions.append(.clearedEvidence(about: server))
        if election.suspect == server {
            election.suspect = nil
            election.hastenedDeadline = nil
        }
    }

    /// Plans an early campaign, because the leader is gone. The delay grows with the rank of a
    /// server, so one asks first. The random part separates servers that compute the same rank.
    private mutating func hastenCampaign(into effects: inout Effects, against server: ServerID) {
        guard election.suspect != server else { return }
        election.suspect = server
        election.hastenedCampaigns = 0
        let unit = settings.unreachableLeaderDelayMilliseconds
        let rivals = configuration.voters.filter { $0 != server }
        let rank = UInt64(rivals.firstIndex(of: id) ?? 0)
        let delay = unit &* rank &+ generator.draw(upTo: unit / 2)
        election.hastenedDeadline = now.advanced(byMilliseconds: delay)
        effects.decisions.append(.hastenedCampaign(leader: server, delayMilliseconds: delay))
    }

    /// Delays the planned campaign, so that the server that asked first can finish.
    mutating func postponeHastenedCampaign() {
        guard let planned = election.hastenedDeadline else { return }
        let unit = settings.unreachableLeaderDelayMilliseconds
        let pause = unit &* 3 &+ generator.draw(upTo: unit)
        election.hastenedDeadline = max(planned, now.advanced(byMilliseconds: pause))
    }
}
