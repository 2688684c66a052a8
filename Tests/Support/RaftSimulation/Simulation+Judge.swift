import LatchMachine
import LatchNode
import RaftCore

/// The progress of the second phase (I20). The unit of most bounds is the longest election timeout.
struct Judgement {
    var healedAt: UInt64 = 0
    /// The arrival of the last frame from a slow link. Later frames wait behind it.
    var lagEnd: UInt64 = 0
    /// The longest wait of a follower whose commit is overdue. I49 checks its length.
    var stallWait: UInt64 = 0
    /// The time at which a ready leader was first seen after the heal.
    var ledSince: UInt64?
    var term = Term.zero
    var leader: ServerID?
    /// The time at which the clients stopped, or at which the last session since then ended. With
    /// many sessions the end takes long if each entry ends only one and waits for a round trip.
    var quietSince: UInt64?
    var openSessions = Int.max
    var isReadAnswered = false
    var isCommandAnswered = false
    var agreedAt: UInt64?
    /// Whether the cluster has come to rest. Only a job, a divergence or two calls follow.
    var isCalm = false
    var isDone = false
}

extension Simulation {
    private var timeout: UInt64 { options.settings.electionTimeoutMilliseconds.upperBound }

    /// Ends all faults. From now on the cluster must make progress within bounds.
    func endFaults() {
        areFaultsOver = true
        network.healForGood()
        releaseHold()
        trace.note("all faults end")
        judgement.healedAt = now
        for process in present {
            (process.isSlow, process.isStalled) = (false, false)
            process.diskFault = nil
            resume(process)
            start(process)
        }
        time.after(timeout) { [self] in judge() }
    }

    /// Checks once per election timeout: the cluster must have a leader, agree, and keep its term.
    /// It looks more often when it only waits for the end.
    private func judge() {
        guard !judgement.isCalm else { return }
        time.after(areClientsStopped ? timeout / 4 : timeout) { [self] in judge() }
        check { () throws(Violation) in try judgeNow() }
    }

    private func judgeNow() throws(Violation) {
        let elapsed = now - judgement.healedAt
        // Delayed messages may still be on their way. Some come from a leader that no longer
        // exists, but count as contact with a leader.
        let quiet = now - min(now, max(judgement.healedAt, network.lastStraggler))
        guard let leader = processes.first(where: { $0.node?.raft.isReadyToServe == true }) else {
            // A new leader serves once a majority has its whole log, perhaps entry by entry.
            let logs = processes.compactMap { $0.node?.raft }.filter { $0.role == .leader }
                .map { 15 * $0.log.lastIndex.rawValue }
            for process in present {
                guard let raft = process.node?.raft, raft.role == .follower,
                    raft.deadline.milliseconds > process.clock + timeout
                else { continue }
                let wait: UInt64 = raft.deadline.milliseconds - process.clock
                judgement.stallWait = max(judgement.stallWait, wait)
            }
            let patience = (logs.max() ?? 0) + judgement.stallWait
            try require(
                quiet < 10 * timeout + patience && elapsed < 20 * timeout + patience,
                "I20 liveness",
                "no leader \(elapsed) ms after the last fault, \(quiet) ms after the last message "
                    + "from before: " + summaries)
            judgement.ledSince = nil
            return
        }
        if judgement.ledSince == nil { judgement.ledSince = now }
        // The expiry entry may wait behind a long log.
        let isLogApplied = leader.node?.raft.log.lastIndex.rawValue == truth.machine.lastApplied
        if isLogApplied, let since = truth.leases.overdueSince {
            let overdue = now - max(since, judgement.ledSince ?? now)
            try require(
                overdue < timeout + 100, "I39 leases",
                "the time of an acquisition has been over for \(overdue) ms, and nobody ends it")
        }
        if elapsed < 3 * timeout { return }
        askAgain()
        let bound = agreementBound
        let isServed = judgement.isReadAnswered && judgement.isCommandAnswered
        try require(
            isServed || elapsed < bound, "I20 liveness",
            "no service \(elapsed) ms after the last fault, read: \(judgement.isReadAnswered), "
                + "command: \(judgement.isCommandAnswered)" + summaries)
        guard isServed, elapsed >= 4 * timeout else { return }
        if !areClientsStopped {
            areClientsStopped = true
            trace.note("the clients stop")
            judgement.quietSince = now
        }
        if endMaintenance(at: leader) {
            judgement.quietSince = now
            return try require(elapsed < 2 * bound, "I20 liveness", "a job cannot be dropped")
        }
        try judgeEnd(leader, bound: bound + (judgement.quietSince ?? now) - judgement.healedAt)
    }

