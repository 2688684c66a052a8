import RaftCore

// Disks that stand still.
extension Simulation {
    /// The leader's disk hangs, and the others commit without it. A server may crash meanwhile.
    func scheduleHang() {
        time.after(generator.draw(from: 50...200)) { [self] in
            guard !areFaultsOver else { return }
            guard let leader = servingLeader else { return scheduleHang() }
            let timeout: UInt64 = options.settings.electionTimeoutMilliseconds.upperBound
            leader.isStalled = true
            trace.note("the disk of \(leader.id) stands still")
            time.after(generator.draw(upTo: timeout)) { [self] in
                guard !areFaultsOver, generator.happens(permille: 600) else { return }
                crash(server(), survivors: nil)
            }
            time.after(timeout + generator.draw(from: 50...500)) { [self] in
                leader.isStalled = false
                scheduleHang()
            }
        }
    }

    /// The disks of a majority stand still, so the leader commits nothing.
    func scheduleStall() {
        time.after(generator.draw(from: 200...700)) { [self] in
            guard !areFaultsOver else { return }
            guard leaseClients.contains(where: { $0.lease != nil }) else { return scheduleStall() }
            stallDisks(all: generator.happens(permille: 600))
            time.after(generator.draw(from: 50...700)) { [self] in
                guard !areFaultsOver else { return }
                endStall()
                scheduleStall()
            }
        }
    }

    func stallDisks(all: Bool) {
        for process in present { process.isStalled = true }
        for _ in 0..<(all ? 0 : (present.count - 1) / 2) { server().isStalled = false }
        trace.note("the disks of \(present.filter(\.isStalled).map(\.id)) stand still")
    }

    /// Lets the disks go on. Returns true if the leader, a majority or all servers lose power
    /// first.
    @discardableResult
    func endStall() -> Bool {
        let spared: SimulatedProcess = server()
        let victims: [SimulatedProcess] = generator.pick([
            [], present.filter(isLeader), present.filter { $0 !== spared }, present,
        ])
        if victims.count == present.count { mark(.powerCutInStall) }
        for process in victims {
            crash(process, survivors: generator.happens(permille: 700) ? 0 : nil)
        }
        for process in victims where generator.happens(permille: 700) { start(process) }
        for process in processes { process.isStalled = false }
        trace.note("the disks go on")
        return !victims.isEmpty
    }
}
