import LatchCoding
import LatchMachine
import LatchNode
import RaftCore
import Sockets

// I48: backups and the disks of dead nodes hold the true state, and a new life goes on from them.
extension Simulation {
    /// Asks a node for a backup, at any moment of the run.
    func scheduleBackup() {
        time.after(generator.draw(upTo: options.faultMilliseconds + 500)) { [self] in
            askForCopy(as: operatorCaller)
        }
    }

    func askForCopy(as caller: Caller, from wish: Int? = nil) {
        let process = server(at: wish)
        guard process.isAlive, let node = process.node, let edge = process.edge else { return }
        let call = GivenCall(.copy, to: process, by: caller, in: self)
        let reply = Reply<MachineCopy>(on: edge) { [self] result in
            switch result {
            case .failure(let failure): call.judge(failure)
            case .success(let copy):
                call.judgeService()
                call.end()
                check { () throws(Violation) in try restore(copy, notBefore: call.applied) }
            }
        }
        node.submit(.localCopy(reply), from: caller)
    }

    private func restore(_ copy: MachineCopy, notBefore applied: UInt64) throws(Violation) {
        // This version refuses the backups of the next release.
        guard copy.configuration.level < NextRelease.level else { return }
        let file = Array(copy.backup(cluster: "sim", life: 7, version: "1").encoded().joined())
        guard let backup = try? Backup(decoding: file),
            let machine = try? backup.machine(limits: options.limits)
        else { throw Violation("I48 restore", "the backup at \(copy.position) cannot be read") }
        let index = backup.position.index.rawValue
        let (model, former) = (truth.models[index], backup.snapshot.configuration)
        try require(
            index >= applied && backup.position.term.rawValue == model.raftTerm
                && members.wasInForce(former, since: index) && backup.life == 7
                && [copy.sessions, copy.latches] == [model.counts[0], model.latches.count],
            "I48 restore", "the backup at \(backup.position) has \(former), or other numbers")
        var damaged = file
        damaged[generator.below(file.count)] ^= 1
        try require(
            (try? Backup(decoding: damaged)) == nil, "I48 restore", "a damaged backup is read")
        mark(index == 0 && options.hasBackup ? .backupOfEmptyNode : .tookBackup)
        try beginNewLife(machine, model, from: former, after: backup.position.term)
    }

    /// Reads the disk of a dead process as `latchd recover` does. All its entries count.
    func recover(from process: SimulatedProcess) throws(Violation) {
        let image = process.disk.image
        var model = truth.models[image.snapshot?.lastIncludedIndex.rawValue ?? 0]
        var (former, newestTime) = (image.snapshot?.configuration, UInt64(0))
        for entry in image.entries {
            let record = try? LogRecord(decoding: entry.payload)
            newestTime = max(newestTime, record?.wallTimeMilliseconds ?? 0)
            guard entry.index.rawValue > model.index else { continue }
            model.apply(record, at: entry.index.rawValue, in: entry.term.rawValue)
            former = (try? ClusterConfiguration(decoding: entry.payload)) ?? former
        }
        guard let stored = try? StoredState(image, limits: options.limits),
            stored.position
                == LogPosition(index: LogIndex(model.index), term: Term(model.raftTerm)),
            stored.configuration == former, stored.currentTerm == image.currentTerm,
            stored.newestTimeMilliseconds == newestTime
        else { throw Violation("I48 restore", "the disk of \(process.id) is misread") }
        mark(.recoveredDisk)
        try beginNewLife(stored.machine, model, from: former, after: stored.currentTerm)
    }

    private func beginNewLife(
        _ machine: LatchMachine, _ model: MachineModel, from former: ClusterConfiguration?,
        after term: Term
    ) throws(Violation) {
        try model.compare(with: machine)
        var drill = MachineDrill(machine, model, seed: generator.next())
        try drill.restore(after: term)
        try run(&drill, entries: 16, former: former)
    }

