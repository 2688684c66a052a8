import LatchMachine
import RaftCore
import Sockets
import Testing

@testable import LatchNode

private let primitive = PrimitiveName(namespace: "n", name: "a")
private func at(_ milliseconds: UInt64) -> Instant { Instant(milliseconds: milliseconds) }

@Suite("Calls that wait for their entry")
struct CallTableTests {
    private func table(_ commands: [Command]) -> CallTable {
        var table = CallTable(firstNumber: 100)
        for command in commands {
            table.add(command, waiter: .reply(NobodySink()), deadline: at(1_000))
        }
        return table
    }

    private func take(_ table: inout CallTable, _ term: UInt64) -> [UInt64] {
        var numbers: [UInt64] = []
        table.takeWaiting(limit: 10, bytes: .max, term: Term(term)) { numbers.append($0.number) }
        return numbers
    }

    private let join = Command.join(primitive, 1, requestID: 1, participant: "p")
    private let open = Command.openSession(primitive, timeoutMilliseconds: 1_000)

    @Test(
        "an applied entry of a later term puts the calls of earlier leaders back into the queue (§5.3)"
    )
    func laterTermRequeues() {
        var table = table([join, open])
        #expect(take(&table, 3) == [100, 101])
        table.requeueLost(before: Term(3))
        #expect(take(&table, 3).isEmpty)
        table.requeueLost(before: Term(4))
        #expect(take(&table, 4) == [100, 101])
    }

    @Test("a call that has less time left ends before older ones")
    func shortDeadline() {
        var table = table([join, open])
        table.add(join, waiter: .reply(NobodySink()), deadline: at(700))
        #expect(table.nextDeadline == at(700))
        #expect(table.removeExpired(at: at(700)).map(\.number) == [102])
        #expect(table.removeExpired(at: at(1_000)).map(\.number) == [100, 101])
    }

    @Test(
        "a late refusal of an earlier term does not repeat a call that is on its way in a newer term"
    )
    func lateRefusalIsIgnored() {
        var table = table([.delete([primitive])])
        #expect(take(&table, 5) == [100])
        table.requeueLost(before: Term(6))
        #expect(take(&table, 6) == [100])
        table.requeue(100, handedIn: Term(5))
        #expect(!table.hasWaiting)
        #expect(table.remove(100, handedIn: Term(5)) == nil)
        table.requeue(100, handedIn: Term(6))
        #expect(take(&table, 6) == [100])
    }

    @Test("after a lost link every call that did not arrive is sent again, and no other one")
    func lostLink() {
        let delete = Command.delete([primitive])
        let unsequenced = Command.join(primitive, 1, requestID: 0, participant: "p")
        var table = table([join, open, delete, unsequenced])
        #expect(take(&table, 3) == [100, 101, 102, 103])
        table.probe(Term(3), deadline: at(1_000))
        // Only the probe is sent, because the other calls may be in the log.
        #expect(take(&table, 3) == [104])
        table.add(open, waiter: .reply(NobodySink()), deadline: at(1_000))
        #expect(take(&table, 3) == [105])
        // The entries of two calls are applied, and then the entry of the probe.
        _ = table.remove(100)
        _ = table.remove(102)
        _ = table.remove(104)
        table.requeueLost(before: 104)
        #expect(take(&table, 3) == [101, 103])
        table.requeueLost(before: 104)
        #expect(!table.hasWaiting)
    }

    @Test("a lost probe is replaced by another one")
    func lostProbe() {
        var table = table([open])
        _ = take(&table, 3)
        table.probe(Term(3), deadline: at(1_000))
        #expect(take(&table, 3) == [101])
        table.probe(Term(3), deadline: at(1_000))
        #expect(take(&table, 3) == [102])
        _ = table.remove(102)
        table.requeueLost(before: 102)
        #expect(take(&table, 3) == [100] && table.count == 1)
    }

    @Test("a batch for the leader is bounded in bytes")
    func bytes() {
        var table = table(Array(repeating: open, count: 50))
        var taken = 0
        table.takeWaiting(limit: 50, bytes: 60, term: Term(1)) { _ in taken += 1 }
        #expect((1..<50).contains(taken))
        #expect(table.hasWaiting)
    }

    @Test("a call ends once, by its answer or by its deadline")
    func leavesOnce() {
        var table = table([join, open])
        _ = take(&table, 1)
        #expect(table.remove(100) != nil)
        #expect(table.remove(100) == nil)
        #expect(table.removeExpired(at: at(999)).isEmpty)
        #expect(table.removeExpired(at: at(1_000)).map(\.number) == [101])
        #expect(table.count == 0)
        #expect(!table.hasWaiting)
    }
}

