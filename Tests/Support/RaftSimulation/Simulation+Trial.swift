import LatchMachine
import LatchNode
import RaftCore

// I60: the course of a ``Trial``. Afterwards the run ends like any other.
extension Simulation {
    var servingLeader: SimulatedProcess? {
        processes.first { !$0.isStopped && $0.node?.raft.isReadyToServe == true }
    }

    func begin(_ trial: Trial) {
        trace.note("\(trial)")
        let isReady: () -> Bool = { [self] in
            members.newest.level > 1 && present.allSatisfy { $0.node?.status.readiness == .ready }
        }
        demand("a new cluster", withinDelays: 0, isReady) { [self] in
            let home: Int? = generator.happens(permille: 400) ? servingLeader?.position : nil
            var clients: [SteadyClient] = []
            let askedAt: UInt64 = now
            for number in 0..<3 {
                grantLease(for: Trial.leaseMilliseconds) { [self] lease in
                    clients.append(SteadyClient(self, lease: lease, askedAt: askedAt, home: home))
                    if number > 0 { clients.last?.acquire(SimulatedClient.names[number]) }
                }
            }
            demand("three leases", withinDelays: 0, { clients.count == 3 }) { [self] in
                time.after(generator.draw(from: 100...600)) { [self] in
                    trial.fault == .stalledDisks ? stall(trial, clients) : slowDown(trial, clients)
                }
            }
        }
    }

    /// Goes on once `isDone` holds. That may take five timeouts, `count` delays and `more`.
    private func demand(
        _ what: String, withinDelays count: UInt64, plus more: UInt64 = 0,
        since start: UInt64? = nil,
        _ isDone: @escaping () -> Bool, then next: @escaping () -> Void
    ) {
        let start: UInt64 = start ?? now
        let delay: UInt64 = processes.map { $0.lag.disk + $0.lag.link }.max() ?? 0
        if isDone() {
            trace.note("the trial has \(what) after \(now - start) ms, a delay is \(delay) ms")
            return next()
        }
        let timeout: UInt64 = options.settings.electionTimeoutMilliseconds.upperBound
        guard now - start < 5 * timeout + count * delay + more else {
            let text: String = "\(what) takes over \(now - start) ms, a delay is \(delay) ms"
            return fail(Violation("I60 slow is not dead", text + summaries))
        }
        time.after(50) { [self] in
            demand(what, withinDelays: count, plus: more, since: start, isDone, then: next)
        }
    }

    /// Asks any running server, and asks again after each failure.
    func insist(on request: SimulatedClient.Request, then next: @escaping (NodeResult) -> Void) {
        let process: SimulatedProcess = generator.pick(present.filter(\.isRunning))
        submit(to: process, request, as: operatorCaller) { [self] result in
            guard case .failed = result else { return next(result) }
            time.after(100) { [self] in insist(on: request, then: next) }
        }
    }

    private func grantLease(for timeout: UInt64, then next: @escaping (LeaseID) -> Void) {
        insist(on: .command(.grantLease(timeoutMilliseconds: timeout))) { result in
            if case .answer(.leaseGranted(let lease), _) = result { next(lease) }
        }
    }

    // MARK: Slow disks and links

    private func slowDown(_ trial: Trial, _ clients: [SteadyClient]) {
        let longest: UInt64 = trial.delayMilliseconds
        func delay() -> UInt64 { trial.isUniform ? longest : generator.draw(upTo: longest) }
        for process in processes {
            if trial.fault != .slowLinks { process.lag.disk = delay() }
            if trial.fault != .slowDisks { process.lag.link = delay() }
            trace.note("\(process.id) is slow from now on: \(process.lag)")
        }
        // No renewal is faster than its links.
        for client in clients where trial.fault != .slowDisks { client.stop() }
        time.after(2 * longest + (trial.fault == .slowDisks ? Trial.leaseMilliseconds : 0)) {
            [self] in
            demandLeader { [self] in
                for client in clients { client.stop() }
                killLeader(in: trial)
            }
        }
    }

    private func demandLeader(then next: @escaping () -> Void) {
        demand("a leader", withinDelays: 30, { [self] in servingLeader != nil }, then: next)
    }

