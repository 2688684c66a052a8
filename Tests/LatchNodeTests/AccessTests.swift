import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import Sockets
import Stage
import Testing

@testable import LatchNode

private final class Guest: ObserverSink, @unchecked Sendable {
    let loop: any EventLoop
    private(set) var isShown = false
    private(set) var failure: NodeFailure?

    init(_ loop: any EventLoop) { self.loop = loop }
    func show(_ view: LatchView?, index: UInt64) { isShown = true }
    func end(_ failure: NodeFailure) { self.failure = failure }
}

@Suite("The gate of a node for every request")
struct AccessTests {
    private static func client(_ name: String) -> Caller {
        PeerIdentity(cluster: "test", .client(name)).map { .known($0) } ?? .nobody("")
    }

    private let payments = client("payments")
    private let billing = client("billing")
    private let admin = client("admin")

    /// A single node with these rules.
    private func stage(
        _ rules: [(String, Right, String)], isTrial: Bool = false
    ) throws -> NodeStage {
        let stage = try NodeStage { $0.servesStrangers = isTrial }
        stage.node.startOnLoop()
        stage.wait { stage.node.status.readiness == .ready }
        change(stage, adding: rules)
        return stage
    }

    private func lines(_ rules: [(String, Right, String)]) -> [AccessRule] {
        rules.map {
            AccessRule(
                identity: $0.0, right: $0.1, namespace: PrimitiveName.demo.namespace, latch: $0.2)
        }
    }

    private func change(
        _ stage: NodeStage, adding: [(String, Right, String)] = [],
        removing: [(String, Right, String)] = []
    ) {
        let command = Command.changeRules(
            of: stage.node.access.revision, adding: lines(adding), removing: lines(removing))
        guard case .answer(.done, _)? = stage.call(as: admin, { .command(command, $0) }) else {
            Issue.record("the administrator cannot change the rules")
            return
        }
    }

    private func open(_ stage: NodeStage, as caller: Caller) -> SessionID {
        let open = Command.openSession(.demo, timeoutMilliseconds: 60_000)
        guard
            case .answer(.sessionOpened(let session), _)? = stage.call(
                as: caller, { .command(open, $0) })
        else { return 0 }
        return session
    }

    private func isDenied(_ result: NodeResult?, _ right: Right) -> Bool {
        if case .failed(.denied(let denial))? = result { denial.right == right } else { false }
    }

    @Test("each call needs its right, and letting go needs none")
    func rights() throws {
        let stage = try stage([("payments", .hold, "*"), ("billing", .observe, "*")])
        let session = open(stage, as: payments)
        #expect(session > 0 && open(stage, as: billing) == 0)
        #expect(!isDenied(stage.call(as: billing) { .read(.view(.demo), $0) }, .observe))
        #expect(isDenied(stage.call(as: .plaintext) { .read(.view(.demo), $0) }, .observe))
        for command in [
            Command.delete([.demo]), .handOverByOperator(.demo, fencingToken: 1, to: "p"),
            .evict(.demo, participant: "p", session: 0, fencingToken: 0),
        ] {
            #expect(isDenied(stage.call(as: payments) { .command(command, $0) }, .operate))
        }
        let rules = Command.changeRules(of: 1, adding: [], removing: [])
        #expect(isDenied(stage.call(as: payments) { .command(rules, $0) }, .admin))
        change(stage, removing: [("payments", .hold, "*")])
        let join = Command.join(.demo, session, requestID: 1, participant: "p")
        #expect(isDenied(stage.call(as: payments) { .command(join, $0) }, .hold))
        let renewal = Renewal(
            primitive: .demo, session: session, acknowledgedRequestID: 0, streams: [])
        #expect(isDenied(stage.call(as: payments) { .renew(renewal, $0) }, .hold))
        let close = Command.closeSession(.demo, session)
        guard case .answer(.closed, _)? = stage.call(as: payments, { .command(close, $0) }) else {
            Issue.record("it cannot let go")
            return
        }
        #expect(stage.node.machine.sessionCount == 0)
    }