@Suite("Calls that came early")
struct EarlyCallsTests {
    @Test("a second copy of an early call waits beside the first (AQ3)")
    func bothAreAnswered() {
        var early = EarlyCalls()
        for patience in [10, 20] as [UInt64] {
            early.add(
                .reply(NobodySink()), session: 1, requestID: 4, closeGapAt: at(patience),
                deadline: at(90))
        }
        #expect(early.count == 2)
        #expect(early.remove(session: 1, requestID: 4).count == 2)
        #expect(early.isEmpty)
    }

    @Test("the wait is bounded, and closing the gap is tried again if the first attempt is lost")
    func overdueIsRepeated() {
        var early = EarlyCalls()
        for id in [4, 6] as [UInt64] {
            early.add(
                .reply(NobodySink()), session: 1, requestID: id, closeGapAt: at(10),
                deadline: at(500))
        }
        #expect(early.nextDeadline == at(10))
        #expect(early.overdue(at: at(9), retryAfterMilliseconds: 100).isEmpty)
        #expect(
            early.overdue(at: at(10), retryAfterMilliseconds: 100).map(\.requestID) == [6])
        #expect(early.overdue(at: at(50), retryAfterMilliseconds: 100).isEmpty)
        #expect(early.overdue(at: at(110), retryAfterMilliseconds: 100).count == 1)
        #expect(early.removeExpired(at: at(499)).isEmpty)
        #expect(early.removeExpired(at: at(500)).count == 2)
        #expect(early.isEmpty && early.count == 0)
    }
}

@Suite("The way to the leader")
struct LeaderRouteTests {
    @Test("a refusal pauses it for 20 ms, or until the leader changes")
    func pause() {
        var route = LeaderRoute()
        #expect(!route.isPaused(at: at(0)))
        route.pause(at: at(10))
        #expect(route.isPaused(at: at(29)))
        #expect(!route.isPaused(at: at(30)))
        route.leaderChanged()
        #expect(!route.isPaused(at: at(10)))
    }

    @Test("a new link to the leader is reported once")
    func newLink() {
        var route = LeaderRoute()
        route.linkUp(to: ServerID(2))
        #expect([3, 2, 2].map { route.takeNewLink(to: ServerID($0)) } == [false, true, false])
    }
}

@Suite("Keep-alives folded into one entry")
struct RenewalBufferTests {
    @Test("keep-alives that do not fit into one entry go into the next, with their callers")
    func splits() {
        var buffer = RenewalBuffer()
        for session in UInt64(1)...513 {
            let renewal = Renewal(
                primitive: primitive, session: session, acknowledgedRequestID: 0, streams: [])
            buffer.add(renewal, NobodySink(), due: at(5))
        }
        let batches = buffer.takeAll()
        let firsts: [UInt64] = batches.map { $0.renewals[0].session }
        let callers: [Int] = batches.map { $0.sinks.count }
        #expect(firsts == [1, 513])
        #expect(callers == [512, 1])
    }

    @Test("sessions are ascending, each once, and every caller of a session is kept")
    func folds() throws {
        var buffer = RenewalBuffer()
        for (session, acknowledged) in [(9, 1), (2, 1), (9, 3)] as [(UInt64, UInt64)] {
            buffer.add(
                Renewal(
                    primitive: primitive, session: session, acknowledgedRequestID: acknowledged,
                    streams: []),
                NobodySink(), due: at(5))
        }
        let batches = buffer.takeAll()
        #expect(batches.count == 1)
        let (renewals, sinks) = try #require(batches.first)
        #expect(renewals.map(\.session) == [2, 9])
        #expect(renewals.map(\.acknowledgedRequestID) == [1, 3])
        #expect(sinks.map(\.count) == [1, 2])
        #expect(buffer.due == nil)
    }
}

@Suite("Linearizable reads in rounds")
struct ReadTableTests {
    private func read(_ deadline: UInt64 = 100) -> PendingRead {
        PendingRead(
            query: .view(primitive), caller: .unchecked, sink: NobodySink(), deadline: at(deadline))
    }

    @Test("a read waits for its round's index to be applied (thesis §6.4)")
    func waitsForTheIndex() {
        var table = ReadTable(firstNumber: 1, patienceMilliseconds: 300)
        table.add(read())
        let round = table.begin(at: at(0))
        #expect(table.takeAnswerable(lastApplied: LogIndex(100)).isEmpty)
        table.resolve(round, LogIndex(7))
        #expect(table.takeAnswerable(lastApplied: LogIndex(6)).isEmpty)
        #expect(table.takeAnswerable(lastApplied: LogIndex(7)).count == 1)
        #expect(table.isEmpty)
    }

