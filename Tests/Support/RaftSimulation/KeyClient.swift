import HistoryChecker
import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// A program with a stock etcd client. It locks as Go's `Mutex` does, and sends each call to any
/// node. The history checker gets its calls and their answers (I53).
final class KeyClient {
    /// Each stage after the first has the create revision of the client's key.
    private enum Stage: Equatable {
        case idle
        case waiting(UInt64)
        case holding(UInt64)
    }

    static let latch = PrimitiveName(namespace: "etcd.v3", name: "lock")
    static let queue = KeyRange(ByteString("lock/"), end: ByteString("lock0"))
    /// A client that waits goes on for so long after the others have stopped. So it sees the expiry
    /// of a dead holder, which most runs are too short for.
    static let patience: UInt64 = 4_000
    private static let seconds: UInt64 = 2

    private let simulation: Simulation
    private let number: Int
    private let caller: Caller
    private(set) var lease: KeyLeaseID?
    private var stage = Stage.idle
    private var retryAt: UInt64 = 0
    private var renewAt: UInt64 = 0
    private var stoppedAt: UInt64?
    private var grants: KeyLeaseID = 0
    /// The highest revision that the client has seen.
    private var revision: UInt64 = 1

    init(_ simulation: Simulation, number: Int) {
        self.simulation = simulation
        self.number = number
        caller = simulation.caller(ofClient: number)
    }

    static func key(of lease: KeyLeaseID) -> ByteString {
        ByteString("lock/" + String(lease, radix: 16))
    }

    private func draw(_ range: ClosedRange<UInt64>) -> UInt64 {
        simulation.generator.draw(from: range)
    }

    func schedule() {
        simulation.time.after(simulation.areFaultsOver ? draw(50...200) : draw(10...60)) { [self] in
            let now = simulation.now
            if simulation.areClientsStopped {
                stoppedAt = stoppedAt ?? now
                guard simulation.truth.latches.openCount > 0 else { return }
                guard case .waiting = stage, now < (stoppedAt ?? now) + Self.patience else {
                    return giveUp(revoking: true)
                }
            }
            schedule()
            if let lease, renewAt <= now { renew(lease) }
            if retryAt <= now { act() }
            if let lease, stoppedAt == nil, draw(0...9) == 0 { browse(lease) }
        }
    }

    private func act() {
        retryAt = simulation.now + 100 + draw(simulation.options.clients.retryMilliseconds)
        guard let lease else { return grant() }
        switch stage {
        case .idle: enqueue(under: lease)
        case .waiting(let created): look(for: created, under: lease)
        case .holding(let created):
            switch draw(0...15) {
            case 0: giveUp(revoking: false)
            case 1: giveUp(revoking: true)
            case 2: evict(lease)
            default: unlock(created, under: lease)  // default: open set (a draw)
            }
        }
    }

    private func enter(_ next: Stage) { (stage, retryAt) = (next, 0) }

    // MARK: Calls

    /// Adds a call to the history, and returns its position.
    @discardableResult
    private func record(_ call: KeyCall) -> Int {
        let position = simulation.keyHistory.count
        simulation.keyHistory.append(
            ClientOperation(
                id: position, client: number, invoked: simulation.now * 1_000_000,
                call: .keyed(call)))
        return position
    }

    /// Sends a request. `read` acts on an answer, and returns it in the form of the checker.
    private func send(
        _ request: SimulatedClient.Request, as call: KeyCall? = nil,
        read: @escaping (KeyAnswer) -> CheckedOutcome? = { _ in nil }
    ) {
        let (process, position) = (simulation.server(), call.map { record($0) })
        simulation.trace.note("client \(number) → \(process.id): \(request)")
        simulation.submit(to: process, request, as: caller) { [self] result in
            simulation.trace.note("client \(number) < \(process.id): \(result)")
            guard case .answer(.keyed(let answer, let told), _) = result else { return }
            revision = max(revision, told)
            guard let outcome = read(answer), let position else { return }
            simulation.keyHistory[position].outcome = outcome
            simulation.keyHistory[position].returned = simulation.now * 1_000_000
            simulation.keyHistory[position].index = told
        }
    }

    // MARK: Leases

    private func grant() {
        grants += 1
        let wanted = draw(0...1) == 0 ? 0 : KeyLeaseID(number) * 10_000 + grants
        // The TTL stays short, so that the lease of a dead program ends within the run.
        let isLong = grants.isMultiple(of: 3)
        let command = Command.keyed(.grant(wanted, seconds: Self.seconds, isLong: isLong))
        send(.command(command), as: .grant(ttlMilliseconds: Self.seconds * 1_000)) {
            [self] answer in
            guard case .alive(let id, _) = answer else { return nil }
            if lease == nil, !simulation.areClientsStopped {
                (lease, renewAt, retryAt) = (id, simulation.now + 400, 0)
            } else if !simulation.judgement.isCalm {
                revoke(id)
            }
            return .opened(session: UInt64(id))
        }
    }

    private func renew(_ id: KeyLeaseID) {
        renewAt = simulation.now + 400
        send(.renewKeys(id), as: .renew(lease: UInt64(id))) { [self] answer in
            if case .alive = answer { .alive } else { noteEnd(of: id, by: answer) }
        }
    }

    private func revoke(_ id: KeyLeaseID) {
        send(.command(.keyed(.revoke(id))), as: .revoke(lease: UInt64(id))) { answer in
            answer == .done ? .closed : .unknownSession
        }
    }

