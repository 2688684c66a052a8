import LatchMachine
import LatchService
import Testing

@testable import LatchNode

@Suite("The drains of a large lease")
struct DrainPagerTests {
    private var machine = LatchMachine()

    private mutating func apply(_ command: Command) {
        var outcomes: [Outcome] = []
        let record = LogRecord(origin: 0, number: 0, logTimeMilliseconds: 0, command: command)
        machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
    }

    private mutating func ask(_ number: UInt64, _ latch: String, _ mode: Mode) {
        let name = PrimitiveName(namespace: "app", name: latch)
        apply(
            .acquire(Acquisition(name, lease: 1, requestID: number, participant: "p", mode: mode)))
    }

    @Test("a watch tells each drain beyond a report once, also one that begins behind its page")
    mutating func pages() {
        let preemptor = Mode(priority: 1, preemptMilliseconds: 1_000)
        apply(.grantLease(timeoutMilliseconds: 60_000))
        for number: UInt64 in 1...600 {
            ask(number, number == 300 ? "late" : "early", Mode(isShared: true, keepsGrant: true))
        }
        ask(601, "early", preemptor)
        var pager = DrainPager()
        var told = machine.report(of: 1).drains + pager.step(in: machine.report(of: 1))
        ask(602, "late", preemptor)
        for _ in 0..<10 where pager.hasMore { told += pager.step(in: machine.report(of: 1)) }
        #expect(told.map(\.requestID).sorted() == Array(1...600))
        #expect(!pager.hasMore)
    }
}
