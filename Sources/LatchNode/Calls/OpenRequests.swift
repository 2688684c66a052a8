import DequeModule
import LatchMachine
import PeerTransport
import RaftCore

/// All requests that a node has taken and not answered. Each table has a limit of its own, so that
/// no kind takes the room of another.
final class OpenRequests {
    typealias Delayed = (submission: Submission, deadline: Instant)

    /// The requests that wait until this node knows the current rules, in order of deadline.
    var delayed: Deque<Delayed> = []
    /// The requests whose verdict comes later. Another thread searches their leases.
    var parked: [(submission: Submission, lease: LeaseID)] = []
    var large: LargeRequests = LargeRequests()
    var calls: CallTable
    var reads: ReadTable
    var wishes: MemberWishes = MemberWishes()
    var lateAnswers: LateAnswers = LateAnswers()
    /// The leader's promises that wait until their index is applied.
    var promised: [PromisedRenewals] = []
    /// The time that slow commits add to each deadline.
    var extraMilliseconds: UInt64 = 0
    /// The next moment to set that time, and to look for renewals to give up.
    var nextLook: Instant = Instant(milliseconds: 0)
    let listBacklog: Backlog
    let answerBacklog: Backlog

    init(_ settings: NodeSettings, numbers: inout SeededGenerator) {
        calls = CallTable(
            firstNumber: numbers.next(), thresholds: settings.thresholds,
            level: settings.levelOfCommand)
        reads = ReadTable(
            firstNumber: numbers.next(),
            patienceMilliseconds: settings.raft.electionTimeoutMilliseconds.lowerBound)
        listBacklog = Backlog(room: settings.thresholds.deliveriesUnderWay)
        answerBacklog = Backlog(room: settings.thresholds.deliveriesUnderWay)
    }

    var isEmpty: Bool {
        !awaitsCommit && calls.renewals.due == nil && delayed.isEmpty && parked.isEmpty
            && large.isEmpty && large.effortUnderWay == 0 && wishes.isEmpty
    }

    /// Whether a committed entry may answer a request.
    var awaitsCommit: Bool { !calls.isEmpty || !reads.isEmpty }

    /// The commands of clients, which share one limit.
    var commandCount: Int { calls.count + calls.early.count + calls.unfinished.count }

    /// The open calls that the status shows.
    var shownCount: Int { calls.count + reads.count }

    /// The next moment at which a request needs a turn. Only renewals need one before `soon`.
    func nextDeadline(soon: Instant) -> Instant {
        func look(at calls: inout CallTable) -> (next: Instant, due: Instant?) {
            // A call may wait for a full link, which does not tell when it has room again.
            // Keep-alives of a busy crowd wait in the inbox, and may be more urgent.
            let polls: Bool = !calls.isEmpty && calls.hasWaiting || calls.renewals.isBusy
            return (polls ? soon : calls.nextDeadline, calls.renewals.due)
        }
        var (next, due): (Instant, Instant?) = look(at: &calls)
        if !delayed.isEmpty || reads.canBegin { next = soon }
        if !reads.isEmpty, soon < next { next = min(next, reads.nextDeadline) }
        if let oldest = large.oldest { next = min(next, oldest.deadline) }
        // A gap may be overdue and stay open, because there is no leader.
        if next < soon { next = soon }
        return due.map { min($0, next) } ?? next
    }

    /// Fails the requests that no leader has, and whose callers can ask another node.
    func sendElsewhere(with failure: NodeFailure, into outbox: inout Outbox) {
        for call in calls.removeMovable() { outbox.fail(call.waiter, failure) }
        for read in reads.removeMovable() { outbox.complete(read.sink, with: .failed(failure)) }
        func isMovable(_ one: Delayed) -> Bool {
            one.submission.request.caller?.canAskElsewhere ?? false
        }
        for one in delayed where isMovable(one) { one.submission.request.refuse(failure) }
        delayed.removeAll(where: isMovable)
    }

    /// Fails the requests that have waited too long for the cluster.
    func expire(at now: Instant, into outbox: inout Outbox) {
        while !delayed.isEmpty, delayed[0].deadline <= now {
            delayed.removeFirst().submission.request.refuse(.noLeader)
        }
        for call in calls.removeExpired(at: now) { giveUp(call, into: &outbox) }
        if !reads.isEmpty {
            for (read, wasParked) in reads.removeExpired(at: now) {
                outbox.complete(read.sink, with: .failed(wasParked ? .gap : .noLeader))
            }
        }
        guard !calls.early.isEmpty else { return }
        for waiter in calls.early.removeExpired(at: now) { outbox.fail(waiter, .outcomeUnknown) }
    }

    /// Fails the calls that the entries of an installed snapshot would have answered.
    func failReplaced(into outbox: inout Outbox) {
        for call in calls.removeInFlight() { giveUp(call, into: &outbox) }
        for waiter in calls.early.removeAll() { outbox.fail(waiter, .outcomeUnknown) }
    }

    private func giveUp(_ call: PendingCall, into outbox: inout Outbox) {
        lateAnswers.note(failed: call)
        outbox.fail(call.waiter, call.state == .waiting ? .noLeader : .outcomeUnknown)
    }

    /// Fails all requests, because the node stops.
    func failAll(into outbox: inout Outbox) {
        for call in calls.removeAll() {
            outbox.fail(call.waiter, call.state == .waiting ? .shuttingDown : .outcomeUnknown)
        }
        for sink in calls.renewals.removeAll() {
            outbox.complete(sink, with: .failed(.shuttingDown))
        }
        for waiter in calls.early.removeAll() { outbox.fail(waiter, .outcomeUnknown) }
        for call in calls.unfinished.removeAll() { outbox.fail(call.waiter, .outcomeUnknown) }
        for read in reads.removeAll() { outbox.complete(read.sink, with: .failed(.shuttingDown)) }
        while let request = large.removeOldest() {
            outbox.complete(request.sink, with: .failed(.shuttingDown))
        }
        while let one = delayed.popFirst() { one.submission.request.refuse(.shuttingDown) }
        for one in parked.takeAll() { one.submission.request.refuse(.shuttingDown) }
        for reply in wishes.removeAll() { outbox.fail(reply, .outcomeUnknown) }
    }

    /// Forgets the request that would add this watcher.
    func cancel(_ watcher: WatcherHandle) {
        switch watcher {
        case .subscriber(_, let sink): cancelDelayed(for: sink)
        case .observer(_, let sink): cancelDelayed(for: sink)
        case .participant, .lease, .keys: break
        }
    }

    private func cancelDelayed(for sink: AnyObject) {
        delayed.removeAll { one in
            switch one.submission.request {
            case .observe(_, _, let waiting): waiting === sink
            case .subscribe(_, let waiting): waiting === sink
            case .command, .join, .renew, .read, .status, .cancel, .localView, .localCopy,
                .changeMembers, .keyed:
                false
            }
        }
    }
}
