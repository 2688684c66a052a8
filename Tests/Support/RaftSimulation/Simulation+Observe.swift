import LatchMachine
package import LatchNode
import PeerTransport
package import RaftCore

// The events that the observers see: each turn, each write and each message of a node.

extension Simulation: TurnObserver {
    package func willExecute(_ effects: borrowing Effects, of node: LatchNode) {
        guard let position = positions[node.settings.server] else { return }
        let process = processes[position]
        guard process.node === node || process.node == nil else { return }
        marks.turns += 1
        process.turns += 1
        // One copy of this large value serves the whole turn.
        let raft = node.raft
        trace.fold(
            2, now, UInt64(process.position), raft.currentTerm.rawValue,
            raft.commitIndex.rawValue, raft.log.lastIndex.rawValue,
            UInt64(effects.decisions.count), UInt64(effects.sendNow.count))
        noteCauses(of: process, node, raft, effects)
        for wish in process.record.wishes { wish.note(raft) }
        check { () throws(Violation) in
            try checkTimers(effects, of: process, raft)
            try advanceLogTime(of: process, raft)
        }
        for decision in effects.decisions { note(decision, of: process, node) }
        check { () throws(Violation) in
            try require(!process.isHalted, "D1 disk", "\(process.id) goes on after its halt")
            try observer.noteStep(process.position, raft)
            try require(
                effects.persist != nil || effects.sendAfterPersist.isEmpty,
                "I10 durable before send", "\(process.id) holds messages back for no write")
            try raft.checkOvertakenWrite(effects)
            try require(
                effects.proposals.isEmpty, "C17 answered once",
                "\(process.id) forgets the fate of a proposal")
        }
        checkReads(effects, of: process, raft)
        if let snapshot = effects.restore {
            mark(.restoredAtNewNode)
            process.restoring.append(snapshot.lastIncludedIndex.rawValue)
            process.record.installs += 1
        }
    }

    package func didTurn(_ node: LatchNode) {
        guard let position = positions[node.settings.server] else { return }
        let process = processes[position]
        guard process.node === node else { return }
        if process.framesOfTurn >= 30 { mark(.manyFramesInOneTurn) }
        process.framesOfTurn = 0
        check { () throws(Violation) in
            let raft = node.raft
            try noteCommitted(by: process, node, raft)
            try checkLeader(process, raft)
            try checkBytes(of: process, raft)
            try checkMembers(of: process, raft)
            try noteTurn(of: process, node, raft)
            let isNewLeader = raft.role == .leader && process.electedAt == now
            if isNewLeader || process.turns.isMultiple(of: 32) {
                try raft.checkProbes(
                    firstRound: process.record.timers.preVotes.first?.round ?? raft.openRound)
            }
            process.configuration = raft.configuration
        }
        if let index = process.restoring.first, process.record.applied >= index {
            process.restoredAt = process.record.applied
            process.restoring.removeAll { $0 <= process.restoredAt }
            expectFrames(at: process)
        } else if process.turns.isMultiple(of: 8) {
            expectFrames(at: process)
        }
        // `checkInvariants` ends the process. Report an earlier violation first.
        guard violation == nil else { return }
        node.raft.checkInvariants()
        check { () throws(Violation) in
            try checkStatus(node.status, of: process)
            // Equal machines keep or break their invariants together. So the true machine is
            // checked after each entry, and the others only now and then.
            if process.turns % 64 == 0 { try checkMachine(node.machine, "\(process.id)") }
        }
    }

    private func noteTurn(
        of process: SimulatedProcess, _ node: LatchNode, _ raft: Raft
    ) throws(Violation) {
        let (record, applied) = (process.record, node.machine.lastApplied)
        // A leader knows every commit. It may have stepped down later in this turn.
        if raft.role == .leader || record.wasLeader { record.reported = 0 }
        record.noteTurn(
            at: process.clock, applied: applied,
            isInTerm: truth.models[applied].raftTerm == raft.currentTerm.rawValue)
        try checkReadiness(of: process, node, raft)
        try checkDeadlines(of: process, raft)
        planDuties(of: process, raft)
        (record.turnedAt, record.stops) = (process.clock, process.stops)
        record.wasLeader = raft.role == .leader
    }

