import LatchMachine
import RaftCore
import Sockets

// The answers to the grants and keep-alives of etcd's API.

extension LatchNode {
    /// The answer "alive" with the seconds that are left of a TTL, which may be none.
    ///
    /// etcd's clients count from the arrival of the answer. The lease counts from its entry, which
    /// came after `start`. A delay below half a second is taken from the margin of the lease,
    /// so that a busy node does not halve the shortest TTL.
    private func alive(
        _ id: KeyLeaseID, seconds: UInt64, since start: Instant, at index: UInt64
    ) -> NodeResult {
        let spent: UInt64 = (now.milliseconds(since: start) + 500) / 1_000
        let answer = KeyAnswer.alive(id, seconds: seconds - min(seconds, spent))
        return .answer(.keyed(answer, revision: index), index: index)
    }

    /// Passes on the answer to a command that promises a TTL.
    ///
    /// - Parameter command: As the client has sent it.
    func leaseReply(
        to command: KeyCommand, _ sink: any ReplySink, of caller: Caller, since start: Instant
    ) -> Relay {
        Relay(for: sink) { [self] result in
            guard case .answer(.keyed(let answer, _), let index) = result else {
                return sink.complete(result)
            }
            if case .alive(let id, let seconds) = answer {
                sink.complete(alive(id, seconds: seconds, since: start, at: index))
            } else if case .grant(0, _, _) = command, answer == .refused(.leaseExists) {
                // The node draws another id.
                submit(.command(.keyed(command), sink), from: caller)
            } else {
                sink.complete(result)
            }
        }
    }

    /// Turns the shared renewal of a lease into the answer to a keep-alive.
    func keyRenewal(
        _ id: KeyLeaseID, _ sink: any ReplySink, of caller: Caller, since start: Instant
    ) -> Relay {
        // Some clients give a lease up after one slow keep-alive.
        Relay(for: sink, longestDelayMilliseconds: 50) { [self] result in
            guard case .lease(let report) = result else { return sink.complete(result) }
            // The id may belong to a newer lease, which this node did not know yet.
            guard report.losses != nil else {
                return submit(.command(.keyed(.renew(id)), sink), from: caller)
            }
            let seconds = KeyCommand.seconds(ofTimeout: report.timeoutMilliseconds)
            sink.complete(alive(id, seconds: seconds, since: start, at: report.index))
        }
    }
}

extension KeyCommand {
    var promisesTTL: Bool {
        switch self {
        case .grant, .renew: true
        case .revoke, .transact: false
        }
    }
}
