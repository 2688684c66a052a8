import LatchMachine
import PeerTransport
import RaftCore

// The renewals that end before their entry is applied.
extension OpenRequests {
    /// Answers the promised renewals whose index is applied. The others of their entry wait on.
    func answerPromised(from machine: LatchMachine, into outbox: inout Outbox) {
        for promise in promised.takeAll() {
            guard let call = calls[promise.number], case .renewals(var batch) = call.waiter
            else { continue }
            guard promise.index.rawValue <= machine.lastApplied else {
                promised.append(promise)
                continue
            }
            for (position, isPromised) in zip(batch.sinks.indices, promise.isPromised)
            where isPromised {
                machine.answer(
                    batch.renewals[position], isAlive: true, to: batch.sinks[position].takeAll(),
                    into: &outbox)
            }
            call.waiter = .renewals(batch)
            if batch.sinks.allSatisfy(\.isEmpty) { _ = calls.remove(promise.number) }
        }
    }

    /// Gives up the renewals that have waited for a fifth of their TTL, or for a second. Their
    /// clients then have time to ask another node.
    ///
    /// Only a node that hears no leader, or is behind it, does so. Any other one may just be slow.
    ///
    /// - Parameter waited: The milliseconds for which a request with this deadline has waited.
    func giveUpRenewals(
        of machine: LatchMachine, waited: (Instant) -> UInt64, into outbox: inout Outbox
    ) {
        func givesUp(_ renewal: Renewal, _ sink: any ReplySink, _ deadline: Instant) -> Bool {
            guard sink.renewsElsewhere else { return false }
            let timeout: UInt64 = machine.timeoutMilliseconds(of: renewal.session) ?? .max
            guard waited(deadline) >= min(max(timeout / 5, 50), 1_000) else { return false }
            outbox.complete(sink, with: .failed(.outcomeUnknown))
            return true
        }
        for call in calls.all {
            guard case .renewals(var batch) = call.waiter else { continue }
            for (position, renewal) in batch.renewals.enumerated() {
                batch.sinks[position].removeAll { givesUp(renewal, $0, call.deadline) }
            }
            call.waiter = .renewals(batch)
            if batch.sinks.allSatisfy(\.isEmpty) { _ = calls.remove(call.number) }
        }
    }
}

extension LatchMachine {
    /// Answers the callers of one renewal from this state.
    func answer(
        _ renewal: Renewal, isAlive: Bool, to sinks: [any ReplySink], into outbox: inout Outbox
    ) {
        let id: SessionID = renewal.session
        for sink in sinks {
            let result: NodeResult
            if renewal.primitive == .lease {
                var report: LeaseReport = isAlive ? report(of: id) : .over(at: lastApplied)
                report.verdicts = sink.claims.map { verdict(on: $0, of: id) }
                result = .lease(report)
            } else if isAlive {
                let timeout: UInt64 = timeoutMilliseconds(of: id) ?? 0
                result = .renewed(true, timeoutMilliseconds: timeout, view(renewal.primitive))
            } else {
                result = .renewed(false, timeoutMilliseconds: 0, nil)
            }
            outbox.complete(sink, with: result)
        }
    }
}
