package import LatchMachine
import NIOCore
import RaftCore

/// The state that one node has applied. It may be old, but needs no majority.
package struct LocalState: Sendable {
    package let machine: LatchMachine
    package let elections: [LeaderTerm]
    /// See ``NodeReading/ageMilliseconds``.
    package let ageMilliseconds: UInt64?
    /// Whether the node keeps up with a leader.
    package let isCurrent: Bool
    package let wallMilliseconds: UInt64

    /// Judges by the leader's wall clock in the last applied entry. While jobs exist, an entry
    /// comes every second. This node's clock may be wrong, or past a success that it has not seen.
    package func violations(of job: JobView) -> [JobViolation] {
        job.violations(atWallTime: elections.last?.lastMilliseconds ?? 0)
    }
}

// Readings for status pages and metrics. The node's loop answers with copies.
extension LatchNode {
    /// Reads the node's numbers. Waits for the loop.
    package func read() async throws -> NodeReading {
        try await loop.submit { [self] in
            meters.refusals = gate.refusals
            return NodeReading(
                status: currentStatus, meters: meters, diskWaitMilliseconds: diskWait(at: now),
                commitWaitMilliseconds: commitWait(at: now),
                longestWaitMilliseconds: longestCommitWait,
                ageMilliseconds: age(at: now), nanoseconds: loop.now.uptimeNanoseconds)
        }.get()
    }

    /// At most `limit` latches after `after`, as this node has applied them. They may be old, but
    /// need no majority. This takes time on the node's loop, so `limit` should be a few hundred.
    package func localLatches(
        namespace: String? = nil, prefix: String = "", after: PrimitiveName?, limit: Int
    ) async throws -> [LatchView] {
        try await loop.submit { [self] in
            machine.latches(namespace: namespace, prefix: prefix, after: after, limit: limit)
        }.get()
    }

    /// Shares the state, so the next change copies the part that it touches. Waits for the loop.
    package func localState() async throws -> LocalState {
        try await loop.submit { [self] in
            LocalState(
                machine: machine, elections: committed.elections.all, ageMilliseconds: age(at: now),
                isCurrent: isCurrent(at: now), wallMilliseconds: settings.wallClock())
        }.get()
    }

    /// Notes a backup of the state at `time`, in milliseconds since 1970. Any thread may call it.
    package func noteBackup(at time: UInt64) {
        loop.execute { [self] in
            // A time in the future would keep the alert quiet.
            let newest: UInt64 = max(meters.backupMilliseconds, time)
            meters.backupMilliseconds = min(newest, settings.wallClock())
        }
    }

    /// Records an event for operators. Call it on `loop`.
    func record(_ event: NodeEvent) {
        meters.append(event, at: loop.now.uptimeNanoseconds)
    }

    /// Counts and records a change of term or leader. `leadership` still has the previous values.
    func recordLeadership(_ role: Role, _ term: Term, _ leader: ServerID?) {
        if let leader, leader != meters.lastLeader {
            meters.lastLeader = leader
            meters.leaderChanges += 1
        }
        record(.leadership(role: role, term: term, leader: leader))
    }
}
