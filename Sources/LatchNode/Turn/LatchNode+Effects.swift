import BinaryCoding
import LatchMachine
import Logging
import NIOCore
import PeerTransport
import RaftCore
import RaftStorage

// Executes the Raft server's decisions, strictly in the order of `Effects`.
extension LatchNode {
    func execute(at now: Instant) {
        let effects = self.effects
        self.effects = Effects()
        for decision in effects.decisions {
            meters.count(decision)
            logger.log(
                level: decision.isAlarming ? .warning : .debug, "raft",
                metadata: ["decision": "\(decision)"])
        }
        for envelope in effects.sendNow { send(envelope) }
        if let persist = effects.persist {
            // Followers then write at the same time as this server, and not after it.
            transport.flush()
            if !effects.sendAfterPersist.isEmpty {
                envelopesAfterPersist.append((persist.id, effects.sendAfterPersist))
            }
            meters.persistBegan(persist, at: loop.now.uptimeNanoseconds)
            storage.persist(persist)
        }
        discardOldMemory(of: effects)
        lap(.sending)
        if let snapshot = effects.restore { beginRestoring(snapshot) }
        committed.append(effects.apply)
        resumeStreams()
        let wasFull = calls.isWindowFull
        guard applyCommitted() else { return }
        lap(.entries)
        if wasFull, calls.hasWaiting { schedule.leaveWork() }
        if hasAppliedInTerm { committed.freshness.settle(lastApplied: machine.lastApplied) }
        followRules()
        if gate.earlyCount > 0, isCurrent(at: now) { queueTurn() }
        for grant in effects.reads { resolve(grant) }
        answerReads(at: now)
        answerUnfinishedCalls(at: now)
        serveLargeRequests(at: now)
        lap(.reads)
        paceWatches()
        showNews(at: now)
        lap(.watchers)
    }

    func send(_ envelope: Envelope) {
        _ = transport.send(.raft(envelope.message), to: envelope.to)
    }

    /// Applies the next committed entry and delivers its outcomes, which take the place of the last
    /// ones in `outcomes`. Returns false if the node had to halt.
    func apply(_ entry: Entry, _ record: LogRecord?, _ outcomes: inout [Outcome]) -> Bool {
        if entry.term > committed.lastAppliedTerm { enterTerm(entry.term) }
        let rulesBefore: UInt64 = ask { $0.access.revision }
        let deleted: [DeletedLatch]
        if let result = committed.aside.take()?.result {
            discard((machine, result.outcomes))
            (machine, outcomes, deleted) = (result.machine, result.outcomes, result.deleted)
        } else {
            deleted = machine.apply(entry, record, into: &outcomes)
        }
        if let record {
            deliver(outcomes, of: record, at: entry.index.rawValue)
            for latch in deleted { report(latch) }
            elections.note(
                record, in: entry.term,
                ledBy: entry.term == raft.currentTerm ? raft.leader?.number : nil)
        }
        // A watch that has lost its right must not see the next entry.
        if ask({ $0.access.revision }) != rulesBefore { followRules() }
        return !entry.index.rawValue.isMultiple(of: settings.digestEveryEntries)
            || compareDigest(at: entry.index)
    }

    /// Handles the first applied entry of a term. It shows which calls to earlier leaders were
    /// lost.
    private func enterTerm(_ term: Term) {
        committed.lastAppliedTerm = term
        calls.requeueLost(before: term)
        if calls.hasWaiting { queueTurn() }
    }

