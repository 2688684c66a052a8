import LatchMachine
import LatchNode
import RaftCore

/// A program of a ``Trial``. It renews one lease, and perhaps holds a latch under it.
final class SteadyClient {
    private unowned let simulation: Simulation
    /// The only server that it asks. Nil for any.
    private let home: Int?
    private var grant: (request: Acquisition, token: UInt64)?
    private var deadline: UInt64 = 0
    let lease: LeaseID
    var isRenewing: Bool = true
    /// Whether the cluster must confirm a renewal before each deadline (I60).
    var isProtected: Bool = true

    init(_ simulation: Simulation, lease: LeaseID, askedAt: UInt64, home: Int?) {
        (self.simulation, self.lease, self.home) = (simulation, lease, home)
        confirm(askedAt)
        schedule(after: simulation.generator.draw(upTo: Trial.leaseMilliseconds / 3))
    }

    func acquire(_ name: PrimitiveName) {
        let request: Acquisition = Acquisition(name, lease: lease, requestID: 1, participant: "a")
        simulation.insist(on: .command(.acquire(request))) { [self] result in
            guard case .answer(.placed(let place), _) = result,
                case .holding(let token, _) = place.standing
            else { return }
            grant = (request, token)
        }
    }

    var isHolder: Bool { grant != nil }

    func evict() {
        guard let (request, token) = grant else { return }
        isProtected = false
        let command: Command = .evict(
            request.latch, participant: request.participant, session: 0, fencingToken: token)
        simulation.submit(to: simulation.server(), .command(command), as: simulation.operatorCaller)
    }

    func stop() { (isRenewing, isProtected) = (false, false) }

    private func schedule(after pause: UInt64) {
        simulation.time.after(pause) { [self] in
            schedule(after: Trial.leaseMilliseconds / 3)
            renew()
        }
    }

    private func renew() {
        guard isRenewing, !simulation.areFaultsOver else { return }
        let sentAt: UInt64 = simulation.now
        simulation.submit(
            to: simulation.server(at: home), .renew(Renewal(lease: lease)),
            as: simulation.operatorCaller
        ) { [self] result in
            guard case .lease(let report) = result else { return renew() }
            if report.losses?.count ?? 0 > 0 { grant = nil }
            if report.losses != nil { confirm(sentAt) }
        }
    }

    /// A holder is judged by its grant (I41), and any other client by its lease (I16).
    private func confirm(_ sentAt: UInt64) {
        let timeout: UInt64 = Trial.leaseMilliseconds
        deadline = max(deadline, sentAt + simulation.certainLife(ofTimeout: timeout))
        simulation.check { () throws(Violation) in
            guard let (request, token) = grant else {
                return try simulation.truth.latches.noteConfirmed(lease, safeUntil: deadline)
            }
            try simulation.truth.leases.beliefs.noteBelief(
                of: request.key, token: token, until: deadline, timeout: timeout)
        }
        simulation.time.at(deadline) { [self] in
            guard isProtected, deadline <= simulation.now else { return }
            simulation.fail(
                Violation("I60 slow is not dead", "no renewal of lease \(lease) is confirmed"))
        }
    }
}