    private func checkMachine(
        _ machine: LatchMachine, _ place: @autoclosure () -> String
    ) throws(Violation) {
        let broken = machine.brokenInvariants()
        try require(
            broken.isEmpty, "I13 machine", "\(place()): \(broken.joined(separator: ", "))")
    }

    /// Checks the entries that a node knows to be committed, and its progress in applying them. The
    /// node may be behind because of its limit for a turn or while it decodes a snapshot.
    private func noteCommitted(
        by process: SimulatedProcess, _ node: LatchNode, _ raft: Raft
    ) throws(Violation) {
        var index = process.seenCommitted.next()
        process.seenCommitted = raft.commitIndex
        while index <= raft.commitIndex {
            // Entries in an installed snapshot are no longer in the log. The digest covers them.
            if let entry = raft.log.entry(at: index) {
                try noteCommitted(entry, by: process, raft)
            }
            index = index.next()
        }
        let applied = LogIndex(node.machine.lastApplied)
        let isBehind = applied < raft.commitIndex
        if isBehind { mark(.appliedInSlices) }
        try require(
            applied <= raft.commitIndex, "I9 index chain",
            "\(process.id)'s machine is at \(applied), its log at \(raft.commitIndex)")
        if isBehind, process.restoring.isEmpty { expect(process, toGoOnFrom: applied.rawValue) }
        let digest = node.machine.digest
        trace.fold(5, applied.rawValue, digest)
        if !process.hasDiverged { try observer.noteDigest(digest, at: applied, of: process.id) }
    }

    /// A node pauses between two slices of long work. It must go on right after the pause.
    private func expect(_ process: SimulatedProcess, toGoOnFrom index: UInt64) {
        let record = process.record
        guard record.awaitedProgress != index else { return }
        record.awaitedProgress = index
        after(Self.deliveryDelay, ifUndisturbed: process) { [self] in
            guard record.applied == index, process.restoring.isEmpty else { return }
            fail(Violation("I9 index chain", "\(process.id)'s machine stays at \(index)"))
        }
    }

    private func noteCommitted(
        _ entry: Entry, by process: SimulatedProcess, _ raft: Raft
    ) throws(Violation) {
        if !process.record.withdrawals.isEmpty, let record = try? LogRecord(decoding: entry.payload)
        {
            process.record.withdrawals[record.number] = nil
        }
        let term = raft.currentTerm
        let isFirst = try observer.noteApplied(
            entry, by: process.id, in: term,
            electorates: configurations(of: process, raft).map { configuration in
                (servers(configuration.voters).map(\.disk), configuration.majority)
            })
        guard isFirst else { return }
        if entry.isConfiguration { try noteMembers(entry, committedIn: term) }
        trace.fold(4, entry.index.rawValue, entry.term.rawValue)
        if entry.term < term { mark(.committedOldTerm) }
        let applied = try truth.apply(entry, at: now)
        try checkMachine(truth.machine, "after entry \(entry.index)")
        try observer.noteDigest(truth.machine.digest, at: entry.index, of: process.id)
        guard let applied else { return }
        let (record, outcomes) = (applied.record, applied.outcomes)
        try settlePromises(
            with: record.command, at: LogPosition(index: entry.index, term: entry.term))
        try checkLevel(applied.level, of: record.command, at: entry.index)
        if case .sequenced = record.command, applied.level == 2 { mark(.briefCommand) }
        for reached in truth.marks { mark(reached) }
        trace.note("          entry \(entry.index): \(record.command) gives \(outcomes)")
        note(record, outcomes)
    }

