import LatchMachine
import RaftCore
import Sockets

// The way of a command or a keep-alive into the table of calls. Under overload, holders keep their
// latches: renewals pass all other calls, and new work is refused before it has waited long.
extension LatchNode {
    /// Adds a client's command, or refuses it.
    func admit(_ command: Command, _ waiter: Waiter, at now: Instant, _ deadline: Instant) {
        if let failure = overload(for: command, of: waiter, at: now) {
            return fail(waiter, failure)
        }
        calls.add(atClusterLevel(command), waiter: waiter, deadline: deadline)
    }

    /// The limit that keeps a command out; nil if there is none.
    private func overload(for command: Command, of waiter: Waiter, at now: Instant) -> NodeFailure?
    {
        let waiting = calls.count + calls.early.count + calls.unfinished.count
        if waiting >= tuning.maximumPendingCalls {
            return .overloaded("this node has \(counted(waiting, "call", "calls")) waiting")
        }
        // Any failure is final for an Atomix client, so its calls wait instead (AC1).
        guard waiter.canAskElsewhere else { return nil }
        let work = command.work
        if work == .newLease, machine.renewalsPerSecond >= settings.maximumRenewalsPerSecond {
            return .leaseLimit(
                "the leases of the cluster need \(settings.maximumRenewalsPerSecond) renewals a "
                    + "second, which is the limit; use fewer leases, or a longer TTL")
        }
        guard work != .other, let oldest = calls.deadlineOfOldestBlocked() else { return nil }
        let waited = (now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds))
            .milliseconds(since: oldest)
        guard waited > settings.longestQueueMilliseconds else { return nil }
        // A waiter that repeats its call may hold the latch by now, and must be able to learn it.
        if ask({ $0.isRepetition(command) }) { return nil }
        return .overloaded(
            "calls wait for more than \(settings.longestQueueMilliseconds) ms on this node")
    }

    /// A brief command needs level 2. Below it, the full form does the same. From level 3 on, long
    /// work goes in portions. Before, no holder is preempted, so none needs to hear a drain.
    /// Before level 4, a holder that must keep its grant is not asked at all.
    func atClusterLevel(_ command: Command) -> Command {
        let level: UInt8 = raft.log.configuration(at: raft.commitIndex).level
        if level >= 4 { return command.portioned.revised }
        if case .by(let caller, let inner) = command { return .by(caller, atClusterLevel(inner)) }
        if case .acquire(var request) = command {
            (request.mode.keepsGrant, request.isRevised) = (false, false)
            if level < 3 { request.mode.hearsDrain = false }
            return .acquire(request)
        }
        if level == 3 { return command.portioned }
        guard case .brief(let name, let session, let requestID, let inner) = command, level < 2
        else { return command }
        return .sequenced(name, session, requestID: requestID, inner)
    }

    // MARK: Keep-alives

    func admit(
        _ renewal: Renewal, _ sink: any ReplySink, of caller: Caller, at now: Instant,
        _ deadline: Instant
    ) {
        let ownership = ownership(of: renewal.session, for: caller.name)
        if let who = caller.name {
            guard ownership.isSettled else {
                return admit(.by(who, .renew([renewal])), ([renewal], [[sink]]), deadline)
            }
            checkRights(before: renewal, of: who, deadline)
        }
        let isCrowded = calls.renewals.noteArrival(of: renewal.session, at: now)
        // An overloaded node writes all the time, so waiting would save no write.
        let collects = isCrowded && calls.deadlineOfOldestBlocked() == nil
        var delay = collects ? renewalDelay(of: ownership) : 0
        if type(of: sink) == KeyRenewal.self {
            delay = min(delay, KeyRenewal.longestDelayMilliseconds)
        }
        calls.renewals.add(renewal, sink, due: now.advanced(byMilliseconds: delay))
    }

    /// Renewals have a limit of their own, so that other calls cannot take their room.
    var hasRoomForRenewals: Bool {
        guard calls.urgentBytes < settings.thresholds.pendingBytes else { return false }
        return calls.count < 2 * tuning.maximumPendingCalls
    }

    private func admit(_ command: Command, _ batch: RenewalBuffer.Batch, _ deadline: Instant) {
        guard hasRoomForRenewals else {
            let waiting: String =
                calls.urgentBytes < settings.thresholds.pendingBytes
                ? counted(calls.count, "call", "calls")
                : "\(calls.urgentBytes) bytes of keep-alives"
            return fail(.renewals(batch), .overloaded("this node has \(waiting) waiting"))
        }
        calls.add(command, waiter: .renewals(batch), deadline: deadline)
    }

    /// The time for which a keep-alive in a crowd waits for others, because each entry costs every
    /// node a write.
    ///
    /// The client counts its TTL from the moment it sent the keep-alive, and the cluster from the
    /// entry. So this delay only makes the session live longer. Near its end, a session gets the
    /// shortest delay.
    private func renewalDelay(of session: LatchMachine.Ownership) -> UInt64 {
        let bounds = settings.renewalDelayMilliseconds
        guard case .own(let left) = session else { return bounds.lowerBound }
        return min(max(left / 20, bounds.lowerBound), bounds.upperBound)
    }

    func flushRenewals(at now: Instant) {
        guard let due = calls.renewals.due, due <= now || calls.renewals.isFull else { return }
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        for batch in calls.renewals.takeAll() { admit(.renew(batch.renewals), batch, deadline) }
    }
}

extension Command {
    fileprivate enum Work {
        case newLease
        /// A session or a participant comes.
        case arrival
        /// The command frees something, or serves a holder or an operator.
        case other
    }

    fileprivate var work: Work {
        switch self {
        case .grantLease, .keyed(.grant): .newLease
        case .openSession, .acquire, .sequenced(_, _, _, .join), .brief(_, _, _, .join): .arrival
        case .by(_, let command): command.work
        case .sequenced, .brief, .release, .withdraw, .leaderElected, .renew, .closeSession,
            .delete, .inSlot, .keyed, .closeGap, .expire, .handOverByOperator, .evict, .restore,
            .changeRules, .inPortions, .sweep, .drain:
            .other
        }
    }
}
