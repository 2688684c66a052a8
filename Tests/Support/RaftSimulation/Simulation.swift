import HistoryChecker
import LatchMachine
import LatchNode
import Logging
import NIOCore
import PeerTransport
package import RaftCore
import Sockets

/// A whole cluster of production nodes in virtual time. One seed determines everything.
///
/// In the first phase there are faults, and observers check safety after each turn. Then all faults
/// end, and the cluster must make progress within a bounded time (I20).
///
/// `@unchecked Sendable`: only one thread uses a simulation and everything in it.
package final class Simulation: @unchecked Sendable {
    package let seed: UInt64
    package let options: SwarmOptions
    package var trace: Trace
    package internal(set) var marks = Marks()

    var generator: SeededGenerator
    let time = VirtualTime()
    var network: SimulatedNetwork
    /// All servers so far, also those that are gone.
    private(set) var processes: [SimulatedProcess] = []
    /// Where messages to each server go.
    private(set) var positions: [ServerID: Int] = [:]
    let founders: [Member]
    var members: KnownMembers
    var staff = Staff()
    var clients: [SimulatedClient] = []
    var leaseClients: [LeaseClient] = []
    var keyClients: [KeyClient] = []
    var watchers: [SimulatedObserver] = []
    var observer: RaftObserver
    var truth: Truth
    var promises: PromiseBook = PromiseBook()
    let logger: Logger
    var judgement = Judgement()
    /// The messages that the network holds back.
    var hold = Hold()
    /// Until `isolationEnd` a server is cut off and no other network fault begins. Until `calmEnd`
    /// no fault begins at all.
    var isolationEnd: UInt64 = 0
    var calmEnd: UInt64 = 0
    var isStrandAwaited = false
    /// A new node without any data. It starts only when the others are at rest. Then it is nil.
    var latecomer: SimulatedProcess?
    /// Whether a session was opened while the cluster was at level 1.
    var wasUsedAtLevelOne = false
    /// The time of the first Get that waits for each request id.
    var firstGets: [StreamKey: UInt64] = [:]
    var areFaultsOver = false
    var areClientsStopped = false
    package internal(set) var history = History()
    /// The calls of ``KeyClient``s.
    var keyHistory: [ClientOperation] = []
    /// The first violation. It ends the run.
    private(set) var violation: Violation?

    /// The largest number of events before the cluster counts as stuck in a loop. With many
    /// servers, most events are digests that each server sends to all others.
    private var eventLimit: Int {
        let usual = max(600_000, 25_000 * options.capacity * options.capacity)
        return usual * Int(1 + options.faultMilliseconds / 2_500)
    }

    package convenience init(
        seed: UInt64, mode: Trace.Mode = .hashOnly, mask: SwarmMask = SwarmMask()
    ) {
        var generator = SeededGenerator(seed: seed &* 0x9E37_79B9_7F4A_7C15 ^ 0x5EED)
        var options = SwarmOptions(drawnFrom: &generator)
        if !mask.parts.contains(.extremes) { options.drawExtremes(for: seed) }
        options.apply(mask)
        if Trial.takes(seed), !mask.parts.contains(.extremes) {
            options = SwarmOptions(trialFrom: &generator)
        }
        self.init(seed: seed, options: options, generator: generator, mode: mode)
    }

    package init(
        seed: UInt64, options: SwarmOptions, generator: SeededGenerator, mode: Trace.Mode
    ) {
        self.seed = seed
        self.options = options
        self.generator = generator
        trace = Trace(mode: mode)
        network = SimulatedNetwork(count: options.capacity, options: options.network)
        observer = RaftObserver(count: options.capacity)
        founders = (0..<options.serverCount).map { position in
            Member(
                id: ServerID(UInt16(position + 1)), peer: .loopback(port: 1),
                client: .loopback(port: 2))
        }
        members = KnownMembers(first: ClusterConfiguration(voters: founders.map(\.id)))
        truth = Truth(limits: options.limits)
        logger = Logger(label: "simulation") { _ in SwiftLogNoOpLogHandler() }
        for founder in founders { add(founder.id, diskID: founder.id.rawValue) }
        for process in processes { writeFile(of: process) }
    }

    /// Adds a server with an empty disk.
    @discardableResult
    func add(_ id: ServerID, diskID: UInt64) -> SimulatedProcess {
        let process = SimulatedProcess(
            position: processes.count, id: id, diskID: diskID, capacity: options.capacity)
        process.isImpostor = positions[id] != nil
        process.level = options.members.knownLevel
        if hasUpgrades {
            // A machine with an older version cannot join.
            process.level = max(members.newest.level, generator.pick([olderLevel, newerLevel]))
        }
        process.lag = processes.last?.lag ?? process.lag
        if let trial = options.trial, trial.isUniform, process.lag != (0, 0) {
            // A newcomer is farther away than the others, so it is always behind the commit.
            process.lag.link += trial.delayMilliseconds
        }
        positions[id] = process.position
        processes.append(process)
        network.present = processes.count
        writeFile(of: process)
        return process
    }

    /// The servers that run or can come back.
    var present: [SimulatedProcess] { processes.filter { !$0.isGone } }

    /// The server at `wish`, or any if there is no wish or that server is gone.
    func server(at wish: Int? = nil) -> SimulatedProcess {
        if let wish, !processes[wish].isGone { return processes[wish] }
        return generator.pick(present)
    }

    var now: UInt64 { time.now }
    /// The wall clock of all machines, in milliseconds since 1970.
    var wallTime: UInt64 { now + 1_700_000_000_000 }

    /// Runs the simulation to its end. Afterwards `trace` and `marks` show the results.
    package func run() throws(Violation) {
        defer { dismantle() }
        trace.note("seed \(seed): \(options.serverCount) servers, \(options.settings)")
        if !options.clients.themes.isEmpty { trace.note("modes: \(options.clients.themes)") }
        clients = (0..<options.clients.count).map { SimulatedClient(self, number: $0) }
        leaseClients = (0..<options.clients.leases).map { LeaseClient(self, number: 100 + $0) }
        if options.hasBackup { check { () throws(Violation) in try restoreBackup() } }
        if options.hasLatecomer { latecomer = processes.last }
        for process in processes { start(process) }
        for client in clients { client.schedule() }
        for client in leaseClients { client.schedule() }
        keyClients = (0..<options.clients.keyClients).map { KeyClient(self, number: 200 + $0) }
        for client in keyClients { client.schedule() }
        if options.clients.identities > 0 {
            scheduleAdministrator()
            scheduleGuest()
        }
        watchers = (0..<options.clients.observers).map {
            SimulatedObserver(self, of: SimulatedClient.names[$0])
        }
        for watcher in watchers { watcher.schedule() }
        if let trial = options.trial { begin(trial) } else { scheduleFaults() }
        tickLinks()
        while violation == nil, !judgement.isDone, let event = time.next() {
            marks.events += 1
            if marks.events > eventLimit {
                fail(Violation("I19 bounds", "the cluster runs in circles"))
            }
            trace.now = time.now
            event()
        }
        marks.commits = Int(observer.commitIndex.rawValue)
        if truth.latches.repeatedAnswerCount > 0 { mark(.repeatedAnswer) }
        marks.operations = history.operations.count
        if let violation { throw violation }
        var drill = MachineDrill(seed: seed, reachesLevel5: seed % 8 < 4)
        try run(&drill, entries: 240)
        if let reached = try BulkDrill.run(seed: seed) { mark(reached) }
        try checkHistories()
    }

    private func scheduleFaults() {
        scheduleNemesis()
        scheduleStaff()
        scheduleLastUpgrade()
        scheduleBackup()
        scheduleCrowd()
        if options.clients.hasJobs { scheduleMaintenance() }
        if options.nemesis.hasStalls { scheduleStall() }
        if options.nemesis.hasHangs { scheduleHang() }
        time.at(options.faultMilliseconds) { [self] in endFaults() }
    }

    private func checkHistories() throws(Violation) {
        for client in leaseClients { client.dropLostCalls() }
        // A lease of three seconds may end 5 % early, as below.
        let budget = Budget(expiryTolerance: options.areClocksDrifting ? 151_000_000 : 0)
        if let report = HistoryChecker.scan(keyHistory, budget: budget) {
            throw Violation("I53 locks of keys", report.description)
        }
        try history.check()
        // The leader's clock may be up to 5 % fast.
        let longest = max(
            options.clients.sessionTimeoutMilliseconds.upperBound,
            options.clients.intervalMilliseconds,
            options.clients.themes.isEmpty && !options.clients.hasJobs ? 0 : 300)
        try history.checkLinearizability(
            tolerance: options.areClocksDrifting ? longest / 20 + 1 : 0,
            until: truth.uses.explicableUntil, withdrawnAt: truth.leases.firstWithdrawal, &marks)
    }

    /// Returns a count of the parts that are still in memory. Every node, client and sink refers to
    /// one of these parts, so the count is 0 only if the whole run is freed.
    package func census() -> () -> Int {
        let parts: [AnyObject] = [self, time] + processes
        let probes: [() -> Bool] = parts.map { part in { [weak part] in part != nil } }
        return { probes.count { $0() } }
    }

    /// Breaks the reference cycles between the simulation and its waiting tasks.
    private func dismantle() {
        for process in processes {
            process.die()
            process.sinks = []
        }
        time.removeAll()
        hold = Hold()
        for client in clients { client.streams = [:] }
        for watcher in watchers { watcher.attached = nil }
        clients = []
        leaseClients = []
        keyClients = []
        watchers = []
    }

    func mark(_ mark: Mark) { marks.note(mark) }

    func fail(_ violation: Violation) {
        if self.violation == nil { self.violation = violation }
    }

    /// Runs a check. The first violation ends the run.
    func check(_ body: () throws(Violation) -> Void) {
        guard violation == nil else { return }
        do { try body() } catch { fail(error) }
    }

    // MARK: Processes

    /// Starts a process from the state on its disk.
    func start(_ process: SimulatedProcess) {
        guard process.node == nil, process !== latecomer, !process.isGone else { return }
        openDirectory(of: process)
        process.nextLife()
        process.maximumPendingCalls = areFaultsOver ? 1_000 : options.maximumPendingCalls
        let state = process.disk.image
        let seed = generator.next()
        let clock = VirtualLoop.Clock(
            offsetNanoseconds: 1_000_000 * generator.draw(from: 1_000...1_000_000),
            permille: options.areClocksDrifting ? generator.draw(from: 950...1_050) : 1_000)
        if options.areClocksDrifting { mark(.driftingClocks) }
        let loop = VirtualLoop(time: time, clock: clock) { [unowned self] in turnDelay() }
        let edge = VirtualLoop(time: time, clock: clock) { [unowned self] in turnDelay() }
        let store = SimulatedStore(self, process)
        process.store = store
        let runLater: BackgroundRunner = { [self] work in
            time.after(generator.draw(from: options.backgroundMilliseconds)) { edge.run(work) }
        }
        do {
            let node = try LatchNode(
                settings: settings(of: process), disk: store, recovered: state, loop: loop,
                seed: seed, logger: logger, runners: (runLater, runLater),
                onHalt: { [self] reason in noteHalt(of: process, reason) },
                links: { onEvent in
                    let links = SimulatedLinks(self, process, onEvent)
                    process.links = links
                    return links
                })
            node.turnObserver = self
            process.begin(node, loop: loop, edge: edge, at: now)
            noteStart(of: process, node)
            node.startOnLoop()
            // A node that has just started knows less than others, and must not show it.
            for watcher in watchers where generator.happens(permille: 500) {
                mark(.observedAtStart)
                watcher.move(to: process)
            }
        } catch {
            fail(Violation("restart", "\(process.id) does not start: \(error)"))
        }
    }

    private func settings(of process: SimulatedProcess) -> NodeSettings {
        var settings = NodeSettings(server: process.id, members: founders)
        if options.hasIntroductions { settings.introduction = process.introduction }
        settings.level = process.level
        if hasUpgrades { settings.levelOfCommand = NextRelease.level(of:) }
        settings.raft = options.settings
        settings.limits = options.limits
        settings.tuning.graceMilliseconds = options.graceMilliseconds
        settings.requestTimeoutMilliseconds = options.requestTimeoutMilliseconds
        settings.gapTimeoutMilliseconds = options.gapTimeoutMilliseconds
        settings.renewalDelayMilliseconds = options.renewalDelayMilliseconds
        settings.maximumEntriesPerTurn = options.maximumEntriesPerTurn
        settings.tuning.maximumPendingCalls = process.maximumPendingCalls
        settings.tuning.maximumSubscribers = options.maximumSubscribers
        settings.tuning.snapshotEveryEntries = options.snapshotEveryEntries
        settings.tuning.snapshotEveryBytes = options.snapshotEveryBytes
        settings.digestEveryEntries = options.digestEveryEntries
        settings.maximumContenders = options.maximumContenders
        settings.maximumObservers = SwarmOptions.maximumObservers
        settings.maximumRenewalsPerSecond = options.maximumRenewalsPerSecond
        if options.hasSlowWatches { settings.keyEffortAtOnce = 1 }
        settings.thresholds = options.thresholds
        settings.longestQueueMilliseconds = options.longestQueueMilliseconds
        settings.maximumKeyWatches = options.maximumKeyWatches
        settings.maximumWaitingKeyEffort = options.maximumWaitingKeyEffort
        settings.wallClock = { [unowned self] in wallTime }
        return settings
    }

    private func turnDelay() -> UInt64 {
        generator.draw(from: areFaultsOver ? 0...1 : options.turnDelayMilliseconds)
    }

    /// Handles a node that has stopped itself. It must not send anything before its process ends.
    private func noteHalt(of process: SimulatedProcess, _ reason: LatchNode.HaltReason) {
        process.isHalted = true
        switch reason {
        case .storage:
            check { () throws(Violation) in
                try require(
                    process.store?.hasFailed == true, "D1 disk",
                    "\(process.id) halts for its disk, which is well")
            }
        case .invariant where process.hasDiverged:
            let configuration = members.newest
            let isOutvoted = process.record.dissenters.values.contains {
                $0.count(where: configuration.voters.contains) >= configuration.majority
            }
            if isOutvoted { return mark(.haltedForDivergence) }
            fail(Violation("I8 node halted", "\(process.id) halts, and no majority differs"))
        case .invariant(let text), .outlived(let text):
            fail(Violation("I8 node halted", "\(process.id): \(text)"))
        }
        // A failed write may be on the disk all the same (B26).
        time.after(generator.draw(from: 0...5)) { [self] in
            if process.isHalted { crash(process, survivors: nil) }
        }
    }
}
