import LatchMachine
import LatchNode

/// The fates of the acquisitions of leases by the model, with their true times.
struct LeaseFacts {
    var beliefs = Beliefs()
    /// The last place that the client of each ended acquisition must be told.
    private(set) var ends: [ParticipantKey: Place.Standing] = [:]
    private(set) var handedOver: Set<ParticipantKey> = []
    /// The acquisitions that a limit has refused.
    private(set) var refused: Set<ParticipantKey> = []
    /// The time since which a time limit is over and no expiry entry came.
    private(set) var overdueSince: UInt64?
    /// The time of the first withdrawal, or of the first work in portions.
    private(set) var firstWithdrawal: UInt64?

    /// Takes the model directly after a command.
    mutating func note(
        _ command: Command, _ model: MachineModel, at now: UInt64
    ) throws(Violation) {
        for case .departed(let key, let departure) in model.outcomes where key.isOfLease {
            switch departure {
            case .handedOver: handedOver.insert(key)
            case .timedOut: ends[key] = .busy
            case .skipped(let since): ends[key] = .skipped(sinceMilliseconds: since)
            case .out(let cause): ends[key] = .out(cause)
            }
        }
        if case .acquire(let request) = command,
            case .answer(.refused(.limit))? = model.outcomes.last
        {
            refused.insert(request.key)
        }
        if case .withdraw = command { firstWithdrawal = firstWithdrawal ?? now }
        if model.needsSweep { firstWithdrawal = firstWithdrawal ?? now }
        if case .expire = command { overdueSince = nil }
        if case .leaderElected = command { overdueSince = nil }
        overdueSince = model.nextTimeLimit < model.logTime ? overdueSince ?? now : nil
        for end in model.endedGrants.sorted(by: { $0.key < $1.key }) where end.key.isOfLease {
            try beliefs.noteEnd(
                of: end.key, token: end.token, at: now, isByOperator: end.isByOperator)
        }
    }
}

extension ModelLog {
    /// The losses of a lease up to `index`; nil if the lease is over there.
    func losses(of id: LeaseID, at index: UInt64) -> [MachineModel.KnownLoss]? {
        self[index].sessions[id].flatMap { $0.isLease ? $0.losses : nil }
    }

    /// I40: checks that a report shows the lease as it was at the report's index.
    func check(_ report: LeaseReport, of id: LeaseID) throws(Violation) {
        try require(report.index <= lastIndex, "I40 losses", "\(report) is not committed")
        let expected = losses(of: id, at: report.index)
        let drains = expected == nil ? [] : self[report.index].drains(of: id)
        try require(
            report.drains.map { MachineModel.KnownDrain($0) } == drains, "I55 drains",
            "lease \(id) is shown as \(report), its drains are \(drains)")
        let timeout = expected == nil ? 0 : self[report.index].sessions[id]?.timeout
        let shown = report.losses?.newest.map { MachineModel.KnownLoss($0) }
        let newest = expected.map { Array($0.suffix(256)) }
        let count = expected.map { UInt64($0.count) }
        try require(
            shown == newest && report.losses?.count == count
                && report.timeoutMilliseconds == timeout, "I40 losses",
            "lease \(id) is shown as \(report), its losses are \(String(describing: expected))")
    }
}
