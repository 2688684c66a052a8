import LatchMachine
import Logging
import Sockets

// The right that each request needs.
extension Gate {
    /// Whether a request must wait while this node may still have old rules. Old rules can grant a
    /// right that was withdrawn. The node has the current rules once it has applied everything that
    /// was committed before.
    func needsCurrentRules(_ submission: Submission) -> Bool {
        guard submission.caller.name != nil else { return false }
        switch submission.request {
        // The state that these show is as old as the rules that judge them. A cancel lets go.
        case .status, .localView, .localCopy, .cancel: return false
        // A node that is busy must not end sessions.
        case .renew, .command(.keyed(.renew), _, _): return false
        case .keyed(.watch): return true
        case .keyed(.renew), .keyed(.readLocally), .keyed(.progress): return false
        case .command, .join, .subscribe, .read, .observe, .changeMembers: return true
        }
    }

    /// Decides whether the caller may make this request. No `switch` here has a default, so a new
    /// call does not compile until it says what it needs.
    func judge(_ submission: Submission, _ machine: LatchMachine) -> Verdict {
        guard let who = submission.caller.name else { return .pass }
        note(submission.searched, for: who, machine)
        switch submission.request {
        case .command(let command, _, _), .join(let command, _), .subscribe(let command, _):
            return judge(command, of: who, machine)
        case .renew(let renewal, _) where renewal.primitive == .lease:
            return knowsRules ? refusal(who, renewing: renewal.session, machine) ?? .pass : .pass
        case .keyed(let request): return judge(request, of: who, machine)
        case .read(.keyed(let query), _): return judge(query, of: who, machine)
        // It is judged when it begins.
        case .read(.watch, _): return .pass
        case .renew(let renewal, _):
            // A keep-alive may pass before the rules are known. The next one does not, and the
            // session then ends after its TTL.
            return rules.allows(who, .hold, on: renewal.primitive) || !knowsRules
                ? .pass : deny(who, .hold, renewal.primitive) ?? .pass
        case .read(.get(let name, _, _), _): return refusal(who, .hold, name) ?? .pass
        case .read(.view(let name), _), .read(.history(let name), _), .observe(let name, _, _),
            .localView(let name, _):
            return refusal(who, .observe, name) ?? .pass
        // The answer has only what the caller may see.
        case .read(.list, _), .read(.jobs, _), .read(.primitives, _), .read(.access, _),
            .read(.lease, _):
            return .pass
        case .changeMembers, .localCopy: return refusal(who, .admin, nil) ?? .pass
        case .status, .cancel: return .pass
        }
    }

    private func judge(_ command: Command, of who: String, _ machine: LatchMachine) -> Verdict {
        switch command {
        case .openSession(let name, _): refusal(who, .hold, name) ?? .sign
        case .grantLease:
            machine.access.allowsAnywhere(who, .hold) ? .sign : deny(who, .hold, nil) ?? .sign
        case .acquire(let request):
            refusal(who, holding: request) ?? refusal(who, ownerless: request.key.owner, machine)
                ?? use(request.key.owner, by: who, machine)
        // An owner may always let go. A session from before the certificates has no owner.
        case .release(let key, _, _):
            refusal(who, ownerless: key.owner, machine) ?? use(key.owner, by: who, machine)
        case .closeSession(.lease, let lease, _):
            refusal(who, ownerless: lease, machine) ?? use(lease, by: who, machine)
        case .closeSession(let name, let session, _), .sequenced(let name, let session, _, .leave),
            .brief(let name, let session, _, .leave):
            rules.allows(who, .hold, on: name) || !machine.isOwnerless(session)
                ? use(session, by: who, machine) : deny(who, .hold, name) ?? .pass
        case .sequenced(let name, let session, _, _), .brief(let name, let session, _, _):
            refusal(who, .hold, name) ?? use(session, by: who, machine)
        case .delete(let names, _): operate(command, on: names, by: who)
        case .handOverByOperator(let name, _, _), .evict(let name, _, _, _), .job(let name, _):
            operate(command, on: [name], by: who)
        case .drain(let order): operate(command, on: [order.latch], by: who)
        case .keyed(let command): judge(command, of: who, machine)
        case .changeRules: refusal(who, .admin, nil) ?? .sign
        // Only nodes make these.
        case .renew, .leaderElected, .restore, .closeGap, .expire, .withdraw, .sweep:
            refusal(who, .admin, nil) ?? .pass
        }
    }

