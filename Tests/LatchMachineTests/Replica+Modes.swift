import LatchMachine

/// `Testing` has an `Expectation` too.
typealias JobLimits = Expectation

extension Mode {
    static let reader = Mode(isShared: true, hearsDrain: true)
    static let hearing = Mode(hearsDrain: true)

    static func preempting(_ priority: Int32, within time: UInt64 = 1_000) -> Mode {
        Mode(priority: priority, preemptMilliseconds: time, hearsDrain: true)
    }
}

extension Replica {
    /// Acquires for the participant `p<number>`. Nil if the command is refused.
    @discardableResult
    mutating func ask(
        _ lease: LeaseID, _ number: UInt64, _ mode: Mode = Mode(),
        _ names: [PrimitiveName] = [.demo], wait: UInt64 = Acquisition.withoutLimit, slots: Int = 1
    ) -> Place? {
        let request = Acquisition(
            names[0], lease: lease, requestID: number, participant: "p\(number)",
            waitMilliseconds: wait, slots: slots, mode: mode, also: Array(names.dropFirst()))
        guard case .placed(let place)? = answer(.acquire(request)) else { return nil }
        return place
    }

    /// Asks the holder of slot 0 to drain, as the operator `op`.
    @discardableResult
    mutating func drain(
        _ name: PrimitiveName = .demo, to successor: String? = nil, within time: UInt64 = 1_000
    ) -> Answer? {
        let token = state(name)?.fencingToken ?? 0
        let order = DrainOrder(name, fencingToken: token, successor: successor, milliseconds: time)
        return answer(.by("op", .drain(order)))
    }

    @discardableResult
    mutating func evict(_ participant: String, from name: PrimitiveName = .demo) -> Answer? {
        answer(.evict(name, participant: participant, session: 0, fencingToken: 0))
    }

    /// A lease that outlives a test.
    mutating func lasting() -> LeaseID { grant(timeout: Limits.maximumTimeoutMilliseconds) }

    func holders(_ name: PrimitiveName = .demo) -> [String] {
        machine.view(name)?.holders.map(\.name) ?? []
    }

    func queue(_ name: PrimitiveName = .demo) -> [String] { state(name)?.participants ?? [] }

    func lastEnd(_ name: PrimitiveName = .demo) -> TermRecord? {
        machine.view(name)?.lastClosedTerm(of: 0)
    }

    func losses(_ lease: LeaseID) -> [Cause] {
        machine.losses(of: lease)?.newest.map(\.cause) ?? []
    }
}

extension Place {
    var isHolding: Bool { if case .holding = standing { true } else { false } }
}
