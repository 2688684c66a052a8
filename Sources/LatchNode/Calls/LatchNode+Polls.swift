import LatchMachine
import RaftCore

// A poll repeats its acquisition every few seconds. A linearizable read answers it, unless it
// would change the state.
extension LatchNode {
    /// Returns false if the request needs an entry. The gate must have found the caller's own
    /// lease.
    func beginRead(for poll: Submission, _ deadline: Instant) -> Bool {
        guard case .join(.acquire(let request), let sink) = poll.request,
            requests.reads.count < tuning.maximumPendingCalls,
            ask({ $0.place(unchangedBy: request) }) != nil
        else { return false }
        var read: PendingRead = PendingRead(
            query: .view(request.latch), caller: poll.caller, sink: sink, deadline: deadline)
        read.poll = poll
        requests.reads.add(read)
        return true
    }

    /// If the place has changed during the read, the poll meets the gate again and goes to the log.
    func answer(poll: Submission, at now: Instant, _ deadline: Instant) {
        guard case .join(.acquire(let request), let sink) = poll.request,
            let place: Place = ask({ $0.place(unchangedBy: request) })
        else {
            accept(poll, at: now, deadline)
            return schedule.leaveWork()
        }
        outbox.complete(sink, with: .answer(.placed(place), index: lastApplied))
        follow(sink, after: .placed(place))
    }
}