    func noteStart(of process: SimulatedProcess, _ node: LatchNode) {
        let raft = node.raft
        process.seenCommitted = raft.commitIndex
        process.record.forgottenTerm = process.disk.image.currentTerm
        check { () throws(Violation) in
            try observer.noteStart(process.position, raft)
            try observer.noteDigest(node.machine.digest, at: raft.commitIndex, of: process.id)
        }
        trace.note("\(process.id) starts: \(raft.status.summary)")
        trace.fold(
            1, UInt64(process.position), raft.currentTerm.rawValue, raft.log.lastIndex.rawValue)
        guard process.life > 1 else { return }
        mark(.restarted)
        planEchoes(to: process, within: 2 * options.settings.electionTimeoutMilliseconds.upperBound)
        if raft.snapshot != nil { mark(.restartedFromSnapshot) }
        if raft.log.lastIndex == .zero { mark(.restartedEmpty) }
    }

    private func note(_ decision: Decision, of process: SimulatedProcess, _ node: LatchNode) {
        trace.note("\(process.id): \(decision)")
        if let mark = Mark(decision) { self.mark(mark) }
        if case .startedElection = decision { planEchoes(to: process, within: 20) }
        switch decision {
        case .becameLeader(let term, _):
            planEchoes(to: process, within: options.settings.heartbeatIntervalMilliseconds)
            planAmbush(on: process)
            planRelease(to: process)
            process.ledSince = now
            process.electedAt = now
            check { () throws(Violation) in
                try checkVotes(for: process, in: term)
                try checkFirstChange(of: node.raft)
                // A paused candidate may still win a term that was over before its removal.
                try require(
                    members.removed[process.id].map { term < $0 } ?? true, "I33 removed servers",
                    "\(process.id) was removed, and leads term \(term)")
            }
            if process.ledTerm > .zero { mark(.becameLeaderAgain) }
            if process.ledInLife == process.life { mark(.ledAgainWithoutRestart) }
            process.ledInLife = process.life
            process.ledTerm = term
            noteElection(of: process, node.raft)
        case .adoptedConfiguration(let configuration, let index):
            members.noteAppended(configuration)
            promises.level = max(promises.level, configuration.level)
            guard node.raft.role == .leader, node.raft.log.term(at: index) == node.raft.currentTerm
            else {
                return
            }
            check { () throws(Violation) in
                try checkChange(to: configuration, by: process, node)
                guard let before = process.configuration else { return }
                try checkReasons(for: configuration, after: before, by: process)
            }
        case .lostElection(_, isPreVote: false):
            mark(.splitVote)
        case .committed(let index):
            if index.rawValue > observer.commitIndex.rawValue + 4 { mark(.committedMany) }
        case .startedElection where node.raft.snapshot == nil && observer.commitIndex > .zero:
            if node.raft.commitIndex == .zero { mark(.electionWhileSnapshotArrives) }
        case .installedSnapshot:
            if node.status.subscribers > 0 { mark(.installedUnderSubscribers) }
            if node.status.pendingCalls > 0 { mark(.installedUnderCalls) }
        // default: open set (only these decisions mean more than their own mark)
        default:
            break
        }
    }

    // MARK: Disk

    func noteWrite(_ persist: Persist, by process: SimulatedProcess) {
        trace.note("\(process.id) writes \(persist.summary) as \(persist.id)")
        if persist.vote != nil { process.record.voteWrite = persist.id }
        defer { process.record.writes.append((persist.id, process.clock)) }
        check { () throws(Violation) in
            try checkQueue(before: persist, of: process)
            try require(
                persist.id.rawValue == process.lastPersistID.rawValue + 1, "persist ids",
                "\(persist.id) follows \(process.lastPersistID)")
            process.lastPersistID = persist.id
            guard let node = process.node else { return }
            if let first = persist.append.first {
                try observer.noteLog(of: node.raft, from: first.index)
            }
            if node.raft.role == .leader {
                for entry in persist.append where entry.term == node.raft.currentTerm {
                    guard let record = try? LogRecord(decoding: entry.payload) else { continue }
                    try truth.noteAppended(record, as: entry)
                    noteAppended(record, at: LogPosition(index: entry.index, term: entry.term))
                    try checkOwedGrace(in: record.command, of: process)
                    try checkAppended(
                        record, at: entry.index.rawValue, by: process, in: entry.term)
                }
            }
            if let snapshot = persist.snapshot, !process.hasDiverged {
                try noteSnapshot(snapshot, of: process)
            }
            try members.check(persist.append, of: process.id, committed: observer.commitIndex)
        }
    }

