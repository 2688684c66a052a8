package import LatchMachine
package import Logging
package import NIOCore
package import PeerTransport
package import RaftCore
package import RaftStorage
package import Sockets

/// One node. It alone owns its `Raft` and its `LatchMachine`.
///
/// Everything happens in turns on `loop`. A turn takes all input (peers, disk, clients, time),
/// steps the Raft server with it, and executes the one resulting `Effects`. Other threads only post
/// to the inbox. No code awaits between reading and writing Raft state.
package final class LatchNode: @unchecked Sendable {
    package let loop: any EventLoop
    package let settings: NodeSettings
    let logger: Logger
    let storage: any NodeDisk
    let transport: any PeerLinks
    package let runners: Runners
    let inbox: Inbox
    let publication: StatusPublication

    // Everything below is used on `loop` only. A request passes the first five in their order.
    let gate: Gate
    let requests: OpenRequests
    package internal(set) var raft: Raft
    package internal(set) var machine: LatchMachine
    var watchers: Watchers

    var effects = Effects()
    var outbox = Outbox()
    var peers: Peers
    var proposals: ProposalQueue = ProposalQueue()
    var committed: CommittedLog
    var duties: LeaderDuties
    let forecaster: Forecaster = Forecaster()
    /// Draws the ids that no other cluster may give out.
    var ids: SeededGenerator

    var tuning: NodeTuning
    var leadership = Leadership()
    var life: Life
    var schedule = TurnSchedule()
    var meters = NodeMeters()
    var slowTurns: SlowTurns = SlowTurns()
    var watch: ProblemWatch = ProblemWatch()
    /// Optional. Set it before the start.
    package var turnObserver: (any TurnObserver)?
    /// Optional. Set it before the start.
    package var termObserver: (any TermObserver)?

    /// Why a node stopped itself. It has sent nothing since then.
    package enum HaltReason: Sendable, CustomStringConvertible {
        case storage(StorageFailure)
        /// A safety invariant does not hold (I-numbers of `Docs/Internals/Testing.md`).
        case invariant(String)
        /// The cluster was restored, and has gone on without this node.
        case outlived(String)

        package var description: String {
            switch self {
            case .storage(let failure): "the disk failed: \(failure)"
            case .invariant(let text): "an invariant does not hold: \(text)"
            case .outlived(let text): text
            }
        }
    }

    /// Creates a node.
    ///
    /// - Parameters:
    ///   - recovered: The state that `disk` held when it was opened.
    ///   - loop: The node's own event loop and clock. Peers' sockets use it too.
    ///   - seed: The source of every random number of this process. Calls and reads get their first
    ///     numbers from it, which must differ from those of earlier processes.
    ///   - onHalt: Called once, on `loop`, if the node must stop. The process must then end.
    ///   - links: Creates the links to the peers. They call their argument on `loop`.
    /// - Throws: `DecodingFailure` if the stored snapshot does not decode, or `RestoreFailure` if
    ///   no Raft server can start from the stored log.
    package init(
        settings: NodeSettings, disk: any NodeDisk, recovered: PersistentState,
        loop: any EventLoop, seed: UInt64, logger: Logger, runners: Runners,
        onHalt: @escaping @Sendable (HaltReason) -> Void,
        links: (@escaping (PeerEvent) -> Void) -> any PeerLinks
    ) throws {
        if let snapshot = recovered.snapshot {
            machine = try LatchMachine(restoring: snapshot, limits: settings.limits)
        } else {
            machine = LatchMachine(limits: settings.limits)
        }
        gate = Gate(machine.access, settings, loop: loop, logger: logger)
        // The clock is read after the snapshot is decoded. Otherwise the election timeout would be
        // over at the start, on all nodes at once, and they would split their votes.
        let now = Instant(loop.now)
        let cluster = ClusterConfiguration(voters: settings.members.map(\.id))
        self.settings = settings
        tuning = settings.tuning
        self.storage = disk
        self.runners = runners
        self.loop = loop
        self.logger = logger
        inbox = Inbox(
            capacity: settings.tuning.maximumPendingCalls, thresholds: settings.thresholds)
        raft = try Raft(
            id: settings.server, configuration: cluster, settings: settings.raft, seed: seed,
            restoring: recovered,
            at: now)
        var numbers = SeededGenerator(seed: ~seed)
        requests = OpenRequests(settings, numbers: &numbers)
        ids = SeededGenerator(seed: numbers.next())
        watchers = Watchers(
            keys: KeyWatches(room: settings.keyEffortAtOnce, few: settings.thresholds.fewWatches),
            viewBacklog: Backlog(room: settings.thresholds.deliveriesUnderWay))
        duties = LeaderDuties(
            LogClock(
                maximumStepMilliseconds: settings.raft.electionTimeoutMilliseconds.lowerBound),
            firstCommand: .leaderElected(graceMilliseconds: settings.tuning.graceMilliseconds))
        peers = Peers(digests: DigestLedger(server: settings.server))
        peers.introductions.note(settings.introduction)
        committed = CommittedLog(after: recovered)
        publication = StatusPublication(
            NodeStatus(
                raft: raft.status, sessions: machine.sessionCount, leases: machine.leaseCount,
                primitives: machine.primitiveCount, subscribers: 0,
                pendingCalls: 0, lastApplied: machine.lastApplied,
                logTimeMilliseconds: machine.logTimeMilliseconds,
                digest: machine.digest, uptimeMilliseconds: 0, connectedPeers: [],
                readiness: .notReady, moment: now, members: settings.members,
                tuning: settings.tuning, file: FileStatus(readAt: now)))
        life = Life(onHalt: onHalt, file: FileStatus(readAt: now))
        let relay = PeerEventRelay()
        transport = links { relay.node?.handle($0) }
        relay.node = self
    }

    /// Connects the transport with the node. The transport needs a handler before the node exists.
    private final class PeerEventRelay: @unchecked Sendable {
        weak var node: LatchNode?
    }

    // MARK: Entry from other threads

    /// Takes one call. The node completes its sink exactly once, on the sink's own loop.
    package func submit(_ request: NodeRequest, from caller: Caller) {
        guard let request = inbox.room.admit(request) else {
            let text = "this node has \(inbox.room.capacity) bytes of large requests waiting"
            return request.refuse(.overloaded(text))
        }
        switch inbox.offer(Submission(request: request, caller: caller)) {
        case .wake: wake()
        case .taken: break
        case .full(let capacity):
            request.refuse(
                .overloaded("this node has \(counted(capacity, "call", "calls")) waiting"))
        case .closed: request.refuse(.shuttingDown)
        }
    }

    package var beacon: Beacon { publication.beacon }

    func wake() {
        loop.execute { [self] in turnUnlessResting() }
    }

    // MARK: Questions without a copy

    /// Asks the machine in its place. Swift would copy it for a question that only borrows it.
    @inline(__always)
    func ask<Value>(_ question: (inout LatchMachine) -> Value) -> Value { question(&machine) }

    @inline(__always)
    func askRaft<Value>(_ question: (inout Raft) -> Value) -> Value { question(&raft) }

    var lastApplied: UInt64 { ask { $0.lastApplied } }
    var configuration: ClusterConfiguration { askRaft { $0.configuration } }
    var isTransferring: Bool { askRaft { $0.isTransferring } }
    var isReadyToServe: Bool { askRaft { $0.isReadyToServe } }

    // MARK: The turn

    var now: Instant { Instant(loop.now) }

    /// Runs another turn soon.
    func queueTurn() {
        guard life.isRunning else { return }
        schedule.queue(on: loop) { [self] in
            schedule.queuedTurnBegan()
            turnUnlessResting()
        }
    }

    /// Runs one turn: takes all input, and executes the one resulting `Effects`.
    func turn() {
        guard life.isRunning else { return }
        slowTurns.beginTurn(at: loop.now)
        let contents = takeInput()
        if contents.isPartial { schedule.leaveWork() }
        // The clock is read after the input is taken. So a keep-alive counts from its arrival or
        // later. If it counted from a moment before it was sent, its session would end before its
        // TTL (I16).
        let now = now
        if let failure = contents.storageFailure { return halt(.storage(failure)) }
        if schedule.wasPaused(until: now) { committed.freshness.pauseEnded(at: now) }
        handleCompletions(contents, at: now)
        for restored in contents.restored {
            guard finishRestoring(restored) else { return }
        }
        for result in contents.applied { note(result) }
        lap(.disk)
        receiveFrames(at: now)
        lap(.peers)
        acceptSome(contents.requests, at: now)
        lap(.calls)
        if let timerDeadline, now >= timerDeadline {
            raft.step(.timerFired, at: now, into: &effects)
        }
        writeIntroductions(at: now)
        proposeDuties(at: now)
        warnIfLeaderless(at: now)
        watchProblems(at: now)
        remindOfRivals(at: now)
        endOverdueCalls(at: now)
        takeSnapshotIfDue()
        lap(.timers)
        // A peer's digest may have halted the node. It then forwards no call and begins no read.
        guard life.isRunning else { return }
        dispatch(at: now)
        forecaster.advance(self, at: now)
        lap(.proposals)
        guard life.isRunning else { return }
        turnObserver?.willExecute(effects, of: self)
        execute(at: now)
        guard life.isRunning else { return }
        followLeadership(at: now)
        continueSearches(at: now)
        answerWishes()
        connectToMembers()
        updateAwaitsCommit()
        transport.flush()
        lap(.sending)
        let (revision, dropped) = ask { ($0.revision, $0.droppedKeyRevision) }
        beacon.update(
            term: raft.currentTerm, revision: revision, hasLeader: raft.leader != nil,
            isLeftBehind: judgeAbsence(at: now), dropped: dropped, at: now)
        outbox.flush()
        var next = nextDeadline(at: now)
        if publication.isDue(leadership, at: now) {
            publication.publish(currentStatus, leadership, at: now)
        } else {
            next = min(next, now.advanced(byMilliseconds: StatusPublication.interval))
        }
        schedule.wake(at: next, on: loop, now: now) { [self] in turnUnlessResting() }
        if requests.calls.renewals.isBusy { inbox.collectRenewals() }
        let awaitsDisk =
            raft.role != .leader || !peers.envelopesAfterPersist.isEmpty
            || askRaft { $0.awaitsOwnDisk }
        if inbox.awaitDisk(awaitsDisk) { wake() }
        continueRetirement()
        countTurn()
        turnObserver?.didTurn(self)
        scheduleNextSlice()
    }

    private func scheduleNextSlice() {
        let end: NIODeadline = loop.now
        if schedule.beginsRest(after: end - slowTurns.began, hasInput: inbox.isAwake) {
            // The rest begins when the turn has freed its input, and other tasks have run.
            loop.execute { [self] in
                loop.scheduleTask(in: TurnSchedule.timeBetweenSlices) { [self] in
                    schedule.endRest()
                    turn()
                }
            }
            _ = schedule.takeNextSlice(after: end)
        } else if let slice = schedule.takeNextSlice(after: end) {
            loop.scheduleTask(deadline: slice) { [self] in turnUnlessResting() }
        }
    }

    /// A rest ends with a turn, so no input is forgotten.
    private func turnUnlessResting() {
        if !schedule.isResting { turn() }
    }

    private func handleCompletions(_ contents: Inbox.Contents, at now: Instant) {
        if let (id, moment) = contents.persisted {
            while let first = peers.envelopesAfterPersist.first, first.id <= id {
                for envelope in peers.envelopesAfterPersist.removeFirst().envelopes {
                    send(envelope)
                }
            }
            meters.persistEnded(id, at: moment.uptimeNanoseconds)
            raft.step(.persisted(id), at: now, into: &effects)
        }
        if let snapshot = contents.snapshot {
            committed.isSnapshotInProgress = false
            meters.snapshotEnded(bytes: snapshot.data.count, at: loop.now.uptimeNanoseconds)
            record(.snapshotTaken(snapshot.position.index, bytes: snapshot.data.count))
            raft.step(.snapshotTaken(snapshot), at: now, into: &effects)
        }
    }

    private func receiveFrames(at now: Instant) {
        for (frame, server) in peers.arrivals.frames.takeAll() where life.isRunning {
            receive(frame, from: server, at: now)
        }
        guard life.isRunning else { return }
        guard !peers.arrivals.inputs.isEmpty else { return }
        for input in peers.arrivals.inputs.takeAll() { raft.step(input, at: now, into: &effects) }
    }
}

extension Instant {
    static let never = Instant(milliseconds: .max)

    /// The same moment, from a loop's clock.
    init(_ deadline: NIODeadline) {
        self.init(milliseconds: deadline.uptimeNanoseconds / 1_000_000)
    }
}
