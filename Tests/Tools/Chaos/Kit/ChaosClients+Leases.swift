import HistoryChecker

// The behaviour of clients with leases.
extension ChaosClients {
    /// The acquisitions of a lease on its private latches.
    private struct Holdings {
        let latches: [String]
        var open: [OwnAcquisition] = []
        var released: [OwnAcquisition] = []
        /// The latches on which the lease was granted something and has released nothing since.
        var held: Set<String> = []
    }

    /// Takes three latches that no other client uses under one lease. Its acquisitions contend with
    /// each other, and the client is their operator too.
    func leaseAlone(client: Int) async {
        var generation = 0
        while continues {
            generation += 1
            guard var lease = await grantLease(client: client) else { return }
            var holdings = Holdings(latches: (1...3).map { "leased-\(client)-\(generation)-\($0)" })
            let anchor = await holdAnchor(&lease)
            for _ in 1...40 where continues && !lease.isOver {
                await renewIfDue(&lease)
                await leaseStep(&holdings, &lease)
                await pause()
            }
            await end(
                &lease, watching: holdings.latches + [anchor],
                expires: (client + generation) % 3 == 0)
        }
    }

    /// Takes a latch that only the end of the lease frees. Returns its name.
    private func holdAnchor(_ lease: inout OwnLease) async -> String {
        let acquisition = lease.next("anchor-\(lease.id)", wait: 0, hasValue: false)
        var answer: AcquireAnswer?
        for _ in 0..<3 where continues && answer == nil {
            answer = await acquire(acquisition, lease, follows: false)
        }
        count(answer, to: acquisition)
        return acquisition.latch
    }

    private func leaseStep(_ holdings: inout Holdings, _ lease: inout OwnLease) async {
        let latch = holdings.latches[random(below: holdings.latches.count)]
        switch random(below: 16) {
        case 0..<6:
            await acquireNew(latch, &holdings, &lease)
        case 6..<8 where !holdings.open.isEmpty:
            let acquisition = holdings.open.remove(at: random(below: holdings.open.count))
            await release(acquisition, lease)
            holdings.released.append(acquisition)
            holdings.held.remove(acquisition.latch)
        case 8 where !holdings.open.isEmpty:
            await sendAgain(holdings.open, lease, as: .repetition)
        case 9 where !holdings.released.isEmpty:
            await sendAgain(holdings.released, lease, as: .lateCopy)
        case 10:
            // The release races its Acquire, often through another node.
            let (acquisition, lease) = (lease.next(latch, wait: nil, hasValue: false), lease)
            async let released: Void = release(acquisition, lease)
            _ = await acquire(acquisition, lease, follows: false)
            await released
            holdings.released.append(acquisition)
        case 11..<13:
            await actAsHolder(of: latch, lease)
        case 13..<15:
            await actAsOperator(on: latch, client: lease.client)
            holdings.held.remove(latch)
            await renew(&lease)
        default:  // default: open set (a drawn number)
            _ = await read(latch, session: nil, client: lease.client)
        }
    }

    /// Tries, waits for a short time, or leaves a waiter in the queue.
    private func acquireNew(
        _ latch: String, _ holdings: inout Holdings, _ lease: inout OwnLease
    ) async {
        let wait: UInt64? = [nil, nil, 0, UInt64(20 + random(below: 100))][random(below: 4)]
        let acquisition = lease.next(latch, wait: wait, hasValue: random(below: 2) == 0)
        var answer: AcquireAnswer?
        for _ in 0..<3 where continues && answer == nil {
            answer = await acquire(acquisition, lease, follows: wait != nil)
        }
        count(answer, to: acquisition)
        if case .holding = answer {
            holdings.held.insert(latch)
            if holdings.held.count > 1 { recorder.count(.secondLatch) }
        }
        holdings.open.append(acquisition)
    }

    private func count(_ answer: AcquireAnswer?, to acquisition: OwnAcquisition) {
        switch answer {
        case .holding(_, _, _, let slot):
            let further: LeaseEvent = acquisition.sharing.isReader ? .secondReader : .secondSlot
            recorder.count(slot == 0 ? .grant : further)
            if !acquisition.also.isEmpty { recorder.count(.group) }
        case .skipped: recorder.count(.skip)
        case .busy: recorder.count(acquisition.wait == 0 ? .failedTry : .timeout)
        case .queued, .out, nil: break
        }
    }

    private func sendAgain(
        _ acquisitions: [OwnAcquisition], _ lease: OwnLease, as event: LeaseEvent
    ) async {
        let acquisition = acquisitions[random(below: acquisitions.count)]
        if await acquire(acquisition, lease, follows: false) != nil { recorder.count(event) }
    }

    /// Publishes or hands over with the current token. The latch must deny that unless the lease
    /// holds it.
    private func actAsHolder(of latch: String, _ lease: OwnLease) async {
        guard let view = await read(latch, session: nil, client: lease.client),
            let token = view.token, !view.participants.isEmpty
        else { return }
        if random(below: 2) == 0 {
            await publish("l\(lease.id) \(random(below: 1_000))", on: latch, token: token, lease)
        } else {
            let target = view.participants[random(below: view.participants.count)]
            await handOver(latch, token: token, to: target, lease)
        }
    }

