import LatchMachine
import LatchNode
import RaftCore
import Sockets

/// A program that acquires several latches under one lease, beside the clients with sessions. It
/// keeps the contract of `latchd.v1`, and tells ``Beliefs`` when it acts as a holder.
final class LeaseClient {
    /// An acquisition that is not finished.
    struct Wish {
        let request: Acquisition
        /// The time of the next Acquire or Release.
        var retryAt: UInt64 = 0
        /// Whether the cluster has answered an Acquire.
        var isPlaced = false
        /// The token of the grant that the client believes in.
        var token: UInt64?
        var slot = 0
        /// The tokens of a group's further latches.
        var otherTokens: [UInt64] = []
        /// The tokens of grants that were handed over.
        var spentTokens: [UInt64] = []
        /// The time at which the client learned that its right was withdrawn.
        var withdrawnAt: UInt64?
        var isReleasing = false
    }

    /// The lease as the client knows it.
    struct Lease {
        let id: LeaseID
        let timeoutMilliseconds: UInt64
        /// The time until which the lease certainly lives.
        var deadline: UInt64 = 0
        var renewAt: UInt64 = 0
        var knownLosses: UInt64 = 0
        var nextRequestID: UInt64 = 1
        var wishes: [UInt64: Wish] = [:]
    }

    let simulation: Simulation
    let number: Int
    let caller: Caller
    var lease: Lease?
    /// The earliest time at which the client asks for a lease.
    var grantAt: UInt64 = 0
    /// The newest acquisitions that are finished, also those of earlier leases.
    var finished: [Acquisition] = []
    /// The client's commands in the history. Renewals are left out.
    var operations: [(number: Int, command: Command)] = []

    init(_ simulation: Simulation, number: Int) {
        self.simulation = simulation
        self.number = number
        caller = simulation.caller(ofClient: number)
    }

    func draw(_ range: ClosedRange<UInt64>) -> UInt64 { simulation.generator.draw(from: range) }
    func happens(_ permille: UInt64) -> Bool {
        simulation.generator.happens(permille: permille)
    }
    private var options: SwarmOptions.Clients { simulation.options.clients }
    /// The time of a repetition whose call gets no answer.
    var nextRetry: UInt64 { simulation.now + 50 + draw(options.retryMilliseconds) }

    func schedule() {
        let pause = simulation.areFaultsOver ? draw(50...200) : 10 + draw(options.pauseMilliseconds)
        simulation.time.after(pause) { [self] in
            guard !simulation.areClientsStopped else { return }
            schedule()
            tick()
        }
    }

    private func tick() {
        let now = simulation.now
        guard let lease else {
            if grantAt <= now { grant(timeout: draw(options.sessionTimeoutMilliseconds)) }
            return
        }
        if lease.renewAt <= now { renew(lease) }
        for (_, wish) in lease.wishes.sorted(by: { $0.key < $1.key }) where wish.retryAt <= now {
            if wish.isReleasing {
                release(wish.request.key)
            } else if wish.token == nil || wish.withdrawnAt != nil {
                acquire(wish.request)
            }
        }
        if happens(600) { act(lease) }
    }

    // MARK: Choosing

    private func act(_ lease: Lease) {
        let wishes = lease.wishes.sorted { $0.key < $1.key }.map(\.value)
        // A holder whose right was withdrawn waits for its return.
        let active = wishes.filter { $0.withdrawnAt == nil }
        let some = active.isEmpty ? nil : simulation.generator.pick(active)
        switch simulation.generator.below(100) {
        case 0..<40: if wishes.count < 4 { begin(under: lease) }
        case 40..<58: if let some { giveUp(some.request.key) }
        case 58..<64: if !finished.isEmpty { acquire(simulation.generator.pick(finished)) }
        case 64..<67: if let some { acquire(some.request) }
        case 67..<69: if let some, some.isPlaced { misuseRequestID(of: some.request) }
        case 69..<77: if let some, let token = some.token { use(some, token: token) }
        case 77..<87: if let some { operate(on: some.request.latch) }
        case 87..<91: watch(lease.id)
        case 91: flood(lease.id)
        case 92..<96: tryLeaseOfAnother()
        case 96..<98: if happens(options.leavePermille) { revoke(lease) }
        default:  // default: open set (a draw)
            // The program dies. It acts as a holder until its deadline.
            if happens(options.leavePermille) { forgetLease() }
        }
    }

