import LatchMachine
import LatchNode
import RaftCore

// Two versions of latchd in one cluster, and people who upgrade, go back, and finish too early.

/// The next release of latchd. It knows one more level, which brings one harmless command.
enum NextRelease {
    static let level = ClusterConfiguration.newestLevel + 1
    /// Deletes nothing. No client of the first release sends it.
    static let command = Command.delete([], evenIfHeld: false)

    /// The level that brought a command.
    @Sendable static func level(of envelope: CommandEnvelope) -> UInt8 {
        envelope.command == command ? level : envelope.level
    }
}

extension Simulation {
    /// Whether the servers run two versions.
    var hasUpgrades: Bool { options.members.upgrade > 0 }
    /// The levels of the two versions. Level 1 is the release before leases.
    var olderLevel: UInt8 { options.members.olderLevel }
    var newerLevel: UInt8 { olderLevel + 1 }

    /// Installs a version on one server, uses what is new, or finishes the upgrade.
    func upgrade() {
        switch generator.below(10) {
        case 0..<5:
            let level = generator.happens(permille: 250) ? olderLevel : newerLevel
            let others = present.filter { $0.level != level }
            if !others.isEmpty { install(level, on: generator.pick(others)) }
        case 5:
            upgradeAll()
        case 6:
            newerLevel < NextRelease.level ? upgradeAll() : useNextRelease()
        default:  // default: open set (a draw)
            change(.raise(to: newerLevel))
        }
    }

    /// Sends the command of the next release to a node that knows it.
    func useNextRelease() {
        let modern = present.filter { $0.level == NextRelease.level }
        guard !modern.isEmpty, !areClientsStopped else { return }
        submit(to: generator.pick(modern), .command(NextRelease.command), as: operatorCaller) {
            [self] result in
            if case .failed(let failure) = result { note(failure) }
        }
    }

    /// Finishes most upgrades in the end, so that the new commands follow old ones in one log.
    func scheduleLastUpgrade() {
        guard hasUpgrades, generator.happens(permille: 700) else { return }
        time.at(options.faultMilliseconds - 1) { [self] in upgradeAll() }
    }

    /// Installs the newer version everywhere, and tries a few times to finish the upgrade.
    private func upgradeAll() {
        for process in present where process.level < newerLevel { install(newerLevel, on: process) }
        for attempt: UInt64 in 1...4 {
            time.after(attempt * 300) { [self] in
                guard !areClientsStopped, members.newest.level < newerLevel else { return }
                change(.raise(to: newerLevel))
            }
        }
    }

    private func install(_ level: UInt8, on process: SimulatedProcess) {
        mark(level > process.level ? .upgraded : .downgraded)
        trace.note("\(process.id) gets the latchd that knows level \(level)")
        process.level = level
        crash(process, survivors: nil)
    }

    /// An older latchd refuses the directory after the upgrade was finished. People then install
    /// the newer one again.
    func openDirectory(of process: SimulatedProcess) {
        let image = process.disk.image
        let newest =
            image.entries.last(where: \.isConfiguration)
            .flatMap { try? ClusterConfiguration(decoding: $0.payload) }
            ?? image.snapshot?.configuration
        guard let level = newest?.level, level > process.level else { return }
        mark(.refusedNewerData)
        trace.note("\(process.id) refuses its data: it knows level \(process.level)")
        process.level = level
    }

    /// Whether each of two servers knows the level of the other's log. If not, they do not talk,
    /// and people upgrade the older one after a while.
    func know(_ process: SimulatedProcess, _ peer: SimulatedProcess) -> Bool {
        let pairs = [(process, peer), (peer, process)]
        let outdated = pairs.first { one, other in
            one.level < other.node?.raft.configuration.level ?? 0
        }
        guard let outdated = outdated?.0 else { return true }
        mark(.lockedOut)
        if generator.happens(permille: areFaultsOver ? 1_000 : 20) {
            install(newerLevel, on: outdated)
        }
        return false
    }

    // MARK: Checks

    /// I37: a level rises only if every member is linked and knows it. A new cluster has no members
    /// yet that could be locked out for long.
    func checkRaise(
        to next: ClusterConfiguration, from before: ClusterConfiguration,
        by leader: SimulatedProcess
    ) throws(Violation) {
        guard before[leader.id]?.disk != 0 else { return }
        for member in next.members where member.id != leader.id {
            try require(
                leader.links?.level(of: member.id) ?? 0 >= next.level, "I37 levels",
                "\(leader.id) raises the level to \(next.level), and locks \(member.id) out")
        }
    }

    /// I37: nothing in the log is newer than the cluster's level.
    func checkLevel(_ level: UInt8, of command: Command, at index: LogIndex) throws(Violation) {
        let level = command == NextRelease.command ? NextRelease.level : level
        try require(
            members.newest.level >= level, "I37 levels",
            "a command of level \(level) at \(index), the cluster is at \(members.newest.level)")
        // An upgrade may be finished while the first command waits.
        let isFirst = truth.firstIndexes.values.min() == index.rawValue
        let hasPrefix = if case .leaderElected(_, 1...) = command { true } else { false }
        try require(
            hasPrefix == (isFirst && members.newest.level >= 3) || isFirst && hasUpgrades,
            "I15 sessions",
            "only the first command has the prefix of ids, but \(index) is \(command)")
        if case .openSession = command, members.newest.level == 1 { wasUsedAtLevelOne = true }
        if case .grantLease = command, wasUsedAtLevelOne { mark(.leaseAfterUpgrade) }
        if level == 3, hasUpgrades, olderLevel == 2 { mark(.levelThreeAfterUpgrade) }
    }

    /// I37: a snapshot has layout 6, which level 1 reads, until a command needs a later one.
    func checkLayout(of snapshot: Snapshot) throws(Violation) {
        let index = snapshot.lastIncludedIndex
        let expected = truth.firstIndexes.filter { $1 <= index.rawValue }.keys.max() ?? 6
        let layout = snapshot.data.dropFirst(8).prefix(2)
        try require(
            layout == [0, expected], "I37 levels",
            "the snapshot at \(index) has the layout \(Array(layout)), not \(expected)")
        if expected > 6, wasUsedAtLevelOne { mark(.snapshotAfterUpgrade) }
    }
}

extension SimulatedClient.Request {
    /// The request that the release before leases makes of this call. Nil if it lacks the method.
    var atLevelOne: Self? {
        switch self {
        case .command(let command, _, let sight):
            command.plain.documentedLevel == 1 ? .command(command.plain, showing: sight) : nil
        case .renew(let renewal): renewal.primitive == .lease ? nil : self
        case .watch, .renewKeys, .watchKeys, .localKeys, .keyProgress, .read(.keyed), .read(.jobs):
            nil
        case .read, .localView: self
        }
    }
}