    /// Ends the grant of a latch's holder.
    private func actAsOperator(on latch: String, client: Int) async {
        guard let view = await read(latch, session: nil, client: client), let token = view.token,
            let holder = view.holder, let last = view.participants.last
        else { return }
        switch random(below: 6) {
        case 0: await delete(latch, client: client)
        case 1..<3 where last != holder:
            await handOver(latch, token: token, to: last, client: client)
        default:  // default: open set (a drawn number)
            await evict(
                holder, from: latch, token: random(below: 2) == 0 ? token : nil, client: client)
        }
    }

    /// Revokes the lease or lets it expire, and reads its latches until they are free.
    private func end(_ lease: inout OwnLease, watching latches: [String], expires: Bool) async {
        if !expires, !lease.isOver { await revoke(lease) }
        for _ in 0..<20 where continues {
            var isFree = true
            for latch in latches {
                let view = await read(latch, session: nil, client: lease.client)
                isFree = isFree && view?.participants.contains { lease.owns($0) } == false
            }
            if isFree { break }
            await pause(times: 15)
        }
        guard expires else { return }
        await renew(&lease)
        if lease.isOver { recorder.count(.expiry) }
    }

    // MARK: Sharing

    /// Contends for a latch that sessions also want, while the lease holds a private latch too.
    func contendWithLease(client: Int, for number: Int) async {
        while continues {
            guard var lease = await grantLease(client: client) else { return }
            let anchor = await holdAnchor(&lease)
            let (shared, last) = (sharedLatch(number), random(below: 4))
            for turn in 0...last where continues && !lease.isOver {
                let limit = UInt64(50 + random(below: 1_000))
                let wait: UInt64? = [nil, nil, nil, limit, 0][random(below: 5)]
                let acquisition = lease.next(shared, wait: wait, hasValue: random(below: 2) == 0)
                if case .holding = await takeTurn(acquisition, &lease), random(below: 2) == 0 {
                    await actAsHolder(of: shared, lease)
                }
                // The end of the lease frees the last one.
                guard turn < last else { break }
                await release(acquisition, lease)
                if random(below: 4) == 0 { await sendAgain([acquisition], lease, as: .lateCopy) }
            }
            await end(&lease, watching: [shared, anchor], expires: random(below: 8) == 0)
        }
    }

    /// Takes turns at a latch with two slots. Now and then the client asks for three.
    func workInPool(client: Int) async {
        await takeTurns(at: "pool", client: client) {
            Sharing(slots: random(below: 8) == 0 ? 3 : 2)
        }
    }

    /// Starts a job far more often than its interval allows, as cron does on several machines.
    func runJob(client: Int) async {
        await takeTurns(at: "job", client: client) { Sharing(intervalMilliseconds: 400) }
    }

    /// A holder sometimes dies. The others then wait, and the next one's term skips the rest.
    private func takeTurns(at latch: String, client: Int, _ sharing: () -> Sharing) async {
        var wasSkipped = false
        while continues {
            guard var lease = await grantLease(client: client) else { return }
            var hasHeld = false
            while continues, !lease.isOver {
                var acquisition = lease.next(
                    latch, wait: random(below: 4) == 0 ? 0 : nil, hasValue: false)
                acquisition.sharing = sharing()
                let answer = await takeTurn(acquisition, &lease)
                if answer == .skipped { wasSkipped = true }
                guard case .holding = answer else { continue }
                if wasSkipped { recorder.count(.runAfterSkip) }
                wasSkipped = false
                // A short run has too few turns to meet a mismatch by chance.
                if !hasHeld, acquisition.sharing.slots > 1 {
                    var other = lease.next(latch, wait: 0, hasValue: false)
                    other.sharing = Sharing(slots: acquisition.sharing.slots == 2 ? 3 : 2)
                    if case .holding = await takeTurn(other, &lease) { await release(other, lease) }
                }
                hasHeld = true
                if random(below: 12) == 0 { break }
                await release(acquisition, lease)
                await pause(times: 3)
            }
            if random(below: 2) == 0 { await revoke(lease) }
        }
    }

    /// Waits on one node after another until the participant holds or is out, and holds a moment.
    func takeTurn(_ acquisition: OwnAcquisition, _ lease: inout OwnLease) async
        -> AcquireAnswer?
    {
        var answer: AcquireAnswer?
        var hasWaited = false
        while continues, !lease.isOver {
            // The first attempt does not listen, so the wait goes on with a repetition.
            let isRepeated = answer != nil
            answer = await acquire(acquisition, lease, follows: hasWaited)
            if isRepeated, answer != nil { recorder.count(.repetition) }
            await renewIfDue(&lease)
            if case .queued = answer {
                hasWaited = true
            } else if answer != nil {
                break
            } else {
                await pause()
            }
        }
        count(answer, to: acquisition)
        await pause(times: 3)
        guard case .holding = answer else { return answer }
        if hasWaited { recorder.count(.grantAfterWait) }
        await renew(&lease)
        return answer
    }
}
