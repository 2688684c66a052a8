import LatchMachine
import RaftCore
import Sockets

// The way of a command or a keep-alive into the table of calls. Under overload, holders keep their
// latches: renewals pass all other calls, and new work is refused before it has waited long.
extension LatchNode {
    /// Adds a client's command, or refuses it.
    func admit(_ command: CommandEnvelope, _ waiter: Waiter, at now: Instant, _ deadline: Instant) {
        if let failure = overload(for: command.command, of: waiter, at: now) {
            return outbox.fail(waiter, failure)
        }
        requests.calls.add(atClusterLevel(command), waiter: waiter, deadline: deadline)
    }

    /// The limit that keeps a command out; nil if there is none.
    private func overload(for command: Command, of waiter: Waiter, at now: Instant) -> NodeFailure?
    {
        let waiting = requests.commandCount
        if waiting >= tuning.maximumPendingCalls {
            // The lease of this keep-alive may be dead, so it gets half of the renewals' room.
            if case .keyed(.renew) = command, waiting < tuning.maximumPendingCalls * 3 / 2 {
                return nil
            }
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
        guard work != .other, let oldest = requests.calls.deadlineOfOldestBlocked() else {
            return nil
        }
        let waited = (now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds))
            .milliseconds(since: oldest)
        guard waited > settings.longestQueueMilliseconds else { return nil }
        // A waiter that repeats its call may hold the latch by now, and must be able to learn it.
        if ask({ $0.isRepetition(command) }) { return nil }
        return .overloaded(
            "calls wait for more than \(settings.longestQueueMilliseconds) ms on this node")
    }

    var clusterLevel: UInt8 { askRaft { $0.log.configuration(at: $0.commitIndex).level } }

    /// A brief command needs level 2. Below it, the full form does the same. From level 3 on, long
    /// work goes in portions. Before, no holder is preempted, so none needs to hear a drain.
    /// Before level 4, a holder that must keep its grant is not asked at all, and no job exists.
    func atClusterLevel(_ envelope: CommandEnvelope) -> CommandEnvelope {
        let level: UInt8 = clusterLevel
        var envelope: CommandEnvelope = level >= 3 ? envelope.portioned : envelope
        envelope.beginsLevel5 = level >= 5 && ask { $0.level } < 5
        if level >= 4 {
            envelope.command = envelope.command.revised
        } else if case .acquire(var request) = envelope.command, !request.mode.isExtra {
            (request.mode.keepsGrant, request.isRevised) = (false, false)
            if level < 3 { request.mode.hearsDrain = false }
            envelope.command = .acquire(request)
        } else if case .release(let key, let exitStatus, true) = envelope.command {
            envelope.command = .release(key, exitStatus: exitStatus)
        } else if case .brief(let name, let session, let requestID, let inner) = envelope.command,
            level < 2, envelope.slot == 0
        {
            envelope.command = .sequenced(name, session, requestID: requestID, inner)
        }
        return envelope
    }

    // MARK: Keep-alives

    func admit(
        _ renewal: Renewal, _ sink: any ReplySink, of caller: Caller, at now: Instant,
        _ deadline: Instant
    ) {
        let ownership = ask { $0.ownership(of: renewal.session, for: caller.name) }
        if let who = caller.name {
            guard ownership.isSettled else {
                return admit(.by(who, .renew([renewal])), ([renewal], [[sink]]), deadline)
            }
            checkRights(before: renewal, of: who, deadline)
        }
        let isCrowded = requests.calls.renewals.noteArrival(
            of: renewal.session, isSteady: sink.isSteady && isOnTime(renewal, ownership), at: now)
        // An overloaded node writes all the time, so waiting would save no write.
        let collects = isCrowded && requests.calls.deadlineOfOldestBlocked() == nil
        let delay: UInt64 =
            collects ? min(renewalDelay(of: renewal, ownership), sink.longestDelayMilliseconds) : 0
        requests.calls.renewals.add(renewal, sink, due: now.advanced(byMilliseconds: delay))
    }

    /// Renewals have a limit of their own, so that other calls cannot take their room.
    var hasRoomForRenewals: Bool {
        guard requests.calls.urgentBytes < settings.thresholds.pendingBytes else { return false }
        return requests.calls.count < 2 * tuning.maximumPendingCalls
    }

    private func admit(
        _ command: CommandEnvelope, _ batch: RenewalBuffer.Batch, _ deadline: Instant
    ) {
        guard hasRoomForRenewals else {
            let waiting: String =
                requests.calls.urgentBytes < settings.thresholds.pendingBytes
                ? counted(requests.calls.count, "call", "calls")
                : "\(requests.calls.urgentBytes) bytes of keep-alives"
            return outbox.fail(.renewals(batch), .overloaded("this node has \(waiting) waiting"))
        }
        requests.calls.add(command, waiter: .renewals(batch), deadline: deadline)
    }

    /// The time for which a keep-alive in a crowd waits for others, because each entry costs every
    /// node a write.
    ///
    /// The client counts its TTL from the moment it sent the keep-alive, and the cluster from the
    /// entry. So this delay only makes the session live longer. Near its end, a session gets the
    /// shortest delay.
    private func renewalDelay(of renewal: Renewal, _ session: LatchMachine.Ownership) -> UInt64 {
        let bounds = settings.renewalDelayMilliseconds
        guard case .own(let left) = session else { return bounds.lowerBound }
        // A client takes its renewal for late after a twentieth of the TTL.
        let timeout: UInt64 = ask { $0.timeoutMilliseconds(of: renewal.session) } ?? 0
        return min(max(min(left / 20, timeout / 30), bounds.lowerBound), bounds.upperBound)
    }

    /// Clients renew after a third of the TTL. One that is later has no time to give.
    private func isOnTime(_ renewal: Renewal, _ session: LatchMachine.Ownership) -> Bool {
        guard case .own(let left) = session else { return false }
        return left >= (ask { $0.timeoutMilliseconds(of: renewal.session) } ?? 0) / 5 * 3
    }

    func flushRenewals(at now: Instant) {
        guard let due = requests.calls.renewals.due, due <= now || requests.calls.renewals.isFull
        else { return }
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        for batch in requests.calls.renewals.takeAll() {
            admit(CommandEnvelope(.renew(batch.renewals)), batch, deadline)
        }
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
        case .sequenced, .brief, .release, .withdraw, .leaderElected, .renew, .closeSession,
            .delete, .keyed, .closeGap, .expire, .handOverByOperator, .evict, .restore,
            .changeRules, .sweep, .drain, .job:
            .other
        }
    }
}