    /// The time limit for agreement. With the smallest settings of a seed, a follower may get the
    /// whole log entry by entry.
    private var agreementBound: UInt64 {
        60 * timeout + 15 * observer.commitIndex.rawValue
    }

    /// I16: the time limit for the expiry of sessions with silent clients. It includes the timeout,
    /// the grace of each election, and the time since the leader's last stamp.
    private var expiryBound: UInt64 {
        // A client of etcd's API may wait on, and its lease then lives for three seconds.
        let ofKeys = options.clients.keyClients > 0 ? KeyClient.patience + 3_000 : 0
        return 2 * options.clients.sessionTimeoutMilliseconds.upperBound
            + 2 * options.graceMilliseconds + ofKeys + 2_000 + 20 * timeout
            + 200 * UInt64(truth.latches.openCount)
    }

    /// Sends a last command and a last read, to show that the cluster still serves clients.
    private func askAgain() {
        if !judgement.isReadAnswered {
            submit(to: server(), .read(.access), as: operatorCaller) { [self] result in
                if case .access = result { judgement.isReadAnswered = true }
            }
        }
        if !judgement.isCommandAnswered {
            let name = PrimitiveName(namespace: "sim", name: "last")
            let last = Command.openSession(name, timeoutMilliseconds: 100)
            submit(to: server(), .command(last), as: operatorCaller) { [self] result in
                // A refusal is an answer too, for example when the limit on latches is reached.
                if case .answer = result { judgement.isCommandAnswered = true }
            }
        }
    }

    /// Checks the end: all sessions expire, all streams end, and then nothing changes any more.
    private func judgeEnd(_ leader: SimulatedProcess, bound: UInt64) throws(Violation) {
        if truth.latches.openCount < judgement.openSessions {
            judgement.openSessions = truth.latches.openCount
            judgement.quietSince = now
        }
        let quiet = now - (judgement.quietSince ?? now)
        guard truth.latches.openCount == 0 else {
            return try require(
                quiet < expiryBound, "I16 expires at last",
                "\(truth.latches.openCount) sessions live \(quiet) ms after the last one ended")
        }
        guard !truth.models.newest.needsSweep else {
            return try require(
                quiet < expiryBound, "I39 leases", "portions are left after \(quiet) ms")
        }
        let patience = options.limits.forgetAfterMilliseconds
        guard truth.uses.count == 0 || patience > SwarmOptions.longestForgetting else {
            return try require(
                quiet < expiryBound + 2 * patience, "I26 forgotten latches",
                "\(truth.uses.count) latches are there \(quiet) ms after the last session ended")
        }
        // A server may be removed while it is cut off, and the others may have moved. It knows only
        // old addresses then, until people write the new ones into its file.
        for process in present where members.removed[process.id] != nil { writeFile(of: process) }
        let open = clients.flatMap(\.openStreams)
        let agrees = isInAgreement(with: leader) && areMembersSettled(leader)
        if agrees, let process = latecomer {
            mark(.startedLate)
            latecomer = nil
            judgement.quietSince = now
            return start(process)
        }
        if agrees, open.isEmpty, judgement.agreedAt == nil {
            judgement.agreedAt = now
            judgement.term = leader.node?.raft.currentTerm ?? .zero
            judgement.leader = leader.id
        }
        guard let agreedAt = judgement.agreedAt, agrees else {
            judgement.agreedAt = nil
            try require(
                quiet < expiryBound + bound, "I20 liveness",
                "no agreement \(quiet) ms after the last call" + summaries)
            // A client may ask a server that is not there, three times in a row.
            let retries =
                3 * SimulatedClient.calmPatience * options.clients.retryMilliseconds.upperBound
            return try require(
                open.isEmpty || quiet < expiryBound + 40 * timeout + retries, "I17 event streams",
                "no end \(quiet) ms after the last call: " + open.joined(separator: "; "))
        }
        if now - agreedAt >= 2 * timeout { try judgeCalm(leader) }
    }