    @Test("another client's session does not exist, whatever the call (attack 14)")
    func foreignSession() throws {
        let stage = try stage([("*", .hold, "*")])
        let session = open(stage, as: payments)
        let join = Command.join(.demo, session, requestID: 1, participant: "p")
        _ = stage.call(as: payments) { .command(join, $0) }
        let before = stage.node.machine.latchState(.demo)
        for command in [
            join, .leave(.demo, session, requestID: 0, participant: "p"),
            .publish(.demo, session, requestID: 0, fencingToken: 1, value: "x"),
            .handOver(.demo, session, requestID: 0, fencingToken: 1, to: "p"),
            .openStream(.demo, session, requestID: 2, index: 0),
        ] {
            guard
                case .answer(.refused(.unknownSession), _)? = stage.call(
                    as: billing, { .command(command, $0) })
            else {
                Issue.record("\(command) finds the session")
                continue
            }
        }
        _ = stage.call(as: billing) { .command(.closeSession(.demo, session), $0) }
        let renewal = Renewal(
            primitive: .demo, session: session, acknowledgedRequestID: 0, streams: [])
        guard
            case .renewed(false, 0, nil)? = stage.call(as: billing, { .renew(renewal, $0) }),
            case .renewed(true, _, _)? = stage.call(as: payments, { .renew(renewal, $0) }),
            case .unknownSession? = stage.call(
                as: billing, { .read(.get(.demo, session, requestID: 0), $0) })
        else {
            Issue.record("the session is not that of its owner alone")
            return
        }
        #expect(stage.node.machine.latchState(.demo) == before && before?.holder == "p")
    }

    @Test("a node that is behind lets the log decide whose session it is (attack 14)")
    func behind() throws {
        let stage = try NodeStage(members: 3)
        stage.links.areUp = true
        stage.node.startOnLoop()
        // The rules came with an entry that this node has applied.
        let rule = AccessRule(
            identity: "*", right: .hold, namespace: PrimitiveName.demo.namespace, latch: "*")
        let change = LogRecord(
            origin: 2, number: 1, logTimeMilliseconds: 0,
            command: .changeRules(of: 0, adding: [rule], removing: []))
        stage.hearLeader(
            term: 1, after: LogPosition(index: .zero, term: .zero),
            [Entry(index: LogIndex(1), term: Term(1), payload: change.encoded())], committed: 1)
        _ = stage.links.takeSent()
        let join = Command.join(.demo, 1_000, requestID: 0, participant: "p")
        stage.node.submit(.command(join, ResultSink(loop: stage.loop)), from: billing)
        stage.loop.run()
        let sent = stage.links.takeSent().flatMap { frame -> [CommandEnvelope] in
            guard case .proposals(let forwarded) = frame else { return [] }
            return forwarded.proposals.compactMap { try? CommandEnvelope(decoding: $0.command) }
        }
        #expect(sent == [.by("billing", join)])
    }

    /// Member 1 of three starts with a snapshot in which payments may hold everything.
    private func restarted() throws -> NodeStage {
        var machine = LatchMachine()
        var outcomes: [Outcome] = []
        let rules = Command.changeRules(
            of: 0, adding: lines([("payments", .hold, "*")]), removing: [])
        machine.apply(
            LogRecord(origin: 2, number: 1, logTimeMilliseconds: 0, command: rules), at: 1,
            raftTerm: 1, into: &outcomes)
        let snapshot = Snapshot(
            lastIncludedIndex: LogIndex(1), lastIncludedTerm: Term(1), configuration: .three,
            data: machine.encodeSnapshot())
        let stage = try NodeStage(
            members: 3, recovered: PersistentState(currentTerm: Term(1), snapshot: snapshot))
        stage.links.areUp = true
        stage.node.startOnLoop()
        return stage
    }

    @Test("the turn that takes over a snapshot judges by the rules of that snapshot")
    func installedRules() throws {
        let stage = try restarted()
        let first = LogPosition(index: LogIndex(1), term: Term(1))
        stage.hearLeader(term: 1, after: first, committed: 1)
        var (machine, outcomes) = (stage.node.machine, [Outcome]())
        let change = Command.changeRules(
            of: 1, adding: [], removing: lines([("payments", .hold, "*")]))
        machine.apply(
            LogRecord(origin: 2, number: 2, logTimeMilliseconds: 0, command: change), at: 2,
            raftTerm: 1, into: &outcomes)
        stage.background.isBusy = true
        stage.hearSnapshot(
            machine.encodeSnapshot(), at: LogPosition(index: LogIndex(2), term: Term(1)))
        stage.background.isBusy = false
        #expect(isDenied(stage.call(as: payments) { .read(.view(.demo), $0) }, .observe))
    }

