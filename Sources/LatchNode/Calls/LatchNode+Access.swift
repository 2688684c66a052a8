import DequeModule
package import LatchMachine
import Logging
import NIOCore
import RaftCore
package import Sockets
import Synchronization

/// The decision of the gate about a request.
package enum Verdict {
    case pass
    /// The command passes with the name of its caller. The machine keeps the name, or compares it
    /// with the owner of the session.
    case sign
    indirect case refuse(Denial)
    /// The verdict needs a look at all latches of a large lease.
    case later(LeaseID)
}

extension LatchMachine.Ownership {
    /// Whether this node knows that the session is the caller's, or is over. If not, the machine
    /// decides, which knows all sessions before the command.
    var isSettled: Bool {
        switch self {
        case .own, .none: true
        case .foreign, .unknown: false
        }
    }
}

extension Caller {
    /// The name by which rules and sessions know the caller. Nil if the port has no certificates:
    /// everybody may then do everything.
    package var name: String? {
        switch self {
        case .unchecked: nil
        case .plaintext, .nobody: AccessRule.anonymous
        case .known(let identity): identity.name
        }
    }
}

/// A right that a caller lacks.
package struct Denial: Hashable, Sendable {
    package let caller: String
    package let right: Right
    /// Nil: the whole cluster.
    package let latch: PrimitiveName?

    package init(caller: String, right: Right, latch: PrimitiveName?) {
        self.caller = caller
        self.right = right
        self.latch = latch
    }
}

/// The requests that wait until this node knows the current rules, and the observers that must go
/// if the rules change.
struct AccessGate {
    /// In order of deadline.
    private var early: Deque<(submission: Submission, deadline: Instant)> = []

    private struct Guest {
        let number: UInt64
        let name: PrimitiveName
        let caller: String
        let sink: any ObserverSink
    }

    /// Never iterated over without a sort.
    private var guests: [ObjectIdentifier: Guest] = [:]
    private var lastNumber: UInt64 = 0
    /// Nil before the first look at the rules.
    var revision: UInt64?
    /// The refusals that are in the log, by caller. So one caller cannot hide the others.
    private var reported: [String: Set<Denial>] = [:]
    private var reportedUntil = Instant(milliseconds: 0)

    /// Whether this refusal belongs in the log: once in ten minutes, and 100 for each caller.
    mutating func isNews(_ denial: Denial, at now: Instant) -> Bool {
        if now >= reportedUntil {
            (reported, reportedUntil) = ([:], now.advanced(byMilliseconds: 600_000))
        }
        return reported[denial.caller, default: []].count < 100
            && reported[denial.caller, default: []].insert(denial).inserted
    }

    /// The large leases whose latches were judged a moment ago, with the caller and the first latch
    /// that it may not hold. So many renewals of one lease cost one search.
    var searched: [LeaseID: (caller: String, forbidden: PrimitiveName?)] = [:]
    var searchedUntil = Instant(milliseconds: 0)
    var searches: LeaseSearches = LeaseSearches()
    /// The requests whose verdict comes later. Another thread searches their leases.
    var parked: [(submission: Submission, lease: LeaseID)] = []

    var earlyCount: Int { early.count }

    /// Makes a request wait for the current rules.
    mutating func delay(_ submission: Submission, until deadline: Instant) {
        early.append((submission, deadline))
    }

    /// Removes and returns the first requests.
    mutating func takeEarly(limit: Int) -> [(submission: Submission, deadline: Instant)] {
        let count = min(limit, early.count)
        defer { early.removeFirst(count) }
        return Array(early.prefix(count))
    }

    /// Forgets a watcher, and the request that would add it.
    mutating func cancel(_ watcher: WatcherHandle) {
        switch watcher {
        case .subscriber(_, let sink): cancelEarly(for: sink)
        case .observer(_, let sink):
            cancelEarly(for: sink)
            forget(sink)
        case .participant, .lease, .keys: break
        }
    }

    private mutating func cancelEarly(for sink: AnyObject) {
        early.removeAll { early in
            switch early.submission.request {
            case .observe(_, _, let waiting): waiting === sink
            case .subscribe(_, let waiting): waiting === sink
            case .command, .join, .renew, .read, .status, .cancel, .localView, .localCopy,
                .changeMembers, .keyed:
                false
            }
        }
    }

