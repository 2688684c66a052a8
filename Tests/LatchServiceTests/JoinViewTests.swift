import LatchAPI
import LatchMachine
import Testing

@testable import LatchService

/// Views of a real machine, as a node shows them.
struct MachineViews {
    private(set) var machine = LatchMachine()
    private var index: UInt64 = 0
    private var sessions: [SessionID] = []
    let name = PrimitiveName(namespace: "n", name: "latch")

    /// Applies a command and returns its answer.
    @discardableResult
    mutating func apply(_ command: Command, at milliseconds: UInt64 = 0) -> Answer {
        index += 1
        var outcomes: [Outcome] = []
        machine.apply(
            LogRecord(
                origin: 1, number: index, logTimeMilliseconds: milliseconds, command: command),
            at: index, raftTerm: 1, into: &outcomes)
        for case .answer(let answer) in outcomes { return answer }
        return .done
    }

    mutating func open(timeout: UInt64 = 1_000) -> SessionID {
        guard
            case .sessionOpened(let session) = apply(
                .openSession(name, timeoutMilliseconds: timeout))
        else { return 0 }
        sessions.append(session)
        return session
    }

    mutating func join(_ session: SessionID, _ participant: String) {
        apply(.join(name, session, requestID: 0, participant: participant))
    }

    /// Ends all sessions and lets 8 days pass, so that the machine forgets the latch.
    mutating func forget() {
        for session in sessions { apply(.closeSession(name, session)) }
        apply(.expire([]), at: 9 * 86_400_000)
        #expect(view == nil)
    }

    var view: LatchView? { machine.view(name) }
}

@Suite("The responses of Join")
struct JoinViewTests {
    private var views = MachineViews()
    private let (one, two): (SessionID, SessionID)

    init() {
        one = views.open()
        two = views.open()
        views.join(one, "a")
        views.join(two, "b")
    }

    private func response(_ session: SessionID, _ name: String) -> Latchd_V1_JoinResponse {
        Latchd_V1_JoinResponse(place(session, name), index: 99)
    }

    private func place(_ session: SessionID, _ name: String) -> Place {
        views.machine.place(of: ParticipantKey(session: session), named: name, in: views.name)
    }

    @Test("The holder gets its token and term, and a waiting participant its position")
    func positions() throws {
        let holder = response(one, "a")
        #expect(holder.state == .holding)
        #expect(holder.fencingToken == views.view?.state.fencingToken)
        #expect(holder.term == 1)
        #expect(holder.participants == 2)
        #expect(holder.index == 99)
        let next = response(two, "b")
        #expect(next.state == .queued)
        #expect(next.position == 1)
        #expect(next.holder == "a")
        #expect(next.fencingToken == 0)
    }

    @Test("A participant of the same name in another session is another one")
    func sameName() {
        #expect(response(one, "b").state == .out)
        #expect(response(two, "a").state == .out)
    }

    @Test("A holder that left is out with cause resigned, and its session is open")
    mutating func resigned() {
        views.apply(.leave(views.name, one, requestID: 0, participant: "a"))
        #expect(response(one, "a").state == .out)
        #expect(response(one, "a").cause == .resigned)
        #expect(!place(one, "a").isOwnerOver)
        #expect(response(two, "b").state == .holding)
    }

    @Test("A holder whose session was closed is out with cause closed, and its session is over")
    mutating func closed() {
        views.apply(.closeSession(views.name, one))
        #expect(response(one, "a").cause == .closed)
        #expect(place(one, "a").isOwnerOver)
    }

    @Test(
        "A participant that only waited has no record in the ledger, so its session shows why it is out"
    )
    mutating func waited() {
        views.apply(.closeSession(views.name, two))
        #expect(response(two, "b").state == .out)
        #expect(response(two, "b").cause == .unspecified)
        #expect(place(two, "b").isOwnerOver)
    }

    @Test("A holder that handed over waits; a later eviction does not report the hand-over")
    mutating func handedOver() throws {
        let token = try #require(views.view?.state.fencingToken)
        views.apply(
            .handOver(views.name, one, requestID: 0, fencingToken: token, to: "b"))
        #expect(response(one, "a").state == .queued)
        #expect(response(two, "b").state == .holding)
        views.apply(.evict(views.name, participant: "a", session: 0, fencingToken: 0))
        #expect(response(one, "a").state == .out)
        #expect(response(one, "a").cause == .unspecified)
    }

    @Test("All participants of a deleted latch are out")
    mutating func deleted() {
        views.apply(.delete([views.name]))
        #expect(views.view == nil)
        #expect(response(one, "a").cause == .deleted)
        #expect(place(one, "a").isOwnerOver)
    }

    @Test("A token is current, outdated once a later grant came, unknown if never granted")
    mutating func verdicts() throws {
        let first = try #require(views.view?.state.fencingToken)
        #expect(views.view?.verdict(on: first) == .current)
        #expect(views.view?.verdict(on: 0) == .unknown)
        #expect(views.view?.verdict(on: first + 1) == .unknown)
        #expect(views.view?.verdict(on: first - 1) == .unknown)
        views.apply(.leave(views.name, one, requestID: 0, participant: "a"))
        let second = try #require(views.view?.state.fencingToken)
        #expect(views.view?.verdict(on: first) == .outdated)
        #expect(views.view?.verdict(on: second) == .current)
        views.apply(.leave(views.name, two, requestID: 0, participant: "b"))
        #expect(views.view?.verdict(on: second) == .outdated)
    }
}
