import LatchMachine
import Logging
import PeerTransport
import RaftCore

// The work of a node that leads, and the detection of changes in leadership.
extension LatchNode {
    /// Whether client commands may enter the log. The log first gets the members and their disks.
    /// After that, every node refuses a member with another disk.
    var acceptsCommands: Bool {
        !peers.introductions.isMissing(settings.server, in: configuration)
    }

    /// Whether the next command would be the first of a cluster that draws the prefix of its ids.
    var lacksIDPrefix: Bool { ask { $0.isNew } && raft.configuration.level >= 3 }

    /// Whether a renewal that an earlier leader has promised may be lost.
    private var owesGrace: Bool {
        askRaft { $0.lacksPromisedCommand && $0.configuration.level >= Forecaster.level }
    }

    /// Whether the leader's first command must come before those of clients, and has not come.
    var awaitsFirstCommand: Bool {
        !duties.hasBegun(raft.currentTerm) && (lacksIDPrefix || owesGrace)
    }

    /// Adds that grace and that prefix to the first command. Ids stay below 2⁶³.
    private func completed(_ command: Command) -> Command {
        guard case .leaderElected(let grace, _) = command else { return command }
        return .leaderElected(
            graceMilliseconds: owesGrace ? max(grace, machine.graceForPromisesMilliseconds) : grace,
            idPrefix: lacksIDPrefix ? UInt16(ids.draw(from: 1...32_767)) : 0)
    }

    /// Does the work of a serving leader in each turn: log time runs, and the leader proposes its
    /// own commands.
    func proposeDuties(at now: Instant) {
        guard leadership.isServing, isReadyToServe, !isTransferring else { return }
        let logTime = duties.clock.advance(to: now)
        if !askRaft({ $0.isLeadingUnheard(at: now) }) {
            committed.freshness.leaderReported(committed: raft.commitIndex.rawValue, at: now)
        }
        // The first command depends on the level, which a new cluster writes with its members.
        // A command that a full backlog holds back would enter the log out of date.
        guard acceptsCommands, !isBacklogFull else { return }
        // An expiry would give a latch to the next in line.
        let due = duties.commandsDue(
            in: raft.currentTerm, at: now, logTimeMilliseconds: logTime, for: &machine,
            mayExpire: !peers.route.isPaused(at: now) && !peers.rivalWatch.rivalry.standsBack)
        for (duty, plain) in due {
            let command: CommandEnvelope = atClusterLevel(CommandEnvelope(completed(plain)))
            let number = requests.calls.takeNumber()
            duties.proposed(duty, number: number)
            // The first command of a term comes before this turn's client commands: see
            // `awaitsFirstCommand`.
            proposals.addDuty(
                (settings.server, number, raft.currentTerm, command.level, command.encoded()),
                isFirst: duty == .leaderElected)
        }
    }

    /// Notices changes of role, term and leader after the effects were executed.
    func followLeadership(at now: Instant) {
        let (role, term, leader) = (raft.role, raft.currentTerm, raft.leader)
        let isNewTerm: Bool = term != leadership.term
        let gained = role == .leader && (leadership.role != .leader || isNewTerm)
        if gained { peers.introductions.hasNews = true }
        if leader != leadership.leader || isNewTerm {
            recordLeadership(role, term, leader)
            requests.reads.restartUnconfirmed()
            peers.route.leaderChanged()
            logger.info(
                "leadership",
                metadata: [
                    "term": "\(term)", "role": "\(role)",
                    "leader": "\(leader.map(String.init(describing:)) ?? "none")",
                ])
            if leader != nil {
                life.hasKnownLeader = true
                queueTurn()
            }
        }
        if role != .leader || gained { duties.termEnded() }
        leadership.role = role
        leadership.term = term
        leadership.leader = leader
        // All entries of earlier terms are applied, so log time continues from their last stamp.
        let serves = role == .leader && isReadyToServe && hasAppliedInTerm
        if serves, !leadership.isServing || gained {
            duties.clock.start(from: machine.logTimeMilliseconds, at: now)
            queueTurn()
        } else if !serves, leadership.isServing {
            duties.clock.stop()
        }
        leadership.isServing = serves
        leadership.isInTouch =
            role == .leader
            ? serves : isCurrent(at: now) && leader.map { transport.isConnected($0) } == true
        let isReady =
            leadership.isInTouch && !isDiskBehind(at: now) && !peers.rivalWatch.rivalry.standsBack
        leadership.readiness = life.isStopping ? .stopping : isReady ? .ready : .notReady
    }

    /// The moment at which a serving leader may next have a command of its own.
    func nextDuty(at now: Instant) -> Instant? {
        guard leadership.isServing, !isTransferring, !peers.rivalWatch.rivalry.standsBack
        else {
            return nil
        }
        let term = raft.currentTerm
        let (next, needsSweep): (UInt64?, Bool) = ask { ($0.nextExpiryMilliseconds, $0.needsSweep) }
        let expiry = next.flatMap { duties.moment(ofExpiryAfter: $0, in: term) }
        let isSweepDue = needsSweep && duties.maySweep(in: term)
        guard let moment = isSweepDue ? now : expiry else { return nil }
        // After a refusal the log is full, so there is no hurry.
        return max(max(moment, peers.route.pausedUntil ?? now), now.advanced(byMilliseconds: 1))
    }
}
