import LatchCoding
import Testing

@testable import LatchMachine

@Suite("Long work in portions (I39)")
struct PortionTests {
    private var replica: Replica = {
        var limits = Limits()
        limits.workPerEntry = 2
        return Replica(limits)
    }()

    private func name(_ number: UInt64) -> PrimitiveName {
        PrimitiveName(namespace: "app", name: "latch-\(number)")
    }

    /// Grants a lease that has the participant `p<number>` in each of these latches.
    private mutating func lease(in numbers: ClosedRange<UInt64>) -> LeaseID {
        let lease = replica.grant()
        for number in numbers { replica.acquire(lease, number, name(number)) }
        return lease
    }

    /// Returns the number of entries.
    @discardableResult
    private mutating func sweepAll() -> Int {
        (0..<100).first { _ in
            if replica.machine.needsSweep { replica.apply(.sweep) }
            return !replica.machine.needsSweep
        }.map { $0 + 1 } ?? .max
    }

    @Test("a lease that fits a portion ends with its latches in one entry")
    mutating func small() {
        let lease = lease(in: 1...2)
        replica.apply(Command.revokeLease(lease).portioned)
        #expect(!replica.machine.needsSweep && replica.machine.holderCount == 0)
    }

    @Test(
        "an operator overtakes the drain of a holder whose lease ends in portions",
        arguments: [Cause.evicted, .handedOver])
    mutating func overtakenDrain(cause: Cause) {
        let (lease, last) = (lease(in: 1...5), name(5))
        replica.ask(replica.lasting(), 6, Mode(), [last])
        replica.drain(last)
        replica.apply(Command.revokeLease(lease).portioned)
        let token = replica.state(last)?.fencingToken ?? 0
        replica.apply(
            cause == .evicted
                ? .evict(last, participant: "p5", session: 0, fencingToken: token)
                : .handOverByOperator(last, fencingToken: token, to: "p6"))
        #expect(replica.lastEnd(last)?.ended?.cause == cause)
        #expect(replica.lastEnd(last)?.drain == nil)
    }

