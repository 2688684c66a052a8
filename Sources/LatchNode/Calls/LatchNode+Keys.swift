import LatchMachine
import Logging
import NIOCore
import RaftCore
import Sockets
import Synchronization

// The calls of etcd's API: their way into the node.
extension LatchNode {
    func accept(_ request: KeyRequest, of caller: Caller, at now: Instant, _ deadline: Instant) {
        switch request {
        case .renew(let id, let sink):
            // A node that is behind may not know the lease yet. Then the machine looks it up.
            let lease = ask { $0.lease(withID: id, for: caller.name) }
            let reply = keyRenewal(id, sink, of: caller, since: now)
            let next: NodeRequest =
                lease.map { .renew(Renewal(lease: $0), reply) }
                ?? .command(.keyed(.renew(id)), sink)
            accept(Submission(request: next, caller: caller), at: now, deadline)
        case .readLocally(let query, let sink):
            pace(.read(query, caller: caller.name), sink, until: deadline)
        case .progress(let sink):
            outbox.complete(
                sink,
                with: watchers.keys.hasLaggards
                    ? .failed(.overloaded("watches are behind")) : result(.done))
        case .watch(let sink):
            begin(sink, for: caller.name)
        }
    }

    /// Draws the id of a lease whose client has chosen none. The machine would give the same ids in
    /// a cluster that was set up anew, and an old client would then renew a new client's lease.
    func withLeaseID(_ command: KeyCommand) -> KeyCommand {
        guard case .grant(0, let seconds, let isLong) = command else { return command }
        // It is positive, and far from the small ids that people choose.
        return .grant(KeyLeaseID(1 << 62 | ids.next() >> 2), seconds: seconds, isLong: isLong)
    }

    /// Logs a limit that the text of a refusal cannot name, at most once a second. Any thread may
    /// call this.
    package func report(limit: String) {
        let moment: UInt64 = now.milliseconds
        guard moment >= publication.nextLimitReport.load(ordering: .relaxed) else { return }
        publication.nextLimitReport.store(moment + 1_000, ordering: .relaxed)
        logger.warning("refused for a limit", metadata: ["limit": "\(limit)"])
    }

    func answer(_ query: KeyQuery, for caller: String?) -> NodeResult {
        ask { .answer($0.answer(query, for: caller), index: $0.lastApplied) }
    }

    /// An answer of the node itself, at the revision that it has applied.
    func result(_ answer: KeyAnswer) -> NodeResult {
        ask { .answer(.keyed(answer, revision: $0.revision), index: $0.lastApplied) }
    }

    // MARK: Rights

    /// Refuses a request for lack of a right. etcd refuses a call that needs a majority only after
    /// that has answered, and so its clients take the refusal for a sign of health.
    func refuse(_ request: NodeRequest, _ denial: Denial, at now: Instant, _ deadline: Instant) {
        guard request.isDeniedWithQuorum, let sink = request.caller else {
            return request.refuse(.denied(denial))
        }
        let confirmed = Relay(for: sink) { result in
            if case .failed = result { return sink.complete(result) }
            sink.complete(.failed(.denied(denial)))
        }
        let read = NodeRequest.read(.keyed(.nothing), confirmed)
        accept(Submission(request: read, caller: .unchecked), at: now, deadline)
    }

}

extension NodeRequest {
    /// A keep-alive is left out: its holder must learn at once that the lease will end.
    fileprivate var isDeniedWithQuorum: Bool {
        if case .command(.keyed(.renew), _, _) = self { return false }
        if case .command(.keyed, _, _) = self { return true }
        return if case .read(.keyed, _) = self { true } else { false }
    }
}
