import LatchMachine
import Logging
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

/// Keeps the lines about latches, without their indexes and times.
private final class Lines: LogHandler, @unchecked Sendable {
    var logLevel = Logger.Level.info
    var metadata: Logger.Metadata = [:]
    private(set) var all: [String] = []

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        guard let fields = event.metadata, fields["latch"] != nil else { return }
        let keys = [
            "latch", "slot", "holder", "cause", "previous", "by", "exit_status", "shared", "drain",
            "preemption", "asked_by", "asked_for",
        ]
        let pairs = keys.compactMap { key in fields[key].map { "\(key)=\($0)" } }
        all.append((["\(event.message)"] + pairs).joined(separator: " "))
    }
}

@Suite("The log of holders, and the elections that a node knows")
struct HolderLogTests {
    private let lines = Lines()

    private func stage(
        isOn: Bool = true, recovered: PersistentState = PersistentState()
    ) throws -> NodeStage {
        let logger = Logger(label: "test") { [lines] _ in lines }
        let stage = try NodeStage(
            recovered: recovered, logger: logger, { $0.tuning.logsHolders = isOn })
        stage.node.startOnLoop()
        return stage
    }

    private func entry(
        _ index: UInt64, term: UInt64, from origin: UInt16, _ command: Command
    ) -> Entry {
        let record = LogRecord(
            origin: origin, number: index, logTimeMilliseconds: index,
            wallTimeMilliseconds: index * 1_000, command: command)
        return Entry(index: LogIndex(index), term: Term(term), payload: record.encoded())
    }

    @Test(
        "each change of a holder and each deletion has one line, if the key is set",
        arguments: [true, false])
    func changes(isOn: Bool) throws {
        let stage = try stage(isOn: isOn)
        let session = stage.open()
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        stage.apply(.join(.demo, session, requestID: 2, participant: "b"))
        stage.apply(
            .evict(.demo, participant: "a", session: 0, fencingToken: 0), as: .client("admin"))
        stage.apply(.leave(.demo, session, requestID: 3, participant: "b"))
        stage.apply(.join(.demo, session, requestID: 4, participant: "c"))
        _ = stage.open(.other)
        stage.apply(.delete([.demo, .other], evenIfHeld: false))
        stage.apply(.delete([.demo, .demo, .other]), as: .client("admin"))
        let wanted = [
            "latch has a new holder latch=demo holder=a cause=joined",
            "latch has a new holder latch=demo holder=b cause=evicted previous=a by=admin",
            "latch is free latch=demo cause=resigned previous=b",
            "latch has a new holder latch=demo holder=c cause=joined",
            "latch was deleted latch=other cause=deleted",
            "latch was deleted latch=demo cause=deleted previous=c by=admin",
        ]
        #expect(lines.all == (isOn ? wanted : []))
    }

    @Test("a line names the slot of a reader, and what became of a request to drain")
    func modes() throws {
        let stage = try stage()
        stage.apply(.delete([]))
        _ = stage.ask { (reply: Reply<MemberAnswer>) in .changeMembers(.raise(to: 5), reply) }
        let lease = stage.grantLease()
        func acquire(_ id: UInt64, _ mode: Mode = Mode()) {
            let request = Acquisition(
                .demo, lease: lease, requestID: id, participant: "p\(id)", mode: mode)
            stage.apply(.acquire(request))
        }
        func release(_ id: UInt64) {
            stage.apply(.release(ParticipantKey(lease: lease, requestID: id)))
        }
        acquire(1, Mode(isShared: true, hearsDrain: true))
        acquire(2, Mode(priority: 1, preemptMilliseconds: 9_000))
        release(2)
        release(1)
        acquire(3)
        acquire(4)
        let token: UInt64 = stage.node.machine.latchState(.demo)?.fencingToken ?? 0
        let order = DrainOrder(.demo, fencingToken: token, successor: "p4", milliseconds: 9_000)
        stage.apply(.drain(order), as: .client("admin"))
        release(3)
        let wanted: [String] = [
            "latch has a new holder latch=demo slot=0 holder=p1 cause=joined shared=true",
            "latch is free latch=demo slot=0 cause=closed previous=p1 shared=true preemption=called_off asked_for=p2",
            "latch has a new holder latch=demo holder=p3 cause=joined",
            "latch has a new holder latch=demo holder=p4 cause=closed previous=p3 by=admin "
                + "drain=in_time asked_by=admin asked_for=p4",
        ]
        #expect(lines.all == wanted)
    }

    @Test("the entries that a node applies again after a start have no lines")
    func restart() throws {
        var recovered = PersistentState()
        recovered.currentTerm = Term(1)
        recovered.entries = [
            entry(1, term: 1, from: 2, .openSession(.demo, timeoutMilliseconds: 60_000)),
            entry(2, term: 1, from: 2, .join(.demo, 1, requestID: 1, participant: "a")),
        ]
        let stage = try stage(recovered: recovered)
        stage.apply(.leave(.demo, 1, requestID: 2, participant: "a"))
        #expect(lines.all == ["latch is free latch=demo cause=resigned previous=a"])
        #expect(stage.node.committed.elections.all.map(\.leader) == [nil, 1])
    }

    @Test("a node finds the elections in the entries behind its snapshot")
    func elections() {
        var recovered = PersistentState()
        recovered.entries = [
            entry(5, term: 1, from: 3, .renew([])), entry(6, term: 1, from: 3, .renew([])),
            Entry(index: LogIndex(7), term: Term(3), payload: []),
            entry(8, term: 3, from: 2, .leaderElected(graceMilliseconds: 0)),
            entry(9, term: 3, from: 1, .renew([])), entry(10, term: 3, from: 1, .renew([])),
            entry(11, term: 4, from: 1, .leaderElected(graceMilliseconds: 0)),
        ]
        recovered.snapshot = Snapshot(
            lastIncludedIndex: LogIndex(10), lastIncludedTerm: Term(3), configuration: .three,
            data: [])
        #expect(
            Elections(behind: recovered).all == [
                LeaderTerm(term: 1, firstMilliseconds: 5_000, lastMilliseconds: 6_000),
                LeaderTerm(
                    term: 3, leader: 2, hasBeginning: true, firstMilliseconds: 8_000,
                    lastMilliseconds: 10_000),
            ])
    }
}
