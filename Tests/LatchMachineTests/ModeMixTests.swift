import SeededRandom
import Testing

@testable import LatchMachine

@Suite("All modes together")
struct ModeMixTests {
    private static let names = ["a", "b", "c"].map { PrimitiveName(namespace: "app", name: $0) }

    @Test("a plain participant and a term take no memory for the modes")
    func memory() {
        #expect(MemoryLayout<Participant?>.stride == 64)
        #expect(MemoryLayout<TermRecord>.stride == 176)
    }

    /// `Replica` checks the invariants and the snapshot after each entry.
    @Test(
        "random logs keep the invariants, and everybody gets a turn in the end",
        arguments: 0..<effort(short: 2, long: 300) as Range<UInt64>)
    func randomLog(seed: UInt64) throws {
        var random = SplitMix(seed: seed)
        var limits = Limits()
        if seed % 2 == 0 { (limits.workPerEntry, limits.participantsPerWork) = (3, 2) }
        var replica = Replica(limits)
        var leases = (0..<4).map { _ in replica.grant() }
        for number: UInt64 in 1...150 {
            let position = Int.random(in: leases.indices, using: &random)
            if replica.machine.losses(of: leases[position]) == nil {
                leases[position] = replica.grant()
            }
            replica.time += .random(in: 0...120, using: &random)
            var slot = 0
            let drawn = command(10 * number, leases[position], &replica, &random, &slot)
            let next = CommandEnvelope(drawn, slot: slot).portioned
            #expect(try CommandEnvelope(decoding: next.encoded()) == next)
            replica.apply(next)
        }
        var restored = replica
        restored.apply(.restore(incarnation: 1))
        #expect(restored.machine.acquisitionCount == 0 && !restored.machine.needsSweep)
        while replica.machine.acquisitionCount > 0 {
            let done = leases.flatMap { finished(in: $0, replica.machine) }
            try #require(replica.machine.needsSweep || !done.isEmpty, "the queues are stuck")
            replica.apply(replica.machine.needsSweep ? .sweep : .release(done[0]))
        }
    }

    /// The requests that no longer wait, so that their clients release them.
    private func finished(in lease: LeaseID, _ machine: LatchMachine) -> [ParticipantKey] {
        (machine.state.leases[lease]?.latches.map(\.key) ?? []).compactMap { requestID in
            let key = ParticipantKey(lease: lease, requestID: requestID - requestID % 10)
            let name = machine.latch(of: key) ?? .demo
            let place = machine.place(of: key, named: "p\(key.requestID)", in: name)
            if case .queued = place.standing { return nil }
            return key
        }
    }

    private func command(
        _ id: UInt64, _ lease: LeaseID, _ replica: inout Replica, _ random: inout SplitMix,
        _ namedSlot: inout Int
    ) -> Command {
        let names = Self.names.shuffled(using: &random)
        let (name, view) = (names[0], replica.machine.view(names[0]))
        let holder = view?.holders.randomElement(using: &random)
        let (token, slot) = (holder?.fencingToken ?? 0, holder?.slot ?? 0)
        let somebody = view?.state.participants.randomElement(using: &random) ?? ""
        let own = replica.machine.acquisitions(of: lease) { _ in true }.found.map(\.requestID)
        let requestID = own.randomElement(using: &random) ?? 1
        let roll = Int.random(in: 0..<40, using: &random)
        switch roll {
        case 0..<15:
            let modes: [Mode] = [
                .reader, .hearing, Mode(), .preempting(2, within: 200), Mode(priority: -1),
            ]
            let isGroup = roll % 5 < 3 && roll >= 5
            let waits: [UInt64] = [0, 300, .max, .max]
            return .acquire(
                Acquisition(
                    name, lease: lease, requestID: id, participant: "p\(id)",
                    waitMilliseconds: waits.randomElement(using: &random) ?? 0,
                    slots: roll > 12 && name == Self.names[2] ? 2 : 1, mode: modes[roll % 5],
                    also: isGroup ? Array(names[1...(roll / 5)]) : []))
        case 15..<21: return .release(ParticipantKey(lease: lease, requestID: requestID))
        case 21..<27: return .expire(replica.machine.expiredSessions(at: replica.time))
        case 27..<30: return .renew([Renewal(lease: lease)])
        case 30..<33:
            return .drain(
                DrainOrder(
                    name, fencingToken: token, slot: slot, successor: roll == 30 ? nil : somebody,
                    milliseconds: 200))
        case 33: return .evict(name, participant: somebody, session: 0, fencingToken: 0)
        case 34:
            namedSlot = slot
            return .handOverByOperator(name, fencingToken: token, to: somebody)
        case 35: return .withdraw(lease, requestIDs: [requestID])
        case 36: return .delete([name])
        case 37: return .revokeLease(lease)
        default: return .sweep  // default: open set (all other rolls)
        }
    }

    @Test("a snapshot whose modes do not fit is refused")
    func damagedSnapshots() {
        var replica = Replica()
        let lease = replica.grant()
        replica.ask(lease, 1, .reader, [.demo, .other])
        replica.ask(lease, 3, .reader)
        replica.drain()
        let first = ParticipantKey(lease: lease, requestID: 1)
        let damages: [(inout ReplicatedState) -> Void] = [
            { $0.groups.remove(first) },
            { $0.groups.update(first) { $0.waiting = 1 } },
            { $0.groups.update(first) { $0.end = Group.End(cause: .closed, isAtOnce: true) } },
            { $0.change(.demo) { $0.changeExtras { $0.slots.remove(1) } } },
            { $0.change(.demo) { $0.changeExtras { $0.slotCount = 2 } } },
            { $0.change(.demo) { $0.changeExtras { $0.drains.update(0) { $0.isForced = true } } } },
        ]
        for damage in damages {
            var machine = replica.machine
            damage(&machine.state)
            #expect((try? LatchMachine(snapshot: machine.encodeSnapshot())) == nil)
        }
    }
}
