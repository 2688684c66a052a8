import LatchMachine
import NIOCore
import NIOEmbedded
import PeerTransport
import RaftCore
import SeededRandom
import Stage
import Testing

@testable import LatchNode

@Suite("A flood of calls (A4, T7)")
struct FloodTests {
    private func join(_ session: SessionID, _ number: Int) -> Command {
        .join(.demo, session, requestID: 0, participant: "p\(number)")
    }

    @Test(
        "calls beyond the limit are refused at once; the node still reports its status, and recovers (A4)"
    )
    func overloaded() throws {
        let stage = try NodeStage { $0.tuning.maximumPendingCalls = 100 }
        stage.node.startOnLoop()
        let session = stage.open()
        // While the disk is busy, no call can be decided.
        stage.disk.isBusy = true
        let sinks = (0..<1_000).map { _ in ResultSink(loop: stage.loop) }
        for (number, sink) in sinks.enumerated() {
            stage.node.submit(.command(join(session, number), sink))
            // Some calls are refused by the inbox, and others by the node.
            if number % 150 == 0 { stage.loop.run() }
        }
        stage.loop.run()
        let refused = sinks.count { sink in
            if case .failed(.overloaded) = sink.result { true } else { false }
        }
        #expect(refused == 900)
        #expect(sinks.count { $0.result == nil } == 100)
        #expect(stage.ask { .status($0) }?.pendingCalls == 100)

        stage.disk.isBusy = false
        stage.wait { sinks.allSatisfy { $0.result != nil } }
        #expect(stage.node.machine.latchState(.demo)?.participants.count == 100)
        #expect(stage.apply(join(session, 1_000)) != nil)
    }

    @Test("keep-alives of etcd's API for an unknown lease share the room of renewals with holders")
    func roomForKeepAlives() throws {
        let stage = try NodeStage.atNewestLevel { $0.tuning.maximumPendingCalls = 10 }
        let (lease, holder) = (stage.grantLease(), ResultSink(loop: stage.loop))
        stage.disk.isBusy = true
        let sinks = (0..<30).map { _ in ResultSink(loop: stage.loop) }
        for (number, sink) in sinks.enumerated() {
            stage.node.submit(number < 15 ? .command(.delete([]), sink) : .keyed(.renew(1, sink)))
            stage.loop.advanceTime(by: .milliseconds(1))
        }
        #expect(sinks.indices.filter { sinks[$0].isWaiting } == Array(0..<10) + Array(15..<20))
        stage.node.submit(.renew(Renewal(lease: lease), holder))
        stage.loop.advanceTime(by: .milliseconds(100))
        #expect(holder.isWaiting)
    }

    /// Brings a new call during each turn.
    private final class Tide: TurnObserver {
        var sinks: [ResultSink] = []

        func willExecute(_ effects: Effects, of node: LatchNode) {
            guard sinks.count < 200 else { return }
            let sink = ResultSink(loop: node.loop)
            sinks.append(sink)
            node.submit(.command(.openSession(.demo, timeoutMilliseconds: 60_000), sink))
            node.queueTurn()
        }
        func didTurn(_ node: LatchNode) {}
    }

