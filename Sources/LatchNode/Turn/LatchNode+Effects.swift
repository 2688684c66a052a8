import LatchCoding
import LatchMachine
import Logging
import NIOCore
import PeerTransport
import RaftCore
import RaftStorage

// Executes the Raft server's decisions, strictly in the order of `Effects`.
extension LatchNode {
    func execute(at now: Instant) {
        var effects = Effects()
        swap(&effects, &self.effects)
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
                peers.envelopesAfterPersist.append((persist.id, effects.sendAfterPersist))
            }
            meters.persistBegan(persist, at: loop.now.uptimeNanoseconds)
            storage.persist(persist)
        }
        discardOldMemory(of: effects)
        lap(.sending)
        if let snapshot = effects.restore { beginRestoring(snapshot) }
        if !effects.apply.isEmpty { committed.append(effects.apply) }
        resumeStreams()
        let wasFull = requests.calls.isWindowFull
        guard applyCommitted() else { return }
        lap(.entries)
        if wasFull { paceFlood() }
        if hasAppliedInTerm { committed.freshness.settle(lastApplied: lastApplied) }
        followRules()
        if requests.delayed.count > 0, isCurrent(at: now) { queueTurn() }
        for grant in effects.reads where !forecaster.resolve(grant, of: self) { resolve(grant) }
        if !requests.promised.isEmpty { requests.answerPromised(from: machine, into: &outbox) }
        answerReads(at: now)
        answerUnfinishedCalls(at: now)
        serveLargeRequests(at: now)
        lap(.reads)
        paceWatches()
        showNews(at: now)
        lap(.watchers)
    }

    func send(_ envelope: Envelope) {
        var message: Message = envelope.message
        // An older node cannot read the position. No leader promises while it is a member.
        if message.promised != .zero, transport.level(of: envelope.to) ?? .max < Forecaster.level {
            message = Message(from: message.from, term: message.term, body: message.body)
        }
        _ = transport.send(.raft(message), to: envelope.to)
    }

    /// Applies the next committed entry and delivers its outcomes, which take the place of the last
    /// ones in `outcomes`.
    func apply(_ entry: Entry, _ record: LogRecord, _ outcomes: inout [Outcome]) {
        let deleted: [DeletedLatch]
        if let result = committed.aside.take()?.result {
            discard((machine, result.outcomes))
            (machine, outcomes, deleted) = (result.machine, result.outcomes, result.deleted)
        } else {
            outcomes.removeAll(keepingCapacity: true)
            deleted = machine.apply(
                record, at: entry.index.rawValue, raftTerm: entry.term.rawValue, into: &outcomes)
        }
        deliver(outcomes, of: record, at: entry.index.rawValue)
        for latch in deleted { report(latch) }
        if committed.elections.note(record, in: entry.term), entry.term == raft.currentTerm {
            committed.elections.note(leader: raft.leader?.number)
        }
        // A watch that has lost its right must not see the next entry.
        if case .changeRules = record.envelope.command { followRules() }
    }

    /// Handles the first applied entry of a term. It shows which calls to earlier leaders were
    /// lost.
    func enterTerm(_ term: Term) {
        committed.lastAppliedTerm = term
        requests.calls.requeueLost(before: term)
        if requests.calls.hasWaiting { queueTurn() }
    }

    private func deliver(_ outcomes: [Outcome], of record: LogRecord, at index: UInt64) {
        let command: Command = record.envelope.command
        let isOwn = record.origin == settings.server.number
        if let session = command.sequence?.session {
            requests.reads.sessionAdvanced(session)
        }
        meters.count(command, outcomes)
        if case .sweep = command {
            requests.calls.unfinished.notePortion(
                waitingUntil: now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds))
        }
        var isWatched: Bool = !watchers.isEmpty
        // A loop over the outcomes themselves would copy each.
        for position in outcomes.indices {
            if isWatched { tellWatchers(outcomes[position]) }
            switch outcomes[position] {
            case .answer(let answer):
                if isOwn { answerOwnCall(of: record, with: answer, at: index) }
            case .earlyAnswer, .streamTaken, .sessionEnded:
                answerSession(outcomes[position], of: record, at: index)
                // An answer may have added a watcher.
                isWatched = true
            case .changed(let name):
                reportTerm(of: name, in: 0, at: index)
            case .slotChanged(let name, let slot):
                reportTerm(of: name, in: slot, at: index)
            case .frame, .departed, .leaseChanged, .keysChanged, .acquisitionBegan, .groupChanged:
                break
            }
        }
    }

    // Inlined into the loop above, these would check their accesses for every entry.

    @inline(never)
    private func answerSession(_ outcome: Outcome, of record: LogRecord, at index: UInt64) {
        switch outcome {
        case .earlyAnswer(let session, let requestID, let answer):
            requests.reads.sessionAdvanced(session)
            for waiter in requests.calls.early.remove(session: session, requestID: requestID) {
                self.answer(waiter, with: answer, at: index)
            }
        case .streamTaken(let key):
            abandonStream(
                key,
                isAwaited: record.origin != settings.server.number
                    || requests.calls.contains(record.number), at: index)
        case .sessionEnded(let session):
            requests.reads.sessionAdvanced(session)
            for waiter in requests.calls.early.removeAll(session: session) {
                answer(waiter, with: .refused(.unknownSession), at: index)
            }
        case .answer, .changed, .slotChanged, .frame, .departed, .leaseChanged, .keysChanged,
            .acquisitionBegan, .groupChanged:
            break
        }
    }

    @inline(never)
    private func tellWatchers(_ outcome: Outcome) {
        watchers.note(outcome, of: &machine, into: &outbox)
    }

    @inline(never)
    private func answerOwnCall(of record: LogRecord, with answer: Answer, at index: UInt64) {
        if case .keyed(.refused(.foreignKey(let name)), _) = answer,
            let who = record.envelope.caller
        {
            report(Denial(caller: who, right: .operate, latch: name))
        }
        if !duties.applied(record.number, in: raft.currentTerm),
            let call = requests.calls.remove(record.number)
        {
            complete(call, record.envelope.command, with: answer, at: index)
        } else if let sink = requests.lateAnswers.take(record.number) {
            outbox.complete(sink, with: .answer(answer, index: index))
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
            requests.calls.early.add(
                call.waiter, session: request.session, requestID: request.id,
                closeGapAt: endOfGap, deadline: call.deadline)
        } else if case .probe = call.waiter {
            requests.calls.requeueLost(before: call.number)
            if requests.calls.hasWaiting { queueTurn() }
        } else if ask({ $0.isUnfinished(command) }) {
            requests.calls.unfinished.add(
                UnfinishedCalls.Call(
                    command: command, waiter: call.waiter, answer: answer, index: index,
                    deadline: call.deadline))
        } else {
            self.answer(call.waiter, with: answer, at: index)
        }
    }

    private func answerUnfinishedCalls(at now: Instant) {
        guard !requests.calls.unfinished.isEmpty else { return }
        for call in requests.calls.unfinished.removeDue(at: timeOfCalls(at: now), by: machine) {
            if machine.isUnfinished(call.command) {
                outbox.fail(call.waiter, .outcomeUnknown)
            } else {
                answer(call.waiter, with: call.answer, at: call.index)
            }
        }
    }

    private func answer(_ waiter: Waiter, with answer: Answer, at index: UInt64) {
        switch waiter {
        case .reply(let sink):
            if answer.appliedAt != nil, let name = sink.shownLatch {
                outbox.complete(sink, with: .view(ask { $0.view(name) }, index: index))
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
            guard case .renewed(let alive) = answer else {
                return outbox.fail(waiter, .outcomeUnknown)
            }
            for (position, isAlive) in zip(batch.sinks.indices, alive) {
                ask {
                    $0.answer(
                        batch.renewals[position], isAlive: isAlive, to: batch.sinks[position],
                        into: &outbox)
                }
            }
        case .nobody, .probe:
            break
        }
    }

    /// Sends all later frames of `key` to `sink`, unless the replay already ended the stream.
    private func subscribe(
        _ sink: any SubscriberSink, to key: StreamKey, after replay: [Frame]
    ) {
        if case .close? = replay.last?.content { return }
        let last = replay.last?.responseID ?? machine.lastResponseID(of: key) ?? 0
        watchers.subscribers.add(key, sink, after: last, into: &outbox)
    }

    func failEverything() {
        requests.failAll(into: &outbox)
        watchers.endAll(into: &outbox)
        outbox.flush()
    }

    // MARK: Digests

    /// Notes this node's digest at `index` and sends it to the others. Returns false if the node
    /// had to halt.
    func compareDigest(at index: LogIndex) -> Bool {
        for member in raft.configuration.members where member.id != settings.server {
            _ = transport.send(.stateDigest(index: index, digest: machine.digest), to: member.id)
        }
        return judge(
            peers.digests.compare(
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
