import LatchMachine
import Logging
import NIOCore
import RaftCore
import Sockets
import Synchronization

// The calls of etcd's API: their way into the node, and their rights.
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
        guard moment >= nextLimitReport.load(ordering: .relaxed) else { return }
        nextLimitReport.store(moment + 1_000, ordering: .relaxed)
        logger.warning("refused for a limit", metadata: ["limit": "\(limit)"])
    }

    func answer(_ query: KeyQuery, for caller: String?) -> NodeResult {
        ask { .answer($0.answer(query, for: caller), index: $0.lastApplied) }
    }

    /// An answer of the node itself, at the revision that it has applied.
    func result(_ answer: KeyAnswer) -> NodeResult {
        ask { .answer(.keyed(answer, revision: $0.revision), index: $0.lastApplied) }
    }

    /// Asks the machine in its place. Swift would copy it for a question that only borrows it.
    func ask<Value>(_ question: (inout LatchMachine) -> Value) -> Value { question(&machine) }

    // MARK: Rights

    /// Refuses a request for lack of a right. etcd refuses a call that needs a majority only after
    /// that has answered, and so its clients take the refusal for a sign of health.
    func refuse(_ request: NodeRequest, _ denial: Denial, at now: Instant, _ deadline: Instant) {
        guard request.isDeniedWithQuorum, let sink = request.caller else {
            return refuse(request, .denied(denial))
        }
        let confirmed = Relay(for: sink) { result in
            if case .failed = result { return sink.complete(result) }
            sink.complete(.failed(.denied(denial)))
        }
        let read = NodeRequest.read(.keyed(.nothing), confirmed)
        accept(Submission(request: read, caller: .unchecked), at: now, deadline)
    }

    func judge(_ request: KeyRequest, of who: String) -> Verdict {
        switch request {
        case .readLocally(let query, _): judge(query, of: who)
        // A keep-alive meets the gate again as a renewal or a command, a watch when it begins.
        case .renew, .progress, .watch: .pass
        }
    }

    func judge(_ query: KeyQuery, of who: String) -> Verdict {
        switch query {
        case .read(let transaction): refusal(who, transaction) ?? .pass
        case .timeToLive(let id, _): refusal(who, ownerlessID: id) ?? .pass
        // The answer has only the leases that the caller may use.
        case .leases: .pass
        }
    }

    func judge(_ command: KeyCommand, of who: String) -> Verdict {
        switch command {
        // Go's client needs a lease even to observe an election.
        case .grant:
            let name = PrimitiveName(namespace: PrimitiveName.keyNamespace, name: "*")
            return ask({ $0.access.allowsSomeKey(who) }) ? .sign : deny(who, .hold, name) ?? .sign
        case .renew(let id):
            let lease = ask { $0.lease(withID: id, for: who) }
            return lease.flatMap { refusal(who, renewing: $0) } ?? .sign
        // An owner may always let go.
        case .revoke(let id): return refusal(who, ownerlessID: id) ?? .sign
        // The machine refuses a signed change of another caller's key, which a trial must serve.
        case .transact(let transaction):
            return refusal(who, transaction) ?? (settings.servesStrangers ? .pass : .sign)
        }
    }

    /// Refuses a lease with a key that the caller may not hold. Without renewals it ends after its
    /// TTL. A client would not notice if only that key went.
    func refusal(_ who: String, keysOf lease: LeaseID) -> Verdict? {
        guard knowsRules, !rules.allows(who, .hold, on: nil) else { return nil }
        return ask { $0.forbiddenKey(of: lease, for: who) }.flatMap { deny(who, .hold, $0) }
    }

    /// A lease from before the certificates serves only those who may hold all its keys.
    private func refusal(_ who: String, ownerlessID id: KeyLeaseID) -> Verdict? {
        ask { $0.lease(withID: id, for: who) }.flatMap { refusal(who, ownerless: $0) }
    }

    /// Both branches need their rights, so the verdict tells nothing about the keys.
    private func refusal(_ who: String, _ transaction: Transaction) -> Verdict? {
        for comparison in transaction.comparisons {
            if let refusal = refusal(who, .observe, comparison.range) { return refusal }
        }
        var later: Verdict?
        for operation in [transaction.success, transaction.failure].joined() {
            let right: Right = operation.isRead ? .observe : .hold
            if let refusal = refusal(who, right, operation.range) { return refusal }
            guard case .put(let put) = operation, let id = put.lease else { continue }
            guard let verdict = refusal(who, ownerlessID: id) else { continue }
            guard case .later = verdict else { return verdict }
            later = verdict
        }
        return later
    }

    func refusal(_ who: String, _ right: Right, _ range: KeyRange) -> Verdict? {
        guard !ask({ $0.access.allows(who, right, onKeys: range) }) else { return nil }
        let shown = range.isOneKey ? range.key : ByteString(range.commonPrefix.bytes + "*".utf8)
        return deny(who, right, PrimitiveName(key: shown))
    }
}

extension NodeRequest {
    /// A keep-alive is left out: its holder must learn at once that the lease will end.
    fileprivate var isDeniedWithQuorum: Bool {
        if case .command(.keyed(.renew), _) = self { return false }
        if case .command(.keyed, _) = self { return true }
        return if case .read(.keyed, _) = self { true } else { false }
    }
}
