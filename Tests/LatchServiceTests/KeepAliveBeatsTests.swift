import LatchAPI
import LatchMachine
import LatchNode
import NIOCore
import Testing

@testable import LatchService

@Suite("Beats of a KeepAlive stream")
struct KeepAliveBeatsTests {
    /// Renews a session in a beat of its own. Its view is not known.
    private func renew(
        _ beats: inout KeepAliveBeats, timeout: UInt64, at milliseconds: UInt64 = 0
    ) {
        let number = beats.begin(1, [1])
        beats.settle(number, 0, .renewed(timeout: timeout, nil), at: milliseconds)
    }

    @Test("Beats are answered in order, and undecided sessions are in jeopardy")
    func order() {
        var beats = KeepAliveBeats()
        let first = beats.begin(7, [1, 2])
        let second = beats.begin(8, [3])
        beats.settle(second, 0, .renewed(timeout: 10_000, nil), at: 0)
        #expect(beats.takeComplete() == nil)
        beats.settle(first, 0, .lost, at: 0)
        #expect(beats.takeComplete() == nil)
        beats.giveUp(at: 999, isReady: false)
        #expect(beats.takeComplete() == nil)
        beats.giveUp(at: 1_000, isReady: false)
        let answer = beats.takeComplete()
        #expect(answer?.sequence == 7)
        #expect(answer?.sessions.map(\.state) == [.lost, .jeopardy])
        #expect(beats.takeComplete()?.sessions.first?.validForMs == 9_990)
        // This decision comes too late and has no effect.
        beats.settle(first, 1, .lost, at: 0)
        beats.giveUp(at: 5_000, isReady: false)
        #expect(beats.isEmpty && beats.sessions == 0)
        // An empty beat is complete at once.
        _ = beats.begin(9, [])
        #expect(beats.takeComplete()?.sequence == 9)
    }

    @Test("A session without a decision of the cluster stays in jeopardy")
    func unknown() {
        var beats = KeepAliveBeats()
        let number = beats.begin(1, [4, 5])
        beats.settle(number, 0, .unknown, at: 0)
        #expect(beats.takeComplete() == nil)
        beats.settle(number, 1, .renewed(timeout: 10_000, nil), at: 0)
        #expect(beats.takeComplete()?.sessions.map(\.state) == [.jeopardy, .alive])
    }

    @Test("A beat waits a fifth of the shortest timeout, within 50 ms and 1 s")
    func patience() {
        var beats = KeepAliveBeats()
        #expect(beats.patienceMilliseconds(at: 0) == 1_000)
        renew(&beats, timeout: 3_000)
        #expect(beats.patienceMilliseconds(at: 0) == 600)
        renew(&beats, timeout: 10)
        #expect(beats.patienceMilliseconds(at: 0) == 50)
    }

    @Test("When the session with the shortest timeout is no longer renewed, the others count")
    func patienceFollows() {
        var beats = KeepAliveBeats()
        renew(&beats, timeout: 500, at: 100_000)
        for milliseconds in stride(from: UInt64(100_000), through: 112_000, by: 1_000) {
            renew(&beats, timeout: 3_000, at: milliseconds)
            let patience = beats.patienceMilliseconds(at: milliseconds)
            if milliseconds < 105_000 { #expect(patience == 100) }
            if milliseconds >= 110_000 { #expect(patience == 600) }
        }
        #expect(beats.patienceMilliseconds(at: 200_000) == 1_000)
    }

    @Test(
        "A ready node waits for half of the timeout, at most 5 s, but not after it has lost touch",
        arguments: [
            (nil, .max, 5_000), (60_000, .max, 5_000), (1_000, .max, 500), (10, .max, 50),
            (nil, 0, 1_000), (nil, 1_500, 2_000), (1_000, 250, 400),
        ] as [(UInt64?, UInt64, UInt64)])
    func slowCluster(timeout: UInt64?, readyUntil: UInt64, answeredAt: UInt64) throws {
        var beats = KeepAliveBeats()
        if let timeout { renew(&beats, timeout: timeout) }
        _ = beats.takeComplete()
        _ = beats.begin(1, [7])
        var now: UInt64 = 0
        var state: Latchd_V1_SessionState?
        for _ in 0..<10 where !beats.isEmpty {
            now = try #require(beats.deadline)
            beats.giveUp(at: now, isReady: now < readyUntil)
            state = beats.takeComplete()?.sessions[0].state
        }
        #expect(state == .jeopardy && now == answeredAt)
    }

    @Test(
        "A node that stood still waits once more, but not beyond a ready node's time",
        arguments: [(1_100, nil), (1_101, 2_101), (3_400, 4_400), (4_500, 5_000), (5_000, nil)]
            as [(UInt64, UInt64?)])
    func standstill(wakesAt: UInt64, waitsUntil: UInt64?) {
        var beats = KeepAliveBeats()
        _ = beats.begin(1, [7])
        let late = TimeAmount.milliseconds(Int64(wakesAt) - 1_000)
        beats.giveUp(at: wakesAt, isReady: Readiness.notReady.keepsRenewal(late: late))
        if let waitsUntil {
            #expect(beats.takeComplete() == nil && beats.deadline == waitsUntil)
            beats.giveUp(at: waitsUntil, isReady: false)
        }
        #expect(beats.takeComplete()?.sessions[0].state == .jeopardy)
    }
}

@Suite("The grant in the answer to a beat")
struct SessionHoldingTests {
    private var views = MachineViews()
    private let (one, two): (SessionID, SessionID)

    init() {
        one = views.open()
        two = views.open()
        views.join(one, "a")
        views.join(two, "b")
    }

    private func life(_ session: SessionID) -> Latchd_V1_SessionLife {
        var life = Latchd_V1_SessionLife.alive(session, timeout: 1_000)
        life.show(views.view, index: 99)
        return life
    }

    @Test(
        "The session of the holder shows token and term; a waiting one shows neither, and no cause")
    func holding() {
        #expect(life(one).fencingToken == views.view?.state.fencingToken)
        #expect(life(one).term == 1)
        #expect(life(one).index == 99)
        #expect(life(one).state == .alive)
        #expect(life(two).fencingToken == 0)
        #expect(life(two).term == 0)
        #expect(life(two).cause == .unspecified)
        #expect(life(two).index == 99)
    }

    @Test("A beat shows the grant of each renewed session")
    func beat() throws {
        var beats = KeepAliveBeats()
        let number = beats.begin(1, [one, two])
        for position in 0..<2 {
            beats.settle(number, position, .renewed(timeout: 1_000, views.view), at: 0)
        }
        let lives = beats.takeComplete()?.sessions
        let index = try #require(views.view?.index)
        #expect(lives?.map(\.fencingToken) == [life(one).fencingToken, 0])
        #expect(lives?.map(\.term) == [1, 0])
        #expect(lives?.map(\.index) == [index, index])
    }

    @Test("An evicted or replaced holder has no token, and is told the cause")
    mutating func over() throws {
        views.apply(.evict(views.name, participant: "a", session: one, fencingToken: 0))
        #expect(life(one).fencingToken == 0)
        #expect(life(one).cause == .evicted)
        views.join(one, "a")
        let token = try #require(views.view?.state.fencingToken)
        #expect(life(two).fencingToken == token)
        views.apply(.handOverByOperator(views.name, fencingToken: token, to: "a"))
        #expect(life(two).cause == .handedOver)
        #expect(life(one).fencingToken > token)
        #expect(life(one).cause == .unspecified)
        views.apply(.delete([views.name]))
        #expect(life(one).cause == .deleted)
        #expect(life(one).fencingToken == 0)
    }
}
