import LatchMachine
// Nearly every file of the simulator throws a `Violation` or notes a `Mark`.
@_exported public import MachineModel

/// The model after each committed entry. Answers are judged by the states that their node had.
struct ModelLog {
    private var states: [MachineModel]
    /// The rules from each index on.
    private var revisions = [(index: UInt64(0), rules: RuleModel())]
    /// The entries whose commands open each stream, and those that took it from its connection.
    private(set) var openings: [StreamKey: [UInt64]] = [:]
    private(set) var takeovers: [StreamKey: [(index: UInt64, origin: UInt16)]] = [:]
    /// The newest entry that withdraws each acquisition.
    private(set) var withdrawals: [ParticipantKey: UInt64] = [:]
    /// The newest entry of each node whose command had to wait for earlier request ids.
    private(set) var lastEarly: [UInt16: UInt64] = [:]
    /// The first such entry of each request id.
    private(set) var firstEarly: [StreamKey: UInt64] = [:]

    /// The lease of each id of etcd's API. The clients of a cluster use no id twice.
    private(set) var keyLeases: [KeyLeaseID: LeaseID] = [:]
    /// All changes of keys, oldest first.
    private(set) var keyChanges: [MachineModel.KeyChange] = []

    init(limits: Limits) { states = [MachineModel(limits: limits)] }

    subscript(index: UInt64) -> MachineModel { states[Int(index)] }
    var newest: MachineModel { states[states.count - 1] }
    var lastIndex: UInt64 { UInt64(states.count - 1) }

    /// The rules that were in force at some index of the range.
    func rules(in range: ClosedRange<UInt64>) -> [RuleModel] {
        let first = revisions.lastIndex { $0.index <= range.lowerBound } ?? 0
        return revisions[first...].prefix { $0.index <= range.upperBound }.map(\.rules)
    }

    mutating func apply(_ record: LogRecord?, in term: UInt64) {
        var model = newest
        model.apply(record, at: model.index + 1, in: term)
        states.append(model)
        if let record { note(record, model) }
    }

    private mutating func note(_ record: LogRecord, _ model: MachineModel) {
        let index = model.index
        keyChanges += model.keyChanges
        if case .keyed(.grant) = record.command.plain {
            keyLeases.merge(model.etcd.leases) { $1 }
        }
        if model.rules.revision == revisions.count { revisions.append((index, model.rules)) }
        if case .sequenced(_, let id, let stream, .openStream) = record.command.plain {
            openings[StreamKey(session: id, stream: stream), default: []].append(index)
        }
        for case .streamTaken(let key) in model.outcomes {
            takeovers[key, default: []].append((index, record.origin))
        }
        if case .withdraw(let lease, let requestIDs) = record.command {
            for id in requestIDs {
                withdrawals[ParticipantKey(lease: lease, requestID: id)] = index
            }
        }
        guard case .answer(.early)? = model.outcomes.last, let key = record.command.request else {
            return
        }
        (lastEarly[record.origin], firstEarly[key]) = (index, firstEarly[key] ?? index)
    }
}
