import Logging
import PeerTransport
package import RaftCore
import Sockets

/// A wish about the members of the cluster. Only the leader can fulfil it.
package enum MemberRequest: Sendable {
    /// Admits a server. Its node's number is in the id; the rest of the id is not known yet. The
    /// same request twice admits one server.
    case join(Member)
    /// Removes the member with this number, as soon as the cluster can do without it.
    case remove(number: UInt16, isForced: Bool)
    /// Sets the number of voters that the cluster wants.
    case resize(Int)
    /// Raises the level of the cluster, if every member is linked and knows it.
    case raise(to: UInt8)
}

/// The answer to a ``MemberRequest``.
package enum MemberAnswer: Sendable {
    /// This configuration, which fulfils the wish, is committed.
    case done(ClusterConfiguration)
    case refused(MemberRefusal)
}

/// Why the leader does not fulfil a wish. Nothing was done.
package enum MemberRefusal: Error, Equatable {
    /// Another server leads, or the last change is not committed yet. Ask again.
    case notNow(leader: ServerID?)
    /// The node with this number lives, and was heard so many milliseconds ago.
    case numberInUse(Member, silenceMilliseconds: UInt64)
    case noSuchMember(number: UInt16)
    /// An observer cannot take the place of a node that votes.
    case needsVoter(number: UInt16)
    case unsafe(ConfigurationObjection)
    /// The node would be locked out. Nil: its version is not known, because there is no link to it.
    case outdated(number: UInt16, knows: UInt8?, wanted: UInt8)
}

extension MemberRefusal: CustomStringConvertible {
    package var description: String {
        switch self {
        case .notNow(let leader?): "node \(leader.number) leads"
        case .notNow(nil): "no leader can change the members at this moment. Try again"
        case .numberInUse(let member, let silence):
            "node \(member.id.number) is alive at \(member.peer) (heard \(silence) ms ago). Give this "
                + "machine another number, or stop that one first"
        case .noSuchMember(let number): "there is no node \(number)"
        case .needsVoter(let number):
            "node \(number) has a vote, and an observer cannot take its place. Join without --observer, or give "
                + "this machine another number"
        case .unsafe(.fragile(let voters, let silent)): Self.fragility(voters, silent)
        case .unsafe(let objection): "\(objection)"
        case .outdated(let number, let level?, let wanted):
            "node \(number) knows only cluster version \(level), not \(wanted). Install the newer latchd there first"
        case .outdated(let number, nil, _):
            "node \(number) has no link to the leader, so its version is not known. Start it, or remove "
                + "it: latchctl members remove \(number)"
        }
    }
}

extension MemberRefusal {
    private static func fragility(_ voters: [ServerID], _ silent: [ServerID]) -> String {
        func names(_ ids: [ServerID]) -> String {
            (ids.count == 1 ? "node " : "nodes ")
                + ids.map { "\($0.number)" }.joined(separator: " and ")
        }
        guard !voters.isEmpty else { return "it is the only node that votes" }
        let rest = "\(names(voters)) would remain, "
        return silent.isEmpty
            ? rest
                + "and could not stand one more loss. Add a node first: latchd --config FILE --join"
                + " (with the package: latchd-bootstrap DIRECTORY --join)"
            : rest + "and \(names(silent)) is silent. Replace \(names(silent)) first"
    }
}

/// The wishes whose entries are not committed yet.
struct MemberWishes {
    struct Waiting {
        let index: LogIndex
        let term: Term
        let reply: Reply<MemberAnswer>
    }

    private var waiting: [Waiting] = []
    var isEmpty: Bool { waiting.isEmpty }

    mutating func add(_ reply: Reply<MemberAnswer>, at index: LogIndex, in term: Term) {
        waiting.append(Waiting(index: index, term: term, reply: reply))
    }

    /// The wishes that are committed, and those of earlier terms, whose outcome is unknown here.
    mutating func takeDecided(_ raft: Raft) -> [(reply: Reply<MemberAnswer>, isCommitted: Bool)] {
        var decided: [(Reply<MemberAnswer>, Bool)] = []
        waiting.removeAll { wish in
            let isOver = raft.role != .leader || raft.currentTerm != wish.term
            guard isOver || wish.index <= raft.commitIndex else { return false }
            decided.append((wish.reply, !isOver))
            return true
        }
        return decided
    }

    mutating func removeAll() -> [Reply<MemberAnswer>] {
        defer { waiting = [] }
        return waiting.map(\.reply)
    }
}

/// The disks and addresses that members have announced.
struct Introductions {
    private var members: [ServerID: Member] = [:]
    /// Whether the log may say something else.
    var hasNews = false
    /// Whether the links may need other addresses.
    var hasNewAddresses = false

