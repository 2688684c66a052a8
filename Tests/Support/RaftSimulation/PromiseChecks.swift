import LatchMachine
import LatchNode
import PeerTransport
import RaftCore

/// The renewals that leaders have appended, and the promises that they have made of them.
struct PromiseBook {
    fileprivate struct Appended {
        let origin: UInt16
        let number: UInt64
        let position: LogPosition
        let time: UInt64
        let leases: [LeaseID]
    }

    fileprivate struct Promise {
        let lease: LeaseID
        let position: LogPosition
        /// The oldest state that its client may be shown.
        let shown: UInt64
    }

    fileprivate var appended: [Appended] = []
    /// The promises to other nodes that are neither committed nor replaced by a grace.
    fileprivate var open: [Promise] = []
    /// The first committed command of each term, with the grace that it gives.
    fileprivate var beginnings: [(position: LogPosition, grace: UInt64)] = []
    /// The highest position that has reached each server, in any of its lives.
    fileprivate var heard: [ServerID: LogPosition] = [:]
    /// The highest position that a leader has announced, or that a voter may have forgotten.
    fileprivate var doubt: LogPosition = .zero
    /// The highest level that any log has had.
    var level: UInt8 = 0
    /// The index at which a leader last appended the withdrawal of each acquisition.
    fileprivate(set) var withdrawals: [ParticipantKey: UInt64] = [:]
}

// I59: the rules of `Docs/Internals/Decisions/0022-late-renewals.md`. I16, I24, I41 and I50 judge
// their result by the true time.
extension Simulation {
    private static let promiseLevel: UInt8 = 5
    static let longestPromise: UInt64 = 301_000

    private func expectRule(_ holds: Bool, _ text: @autoclosure () -> String) throws(Violation) {
        try require(holds, "I59 promises", text())
    }

    // MARK: Answers

    func noteAppended(_ record: LogRecord, at position: LogPosition) {
        if case .withdraw(let lease, let requestIDs) = record.command {
            for id in requestIDs {
                let key: ParticipantKey = ParticipantKey(lease: lease, requestID: id)
                promises.withdrawals[key] = position.index.rawValue
            }
        }
        guard case .renew(let renewals) = record.command, !renewals.isEmpty else { return }
        promises.appended.append(
            PromiseBook.Appended(
                origin: record.origin, number: record.number, position: position, time: now,
                leases: renewals.map(\.session)))
    }

    /// The true time at which a leader last appended a renewal that it may promise to this call.
    func timeOfPromisable(_ lease: LeaseID?, for call: GivenCall) -> UInt64? {
        guard let lease, max(promises.level, members.newest.level) >= Self.promiseLevel else {
            return nil
        }
        return promises.appended.last {
            $0.time >= call.trueTime && $0.origin == call.process.id.number
                && $0.leases.contains(lease)
        }?.time
    }

    // MARK: Frames

    /// I37: a server of an older version could not read a position or a promise.
    func checkLevel(of frame: PeerFrame, toPeerAt level: UInt8) throws(Violation) {
        guard level < Self.promiseLevel else { return }
        var isNew: Bool = if case .renewalsPromised = frame { true } else { false }
        if case .raft(let message) = frame { isNew = message.promised != .zero }
        try require(!isNew, "I37 levels", "a server of level \(level) gets \(frame)")
    }

    /// A vote and a leader's message carry on the highest position that their sender has taken.
    func checkPosition(sentIn message: Message, to server: ServerID, by process: SimulatedProcess)
        throws(Violation)
    {
        let record: NodeRecord = process.record
        var least: LogPosition = .zero
        if case .appendEntries = message.body {
            least = record.positions[message.term] ?? .zero
            if message.promised.term == message.term {
                promises.doubt = max(promises.doubt, message.promised)
            }
        } else if case .requestVoteReply(let vote) = message.body, vote.voteGranted, !vote.isPreVote
        {
            least = record.positions[message.term] ?? .zero
            // An index beyond any log stands for a term that a server has forgotten.
            if message.promised.index.rawValue >= 1 << 62, record.forgottenTerm == nil {
                try expectRule(
                    message.promised <= promises.doubt,
                    "\(process.id) reports \(message.promised), which no voter has forgotten")
            }
        }
        guard least != .zero, process.links?.level(of: server) ?? 0 >= Self.promiseLevel else {
            return
        }
        try expectRule(
            message.promised >= least, "\(process.id) reports \(message.promised), not \(least)")
    }

    func notePosition(in message: Message, at process: SimulatedProcess) {
        if case .appendEntries = message.body { process.record.appendTerm = message.term }
        guard message.promised != .zero else { return }
        // A later frame of the turn may find another term or role.
        if process.framesOfTurn == 0, message.term == process.node?.raft.currentTerm,
            !isLeader(process)
        {
            process.record.position = max(process.record.position, message.promised)
        }
        promises.heard[process.id] = max(promises.heard[process.id] ?? .zero, message.promised)
    }

