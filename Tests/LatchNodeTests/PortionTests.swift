import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

/// Notes the most that a number has grown in one turn.
final class Growth: TurnObserver {
    private let number: (LatchNode) -> Int
    private var last: Int
    private(set) var most: Int = 0

    init(on stage: NodeStage, of number: @escaping (LatchNode) -> Int) {
        (self.number, last) = (number, number(stage.node))
        stage.node.turnObserver = self
    }

    func willExecute(_ effects: borrowing Effects, of node: LatchNode) {}
    func didTurn(_ node: LatchNode) {
        most = max(most, number(node) - last)
        last = number(node)
    }
}

private final class Viewer: ObserverSink, LeaseSink, @unchecked Sendable {
    let loop: any EventLoop
    private(set) var shows: Int = 0
    private(set) var holder: String?

    init(_ loop: any EventLoop) { self.loop = loop }
    func show(_ view: LatchView?, index: UInt64) {
        (shows, holder) = (shows + 1, view?.state.holder)
    }
    func show(_ report: LeaseReport) { shows += 1 }
    func end(_ failure: NodeFailure) {}
}

@Suite("Long work goes in portions, or to another thread")
struct PortionTests {
    private func name(_ number: Int) -> PrimitiveName {
        PrimitiveName(namespace: "app", name: "n\(number)")
    }