    private func begin(under lease: Lease) {
        // Numbers may be left out.
        let requestID = lease.nextRequestID + (happens(100) ? 1 : 0)
        let endless = Acquisition.withoutLimit
        let waits: [UInt64] = [0, draw(1...60), draw(60...600), endless, endless]
        let isShared = options.slots > 0 && happens(800)
        var (slots, interval) = (1, UInt64(0))
        if isShared {
            slots = happens(100) ? Int(draw(1...4)) : options.slots
            let halves: [UInt64] = [0, 1, 2, 2, 2]
            interval = options.intervalMilliseconds / 2 * simulation.generator.pick(halves)
        }
        let plain = Acquisition(
            SimulatedClient.names[isShared ? 2 : simulation.generator.below(options.latchNames)],
            lease: lease.id, requestID: requestID,
            participant: happens(50) ? "shared" : "a\(lease.id)-\(requestID)",
            value: happens(300) ? "w\(requestID)" : "",
            waitMilliseconds: simulation.generator.pick(waits),
            slots: slots, intervalMilliseconds: interval)
        let request = inMode(plain)
        self.lease?.nextRequestID = requestID + UInt64(request.keys.count)
        self.lease?.wishes[requestID] = Wish(request: request)
        acquire(request)
        // The Release may overtake the Acquire.
        if happens(100) { giveUp(request.key) }
    }

    /// Publishes a value, or hands the latch over.
    private func use(_ wish: Wish, token: UInt64) {
        let view = simulation.truth.machine.view(wish.request.latch)
        let waiting = view.map { Array($0.state.participants.dropFirst($0.holders.count)) } ?? []
        guard !waiting.isEmpty, happens(500) else {
            return publish("v\(simulation.now)", as: wish, token: token)
        }
        lose(wish.request.key, token: token)
        handOver(as: wish, token: token, to: simulation.generator.pick(waiting))
    }

    /// Acts as an operator who has just looked at the latch.
    private func operate(on name: PrimitiveName) {
        guard let view = simulation.truth.machine.view(name), view.state.holder != nil
        else { return }
        let (all, holders) = (view.state.participants, view.holders)
        let position = happens(600) ? 0 : simulation.generator.below(all.count)
        let holder = holders[min(position, holders.count - 1)]
        let token = holder.fencingToken
        let target = all[(all.count + holders.count - 1) / 2]
        guard !drain(holder, of: name, to: target) else { return }
        switch simulation.generator.below(7) {
        case 0: command(.delete([name]))
        case 1..<4:
            command(
                Command.handOverByOperator(name, fencingToken: token, to: target), slot: holder.slot
            )
        default:  // default: open set (a draw)
            command(
                .evict(
                    name, participant: all[position],
                    session: happens(500) ? view.participantSessions[position] : 0,
                    fencingToken: happens(500) ? token : 0))
        }
    }

    // MARK: Knowledge

    /// The acquisition with this key, if it belongs to the present lease and is not finished.
    subscript(key: ParticipantKey) -> Wish? {
        get { lease?.id == key.owner ? lease?.wishes[key.requestID] : nil }
        set { if lease?.id == key.owner { lease?.wishes[key.requestID] = newValue } }
    }

    func forgetLease() {
        finished += (lease?.wishes ?? [:]).sorted { $0.key < $1.key }.map(\.value.request)
        lease = nil
        grantAt = simulation.now + draw(0...100)
    }

