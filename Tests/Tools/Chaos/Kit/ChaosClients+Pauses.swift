import ClusterHarness
import GRPCCore
import HistoryChecker
import LatchAPI
import LatchClient
import SwiftProtobuf

// The behaviour of an operator who pauses a latch.
extension ChaosClients {
    /// Pauses a private latch, and waits for it. The pause runs out, or the client resumes it.
    func maintain(client: Int) async {
        while continues {
            guard var lease = await grantLease(client: client) else { return }
            let (latch, resumes) = ("paused-\(lease.id)", random(below: 2) == 0)
            // A late copy of a pause may follow its resume, so each pause has an end.
            let time = UInt64(resumes ? 3_000 : 100 + random(below: 300))
            let waiter = lease.next(latch, wait: nil, hasValue: false)
            await order(.pause(latch: latch, milliseconds: time), client: client)
            if case .queued = await acquire(waiter, lease, follows: false) {
                if resumes { await order(.resume(latch: latch), client: client) }
                if case .holding = await takeTurn(waiter, &lease) {
                    recorder.count(.grantAfterPause)
                }
            }
            await revoke(lease)
            await pause(times: 10)
        }
    }

    private func order(_ call: Call, client: Int) async {
        let (node, name) = (pickNode(), Self.name(call.latch))
        let (stub, options) = (connections[node].cluster, attempt(at: node).options)
        let (_, outcome) = await recorder.attempt(call, client: client, node: node + 1) {
            () -> Latchd_V1_JobChange in
            guard case .pause(_, let time) = call else {
                return try await stub.resume(.with { $0.latch = name }, options: options)
            }
            let request = Latchd_V1_PauseRequest.with {
                ($0.latch, $0.reason, $0.by, $0.forMs) = (name, "chaos", "chaos", time ?? 0)
            }
            return try await stub.pause(request, options: options)
        } outcome: {
            (.done, $0.index)
        }
        if outcome == nil { avoid(node) }
    }
}
