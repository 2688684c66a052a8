import HistoryChecker
import SeededRandom

/// Runs clients with leases against two correct ``SimpleLatch`` values. Calls overlap, arrive late
/// and lose their answers. The resulting history is always good.
struct GeneratedLeases {
    private struct Lease {
        let id: UInt64
        let ttl: UInt64
        var deadline: UInt64
        var isOver = false
        var requests: UInt64 = 0
        var usedUp: Set<UInt64> = []
        var losses: [ReportedLoss] = []
    }

    /// A participant that is in its latch.
    private struct Participant {
        let call: Call
        let lease: Int
        let request: UInt64
        var value: String
        let timeout: UInt64?
        /// The sending time of its open stream.
        var stream: UInt64?
    }

    private static let millisecond: UInt64 = 1_000_000
    private var chance: SplitMix
    private let hasIndexes: Bool
    private var latches = ["a": SimpleLatch(), "b": SimpleLatch()]
    private var leases: [Lease] = []
    private var participants: [UInt64: Participant] = [:]
    private var sent: [Call] = []
    private var history: [ClientOperation] = []
    private var index: UInt64 = 1
    private var now = 20 * millisecond

    static func make(seed: UInt64, operations count: Int = 20) -> [ClientOperation] {
        var world = GeneratedLeases(seed: seed)
        while world.history.count < count { world.step() }
        return world.history
    }

    private init(seed: UInt64) {
        chance = SplitMix(seed: seed)
        hasIndexes = chance.next(below: 2) == 0
    }

    private mutating func draw(_ bound: Int) -> Int { Int(chance.next(below: UInt64(bound))) }

    /// Applies one entry.
    private mutating func step() {
        now += 1 + chance.next(below: 12) * Self.millisecond
        index += 1
        let invoked = now - chance.next(below: 15 * Self.millisecond)
        let lease = max(leases.count - 1 - draw(3), 0)
        let latch = draw(3) == 0 ? "b" : "a"
        switch leases.count < 2 ? 0 : draw(24) {
        case 0: grant(invoked)
        case 1..<4: expire()
        case 4..<8: renew(lease, invoked)
        case 8..<13: acquire(newAcquire(lease, latch), invoked)
        case 13..<15 where !sent.isEmpty: acquire(sent[draw(sent.count)], invoked)
        case 15..<17: release(lease, invoked)
        case 17..<21: command(lease, latch, invoked)
        case 21 where draw(2) == 0:
            end([lease], and: [])
            record(.revokeLease(lease: leases[lease].id), invoked, .closed, hasIndex: false)
        default:  // default: open set (a draw)
            record(.read(latch: latch, session: nil), invoked, view(latch))
        }
    }

    private mutating func record(
        _ call: Call, _ invoked: UInt64, _ outcome: Outcome, hasIndex: Bool = true
    ) {
        var operation = ClientOperation(
            id: history.count + 1, client: 0, invoked: invoked, call: call)
        if draw(7) > 0 || call.namesOnlyLease && call.lease == nil {
            operation.returned = now + chance.next(below: 15 * Self.millisecond)
            operation.outcome = outcome
            if hasIndexes, hasIndex, outcome != .unknownSession { operation.index = index }
        }
        history.append(operation)
    }

    private func view(_ name: String) -> Outcome {
        let latch = latches[name, default: SimpleLatch()]
        return .state(
            LatchView(
                term: latch.term, token: latch.term == 0 ? 0 : latch.token,
                holder: latch.members.first?.name, participants: latch.members.map(\.name),
                value: latch.value))
    }

    // MARK: Leases

    private mutating func grant(_ invoked: UInt64) {
        let ttl = 60 + chance.next(below: 200)
        leases.append(Lease(id: index, ttl: ttl, deadline: now + ttl * Self.millisecond))
        record(.grantLease(ttlMilliseconds: ttl), invoked, .opened(session: index))
        // A client sends nothing under a lease before it knows the lease.
        now += 30 * Self.millisecond
    }

    private mutating func renew(_ number: Int, _ invoked: UInt64) {
        let lease = leases[number]
        let known = draw(lease.losses.count + 1)
        let answer = RenewalAnswer(
            lossCount: UInt64(lease.losses.count), losses: Array(lease.losses[known...]))
        leases[number].deadline = now + lease.ttl * Self.millisecond
        record(
            .renewLease(lease: lease.id, knownLosses: UInt64(known)), invoked,
            lease.isOver ? .unknownSession : .renewed(answer))
    }

    private mutating func expire() {
        let waiters = latches.values.flatMap { $0.members.dropFirst().map(\.session) }
        end(
            leases.indices.filter { leases[$0].deadline <= now },
            and: waiters.filter { participants[$0]?.timeout ?? .max <= now })
    }

    /// Ends leases and waits in one step.
    private mutating func end(_ numbers: [Int], and timedOut: [UInt64]) {
        for number in numbers { leases[number].isOver = true }
        let ended = Set(participants.filter { numbers.contains($1.lease) }.keys).union(timedOut)
        for name in latches.keys { latches[name]?.end(ended) }
        settle(gone: .busy(holder: nil))
    }

