import LatchMachine

// The participants and leases whose clients wait for news on this node.
extension LatchNode {
    /// Shows a participant its place after its command, and from then on if it wants more.
    func follow(_ sink: any PlaceSink, after answer: Answer) {
        let interest = sink.interest
        let place: Place
        let joinedAt = answer.appliedAt ?? 0
        if case .placed(let reported) = answer {
            place = reported
        } else if answer.appliedAt != nil {
            place = machine.place(
                of: interest.key, named: interest.participant, in: interest.latch,
                joinedAt: joinedAt)
        } else {
            return
        }
        outbox.show(place, index: lastApplied, to: sink)
        guard !interest.isLast(place) else { return }
        let most: Int = settings.maximumContenders
        if let failure = objection(to: watchers.contenders.count, "participants", most: most) {
            return outbox.run(on: sink.loop) { sink.end(failure) }
        }
        let other = place.waitsFor == 0 ? nil : ask { $0.otherLatch(of: interest, at: place) }
        watchers.contenders.add(sink.follower, shown: place, joinedAt: joinedAt, in: other)
    }

    /// Answers the read that begins the watch of a lease.
    func watch(_ lease: LeaseID, _ sink: any LeaseSink, for caller: String?) -> NodeResult {
        guard case .own = ask({ $0.ownership(of: lease, for: caller) }),
            machine.losses(of: lease) != nil
        else {
            return .lease(.over(at: lastApplied))
        }
        let most: Int = settings.maximumContenders
        if let failure = objection(to: watchers.leases.count, "watches of leases", most: most) {
            return .failed(failure)
        }
        watchers.leases.add(sink, to: lease)
        return .lease(machine.report(of: lease))
    }

    /// Why this node takes no more watchers of a kind; nil if it does.
    func objection(to count: Int, _ kind: String, most: Int) -> NodeFailure? {
        if life.isStopping { return .shuttingDown }
        return count < most ? nil : .overloaded("this node serves \(count) \(kind)")
    }
}