    /// A leader promises only renewals of its own log, whose position has reached a majority.
    func notePromise(
        _ promised: PromisedRenewals, to server: ServerID, by leader: SimulatedProcess
    ) throws(Violation) {
        let found: PromiseBook.Appended? = promises.appended.last {
            $0.origin == server.number && $0.number == promised.number
                && $0.position.term == leader.ledTerm
        }
        guard let entry = found, let raft = leader.node?.raft else {
            return try expectRule(false, "\(leader.id) has no entry for \(promised)")
        }
        // An entry that went into a snapshot during the forecast is committed, and needs no memory.
        let isKnown: Bool =
            entry.position.index < raft.log.firstIndex
            || hasMajority(leader, raft) { promises.heard[$0] ?? .zero >= entry.position }
        try expectRule(
            raft.configuration.level >= Self.promiseLevel && isKnown,
            "\(leader.id) promises \(entry.position), which no majority would remember")
        mark(.promisedToFollower)
        for (lease, isPromised) in zip(entry.leases, promised.isPromised) where isPromised {
            promises.open.append(
                PromiseBook.Promise(
                    lease: lease, position: entry.position, shown: promised.index.rawValue))
        }
    }

    // MARK: The log

    /// Takes a committed command. Each promise must come true, or a grace must replace it before
    /// any other command of a later term.
    func settlePromises(with command: Command, at position: LogPosition) throws(Violation) {
        if promises.beginnings.last?.position.term != position.term {
            promises.beginnings.append((position, command.grace))
        }
        let open: [PromiseBook.Promise] = promises.open
        promises.open = []
        for promise in open {
            if promise.position > position {
                promises.open.append(promise)
            } else {
                try settle(promise)
            }
        }
    }

    private func settle(_ promise: PromiseBook.Promise) throws(Violation) {
        let (log, lease): (ModelLog, LeaseID) = (truth.models, promise.lease)
        let (index, term): (UInt64, Term) = (promise.position.index.rawValue, promise.position.term)
        let shown: UInt64 = min(index, promise.shown)
        let timeout: UInt64 = log[shown].sessions[lease]?.timeout ?? .max
        let losses: Int? = log.losses(of: lease, at: shown)?.count
        try expectRule(
            losses != nil && timeout <= Self.longestPromise,
            "\(promise) is for no lease with a short TTL")
        if index <= log.lastIndex, log[index].raftTerm == term.rawValue {
            return try expectRule(
                log.losses(of: lease, at: index)?.count == losses,
                "\(promise) hides the end of the lease, or the loss of a grant")
        }
        mark(.lostPromise)
        let grace: UInt64 = promises.beginnings.first { $0.position.term > term }?.grace ?? 0
        try expectRule(
            grace >= timeout,
            "\(promise) for \(timeout) ms is lost, and the next command gives \(grace) ms")
    }

    // MARK: Elections

    /// Notes a vote, also that of a candidate for itself.
    func noteVote(of process: SimulatedProcess, in votedTerm: Term) {
        if process.record.positions[votedTerm] == nil {
            process.record.positions[votedTerm] = process.record.position
        }
        guard let term = process.record.forgottenTerm, term > .zero else { return }
        promises.doubt = max(promises.doubt, LogPosition(index: LogIndex(.max), term: term))
    }

    /// Notes whether a new leader has a cause for the long grace. It cannot look into its snapshot.
    func noteElection(of process: SimulatedProcess, _ raft: Raft) {
        let last: Entry? = raft.log.slice(from: raft.log.firstIndex, through: raft.log.lastIndex)
            .last { !$0.payload.isEmpty && !$0.isConfiguration && $0.term < process.ledTerm }
        let command: LogPosition = last.map { LogPosition(index: $0.index, term: $0.term) } ?? .zero
        process.record.mayOweGrace = command < promises.doubt
        process.record.owesGrace =
            last != nil && command < process.record.position
            && raft.configuration.level >= Self.promiseLevel
        process.record.forgottenTerm = nil
    }

    /// A leader that knows of a promise after its last command begins with the long grace.
    func checkOwedGrace(in command: Command, of process: SimulatedProcess) throws(Violation) {
        guard process.record.owesGrace else { return }
        process.record.owesGrace = false
        let grace: UInt64 = command.grace
        try expectRule(
            grace >= longestShortTTL(at: process) ?? 0,
            "\(process.id) may lack a promised renewal, and begins with \(command)")
    }

    private func longestShortTTL(at process: SimulatedProcess) -> UInt64? {
        truth.models[process.record.applied].sessions.values
            .filter { $0.isLease && $0.timeout <= Self.longestPromise }.map(\.timeout).max()
    }

    /// Only a lost promise or a restart makes the grace longer: as long as the longest short TTL.
    func checkGrace(_ grace: UInt64, of process: SimulatedProcess) throws(Violation) {
        guard grace != options.graceMilliseconds else { return }
        mark(.longGrace)
        let longest: UInt64? = longestShortTTL(at: process)
        try require(
            process.record.mayOweGrace && grace == longest && grace > options.graceMilliseconds
                && max(promises.level, members.newest.level) >= Self.promiseLevel, "I45 never late",
            "\(process.id) gives a grace of \(grace) ms without a cause")
    }
}

extension Command {
    /// The milliseconds that the command gives every lease.
    fileprivate var grace: UInt64 {
        if case .leaderElected(let grace, _) = self { grace } else { 0 }
    }
}
