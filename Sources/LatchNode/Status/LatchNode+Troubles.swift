import LatchMeters
import Logging
import NIOCore
import PeerTransport
import RaftCore

// Warnings about troubles that would otherwise be silent. A warning comes after some seconds, and
// then less and less often. One more message says that the trouble is over.
extension LatchNode {
    func warn(about trouble: PeerTrouble, lasting milliseconds: UInt64) {
        logger.warning(
            "\(trouble.kind.message)",
            metadata: [
                "peer": "\(trouble.peer)", "address": "\(trouble.endpoint)",
                "reason": "\(trouble.reason)", "check": "\(trouble.kind.advice)",
                "seconds": "\(milliseconds / 1_000)",
            ])
    }

    /// Notes the end of a part of this turn.
    func lap(_ part: SlowTurns.Part) { slowTurns.end(part, at: loop.now) }

    /// Counts a turn, and logs those that made peers and clients wait. They also happen if the
    /// machine is short of processors or memory.
    func countTurn() {
        let end: NIODeadline = loop.now
        meters.turns.record((end - slowTurns.began).nanoseconds.magnitude)
        guard let report = slowTurns.endTurn(at: end) else { return }
        logger.notice(
            "slow turns",
            metadata: [
                "count": "\(report.count)", "cause": "\(report.cause)",
                "longest_ms": "\(report.duration.nanoseconds / 1_000_000)",
                "cpu_ms": "\(report.work.nanoseconds / 1_000_000)",
            ])
    }

    func warnIfLeaderless(at now: Instant) {
        switch meters.leaderless.look(isThere: raft.leader == nil, at: now.milliseconds) {
        case .lasts(let milliseconds):
            logger.warning(
                "no leader",
                metadata: [
                    "reason": "\(reasonForNoLeader)", "seconds": "\(milliseconds / 1_000)",
                ])
        case .isOver(let milliseconds):
            logger.notice("over: no leader", metadata: ["seconds": "\(milliseconds / 1_000)"])
        case nil: break
        }
    }

    private var reasonForNoLeader: String {
        let members = raft.configuration.voters
        let connected = members.filter { $0 != settings.server && transport.isConnected($0) }
        let majority = raft.configuration.majority
        if peers.rivalWatch.rivalry.standsBack { return peers.rivalWatch.rivalry.reason }
        if raft.isLeftOut {
            return "other nodes have one, but this node does not hear it: check the links to it"
        }
        guard connected.count + 1 < majority else {
            return "enough nodes are connected, but they elect none: compare their logs"
        }
        let missing = members.filter { $0 != settings.server && !connected.contains($0) }
        return
            "an election needs \(majority) of \(members.count) nodes, and this one is not connected "
            + "to \(missing.map(\.description).joined(separator: ", "))"
    }
}

extension PeerTrouble.Kind {
    fileprivate var advice: String {
        switch self {
        case .noLink:
            "does latchd run there, does it listen on that address (key listen), does a firewall let "
                + "the port through?"
        case .notDialled: "the log of that node says why it cannot connect to this one"
        case .listensOnLoopback:
            "write listen: {peer: \"0.0.0.0:PORT\", client: \"0.0.0.0:PORT\"}, or correct this "
                + "machine's name in /etc/hosts"
        case .clockDiffers:
            "the time service (NTP) of both machines; histories and logs show wrong times until then"
        }
    }

    var message: String {
        switch self {
        case .noLink: "no link to a peer"
        case .notDialled: "a peer does not connect to this node"
        case .listensOnLoopback: "other machines cannot connect to this node"
        case .clockDiffers: "a peer's clock differs"
        }
    }
}