    /// Stops acting as the holder of all latches of an acquisition.
    func doubt(_ key: ParticipantKey) {
        for key in self[key]?.request.keys ?? [key] {
            simulation.truth.leases.beliefs.noteDoubt(of: key)
        }
    }

    func finish(_ key: ParticipantKey) {
        guard let wish = self[key] else { return }
        doubt(key)
        finished = finished.suffix(3) + [wish.request]
        self[key] = nil
    }

    func giveUp(_ key: ParticipantKey) {
        doubt(key)
        self[key]?.token = nil
        self[key]?.isReleasing = true
        release(key)
    }

    /// Notes that a grant is handed over. The participant waits again.
    private func lose(_ key: ParticipantKey, token: UInt64) {
        self[key]?.spentTokens.append(token)
        guard self[key]?.token == token else { return }
        doubt(key)
        self[key]?.token = nil
    }

    /// Takes a response of an Acquire that was sent at `sentAt`.
    func take(_ place: Place, of key: ParticipantKey, sentAt: UInt64, isFirst: Bool) {
        guard let wish = self[key], !wish.isReleasing else { return }
        self[key]?.isPlaced = true
        // Only a repetition that was sent after the withdrawal shows that the right is back.
        if isFirst, let since = wish.withdrawnAt, sentAt > since { self[key]?.withdrawnAt = nil }
        switch place.standing {
        case .busy, .skipped, .out:
            finish(key)
        case .queued:
            self[key]?.retryAt = simulation.now + draw(100...1_500)
        case .holding(let token, _):
            guard !wish.spentTokens.contains(token) else {
                self[key]?.retryAt = nextRetry
                return
            }
            self[key]?.token = token
            self[key]?.slot = place.slot
            self[key]?.otherTokens = place.grants.dropFirst().map(\.fencingToken)
            believe(in: key)
        }
    }

    /// Handles the losses in a report. `sentAt` is the time of a renewal, and nil for a watch.
    func take(_ report: LeaseReport, of id: LeaseID, renewedAt sentAt: UInt64?) {
        guard let known = lease, known.id == id else { return }
        guard let losses = report.losses else { return forgetLease() }
        for loss in losses.after(known.knownLosses).losses {
            if sentAt != nil { simulation.mark(.renewalReportedLoss) }
            let key = ParticipantKey(lease: id, requestID: loss.requestID)
            if let group = wish(around: key)?.request, !group.also.isEmpty {
                simulation.mark(.lostGroup)
                happens(500) ? giveUp(group.key) : finish(group.key)
            } else if loss.cause == .expired {
                self[key]?.withdrawnAt = simulation.now
            } else if loss.cause == .handedOver {
                lose(key, token: loss.fencingToken)
            } else {
                finish(key)
            }
        }
        lease?.knownLosses = max(known.knownLosses, losses.count)
        hear(report.drains, of: id)
        if let sentAt { confirm(sentAt) }
    }

    /// Moves the deadline, after the answer to a GrantLease or a renewal that was sent at `sentAt`.
    func confirm(_ sentAt: UInt64) {
        guard let known = lease else { return }
        let deadline = sentAt + simulation.certainLife(ofTimeout: known.timeoutMilliseconds)
        lease?.deadline = max(known.deadline, deadline)
        simulation.check { () throws(Violation) in
            try simulation.truth.latches.noteConfirmed(known.id, safeUntil: deadline)
        }
        for requestID in known.wishes.keys.sorted() {
            believe(in: ParticipantKey(lease: known.id, requestID: requestID))
        }
    }

    private func believe(in key: ParticipantKey) {
        guard let lease, let wish = self[key], let token = wish.token, wish.withdrawnAt == nil
        else { return }
        simulation.check { () throws(Violation) in
            for (key, token) in zip(wish.request.keys, [token] + wish.otherTokens) {
                try simulation.truth.leases.beliefs.noteBelief(
                    of: key, token: token, until: lease.deadline,
                    timeout: lease.timeoutMilliseconds)
            }
        }
    }
}
