import LatchMachine
import NIOCore
import NIOEmbedded
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

private final class Resumer: ResumingWatchSink, @unchecked Sendable {
    let loop: any EventLoop
    let interest: KeyInterest
    private(set) var snapshots: Int = 0
    private(set) var events: Int = 0
    private(set) var isDenied: Bool = false

    init(_ number: Int, on loop: any EventLoop) {
        self.loop = loop
        interest = KeyInterest(KeyRange(prefix: ByteString("\(number)/")), from: 1)
    }

    func complete(_ result: NodeResult) {}
    func show(_ news: KeyNews) {
        if case .events(let new) = news { events += new.count }
        if case .ended(.denied) = news { isDenied = true }
    }
    func noteSnapshot() { snapshots += 1 }
}

@Suite("Long reads and writes, and crowds of watchers")
struct LongWorkTests {
    @Test("a search of many namespaces takes several turns, and shows the state of its first one")
    func prefix() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.jumpsPerTurn = 4 }
        for number in 10..<50 {
            #expect(stage.open(PrimitiveName(namespace: "n\(number)", name: "a")) > 0)
        }
        let wanted = PrimitiveName(namespace: "z", name: "b")
        #expect(stage.open(wanted) > 0)
        let index: UInt64 = stage.node.machine.lastApplied
        let sinks: [ResultSink] = (0..<2).map { _ in ResultSink(loop: stage.loop) }
        let query = ReadQuery.list(namespace: nil, prefix: "b", after: nil, limit: 9)
        for sink in sinks { stage.node.submit(.read(query, sink)) }
        stage.wait { stage.node.requests.reads.longList != nil }
        stage.apply(.delete([wanted]))
        #expect(sinks[0].isWaiting)
        stage.wait { !sinks[1].isWaiting }
        guard case .latches(let old, let oldIndex)? = sinks[0].result,
            case .latches(let new, _)? = sinks[1].result
        else {
            Issue.record("a list has no answer")
            return
        }
        #expect(old.map(\.name) == [wanted] && oldIndex == index)
        #expect(new.isEmpty && stage.node.requests.reads.isEmpty)
    }

    @Test("Atomix's list also takes several turns if it passes many latches that it may not show")
    func hiddenNames() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.jumpsPerTurn = 4 }
        let wanted = PrimitiveName(namespace: "z", name: "b")
        let hidden: [PrimitiveName] = (10..<50).map {
            PrimitiveName(namespace: "n\($0)", name: "a")
        }
        let rules: [AccessRule] = (hidden + [wanted]).map {
            AccessRule(identity: "reader", right: .observe, namespace: $0.namespace, latch: "b")
        }
        stage.apply(.changeRules(of: 0, adding: rules, removing: []))
        for name in hidden + [wanted] { #expect(stage.open(name) > 0) }
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.read(.primitives(namespace: nil), sink), from: Self.client("reader"))
        stage.wait { stage.node.requests.reads.longList != nil }
        #expect(sink.isWaiting)
        stage.wait { !sink.isWaiting }
        guard case .primitives([wanted])? = sink.result else {
            Issue.record("the list is \(String(describing: sink.result))")
            return
        }
    }

    private static func client(_ name: String) -> Caller {
        PeerIdentity(cluster: "test", .client(name)).map { .known($0) } ?? .nobody("")
    }

    private static func put(_ key: String) -> Command {
        let put = KeyPut(ByteString(key), value: ByteString(), lease: 1)
        return .keyed(.transact(Transaction(then: [.put(put)])))
    }

    private static let deleteAll: Command = .keyed(
        .transact(Transaction(then: [.delete(KeyRange(prefix: ByteString("k")))])))

    @Test("another thread applies a large transaction, and later entries wait for it")
    func largeWrite() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.keyEffortOnLoop = 20 }
        stage.apply(.keyed(.grant(1, seconds: 60)))
        stage.background.isBusy = true
        for number in 0..<5 { stage.apply(Self.put("k\(number)")) }
        let index: UInt64 = stage.node.machine.lastApplied
        let sinks: [ResultSink] = [Self.deleteAll, Self.put("k9")].map { command in
            let sink = ResultSink(loop: stage.loop)
            stage.node.submit(.command(command, sink))
            return sink
        }
        stage.wait { stage.node.raft.commitIndex.rawValue == index + 2 }
        stage.loop.advanceTime(by: .milliseconds(20))
        #expect(stage.background.count == 1 && stage.node.machine.lastApplied == index)
        #expect(sinks.map(\.isWaiting) == [true, true])
        stage.background.isBusy = false
        stage.wait { !sinks[1].isWaiting }
        guard case .answer(.keyed(.transacted(true, _), index + 1), _)? = sinks[0].result else {
            Issue.record("the transaction has no answer")
            return
        }
        #expect(stage.node.machine.keyCount == 1 && stage.node.machine.lastApplied == index + 2)
        #expect(stage.node.machine.brokenInvariants().isEmpty)
    }

    @Test("a snapshot replaces a transaction that another thread is applying")
    func snapshotDuringLargeWrite() throws {
        let stage = try NodeStage(members: 3) { $0.thresholds.keyEffortOnLoop = 0 }
        stage.links.areUp = true
        stage.node.startOnLoop()
        let commands: [Command] = [
            .keyed(.grant(1, seconds: 60)), Self.put("k1"), Self.put("k2"), Self.put("k3"),
        ]
        var (machine, outcomes, snapshot) = (LatchMachine(), [Outcome](), [UInt8]())
        let entries: [Entry] = zip(UInt64(1)..., commands).map { index, command in
            let record = LogRecord(
                origin: 2, number: index, logTimeMilliseconds: 0, command: command)
            machine.apply(record, at: index, raftTerm: 1, into: &outcomes)
            if index == 3 { snapshot = machine.encodeSnapshot() }
            return Entry(index: LogIndex(index), term: Term(1), payload: record.encoded())
        }
        let third = LogPosition(index: LogIndex(3), term: Term(1))
        stage.background.isBusy = true
        stage.hearLeader(
            term: 1, after: LogPosition(index: .zero, term: .zero), Array(entries[..<2]),
            committed: 2)
        #expect(stage.node.machine.lastApplied == 1 && stage.background.count == 1)
        stage.hearSnapshot(snapshot, at: third)
        stage.hearLeader(term: 1, after: third, [entries[3]], committed: 4)
        stage.background.isBusy = false
        stage.wait { stage.node.machine.lastApplied == 4 }
        #expect(stage.node.machine.digest == machine.digest && stage.node.machine.keyCount == 3)
    }

    @Test(
        "new rules end a crowd of watches in portions, and none sees a later event",
        arguments: [10, 40])
    func rulesChanged(portion: Int) throws {
        let stage = try NodeStage.atNewestLevel {
            ($0.thresholds.rightsPerPortion, $0.keyEffortAtOnce) = (portion, 4)
        }
        let rules: [AccessRule] = ["stays", "goes"].map {
            AccessRule(
                identity: $0, right: .observe, namespace: PrimitiveName.keyNamespace, latch: "*")
        }
        stage.apply(.changeRules(of: 0, adding: rules, removing: []))
        stage.apply(.keyed(.grant(1, seconds: 60)))
        let sinks: [Resumer] = (0..<40).map { _ in Resumer(7, on: stage.loop) }
        for (number, sink) in sinks.enumerated() {
            stage.node.submit(.keyed(.watch(sink)), from: Self.client(rules[number % 2].identity))
        }
        stage.wait { stage.node.watchers.keys.count == 40 && !stage.node.watchers.keys.hasLaggards }
        let ended = Growth(on: stage) { -$0.watchers.keys.count }
        // One turn applies both entries.
        let change = Command.changeRules(
            of: stage.node.access.revision, adding: [], removing: [rules[1]])
        stage.node.submit(.command(change, ResultSink(loop: stage.loop)))
        stage.apply(Self.put("7/a"))
        stage.wait { sinks.allSatisfy { $0.isDenied || $0.events == 1 } }
        #expect(sinks.map(\.isDenied) == sinks.indices.map { $0 % 2 == 1 })
        #expect(sinks.map(\.events) == sinks.indices.map { 1 - $0 % 2 })
        #expect((1...portion).contains(ended.most))
    }

    @Test(
        "another thread searches each large lease without an owner that a transaction names",
        arguments: [PrimitiveName.demo, .other])
    func leasesOfTransaction(lastLatch: PrimitiveName) throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.rightsPerPortion = 0 }
        let rules: [AccessRule] = [(PrimitiveName.keyNamespace, "*"), ("app", "demo")].map {
            AccessRule(identity: "a", right: .hold, namespace: $0, latch: $1)
        }
        stage.apply(.changeRules(of: 0, adding: rules, removing: []))
        for (id, latch) in [(KeyLeaseID(1), lastLatch), (2, .demo)] {
            stage.apply(.keyed(.grant(id, seconds: 60)))
            _ = stage.acquire(
                latch, try #require(stage.node.machine.lease(withID: id, for: nil)), 1)
        }
        let puts: [KeyPut] = [1, 2].map { (id: KeyLeaseID) in
            KeyPut(ByteString("key\(id)"), value: ByteString(), lease: id)
        }
        let sink = ResultSink(loop: stage.loop)
        stage.background.isBusy = true
        stage.node.submit(
            .command(.keyed(.transact(Transaction(then: puts.map { .put($0) }))), sink),
            from: Self.client("a"))
        stage.loop.run()
        #expect(stage.node.requests.parked.count == 1)
        stage.background.isBusy = false
        stage.wait { sink.result != nil }
        #expect(stage.node.machine.keyCount == (lastLatch == .demo ? 2 : 0))
    }

    @Test("another thread answers a large read of keys, from the state at its turn")
    func largeRead() throws {
        let stage = try NodeStage.atNewestLevel {
            ($0.thresholds.smallKeyEffort, $0.thresholds.keyEffortOnLoop) = (8, 8)
        }
        stage.apply(.keyed(.grant(1, seconds: 60)))
        for number in 0..<10 {
            let put = KeyPut(ByteString("k\(number)"), value: ByteString(), lease: 1)
            stage.apply(.keyed(.transact(Transaction(then: [.put(put)]))))
        }
        let range = RangeQuery(KeyRange(prefix: ByteString("k")))
        let sink = ResultSink(loop: stage.loop)
        let index: UInt64 = stage.node.machine.lastApplied
        stage.background.isBusy = true
        stage.node.submit(.read(.keyed(.read(Transaction(then: [.range(range)]))), sink))
        stage.wait { stage.background.count == 1 }
        stage.apply(.keyed(.revoke(1)))
        #expect(sink.isWaiting && stage.node.machine.keyCount == 0)
        stage.node.retire(within: .seconds(1), completing: stage.loop.makePromise(of: Void.self))
        stage.loop.run()
        #expect(stage.node.life.retirement != nil, "a stop waits for the read")
        stage.background.isBusy = false
        stage.loop.run()
        #expect(stage.node.life.retirement == nil)
        guard case .answer(.keyed(.transacted(_, let results), let revision), _)? = sink.result
        else {
            Issue.record("the read has no answer")
            return
        }
        #expect(results.map(\.pairs.count) == [10] && revision == index)
        #expect(stage.node.requests.large.effortUnderWay == 0)
    }

    @Test("a turn tells only a portion of the repetitions of one Acquire")
    func repetitions() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.newsPerTurn = 10 }
        let (holder, lease) = (stage.grantLease(), stage.grantLease())
        _ = stage.acquire(.demo, holder, 1)
        let sinks: [PlaceRecorder] = (0..<55).map { _ in stage.acquire(.demo, lease, 1) }
        let told = Growth(on: stage) { -$0.watchers.contenders.count }
        stage.apply(.revokeLease(holder))
        stage.wait { sinks.allSatisfy(\.holds) }
        #expect(sinks.allSatisfy { $0.holds && $0.standings.count == 2 })
        #expect(told.most == 10)
    }

    @Test("repetitions that wait for their portion learn why their place is gone")
    func departureBetweenPortions() throws {
        let stage = try NodeStage.atNewestLevel()
        let (lease, queued) = (stage.grantLease(), Place(.queued(position: 1)))
        _ = stage.acquire(.demo, lease, 1)
        let key = ParticipantKey(lease: lease, requestID: 1)
        let interest = Interest(.demo, key, participant: "p1", reportsPosition: false)
        let sinks: [PlaceRecorder] = (0..<5).map { _ in PlaceRecorder(stage.loop, interest) }
        var (contenders, outbox) = (Contenders(), Outbox())
        for sink in sinks { contenders.add(sink, shown: queued, joinedAt: 0) }
        func turn() {
            let start = Instant(milliseconds: 0)
            contenders.show(from: stage.node.machine, at: start, limit: 2, into: &outbox)
            outbox.flush()
            stage.loop.run()
        }
        contenders.noteGrant(to: key)
        turn()
        stage.apply(.release(key))
        contenders.noteDeparture(of: key, .out(.evicted))
        for _ in 0..<2 { turn() }
        #expect(sinks[..<2].allSatisfy { $0.holds })
        #expect(sinks[2...].allSatisfy { $0.standings == [.out(.evicted)] })
        #expect(!contenders.hasNews)
    }

    @Test("a repetition that leaves between two portions makes no other one miss its news")
    func cancelBetweenPortions() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease()
        for number: UInt64 in 1...2 { _ = stage.acquire(.demo, lease, number) }
        let key = ParticipantKey(lease: lease, requestID: 2)
        let interest = Interest(.demo, key, participant: "p2")
        let sinks: [PlaceRecorder] = (0..<4).map { _ in PlaceRecorder(stage.loop, interest) }
        var (contenders, outbox) = (Contenders(), Outbox())
        for sink in sinks { contenders.add(sink, shown: Place(.queued(position: 2)), joinedAt: 0) }
        contenders.noteGrant(to: key)
        for sink in sinks[..<2] {
            contenders.show(from: stage.node.machine, at: stage.node.now, limit: 2, into: &outbox)
            contenders.remove(sink)
        }
        outbox.flush()
        stage.loop.run()
        #expect(sinks.allSatisfy { $0.standings == [.queued(position: 1)] })
    }

    @Test("new rules leave the index of many watches to another thread, and all hear of a snapshot")
    func crowdOfWatches() throws {
        let stage = try NodeStage.atNewestLevel {
            ($0.thresholds.rightsPerPortion, $0.thresholds.newsPerTurn) = (0, 100)
        }
        stage.apply(.keyed(.grant(1, seconds: 60)))
        let sinks: [Resumer] = (0..<1_024).map { Resumer($0, on: stage.loop) }
        for sink in sinks { stage.node.submit(.keyed(.watch(sink))) }
        stage.wait { stage.node.watchers.keys.count == 1_024 }
        stage.background.isBusy = true
        let rule = AccessRule(identity: "a", right: .hold, namespace: "*", latch: "*")
        stage.apply(.changeRules(of: 0, adding: [rule], removing: []))
        #expect(stage.background.count == 1)
        stage.background.isBusy = false
        stage.node.tuning.snapshotEveryEntries = stage.node.machine.lastApplied
        stage.apply(Self.put("7/a"))
        stage.loop.advanceTime(by: .milliseconds(15))
        #expect(sinks.allSatisfy { $0.snapshots == 1 })
        #expect(sinks[7].events == 1)
    }

    @Test("a turn tells only a portion of the watches of a snapshot")
    func snapshotTaken() {
        let loop = EmbeddedEventLoop()
        let sinks: [Resumer] = (0..<26).map { Resumer($0, on: loop) }
        var (watches, outbox) = (KeyWatches(room: 100, few: 16), Outbox())
        for sink in sinks { _ = watches.add(sink, of: nil, from: 1) }
        for told in [10, 20, 25, 25] {
            let isLeft: Bool = watches.noteSnapshot(at: 7, limit: 10, into: &outbox)
            watches.remove(sinks[25])
            outbox.flush()
            loop.run()
            let expected: [Int] = sinks.indices.map { $0 < told ? 1 : 0 }
            #expect(sinks.map(\.snapshots) == expected && isLeft == (told < 25))
        }
    }

    @Test("an installed snapshot leaves all watches behind, and their index to another thread")
    func snapshotInstalled() {
        let loop = EmbeddedEventLoop()
        let sinks: [Resumer] = (0..<1_100).map { Resumer($0, on: loop) }
        var watches = KeyWatches(room: 100, few: 16)
        let all: [KeyWatches.Watch] = sinks.map { watches.add($0, of: nil, from: 1) }
        watches.leaveBehind(all[0], from: 3)
        let garbage: (any Sendable)? = watches.leaveAllBehind(from: 9)
        watches.remove(sinks[1])
        var (resumed, missed): ([KeyWatches.Watch], [Revision]) = ([], [])
        while let (watch, revision) = watches.resumeLaggard() {
            resumed.append(watch)
            missed.append(revision)
        }
        let expected: [Revision] = [3] + [Revision](repeating: 9, count: 1_098)
        #expect(garbage != nil && missed == expected)
        let isInOrder: Bool = resumed.elementsEqual(watches.all) { $0 === $1 }
        #expect(isInOrder)
    }
}