    private func compareNewLife(
        with restore: MachineDrill.Restore, from former: ClusterConfiguration?
    ) throws(Violation) {
        let (member, now, term) = (Member(id: ServerID(9)), restore.wallTime, restore.term)
        func attempt(notBefore earliest: UInt64) -> NewLife? {
            try? NewLife(
                of: restore.before, as: member, former: former, after: term, notBefore: earliest,
                at: now)
        }
        guard let life = attempt(notBefore: now), attempt(notBefore: now + 1) == nil else {
            throw Violation("I48 restore", "a restore misjudges the clock at \(now)")
        }
        let snapshot = life.snapshot
        let index: UInt64 = snapshot.lastIncludedIndex.rawValue
        let expected = ClusterConfiguration(
            members: [member], wantedVoters: former?.wantedVoters ?? 3,
            level: former?.level ?? ClusterConfiguration.newestLevel)
        try require(
            index == restore.index && snapshot.lastIncludedTerm == term.next()
                && snapshot.configuration == expected, "I48 restore",
            "the life after term \(term) begins at \(index)@\(snapshot.lastIncludedTerm) "
                + "with \(snapshot.configuration); its index must be \(restore.index)")
        try require(
            snapshot.data == restore.snapshot && life.endedSessions == restore.endedSessions,
            "I48 restore", "the life from \(index) has another state, or ends other sessions")
    }

    /// Pauses and drains outlast most runs of a cluster, so these marks of a drill count too.
    func run(_ drill: inout MachineDrill, entries: Int, former: ClusterConfiguration? = nil)
        throws(Violation)
    {
        let counted = Mark.ofModes + Mark.ofJobs + Mark.ofLevel5
        try drill.run(entries: entries) { _, _, drill in
            for reached in drill.model.marks where counted.contains(reached) { mark(reached) }
        }
        for reached in drill.marks { mark(reached) }
        for restore in drill.restores { try compareNewLife(with: restore, from: former) }
    }

    // MARK: Divergence

    /// I8: at the very end, some followers start with a state that no log leads to. They are too
    /// few to be a majority. Each must halt once it gives other answers, and no other node may.
    /// Returns false if this run ends without that.
    func beginDivergence(under leader: SimulatedProcess) -> Bool {
        guard options.digestEveryEntries < 8, options.network.bufferedFrames > 3,
            !options.hasSmallLog, generator.happens(permille: 400)
        else { return false }
        let (configuration, model) = (members.newest, truth.models[observer.commitIndex.rawValue])
        var spare = present.count { configuration.voters.contains($0.id) } - configuration.majority
        var write = Persist(id: PersistID(1))
        write.snapshot = Snapshot(
            lastIncludedIndex: observer.commitIndex, lastIncludedTerm: Term(model.raftTerm),
            configuration: configuration, data: truth.machine.snapshotOfNextIncarnation())
        for process in present where process !== leader {
            let isVoter = configuration.voters.contains(process.id)
            guard process.node?.raft.log.snapshotIndex != observer.commitIndex,
                !isVoter || spare > 0
            else { continue }
            if isVoter { spare -= 1 }
            crash(process, survivors: process.disk.queue.count)
            trace.note("the state of \(process.id) diverges")
            process.hasDiverged = true
            process.disk.write(write)
            check { () throws(Violation) in _ = try process.disk.executeNext() }
        }
        awaitHalts(under: leader, until: now + 3_000)
        return true
    }

    private func awaitHalts(under leader: SimulatedProcess, until end: UInt64) {
        // A snapshot of the leader repairs a node.
        let running = present.filter {
            $0.hasDiverged && !$0.isHalted && ($0.node == nil || $0.record.installs == 0)
        }
        guard let process = running.first else { return judgement.isDone = true }
        guard now < end else {
            return fail(Violation("I8 digests", "\(process.id) has diverged, and does not halt"))
        }
        let name = PrimitiveName(namespace: "sim", name: "last")
        submit(
            to: leader, .command(.openSession(name, timeoutMilliseconds: 100)), as: operatorCaller)
        time.after(20) { [self] in awaitHalts(under: leader, until: end) }
    }
}
