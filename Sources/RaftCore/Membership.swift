// Changes of the members, one voter at a time (thesis §4.1), with learners (§4.2.1).

/// Why a leader does not change the members as asked.
package enum ConfigurationObjection: Sendable, Equatable {
    case notLeader(ServerID?)
    /// Leadership is being handed over, the last change is not committed, or nothing of this term
    /// is (errata of the thesis: otherwise two majorities without a common server are possible).
    case notNow
    /// Majorities of the old and the new voters would need no common server.
    case severalVoters
    /// The leader would lose its own vote. It must hand leadership over first.
    case withoutLeader
    /// The cluster could then not stand the loss of one more server.
    case fragile(voters: [ServerID], silent: [ServerID])
    case tooManyMembers
    /// A new member's id does not name the entry that would admit it.
    case foreignID(ServerID)
}

extension ConfigurationObjection: CustomStringConvertible {
    package var description: String {
        switch self {
        case .notLeader(let leader?): "\(leader) leads"
        case .notLeader(nil): "no leader is known"
        case .notNow: "the last change, or all of its term, is not committed yet"
        case .severalVoters: "more than one voter would change"
        case .withoutLeader: "the leader would lose its vote"
        case .fragile(let voters, let silent):
            "\(voters.map(\.description).joined(separator: " ")) would remain"
                + (silent.isEmpty
                    ? "" : ", \(silent.map(\.description).joined(separator: " ")) silent")
        case .tooManyMembers: "there would be too many members"
        case .foreignID(let id): "\(id) cannot be admitted now"
        }
    }
}

/// Whether a server belongs to the cluster, as far as another one knows.
package enum Standing: Sendable, Equatable {
    case accepted
    /// It was admitted, and is no member any more.
    case removed
    /// The member with this id has another disk. The votes and entries of that one are lost here.
    case otherDisk
}

extension Raft {
    /// The members in force: those of the newest configuration in the log, committed or not.
    package var configuration: ClusterConfiguration { log.configuration }

    /// Whether this server votes and may lead. A server that has just joined may not be in its own
    /// configuration yet.
    var isVoter: Bool { configuration.voters.contains(id) }

    /// Whether a server that says so belongs to the cluster.
    package func standing(of server: ServerID, disk: UInt64) -> Standing {
        // A server that was admitted later than this one knows is no stranger.
        if server.admittedAt <= commitIndex, log.configuration(at: commitIndex)[server] == nil {
            return .removed
        }
        guard let known = configuration[server]?.disk, known != 0 else { return .accepted }
        return known == disk ? .accepted : .otherDisk
    }

    /// The id of a server that the next entry of this leader admits.
    package func nextID(for number: UInt16) -> ServerID {
        ServerID(number, admittedAt: log.lastIndex.next())
    }

    /// Appends a configuration, which is in force at once.
    mutating func reconfigure(_ next: ClusterConfiguration, into effects: inout Effects) {
        let hasQuorum = role == .leader && confirmQuorum(into: &effects)
        if let objection = hasQuorum ? objection(to: next) : .notLeader(leader) {
            effects.decisions.append(.refusedConfiguration(objection))
            return
        }
        let index = log.lastIndex.next()
        let entry = Entry(index: index, term: currentTerm, payload: next.encoded())
        leadership.uncommittedBytes += entry.payload.count
        appendToLog(CollectionOfOne(entry), into: &effects)
        matchFollowers(nextIndex: index)
        leadership.quorumDeadline = quorumDeadline
        sendHeartbeats(into: &effects)
        // A smaller majority may have confirmed them already.
        grantConfirmedReads(into: &effects)
    }

    /// Makes `followers` the other members in force. Those that stay keep their state.
    mutating func matchFollowers(nextIndex: LogIndex) {
        followers = configuration.members.filter { $0.id != id }.map { member in
            var follower =
                followers.first { $0.id == member.id }
                ?? Follower(
                    id: member.id, isVoter: false, nextIndex: nextIndex, lastHeard: now,
                    catchUp: CatchUp(target: commitIndex, at: now))
            follower.isVoter = member.kind == .voter
            return follower
        }
    }

    // MARK: Allowed changes

