import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Stage
import Testing

@testable import LatchNode

/// An observer that records the views.
private final class Watcher: ObserverSink, @unchecked Sendable {
    let loop: any EventLoop
    private(set) var shows: [(view: LatchView?, index: UInt64)] = []
    private(set) var ends: [NodeFailure] = []

    init(_ loop: any EventLoop) { self.loop = loop }
    func show(_ view: LatchView?, index: UInt64) { shows.append((view, index)) }
    func end(_ failure: NodeFailure) { ends.append(failure) }

    var holders: [String?] { shows.map { $0.view?.state.holder } }
}

private final class Terms: TermObserver, @unchecked Sendable {
    private(set) var records: [TermChange] = []
    func termChanged(_ change: TermChange) { if !change.isEnd { records.append(change) } }
    func latchDeleted(_ deleted: DeletedLatch) {}
}

@Suite("Observers of a latch")
struct ObserverTests {
    @Test("an observer sees the latch at once and after every change, even its deletion")
    func shows() throws {
        let stage = try NodeStage()
        let watcher = Watcher(stage.loop)
        stage.node.startOnLoop()
        stage.node.submit(.observe(.demo, minimumIndex: 0, watcher))
        stage.wait { !watcher.shows.isEmpty }
        #expect(watcher.shows.map { $0.view == nil } == [true])
        let session = stage.open()
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        stage.apply(.join(.other, session, requestID: 2, participant: "a"))
        #expect(watcher.holders == [nil, nil, "a"])
        #expect(watcher.shows.last?.view?.participantSessions == [session])
        stage.apply(.delete([.demo]))
        #expect(watcher.shows.count == 4)
        #expect(watcher.shows.last?.view == nil)
        #expect(zip(watcher.shows, watcher.shows.dropFirst()).allSatisfy { $0.index < $1.index })
        #expect(watcher.ends.isEmpty)
    }