    @Test("a node that has just started judges by the current rules, not by those of its disk")
    func restart() throws {
        let stage = try restarted()
        let open = Command.openSession(.demo, timeoutMilliseconds: 60_000)
        let sinks = [payments, billing].map { caller in
            let sink = ResultSink(loop: stage.loop)
            stage.node.submit(.command(open, sink), from: caller)
            return sink
        }
        stage.loop.advanceTime(by: .milliseconds(100))
        #expect(sinks.allSatisfy { $0.isWaiting })
        #expect(stage.node.admitsStrangers == nil)
        _ = stage.links.takeSent()
        // While this node was down, payments has lost its right, and billing has got one.
        let change = LogRecord(
            origin: 2, number: 2, logTimeMilliseconds: 0,
            command: .changeRules(
                of: 1, adding: lines([("billing", .hold, "*")]),
                removing: lines([("payments", .hold, "*")])))
        stage.hearLeader(
            term: 1, after: LogPosition(index: LogIndex(1), term: Term(1)),
            [Entry(index: LogIndex(2), term: Term(1), payload: change.encoded())], committed: 2)
        stage.loop.advanceTime(by: .milliseconds(1))
        #expect(isDenied(sinks[0].result, .hold))
        #expect(stage.node.admitsStrangers == false)
        let sent = stage.links.takeSent().flatMap { frame -> [CommandEnvelope] in
            guard case .proposals(let forwarded) = frame else { return [] }
            return forwarded.proposals.compactMap { try? CommandEnvelope(decoding: $0.command) }
        }
        #expect(sent == [.by("billing", open)])
    }

    @Test("no try of a keep-alive of etcd's API waits for the rules")
    func keepAlives() throws {
        let stage = try restarted()
        stage.node.submit(.keyed(.renew(1, ResultSink(loop: stage.loop))), from: payments)
        stage.node.submit(.command(.keyed(.renew(1)), ResultSink(loop: stage.loop)), from: payments)
        stage.loop.advanceTime(by: .milliseconds(100))
        #expect(stage.node.requests.calls.count == 2)
    }

    @Test("without a leader its callers learn in time that nothing was done")
    func leaderless() throws {
        let stage = try restarted()
        let sink = ResultSink(loop: stage.loop)
        stage.node.submit(.read(.view(.demo), sink), from: payments)
        stage.loop.advanceTime(by: .milliseconds(4_900))
        #expect(sink.isWaiting)
        stage.loop.advanceTime(by: .milliseconds(200))
        guard case .failed(.noLeader)? = sink.result else {
            Issue.record("\(String(describing: sink.result))")
            return
        }
    }

    @Test("lists have only what their reader may see (attack 16)")
    func lists() throws {
        let stage = try stage([("payments", .hold, "demo*"), ("billing", .observe, "x*")])
        _ = open(stage, as: payments)
        func rows(_ caller: Caller) -> Int? {
            let query = ReadQuery.list(namespace: nil, prefix: "", after: nil, limit: 10)
            guard case .latches(let rows, _)? = stage.call(as: caller, { .read(query, $0) }) else {
                return nil
            }
            return rows.count
        }
        #expect(rows(admin) == 1)
        #expect(rows(billing) == 0)
        // There is no such latch, and the answer is the same as for one that is there.
        for name in [PrimitiveName.demo, .other] {
            #expect(isDenied(stage.call(as: billing) { .read(.view(name), $0) }, .observe))
        }
    }