    mutating func note(_ member: Member) {
        guard member.disk != 0, members[member.id] != member else { return }
        members[member.id] = member
        hasNews = true
        hasNewAddresses = true
    }

    subscript(_ id: ServerID) -> Member? { members[id] }

    /// Forgets the servers that are neither members nor newer than `commitIndex`, and returns those
    /// that are newer.
    mutating func newcomers(
        to configuration: ClusterConfiguration, after commitIndex: LogIndex
    ) -> [Member] {
        members = members.filter { configuration[$0.key] != nil || $0.key.admittedAt > commitIndex }
        return members.values.filter { configuration[$0.id] == nil }
    }

    /// Whether the disk of `server` is known here, and not in `configuration`.
    func isMissing(_ server: ServerID, in configuration: ClusterConfiguration) -> Bool {
        configuration.members.contains { $0.disk == 0 && $0.id == server } && members[server] != nil
    }

    /// The same members with the disks and addresses that they announced. A disk never changes.
    func corrected(_ configuration: ClusterConfiguration) -> ClusterConfiguration {
        let corrected = configuration.members.map { member in
            guard let told = members[member.id], member.disk == 0 || member.disk == told.disk
            else { return member }
            var member = member.withAddresses(of: told)
            member.disk = told.disk
            return member
        }
        return configuration.with(members: corrected)
    }
}

// Changes of the members that people and joining nodes ask for.
extension LatchNode {
    /// Writes down the disks and addresses that members have announced. A new cluster also begins
    /// at the newest level here, before its first command.
    func writeIntroductions(at now: Instant) {
        // A follower keeps its news, and its role is the cheaper question for each turn.
        guard peers.introductions.hasNews, raft.role == .leader, isReadyToServe else { return }
        var next = peers.introductions.corrected(raft.configuration)
        if !acceptsCommands, raft.log.snapshotIndex == .zero {
            let known = next.members.compactMap { knownLevel(of: $0.id) }
            next.level = max(next.level, known.min() ?? 0)
        }
        if next == raft.configuration {
            peers.introductions.hasNews = false
        } else if raft.objection(to: next) == nil {
            raft.step(.reconfigure(next), at: now, into: &effects)
        }
    }

    func change(_ request: MemberRequest, _ reply: Reply<MemberAnswer>, at now: Instant) {
        guard isReadyToServe else {
            return refuse(
                reply, .notNow(leader: raft.leader == settings.server ? nil : raft.leader))
        }
        var next = raft.configuration
        switch request {
        case .join(let server):
            switch admission(of: server, at: now) {
            case .success(let configuration): next = configuration
            case .failure(let refusal): return refuse(reply, refusal)
            }
        case .remove(let number, let isForced):
            // A dead member and its successor have the same number until the successor votes.
            let leaving = raft.configuration.members.filter { $0.id.number == number }
            guard !leaving.isEmpty else { return refuse(reply, .noSuchMember(number: number)) }
            for var member in leaving {
                let isOnlyVoter = raft.configuration.voters == [member.id]
                if !isForced || isOnlyVoter, let objection = raft.objection(toRemoving: member.id) {
                    return refuse(reply, .unsafe(objection))
                }
                member.departure = isForced ? .forced : .wanted
                next = next.with(member)
            }
        case .resize(let count): next.wantedVoters = count
        case .raise(let level):
            for member in next.members {
                let known = knownLevel(of: member.id)
                if known ?? 0 >= level { continue }
                // The successor of a lost server takes its place within seconds.
                let isLeaving = next.members.contains { $0.succeeds(member) }
                return refuse(
                    reply,
                    isLeaving
                        ? .notNow(leader: nil)
                        : .outdated(number: member.id.number, knows: known, wanted: level))
            }
            next.level = max(level, next.level)
        }
        if next != raft.configuration {
            if let objection = raft.objection(to: next) {
                return refuse(
                    reply, objection == .notNow ? .notNow(leader: nil) : .unsafe(objection))
            }
            raft.step(.reconfigure(next), at: now, into: &effects)
        }
        requests.wishes.add(reply, at: raft.log.configurationIndex, in: raft.currentTerm)
    }

    /// The newest level that a member knows. Nil without a link to it.
    private func knownLevel(of server: ServerID) -> UInt8? {
        server == settings.server ? settings.level : transport.level(of: server)
    }