    @Test(
        "a round that the leader could not confirm starts over, and its late answer is ignored (B10)"
    )
    func unconfirmedStartsOver() {
        var table = ReadTable(firstNumber: 1, patienceMilliseconds: 300)
        table.add(read())
        let first = table.begin(at: at(0))
        table.restartUnconfirmed()
        #expect(table.canBegin)
        table.resolve(first, LogIndex(1))
        #expect(table.takeAnswerable(lastApplied: LogIndex(9)).isEmpty)
        #expect(table.begin(at: at(1)) != first)
    }

    @Test("the next deadline is that of the oldest read, or of a round without an answer")
    func nextDeadline() {
        var table = ReadTable(firstNumber: 1, patienceMilliseconds: 300)
        #expect(table.nextDeadline == .never)
        table.add(read(900))
        #expect(table.nextDeadline == at(900))
        let round = table.begin(at: at(50))
        #expect(table.nextDeadline == at(350))
        #expect(table.takeOverdue(at: at(349)) == [])
        #expect(table.takeOverdue(at: at(350)) == [round])
        #expect(!table.canBegin && table.nextDeadline == at(650))
        table.resolve(round, LogIndex(7))
        #expect(table.takeOverdue(at: at(650)) == [])
        #expect(table.nextDeadline == at(900))
        table.park(read(900), for: 5, closeGapAt: at(80))
        #expect(table.nextDeadline == at(80))
    }

    @Test("a read that waits for its session's commands is checked again when the session advances")
    func parked() {
        var table = ReadTable(firstNumber: 1, patienceMilliseconds: 300)
        table.park(read(), for: 5, closeGapAt: at(50))
        table.sessionAdvanced(4)
        #expect(table.takeAnswerable(lastApplied: LogIndex(9)).isEmpty)
        table.sessionAdvanced(4)
        table.sessionAdvanced(5)
        #expect(table.takeAnswerable(lastApplied: LogIndex(9)).count == 1)
        #expect(table.isEmpty)
    }

    @Test("every wait is bounded")
    func expires() {
        var table = ReadTable(firstNumber: 1, patienceMilliseconds: 300)
        table.add(read(10))
        _ = table.begin(at: at(0))
        table.add(read(20))
        table.park(read(10), for: 5, closeGapAt: at(5))
        #expect(
            table.removeExpired(at: at(10)).map(\.wasParked).sorted { !$0 && $1 } == [false, true])
        #expect(table.removeExpired(at: at(20)).count == 1)
        #expect(table.isEmpty)
    }
}

@Suite("State digests")
struct DigestLedgerTests {
    private let one = ServerID(1)
    private let two = ServerID(2)
    private let three = ServerID(3)
    private let five = ClusterConfiguration(voters: (1...5).map { ServerID($0) })

    @Test("a node that differs from a majority that agrees has diverged (I8)")
    func minorityStops() {
        var ledger = DigestLedger(server: one)
        #expect(ledger.compare(7, of: two, at: LogIndex(1_024), among: .three) == .agreed)
        #expect(ledger.compare(7, of: three, at: LogIndex(1_024), among: .three) == .agreed)
        #expect(
            ledger.compare(8, of: one, at: LogIndex(1_024), among: .three)
                == .diverged(at: LogIndex(1_024)))
    }

    @Test("a node in the majority goes on when one peer differs")
    func majorityGoesOn() {
        var ledger = DigestLedger(server: one)
        #expect(ledger.compare(7, of: one, at: LogIndex(1_024), among: .three) == .agreed)
        #expect(
            ledger.compare(9, of: two, at: LogIndex(1_024), among: .three)
                == .differs(from: two, at: LogIndex(1_024))
        )
        #expect(
            ledger.compare(7, of: three, at: LogIndex(1_024), among: .three)
                == .differs(from: two, at: LogIndex(1_024)))
    }

    @Test("the order in which nodes report their digests does not matter")
    func fiveServers() {
        var ledger = DigestLedger(server: one)
        _ = ledger.compare(1, of: one, at: LogIndex(1_024), among: five)
        _ = ledger.compare(2, of: two, at: LogIndex(1_024), among: five)
        for server in [3, 4] as [UInt16] {
            _ = ledger.compare(3, of: ServerID(server), at: LogIndex(1_024), among: five)
        }
        #expect(
            ledger.compare(3, of: ServerID(5), at: LogIndex(1_024), among: five)
                == .diverged(at: LogIndex(1_024)))
    }

    @Test("indexes are kept in order and bounded")
    func bounded() {
        var ledger = DigestLedger(server: one)
        for step in (1...500).reversed() {
            #expect(
                ledger.compare(UInt64(step), of: one, at: LogIndex(UInt64(step)), among: .three)
                    == .agreed)
        }
        #expect(
            ledger.compare(1, of: two, at: LogIndex(500), among: .three)
                == .differs(from: two, at: LogIndex(500)))
    }
}
