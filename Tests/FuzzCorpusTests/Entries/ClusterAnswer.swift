import LatchMachine

@testable import LatchNode
@testable import LatchService

/// The cluster's answer to any request, derived from one byte.
enum ClusterAnswer {
    /// The command was done, and the latch is ``view``.
    case decided
    /// The command was done, and there is no such latch.
    case absent
    case refused(Rejection)
    case unknownSession
    case failed(NodeFailure)

    private static let all: [Self] =
        [.decided, .absent, .unknownSession]
        + [
            .unknownSession, .alreadyAcknowledged, .gap, .requestMismatch, .limit("sessions"),
            .tooManyEarly, .tokenMoved, .noSuchParticipant, .noSuchPrimitive, .invalid,
            .rulesMoved,
        ].map(Self.refused)
        + [
            .noLeader, .overloaded("full"), .outcomeUnknown, .notUnderstood, .gap, .shuttingDown,
        ].map(Self.failed) + [.refused(.slotsMismatch("it has 2 slots"))]

    init(_ byte: UInt8) { self = Self.all[Int(byte) % Self.all.count] }

    static let session: SessionID = 3

    /// A latch with a ledger of four terms: session 3 holds it as "beta", session 2 waits.
    static let view: LatchView = {
        guard let view = withSessions.view(name), view.participantSessions == [3, 2],
            view.ledger.count == 4
        else {
            fatalError("the story of the latch went another way")
        }
        return view
    }()

    private static let name = PrimitiveName(namespace: "apps", name: "demo")

    private static let withSessions: LatchMachine = {
        let story: [Command] = [
            .leaderElected(graceMilliseconds: 50),
            .openSession(name, timeoutMilliseconds: 10_000),
            .openSession(name, timeoutMilliseconds: 10_000),
            .join(name, 2, requestID: 0, participant: "alpha"),
            .join(name, 3, requestID: 0, participant: "beta"),
            .leave(name, 2, requestID: 0, participant: "alpha"),
            .join(name, 2, requestID: 0, participant: "alpha"),
            .handOverByOperator(name, fencingToken: 6, to: "alpha"),
            .evict(name, participant: "alpha", session: 0, fencingToken: 0),
            .join(name, 2, requestID: 0, participant: "alpha"),
        ]
        return machine(after: story)
    }()

    private static let afterDeletion: LatchMachine = {
        var machine: LatchMachine = withSessions
        var outcomes: [Outcome] = []
        let record = LogRecord(
            origin: 1, number: 1, logTimeMilliseconds: 0, envelope: .by("oncall", .delete([name])))
        machine.apply(record, at: machine.lastApplied + 1, raftTerm: 1, into: &outcomes)
        return machine
    }()

    private var view: LatchView? { if case .absent = self { nil } else { Self.view } }

    /// Answers one request. A watcher gets the latch.
    func answer(_ request: NodeRequest) {
        switch request {
        case .command(let command, _, let sink):
            let shown = NodeResult.view(Self.view, index: Self.view.index)
            sink.complete(result(sink.shownLatch == nil ? decidedResult(command) : shown))
        case .read(let query, let sink): sink.complete(result(decidedResult(query)))
        case .renew(let renewal, let sink) where renewal.primitive == .lease:
            sink.complete(Self.renewed(lease: renewal.session))
        case .renew(let renewal, let sink): sink.complete(Self.renewed(renewal.session))
        case .localView(_, let reply):
            reply.complete(
                .success(LocalView(view, index: Self.view.index, ageMilliseconds: 5)))
        case .join(let command, let sink):
            sink.complete(result(decidedResult(command)))
            switch self {
            case .decided where sink.interest.key.isOfLease:
                sink.show(Self.place(of: sink.interest.key), index: Self.view.index)
            case .decided, .absent:
                let interest = sink.interest
                let place = (view == nil ? LatchMachine() : Self.withSessions).place(
                    of: interest.key, named: interest.participant, in: Self.name)
                sink.show(place, index: Self.view.index)
            case .refused, .unknownSession, .failed: break
            }
        case .observe(_, _, let sink):
            if case .failed(let failure) = self { return sink.end(failure) }
            sink.show(view, index: Self.view.index)
        case .subscribe, .status, .cancel, .localCopy, .changeMembers, .keyed:
            break
        }
    }

