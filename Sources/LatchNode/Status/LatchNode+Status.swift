import LatchMachine
import Logging
import NIOCore
import RaftCore
import Sockets

// The status that a node reports.
extension LatchNode {
    /// The node's status a moment ago, for any thread. ``NodeRequest/status(_:)`` asks for the
    /// current one. A node whose loop has not turned for long counts as not ready.
    package var status: NodeStatus {
        var status = publication.status
        let bound = 2 * settings.raft.electionTimeoutMilliseconds.upperBound
        if now.milliseconds(since: status.moment) > bound, status.readiness == .ready {
            status.readiness = .notReady
        }
        return status
    }

    /// Calls `observer` on the node's loop with every change of readiness, beginning with the
    /// current one.
    package func observeReadiness(_ observer: @escaping @Sendable (Readiness) -> Void) {
        loop.execute { [self] in publication.observe(observer) }
    }

    /// The current status. Use it on `loop` only.
    var currentStatus: NodeStatus {
        let machine: LatchMachine = machine
        let voters: [ServerID] = raft.log.configuration(at: raft.commitIndex).voters
        return NodeStatus(
            raft: raft.status, sessions: machine.sessionCount, leases: machine.leaseCount,
            acquisitions: machine.acquisitionCount, renewalsPerSecond: machine.renewalsPerSecond,
            holders: machine.holderCount, primitives: machine.primitiveCount,
            subscribers: watchers.subscribers.count, pendingCalls: requests.shownCount,
            lastApplied: machine.lastApplied,
            logTimeMilliseconds: machine.logTimeMilliseconds, digest: machine.digest,
            uptimeMilliseconds: now.milliseconds(since: publication.started),
            connectedPeers: raft.configuration.members.map(\.id).filter {
                $0 != settings.server && transport.isConnected($0)
            },
            readiness: leadership.readiness, moment: now, members: members,
            tuning: tuning, file: life.file, problems: problems(at: now),
            rivalry: peers.rivalWatch.rivalry,
            keys: machine.keyCount, keyWatches: watchers.keys.count,
            storedBytes: (raft.snapshot?.data.count ?? 0) + raft.log.payloadBytes,
            hasCommittedVote: voters.contains(settings.server), hasFiles: watch.lostFile == nil,
            syncMilliseconds: meters.syncMilliseconds)
    }
}