    /// Why this leader would not append `next`, or nil if it would.
    package func objection(to next: ClusterConfiguration) -> ConfigurationObjection? {
        guard role == .leader else { return .notLeader(leader) }
        guard mayReconfigure else { return .notNow }
        guard next.members.count <= ClusterConfiguration.maximumMembers else {
            return .tooManyMembers
        }
        if let new = next.members.first(where: {
            configuration[$0.id] == nil && $0.id != nextID(for: $0.id.number)
        }) {
            return .foreignID(new.id)
        }
        let kept = next.voters.count { configuration.voters.contains($0) }
        guard configuration.voters.count + next.voters.count - 2 * kept <= 1 else {
            return .severalVoters
        }
        guard next.voters.contains(id) else { return .withoutLeader }
        return weakness(of: next)
    }

    /// Why the cluster cannot do without a member now, or nil if it can. Members that already leave
    /// do not count. Learners that are ready count if they can get their votes first.
    package func objection(toRemoving server: ServerID) -> ConfigurationObjection? {
        guard configuration.voters.contains(server) else { return nil }
        let rest = configuration.members.filter {
            $0.kind == .voter && $0.id != server && $0.departure == .stays
        }
        let spares = readyLearners.map(\.promoted)
        if let first = spares.first, weakness(of: configuration.with(first)) == nil,
            weakness(of: configuration.with(members: rest + spares), excuse: server) == nil
        {
            return nil
        }
        return rest.isEmpty
            ? .fragile(voters: [], silent: [])
            : weakness(of: configuration.with(members: rest), excuse: server)
    }

    private func weakness(without server: ServerID) -> ConfigurationObjection? {
        configuration.voters == [server]
            ? .fragile(voters: [], silent: []) : weakness(of: configuration.without(server))
    }

    private var mayReconfigure: Bool {
        isReadyToServe && log.configurationIndex <= commitIndex && !isTransferring
    }

    /// Objects if the cluster could then not stand the loss of any one voter.
    ///
    /// A voter that is long silent may go if the living are a majority of the rest. A single voter
    /// may get a second one if a third one is ready to follow at once, and both were heard a moment
    /// ago: the two could not stand a loss.
    ///
    /// - Parameter excuse: If several voters go, the only one whose silence counts.
    private func weakness(of next: ClusterConfiguration, excuse: ServerID? = nil)
        -> ConfigurationObjection?
    {
        guard next.voters != configuration.voters else { return nil }
        let silent = next.voters.filter { !isLiving($0) }
        let spare = next.voters.count - silent.count - next.majority
        let isExcused =
            configuration.voters.contains { voter in
                !next.voters.contains(voter) && voter == excuse ?? voter
                    && (isGone(voter) || configuration[voter]?.departure == .forced)
            }
            || configuration.voters.count == 1
                && readyLearners.count {
                    silence(of: $0.id) <= 2 * settings.heartbeatIntervalMilliseconds
                } > 1
        return spare >= (isExcused ? 0 : 1) ? nil : .fragile(voters: next.voters, silent: silent)
    }

    /// Whether a member is heard, and near the end of the log.
    private func isLiving(_ server: ServerID) -> Bool {
        guard server != id else { return true }
        guard let position = position(of: server) else { return false }
        return followers[position].isHeard
            && silence(of: server) <= settings.electionTimeoutMilliseconds.upperBound
            && followers[position].matchIndex.advanced(by: 1_000) >= log.lastIndex
            && !election.unreachable.contains(server)
    }

    /// Whether a member has been silent for so long that another server may take its place.
    private func isGone(_ server: ServerID) -> Bool {
        silence(of: server) >= settings.silenceBeforeSuccessionMilliseconds
    }

    private func silence(of server: ServerID) -> UInt64 {
        position(of: server).map { now.milliseconds(since: followers[$0].lastHeard) } ?? 0
    }

    // MARK: Free places

    /// Takes the next step towards the wanted members, if one is safe now.
    ///
    /// Nobody is removed without an order: the member is to leave, or two members have one number.
    mutating func fillPlaces(into effects: inout Effects) {
        let call = leadership.rollCall.take()
        guard role == .leader, mayReconfigure else { return }
        if let next = plans.first(where: { objection(to: $0) == nil }) {
            if next.voters == configuration.voters || callRoll(call, for: next, into: &effects) {
                reconfigure(next, into: &effects)
            }
        } else if configuration[id]?.departure != .stays, weakness(without: id) == nil {
            // The next leader removes this one. If it removed itself, it could not count its own
            // copy of the entry, and nobody might be able to win the next election.
            transferLeadership(to: nil, into: &effects)
        }
    }