    /// I22: a snapshot must be the same after decoding and encoding, and must contain the true
    /// state at its index.
    private func noteSnapshot(
        _ snapshot: Snapshot, of process: SimulatedProcess
    ) throws(Violation) {
        let index = snapshot.lastIncludedIndex
        try members.check(snapshot, of: process.id)
        guard try observer.noteSnapshot(snapshot.data, at: index, of: process.id) else { return }
        let machine: LatchMachine
        do {
            machine = try LatchMachine(snapshot: snapshot.data, limits: options.limits)
        } catch {
            throw Violation("I22 snapshots", "that of \(process.id) at \(index) fails: \(error)")
        }
        try require(
            machine.encodeSnapshot() == snapshot.data && machine.lastApplied == index.rawValue,
            "I22 snapshots", "that of \(process.id) at \(index) changes when it is read")
        try observer.noteDigest(machine.digest, at: index, of: process.id)
        try checkLayout(of: snapshot)
        try truth.noteRestored(machine)
    }

    /// Makes the oldest `count` writes durable, and returns the id of the last one.
    func makeDurable(_ count: Int, of process: SimulatedProcess) -> PersistID? {
        var last: PersistID?
        check { () throws(Violation) in
            for _ in 0..<count {
                if let next = process.disk.queue.first {
                    let voters = members.newest.voters
                    try observer.checkTruncation(
                        next, of: process.disk, process.id,
                        others: servers(voters).filter { $0 !== process }.map(\.disk),
                        majority: members.newest.majority)
                }
                guard let done = try process.disk.executeNext() else { break }
                last = done.id
            }
        }
        return last
    }

    func diskDelay(of process: SimulatedProcess) -> UInt64 {
        var delay = generator.draw(from: areFaultsOver ? 0...2 : options.diskMilliseconds)
        if process.isSlow { delay += generator.draw(from: 20...400) }
        return delay + process.lag.disk
    }

    func diskOperation(of process: SimulatedProcess) -> SimulatedStore.Operation {
        guard let fault = process.diskFault, !areFaultsOver else { return .works }
        guard fault.operationsLeft <= 0 else {
            process.diskFault?.operationsLeft -= 1
            return .works
        }
        process.diskFault = nil
        if fault.isFailure { return .fails }
        return generator.happens(permille: 500) ? .crashesBefore : .crashesAfter
    }

    // MARK: Network

    func noteSend(_ frame: PeerFrame, to server: ServerID, by process: SimulatedProcess) {
        check { () throws(Violation) in
            try require(
                !process.isHalted, "I10 durable before send", "\(process.id) speaks after its halt")
            if case .readIndexRequest(let number) = frame {
                try noteReadNumber(number, of: process)
            }
            if case .proposals(let forwarded) = frame { try noteForwarded(forwarded, by: process) }
            if case .renewalsPromised(let promised) = frame {
                try notePromise(promised, to: server, by: process)
            }
            if let level = process.links?.level(of: server) {
                try checkLevel(of: frame, toPeerAt: level)
            }
            guard case .raft(let message) = frame else { return }
            try checkPosition(sentIn: message, to: server, by: process)
            if case .appendEntries = message.body {
                process.record.timers.sentAt[server] = process.clock
            }
            try process.disk.checkPromise(Envelope(to: server, message: message), log: nil)
            try checkEcho(message, of: process)
        }
        trace.fold(3, UInt64(process.position), UInt64(server.rawValue))
        trace.note("\(process.id) → \(server): \(frame.summary)")
        switch frame {
        case .proposals:
            mark(.forwardedCalls)
            releaseRefusal(of: frame, by: process)
        case .proposalsRefused: mark(.refusedProposalsFrame)
        case .readIndexRequest: mark(.readThroughFollower)
        case .raft, .readIndexReply, .stateDigest, .renewalsPromised: break
        }
    }

