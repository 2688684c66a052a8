import LatchAPI
import LatchMachine
import LatchNode
import NIOCore
import Testing

@testable import LatchService

@Suite("Beats of a KeepAlive stream")
struct KeepAliveBeatsTests {
    @Test("Beats are answered in order, and undecided sessions are in jeopardy")
    func order() {
        var beats = KeepAliveBeats()
        let first = beats.begin(7, [1, 2])
        let second = beats.begin(8, [3])
        beats.settle(second, 0, .renewed(timeout: 10_000, nil))
        #expect(beats.takeComplete() == nil)
        beats.settle(first, 0, .lost)
        #expect(beats.takeComplete() == nil)
        beats.settle(first, 1, .denied)
        let answer = beats.takeComplete()
        #expect(answer?.sequence == 7)
        #expect(answer?.sessions.map(\.state) == [.lost, .jeopardy])
        #expect(answer?.sessions.map(\.denied) == [false, true])
        #expect(beats.takeComplete()?.sessions.first?.validForMs == 9_990)
        // This decision comes too late and has no effect.
        beats.settle(first, 1, .lost)
        #expect(beats.isEmpty && beats.sessions == 0)
        // An empty beat is complete at once.
        _ = beats.begin(9, [])
        #expect(beats.takeComplete()?.sequence == 9)
    }

    @Test("A session without a decision of the cluster stays in jeopardy")
    func unknown() {
        var beats = KeepAliveBeats()
        let number = beats.begin(1, [4, 5])
        beats.settle(number, 0, .unknown)
        #expect(beats.takeComplete() == nil)
        beats.settle(number, 1, .renewed(timeout: 10_000, nil))
        #expect(beats.takeComplete()?.sessions.map(\.state) == [.jeopardy, .alive])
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
            beats.settle(number, position, .renewed(timeout: 1_000, views.view))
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
