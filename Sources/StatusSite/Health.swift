package import LatchNode
import NIOCore
import RaftCore
import Sockets

/// The result of four separate checks: whether the node's loop answers, whether the node takes
/// calls, whether it has a majority, and whether it makes progress.
package struct Health: Sendable, Equatable {
    /// The result of one check.
    package struct Check: Sendable, Equatable {
        package let name: Name
        package let passes: Bool
        /// The reason, as a text for the user.
        package let reason: String
    }

    /// The checks, in the order of the output.
    package enum Name: String, Sendable, CaseIterable {
        /// The node's loop answers.
        case alive
        /// The node can decide calls: it leads, or it has a link to the leader and keeps up.
        case ready
        /// The leader hears a majority of the members.
        case quorum
        /// No work waits too long for the disk or for a majority.
        case progress
    }

    /// The time in which the node's loop must answer. After it the node counts as dead.
    static let patience = TimeAmount.seconds(1)
    static let silence = "the node did not answer within \(patience.nanoseconds / 1_000_000) ms"

    /// A leader does not count a peer that it has not heard for this time.
    private static let boundMilliseconds: UInt64 = 2_000

    package let checks: [Check]

    /// Whether all checks pass.
    package var passes: Bool { checks.allSatisfy(\.passes) }

    /// Whether clients should come here. A lack of progress alone keeps none away: all nodes share
    /// it, and they still confirm renewals.
    var takesClients: Bool { failing.allSatisfy { $0 == .progress } }

    /// The names of the checks that fail.
    package var failing: [Name] { checks.filter { !$0.passes }.map(\.name) }

    /// Judges a reading of the node. Nil means that the node's loop did not answer.
    package init(_ reading: NodeReading?) {
        guard let reading else {
            checks = Name.allCases.map { name in
                Check(
                    name: name, passes: false,
                    reason: name == .alive ? Self.silence : "not known")
            }
            return
        }
        checks = [
            Check(name: .alive, passes: true, reason: "the node answers"),
            Self.ready(reading.status),
            Self.quorum(reading.status),
            Self.progress(reading),
        ]
    }

    private static func entries(_ count: UInt64) -> String { counted(count, "entry", "entries") }

    private static func ready(_ status: NodeStatus) -> Check {
        let text: String
        switch status.readiness {
        case .ready where status.awaitsVote:
            return Check(name: .ready, passes: false, reason: "a learner that waits for its vote")
        case .ready where status.hasFiles: text = "calls are decided"
        case .stopping: text = "the node is stopping"
        case .notReady where status.rivalry.standsBack: text = status.rivalry.reason
        case .ready, .notReady:
            text =
                if let stuck = status.problems.first(where: { [.disk, .commit].contains($0.kind) })
                {
                    stuck.text
                } else if status.raft.role == .leader, !status.raft.isReadyToServe {
                    "elected, but nothing is committed in its Raft term yet"
                } else if status.raft.role == .leader {
                    "elected, but has applied \(grouped(status.lastApplied)) of "
                        + entries(status.raft.commitIndex.rawValue)
                } else if let leader = status.raft.leader, status.connectedPeers.contains(leader) {
                    "has applied \(entries(status.lastApplied)), and not caught up with the "
                        + "leader, node \(leader)"
                } else if let leader = status.raft.leader {
                    "no link to the leader, node \(leader)"
                } else {
                    "no leader is known"
                }
        }
        return Check(name: .ready, passes: status.isSound, reason: text)
    }

    private static func quorum(_ status: NodeStatus) -> Check {
        let voters = status.raft.configuration.voters
        let members = voters.count
        let needed = members / 2 + 1
        guard status.raft.role == .leader else {
            let leader = status.raft.leader
            return Check(
                name: .quorum, passes: leader != nil,
                reason: leader.map { "node \($0) leads" }
                    ?? "nobody leads: \(needed) of \(counted(members, "member is", "members are")) needed"
            )
        }
        let followers = status.raft.followers.count { follower in
            voters.contains(follower.id)
                && status.moment.milliseconds(since: follower.lastHeard) <= boundMilliseconds
        }
        let heard = 1 + followers
        return Check(
            name: .quorum, passes: heard >= needed,
            reason: "\(heard) of \(counted(members, "member", "members")) heard, \(needed) needed")
    }

    private static func progress(_ reading: NodeReading) -> Check {
        let last = reading.status.raft.lastLogIndex.rawValue
        let applied = reading.status.lastApplied
        let trouble: String? =
            if let disk = reading.status.problems.first(where: { $0.kind == .disk }) {
                disk.text
            } else if reading.commitWaitMilliseconds > reading.longestWaitMilliseconds {
                counted(last - min(last, applied), "entry has", "entries have")
                    + " waited \(reading.commitWaitMilliseconds) ms for a majority"
            } else {
                nil
            }
        return Check(
            name: .progress, passes: trouble == nil,
            reason: trouble ?? "applied \(grouped(applied)) of \(entries(last))")
    }

    /// Returns the answer of `/readyz`. It lists all checks if `verbose` is true, else only those
    /// that fail.
    func text(verbose: Bool) -> String {
        var lines = checks.filter { verbose || !$0.passes }
            .map { "[\($0.passes ? "+" : "-")]\($0.name.rawValue): \($0.reason)" }
        lines.append(
            takesClients
                ? "ready" : "not ready: \(failing.map(\.rawValue).joined(separator: ", "))")
        return lines.joined(separator: "\n") + "\n"
    }
}