    private func noteEnd(of id: KeyLeaseID, by answer: KeyAnswer) -> CheckedOutcome? {
        guard answer == .refused(.leaseNotFound) else { return nil }
        if lease == id { giveUp(revoking: false) }
        return .unknownSession
    }

    /// Without a revocation the program has died, and a new one takes its place.
    private func giveUp(revoking: Bool) {
        if revoking, let lease { revoke(lease) }
        lease = nil
        enter(.idle)
    }

    /// An operator evicts the client's key. The client learns of it from its own calls.
    private func evict(_ id: KeyLeaseID) {
        record(.revoke(lease: UInt64(id)))
        let command = Command.evict(
            Self.latch, participant: Self.key(of: id).ascii, session: 0, fencingToken: 0)
        simulation.submit(to: simulation.server(), .command(command), as: simulation.operatorCaller)
    }

    // MARK: Locking

    private func enqueue(under id: KeyLeaseID) {
        let key = Self.key(of: id)
        let own = KeyOperation.range(RangeQuery(KeyRange(key)))
        let transaction = Transaction(
            if: [KeyComparison(KeyRange(key), .createRevision, .equal)],
            then: [.put(KeyPut(key, value: ByteString(), lease: id)), own], else: [own])
        send(.command(.keyed(.transact(transaction))), as: .lock("lock", lease: UInt64(id))) {
            [self] answer in
            guard case .transacted(_, let results) = answer,
                let created = results.last?.pairs.first?.createRevision
            else { return noteEnd(of: id, by: answer) }
            if lease == id, stage == .idle { enter(.waiting(created)) }
            return .acquired(.queued(session: created, position: nil, holder: nil))
        }
    }

    /// Reads the key before the client's own one, and watches it if there is one.
    private func look(for created: UInt64, under id: KeyLeaseID) {
        var before = RangeQuery(Self.queue)
        (before.order, before.isDescending) = (.createRevision, true)
        (before.limit, before.maximumCreateRevision) = (1, created - 1)
        let own = RangeQuery(KeyRange(Self.key(of: id)))
        let query = KeyQuery.read(Transaction(then: [.range(before), .range(own)]))
        send(.read(.keyed(query)), as: .look("lock", key: created)) { [self] answer in
            guard case .transacted(_, let results) = answer else { return nil }
            let isAwaited = stage == .waiting(created)
            guard results[1].pairs.first?.createRevision == created else {
                if isAwaited { enter(.idle) }
                return .acquired(.out)
            }
            guard let other = results[0].pairs.first else {
                if isAwaited { hold(created) }
                return .acquired(.holding(session: created, term: 0, token: created))
            }
            if isAwaited { watch(KeyRange(other.key), from: revision, wantsPuts: false) }
            return .acquired(.queued(session: created, position: nil, holder: nil))
        }
    }

    private func hold(_ created: UInt64) {
        simulation.mark(.heldKeyLock)
        enter(.holding(created))
        retryAt = simulation.now + draw(0...150)
    }

    private func unlock(_ created: UInt64, under id: KeyLeaseID) {
        let key = KeyRange(Self.key(of: id))
        // A late copy must not delete the key of the next turn.
        let own = KeyComparison(key, .createRevision, .equal, number: Int64(created))
        let command = Command.keyed(.transact(Transaction(if: [own], then: [.delete(key)])))
        send(.command(command), as: .unlock("lock", key: created)) { [self] answer in
            guard case .transacted = answer else { return nil }
            if stage == .holding(created) { enter(.idle) }
            return .done
        }
    }

    // MARK: Reading

    private func watch(_ range: KeyRange, from start: UInt64, wantsPuts: Bool) {
        guard !simulation.judgement.isCalm else { return }
        send(
            .watchKeys(KeyInterest(range, from: start, wantsPuts: wantsPuts)) { [self] in
                if case .waiting = stage { retryAt = 0 }
            })
    }

    /// Opens more watches on one node than an event reaches without room. The first one asks for
    /// the node's progress when it gets an event.
    private func watchInCrowd() {
        let (process, interest) = (simulation.server(), KeyInterest(Self.queue, from: revision))
        for position in 0..<(simulation.options.thresholds.fewWatches + 8) {
            let request = SimulatedClient.Request.watchKeys(interest) { [self] in
                guard position == 0, !simulation.areClientsStopped else { return }
                simulation.submit(to: process, .keyProgress, as: caller)
            }
            simulation.submit(to: process, request, as: caller)
        }
    }

    /// Makes one of the calls that locking does not need.
    private func browse(_ id: KeyLeaseID) {
        let range = draw(0...1) == 0 ? Self.queue : KeyRange(Self.key(of: id))
        switch draw(0...6) {
        case 0: send(.read(.keyed(draw(0...1) == 0 ? .leases : .timeToLive(id, listsKeys: true))))
        case 1: send(.localKeys(.read(Transaction(then: [.range(RangeQuery(range))]))))
        case 2: send(.keyProgress)
        case 3: watch(range, from: 0, wantsPuts: true)
        case 4 where simulation.options.clients.hasCrowdedWatches: watchInCrowd()
        default:  // default: open set (a draw)
            watch(range, from: draw(1...revision + 5), wantsPuts: draw(0...3) > 0)
        }
    }
}