    private func deliver(_ outcomes: [Outcome], of record: LogRecord, at index: UInt64) {
        let isOwn = record.origin == settings.server.number
        if let session = record.command.sequence?.session { reads.sessionAdvanced(session) }
        meters.count(record.command, outcomes)
        if case .sweep = record.command {
            calls.unfinished.notePortion(
                waitingUntil: now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds))
        }
        for outcome in outcomes {
            ask { watchers.note(outcome, of: $0, into: &outbox) }
            switch outcome {
            case .answer(let answer):
                guard isOwn else { continue }
                if case .keyed(.refused(.foreignKey(let name)), _) = answer,
                    case .by(let who, _) = record.command
                {
                    report(Denial(caller: who, right: .operate, latch: name))
                }
                if !duties.applied(record.number, in: raft.currentTerm),
                    let call = calls.remove(record.number)
                {
                    complete(call, record.command, with: answer, at: index)
                } else if let sink = lateAnswers.take(record.number) {
                    outbox.complete(sink, with: .answer(answer, index: index))
                }
            case .earlyAnswer(let session, let requestID, let answer):
                reads.sessionAdvanced(session)
                for waiter in calls.early.remove(session: session, requestID: requestID) {
                    self.answer(waiter, with: answer, at: index)
                }
            case .streamTaken(let key):
                abandonStream(key, isAwaited: !isOwn || calls.contains(record.number), at: index)
            case .sessionEnded(let session):
                reads.sessionAdvanced(session)
                for waiter in calls.early.removeAll(session: session) {
                    answer(waiter, with: .refused(.unknownSession), at: index)
                }
            case .changed(let name):
                reportTerm(of: name, in: 0, at: index)
            case .slotChanged(let name, let slot):
                reportTerm(of: name, in: slot, at: index)
            case .frame, .departed, .leaseChanged, .keysChanged, .acquisitionBegan, .groupChanged:
                break
            }
        }
    }

    /// Ends this node's connection of a stream, because a client opened the stream on another one.
    /// It also ends if the stream is over, because frames for the replay are gone (AE8).
    ///
    /// - Parameter isAwaited: Whether a caller waits for the opening. If not, the command is a
    ///   second or late copy, and an open stream keeps its connection.
    private func abandonStream(_ key: StreamKey, isAwaited: Bool, at index: UInt64) {
        let isOpen = machine.lastResponseID(of: key) != nil
        guard isAwaited || !isOpen else { return }
        watchers.subscribers.abandon(key, isTaken: isOpen, at: index, into: &outbox)
    }

    private func complete(
        _ call: PendingCall, _ command: Command, with answer: Answer, at index: UInt64
    ) {
        if case .early = answer, let request = call.request {
            calls.early.add(
                call.waiter, session: request.session, requestID: request.id,
                closeGapAt: endOfGap, deadline: call.deadline)
        } else if case .probe = call.waiter {
            calls.requeueLost(before: call.number)
            if calls.hasWaiting { queueTurn() }
        } else if ask({ $0.isUnfinished(command) }) {
            calls.unfinished.add(
                UnfinishedCalls.Call(
                    command: command, waiter: call.waiter, answer: answer, index: index,
                    deadline: call.deadline))
        } else {
            self.answer(call.waiter, with: answer, at: index)
        }
    }

    private func answerUnfinishedCalls(at now: Instant) {
        guard !calls.unfinished.isEmpty else { return }
        for call in calls.unfinished.removeDue(at: now, by: machine) {
            if machine.isUnfinished(call.command) {
                fail(call.waiter, .outcomeUnknown)
            } else {
                answer(call.waiter, with: call.answer, at: call.index)
            }
        }
    }

    private func answer(_ waiter: Waiter, with answer: Answer, at index: UInt64) {
        switch waiter {
        case .reply(let sink):
            if answer.appliedAt != nil, let name = sink.shownLatch {
                outbox.complete(sink, with: .view(machine.view(name), index: index))
            } else {
                outbox.complete(sink, with: .answer(answer, index: index))
            }
        case .participant(let sink):
            outbox.complete(sink, with: .answer(answer, index: index))
            follow(sink, after: answer)
        case .subscriber(let sink):
            outbox.complete(sink, with: .answer(answer, index: index))
            if case .streamOpened(let key, let replay) = answer {
                subscribe(sink, to: key, after: replay)
            }
        case .renewals(let batch):
            guard case .renewed(let alive) = answer else { return fail(waiter, .outcomeUnknown) }
            for (position, isAlive) in zip(batch.sinks.indices, alive) {
                let result = result(of: batch.renewals[position], isAlive: isAlive)
                for sink in batch.sinks[position] { outbox.complete(sink, with: result) }
            }
        case .nobody, .probe:
            break
        }
    }

    private func result(of renewal: Renewal, isAlive: Bool) -> NodeResult {
        if renewal.primitive == .lease {
            return .lease(
                isAlive ? machine.report(of: renewal.session) : .over(at: machine.lastApplied))
        }
        guard isAlive else { return .renewed(false, timeoutMilliseconds: 0, nil) }
        return .renewed(
            true, timeoutMilliseconds: machine.timeoutMilliseconds(of: renewal.session) ?? 0,
            machine.view(renewal.primitive))
    }

    /// Sends all later frames of `key` to `sink`, unless the replay already ended the stream.
    private func subscribe(
        _ sink: any SubscriberSink, to key: StreamKey, after replay: [Frame]
    ) {
        if case .close? = replay.last?.content { return }
        let last = replay.last?.responseID ?? machine.lastResponseID(of: key) ?? 0
        watchers.subscribers.add(key, sink, after: last, into: &outbox)
    }

    func fail(_ waiter: Waiter, _ failure: NodeFailure) {
        switch waiter {
        case .reply(let sink): outbox.complete(sink, with: .failed(failure))
        case .participant(let sink): outbox.complete(sink, with: .failed(failure))
        case .subscriber(let sink): outbox.complete(sink, with: .failed(failure))
        case .renewals(let batch):
            for sink in batch.sinks.joined() { outbox.complete(sink, with: .failed(failure)) }
        case .nobody, .probe: break
        }
    }

    func failEverything() {
        for call in calls.removeAll() {
            fail(call.waiter, call.state == .waiting ? .shuttingDown : .outcomeUnknown)
        }
        for sink in calls.renewals.removeAll() {
            outbox.complete(sink, with: .failed(.shuttingDown))
        }
        for waiter in calls.early.removeAll() { fail(waiter, .outcomeUnknown) }
        for call in calls.unfinished.removeAll() { fail(call.waiter, .outcomeUnknown) }
        for read in reads.removeAll() { outbox.complete(read.sink, with: .failed(.shuttingDown)) }
        while let request = largeRequests.removeOldest() {
            outbox.complete(request.sink, with: .failed(.shuttingDown))
        }
        watchers.endAll(into: &outbox)
        for early in gate.takeEarly(limit: .max) { refuse(early.submission.request, .shuttingDown) }
        for (parked, _) in gate.parked.takeAll() { refuse(parked.request, .shuttingDown) }
        for reply in wishes.removeAll() { outbox.fail(reply, .outcomeUnknown) }
        outbox.flush()
    }

    // MARK: Digests

    /// Notes this node's digest at `index` and sends it to the others. Returns false if the node
    /// had to halt.
    private func compareDigest(at index: LogIndex) -> Bool {
        for member in raft.configuration.members where member.id != settings.server {
            _ = transport.send(.stateDigest(index: index, digest: machine.digest), to: member.id)
        }
        return judge(
            digests.compare(
                machine.digest, of: settings.server, at: index, among: raft.configuration))
    }

    /// Acts on a comparison of digests. Returns false if the node had to halt.
    @discardableResult
    func judge(_ verdict: DigestLedger.Verdict) -> Bool {
        switch verdict {
        case .agreed:
            return true
        case .differs(let server, let index):
            watch.difference = (server, index)
            logger.critical(
                "state differs from a peer's", metadata: ["peer": "\(server)", "index": "\(index)"])
            return true
        case .diverged(let index):
            halt(
                .invariant(
                    "state machine safety: a majority has another state than this node at index \(index)"
                ))
            return false
        }
    }
}