    /// Begins or continues the roll call before a change of the voters. Returns whether it is over.
    ///
    /// A member counts as living for a while after its death. So the voters change only after all
    /// those members have answered a message that was sent after the decision.
    private mutating func callRoll(
        _ call: RollCall?, for next: ClusterConfiguration, into effects: inout Effects
    ) -> Bool {
        let living = followers.map(\.id).filter(isLiving)
        guard let call, call.voters == next.voters, call.living == living else {
            leadership.rollCall = (next.voters, living, beginRound(into: &effects))
            return false
        }
        let isOpen: Bool = followers.contains {
            living.contains($0.id) && $0.confirmedRound < call.round
        }
        if isOpen { leadership.rollCall = call }
        return !isOpen
    }

    /// The configurations to aim for, the most urgent first.
    private var plans: [ClusterConfiguration] {
        let (members, ready) = (configuration.members, readyLearners)
        var plans: [ClusterConfiguration] = []
        for older in members where isGone(older.id) {
            let hasSuccessor = members.contains { newer in
                newer.succeeds(older) && isCaughtUp(newer.id)
                    && (newer.kind != .observer || older.kind != .voter)
            }
            if hasSuccessor { plans.append(configuration.without(older.id)) }
        }
        // A voter that comes back in time keeps its place, and its successor goes.
        for newer in members where newer.kind != .voter {
            let isSurplus = members.contains {
                newer.succeeds($0) && $0.departure == .stays && isLiving($0.id)
            }
            if isSurplus { plans.append(configuration.without(newer.id)) }
        }
        let promotion = ready.first.map { configuration.with($0.promoted) }
        let staying = members.count { $0.kind == .voter && $0.departure == .stays }
        for member in members where member.departure != .stays {
            // If the others are too few to let it go, somebody must come first.
            let isNeeded =
                member.kind == .voter
                && (staying < configuration.wantedVoters || weakness(without: member.id) != nil)
            if isNeeded, let promotion { plans.append(promotion) }
            if member.id != id { plans.append(configuration.without(member.id)) }
        }
        // An even number of voters stands no more losses than the odd one below it.
        let count = configuration.voters.count
        let missing = min((count + 1) | 1, configuration.wantedVoters) - count
        if missing > 0, ready.count >= missing, let promotion { plans.append(promotion) }
        return plans
    }

    /// The learners that could vote at once, ascending by number. A successor waits until its
    /// predecessor is removed.
    private var readyLearners: [Member] {
        configuration.members.filter { member in
            member.kind == .learner && member.departure == .stays && isCaughtUp(member.id)
                && !configuration.members.contains {
                    $0.id.number == member.id.number && $0.id != member.id
                }
        }.sorted { $0.id.number < $1.id.number }
    }

    private func isCaughtUp(_ server: ServerID) -> Bool {
        guard isLiving(server), let position = position(of: server) else { return false }
        return followers[position].catchUp.isDone(
            within: settings.electionTimeoutMilliseconds.lowerBound &+ 2 &* commitMilliseconds)
    }
}

extension Member {
    /// Whether this server took the number of another one.
    package func succeeds(_ other: Member) -> Bool { id.number == other.id.number && id > other.id }

    fileprivate var promoted: Member {
        var voter = self
        voter.kind = .voter
        return voter
    }
}

/// How fast a follower catches up, in the rounds of thesis §4.2.1: each ends when the follower has
/// what was committed at its beginning.
struct CatchUp: Sendable {
    private var target: LogIndex
    private var began: Instant
    private var rounds = 0
    private var lastMilliseconds: UInt64 = 0

    init(target: LogIndex, at now: Instant) {
        self.target = target
        began = now
    }

    mutating func note(_ matchIndex: LogIndex, committed: LogIndex, at now: Instant) {
        guard matchIndex >= target else { return }
        lastMilliseconds = now.milliseconds(since: began)
        rounds += 1
        began = now
        target = committed
    }

    /// Whether three rounds are over, and the last one took less than `milliseconds`.
    func isDone(within milliseconds: UInt64) -> Bool {
        rounds >= 3 && lastMilliseconds < milliseconds
    }
}
