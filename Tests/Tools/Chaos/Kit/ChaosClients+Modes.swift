import ClusterHarness
import GRPCCore
import HistoryChecker
import LatchAPI
import LatchClient
import SwiftProtobuf

// The behaviour of readers, groups, preferred holders, and holders that are asked to step down.
extension ChaosClients {
    /// Takes turns at two latches: as a reader or a writer, with a priority, or at both together.
    func contendInMode(client: Int) async {
        while continues {
            guard var lease = await grantLease(client: client) else { return }
            while continues, !lease.isOver {
                let acquisition = nextInMode(&lease)
                guard case .holding = await takeTurn(acquisition, &lease) else { continue }
                // A holder sometimes dies.
                if random(below: 40) == 0 { break }
                await release(acquisition, lease)
                await pause()
            }
        }
    }

    private func nextInMode(_ lease: inout OwnLease) -> OwnAcquisition {
        let minute = recorder.now() / 60_000_000_000
        let sides = random(below: 3) == 0 ? [2, 1] : [1, 2]
        let latches = sides.map { "book-\($0)-\(minute)" }
        let wait: UInt64? = [nil, nil, nil, 0, 300][random(below: 5)]
        var acquisition = lease.next(latches[0], wait: wait, hasValue: false)
        acquisition.sharing.hearsDrain = random(below: 4) > 0
        acquisition.sharing.isReader = random(below: 5) < 3
        if random(below: 3) == 0 {
            lease.requestID += 1
            acquisition.also = [latches[1]]
            acquisition.sharing.group = acquisition.requestID...lease.requestID
        } else if !acquisition.sharing.isReader {
            acquisition.sharing.priority = random(below: 3) - 1
            if wait == nil, random(below: 2) == 0 { acquisition.sharing.preemptMilliseconds = 30 }
        }
        return acquisition
    }

    /// Holds a private latch, and is asked for it by an operator or by a preferred waiter. It
    /// releases in time, or lets the cluster end the grant.
    func stepDown(client: Int) async {
        var round = 0
        while continues {
            round += 1
            // Five calls come before the drain is seen. On a busy machine they outlast a short TTL.
            guard var lease = await grantLease(client: client, leastTTL: 10_000) else { return }
            let (latch, releases) = ("leader-\(lease.id)", random(below: 3) > 0)
            // A short drain may be over before a renewal shows it, so a long one stays to be seen.
            let time = UInt64(releases ? 10_000 : 100 + random(below: 300))
            var (old, new) = (
                lease.next(latch, wait: nil, hasValue: false),
                lease.next(latch, wait: nil, hasValue: false)
            )
            (old.sharing.hearsDrain, new.sharing.priority) = (true, 1)
            if round.isMultiple(of: 2) { new.sharing.preemptMilliseconds = time }
            guard case .holding(_, _, let token, _) = await takeTurn(old, &lease),
                case .queued = await acquire(new, lease, follows: false)
            else { continue }
            if new.sharing.preemptMilliseconds == nil {
                let successor = random(below: 2) == 0 ? new.participant : nil
                await drain(latch, token: token, to: successor, within: time, client: client)
            }
            await renew(&lease)
            guard lease.isAsked else { continue }
            if releases { await release(old, lease) }
            _ = await takeTurn(new, &lease)
            // A short run may meet no timeout by chance.
            _ = await takeTurn(lease.next(latch, wait: 1_000, hasValue: false), &lease)
            await revoke(lease)
        }
    }

    private func drain(
        _ latch: String, token: UInt64, to successor: String?, within time: UInt64, client: Int
    ) async {
        let node = pickNode()
        let request = Latchd_V1_DrainRequest.with {
            ($0.latch, $0.fencingToken, $0.drainMs) = (Self.name(latch), token, time)
            ($0.to, $0.evict) = (successor ?? "", successor == nil)
        }
        let call = Call.drain(latch: latch, token: token, to: successor, milliseconds: time)
        let (_, outcome) = await recorder.attempt(call, client: client, node: node + 1) {
            try await connections[node].latchV1.drain(request, options: attempt(at: node).options)
        } outcome: { _ in
            (.done, nil)
        }
        if outcome == nil { avoid(node) }
    }
}