    @Test("the changes of one turn are shown once, as the newest state")
    func conflation() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open()
        let watcher = Watcher(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 0, watcher))
        stage.wait { !watcher.shows.isEmpty }
        let sinks = (0..<20).map { _ in ResultSink(loop: stage.loop) }
        for (position, sink) in sinks.enumerated() {
            let command = Command.join(.demo, session, requestID: 0, participant: "p\(position)")
            stage.node.submit(.command(command, sink))
        }
        stage.wait { sinks.allSatisfy { $0.result != nil } }
        #expect(watcher.shows.count == 2)
        #expect(watcher.shows.last?.view?.state.participants.count == 20)
        #expect(watcher.shows.last?.view?.index == watcher.shows.last?.index)
    }

    @Test("an observer that has seen more than this node waits until the node has caught up")
    func minimumIndex() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open()
        let index = stage.node.machine.lastApplied
        let patient = Watcher(stage.loop)
        let never = Watcher(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: index + 2, patient))
        stage.node.submit(.observe(.demo, minimumIndex: .max, never))
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        #expect(patient.shows.isEmpty)
        stage.apply(.join(.demo, session, requestID: 2, participant: "b"))
        #expect(patient.holders == ["a"])
        #expect(patient.shows.first?.index == index + 2)
        stage.node.submit(.cancel(.observer(.demo, never)))
        stage.apply(.leave(.demo, session, requestID: 3, participant: "a"))
        #expect(patient.holders == ["a", "b"])
        #expect(never.shows.isEmpty)
        #expect(stage.node.watchers.observers.count == 1)
    }

    @Test("an observer that stopped sees nothing more; one that asked twice sees each change once")
    func stopping() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open()
        let (gone, twice) = (Watcher(stage.loop), Watcher(stage.loop))
        for watcher in [gone, twice, twice] {
            stage.node.submit(.observe(.demo, minimumIndex: 0, watcher))
        }
        stage.wait { !twice.shows.isEmpty }
        stage.node.submit(.cancel(.observer(.demo, gone)))
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        #expect(gone.holders == [nil])
        #expect(twice.holders == [nil, "a"])
        #expect(stage.node.watchers.observers.count == 1)
    }

    @Test("observers beyond the limit, and all observers of a stopping node, are told the end")
    func ends() async throws {
        let stage = try NodeStage { $0.maximumObservers = 2 }
        stage.node.startOnLoop()
        _ = stage.open()
        let watchers = (0..<3).map { _ in Watcher(stage.loop) }
        for watcher in watchers { stage.node.submit(.observe(.demo, minimumIndex: 0, watcher)) }
        stage.wait { !watchers[2].ends.isEmpty }
        #expect(watchers[2].ends == [.overloaded("this node serves 2 observers")])
        #expect(watchers[0].ends.isEmpty && watchers[1].ends.isEmpty)
        stage.node.failEverything()
        stage.loop.run()
        #expect(watchers[0].ends == [.shuttingDown])
        #expect(watchers[1].ends == [.shuttingDown])
        #expect(watchers[2].ends.count == 1)
    }

    @Test("a snapshot that replaces the machine is shown to every observer")
    func snapshotInstall() throws {
        let stage = try NodeStage(members: 3)
        stage.links.areUp = true
        stage.node.startOnLoop()
        var machine = LatchMachine()
        var outcomes: [Outcome] = []
        func apply(_ command: Command) {
            let record = LogRecord(
                origin: 2, number: 1, logTimeMilliseconds: 1, command: command)
            machine.apply(
                record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
        }
        func install() {
            stage.hearSnapshot(
                machine.encodeSnapshot(),
                at: LogPosition(index: LogIndex(machine.lastApplied), term: Term(1)))
            stage.confirmReads(at: machine.lastApplied)
        }
        let (demo, other) = (Watcher(stage.loop), Watcher(stage.loop))
        stage.node.submit(.observe(.demo, minimumIndex: 0, demo))
        stage.node.submit(.observe(.other, minimumIndex: 0, other))
        stage.loop.run()
        // A node that has not heard a leader does not know the commit index.
        #expect(demo.shows.isEmpty)
        apply(.openSession(.demo, timeoutMilliseconds: 60_000))
        apply(.join(.demo, 1, requestID: 1, participant: "a"))
        install()
        #expect(demo.holders == ["a"])
        #expect(other.shows.map { $0.view == nil } == [true])
        apply(.leave(.demo, 1, requestID: 2, participant: "a"))
        apply(.openSession(.other, timeoutMilliseconds: 60_000))
        install()
        #expect(demo.holders == ["a", nil])
        #expect(other.shows.map { $0.view == nil } == [true, false])
        stage.hearLeader(
            term: 1, after: LogPosition(index: LogIndex(4), term: Term(1)), committed: 4)
        let local = try #require(stage.ask { .localView(.demo, $0) })
        #expect(local.index == 4)
        #expect(local.latch?.ledger.map(\.holder) == ["a"])
        #expect(local.ageMilliseconds.map { $0 < 5 } == true)
    }

    @Test("1,000 observers of one latch on one loop share one delivery a turn")
    func herd() {
        let loop = EmbeddedEventLoop()
        var observers = Observers()
        let watchers = (0..<1_000).map { _ in Watcher(loop) }
        for watcher in watchers { observers.add(watcher, to: .demo, minimumIndex: 3) }
        #expect(observers.takeShows(lastApplied: 2).isEmpty)
        #expect(observers.takeShows(lastApplied: 3).count == 1_000)
        observers.latchChanged(.demo)
        observers.latchChanged(.other)
        observers.latchChanged(.demo)
        let shows = observers.takeShows(lastApplied: 4)
        #expect(shows.map(\.sinks.count) == [1_000])
        for watcher in watchers.prefix(999) { observers.remove(watcher, from: .demo) }
        observers.machineRestored()
        #expect(observers.takeShows(lastApplied: 4).first?.sinks.first === watchers[999])
        #expect(observers.count == 1)
        #expect(observers.removeAll().count == 1)
        #expect(observers.count == 0)
    }
}

@Suite("Observers that wait")
struct WaitingObserverTests {
    private let loop = EmbeddedEventLoop()

    @Test(
        "20,000 observers that come and go in any order leave nothing behind, and cause no long search"
    )
    func comingAndGoing() {
        var observers = Observers()
        let watchers = (0..<20_000).map { _ in Watcher(loop) }
        // Each observer has a smaller index than those that wait already. Then each has a larger
        // one.
        for (number, watcher) in watchers.enumerated() {
            observers.add(watcher, to: .demo, minimumIndex: UInt64(50_000 - number))
        }
        for watcher in watchers { observers.add(watcher, to: .demo, minimumIndex: 60_000) }
        #expect(observers.count == 20_000)
        #expect(observers.waitingPlaces <= 2 * 20_000 + 64)
        for watcher in watchers.dropFirst(10) { observers.remove(watcher, from: .demo) }
        #expect(observers.count == 10)
        #expect(observers.waitingPlaces <= 2 * 10 + 64)
        #expect(observers.takeShows(lastApplied: 59_999).isEmpty)
        let shown = observers.takeShows(lastApplied: 60_000).flatMap(\.sinks)
        #expect(shown.map(ObjectIdentifier.init) == watchers.prefix(10).map(ObjectIdentifier.init))
        #expect(observers.waitingPlaces == 0)
    }