    /// The configuration with a new server. A node whose disk is lost gets a new id under its old
    /// number, unless the old server lives.
    private func admission(
        of server: Member, at now: Instant
    ) -> Result<ClusterConfiguration, MemberRefusal> {
        let namesakes = raft.configuration.members.filter { $0.id.number == server.id.number }
        if namesakes.contains(where: { $0.disk == server.disk }) {
            return .success(raft.configuration)
        }
        for namesake in namesakes {
            // This node is not among its followers.
            let follower = raft.status.followers.first { $0.id == namesake.id }
            let silence = follower.map { now.milliseconds(since: $0.lastHeard) } ?? 0
            guard silence <= settings.raft.electionTimeoutMilliseconds.upperBound else { continue }
            // A new leader counts the silence from its election, also for a dead member.
            guard follower?.matchIndex != .zero else { return .failure(.notNow(leader: nil)) }
            return .failure(.numberInUse(namesake, silenceMilliseconds: silence))
        }
        if server.kind == .observer, namesakes.contains(where: { $0.kind == .voter }) {
            return .failure(.needsVoter(number: server.id.number))
        }
        var member = server
        member.id = raft.nextID(for: server.id.number)
        // An observer that lost its disk must not get a vote, because `--observer` was forgotten.
        if !namesakes.isEmpty, namesakes.allSatisfy({ $0.kind == .observer }) {
            member.kind = .observer
        }
        // A node that fails between its admission and its first start asks again with a new disk.
        let abandoned = namesakes.filter { $0.kind != .voter }
        return .success(
            abandoned.reduce(raft.configuration) { $0.without($1.id) }.with(member))
    }

    private func refuse(_ reply: Reply<MemberAnswer>, _ refusal: MemberRefusal) {
        outbox.complete(reply, with: .refused(refusal))
    }

    /// Answers the wishes that are decided.
    func answerWishes() {
        guard !requests.wishes.isEmpty else { return }
        for (reply, isCommitted) in requests.wishes.takeDecided(raft) {
            if isCommitted {
                // This turn may have appended the next change already.
                outbox.complete(reply, with: .done(raft.log.configuration(at: raft.commitIndex)))
            } else {
                outbox.fail(reply, .outcomeUnknown)
            }
        }
    }
}

// MARK: - Addresses and links

extension Member {
    fileprivate func withAddresses(of other: Member) -> Member {
        var member = self
        (member.peer, member.client, member.status) = (other.peer, other.client, other.status)
        return member
    }
}

extension LatchNode {
    /// See ``NodeStatus/members``.
    var members: [Member] {
        let configuration = raft.configuration.members.map { member in
            let hint = peers.introductions[member.id] ?? address(of: member.id.number)
            guard let hint, peers.introductions[member.id] != nil || member.peer.isEmpty else {
                return member
            }
            return member.withAddresses(of: hint)
        }
        return configuration.filter { member in
            !configuration.contains { $0.succeeds(member) }
        }.sorted { $0.id.number < $1.id.number }
    }

    /// The addresses of a node in the file, or at the beginning of the cluster.
    private func address(of number: UInt16) -> Member? {
        tuning.addresses[number] ?? settings.members.first { $0.id.number == number }
    }

    /// Connects to the members in force, and to servers that are newer than this node's log.
    ///
    /// Addresses are hints: what the peer said last, what the log says, what the file says.
    func connectToMembers() {
        let index: LogIndex = askRaft { $0.log.configurationIndex }
        guard index != peers.linkedIndex || peers.introductions.hasNewAddresses else { return }
        let isCommitted = index <= raft.commitIndex
        peers.linkedIndex = isCommitted ? index : nil
        let isSame = peers.linked.map { $0 == (configuration, isCommitted) } ?? false
        guard !isSame || peers.introductions.hasNewAddresses else { return }
        let (before, now) = (
            peers.linked?.configuration[settings.server], raft.configuration[settings.server]
        )
        if before?.kind == .learner, now?.kind == .voter { logger.notice("this node votes now") }
        peers.linked = (raft.configuration, isCommitted)
        committed.rank = raft.configuration.members.firstIndex { $0.id == settings.server } ?? 0
        peers.introductions.hasNewAddresses = false
        let newcomers = peers.introductions.newcomers(
            to: raft.configuration, after: raft.commitIndex)
        // A server that replaces a lost one would find itself at that one's address.
        let others = (raft.configuration.members + newcomers)
            .filter { $0.id.number != settings.server.number }
        transport.connect(
            to: others.compactMap { member in
                let hints = [
                    peers.introductions[member.id], member, address(of: member.id.number),
                ]
                return PeerTransport.Peer(
                    id: member.id, endpoints: hints.compactMap { $0.flatMap { Endpoint($0.peer) } })
            }, level: raft.configuration.level)
        watchRivals()
        // The first lease of a level needs the new status for its ticket.
        if publication.status.raft.configuration.level != raft.configuration.level {
            publication.publish(currentStatus, leadership, at: self.now)
        }
    }
}