    /// A group needs the right to each of its latches. To preempt needs no other right.
    private func refusal(_ who: String, holding request: Acquisition) -> Verdict? {
        request.also.reduce(refusal(who, .hold, request.latch)) { $0 ?? refusal(who, .hold, $1) }
    }

    private func use(_ session: SessionID, by who: String, _ machine: LatchMachine) -> Verdict {
        machine.ownership(of: session, for: who).isSettled ? .pass : .sign
    }

    /// Judges and logs what an operator does to the latches of others.
    private func operate(_ command: Command, on names: [PrimitiveName], by who: String) -> Verdict {
        for name in names { if let refusal = refusal(who, .operate, name) { return refusal } }
        logger.notice("operator", metadata: ["caller": "\(who)", "command": "\(command)"])
        return .sign
    }

    /// Returns nil if the caller has the right, or if a trial serves it all the same.
    private func refusal(_ who: String, _ right: Right, _ name: PrimitiveName?) -> Verdict? {
        rules.allows(who, right, on: name) ? nil : deny(who, right, name)
    }

    // MARK: etcd's API

    func judge(_ request: KeyRequest, of who: String, _ machine: LatchMachine) -> Verdict {
        switch request {
        case .readLocally(let query, _): judge(query, of: who, machine)
        // A keep-alive meets the gate again as a renewal or a command, a watch when it begins.
        case .renew, .progress, .watch: .pass
        }
    }

    func judge(_ query: KeyQuery, of who: String, _ machine: LatchMachine) -> Verdict {
        switch query {
        case .read(let transaction): refusal(who, transaction, machine) ?? .pass
        case .timeToLive(let id, _): refusal(who, ownerlessID: id, machine) ?? .pass
        // The answer has only the leases that the caller may use.
        case .leases: .pass
        }
    }

    func judge(_ command: KeyCommand, of who: String, _ machine: LatchMachine) -> Verdict {
        switch command {
        // Go's client needs a lease even to observe an election.
        case .grant:
            let name = PrimitiveName(namespace: PrimitiveName.keyNamespace, name: "*")
            return machine.access.allowsSomeKey(who) ? .sign : deny(who, .hold, name) ?? .sign
        case .renew(let id):
            let lease = machine.lease(withID: id, for: who)
            return lease.flatMap { refusal(who, renewing: $0, machine) } ?? .sign
        // An owner may always let go.
        case .revoke(let id): return refusal(who, ownerlessID: id, machine) ?? .sign
        // The machine refuses a signed change of another caller's key, which a trial must serve.
        case .transact(let transaction):
            return refusal(who, transaction, machine) ?? (servesStrangers ? .pass : .sign)
        }
    }

    /// Refuses a lease with a key that the caller may not hold. Without renewals it ends after its
    /// TTL. A client would not notice if only that key went.
    func refusal(_ who: String, keysOf lease: LeaseID, _ machine: LatchMachine) -> Verdict? {
        guard knowsRules, !rules.allows(who, .hold, on: nil) else { return nil }
        return machine.forbiddenKey(of: lease, for: who).flatMap { deny(who, .hold, $0) }
    }

    /// A lease from before the certificates serves only those who may hold all its keys.
    private func refusal(_ who: String, ownerlessID id: KeyLeaseID, _ machine: LatchMachine)
        -> Verdict?
    {
        machine.lease(withID: id, for: who).flatMap { refusal(who, ownerless: $0, machine) }
    }

    /// Both branches need their rights, so the verdict tells nothing about the keys.
    private func refusal(_ who: String, _ transaction: Transaction, _ machine: LatchMachine)
        -> Verdict?
    {
        for comparison in transaction.comparisons {
            if let refusal = refusal(who, .observe, comparison.range, machine) { return refusal }
        }
        var later: Verdict?
        for operation in [transaction.success, transaction.failure].joined() {
            let right: Right = operation.isRead ? .observe : .hold
            if let refusal = refusal(who, right, operation.range, machine) { return refusal }
            guard case .put(let put) = operation, let id = put.lease else { continue }
            guard let verdict = refusal(who, ownerlessID: id, machine) else { continue }
            guard case .later = verdict else { return verdict }
            later = verdict
        }
        return later
    }

    func refusal(_ who: String, _ right: Right, _ range: KeyRange, _ machine: LatchMachine)
        -> Verdict?
    {
        guard !machine.access.allows(who, right, onKeys: range) else { return nil }
        let shown = range.isOneKey ? range.key : ByteString(range.commonPrefix.bytes + "*".utf8)
        return deny(who, right, PrimitiveName(key: shown))
    }
}