    @Test("a turn tells only a portion of the waiters that an entry has ended")
    func contenders() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.newsPerTurn = 10 }
        _ = stage.acquire(.demo, stage.grantLease(), 1)
        let lease = stage.grantLease()
        let waiters = (1...100).map { stage.submitAcquire(.demo, lease, UInt64($0)) }
        stage.wait { waiters.allSatisfy(\.isAnswered) }
        let told = Growth(on: stage) { -$0.watchers.contenders.count }
        stage.apply(.revokeLease(lease))
        stage.wait { waiters.allSatisfy { $0.standings.count == 2 } }
        #expect(waiters.allSatisfy { $0.standings.count == 2 })
        #expect((1...10).contains(told.most))
    }

    @Test("a turn tells only a portion of the watchers of one lease", arguments: [false, true])
    func watchersOfOneLease(isOver: Bool) throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        if isOver { stage.apply(.revokeLease(lease)) }
        let loop = EmbeddedEventLoop()
        let viewers: [Viewer] = (0..<26).map { _ in Viewer(loop) }
        var (watchers, outbox) = (LeaseWatchers(), Outbox())
        for viewer in viewers { watchers.add(viewer, to: lease) }
        watchers.leaseChanged(lease)
        for told in [10, 20, 25] {
            #expect(watchers.hasNews)
            watchers.show(from: stage.node.machine, limit: 10, into: &outbox)
            watchers.remove(viewers[25], from: lease)
            outbox.flush()
            loop.run()
            let shows: [Int] = viewers.map(\.shows)
            let expected: [Int] = viewers.indices.map { $0 < told ? 1 : 0 }
            #expect(shows == expected)
        }
        #expect(!watchers.hasNews)
        #expect(watchers.count == (isOver ? 0 : 25))
    }

    @Test("a grant does not wait behind the repeated changes of other latches")
    func repeatedChanges() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        var contenders = Contenders()
        let sinks: [PlaceRecorder] = (1...3).map { number in
            let sink = stage.acquire(name(number), lease, UInt64(number))
            contenders.add(sink, shown: Place(.queued(position: 1)), joinedAt: 0)
            return sink
        }
        for step in 0..<100 { contenders.latchChanged(name(1 + step % 2)) }
        contenders.latchChanged(name(3))
        var outbox = Outbox()
        let start = Instant(milliseconds: 0)
        contenders.show(from: stage.node.machine, at: start, limit: 10, into: &outbox)
        #expect(sinks.count == 3 && contenders.count == 0 && !contenders.hasNews)
    }

    @Test("a flood of keep-alives leaves time for other calls")
    func renewalFlood() throws {
        let stage = try NodeStage(running: { InterruptedLoop($0) })
        let loop = try #require(stage.node.loop as? InterruptedLoop)
        stage.node.startOnLoop()
        #expect(stage.open() > 0)
        let sink = ResultSink(loop: stage.loop)
        for _ in 0..<500 { stage.node.submit(.renew(Renewal(lease: 9), sink)) }
        for _ in 0..<10 { stage.node.submit(.command(.delete([]), sink)) }
        (stage.disk.isBusy, loop.pace) = (true, .microseconds(100))
        stage.loop.run()
        // One more call has the keep-alives of that turn.
        #expect(stage.node.requests.calls.count == 11)
    }

    @Test("a turn tells only a portion of the watches of leases")
    func leases() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.newsPerTurn = 10 }
        let leases = (0..<50).map { _ in stage.grantLease() }
        let viewer = Viewer(stage.loop)
        for lease in leases { _ = stage.call { .read(.lease(lease, viewer), $0) } }
        let told = Growth(on: stage) { -$0.watchers.leases.count }
        for lease in leases {
            stage.node.submit(.command(.revokeLease(lease), ResultSink(loop: stage.loop)))
        }
        stage.wait { viewer.shows == 50 }
        #expect(viewer.shows == 50 && told.most == 10)
    }

    @Test("a turn shows only a portion of the observers their latch")
    func observers() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.newsPerTurn = 10 }
        let names = (0..<50).map(name)
        for name in names { #expect(stage.open(name) > 0) }
        let viewer = Viewer(stage.loop)
        let shown = Growth(on: stage) { _ in viewer.shows }
        for name in names { stage.node.submit(.observe(name, minimumIndex: 0, viewer)) }
        stage.wait { viewer.shows == 50 }
        stage.apply(.delete(names))
        stage.wait { viewer.shows == 100 }
        #expect(viewer.shows == 100 && shown.most == 10)
    }

    @Test("changes wait while the clients' loop is behind, and are then shown together")
    func slowObservers() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.deliveriesUnderWay = 3 }
        let (session, clients) = (stage.open(), EmbeddedEventLoop())
        let viewer = Viewer(clients)
        stage.node.submit(.observe(.demo, minimumIndex: 0, viewer))
        for number in 0..<20 {
            stage.apply(.join(.demo, session, requestID: 0, participant: "p\(number)"))
            stage.apply(.leave(.demo, session, requestID: 0, participant: "p\(number - 1)"))
        }
        clients.run()
        #expect(viewer.shows == 3)
        stage.loop.run()
        clients.run()
        #expect(viewer.shows == 4 && viewer.holder == "p19")
    }

    @Test("a full backlog has room only when it is empty, so the clients' loop reads its sockets")
    func backlog() {
        let backlog = Backlog(room: 10)
        for _ in 0..<2 { backlog.add(5) }
        let first: [Bool] = [backlog.remove(5), backlog.hasRoom]
        let second: [Bool] = [backlog.remove(5), backlog.hasRoom]
        #expect(first == [false, false] && second == [true, true])
    }

    @Test("lists wait while the clients' loop is behind, and other reads pass them")
    func lists() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.deliveriesUnderWay = 10 }
        for number in 0..<5 { #expect(stage.open(name(number)) > 0) }
        let clients = EmbeddedEventLoop()
        let sinks = (0..<6).map { _ in ResultSink(loop: clients) }
        for sink in sinks { stage.node.submit(.read(.primitives(namespace: nil), sink)) }
        #expect(stage.call { .read(.view(.demo), $0) } != nil)
        for answered in [2, 4] {
            clients.run()
            #expect(sinks.count { !$0.isWaiting } == answered)
            stage.loop.advanceTime(by: .milliseconds(1))
        }
        clients.run()
        #expect(sinks.allSatisfy { if case .primitives? = $0.result { true } else { false } })
    }

    @Test("a list is refused if it is too long, or has waited too long")
    func refusedLists() throws {
        let stage = try NodeStage.atNewestLevel {
            ($0.thresholds.deliveriesUnderWay, $0.thresholds.namesOfRead) = (1, 1)
        }
        #expect(stage.open() > 0 && stage.open(PrimitiveName(namespace: "z", name: "a")) > 0)
        let clients = EmbeddedEventLoop()
        let sinks = (0..<3).map { _ in ResultSink(loop: clients) }
        for (sink, namespace) in zip(sinks, [nil, "z", "z"] as [String?]) {
            stage.node.submit(.read(.primitives(namespace: namespace), sink))
        }
        stage.loop.advanceTime(by: .seconds(6))
        clients.run()
        let text: String =
            "there are more than 1 latches, too many for one answer; ask for one namespace, or "
            + "page by page with ListLatches of latchd.v1.Cluster"
        #expect(sinks[0].failure == .overloaded(text))
        #expect(!sinks[1].isWaiting && sinks[1].failure == nil)
        #expect(sinks[2].failure == .overloaded("lists wait for more than 5000 ms on this node"))
    }

    @Test("a turn takes calls, and answers reads, only until its time is over")
    func time() throws {
        let stage = try NodeStage(running: { InterruptedLoop($0) })
        let loop = try #require(stage.node.loop as? InterruptedLoop)
        stage.node.startOnLoop()
        #expect(stage.open() > 0)
        let sinks = (0..<1_000).map { _ in ResultSink(loop: stage.loop) }
        loop.pace = .microseconds(100)
        let taken = Growth(on: stage) { $0.requests.calls.count }
        stage.disk.isBusy = true
        for sink in sinks[..<500] { stage.node.submit(.command(.delete([]), sink)) }
        stage.wait { stage.node.requests.calls.count == 500 }
        #expect((1...40).contains(taken.most))

        // These reads share one round, so they can all be answered at once.
        loop.pace = .zero
        stage.disk.isBusy = false
        stage.wait { stage.node.requests.calls.isEmpty }
        let answered = Growth(on: stage) { _ in sinks[500...].count { !$0.isWaiting } }
        for sink in sinks[500...] {
            let deadline = Instant(milliseconds: .max)
            stage.node.requests.reads.add(
                PendingRead(query: .view(.demo), caller: .unchecked, sink: sink, deadline: deadline)
            )
        }
        loop.pace = .microseconds(100)
        stage.node.wake()
        stage.wait { !sinks.contains(where: \.isWaiting) }
        #expect(sinks.allSatisfy { !$0.isWaiting })
        #expect((1...100).contains(answered.most))
    }

    @Test("a discarded value is freed in the background, even if that thread is the faster one")
    func discarded() throws {
        let stage = try NodeStage()
        weak var weakly: Viewer?
        do {
            let viewer = Viewer(stage.loop)
            weakly = viewer
            stage.node.discard(viewer)
        }
        stage.background.isBusy = true
        stage.loop.run()
        #expect(weakly != nil)
        stage.background.isBusy = false
        #expect(weakly == nil)
    }

    @Test("a long log is freed in the background")
    func oldLog() throws {
        let entries = (1...2_000).map { Entry(index: LogIndex($0), term: Term(1), payload: []) }
        let stage = try NodeStage(
            members: 3, recovered: PersistentState(currentTerm: Term(1), entries: entries))
        stage.node.startOnLoop()
        var machine = LatchMachine()
        machine.skip(to: 3_000)
        stage.background.isBusy = true
        stage.hearSnapshot(
            machine.encodeSnapshot(), at: LogPosition(index: LogIndex(3_000), term: Term(1)))
        // The other job decodes the snapshot.
        #expect(stage.background.count == 2)
        stage.background.isBusy = false
        stage.loop.run()
        #expect(stage.node.machine.lastApplied == 3_000)
    }
}