    @Test("a large lease is over at once, and can neither act nor count as a holder")
    mutating func over() {
        let lease = lease(in: 1...5)
        let revoke = Command.revokeLease(lease).portioned
        #expect(replica.apply(revoke).contains(.leaseChanged(lease)))
        #expect(replica.machine.holderCount == 5 && replica.machine.leaseCount == 0)
        #expect(
            replica.machine.isUnfinished(revoke.command) && replica.machine.losses(of: lease) == nil
        )
        #expect(replica.machine.view(name(1))?.hasLiveHolder(in: 0) == false)
        let key = ParticipantKey(lease: lease, requestID: 1)
        #expect(replica.machine.place(of: key, named: "p1", in: name(1)).standing == .out(.closed))
        #expect(replica.answer(.renew([Renewal(lease: lease)])) == .renewed([false]))
        #expect(replica.acquire(lease, 1, name(1)) == nil && replica.acquire(lease, 6) == nil)
        let publish = Command.publish(name(1), lease, requestID: 0, fencingToken: 2, value: "v")
        #expect(replica.answer(publish) == .refused(.unknownSession))
        #expect(sweepAll() == 3)
        #expect(
            !replica.machine.isUnfinished(revoke.command) && replica.machine.acquisitionCount == 0)
    }

    @Test("the waiter of an ended lease gets no grant, and the one behind it does")
    mutating func passed() {
        let (holder, dead, next) = (lease(in: 1...1), lease(in: 1...3), replica.grant())
        replica.acquire(next, 9, name(1))
        replica.apply(Command.revokeLease(dead).portioned)
        let handOver = Command.handOverByOperator(name(1), fencingToken: 2, to: "p1")
        #expect(replica.answer(handOver) == .refused(.noSuchParticipant))
        replica.release(holder, 1)
        #expect(replica.machine.view(name(1))?.ledger.map(\.holder) == ["p1", "p9"])
    }

    @Test("the history has the cause and the gap of an expiry, however late its portion comes")
    mutating func history() throws {
        _ = lease(in: 1...3)
        replica.time = 2_000
        replica.acquire(replica.grant(timeout: 9_000), 9, name(1))
        replica.time = 3_001
        replica.apply(Command.expire(replica.machine.expiredSessions(at: 3_001)).portioned)
        replica.time = 3_500
        sweepAll()
        let term = try #require(replica.machine.view(name(1))?.newestTerm)
        #expect(term.began.cause == .expired && term.gapMilliseconds == 3_500)
    }

    @Test("a smaller lease does not wait for a larger one")
    mutating func order() {
        let (large, small) = (lease(in: 1...9), lease(in: 11...13))
        for lease in [large, small] { replica.apply(Command.revokeLease(lease).portioned) }
        for _ in 0..<2 { replica.apply(.sweep) }
        #expect([large, small].map(replica.machine.acquisitionCount(of:)) == [9, 0])
    }

    @Test("a latch that is being deleted takes no newcomer, and its queue goes last")
    mutating func deletion() {
        let sessions = (0..<5).map { _ in replica.open() }
        for session in sessions.suffix(2).reversed() { replica.latch(session, 1, "s\(session)") }
        let delete = CommandEnvelope.by("eve", .delete([.demo, .other])).portioned
        #expect(replica.answer(delete) == .deleted([.deleted, .missing]))
        let lease = replica.grant()
        #expect(replica.open() == 0 && replica.acquire(lease, 1) == nil)
        #expect(replica.latch(sessions[0], 1, "more") == .refused(.beingDeleted))
        for _ in 0..<2 { replica.apply(.sweep) }
        #expect(replica.state()?.participants == ["s5", "s4"])
        #expect(replica.machine.isUnfinished(delete.command))
        replica.apply(.sweep)
        #expect(!replica.machine.isUnfinished(delete.command) && replica.state() == nil)
        #expect(replica.machine.deleter(of: .demo) == "eve" && replica.open() != 0)
        // The refusal has not used the request id.
        let token = replica.machine.lastApplied + 1
        #expect(replica.acquire(lease, 1) == .holding(token: token, term: 1))
    }

    @Test("the names of a deletion open together, so that its repetition meets no new holder")
    mutating func repetition() {
        for name in [PrimitiveName.demo, .other, .other, .other] { _ = replica.open(name) }
        let delete = Command.delete([.demo, .other]).portioned
        replica.apply(delete)
        for _ in 0..<2 { replica.apply(.sweep) }
        #expect(replica.state() == nil && replica.open() == 0)
        #expect(replica.answer(delete) == .deleted([.deleted, .deleted]))
        sweepAll()
        #expect(replica.open() != 0)
    }

    @Test("the deletion of a lock ends each lease with all its keys, so a free id has no key")
    mutating func keys() {
        for id: Int64 in 1...3 {
            replica.apply(.keyed(.grant(id, seconds: 5)))
            let puts = ["lock/\(id)", "other-\(id)"].map {
                KeyOperation.put(KeyPut(ByteString($0), value: ByteString(), lease: id))
            }
            replica.apply(.keyed(.transact(Transaction(then: puts))))
        }
        replica.apply(Command.delete([PrimitiveName(key: ByteString("lock"))]).portioned)
        for alive: [Int64] in [[1, 3], [1], []] {
            replica.apply(.sweep)
            #expect((1...3).filter { replica.machine.lease(withID: $0, for: nil) != nil } == alive)
            #expect(replica.machine.keyCount == 2 * alive.count)
        }
    }

    @Test("a restore finishes the work that its backup had left")
    mutating func restore() {
        leaveWork()
        replica.apply(.restore(incarnation: 1))
        #expect(!replica.machine.needsSweep && replica.machine.holderCount == 0)
        #expect(replica.state() == nil)
    }

    /// Leaves lease 1 ended, and the latch `demo` in its deletion.
    private mutating func leaveWork() {
        replica.apply(Command.revokeLease(lease(in: 1...3)).portioned)
        for _ in 0..<3 { _ = replica.open() }
        replica.apply(Command.delete([.demo]).portioned)
    }

    @Test("a snapshot with work that cannot be left is refused (I22)")
    mutating func damage() {
        leaveWork()
        func refusal(_ change: (inout ReplicatedState) -> Void) -> String? {
            var machine = replica.machine
            change(&machine.state)
            do throws(DecodingFailure) {
                _ = try LatchMachine(snapshot: machine.encodeSnapshot())
                return nil
            } catch {
                return error.description
            }
        }
        #expect(refusal { _ in } == nil)
        for (cause, since): (Cause, UInt64) in [(.deleted, 0), (.closed, 1)] {
            let end = TermEnd(cause: cause, idleSinceMilliseconds: since)
            let refused = refusal { state in state.endedLeases.update(1) { $0 = end } }
            #expect(refused == "ended lease: 1 cannot have ended so")
        }
        #expect(refusal { $0.layout = 8 } != nil)
    }

    @Test("the commands of portions have their bytes, and only long commands go in portions")
    func bytes() throws {
        #expect(Command.sweep.encoded() == [24])
        #expect(Command.expire([]).portioned.encoded() == [23, 8, 0, 0, 0, 0])
        let revoke = Command.revokeLease(1)
        let signed = CommandEnvelope.by("ann", revoke).portioned
        #expect(try CommandEnvelope(decoding: signed.encoded()) == signed && signed.isPortioned)
        for inner in [
            .init(.sweep), revoke.portioned, .by("ann", revoke), .init(.closeSession(.demo, 1)),
        ] {
            #expect(throws: DecodingFailure.self) {
                try CommandEnvelope(decoding: [23] + inner.encoded())
            }
        }
    }
}