    @Test("calls that come during every turn leave the loop time for its sockets")
    func rests() throws {
        let stage = try NodeStage(running: { InterruptedLoop($0) })
        stage.node.startOnLoop()
        stage.wait { stage.node.raft.isReadyToServe }
        let (tide, loop) = (Tide(), try #require(stage.node.loop as? InterruptedLoop))
        (stage.node.turnObserver, loop.pace) = (tide, .microseconds(100))
        stage.node.wake()
        // Each step runs until no task is due, as a real loop does before it reads.
        for _ in 0..<400 {
            let before = loop.skipped
            stage.loop.advanceTime(by: .microseconds(250))
            #expect(loop.skipped - before < LatchNode.slice * 2)
        }
        #expect(stage.node.machine.sessionCount == 200)
        #expect(!tide.sinks.contains { $0.isWaiting })
    }

    /// Lets the disk finish its writes once, after 300 ms.
    private func tick(_ stage: NodeStage) {
        stage.disk.isBusy = true
        stage.loop.advanceTime(by: .milliseconds(300))
        stage.disk.isBusy = false
        stage.disk.isBusy = true
        for _ in 0..<5 { stage.loop.advanceTime(by: .milliseconds(1)) }
    }

    @Test("under lasting overload a renewal passes the queue, and new work is refused early")
    func renewalsFirst() throws {
        let stage = try NodeStage.atNewestLevel()
        let lease = stage.grantLease(timeout: 1_000)
        _ = stage.acquire(.demo, lease, 1)
        var (number, refused): (UInt64, Int) = (1, 0)
        for _ in 0..<5 {
            stage.disk.isBusy = true
            let flood = (0..<3_000).map { _ in
                number += 1
                return stage.submitAcquire(.demo, lease, number, wait: 0)
            }
            let renewal = ResultSink(loop: stage.loop)
            stage.node.submit(.renew(Renewal(lease: lease), renewal))
            stage.loop.run()
            tick(stage)
            guard case .lease(let report)? = renewal.result, report.losses != nil else {
                Issue.record("the renewal got \(String(describing: renewal.result))")
                return
            }
            refused = flood.count {
                $0.failure == .overloaded("calls wait for more than 500 ms on this node")
            }
        }
        #expect(refused == 3_000)
        #expect(stage.node.machine.latchState(.demo)?.holder == "p1")
        let repeated = stage.submitAcquire(.demo, lease, 1)
        let release = ResultSink(loop: stage.loop, canAskElsewhere: true)
        stage.node.submit(.command(.release(ParticipantKey(lease: lease, requestID: 1)), release))
        stage.disk.isBusy = false
        stage.wait { release.result != nil }
        #expect(repeated.holds)
        #expect(stage.node.machine.latchState(.demo)?.holder == nil)
        #expect(stage.acquire(.demo, lease, number + 1).standings.count == 1)
    }

    @Test("under lasting overload repeated calls and releases pass, and only new ones are refused")
    func repetitions() throws {
        let stage = try NodeStage.atNewestLevel { $0.thresholds.callsInFlight = 2 }
        let (session, lease) = (stage.open(), stage.grantLease())
        func join(_ requestID: UInt64, _ participant: String) -> Command {
            .join(.demo, session, requestID: requestID, participant: participant)
        }
        func attempt(_ requestID: UInt64) -> Command {
            .acquire(
                Acquisition(
                    .demo, lease: lease, requestID: requestID, participant: "p", waitMilliseconds: 0
                ))
        }
        stage.apply(join(1, "holder"))
        stage.apply(join(2, "gone"))
        stage.apply(.leave(.demo, session, requestID: 3, participant: "gone"))
        stage.apply(attempt(1))
        stage.disk.isBusy = true
        func isRefused(_ command: Command) -> Bool {
            let sink = ResultSink(loop: stage.loop, canAskElsewhere: true)
            stage.node.submit(.command(command, sink))
            stage.loop.run()
            return !sink.isWaiting
        }
        for _ in 0..<5 { #expect(!isRefused(.delete([]))) }
        stage.loop.advanceTime(by: .milliseconds(600))
        for command in [join(4, "new"), join(0, "gone"), join(4, "new").briefly, attempt(2)] {
            #expect(isRefused(command), "\(command)")
        }
        #expect(isRefused(.openSession(.demo, timeoutMilliseconds: 60_000)))
        let passing: [Command] = [
            join(1, "holder"), join(1, "holder").briefly, join(0, "holder"), join(4, "holder"),
            join(2, "gone"), attempt(1), .release(ParticipantKey(lease: lease, requestID: 1)),
            .leave(.demo, session, requestID: 5, participant: "holder"), .revokeLease(lease),
            .closeSession(.demo, session),
        ]
        for command in passing { #expect(!isRefused(command), "\(command)") }
    }

    @Test("at the limit of streams, a stream can still be opened again")
    func repeatedStream() throws {
        let stage = try NodeStage { $0.tuning.maximumSubscribers = 1 }
        stage.node.startOnLoop()
        let session = stage.open()
        let isOpened: [Bool] = [1, 1, 2].map { (requestID: UInt64) in
            let sink = ConnectionSink(loop: stage.loop)
            stage.node.submit(
                .subscribe(.openStream(.demo, session, requestID: requestID, index: 0), sink))
            stage.wait { sink.result != nil }
            return if case .answer(.streamOpened, _)? = sink.result { true } else { false }
        }
        #expect(isOpened == [true, true, false])
    }

    @Test("a lease is refused while the others need all renewals that the cluster can serve")
    func tooManyLeases() throws {
        let stage = try NodeStage.atNewestLevel { $0.maximumRenewalsPerSecond = 30 }
        let leases = (0..<10).map { _ in stage.grantLease(timeout: 1_000) }
        #expect(!leases.contains(0))
        #expect(stage.grantLease(timeout: 1_000) == 0)
        stage.apply(.revokeLease(leases[0]))
        #expect(stage.grantLease(timeout: 1_000) != 0)
    }

    @Test("a leader refuses bytes that are no command, and a flood before its own first command")
    func forwarded() throws {
        var members = ClusterConfiguration.three
        members.level = 3
        let entry = Entry(index: LogIndex(1), term: Term(1), payload: members.encoded())
        let stage = try NodeStage(
            members: 3, recovered: PersistentState(currentTerm: Term(1), entries: [entry]))
        stage.elect(in: 2)
        let command: [UInt8] = Command.renew([]).encoded()
        for numbers: ClosedRange<UInt64> in [0...16_384, 20_000...20_001] {
            let all = numbers.map { (number: UInt64) in
                ForwardedProposals.Proposal(number: number, command: number == 7 ? [] : command)
            }
            stage.hear(.proposals(ForwardedProposals(term: Term(2), proposals: all)))
        }
        var refused: [RefusedProposals] = []
        for case .proposalsRefused(let one) in stage.links.takeSent() { refused.append(one) }
        #expect(refused.map(\.reason) == [.notACommand, .overloaded])
        #expect(refused.map(\.numbers) == [[7], [20_000, 20_001]])
    }

    @Test(
        "only a flood waits while the clients' loop is behind, and renewals pass it",
        arguments: [4, 100])
    func slowClients(window: Int) throws {
        let stage = try NodeStage.atNewestLevel {
            ($0.thresholds.callsInFlight, $0.thresholds.deliveriesUnderWay) = (window, 8)
        }
        let (lease, clients) = (stage.grantLease(), EmbeddedEventLoop())
        let sinks = (0..<40).map { _ in ResultSink(loop: clients) }
        for part in [sinks[..<39], sinks[39...]] {
            for sink in part { stage.node.submit(.command(.delete([]), sink)) }
            stage.loop.advanceTime(by: .milliseconds(100))
        }
        #expect(!stage.node.inbox.isAwake, "a node that waits must not poll")
        guard case .lease? = stage.call({ .renew(Renewal(lease: lease), $0) }) else {
            Issue.record("the renewal waits")
            return
        }
        // The second try of a keep-alive of etcd's API, whose id may name a newer lease.
        guard case .answer? = stage.call({ .command(.keyed(.renew(1)), $0) }) else {
            Issue.record("the keep-alive has no answer of the machine")
            return
        }
        clients.run()
        #expect(sinks.count { !$0.isWaiting } == (window == 4 ? 8 : 40))
        stage.wait {
            clients.run()
            return !sinks.contains(where: \.isWaiting)
        }
        #expect(sinks.allSatisfy { !$0.isWaiting && $0.failure == nil })
    }

    /// The state between two turns of the node.
    private final class Between: @unchecked Sendable {
        var lengths: [UInt64] = []
    }

    @Test("a flood is handled in slices, with the other tasks of the loop in between (T7)")
    func slices() throws {
        let stage = try NodeStage()
        stage.node.startOnLoop()
        let session = stage.open()
        let before = stage.node.raft.log.lastIndex.rawValue
        let sinks = (0..<effort(short: 10_000, long: 20_000)).map { _ in
            ResultSink(loop: stage.loop)
        }
        for sink in sinks { stage.node.submit(.command(join(session, 1), sink)) }
        // A loop reads its sockets when no task is due. At such a moment a peer's frame would be
        // read.
        let between = Between()
        func look() {
            let loop = stage.loop
            let node = stage.node
            loop.scheduleTask(in: .microseconds(200)) {
                between.lengths.append(node.raft.log.lastIndex.rawValue - before)
                if between.lengths.count < 80 { look() }
            }
        }
        look()
        stage.wait { sinks.allSatisfy { $0.result != nil } }
        #expect(sinks.allSatisfy { $0.result != nil })
        let steps = zip(between.lengths, [0] + between.lengths).map { $0 - $1 }
        #expect((1...4_096).contains(steps.first ?? 0), "\(between.lengths)")
        // At most two turns pass: the next one, and one for the disk.
        #expect(steps.allSatisfy { $0 <= 2 * 4_096 }, "\(between.lengths)")
        stage.wait { between.lengths.count == 80 }
        #expect(between.lengths.last == UInt64(sinks.count))
    }
}
