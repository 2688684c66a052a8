import LatchMachine
import Testing

extension KeyOperation {
    static func put(_ key: String, _ value: String = "", lease: KeyLeaseID) -> Self {
        .put(KeyPut(ByteString(key), value: ByteString(value), lease: lease))
    }

    static func delete(prefix: String) -> Self { .delete(KeyRange(prefix: ByteString(prefix))) }
    static func read(prefix: String) -> Self {
        .range(RangeQuery(KeyRange(prefix: ByteString(prefix))))
    }
}

extension PrimitiveName {
    static func lock(_ name: String) -> Self { PrimitiveName(key: ByteString(name)) }
}

extension Replica {
    @discardableResult
    mutating func keys(_ command: KeyCommand) -> KeyAnswer? {
        guard case .keyed(let answer, _)? = answer(.keyed(command)) else { return nil }
        return answer
    }

    /// Returns the refusal; nil if there is none.
    @discardableResult
    mutating func transact(_ operations: KeyOperation...) -> KeyRefusal? {
        guard case .refused(let refusal)? = keys(.transact(Transaction(then: operations))) else {
            return nil
        }
        return refusal
    }

    /// A replica with the leases 1 to 3, of 10 seconds each.
    static func withLeases(_ change: (inout Limits) -> Void = { _ in }) -> Replica {
        var limits = Limits()
        change(&limits)
        var replica = Replica(limits)
        for id: KeyLeaseID in 1...3 { replica.keys(.grant(id, seconds: 10)) }
        return replica
    }
}

@Suite("Keys of etcd's API, and the latches that show them")
struct KeyTests {
    private var replica = Replica.withLeases()

