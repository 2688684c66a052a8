import Testing

@testable import LatchMachine

@Suite("A renewal judges each grant")
struct VerdictTests {
    private var replica = Replica()

    private mutating func hold(
        _ lease: LeaseID, _ number: UInt64, _ names: [PrimitiveName] = [.demo]
    ) -> GrantClaim {
        replica.ask(lease, number, .hearing, names)
        return GrantClaim(
            requestID: number, fencingToken: replica.state(names[0])?.fencingToken ?? 0)
    }

    @Test(
        "a lost grant is gone with its reason, also if its group has lost another latch",
        arguments: [
            GrantVerdict.Reason.preempted, .evicted, .deleted, .denied, .handedOver, .ended,
        ],
        [false, true])
    mutating func loss(reason: GrantVerdict.Reason, isGroup: Bool) {
        let (lease, next) = (replica.grant(), replica.lasting())
        let claim = hold(lease, 1, isGroup ? [.other, .demo] : [.demo])
        #expect(replica.machine.verdict(on: claim, of: lease) == .valid)
        replica.ask(next, 5, reason == .preempted ? .preempting(1, within: 1) : Mode())
        switch reason {
        case .preempted: replica.expire(at: 2_000)
        case .evicted: replica.evict("p1")
        case .deleted: replica.apply(.delete([.demo]))
        case .denied: replica.apply(.withdraw(lease, requestIDs: [isGroup ? 2 : 1]))
        case .handedOver:
            replica.apply(.handOverByOperator(.demo, fencingToken: claim.fencingToken, to: "p5"))
        case .ended: replica.release(lease, 1)
        }
        // A group cannot wait again, so a hand-over evicts it.
        let told = isGroup && reason == .handedOver ? .evicted : reason
        #expect(replica.machine.verdict(on: claim, of: lease) == .gone(told))
    }

    @Test("a grant stays gone when its participant holds again under a new token")
    mutating func heldAgain() {
        let lease = replica.grant()
        let claim = hold(lease, 1)
        replica.ask(lease, 2)
        replica.apply(.handOverByOperator(.demo, fencingToken: claim.fencingToken, to: "p2"))
        replica.release(lease, 2)
        #expect(replica.holders() == ["p1"])
        #expect(replica.machine.verdict(on: claim, of: lease) == .gone(.handedOver))
    }

    @Test("a waiter, an incomplete group and another lease have no grant, whatever token they name")
    mutating func neverGranted() {
        let (lease, stranger) = (replica.grant(), replica.grant())
        let held = hold(lease, 1)
        #expect(replica.machine.verdict(on: held, of: stranger) == .gone(.ended))
        for claim in [hold(lease, 2), hold(lease, 3, [.other, .demo])] {
            #expect(replica.machine.verdict(on: claim, of: lease) == .gone(.ended))
        }
    }

    @Test("a grant is gone although its lease has forgotten the loss")
    mutating func forgottenLoss() {
        let lease = replica.grant()
        let (kept, first) = (hold(lease, 1, [.other]), hold(lease, 2))
        for number in 3...UInt64(Losses.kept + 4) {
            replica.apply(.delete([.demo]))
            replica.ask(lease, number)
        }
        #expect(replica.machine.verdict(on: first, of: lease) == .gone(.ended))
        #expect(replica.machine.verdict(on: kept, of: lease) == .valid)
    }

    @Test("a group hears the drain that ends first, and its neighbour hears none")
    mutating func drains() throws {
        let lease = replica.grant()
        let neighbour = hold(lease, 1, [PrimitiveName(namespace: "", name: "third")])
        let group = hold(lease, 2, [.demo, .other])
        replica.drain(.demo, within: 900)
        replica.drain(.other, within: 500)
        let first = try #require(replica.machine.drains(of: lease).first { $0.requestID == 3 })
        #expect(replica.machine.verdict(on: group, of: lease) == .draining(first))
        #expect(replica.machine.verdict(on: neighbour, of: lease) == .valid)
    }
}