    /// Returns whether all logs are equal and applied on all servers that are not gone.
    private func isInAgreement(with leader: SimulatedProcess) -> Bool {
        guard let status = leader.node?.raft.status else { return false }
        return present.allSatisfy { process in
            if process === latecomer { return true }
            guard let node = process.node else { return false }
            let other = node.raft.status
            return other.lastLogIndex == status.lastLogIndex
                && node.machine.lastApplied == status.lastLogIndex.rawValue
                && other.durableIndex == status.lastLogIndex
                && other.leader == leader.id
        }
    }

    /// Checks that nothing changes after the agreement, and that all state machines are equal.
    private func judgeCalm(_ leader: SimulatedProcess) throws(Violation) {
        let bytes = truth.machine.encodeSnapshot()
        for process in present {
            try require(
                process.node?.raft.currentTerm == judgement.term
                    && process.node?.raft.leader == judgement.leader,
                "I20 liveness", "terms still grow without faults: " + summaries)
            try require(
                process.node?.status.readiness == .ready, "I20 liveness",
                "\(process.id) has everything, and is not ready")
            try require(
                process.node?.status.subscribers == 0, "I19 bounds",
                "\(process.id) serves streams, and no session lives")
            try checkLogLength(of: process)
            try require(
                process.node?.countsNoBytes == true || !process.record.unanswered.isEmpty
                    || process.node?.hasOwnCommands == true,
                "I19 bounds", "\(process.id) counts bytes, and no call waits")
            try require(
                process.record.wishes.isEmpty, "I46 wishes", "\(process.id) leaves a wish open")
            try require(
                process.node?.machine.encodeSnapshot() == bytes, "I8 state machine safety",
                "\(process.id) holds another state than its log gives")
        }
        for (watcher, name) in zip(watchers, SimulatedClient.names) {
            try require(
                watcher.knows(truth.machine.latchState(name)), "I25 observers",
                "an observer of \(name) was not shown how it ended: "
                    + String(describing: watcher.lastState))
        }
        judgement.isCalm = true
        if !beginJob(), !beginDivergence(under: leader) { examine(server()) }
    }

    /// I45: a cluster at rest answers a command and then a read without waiting for a heartbeat.
    /// Reordered or dropped messages, snapshots and a full queue of reads take longer, so some
    /// seeds leave this out.
    private func examine(_ process: SimulatedProcess) {
        guard options.network.isStream, options.network.bufferedFrames > 3,
            options.settings.entriesKeptBehindSnapshot > 0,
            options.settings.maximumWaitingReads >= present.count,
            options.settings.bytesKeptBehindSnapshot > 300
        else { return judgement.isDone = true }
        if now < judgement.lagEnd {
            return time.at(judgement.lagEnd) { [self] in examine(process) }
        }
        func ask(_ request: SimulatedClient.Request, then next: @escaping () -> Void) {
            let askedAt = now
            submit(to: process, request, as: operatorCaller) { [self] result in
                guard now - askedAt > 40 else { return next() }
                let detail = "\(process.id) is idle, and says \(result) after \(now - askedAt) ms"
                fail(Violation("I45 never late", detail))
            }
        }
        let name = SimulatedClient.names[0]
        ask(.command(.closeSession(name, 1))) { [self] in
            ask(.read(.view(name))) { [self] in judgement.isDone = true }
        }
    }

    var summaries: String {
        processes.map { "\n  \($0.id): \($0.node?.raft.status.summary ?? "dead")" }.joined()
    }
}