    /// Removes and returns the early requests that have waited too long.
    mutating func removeExpired(at now: Instant) -> [NodeRequest] {
        let count = early.prefix { $0.deadline <= now }.count
        defer { early.removeFirst(count) }
        return early.prefix(count).map(\.submission.request)
    }

    /// Removes and returns the early requests whose callers can ask another node.
    mutating func removeMovable() -> [NodeRequest] {
        func isMovable(_ early: (submission: Submission, deadline: Instant)) -> Bool {
            early.submission.request.caller?.canAskElsewhere ?? false
        }
        defer { early.removeAll(where: isMovable) }
        return early.filter(isMovable).map(\.submission.request)
    }

    mutating func note(_ sink: any ObserverSink, of name: PrimitiveName, for caller: String) {
        lastNumber += 1
        guests[ObjectIdentifier(sink)] = Guest(
            number: lastNumber, name: name, caller: caller, sink: sink)
    }

    private mutating func forget(_ sink: any ObserverSink) { guests[ObjectIdentifier(sink)] = nil }

    /// Removes and returns the observers that may no longer observe their latch.
    mutating func dismiss(
        by rules: AccessRules
    ) -> [(sink: any ObserverSink, denial: Denial)] {
        (reported, searched) = ([:], [:])
        let gone = guests.values.filter { !rules.allows($0.caller, .observe, on: $0.name) }
        for guest in gone { forget(guest.sink) }
        return gone.sorted { $0.number < $1.number }.map { guest in
            (guest.sink, Denial(caller: guest.caller, right: .observe, latch: guest.name))
        }
    }
}

// The gate: every request of a caller passes it once.
extension LatchNode {
    /// The rules that this node has applied, for any thread.
    package var access: AccessRules { publishedAccess.withLock { $0.rules } }

    /// Whether a rule names callers without a certificate. Nil while the rules may be old.
    package var admitsStrangers: Bool? {
        publishedAccess.withLock { $0.rules.admitsStrangers ? true : $0.areKnown ? false : nil }
    }

    /// Whether this node has once applied everything that was committed.
    var knowsRules: Bool { committed.freshness.moment != nil }

    /// Whether a request must wait while this node may still have old rules. Old rules can grant a
    /// right that was withdrawn. The node has the current rules once it has applied everything that
    /// was committed before.
    func needsCurrentRules(_ submission: Submission) -> Bool {
        guard submission.caller.name != nil else { return false }
        switch submission.request {
        // The state that these show is as old as the rules that judge them. A cancel lets go.
        case .status, .localView, .localCopy, .cancel: return false
        // A node that is busy must not end sessions.
        case .renew: return false
        case .keyed(.watch): return true
        case .keyed(.renew), .keyed(.readLocally), .keyed(.progress): return false
        case .command, .join, .subscribe, .read, .observe, .changeMembers: return true
        }
    }

    /// Decides whether the caller may make this request. No `switch` here has a default, so a new
    /// call does not compile until it says what it needs.
    package func judge(_ submission: Submission) -> Verdict {
        guard let who = submission.caller.name else { return .pass }
        switch submission.request {
        case .command(let command, _), .join(let command, _), .subscribe(let command, _):
            return judge(command, of: who)
        case .renew(let renewal, _) where renewal.primitive == .lease:
            return knowsRules ? refusal(who, renewing: renewal.session) ?? .pass : .pass
        case .keyed(let request): return judge(request, of: who)
        case .read(.keyed(let query), _): return judge(query, of: who)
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
        case .read(.list, _), .read(.primitives, _), .read(.access, _), .read(.lease, _):
            return .pass
        case .changeMembers, .localCopy: return refusal(who, .admin, nil) ?? .pass
        case .status, .cancel: return .pass
        }
    }

