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
    @Sendable static func level(of command: Command) -> UInt8 {
        if case .by(_, let inner) = command { return level(of: inner) }
        return command == Self.command ? level : command.level
    }
}

extension Simulation {
    /// Whether the servers run two versions.
    var hasUpgrades: Bool { options.members.upgrade > 0 }

    /// Installs a version on one server, uses what is new, or finishes the upgrade.
    func upgrade() {
        switch generator.below(10) {
        case 0..<5:
            let level = generator.happens(permille: 250) ? NextRelease.level - 1 : NextRelease.level
            let others = present.filter { $0.level != level }
            if !others.isEmpty { install(level, on: generator.pick(others)) }
        case 5..<7:
            let modern = present.filter { $0.level == NextRelease.level }
            guard !modern.isEmpty else { return }
            submit(to: generator.pick(modern), .command(NextRelease.command), as: operatorCaller) {
                [self] result in
                if case .failed(let failure) = result { note(failure) }
            }
        default:  // default: open set (a draw)
            change(.raise(to: NextRelease.level))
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
            install(NextRelease.level, on: outdated)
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
    func checkLevel(of command: Command, at index: LogIndex) throws(Violation) {
        guard command == NextRelease.command else { return }
        try require(
            members.newest.level >= NextRelease.level, "I37 levels",
            "a command of level \(NextRelease.level) at \(index), the cluster is at "
                + "\(members.newest.level)")
    }
}
