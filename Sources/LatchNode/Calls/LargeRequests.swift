import DequeModule
import LatchMachine
import NIOCore
import RaftCore

/// The requests of etcd's API that cause much work. They take turns, and all other calls pass them.
///
/// A request is under way until its caller's loop has made the response. So the limit on that work
/// bounds the wait of a keep-alive on both loops, and in the log.
struct LargeRequests {
    enum Work {
        case read(KeyQuery, caller: String?)
        /// The transaction, and the command that contains it.
        case write(Transaction, CommandEnvelope)

        /// A write counts more, because a keep-alive cannot pass it in the log, and waits until
        /// several nodes have sent, stored and applied it.
        var weight: Int { if case .write = self { 4 } else { 1 } }
    }

    struct Request {
        let work: Work
        let sink: any ReplySink
        let deadline: Instant
        /// Its effort when it came.
        let effort: Int

        var byteCount: Int {
            switch work {
            case .read(.read(let transaction), _), .write(let transaction, _): transaction.byteCount
            case .read: 0
            }
        }
    }

    private var waiting: Deque<Request> = []
    private(set) var waitingEffort: Int = 0
    private(set) var waitingBytes: Int = 0
    var effortUnderWay: Int = 0

    var isEmpty: Bool { waiting.isEmpty }
    var oldest: Request? { waiting.first }

    mutating func add(_ request: Request) {
        waiting.append(request)
        waitingEffort += request.effort
        waitingBytes += request.byteCount
    }

    mutating func removeOldest() -> Request? {
        guard let request = waiting.popFirst() else { return nil }
        waitingEffort -= request.effort
        waitingBytes -= request.byteCount
        return request
    }
}

extension LatchNode {
    /// Serves a small request at once. A large one waits for its turn, or is refused.
    func pace(_ work: LargeRequests.Work, _ sink: any ReplySink, until deadline: Instant) {
        let effort = effort(of: work)
        if effort <= settings.thresholds.smallKeyEffort { return serve(work, sink, deadline) }
        guard requests.large.waitingEffort < settings.maximumWaitingKeyEffort else {
            return refuse(sink, limit: "\(settings.maximumWaitingKeyEffort) keys")
        }
        guard requests.large.waitingBytes < settings.maximumWaitingKeyBytes else {
            return refuse(sink, limit: "\(settings.maximumWaitingKeyBytes) bytes")
        }
        requests.large.add(.init(work: work, sink: sink, deadline: deadline, effort: effort))
    }

    /// Begins waiting requests while there is room, and ends those that have waited too long.
    func serveLargeRequests(at now: Instant) {
        guard !requests.large.isEmpty else { return }
        while let oldest = requests.large.oldest, oldest.deadline <= timeOfCalls(at: now) {
            _ = requests.large.removeOldest()
            if raft.leader == nil {
                outbox.complete(oldest.sink, with: .failed(.noLeader))
            } else {
                refuse(oldest.sink, limit: "\(settings.requestTimeoutMilliseconds) ms")
            }
        }
        guard requests.large.oldest != nil, schedule.isSliceDue(at: loop.now) else { return }
        let end: NIODeadline = endOfSlice
        // A write needs a whole timeout. Otherwise it would make room before it is committed.
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        while requests.large.effortUnderWay < settings.keyEffortAtOnce,
            let request = requests.large.removeOldest()
        {
            // The rules may have changed while it waited. It waits for no second search of a lease.
            if case .refuse(let denial)? = verdict(on: request.work) {
                outbox.complete(request.sink, with: .failed(.denied(denial)))
                continue
            }
            // Its ranges may have grown while it waited.
            let effort = effort(of: request.work) * request.work.weight
            requests.large.effortUnderWay += effort
            let sink: Relay = receipt(request.sink, effort)
            if effort > settings.thresholds.keyEffortOnLoop,
                case .read(let query, let caller) = request.work
            {
                answerInBackground(query, for: caller, to: sink)
            } else {
                serve(request.work, sink, deadline)
            }
            if requests.large.oldest != nil { schedule.leaveWork() }
            if case .write = request.work { queueTurn() }
            if loop.now >= end { break }
        }
    }

    private func verdict(on work: LargeRequests.Work) -> Verdict? {
        switch work {
        case .read(let query, let caller):
            caller.map { who in ask { gate.judge(query, of: who, $0) } }
        case .write(let transaction, let envelope):
            envelope.caller.map { who in
                ask { gate.judge(KeyCommand.transact(transaction), of: who, $0) }
            }
        }
    }

    private func effort(of work: LargeRequests.Work) -> Int {
        switch work {
        case .read(let query, _): ask { $0.effort(of: query) }
        case .write(let transaction, _): ask { $0.effort(of: transaction) }
        }
    }

    private func serve(_ work: LargeRequests.Work, _ sink: any ReplySink, _ deadline: Instant) {
        switch work {
        case .read(let query, let caller): outbox.complete(sink, with: answer(query, for: caller))
        case .write(_, let command): admit(command, .reply(sink), at: now, deadline)
        }
    }

    /// Answers from a copy of the present state. The limit on the effort under way also limits the
    /// number of copies.
    private func answerInBackground(_ query: KeyQuery, for caller: String?, to sink: Relay) {
        runners.background { [machine] in
            let result = NodeResult.answer(
                machine.answer(query, for: caller), index: machine.lastApplied)
            sink.loop.execute { sink.complete(result) }
        }
    }

    private func refuse(_ sink: any ReplySink, limit: String) {
        let text =
            "the large requests that wait on this node have reached the limit of \(limit); send "
            + "fewer at once, or use smaller ranges"
        outbox.complete(sink, with: result(.refused(.limit(text))))
    }
}

extension LatchNode {
    /// Passes the result of a large request on, and then makes room for the next one.
    private func receipt(_ sink: any ReplySink, _ effort: Int) -> Relay {
        Relay(for: sink) { [node = self] result in
            sink.complete(result)
            node.loop.execute {
                node.requests.large.effortUnderWay -= effort
                node.queueTurn()
            }
        }
    }
}
