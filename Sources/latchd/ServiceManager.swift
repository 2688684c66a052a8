import Foundation
import LatchNode
import NIOCore
import RaftCore
import Sockets
import Synchronization

/// Reports the node's state to the service manager, by the protocol of sd_notify(3): datagrams to
/// the socket in `NOTIFY_SOCKET`.
///
/// - `READY=1` says that this node can decide calls, so that a rolling upgrade can continue with
///   the next node. After ``patience`` it is sent even without a majority, because the nodes of a
///   new cluster wait for each other. A learner that is about to vote waits for that.
/// - `WATCHDOG=1` is sent only after the node's loop has answered a question. So the manager
///   notices a node that hangs.
///
/// The node works on if a message is lost.
final class ServiceManager: Sendable {
    /// The state that the manager already knows.
    private struct Told {
        var isReady = false
        var isStopping = false
        var status = ""
    }

    /// The time after which READY is sent even without a majority.
    static let patience = TimeAmount.seconds(10)
    /// The interval between updates of STATUS.
    static let statusInterval = TimeAmount.seconds(1)

    private let socket: NotifySocket
    /// The interval at which the manager expects a sign of life from the node's loop. Nil: never.
    let watchdog: TimeAmount?
    private let told = Mutex(Told())

    /// - Parameter environment: the process's `NOTIFY_SOCKET`, `WATCHDOG_USEC` and `WATCHDOG_PID`.
    /// - Returns: Nil if there is no service manager, or its socket does not work.
    init?(environment: [String: String] = ProcessInfo.processInfo.environment) {
        guard let path = environment["NOTIFY_SOCKET"], let socket = NotifySocket(path) else {
            return nil
        }
        self.socket = socket
        watchdog = Self.watchdog(environment)
    }

    /// Returns half of the time that the manager allows, as sd_watchdog_enabled(3) recommends.
    private static func watchdog(_ environment: [String: String]) -> TimeAmount? {
        let own = String(ProcessInfo.processInfo.processIdentifier)
        if let owner = environment["WATCHDOG_PID"], owner != own { return nil }
        guard let limit = environment["WATCHDOG_USEC"].flatMap({ Int64($0) }), limit >= 2,
            limit <= Int64.max / 1_000
        else { return nil }
        return .microseconds(limit / 2)
    }

    /// Reports the state of `node` until ``stopping()``. Call this after the ports are open.
    func attend(_ node: LatchNode, patience: TimeAmount = ServiceManager.patience) {
        let began = node.loop.now
        let interval = min(watchdog ?? Self.statusInterval, Self.statusInterval)
        node.loop.scheduleRepeatedTask(initialDelay: .zero, delay: interval) { [self] task in
            guard !told.withLock({ $0.isStopping }) else { return task.cancel() }
            let isPatient = node.loop.now - began < patience
            node.submit(
                .status(Reply(on: node.loop) { self.take($0, of: node, isPatient: isPatient) }),
                from: .unchecked)
        }
        // Report readiness at once, not only at the next interval.
        node.observeReadiness { [self, weak node] readiness in
            if readiness == .ready, node?.status.awaitsVote == false { tell([], isReady: true) }
        }
    }

    /// Reports that the node stops. No report follows.
    func stopping() {
        told.withLock { told in
            guard !told.isStopping else { return }
            told.isStopping = true
            socket.send("STOPPING=1\nSTATUS=stopping: hands leadership over")
        }
    }

    /// Handles the answer of the node's loop. A node that is too busy to answer the question is
    /// alive too.
    private func take(
        _ result: Result<NodeStatus, NodeFailure>, of node: LatchNode, isPatient: Bool
    ) {
        let pulse = watchdog == nil ? [] : ["WATCHDOG=1"]
        guard case .success(let status) = result else { return tell(pulse, isReady: false) }
        // The manager kills a service whose start takes too long.
        let waits: Bool = status.awaitsVote && status.uptimeMilliseconds < 60_000
        tell(
            pulse, status: Self.line(status, members: status.members.count),
            isReady: (status.readiness == .ready || !isPatient) && !waits)
    }

    /// Sends the changes since the last report. Unsent changes are sent at the next interval.
    private func tell(_ lines: [String], status: String? = nil, isReady: Bool) {
        told.withLock { told in
            guard !told.isStopping else { return }
            var next = told
            var lines = lines
            if isReady, !told.isReady {
                next.isReady = true
                lines.append("READY=1")
            }
            if let status, status != told.status {
                next.status = status
                lines.append("STATUS=\(status)")
            }
            if !lines.isEmpty, socket.send(lines.joined(separator: "\n")) { told = next }
        }
    }

    /// Returns the line for `systemctl status`. It contains no numbers that change all the time.
    static func line(_ status: NodeStatus, members: Int) -> String {
        let links = members > 1 ? "; \(status.connectedPeers.count) of \(members - 1) links up" : ""
        let term = "Raft term \(status.raft.currentTerm)\(links)"
        if let problem = status.problems.first, problem.kind != .slow, !status.isSound {
            return "not ready: a problem with \(problem.kind.rawValue), \(term)"
        }
        guard status.readiness == .ready, let leader = status.raft.leader else {
            return "not ready: no leader within reach, \(term)"
        }
        if status.awaitsVote { return "not ready: waits for its vote, \(term)" }
        return status.raft.role == .leader
            ? "ready: leads in \(term)" : "ready: follows node \(leader) in \(term)"
    }
}