    private func judge(_ command: Command, of who: String) -> Verdict {
        switch command {
        case .openSession(let name, _): refusal(who, .hold, name) ?? .sign
        case .grantLease:
            machine.access.allowsAnywhere(who, .hold) ? .sign : deny(who, .hold, nil) ?? .sign
        case .acquire(let request):
            refusal(who, holding: request) ?? refusal(who, ownerless: request.key.owner)
                ?? use(request.key.owner, by: who)
        // An owner may always let go. A session from before the certificates has no owner.
        case .release(let key, _):
            refusal(who, ownerless: key.owner) ?? use(key.owner, by: who)
        case .closeSession(.lease, let lease): refusal(who, ownerless: lease) ?? use(lease, by: who)
        case .closeSession(let name, let session), .sequenced(let name, let session, _, .leave),
            .brief(let name, let session, _, .leave):
            rules.allows(who, .hold, on: name) || !machine.isOwnerless(session)
                ? use(session, by: who) : deny(who, .hold, name) ?? .pass
        case .sequenced(let name, let session, _, _), .brief(let name, let session, _, _):
            refusal(who, .hold, name) ?? use(session, by: who)
        case .delete(let names, _): operate(command, on: names, by: who)
        case .handOverByOperator(let name, _, _), .evict(let name, _, _, _):
            operate(command, on: [name], by: who)
        case .drain(let order): operate(command, on: [order.latch], by: who)
        case .inSlot(_, let command): judge(command, of: who)
        case .keyed(let command): judge(command, of: who)
        case .changeRules: refusal(who, .admin, nil) ?? .sign
        // Only nodes make these.
        case .renew, .leaderElected, .restore, .closeGap, .expire, .by, .withdraw, .inPortions,
            .sweep:
            refusal(who, .admin, nil) ?? .pass
        }
    }

    /// A group needs the right to each of its latches. To preempt needs no other right.
    private func refusal(_ who: String, holding request: Acquisition) -> Verdict? {
        request.also.reduce(refusal(who, .hold, request.latch)) { $0 ?? refusal(who, .hold, $1) }
    }

    private func use(_ session: SessionID, by who: String) -> Verdict {
        ownership(of: session, for: who).isSettled ? .pass : .sign
    }

    func ownership(of session: SessionID, for who: String?) -> LatchMachine.Ownership {
        ask { $0.ownership(of: session, for: who) }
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

    @inline(never)
    func deny(_ who: String, _ right: Right, _ name: PrimitiveName?) -> Verdict? {
        let denial = Denial(caller: who, right: right, latch: name)
        return report(denial) ? nil : .refuse(denial)
    }

    /// Counts and logs a missing right. Returns whether a trial serves the caller all the same.
    /// Call it on `loop`.
    @discardableResult
    package func report(_ denial: Denial) -> Bool {
        let isServed = settings.servesStrangers && denial.right != .admin
        meters.refusals[Int(denial.right.rawValue) - 1] &+= 1
        if gate.isNews(denial, at: now) {
            logger.warning(
                isServed
                    ? "served without a right, because the configuration says insecure: true"
                    : "refused for lack of a right",
                metadata: [
                    "caller": "\(denial.caller)", "right": "\(denial.right)",
                    "latch": "\(denial.latch.map(String.init(describing:)) ?? "all")",
                ])
        }
        return isServed
    }

    /// The latches that a list for this caller may have. Nil: all.
    func sight(of caller: Caller) -> Sight? {
        guard !settings.servesStrangers, let who = caller.name else { return nil }
        return Sight(who, by: machine.access)
    }

    /// Notices new rules: shows them to other threads, and judges the open observations again.
    func followRules() {
        guard machine.access.revision != gate.revision else { return }
        publishedAccess.withLock { $0 = (machine.access, knowsRules) }
        rules = machine.access.table
        guard knowsRules else { return }
        gate.revision = machine.access.revision
        if let change = machine.access.changes.last {
            // After a backup was restored, this shows how old the rules are.
            let wallTime = settings.wallClock()
            let age = Duration.milliseconds(wallTime - min(wallTime, change.wallTimeMilliseconds))
            logger.notice(
                "rules",
                metadata: [
                    "count": "\(machine.access.rules.count)",
                    "revision": "\(machine.access.revision)",
                    "by": "\(change.by.isEmpty ? AccessRule.anonymous : change.by)",
                    "changed": "\(readable(age)) ago",
                ])
        }
        dismissWatches()
        let gone = gate.dismiss(by: machine.access)
        for (sink, denial) in gone {
            if report(denial) { continue }
            if let name = denial.latch { watchers.cancel(.observer(name, sink)) }
            outbox.end(sink, because: .denied(denial))
        }
    }
}