    @Test("keys that end in their lease queue in one latch; any other key is a latch of its own")
    mutating func seats() {
        replica.keys(.grant(-26, seconds: 10))
        replica.transact(.put("a/-1a", "first", lease: -26))
        replica.transact(
            .put("a/2", "second", lease: 2), .put("a/-26", lease: -26), .put("a/3", lease: 1))
        replica.transact(.put("a", lease: 3), .put("/1", lease: 1))
        #expect(
            replica.state(.lock("a"))
                == LatchState(
                    term: 1, holder: "a/-1a", participants: ["a/-1a", "a/-26", "a/2", "lease-3"],
                    fencingToken: 5, value: "first"))
        #expect(replica.machine.view(.lock("a"))?.participantSessions == [5, 6, 6, 7])
        #expect(replica.machine.primitives(namespace: nil).map(\.name) == ["/1", "a", "a/3"])
        // Both keys of the lease go in one entry, so the second one never holds.
        replica.keys(.revoke(-26))
        #expect(replica.machine.view(.lock("a"))?.ledger.map(\.holder) == ["a/-1a", "a/2"])
        #expect(replica.state(.lock("a"))?.value == "second")
    }

    @Test(
        "a revocation is the unlock of some clients, so it is a success; an expiry is none",
        arguments: [false, true])
    mutating func success(isRevoked: Bool) {
        replica.expect(JobLimits(maxHeld: 1), .lock("a"))
        replica.transact(.put("a/1", lease: 1))
        if isRevoked { replica.keys(.revoke(1)) } else { replica.expire(at: 60_000) }
        let job = replica.machine.job(.lock("a"))
        #expect(job?.latch?.holderCount == 0 && (job?.job.lastSuccess != nil) == isRevoked)
    }

    @Test("one entry that deletes the holder and brings a new key grants the latch once")
    mutating func oneGrant() {
        replica.transact(.put("a/1", lease: 1))
        replica.transact(.put("a/3", lease: 3), .delete(prefix: "a/1"), .put("a/2", lease: 2))
        let ledger = replica.machine.view(.lock("a"))?.ledger ?? []
        #expect(
            ledger.map(\.holder) == ["a/1", "a/2"]
                && ledger.map(\.ended?.cause) == [.resigned, nil])
    }

    @Test("any bytes make a name that fits, and different bytes make different names")
    mutating func names() {
        let keys: [[UInt8]] = [
            [0], [0xFF, 0x41], Array("\\x00".utf8), Array("grüße".utf8),
            Array(repeating: 0xFF, count: 1_024), Array(repeating: 0xFF, count: 1_023),
            [1] + Array(String(repeating: "€", count: 341).utf8),
        ]
        for key in keys.map(ByteString.init) {
            replica.transact(.put(KeyPut(key, value: key, lease: 1)))
        }
        let names = replica.machine.primitives(namespace: nil).map(\.name)
        #expect(names.count == keys.count && names.allSatisfy { $0.utf8.count <= Limits.nameBytes })
        #expect(names.filter { $0.count < 99 } == ["\\x00", "\\x5cx00", "\\xffA", "grüße"])
    }

    @Test(
        "an eviction revokes the lease with all its keys; Join, Acquire and hand-over are refused")
    mutating func operators() {
        replica.transact(.put("a/1", lease: 1), .put("a/2", lease: 2), .put("b/1", lease: 1))
        let lease = replica.grant()
        for name in [PrimitiveName.lock("a"), .lock("new")] {
            #expect(
                replica.answer(.openSession(name, timeoutMilliseconds: 99))
                    == .refused(.onlyForKeys))
        }
        let acquisition = Acquisition(.lock("a"), lease: lease, requestID: 1, participant: "p")
        #expect(replica.answer(.acquire(acquisition)) == .refused(.onlyForKeys))
        #expect(
            replica.answer(.handOverByOperator(.lock("a"), fencingToken: 4, to: "a/2"))
                == .refused(.onlyForKeys))
        let evict = Command.evict(.lock("a"), participant: "a/1", session: 4, fencingToken: 4)
        #expect(replica.answer(.by("ann", evict))?.latch?.participants == ["a/2"])
        #expect(replica.keys(.renew(1)) == .refused(.leaseNotFound))
        let other = replica.machine.view(.lock("b"))?.ledger.last
        #expect(other?.ended?.cause == .evicted && other?.endedBy == "ann")
        #expect(replica.machine.view(.lock("a"))?.ledger.last?.overlapBoundMilliseconds == 11_000)
    }

    @Test("the deletion of latches revokes their leases together, so a third latch passes on once")
    mutating func deletion() {
        for lease: KeyLeaseID in 1...3 { replica.transact(.put("z/\(lease)", lease: lease)) }
        replica.transact(.put("x", lease: 1), .put("y", lease: 2))
        #expect(replica.answer(.delete([.lock("x")], evenIfHeld: false)) == .deleted([.spared]))
        #expect(
            replica.answer(.delete([.lock("x"), .lock("y")])) == .deleted([.deleted, .deleted]))
        #expect(replica.machine.view(.lock("z"))?.ledger.map(\.holder) == ["z/1", "z/3"])
        #expect(replica.machine.keyCount == 1 && replica.machine.leaseCount == 1)
    }

    @Test("a program that had the namespace before the first key keeps it")
    mutating func earlierUser() {
        let session = replica.open(.lock("old"))
        #expect(replica.transact(.put("old/1", lease: 1)) == .latchTaken(.lock("old")))
        #expect(replica.transact(.put("a/1", lease: 1)) == nil)
        #expect(replica.latch(session, 1, "p", of: .lock("old"))?.latch?.holder == "p")
        #expect(replica.open(.lock("another")) != 0 && replica.open(.lock("a")) == 0)
    }

    @Test("the lease is an ordinary one: it shares renewals and the expiry, with a second to spare")
    mutating func sharedLease() throws {
        replica.transact(.put("a/1", lease: 1), .put("a/2", lease: 2))
        replica.time = 5_000
        replica.apply(
            .renew([Renewal(lease: try #require(replica.machine.lease(withID: 2, for: nil)))]))
        replica.expire(at: 11_000)
        #expect(replica.machine.keyCount == 2)
        replica.expire(at: 11_001)
        #expect(replica.machine.view(.lock("a"))?.ledger.map(\.gapMilliseconds) == [0, 11_001])
        #expect(replica.keys(.grant(1, seconds: 86_400)) == .alive(1, seconds: 86_400))
    }

    @Test("the cluster picks an id that no client has chosen")
    mutating func pickedID() {
        let next = KeyLeaseID(1 << 62 + replica.machine.lastApplied + 2)
        replica.keys(.grant(next, seconds: 2))
        guard case .alive(let id, _)? = replica.keys(.grant(0, seconds: 2)) else {
            Issue.record("there are free ids")
            return
        }
        #expect(id > 3 && id != next && replica.machine.leaseCount == 5)
    }

    @Test("past a limit comes a refusal, and the whole transaction has no effect")
    func limits() {
        let changes: [(inout Limits) -> Void] = [
            { $0.keysInAll = 3 }, { $0.keysPerLease = 2 }, { $0.participantsPerLatch = 3 },
            { $0.primitives = 1 }, { $0.keysPerDeletion = 2 }, { $0.keyAnswerBytes = 200 },
        ]
        for change in changes {
            var replica = Replica.withLeases(change)
            replica.transact(.put("a/1", lease: 1))
            let refusal = replica.transact(
                .put("a/2", lease: 2), .put("a/3", lease: 3), .put("a", lease: 1),
                .put("b", lease: 1),
                .read(prefix: "a"))
            guard case .limit? = refusal ?? replica.transact(.delete(prefix: "a")) else {
                Issue.record("no refusal under \(replica.limits)")
                continue
            }
            #expect(replica.machine.keyCount == (refusal == nil ? 5 : 1))
        }
    }

    @Test("too many leases, a list of too many, and too many operations are refused")
    func counts() {
        var replica = Replica.withLeases { ($0.sessions, $0.keysInAll) = (3, 2) }
        let full =
            "the cluster has 3 leases and sessions, which is the limit; revoke those that nobody needs"
        #expect(replica.keys(.grant(4, seconds: 10)) == .refused(.limit(full)))
        let long = KeyAnswer.refused(.limit("no list has more than 2 leases; ask for one lease"))
        #expect(replica.machine.answer(.leases, for: nil) == .keyed(long, revision: 4))
        let reads = [KeyOperation](repeating: .read(prefix: "a"), count: 129)
        #expect(replica.keys(.transact(Transaction(then: reads))) == .refused(.tooManyOperations))
    }

    @Test("the questions of a waiter look at a few keys, however long the queue is")
    func costOfWaiting() {
        var replica = Replica.withLeases { $0.keysInAll = 300 }
        (replica.checksRestore, replica.checksInvariants) = (false, false)
        for lease: KeyLeaseID in 4..<304 {
            replica.keys(.grant(lease, seconds: 9))
            replica.transact(.put("a/\(lease)", lease: lease))
        }
        var query = RangeQuery(KeyRange(prefix: ByteString("a/")))
        (query.order, query.limit) = (.createRevision, 1)
        let first = KeyOperation.range(query)
        (query.isDescending, query.maximumCreateRevision) = (true, replica.machine.revision - 1)
        // A request may look at 300 keys here. Two passes over the queue would be refused.
        let reads = Array(repeating: [first, .range(query)], count: 64).flatMap { $0 }
        guard case .transacted(_, let results)? = replica.keys(.transact(Transaction(then: reads)))
        else {
            Issue.record("the reads have passed over the queue")
            return
        }
        #expect(results.prefix(2).flatMap(\.pairs).map(\.lease) == [4, 302])
        #expect(replica.transact(.read(prefix: "a"), .read(prefix: "a")) != nil)
    }

    @Test("a restored backup from before the first key has no history either")
    func restoreWithoutKeys() {
        var replica = Replica()
        replica.machine.skip(to: 1_000)
        replica.apply(.restore(incarnation: 3))
        for _ in 0..<2 {
            let machine = replica.machine
            #expect(machine.replay(KeyRange(ByteString("a/2")), from: 500) != .events([]))
            #expect(
                machine.replay(KeyRange(prefix: ByteString("a")), from: 500)
                    == .compacted(oldest: 1_002))
            replica.keys(.grant(1, seconds: 10))
        }
    }

    @Test("after a restore, a watch of a key from after the backup hears that it is gone")
    mutating func restore() {
        replica.transact(.put("a/1", lease: 1))
        replica.machine.skip(to: 1_000)
        replica.apply(.restore(incarnation: 3))
        #expect(replica.machine.keyCount == 0 && replica.machine.revision == 1_001)
        guard
            case .events(let events) = replica.machine.replay(
                KeyRange(ByteString("a/2")), from: 500)
        else {
            Issue.record("one key is never compacted")
            return
        }
        #expect(events.map(\.revision) == [1_001] && events.map(\.current) == [nil])
        #expect(
            replica.machine.replay(KeyRange(prefix: ByteString("a")), from: 500)
                == .compacted(oldest: 1_002))
    }
}
