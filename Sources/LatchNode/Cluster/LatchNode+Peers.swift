import Logging
import PeerTransport
import RaftCore

/// A node's knowledge of the other nodes, beside its Raft server.
struct Peers {
    var arrivals: Arrivals = Arrivals()
    var envelopesAfterPersist: [(id: PersistID, envelopes: [Envelope])] = []
    var route: LeaderRoute = LeaderRoute()
    var introductions: Introductions = Introductions()
    /// The members to which the links go, and whether their configuration was committed.
    var linked: (configuration: ClusterConfiguration, isCommitted: Bool)?
    /// The index of that configuration, if it is committed. No other can then have this index.
    var linkedIndex: LogIndex?
    var digests: DigestLedger
    var rivalWatch: RivalWatch = RivalWatch()
}

// Events and frames of peers.
extension LatchNode {
    /// Handles an event of the transport. Frames wait for the next turn, which starts at the end of
    /// their batch.
    func handle(_ event: PeerEvent) {
        switch event {
        case .received(let frame, let server):
            peers.arrivals.frames.append((frame, server))
        case .batchEnded:
            schedule.peerWasHeard()
            turn()
        case .introduced(let member):
            peers.introductions.note(member)
            queueTurn()
        case .dismissed(let reason):
            // A node that follows a leader is a member. Then the other one is wrong: perhaps it
            // lost its disk and began a cluster of its own.
            if !isCurrent(at: now) { halt(.outlived(reason)) }
        case .linkUp(let server):
            logger.info("link up", metadata: ["peer": "\(server)"])
            record(.linkUp(server))
            peers.arrivals.inputs.append(.peerReachable(server))
            peers.route.linkUp(to: server)
            queueTurn()
        case .linkDown(let server):
            logger.info("link down", metadata: ["peer": "\(server)"])
            meters.linksLost += 1
            if watch.difference?.peer == server { watch.difference = nil }
            record(.linkDown(server))
        case .unreachable(let server):
            // The transport warns of a missing link, at longer and longer intervals.
            logger.debug("peer refuses connections", metadata: ["peer": "\(server)"])
            peers.arrivals.inputs.append(.peerUnreachable(server))
            turn()
        case .handshakeRefused(let server, let reason):
            logger.warning(
                "handshake refused",
                metadata: [
                    "peer": "\(server.map(String.init(describing:)) ?? "?")", "reason": "\(reason)",
                ])
        case .outlived(_, let reason):
            // Old nodes that return together must stop before they elect a leader. A node that has
            // known a leader only warns, so that a mistaken recovery does not stop running nodes.
            if !life.hasKnownLeader { halt(.outlived(reason)) }
        case .handshakeUnfinished(let server, let reason):
            logger.warning(
                "connection closed before the end of its handshake",
                metadata: [
                    "peer": "\(server.map(String.init(describing:)) ?? "?")", "reason": "\(reason)",
                ])
        case .rivals(let rivals):
            peers.rivalWatch.met = rivals
            watchRivals()
            queueTurn()
        case .trouble(let trouble, let milliseconds):
            warn(about: trouble, lasting: milliseconds)
        case .troubleIsOver(let trouble, let milliseconds):
            logger.notice(
                "over: \(trouble.kind.message)",
                metadata: ["peer": "\(trouble.peer)", "seconds": "\(milliseconds / 1_000)"])
        case .protocolViolation(let server, let reason):
            logger.warning(
                "peer broke the protocol",
                metadata: [
                    "peer": "\(server.map(String.init(describing:)) ?? "?")", "reason": "\(reason)",
                ])
        }
    }

    func receive(_ frame: PeerFrame, from server: ServerID, at now: Instant) {
        switch frame {
        case .raft(let message):
            // This node would lead before it can serve. The leader stays, or asks again.
            if case .timeoutNow = message.body, !committed.isApplied { return }
            let heard: Message = isBacklogFull ? message.withoutLog : message
            raft.step(.received(heard), at: now, into: &effects)
            updateFreshness(from: message, at: now)
        case .proposals(let forwarded):
            acceptForwarded(forwarded, from: server)
        case .proposalsRefused(let refused):
            handleRefusal(refused, at: now)
        case .readIndexRequest(let number):
            let id = ReadID(requests.reads.begin(number, of: server))
            raft.step(.read(id), at: now, into: &effects)
        case .readIndexReply(let reply):
            requests.reads.resolve(reply.number, reply.index)
            if reply.index == nil { peers.route.pause(at: now) }
        case .renewalsPromised(let promised):
            requests.promised.append(promised)
        case .stateDigest(let index, let digest):
            judge(peers.digests.compare(digest, of: server, at: index, among: raft.configuration))
        }
    }
}

extension Message {
    /// Turns AppendEntries into a heartbeat that says nothing about the log, as during a snapshot.
    /// The leader's window then fills. A later mismatch makes it send the entries again.
    fileprivate var withoutLog: Message {
        guard case .appendEntries(let append) = body else { return self }
        let heartbeat = AppendEntries(
            prevLogIndex: .zero, prevLogTerm: .zero, entries: [], leaderCommit: append.leaderCommit,
            readRound: append.readRound, expectsReply: append.expectsReply)
        return Message(from: from, term: term, body: .appendEntries(heartbeat), promised: promised)
    }
}