    private func killLeader(in trial: Trial) {
        guard let leader = servingLeader else { return }
        // If it comes back at once, two candidates need a third server's vote.
        if generator.happens(permille: 700) { (leader.isGone, leader.goneSince) = (true, now) }
        crash(leader, survivors: nil)
        start(leader)
        demandLeader { [self] in
            mark(trial.fault == .slowDisks ? .electedOnSlowDisks : .electedOnSlowLinks)
            var answers: Int = 0
            insist(on: .command(.closeSession(SimulatedClient.names[0], 1))) { _ in answers += 1 }
            insist(on: .read(.access)) { _ in answers += 1 }
            demand("a command and a read", withinDelays: 20, { answers == 2 }) { [self] in
                leader.isGone ? replace(leader, in: trial) : speedUp(trial)
            }
        }
    }

    private func replace(_ lost: SimulatedProcess, in trial: Trial) {
        join(number: lost.id.number)
        let isReplaced: () -> Bool = { [self] in
            members.newest[lost.id] == nil && members.newest.voters.count == options.serverCount
        }
        if trial.isUniform { write(every: trial.delayMilliseconds / 2, until: isReplaced) }
        demand("a new voter", withinDelays: 40, isReplaced) { [self] in
            mark(.replacedWhileSlow)
            speedUp(trial)
        }
    }

    private func write(every period: UInt64, until isDone: @escaping () -> Bool) {
        guard !isDone() else { return }
        let command: Command = .closeSession(SimulatedClient.names[0], 1)
        submit(to: server(at: servingLeader?.position), .command(command), as: operatorCaller)
        time.after(period) { [self] in write(every: period, until: isDone) }
    }

    private func speedUp(_ trial: Trial) {
        for process in processes { process.lag = (0, 0) }
        time.after(trial.delayMilliseconds) { [self] in endFaults() }
    }

    // MARK: Disks that stand still

    /// One client falls silent during the stall. It may come back when its lease is over. Another
    /// lease is too long for a promise. The leader may be cut off for just over an election
    /// timeout. An operator may evict a holder, whose renewals then wait for that entry.
    private func stall(_ trial: Trial, _ clients: [SteadyClient]) {
        grantLease(for: Self.longestPromise + 1) { [self] long in
            let timeout: UInt64 = Trial.leaseMilliseconds
            stallDisks(all: trial.isUniform)
            submit(to: server(), .renew(Renewal(lease: long)), as: operatorCaller)
            if generator.happens(permille: 500) {
                time.after(timeout - 700) { [self] in
                    network.cutOff(server(at: servingLeader?.position).position)
                    healNetwork(after: 650)
                }
            }
            if generator.happens(permille: 500), let holder = clients.last(where: \.isHolder) {
                time.after(generator.draw(upTo: timeout)) { holder.evict() }
            }
            let silent: SteadyClient = generator.pick(clients)
            time.after(generator.pick([0, 0, timeout / 2])) { silent.stop() }
            if generator.happens(permille: 500) {
                time.after(2 * timeout) { silent.isRenewing = true }
            }
            time.after(timeout + generator.draw(upTo: timeout * generator.pick([2, 2, 9]))) {
                [self] in
                mark(.outlastedStall)
                if endStall() { for client in clients { client.stop() } }
                time.after(timeout) { [self] in
                    for client in clients { client.stop() }
                    insist(on: .command(.revokeLease(long))) { [self] _ in
                        demandLeader { [self] in stallElection() }
                    }
                }
            }
        }
    }

    /// The leader freezes in a stall of any length, and a follower restarts at its end. The others
    /// must elect a leader within a fixed time. Long links make split votes likely.
    private func stallElection() {
        guard let leader = servingLeader, present.count >= 3 else { return endFaults() }
        let link: UInt64 = generator.pick([0, 0, 60, 120])
        for process in processes { process.lag.link = link }
        stallDisks(all: true)
        // The follower that loses this entry cannot win.
        let command: Command = .closeSession(SimulatedClient.names[0], 1)
        submit(to: leader, .command(command), as: operatorCaller)
        time.after(200) { leader.stop() }
        time.after(generator.pick([5_000, 20_000, 20_000, 60_000])) { [self] in
            let follower: SimulatedProcess = generator.pick(present.filter { $0 !== leader })
            crash(follower, survivors: 0)
            for process in processes { process.isStalled = false }
            time.after(1_000) { [self] in
                start(follower)
                let isLed: () -> Bool = { [self] in servingLeader != nil }
                demand("a leader after a stall", withinDelays: 0, plus: 7_000, isLed) { [self] in
                    mark(.electedAfterStall)
                    for process in processes { process.lag.link = 0 }
                    endFaults()
                }
            }
        }
    }
}
