import DequeModule
import LatchMachine
import NIOCore
import PeerTransport
import RaftCore
import Sockets

// Linearizable reads: a round with the leader, then an answer from the local machine.
extension LatchNode {
    func resolve(_ grant: ReadGrant) {
        let index: LogIndex?
        switch grant.result {
        case .granted(let granted): index = granted
        case .refused: index = nil
        }
        if let foreign = requests.reads.removeForeign(grant.id.rawValue) {
            let reply = ReadIndexReply(number: foreign.number, index: index)
            _ = transport.send(.readIndexReply(reply), to: foreign.server)
        } else {
            requests.reads.resolve(grant.id.rawValue, index)
        }
    }

    /// Answers reads whose index is applied and whose session's earlier commands are decided, up to
    /// one slice.
    func answerReads(at now: Instant) {
        guard !requests.reads.isEmpty else { return }
        for read in requests.reads.takeAnswerable(lastApplied: LogIndex(lastApplied)) {
            if read.query.isList {
                requests.reads.lists.append(read)
            } else {
                requests.reads.ready.append(read)
            }
        }
        guard !requests.reads.ready.isEmpty || !requests.reads.lists.isEmpty,
            schedule.isSliceDue(at: loop.now)
        else { return }
        let end: NIODeadline = endOfSlice
        while let read = requests.reads.ready.popFirst() {
            if let poll: Submission = read.poll {
                answer(poll: poll, at: now, read.deadline)
            } else if let result = answer(read) {
                outbox.complete(read.sink, with: result)
            } else if case .get(_, let session, _) = read.query {
                requests.reads.park(read, for: session, closeGapAt: endOfGap)
            }
            if loop.now >= end { break }
        }
        answerLists(at: now, until: end)
        if !requests.reads.ready.isEmpty { schedule.leaveWork() }
    }

    private func answerLists(at now: Instant, until end: NIODeadline) {
        while requests.reads.longList == nil, let read = requests.reads.lists.first,
            read.deadline < now
        {
            requests.reads.lists.removeFirst()
            let text = "lists wait for more than \(settings.requestTimeoutMilliseconds) ms"
            outbox.complete(read.sink, with: .failed(.overloaded(text + " on this node")))
        }
        while requests.listBacklog.hasRoom, let read = requests.reads.lists.first {
            // The loop reads its sockets before the next lists, even if those wake it at once.
            schedule.leaveWork()
            guard let result = answer(read) else { return }
            requests.reads.lists.removeFirst()
            outbox.complete(read.sink, with: result)
            charge(result.rowCount, to: requests.listBacklog, on: read.sink.loop)
            if loop.now >= end { break }
        }
    }

    /// Does one portion of the first list, which begins with `search`. Returns nil if more is left.
    private func advance(_ search: @autoclosure () -> NameSearch) -> LongList? {
        let list: LongList = requests.reads.longList ?? LongList(search(), in: machine)
        list.search.advance(in: list.machine, jumps: settings.thresholds.jumpsPerTurn)
        guard list.search.isDone else {
            requests.reads.longList = list
            return nil
        }
        // A snapshot may have replaced the machine, and left this copy as its last owner.
        if requests.reads.longList.take() != nil { discard(list.machine) }
        return list
    }

    /// The answer from local state, or nil if the read must wait for its session's commands, or
    /// for its next portion. A read of keys and a watch answer by themselves.
    private func answer(_ read: PendingRead) -> NodeResult? {
        let caller: Caller = read.caller
        switch read.query {
        case .get(let primitive, let session, let requestID):
            if let who = caller.name, !machine.ownership(of: session, for: who).isSettled {
                return .unknownSession
            }
            switch machine.get(primitive, session: session, requestID: requestID) {
            case .unknownSession: return .unknownSession
            case .notYet: return nil
            case .found(let state): return .latch(state, index: lastApplied)
            }
        case .view(let primitive):
            return .view(machine.view(primitive), index: lastApplied)
        case .history(let primitive):
            return .history(machine.history(of: primitive))
        case .list(let namespace, let prefix, let after, let limit):
            let list: LongList? = advance(
                NameSearch(
                    namespace: namespace, prefix: prefix, after: after, limit: limit,
                    in: ask { gate.sight(of: caller, $0) }))
            guard let list else { return nil }
            let rows: [LatchView] = list.search.found.compactMap(list.machine.view)
            return .latches(rows, index: list.machine.lastApplied)
        case .jobs(let namespace, let prefix, let after, let limit):
            guard clusterLevel >= 4 else { return .failed(.notUnderstood) }
            let list: LongList? = advance(
                NameSearch(
                    namespace: namespace, prefix: prefix, after: after, limit: limit,
                    in: ask { gate.sight(of: caller, $0) }, isForJobs: true))
            return list.map { .jobs($0.machine.jobs(named: $0.search.found)) }
        case .lease(let lease, let sink): return watch(lease, sink, for: caller.name)
        case .keyed(let query):
            pace(.read(query, caller: caller.name), read.sink, until: read.deadline)
            return nil
        case .watch(let sink):
            begin(sink, for: caller.name)
            return nil
        case .access: return .access(machine.access, index: lastApplied)
        case .primitives(let namespace):
            let most = settings.thresholds.namesOfRead
            let list: LongList? = advance(
                NameSearch(
                    namespace: namespace, prefix: "", after: nil, limit: most + 1,
                    in: ask { gate.sight(of: caller, $0) }))
            guard let names = list?.search.found else { return nil }
            guard names.count > most else { return .primitives(names) }
            return .failed(
                .overloaded(
                    "there are more than \(most) latches, too many for one answer; ask for one namespace, or "
                        + "page by page with ListLatches of latchd.v1.Cluster"))
        }
    }
}

extension ReadQuery {
    fileprivate var isList: Bool {
        if case .list = self { return true }
        if case .jobs = self { return true }
        return if case .primitives = self { true } else { false }
    }
}

extension NodeResult {
    fileprivate var rowCount: Int {
        if case .jobs(let rows) = self { return rows.count }
        if case .latches(let rows, _) = self { return rows.count }
        return if case .primitives(let names) = self { names.count } else { 0 }
    }
}
