import LatchMachine
import LatchNode
import RaftCore

/// The clients' commands, and how often each may be in the log (I28).
///
/// Each call of a client allows one copy. If a node answers that nothing was done, the copy of that
/// call must never be in the log, neither before nor after the answer.
struct CommandCopies: Sendable {
    private struct Name: Hashable {
        /// The node that took the call.
        let origin: UInt16
        let command: Command
    }

    private var copies: [Name: (allowed: Int, applied: Int)] = [:]

    /// Notes that a client gives a command to a node.
    mutating func noteGiven(_ command: Command, to id: ServerID) {
        copies[Name(origin: id.number, command: command.plain), default: (0, 0)].allowed += 1
    }

    /// Whether only one call can have put the command into the log through this node.
    func isSingle(_ command: Command, at id: ServerID) -> Bool {
        copies[Name(origin: id.number, command: command.plain)]?.allowed == 1
    }

    /// Notes that the node has answered a call with a failure.
    mutating func note(
        _ failure: NodeFailure, of command: Command, by id: ServerID
    ) throws(Violation) {
        guard failure.isDefinite else { return }
        let name = Name(origin: id.number, command: command.plain)
        copies[name, default: (0, 0)].allowed -= 1
        try check(name, "was refused with \(failure)")
    }

    /// Notes an entry that was applied for the first time. Nodes put several keep-alives into one.
    mutating func noteApplied(_ record: LogRecord) throws(Violation) {
        switch record.command {
        case .leaderElected, .restore, .closeGap, .expire, .withdraw, .sweep:
            return
        case .renew(let renewals):
            for renewal in renewals { try noteApplied(.renew([renewal]), record.origin) }
        case .openSession, .closeSession, .delete, .sequenced, .handOverByOperator, .evict,
            .changeRules, .brief, .grantLease, .acquire, .release, .keyed, .drain, .job:
            try noteApplied(record.command, record.origin)
        }
    }

    private mutating func noteApplied(_ command: Command, _ origin: UInt16) throws(Violation) {
        let name = Name(origin: origin, command: command)
        copies[name, default: (0, 0)].applied += 1
        try check(name, "is applied")
    }

    private func check(_ name: Name, _ event: String) throws(Violation) {
        let (allowed, applied) = copies[name] ?? (0, 0)
        try require(
            applied <= allowed, "I28 refused for good",
            "\(name.command) of node \(name.origin) \(event): it is in the log \(applied) times, "
                + "and \(allowed) calls may have put it there")
    }
}

extension NodeFailure {
    /// Whether the node promises that nothing was done.
    var isDefinite: Bool {
        switch self {
        case .noLeader, .leftOut, .standsBack, .overloaded, .notUnderstood, .shuttingDown, .denied,
            .stuckDisk, .leaseLimit:
            true
        case .outcomeUnknown, .gap: false
        }
    }
}

extension Command {
    /// The command without its revision, its answer to a preemptor, the mark of abandoned work and
    /// a drawn lease id, in the full form. A node chooses these.
    var plain: Command {
        if case .keyed(.grant(let id, let seconds, let isLong)) = self, id >= 1 << 62 {
            return .keyed(.grant(0, seconds: seconds, isLong: isLong))
        }
        if case .acquire(var request) = self {
            (request.mode.hearsDrain, request.mode.keepsGrant) = (false, false)
            request.isRevised = false
            return .acquire(request)
        }
        if case .release(let key, let status, _) = self { return .release(key, exitStatus: status) }
        if case .drain(var order) = self {
            order.isRevised = false
            return .drain(order)
        }
        guard case .brief(let name, let session, let requestID, let command) = self else {
            return self
        }
        return .sequenced(name, session, requestID: requestID, command)
    }

    /// The latches for which a plain command uses a mode or a pause.
    var latchesInMode: [PrimitiveName] {
        if case .job(let name, .pause) = self { return [name] }
        if case .drain(let order) = self { return [order.latch] }
        guard case .acquire(let request) = self, documentedLevel == 3 else { return [] }
        return request.latches
    }

    /// The session and the request id of a session's command. The id is 0 if the command has no
    /// place in the session's order. Nil for all other commands.
    var request: StreamKey? {
        guard case .sequenced(_, let session, let request, _) = plain else { return nil }
        return StreamKey(session: session, stream: request)
    }
}