    func noteArrivals(_ arrivals: [UInt64]) {
        if arrivals.isEmpty { mark(.lostFrame) }
        if arrivals.count > 1 { mark(.duplicatedFrame) }
        if let time = arrivals.first, time > now + 70 { mark(.stragglingFrame) }
    }

    func networkDelay() -> UInt64 {
        generator.draw(from: areFaultsOver ? 1...3 : options.network.delayMilliseconds)
    }

    /// Two election timeouts, as a real node is configured.
    var linkTimeout: UInt64 { 2 * options.settings.electionTimeoutMilliseconds.lowerBound }

    /// - Parameter life: The process to which the frame was sent. Promises rely on connections, so
    ///   with leases no AppendEntries reaches a later one.
    func deliver(_ sent: PeerFrame, from sender: ServerID, to process: SimulatedProcess, life: Int)
    {
        if life != process.life, options.clients.leases > 0, case .raft(let message) = sent,
            case .appendEntries = message.body
        {
            return
        }
        guard let links = process.links, let loop = process.loop, process.isAlive else { return }
        remember(sent, from: sender, at: process)
        let frame = damaged(sent)
        loop.run { [self] in
            trace.note("\(process.id) < from \(sender): \(frame.summary)")
            process.heardAt = now
            if case .raft(let message) = frame {
                if message.term == process.node?.raft.currentTerm {
                    // A second server may have started under the sender's id by mistake.
                    for other in processes where other.id == sender {
                        process.heard[other.position] = now
                    }
                }
                notePosition(in: message, at: process)
                noteRound(message, at: process)
                noteConfirmation(message, at: process)
                check { () throws(Violation) in
                    guard !process.record.isShutDown, !process.isHalted else { return }
                    try checkLateReply(message, to: process)
                    try noteArrival(of: message, at: process)
                }
            }
            noteCause(in: frame, from: sender, at: process)
            if process.handedCalls.noteReceived(frame) { mark(.refusedLate) }
            links.onEvent(.received(frame, from: sender))
            process.framesOfTurn += 1
            // After a pause, one read of the socket brings everything that came meanwhile.
            if process.resumedAt != now, generator.happens(permille: 600) {
                return links.onEvent(.batchEnded)
            }
            guard !process.isBatchOpen else { return }
            process.isBatchOpen = true
            time.after(generator.draw(from: 0...1)) {
                loop.run {
                    process.isBatchOpen = false
                    links.onEvent(.batchEnded)
                }
            }
        }
    }

    /// Lets each transport check its links every few milliseconds.
    func tickLinks() {
        time.after(10) { [self] in tickLinks() }
        for process in processes where process.isRunning {
            guard let links = process.links else { continue }
            for target in processes.indices where target != process.position { links.tick(target) }
        }
    }
}

extension PeerFrame {
    /// A short description of the frame.
    var summary: String {
        switch self {
        case .raft(let message): message.summary
        case .proposals(let forwarded):
            "\(forwarded.proposals.count) calls for term \(forwarded.term)"
        case .proposalsRefused(let refused):
            "\(refused.numbers.count) calls refused: \(refused.reason)"
        case .readIndexRequest(let number): "read index \(number)?"
        case .readIndexReply(let reply): "read index \(reply.number): \(reply.index ?? .zero)"
        case .stateDigest(let index, _): "digest at \(index)"
        case .renewalsPromised(let promised): "\(promised)"
        }
    }
}