    /// Gives new grants their token and value, and tells the open streams.
    private mutating func settle(gone: AcquireAnswer = .out) {
        for (name, latch) in latches where latch.isTokenDue {
            latches[name]?.token = index
            latches[name]?.isTokenDue = false
            latches[name]?.value = participants[latch.members[0].session]?.value ?? ""
            participants[latch.members[0].session]?.value = ""
        }
        for (id, participant) in participants.sorted(by: { $0.key < $1.key }) {
            let answer = place(of: id, in: participant.call.latch)
            if case .queued = answer { continue }
            participants[id]?.stream = nil
            if answer == nil {
                participants[id] = nil
                leases[participant.lease].usedUp.insert(participant.request)
            }
            guard let invoked = participant.stream else { continue }
            let isOver = leases[participant.lease].isOver
            record(participant.call, invoked, isOver ? .unknownSession : .acquired(answer ?? gone))
        }
    }

    private func place(of id: UInt64, in name: String) -> AcquireAnswer? {
        guard let latch = latches[name],
            let position = latch.members.firstIndex(where: { $0.session == id })
        else { return nil }
        return position == 0
            ? .holding(session: id, term: latch.term, token: latch.token)
            : .queued(session: id, position: UInt64(position), holder: latch.members[0].name)
    }

    // MARK: Latches

    private mutating func newAcquire(_ lease: Int, _ latch: String) -> Call {
        leases[lease].requests += 1
        let call = Call.acquire(
            latch: latch, lease: leases[lease].id, requestID: leases[lease].requests,
            participant: draw(6) == 0 ? "shared" : "p\(index)", value: ["", "x", "y"][draw(3)],
            wait: [nil, nil, 0, 30][draw(4)])
        sent.append(call)
        return call
    }

    private mutating func acquire(_ call: Call, _ invoked: UInt64) {
        guard
            case .acquire(let latch, let id, let request, let name, let value, let wait, _) = call,
            let lease = leases.firstIndex(where: { $0.id == id })
        else { return }
        if draw(10) == 0 {
            // The call is lost on its way.
            history.append(
                ClientOperation(id: history.count + 1, client: 0, invoked: invoked, call: call))
            return
        }
        guard !leases[lease].isOver else { return record(call, invoked, .unknownSession) }
        guard !leases[lease].usedUp.contains(request) else {
            return record(call, invoked, .acquired(.out))
        }
        let session = participants.first { $1.call == call }?.key ?? index
        if session == index {
            if wait == 0, let holder = latches[latch]?.members.first {
                leases[lease].usedUp.insert(request)
                return record(call, invoked, .acquired(.busy(holder: holder.name)))
            }
            participants[session] = Participant(
                call: call, lease: lease, request: request, value: value,
                timeout: wait.map { now + $0 * Self.millisecond })
            _ = latches[latch]?.perform(
                .join(latch: latch, session: session, requestID: 0, participant: name))
            settle()
        }
        let answer = place(of: session, in: latch) ?? .out
        if case .queued = answer, draw(4) > 0 { participants[session]?.stream = invoked }
        record(call, invoked, .acquired(answer))
    }

    private mutating func release(_ lease: Int, _ invoked: UInt64) {
        let request = 1 + chance.next(below: leases[lease].requests + 1)
        leases[lease].usedUp.insert(request)
        let ended = participants.filter { $1.lease == lease && $1.request == request }.keys
        for name in latches.keys { latches[name]?.end(Set(ended)) }
        settle()
        record(.release(lease: leases[lease].id, requestID: request), invoked, .done)
    }

    /// Sends a command of a holder or of an operator. Its lease and its token are often right.
    private mutating func command(_ other: Int, _ name: String, _ invoked: UInt64) {
        guard let latch = latches[name], let head = latch.members.first,
            let holder = participants[head.session]
        else { return }
        let target = latch.members[draw(latch.members.count)]
        let token = latch.token - (draw(5) == 0 ? 1 : 0)
        let lease = leases[draw(4) == 0 ? other : holder.lease]
        let session = lease.id == holder.call.lease ? head.session : 0
        var call: Call
        var cause: ReportedLoss.Cause?
        var denials: [Denial] = []
        func perform(_ command: Call) { denials = latches[name]?.perform(command) ?? [] }
        switch draw(9) {
        case 0..<2:
            call = .publishUnderLease(latch: name, lease: lease.id, token: token, value: "z")
            perform(.publish(latch: name, session: session, requestID: 0, token: token, value: "z"))
        case 2..<4:
            call = .handOverUnderLease(latch: name, lease: lease.id, token: token, to: target.name)
            perform(
                .handOver(
                    latch: name, session: session, requestID: 0, token: token, to: target.name))
        case 4:
            call = .handOver(latch: name, session: nil, requestID: 0, token: token, to: target.name)
            perform(call)
            cause = .handedOver
        case 5:
            call = .deleteLatch(latch: name)
            latches[name]?.delete()
            cause = .deleted
        default:  // default: open set (a draw)
            let id = target.name != "shared" && draw(2) == 0 ? target.session : nil
            call = .evict(
                latch: name, participant: target.name, session: id,
                token: draw(2) == 0 ? token : nil)
            perform(call)
            cause = .evicted
        }
        if let cause, latches[name]?.members.first?.session != head.session {
            leases[holder.lease].losses.append(
                ReportedLoss(requestID: holder.request, token: latch.token, cause: cause))
        }
        settle()
        var outcome: Outcome = denials.first.map { .denied($0) } ?? .done
        if cause == .deleted { outcome = .closed }
        if call.lease != nil, lease.isOver { outcome = .unknownSession }
        let hasIndex = outcome == .done && draw(2) == 0
        if hasIndex, draw(2) == 0 { outcome = view(name) }
        record(call, invoked, outcome, hasIndex: hasIndex)
    }
}
