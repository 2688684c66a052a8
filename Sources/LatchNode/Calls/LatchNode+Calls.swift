import DequeModule
import LatchMachine
import Logging
import NIOCore
import PeerTransport
import RaftCore
import Sockets

// The way of client calls to the leader's log.
extension LatchNode {
    // MARK: Accepting

    /// Accepts keep-alives for a part of a slice, and other requests for another part. So neither
    /// kind keeps the other out. The rest waits for the next turn.
    func acceptSome(_ submissions: Deque<Submission>, at now: Instant) {
        guard !submissions.isEmpty || !requests.delayed.isEmpty else { return }
        let border: Int = submissions.firstIndex { !$0.request.isRenewal } ?? submissions.count
        if border > 0 { acceptOrPutBack(submissions[..<border], at: now) }
        acceptOrPutBack(submissions[border...], at: now)
    }

    private func acceptOrPutBack(_ submissions: Deque<Submission>.SubSequence, at now: Instant) {
        let taken: Int = accept(submissions, at: now, within: Self.sliceForCalls)
        guard taken < submissions.count else { return }
        inbox.putBack(submissions.dropFirst(taken))
        schedule.leaveWork()
    }

    /// Returns the number of requests that it has taken: at least one, and no more after `time`.
    @discardableResult
    func accept(
        _ submissions: some Sequence<Submission>, at now: Instant,
        within time: TimeAmount = .hours(1)
    ) -> Int {
        var end: NIODeadline = loop.now + time
        var taken: Int = 0
        let isCurrent = isCurrent(at: now)
        if requests.delayed.count > 0, isCurrent {
            for _ in 0..<callsPerTurn {
                guard let early = requests.delayed.popFirst() else { break }
                accept(early.submission, at: now, early.deadline)
                if loop.now >= end { break }
            }
            if requests.delayed.count > 0 { schedule.leaveWork() }
            end = loop.now + time
        }
        let deadline = now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds)
        for submission in submissions {
            if isCurrent && requests.delayed.count == 0 || !gate.needsCurrentRules(submission) {
                accept(submission, at: now, deadline)
            } else if requests.delayed.count < tuning.maximumPendingCalls {
                requests.delayed.append((submission, deadline))
            } else {
                let text =
                    "this node has \(counted(requests.delayed.count, "call", "calls")) waiting for the rules"
                submission.request.refuse(.overloaded(text))
            }
            taken += 1
            if loop.now >= end { break }
        }
        return taken
    }

    func accept(_ submission: Submission, at now: Instant, _ deadline: Instant) {
        let (request, caller) = (submission.request, submission.caller)
        if life.isStopping, let sink = request.caller {
            // A node that is stopping takes no more calls.
            return outbox.complete(sink, with: .failed(.shuttingDown))
        }
        if peers.rivalWatch.rivalry.standsBack, let sink = request.caller {
            return outbox.complete(
                sink, with: .failed(.standsBack(peers.rivalWatch.rivalry.reason)))
        }
        let verdict = ask { gate.judge(submission, $0) }
        if case .refuse(let denial) = verdict { return refuse(request, denial, at: now, deadline) }
        if case .later(let lease) = verdict { return park(submission, untilSearched: lease) }
        let signer: String? = if case .sign = verdict { caller.name } else { nil }
        func signed(_ command: Command, slot: Int = 0) -> CommandEnvelope {
            CommandEnvelope(command, caller: signer, slot: slot)
        }
        switch request {
        case .command(.keyed(.transact(let transaction)), _, let sink):
            pace(.write(transaction, signed(.keyed(.transact(transaction)))), sink, until: deadline)
        case .command(.keyed(let command), _, let sink) where command.promisesTTL:
            let reply = leaseReply(to: command, sink, of: caller, since: now)
            admit(signed(.keyed(withLeaseID(command))), .reply(reply), at: now, deadline)
        case .command(let command, let slot, let sink):
            admit(signed(command, slot: slot), .reply(sink), at: now, deadline)
        case .join(let command, let sink):
            if sink.isPoll, signer == nil, beginRead(for: submission, deadline) { return }
            admit(signed(command), .participant(sink), at: now, deadline)
        case .cancel(let watcher):
            requests.cancel(watcher)
            if case .observer(_, let sink) = watcher { gate.forget(sink) }
            watchers.cancel(watcher)
        case .subscribe(let command, let sink):
            let streams: Int = watchers.subscribers.count
            // A stream that is opened again takes the place of its old connection.
            let key = command.sequence.map { StreamKey(session: $0.session, stream: $0.id) }
            if streams >= tuning.maximumSubscribers, key.map(watchers.subscribers.serves) != true {
                let text = "this node serves \(counted(streams, "stream", "streams"))"
                outbox.complete(sink, with: .failed(.overloaded(text)))
            } else {
                admit(signed(command), .subscriber(sink), at: now, deadline)
            }
        case .renew(let renewal, let sink):
            admit(renewal, sink, of: caller, at: now, deadline)
        case .read(let query, let sink):
            if requests.reads.count >= tuning.maximumPendingCalls {
                let text = "this node has \(counted(requests.reads.count, "read", "reads")) waiting"
                outbox.complete(sink, with: .failed(.overloaded(text)))
            } else {
                requests.reads.add(
                    PendingRead(query: query, caller: caller, sink: sink, deadline: deadline))
            }
        case .status(let reply):
            var status = currentStatus
            status.sightings = transport.sightings
            if status.problems.contains(where: { $0.kind == .slow }) {
                status.shortestTTLMilliseconds = machine.shortestTimeoutMilliseconds
            }
            outbox.complete(reply, with: status)
        case .observe(let name, let minimumIndex, let sink):
            let isAdded = observe(name, minimumIndex, sink)
            if isAdded, let who = caller.name { gate.note(sink, of: name, for: who) }
        case .localView(let name, let reply):
            outbox.complete(reply, with: localView(of: name, at: now))
        case .localCopy(let reply):
            outbox.complete(reply, with: MachineCopy(of: self, at: now))
        case .changeMembers(let wish, let reply):
            change(wish, reply, at: now)
        case .keyed(let request):
            accept(request, of: caller, at: now, deadline)
        }
    }

    // MARK: Sending

    /// Proposes waiting calls if this node leads, or forwards them to the leader. Also begins a
    /// round for waiting reads.
    func dispatch(at now: Instant) {
        flushRenewals(at: now)
        if raft.role == .leader {
            if acceptsCommands, !isBacklogFull, !awaitsFirstCommand {
                if !isTransferring { proposeWaiting() }
                let isHeldBack: Bool = proposals.holdsBack(
                    patience: settings.releasePatienceMilliseconds, at: now,
                    canOnlyQueue: { canOnlyQueue($0, at: now) })
                if !isHeldBack { stepProposals(at: now) }
            }
            guard !isTransferring, requests.reads.canBegin else { return }
            raft.step(.read(ReadID(requests.reads.begin(at: now))), at: now, into: &effects)
        } else {
            stepProposals(at: now)
            guard let leader = raft.leader, transport.isConnected(leader),
                !peers.route.isPaused(at: now)
            else { return }
            if peers.route.takeNewLink(to: leader) {
                requests.calls.probe(
                    raft.currentTerm,
                    deadline: now.advanced(byMilliseconds: settings.requestTimeoutMilliseconds))
                requests.reads.restartUnconfirmed()
            }
            forwardWaiting(to: leader, raft.currentTerm)
            guard !requests.reads.isEmpty else { return }
            for number in requests.reads.takeOverdue(at: now) {
                _ = transport.send(.readIndexRequest(number: number), to: leader)
            }
            if requests.reads.canBegin {
                let frame = PeerFrame.readIndexRequest(number: requests.reads.begin(at: now))
                _ = transport.send(frame, to: leader)
            }
        }
    }

    var callsPerTurn: Int { settings.thresholds.callsPerTurn }

    private func proposeWaiting() {
        guard requests.calls.hasWaiting, schedule.isSliceDue(at: loop.now) else { return }
        let term = raft.currentTerm
        requests.calls.takeWaiting(limit: callsPerTurn, bytes: .max, term: term) { call in
            proposals.append(
                (settings.server, call.number, term, call.level, call.encodedCommand))
        }
        if requests.calls.hasWaiting { schedule.leaveWork() }
    }

    /// Sends at most two frames a turn, so that votes and acknowledgements find room beside them.
    private func forwardWaiting(to leader: ServerID, _ term: Term) {
        guard requests.calls.hasWaiting, schedule.isSliceDue(at: loop.now) else { return }
        for _ in 0..<2 where requests.calls.hasWaiting {
            var batch: [ForwardedProposals.Proposal] = []
            requests.calls.takeWaiting(
                limit: callsPerTurn / 2, bytes: settings.thresholds.bytesPerFrame, term: term
            ) { call in
                batch.append(.init(number: call.number, command: call.encodedCommand))
            }
            guard !batch.isEmpty else { return }
            let frame = PeerFrame.proposals(ForwardedProposals(term: term, proposals: batch))
            guard transport.send(frame, to: leader) else {
                // Nothing was sent, so these calls can safely wait for the link.
                for proposal in batch { requests.calls.requeue(proposal.number, handedIn: term) }
                return
            }
        }
        if requests.calls.hasWaiting { schedule.leaveWork() }
    }

    // MARK: The leader's side

    private static let mostHeldProposals: Int = 16_384

    /// Adds the commands of a follower's clients to this turn's proposals. Refuses commands for
    /// another term. Refuses bytes that are no command, because every node would have to apply
    /// them.
    func acceptForwarded(_ forwarded: ForwardedProposals, from server: ServerID) {
        let (term, all) = (forwarded.term, forwarded.proposals)
        guard raft.role == .leader, raft.currentTerm == term else {
            let reason: RefusedProposals.Reason = raft.role == .leader ? .otherTerm : .notLeader
            return refuse(all.map(\.number), reason, term, to: server)
        }
        // A stall can hold the first command back for long, while the followers' clients repeat.
        guard proposals.count < Self.mostHeldProposals || !awaitsFirstCommand else {
            return refuse(all.map(\.number), .overloaded, term, to: server)
        }
        raft.step(.followerAwaitsCommit(server), at: now, into: &effects)
        var unknown: [UInt64] = []
        for proposal in all {
            if let command = try? CommandEnvelope(decoding: proposal.command) {
                let level = settings.levelOfCommand(command)
                proposals.append((server, proposal.number, term, level, proposal.command))
            } else {
                unknown.append(proposal.number)
            }
        }
        refuse(unknown, .notACommand, term, to: server)
    }

    /// Whether the command acquires a latch that changes hands quickly and has a queue. It can then
    /// only queue behind the others.
    private func canOnlyQueue(_ command: Command, at now: Instant) -> Bool {
        guard duties.clock.isRunning else { return false }
        let logTime: UInt64 = duties.clock.advance(to: now)
        let since: UInt64 = logTime - min(logTime, settings.releasePatienceMilliseconds)
        guard let name = latch(queuedForBy: command) else { return false }
        return ask { $0.view(name) }?.hasQueueThatMoved(since: since) == true
    }

    private func latch(queuedForBy command: Command) -> PrimitiveName? {
        if case .keyed(.transact(let transaction)) = command {
            return ask { $0.latch(joinedBy: transaction) }
        }
        guard case .acquire(let request) = command, request.waitMilliseconds > 0 else { return nil }
        // A reader may be granted at once, and a preemptor begins a drain. A group has more queues.
        let onlyQueues: Bool =
            !request.mode.isShared && request.mode.preemptMilliseconds == nil
            && request.also.isEmpty
        return onlyQueues ? request.latch : nil
    }

    /// Proposes all commands of this turn in one step, each with the leader's log time. If this
    /// node stopped leading within the turn, it refuses them all, and nothing was appended.
    ///
    /// Refuses commands above the cluster's level: older members could not apply them.
    func stepProposals(at now: Instant) {
        guard !proposals.isEmpty else { return }
        let term = raft.currentTerm
        let level = configuration.level
        let all = proposals.takeAll()
        func fits(_ one: ProposalQueue.Item) -> Bool { one.term == term && one.level <= level }
        let batch = all.allSatisfy(fits) ? all : all.filter(fits)
        if batch.count < all.count {
            for proposal in all {
                if proposal.term != term {
                    refuse([proposal.number], .otherTerm, proposal.term, to: proposal.origin)
                } else if proposal.level > level {
                    refuse([proposal.number], .notACommand, term, to: proposal.origin)
                }
            }
        }
        guard !batch.isEmpty else { return }
        let logTime =
            duties.clock.isRunning
            ? duties.clock.advance(to: now) : machine.logTimeMilliseconds
        let wallTime = settings.wallClock()
        let stamped = batch.enumerated().map { position, proposal in
            Proposal(
                id: ProposalID(UInt64(position)),
                payload: LogRecord.encode(
                    origin: proposal.origin.number, number: proposal.number,
                    logTimeMilliseconds: logTime, wallTimeMilliseconds: wallTime,
                    encodedCommand: proposal.command))
        }
        raft.step(.propose(stamped), at: now, into: &effects)
        var refused: [ServerID: [RefusedProposals.Reason: [UInt64]]] = [:]
        for fate in effects.proposals {
            guard case .refused(let refusal) = fate.result else {
                duties.stamped(at: now)
                continue
            }
            let proposal = batch[Int(fate.id.rawValue)]
            let reason = RefusedProposals.Reason(refusal)
            refused[proposal.origin, default: [:]][reason, default: []].append(proposal.number)
        }
        effects.proposals.removeAll(keepingCapacity: true)
        meters.countProposals(batch.count, refused: refused)
        guard !refused.isEmpty else { return }
        for (server, reasons) in refused.sorted(by: { $0.key < $1.key }) {
            for reason in RefusedProposals.Reason.allCases {
                refuse(reasons[reason] ?? [], reason, term, to: server)
            }
        }
    }

    private func refuse(
        _ numbers: [UInt64], _ reason: RefusedProposals.Reason, _ term: Term, to server: ServerID
    ) {
        guard !numbers.isEmpty else { return }
        let refused = RefusedProposals(reason: reason, term: term, numbers: numbers)
        if server == settings.server {
            handleRefusal(refused, at: now)
        } else {
            _ = transport.send(.proposalsRefused(refused), to: server)
        }
    }

    // MARK: Refusals

    /// Handles commands that the leader of a term did not append. Ignores calls that were sent to
    /// another leader since then.
    func handleRefusal(_ refused: RefusedProposals, at now: Instant) {
        for number in refused.numbers {
            if let duty = duties.refused(number) {
                logger.debug("own command refused", metadata: ["command": "\(duty)"])
                continue
            }
            switch refused.reason {
            case .notLeader, .otherTerm, .transferringLeadership:
                requests.calls.requeue(number, handedIn: refused.term)
            case .overloaded:
                let text = "the leader's log is full of undecided entries"
                fail(
                    requests.calls.remove(number, handedIn: refused.term)?.waiter, .overloaded(text)
                )
            case .notACommand:
                fail(requests.calls.remove(number, handedIn: refused.term)?.waiter, .notUnderstood)
            }
        }
        // Only this command is at fault, not the leader's log.
        if refused.reason != .notACommand { peers.route.pause(at: now) }
    }

    private func fail(_ waiter: Waiter?, _ failure: NodeFailure) {
        if let waiter { outbox.fail(waiter, failure) }
    }
}

extension RefusedProposals.Reason {
    init(_ refusal: Refusal) {
        switch refusal {
        case .notLeader: self = .notLeader
        case .transferringLeadership: self = .transferringLeadership
        case .overloaded, .payloadTooLong: self = .overloaded
        }
    }
}
