/// Repeated acquisitions that need no entry.
extension LatchMachine {
    /// The answer to a request that repeats a waiter's or holder's, and would change nothing. Nil
    /// for any other request, also for one that restores a withdrawn right or a preemption.
    package func place(unchangedBy request: Acquisition) -> Place? {
        let key: ParticipantKey = request.key
        guard latch(of: key) != nil, request.isValid, state.isLiveLease(key.owner) else {
            return nil
        }
        guard request.also.isEmpty else {
            let names: [PrimitiveName] = request.latches
            guard let group = state.groups[key] else { return nil }
            let isSame: Bool = zip(group.members(from: key), names).map(request.member).allSatisfy {
                ticket(repeatedBy: $0, groupSize: names.count) != nil
            }
            return isSame ? place(ofGroup: key) : nil
        }
        guard let ticket = ticket(repeatedBy: request, groupSize: 0), !isWithdrawnForGood(key),
            state.leases[key.owner]?.timeLimits[key.requestID]?.isWithdrawn != true,
            let latch = state.primitives[request.latch]?.value,
            preemption(restoredBy: request, at: ticket, in: latch.queue) == nil
        else { return nil }
        return latch.place(ticket)
    }
}
