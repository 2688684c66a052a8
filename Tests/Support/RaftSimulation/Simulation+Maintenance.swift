import LatchMachine
import LatchNode
import RaftCore

// An operator who sets expectations, pauses and resumes the clients' latches, and lists the jobs.
extension Simulation {
    func scheduleMaintenance() {
        time.after(generator.draw(from: 20...200)) { [self] in
            guard !areClientsStopped else { return }
            scheduleMaintenance()
            maintain()
        }
    }

    private func maintain() {
        let names = SimulatedClient.names + (keyClients.isEmpty ? [] : [KeyClient.latch])
        let busiest = names[options.clients.slots > 0 ? 2 : 0]
        let name = generator.happens(permille: 600) ? busiest : generator.pick(names)
        let isPaused = truth.models.newest.jobs[name]?.pause != nil
        let isVaried = options.members.knownLevel >= 5 && now.isMultiple(of: 3)
        switch generator.below(10) {
        case 0:
            let query = ReadQuery.jobs(namespace: nil, prefix: "", after: nil, limit: 100)
            submit(to: server(), .read(query), as: caller(ofClient: 0))
        case 1..<3:
            let new = Expectation(
                successEvery: 300, maxHeld: 100, maxVacant: 50, maxFailures: isVaried ? 1 : nil)
            order(.expect(generator.pick([new, new, nil])), for: name, at: server())
        case 3..<(isPaused ? 9 : 4): order(.resume, for: name, at: server())
        default:  // default: open set (a draw)
            let length = generator.happens(permille: 500) ? 0 : generator.draw(from: 1...300)
            order(
                .pause(reason: "\(now)", by: isVaried ? "bo" : "ada", milliseconds: length),
                for: name, at: server())
        }
    }

    /// Takes one pause or expectation away, because a job keeps the log from its rest. Returns
    /// false if none is left.
    func endMaintenance(at leader: SimulatedProcess) -> Bool {
        guard let (name, job) = truth.models.newest.jobs.min(by: { $0.key < $1.key }) else {
            return false
        }
        order(job.pause == nil ? .expect(nil) : .resume, for: name, at: leader)
        return true
    }

    private func order(_ order: JobOrder, for name: PrimitiveName, at process: SimulatedProcess) {
        let command = Command.job(name, order)
        trace.note("the operator → \(process.id): \(command)")
        let operation: Int? =
            if case .expect = order { nil } else { history.begin(300, .command(command), at: now) }
        submit(to: process, .command(command), as: operatorCaller) { [self] result in
            if case .failed(.notUnderstood) = result { mark(.jobBeforeUpgrade) }
            guard let operation else { return }
            if case .answer(.applied, let index) = result {
                history.end(operation, .done, index: index, at: now)
            } else if case .failed(let failure) = result, !failure.isDefinite {
                mark(.outcomeUnknown)
            } else {
                history.drop(operation)
            }
        }
    }
}
