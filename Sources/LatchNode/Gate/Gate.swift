package import LatchMachine
import Logging
import NIOCore
import RaftCore
package import Sockets
import Synchronization

/// The decision of the gate about a request.
enum Verdict {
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

/// Owns a node's view of the rules, and judges each request by them. It answers no caller.
///
/// Only the node's loop may use it, except for ``published``.
final class Gate {
    let published: Mutex<(rules: AccessRules, areKnown: Bool)>
    private(set) var rules: RuleTable
    /// The revision of the rules. Nil until this node has once applied everything that was
    /// committed.
    private(set) var revision: UInt64?
    /// See ``NodeMeters/refusals``.
    private(set) var refusals: [UInt64] = Array(repeating: 0, count: Right.allCases.count)

    /// The large leases whose latches were judged a moment ago, with the caller and the first latch
    /// that it may not hold. So many renewals of one lease cost one search.
    var searched: [LeaseID: (caller: String, forbidden: PrimitiveName?)] = [:]
    var searchedUntil = Instant(milliseconds: 0)
    var searches: LeaseSearches = LeaseSearches()

    /// An observer that must go if the rules change.
    private struct Guest {
        let number: UInt64
        let name: PrimitiveName
        let caller: String
        let sink: any ObserverSink
    }

    /// Never iterated over without a sort.
    private var guests: [ObjectIdentifier: Guest] = [:]
    private var lastNumber: UInt64 = 0
    /// The refusals that are in the log, by caller. So one caller cannot hide the others.
    private var reported: [String: Set<Denial>] = [:]
    private var reportedUntil = Instant(milliseconds: 0)

    let servesStrangers: Bool
    let thresholds: Thresholds
    let logger: Logger
    private let loop: any EventLoop
    private let wallClock: () -> UInt64

    init(_ access: AccessRules, _ settings: NodeSettings, loop: any EventLoop, logger: Logger) {
        published = Mutex((access, false))
        rules = access.table
        (servesStrangers, thresholds) = (settings.servesStrangers, settings.thresholds)
        (self.loop, self.logger, wallClock) = (loop, logger, settings.wallClock)
    }

    var now: Instant { Instant(loop.now) }
    var knowsRules: Bool { revision != nil }

    /// Takes the rules that the node has applied, and shows them to other threads.
    func adopt(_ access: AccessRules, areKnown: Bool) {
        published.withLock { $0 = (access, areKnown) }
        rules = access.table
        guard areKnown else { return }
        revision = access.revision
        if let change = access.changes.last {
            // After a backup was restored, this shows how old the rules are.
            let wallTime = wallClock()
            let age = Duration.milliseconds(wallTime - min(wallTime, change.wallTimeMilliseconds))
            logger.notice(
                "rules",
                metadata: [
                    "count": "\(access.rules.count)",
                    "revision": "\(access.revision)",
                    "by": "\(change.by.isEmpty ? AccessRule.anonymous : change.by)",
                    "changed": "\(readable(age)) ago",
                ])
        }
    }

    // MARK: Refusals

    /// Whether this refusal belongs in the log: once in ten minutes, and 100 for each caller.
    func isNews(_ denial: Denial, at now: Instant) -> Bool {
        if now >= reportedUntil {
            (reported, reportedUntil) = ([:], now.advanced(byMilliseconds: 600_000))
        }
        return reported[denial.caller, default: []].count < 100
            && reported[denial.caller, default: []].insert(denial).inserted
    }

    @inline(never)
    func deny(_ who: String, _ right: Right, _ name: PrimitiveName?) -> Verdict? {
        let denial = Denial(caller: who, right: right, latch: name)
        return report(denial) ? nil : .refuse(denial)
    }

    /// Counts and logs a missing right. Returns whether a trial serves the caller all the same.
    @discardableResult
    func report(_ denial: Denial) -> Bool {
        let isServed = servesStrangers && denial.right != .admin
        refusals[Int(denial.right.rawValue) - 1] &+= 1
        if isNews(denial, at: now) {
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
    func sight(of caller: Caller, _ machine: LatchMachine) -> Sight? {
        guard !servesStrangers, let who = caller.name else { return nil }
        return Sight(who, by: machine.access)
    }

    // MARK: Observers

    func note(_ sink: any ObserverSink, of name: PrimitiveName, for caller: String) {
        lastNumber += 1
        guests[ObjectIdentifier(sink)] = Guest(
            number: lastNumber, name: name, caller: caller, sink: sink)
    }

    func forget(_ sink: any ObserverSink) { guests[ObjectIdentifier(sink)] = nil }

    /// Removes and returns the observers that may no longer observe their latch.
    func dismiss() -> [(sink: any ObserverSink, denial: Denial)] {
        (reported, searched) = ([:], [:])
        let gone = guests.values.filter { !rules.allows($0.caller, .observe, on: $0.name) }
        for guest in gone { forget(guest.sink) }
        return gone.sorted { $0.number < $1.number }.map { guest in
            (guest.sink, Denial(caller: guest.caller, right: .observe, latch: guest.name))
        }
    }
}
