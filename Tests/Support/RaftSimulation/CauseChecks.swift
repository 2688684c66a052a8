import LatchMachine
import LatchNode
import PeerTransport
import RaftCore

// Notes when a node has a cause to fail calls (I44), and checks that it has none otherwise.
extension Simulation {
    private var currentBound: UInt64 { 2 * options.settings.electionTimeoutMilliseconds.upperBound }

    /// Notes the causes of a turn, before its effects are executed.
    func noteCauses(
        of process: SimulatedProcess, _ node: LatchNode, _ raft: Raft, _ effects: borrowing Effects
    ) {
        let (record, clock) = (process.record, process.clock)
        record.turns += 1
        record.cancels.whenTurning = record.cancels.count
        if raft.role == .leader || record.wasLeader { record.causes.handed = clock }
        if raft.leader == nil, record.hearsay.streak >= 2,
            raft.openRound &- record.hearsay.round <= 1
        {
            record.causes.leftOut = clock
        }
        if raft.role == .follower, raft.leader != nil, clock - record.currentAt > currentBound,
            record.diskWait(at: clock) > options.stuckMilliseconds
        {
            record.causes.stuckDisk = clock
        }
        for case .refusedProposals(_, .overloaded) in effects.decisions {
            record.causes.fullLog = clock
            guard !options.hasSmallLog else { continue }
            fail(Violation("I44 refusals", "\(process.id) says that its log is full"))
        }
        if record.isLogFull { (record.causes.fullLog, record.isLogFull) = (clock, false) }
        if record.hadOwnCommands || hasOwnCommands(process, node) {
            record.causes.ownCommands = clock
        }
    }

    /// Only a small limit can be reached by the node's own commands.
    private func hasOwnCommands(_ process: SimulatedProcess, _ node: LatchNode) -> Bool {
        (min(process.maximumPendingCalls, options.leastWindow) < 100 || options.hasSmallRoom)
            && node.hasOwnCommands
    }

    func noteCause(in frame: PeerFrame, from sender: ServerID, at process: SimulatedProcess) {
        let (record, clock) = (process.record, process.clock)
        if frame.isAnswerToNode { record.leading?.refusedAt = clock }
        switch frame {
        case .proposalsRefused(let refused):
            record.causes.leaderless = clock
            if refused.reason == .overloaded, options.hasSmallLog { record.isLogFull = true }
        case .readIndexReply(let reply):
            if reply.index == nil { record.causes.leaderless = clock }
        case .stateDigest(let index, _):
            guard process.hasDiverged, let other = self.process(of: sender),
                !other.hasDiverged || other.record.installs > 0
            else { return }
            record.dissenters[index, default: []].insert(sender)
        case .raft, .proposals, .readIndexRequest, .renewalsPromised: break
        }
    }

    func noteForwarded(
        _ forwarded: ForwardedProposals, by process: SimulatedProcess
    ) throws(Violation) {
        process.record.causes.handed = process.clock
        guard options.clients.identities > 0 else { return }
        for proposal in forwarded.proposals {
            guard let command = try? CommandEnvelope(decoding: proposal.command).command else {
                continue
            }
            try checkWithdrawal(command, number: proposal.number, by: process)
        }
    }

    /// After a turn, a follower that is up to date must be ready, and must not believe a peer that
    /// sends it away.
    func checkReadiness(
        of process: SimulatedProcess, _ node: LatchNode, _ raft: Raft
    ) throws(Violation) {
        let (record, clock, report) = (process.record, process.clock, process.record.newestReport)
        let isReady = node.status.readiness == .ready
        let isNew = options.hasIntroductions && raft.configuration[raft.id]?.disk == 0
        let term = isReady && !isNew && !raft.isTransferring ? raft.currentTerm : nil
        if term == nil || term != record.readyTerm { record.causes.leaderless = clock }
        (record.readyTerm, record.hadOwnCommands) = (term, hasOwnCommands(process, node))
        record.newestReport = (.zero, .zero)
        if raft.leader != nil { record.knewLeaderAt = clock }
        // Disks that are slow together make no node unready.
        let isDiskBehind: Bool =
            record.diskWait(at: clock) > options.stuckMilliseconds
            && raft.commitIndex > raft.status.durableIndex
        try require(
            isReady || record.leading == nil || process.isRetiring || isDiskBehind, "I44 refusals",
            "\(process.id) leads, and says that it is not ready")
        guard raft.role == .follower, let leader = raft.leader else { return }
        let isProbed = record.turns.isMultiple(of: 16)
        if isProbed { process.links?.onEvent(.outlived(leader, reason: "a mistaken recovery")) }
        guard report.term == raft.currentTerm, report.committed.rawValue <= record.applied,
            truth.models[record.applied].raftTerm == report.term.rawValue, process.stops == 0
        else { return }
        record.currentAt = clock
        if isProbed { process.links?.onEvent(.dismissed(reason: "a peer that is wrong")) }
        try require(
            isReady || process.isRetiring || process.links?.isConnected(leader) != true
                || isDiskBehind,
            "I44 refusals", "\(process.id) is up to date, and says that it is not ready")
    }
}