    @Test("they are served by index and then by arrival; an observer that asks again counts as new")
    func order() {
        var observers = Observers()
        let watchers = (0..<2_000).map { _ in Watcher(loop) }
        /// The waiting observers as a simple list, in order of arrival.
        var expected: [(index: UInt64, watcher: Watcher)] = []
        var shown: [Watcher] = []
        var chance: UInt64 = 1
        for round in 0..<6_000 {
            chance = chance &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            let watcher = watchers[Int(chance >> 33) % watchers.count]
            let index = UInt64(round / 2) + (chance >> 20) % 500
            expected.removeAll { $0.watcher === watcher }
            observers.remove(watcher, from: .demo)
            if chance >> 62 > 0 {
                observers.add(watcher, to: .demo, minimumIndex: index)
                expected.append((index, watcher))
            }
            guard round % 50 == 0 else { continue }
            let due = expected.filter { $0.index <= round / 2 }
            expected.removeAll { $0.index <= round / 2 }
            let wanted = due.enumerated().sorted {
                ($0.element.index, $0.offset) < ($1.element.index, $1.offset)
            }
            let sinks = observers.takeShows(lastApplied: UInt64(round / 2)).flatMap(\.sinks)
            #expect(
                sinks.map(ObjectIdentifier.init)
                    == wanted.map { ObjectIdentifier($0.element.watcher) })
            shown += wanted.map(\.element.watcher)
        }
        #expect(shown.count > 1_000)
        let rest = observers.removeAll().suffix(expected.count)
        let wanted = expected.enumerated().sorted {
            ($0.element.index, $0.offset) < ($1.element.index, $1.offset)
        }
        #expect(
            rest.map(ObjectIdentifier.init)
                == wanted.map { ObjectIdentifier($0.element.watcher) })
    }

    @Test("one sink may wait for two latches, and stop waiting for one")
    func twoLatches() {
        var observers = Observers()
        let watcher = Watcher(loop)
        observers.add(watcher, to: .demo, minimumIndex: 5)
        observers.add(watcher, to: .other, minimumIndex: 6)
        observers.remove(watcher, from: .demo)
        #expect(observers.takeShows(lastApplied: 9).map(\.name) == [.other])
        #expect(observers.count == 1)
    }
}

@Suite("Views, wall time and terms")
struct ViewTests {
    @Test("a linearizable view has the ledger, stamped with the leader's wall clock")
    func view() throws {
        let stage = try NodeStage { $0.wallClock = { 1_700_000_000_123 } }
        stage.node.startOnLoop()
        guard case .view(nil, _)? = stage.call({ .read(.view(.demo), $0) }) else {
            Issue.record("a view of what is not there")
            return
        }
        let session = stage.open()
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        guard case .view(let view?, let index)? = stage.call({ .read(.view(.demo), $0) }) else {
            Issue.record("no view")
            return
        }
        #expect(view.index == index)
        #expect(view.state.holder == "a")
        #expect(view.ledger.first?.began.wallTimeMilliseconds == 1_700_000_000_123)
        #expect(view.ledger.first?.began.raftTerm == stage.node.raft.currentTerm.rawValue)
        #expect(stage.ask { .localView(.demo, $0) }?.ageMilliseconds == 0)
    }

    @Test("the local view of a node that never heard a leader has no age")
    func neverHeard() throws {
        let stage = try NodeStage(members: 3)
        stage.node.startOnLoop()
        let local = try #require(stage.ask { .localView(.demo, $0) })
        #expect(local.latch == nil && local.index == 0 && local.ageMilliseconds == nil)
    }

    @Test("a caller that wants to see the latch gets it as its command left it")
    func shownLatch() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open()
        let joined = stage.call { sink in
            sink.shownLatch = .demo
            return .command(.join(.demo, session, requestID: 1, participant: "a"), sink)
        }
        guard case .view(let view?, let index)? = joined else {
            Issue.record("the caller gets \(String(describing: joined))")
            return
        }
        #expect(view.participantSessions == [session])
        #expect(view.index == index)
    }

    @Test("the observer of terms hears of every new term, and of no other change")
    func terms() throws {
        let stage = try NodeStage()
        let terms = Terms()
        stage.node.termObserver = terms
        stage.node.startOnLoop()
        let session = stage.open()
        stage.apply(.join(.demo, session, requestID: 1, participant: "a"))
        stage.apply(.join(.demo, session, requestID: 2, participant: "b"))
        let token = stage.node.machine.latchState(.demo)?.fencingToken ?? 0
        stage.apply(.publish(.demo, session, requestID: 3, fencingToken: token, value: "x"))
        stage.apply(.handOverByOperator(.demo, fencingToken: token, to: "b"))
        stage.apply(.closeSession(.demo, session))
        #expect(terms.records.map(\.holder) == ["a", "b"])
        #expect(terms.records.map(\.edge.cause) == [.joined, .handedOver])
        #expect(terms.records.last.map { $0.overlapBoundMilliseconds > 0 } == true)
    }
}
