import LatchMachine
import RaftCore

/// Drives one machine past the limits in its stored bytes, which cannot be made small.
struct BulkDrill {
    private var generator: SeededGenerator
    private var machine: LatchMachine = LatchMachine(limits: Limits())
    /// Nil where the machine may forget what the model keeps.
    private var model: MachineModel? = MachineModel(limits: Limits())
    private static let latch = PrimitiveName(namespace: "bulk", name: "a")
    /// The first entry grants it.
    private static let lease: LeaseID = 1

    /// Every tenth seed passes one of the limits. Returns its mark.
    static func run(seed: UInt64) throws(Violation) -> Mark? {
        guard seed.isMultiple(of: 10) else { return nil }
        var drill = BulkDrill(generator: SeededGenerator(seed: seed))
        try drill.apply(.grantLease(timeoutMilliseconds: 10_000))
        let mark: Mark =
            switch seed / 10 % 5 {
            case 0: try drill.loseGrants()
            case 1: try drill.fillTables()
            case 2: try drill.skipRequestIDs()
            case 3: try drill.deleteLatches()
            default: try drill.changeRulesAndCloseGaps()  // default: open set (a number)
            }
        try drill.restart()
        return mark
    }

    @discardableResult
    private mutating func apply(_ command: Command, by caller: String? = nil) throws(Violation)
        -> Answer?
    {
        let index = machine.lastApplied + 1
        let record = LogRecord(
            origin: 1, number: index, logTimeMilliseconds: 1,
            envelope: CommandEnvelope(command, caller: caller))
        var outcomes: [Outcome] = []
        machine.apply(record, at: index, raftTerm: 1, into: &outcomes)
        model?.apply(record, at: index, in: 1)
        try model?.compare(outcomes, of: command, by: machine)
        return if case .answer(let answer)? = outcomes.last { answer } else { nil }
    }

    /// Returns whether the acquisition has its place.
    @discardableResult
    private mutating func acquire(
        _ name: PrimitiveName = Self.latch, as requestID: UInt64
    ) throws(Violation) -> Bool {
        let request = Acquisition(name, lease: Self.lease, requestID: requestID, participant: "p")
        try apply(.acquire(request))
        return machine.latch(of: request.key) != nil
    }

    private mutating func release(_ requestID: UInt64) throws(Violation) {
        try apply(.release(ParticipantKey(lease: Self.lease, requestID: requestID)))
    }

    private mutating func restart() throws(Violation) {
        let (bytes, broken) = (machine.encodeSnapshot(), machine.brokenInvariants())
        try require(broken.isEmpty, "I13 machine", "in bulk: \(broken)")
        try model?.compare(with: machine)
        guard let read = try? LatchMachine(snapshot: bytes, limits: Limits()),
            read.encodeSnapshot() == bytes
        else { throw Violation("I22 snapshots", "a large state changes when it is read") }
        machine = read
        try model?.compare(with: machine)
    }

    private mutating func shuffled(_ count: UInt64) -> [UInt64] {
        (1...count).map { (generator.next(), $0) }.sorted(by: <).map(\.1)
    }

    /// A lease keeps 256 losses, and a ledger 64 terms.
    private mutating func loseGrants() throws(Violation) -> Mark {
        for requestID: UInt64 in 1...260 {
            try acquire(as: requestID)
            try apply(.evict(Self.latch, participant: "p", session: 0, fencingToken: 0))
            let isIncomplete = machine.losses(of: Self.lease)?.after(1).isIncomplete
            try require(
                isIncomplete == (requestID > 257), "I40 losses",
                "a client that knows 1 of \(requestID) losses is told wrongly whether some are gone"
            )
            if requestID >= 255 { try restart() }
        }
        return .manyLosses
    }

    /// A table splits its chunks of 256 rows, and joins them again.
    private mutating func fillTables() throws(Violation) -> Mark {
        for requestID in shuffled(540) { try acquire(as: requestID) }
        try model?.compare(with: machine)
        for requestID in shuffled(540).dropLast(20) { try release(requestID) }
        return .manyAcquisitions
    }

    /// A lease keeps 4,096 ranges of used request ids. Beyond them the oldest gaps count as used.
    private mutating func skipRequestIDs() throws(Violation) -> Mark {
        model = nil
        for number: UInt64 in 1...4_100 { try release(2 * number) }
        try restart()
        for requestID in Array<UInt64>(1...14) + [8_199, 8_200] {
            let isFree = !requestID.isMultiple(of: 2) && !(2...10).contains(requestID)
            // A free id may add a range, so a copy takes it.
            var copy = self
            try require(
                try copy.acquire(as: requestID) == isFree, "I39 leases",
                "request id \(requestID) \(isFree ? "is refused" : "holds") after 4,100 gaps")
        }
        return .manyUsedRanges
    }

    /// The machine keeps the authors of 1,000 deletions.
    private mutating func deleteLatches() throws(Violation) -> Mark {
        model = nil
        let names = (1...1_002).map { PrimitiveName(namespace: "bulk", name: "\($0)") }
        for (position, name) in names.enumerated() {
            try acquire(name, as: UInt64(position + 1))
            try apply(.delete([name]), by: "operator")
        }
        let authors = [1, 2, 1_001].map { machine.deleter(of: names[$0]) }
        try require(
            authors == [nil, "operator", "operator"], "I42 model",
            "the authors of 1,002 deletions are \(authors)")
        return .manyDeletions
    }

    /// The machine keeps 64 changes of at most 1,000 rules, and a session 8 gaps.
    private mutating func changeRulesAndCloseGaps() throws(Violation) -> Mark {
        let session = machine.lastApplied + 1
        try apply(.openSession(Self.latch, timeoutMilliseconds: 10_000))
        for requestID in stride(from: UInt64(2), through: 22, by: 2) {
            try apply(.closeGap(session, requestID: requestID - 1))
            try apply(.join(Self.latch, session, requestID: requestID, participant: "s"))
        }
        for requestID: UInt64 in 1...22 {
            try apply(.join(Self.latch, session, requestID: requestID, participant: "s"))
        }
        let rules = (0...1_000).map {
            AccessRule(identity: "c\($0)", right: .hold, namespace: "bulk", latch: "*")
        }
        func adding(_ added: ArraySlice<AccessRule>) -> Command {
            .changeRules(of: machine.access.revision, adding: Array(added), removing: [])
        }
        for position in 0..<66 { try apply(adding(rules[position...position])) }
        try restart()
        model = nil
        let room = 1_000 - machine.access.rules.count
        let refused = try apply(adding(rules[66...].prefix(room + 1)))
        let taken = try apply(adding(rules[66...].prefix(room)))
        try require(
            refused != .done && taken == .done && machine.access.rules.count == 1_000, "I19 bounds",
            "the machine has \(machine.access.rules.count) rules after 1,001 and 1,000 were set")
        return .manyRulesAndGaps
    }
}