    private func result(_ decided: NodeResult) -> NodeResult {
        switch self {
        case .decided, .absent: decided
        case .refused(let rejection): .answer(.refused(rejection), index: Self.view.index)
        case .unknownSession: .unknownSession
        case .failed(let failure): .failed(failure)
        }
    }

    private func decidedResult(_ command: Command) -> NodeResult {
        let index = Self.view.index
        return switch command {
        case .openSession: .answer(.sessionOpened(Self.session), index: index)
        case .closeSession, .release: .answer(.closed, index: index)
        case .grantLease: .answer(.leaseGranted(Self.session), index: index)
        case .brief, .job: .answer(.applied(index: 5), index: index)
        case .acquire(let request): .answer(.placed(Self.place(of: request.key)), index: index)
        case .delete(let names, _):
            .answer(.deleted(names.map { _ in view == nil ? .missing : .spared }), index: index)
        case .sequenced, .handOverByOperator, .evict, .drain:
            .answer(.latched(Self.view.state, index: 5), index: index)
        case .leaderElected, .restore, .renew, .closeGap, .expire, .changeRules, .withdraw,
            .keyed, .sweep:
            .answer(.done, index: index)
        }
    }

    private func decidedResult(_ query: ReadQuery) -> NodeResult {
        let index = Self.view.index
        switch query {
        case .get: return .latch(Self.view.state, index: index)
        case .view: return .view(view, index: index)
        case .list(_, _, _, let limit):
            let count = view == nil ? 0 : limit
            return .latches(Array(repeating: Self.view, count: count), index: index)
        case .lease: return .lease(view == nil ? .over(at: index) : Self.lease)
        case .keyed, .watch: return .answer(.done, index: index)
        case .jobs: return .jobs(Self.withSessions.jobs())
        case .primitives: return .primitives([Self.view.name])
        case .history:
            let machine: LatchMachine = view == nil ? Self.afterDeletion : Self.withSessions
            return .history(machine.history(of: Self.name))
        case .access: return .access(LatchMachine().access, index: index)
        }
    }

    /// Returns the result of a renewal, which depends on the number of the session: alive (with or
    /// without a view of its latch), lost or undecided.
    static func renewed(_ session: SessionID) -> NodeResult {
        switch session % 4 {
        case 0: .renewed(true, timeoutMilliseconds: 10, nil)
        case 1: .renewed(false, timeoutMilliseconds: 0, nil)
        case 2: .failed(.noLeader)
        default:  // default: open set (numbers)
            .renewed(true, timeoutMilliseconds: 86_400_000, view)
        }
    }

    /// A lease with a TTL of a second. Its acquisitions 1 and 2 were evicted (tokens 2 and 4).
    private static let lease: LeaseReport = {
        let evictions = [1, 2].flatMap { (requestID: UInt64) -> [Command] in
            [
                .acquire(Acquisition(name, lease: 1, requestID: requestID, participant: "alpha")),
                .evict(name, participant: "alpha", session: 0, fencingToken: 0),
            ]
        }
        return machine(after: [.grantLease(timeoutMilliseconds: 1_000)] + evictions).report(of: 1)
    }()

    /// Returns the result of a renewal, which depends on the number of the lease.
    private static func renewed(lease id: LeaseID) -> NodeResult {
        [.lease(lease), .lease(.over(at: view.index)), .failed(.noLeader)][Int(id % 3)]
    }

    /// Returns the place of an acquisition, which depends on its request id.
    private static func place(of key: ParticipantKey) -> Place {
        let standings: [Place.Standing] = [
            .holding(token: 9, term: 4), .queued(position: 2), .busy, .out(.evicted), .out(nil),
            .skipped(sinceMilliseconds: 8),
        ]
        var place = Place(standings[Int(key.requestID % 6)])
        (place.session, place.holder) = (key.requestID % 6 < 2 ? 7 : 0, "beta")
        if case .holding = place.standing { place.slot = 2 }
        return place
    }

    static func machine(after story: [Command]) -> LatchMachine {
        var machine = LatchMachine(limits: .standard)
        var outcomes: [Outcome] = []
        for (index, command) in story.enumerated() {
            let record = LogRecord(
                origin: 1, number: 1, logTimeMilliseconds: 10, command: command)
            machine.apply(record, at: UInt64(index) + 1, raftTerm: 1, into: &outcomes)
        }
        return machine
    }
}
