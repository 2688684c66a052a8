import LatchCoding
import Testing

@testable import LatchMachine

@Suite("The ledger")
struct LedgerTests {
    /// A latch that two sessions pass to each other.
    private func busyReplica(terms: Int, _ limits: Limits = .standard) -> Replica {
        var replica = Replica(limits)
        replica.checksRestore = false
        let sessions = [replica.open(), replica.open()]
        for (position, session) in sessions.enumerated() {
            replica.latch(session, 1, "p\(position)")
        }
        for term in 1..<max(terms, 1) {
            replica.wallTime += 1
            replica.apply(
                .handOverByOperator(
                    .demo, fencingToken: replica.state()?.fencingToken ?? 0, to: "p\(term % 2)"))
        }
        return replica
    }

    @Test("it keeps the newest 64 terms, in order and without a gap")
    func bounded() throws {
        let replica = busyReplica(terms: 100)
        let ledger = try #require(replica.machine.view(.demo)?.ledger)
        #expect(ledger.map(\.term) == Array(37...100))
        #expect(ledger.dropLast().allSatisfy { $0.ended != nil })
        #expect(ledger.last?.ended == nil)
        #expect(replica.machine.brokenInvariants() == [])
        let restored = try LatchMachine(snapshot: replica.machine.encodeSnapshot())
        #expect(restored.view(.demo)?.ledger == ledger)
    }

    @Test("all ledgers together stay bounded: among many latches each keeps fewer terms")
    func boundedTogether() throws {
        var limits = Limits()
        limits.termsInAllLedgers = 9
        var replica = busyReplica(terms: 10, limits)
        #expect(replica.machine.view(.demo)?.ledger.map(\.term) == Array(2...10))
        for name in ["one", "two"] {
            _ = replica.open(PrimitiveName(namespace: "default", name: name))
        }
        #expect(replica.machine.view(.demo)?.ledger.count == 9, "it shrinks with its next term")
        replica.apply(
            .handOverByOperator(.demo, fencingToken: replica.state()?.fencingToken ?? 0, to: "p0"))
        let ledger = try #require(replica.machine.view(.demo)?.ledger)
        #expect(ledger.map(\.term) == [9, 10, 11])
        let restored = try LatchMachine(snapshot: replica.machine.encodeSnapshot(), limits: limits)
        #expect(restored.view(.demo)?.ledger == ledger)
        let kept = [0, 15_625, 100_000, 1_000_000].map(Limits().termsPerLedger(among:))
        #expect(kept == [64, 64, 10, 2])
    }

    @Test("a session that stays in the latch does not change its chain")
    func chain() throws {
        let ledger = try #require(busyReplica(terms: 5).machine.view(.demo)?.ledger)
        #expect(Set(ledger.map(\.chain)).count == 5)
        for (record, before) in zip(ledger.dropFirst(), ledger) {
            #expect(record.chain == record.chained(after: before.chain))
        }
    }

    /// Returns why the check refuses the ledger after a change. Nil if it does not.
    private func refusal(_ change: (inout [TermRecord]) -> Void) -> String? {
        let machine = busyReplica(terms: 4).machine
        guard let view = machine.view(.demo) else { return "no latch" }
        var records = view.ledger
        change(&records)
        do throws(DecodingFailure) {
            let latch = view.primitive.value
            try latch.firstSlot.check(records, heldBy: latch.queue.holder, upTo: machine.state)
            return nil
        } catch {
            return error.description
        }
    }

    @Test("a ledger of another latch, out of order or with a gap is refused")
    func checks() {
        #expect(refusal { _ in } == nil)
        #expect(refusal { $0 = [] } == "term records: the holder's is missing")
        #expect(refusal { $0.removeLast() } == "term records: the last is not the latch's term")
        #expect(refusal { $0.remove(at: 1) } == "term record: 3 breaks the chain")
        #expect(refusal { $0[1].ended = nil } == "term record: 2 breaks the chain")
        #expect(refusal { $0[2].chain ^= 1 } == "term record: 3 breaks the chain")
        let moved = refusal { records in
            records[0].ended = TermEdge(
                cause: .closed, index: 1, raftTerm: 1, logTimeMilliseconds: 0,
                wallTimeMilliseconds: 0)
        }
        #expect(moved == "term record: 1 is out of its time")
    }

    @Test("a record of another version is refused", arguments: [0, 1, 2, 4, 255] as [UInt8])
    func recordOfOtherVersion(version: UInt8) {
        let record = LogRecord(
            origin: 2, number: 3, logTimeMilliseconds: 4,
            command: .join(.demo, 1, requestID: 1, participant: "alpha"))
        let bytes = [version] + record.encoded().dropFirst()
        #expect(
            throws: DecodingFailure.invalid(
                field: "record version", reason: "\(version) is not known here")
        ) { try LogRecord(decoding: bytes) }
    }
}