    @Test("an observer goes when its right does, and a trial refuses only changes of rules")
    func dismissal() throws {
        let stage = try stage([("billing", .observe, "*")])
        let watcher = Guest(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 0, watcher), from: billing)
        stage.wait { watcher.isShown }
        change(stage, removing: [("billing", .observe, "*")])
        stage.wait { watcher.failure != nil }
        guard case .denied? = watcher.failure else {
            Issue.record("the observer stays")
            return
        }
        let trial = try self.stage([], isTrial: true)
        #expect(open(trial, as: .plaintext) > 0)
        #expect(trial.node.gate.refusals == [0, 1, 0, 0])
        let rules = Command.changeRules(of: 0, adding: [], removing: [])
        #expect(isDenied(trial.call(as: billing) { .command(rules, $0) }, .admin))
    }

    @Test("a trial reports an observer that loses its right, and lets it stay")
    func observerInTrial() throws {
        let stage = try stage([("billing", .observe, "*")], isTrial: true)
        let watcher = Guest(stage.loop)
        stage.node.submit(.observe(.demo, minimumIndex: 0, watcher), from: billing)
        stage.wait { watcher.isShown }
        change(stage, removing: [("billing", .observe, "*")])
        #expect(stage.node.gate.refusals == [1, 0, 0, 0] && watcher.failure == nil)
    }

    @Test("a flood of refusals hides no other caller in the log, and its own only for a while")
    func reports() throws {
        let gate = try NodeStage().node.gate
        func isNews(_ caller: String, _ latch: Int, minute: UInt64 = 0) -> Bool {
            let name = PrimitiveName(namespace: "", name: "\(latch)")
            return gate.isNews(
                Denial(caller: caller, right: .hold, latch: name),
                at: Instant(milliseconds: minute * 60_000))
        }
        #expect((0..<2_000).count { isNews("noisy", $0) } == 100)
        #expect(
            [isNews("quiet", 0), isNews("quiet", 0), isNews("noisy", 0, minute: 10)] == [
                true, false, true,
            ])
    }

    /// A node of level 2 with a lease that has `count` acquisitions of the latch "demo".
    private func stage(
        withAcquisitions count: UInt64, of owner: Caller,
        _ settings: (inout NodeSettings) -> Void = { _ in }
    ) throws -> (NodeStage, LeaseID) {
        let stage = try NodeStage.atNewestLevel(settings)
        change(stage, adding: [("payments", .hold, "demo"), ("billing", .hold, "other")])
        let granted = stage.call(as: owner) {
            .command(.grantLease(timeoutMilliseconds: 60_000), $0)
        }
        guard case .answer(.leaseGranted(let lease), _)? = granted else { return (stage, 0) }
        for number in 1...count { _ = stage.acquire(.demo, lease, number) }
        return (stage, lease)
    }

    @Test(
        "many renewals of a lease without its right bring few withdrawals",
        arguments: [(100, 2), (3, 20)])
    func withdrawals(count: UInt64, mostCalls: Int) throws {
        let (stage, lease) = try stage(withAcquisitions: count, of: payments) {
            $0.tuning.maximumPendingCalls = 10
        }
        change(stage, removing: [("payments", .hold, "demo")])
        stage.disk.isBusy = true
        for _ in 0..<(count > 64 ? 1 : 9) {
            for _ in 0..<10 {
                stage.node.submit(
                    .renew(Renewal(lease: lease), ResultSink(loop: stage.loop)), from: payments)
            }
            stage.loop.run()
        }
        #expect(stage.node.requests.calls.count == mostCalls)
        stage.disk.isBusy = false
        stage.wait { stage.node.requests.calls.isEmpty }
        #expect(stage.node.machine.latchState(.demo)?.participants == ["p1"])
        #expect(stage.node.machine.losses(of: lease)?.count == 1)
    }

    @Test("a withdrawn right ends that hold at the lease's old deadline, and no other hold")
    func withdrawal() throws {
        let (stage, lease) = try stage(withAcquisitions: 2, of: payments)
        func renew() -> [UInt64]? {
            let result = stage.call(as: payments) { .renew(Renewal(lease: lease), $0) }
            guard case .lease(let report)? = result else { return nil }
            return report.losses?.newest.map(\.requestID)
        }
        var queues: [[String]?] {
            [.demo, .other].map { stage.node.machine.latchState($0)?.participants }
        }
        _ = stage.acquire(.other, lease, 3)
        #expect(renew() == [3])
        // A right that returns in time costs nothing, if the Acquire is repeated.
        change(
            stage, adding: [("payments", .hold, "other")], removing: [("payments", .hold, "demo")])
        _ = stage.acquire(.other, lease, 3)
        stage.loop.advanceTime(by: .milliseconds(30_000))
        #expect(renew() == [3, 1])
        stage.loop.advanceTime(by: .milliseconds(29_900))
        #expect(queues == [["p1"], ["p3"]])
        stage.loop.advanceTime(by: .milliseconds(200))
        #expect(queues == [[], ["p3"]] && renew() == [3, 1])
    }

    @Test("the rights of a large lease are checked in portions, and each waits for the one before")
    func withdrawalsInPortions() throws {
        let (stage, lease) = try stage(withAcquisitions: 100, of: payments) {
            $0.thresholds.rightsPerPortion = 10
        }
        change(stage, removing: [("payments", .hold, "demo")])
        let withdrawn = Growth(on: stage) { -$0.machine.acquisitionCount }
        stage.disk.isBusy = true
        for _ in 0..<2 {
            let sink = ResultSink(loop: stage.loop)
            stage.node.submit(.renew(Renewal(lease: lease), sink), from: payments)
            for _ in 0..<300 { stage.loop.advanceTime(by: .milliseconds(1)) }
        }
        // Two renewals, and one withdrawal.
        #expect(stage.node.requests.calls.count == 3)
        stage.disk.isBusy = false
        stage.wait { stage.node.requests.calls.isEmpty && stage.node.gate.searches.isEmpty }
        #expect(stage.node.machine.latchState(.demo)?.participants == ["p1"])
        #expect(stage.node.machine.losses(of: lease)?.count == 1)
        #expect(withdrawn.most == 10)
    }

    @Test("another thread searches a large lease from before the certificates, by the newest rules")
    func largeOwnerlessLease() throws {
        let (stage, lease) = try stage(withAcquisitions: 3, of: .unchecked) {
            ($0.thresholds.rightsPerPortion, $0.tuning.maximumPendingCalls) = (2, 2)
        }
        func renew(as callers: [Caller]) -> [ResultSink] {
            callers.map { caller in
                let sink = ResultSink(loop: stage.loop)
                stage.node.submit(.renew(Renewal(lease: lease), sink), from: caller)
                stage.loop.run()
                return sink
            }
        }
        stage.background.isBusy = true
        let sinks: [ResultSink] = renew(as: [payments, billing, payments, billing, billing])
        #expect(sinks.map(\.isWaiting) == [true, true, true, true, false])
        #expect(stage.background.count == 1)
        change(stage, adding: [("billing", .hold, "demo")], removing: [("payments", .hold, "demo")])
        stage.background.isBusy = false
        stage.wait { !sinks.contains(where: \.isWaiting) }
        #expect(sinks.map { isDenied($0.result, .hold) } == [true, false, true, false, false])
        #expect(!sinks[1].isWaiting && stage.node.requests.parked.isEmpty)

        stage.loop.advanceTime(by: .seconds(1))
        stage.background.isBusy = true
        let last: [ResultSink] = renew(as: [billing])
        #expect(!stage.node.requests.isEmpty)
        stage.node.stopOnLoop()
        stage.loop.run()
        guard case .failed(.shuttingDown)? = last[0].result else {
            Issue.record("a parked call outlives its node")
            return
        }
    }

    @Test(
        "a lease from before the certificates needs the right to all its latches",
        arguments: [0, 1])
    func ownerlessLease(rightsPerPortion: Int) throws {
        let (stage, lease) = try stage(withAcquisitions: 1, of: .unchecked) {
            $0.thresholds.rightsPerPortion = rightsPerPortion
        }
        func isDenied(_ caller: Caller, _ command: Command) -> Bool {
            if case .failed(.denied)? = stage.call(as: caller, { .command(command, $0) }) {
                true
            } else {
                false
            }
        }
        let release = Command.release(ParticipantKey(lease: lease, requestID: 1))
        let other = Acquisition(.other, lease: lease, requestID: 2, participant: "p")
        let crash = Command.revokeLease(lease, isCrash: true)
        for command in [release, .revokeLease(lease), crash, .acquire(other)] {
            #expect(isDenied(billing, command))
        }
        for _ in 0..<2 { #expect(!isDenied(payments, release)) }
        #expect(stage.node.machine.sessionCount == 0)
    }
}
