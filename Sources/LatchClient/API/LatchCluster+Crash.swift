import GRPCCore
import LatchAPI
import SwiftProtobuf

extension LatchCluster {
    /// Ends the lease of a process that is certainly gone. A lease that is over is no error.
    /// - Throws: ``LatchError``, `CancellationError`.
    package func reportCrash(ticket: String) async throws {
        let message: Latchd_V1_RevokeLeaseRequest = .with { $0.crashTicket = ticket }
        var plan: Calls.Plan = calls.plan
        // Another cluster refuses the ticket, so the call need not ask all nodes first.
        plan.isOfSession = true
        plan.lane = .releases
        // Nobody works meanwhile. The late answer of a node that is only slow still counts.
        plan.attemptTimeout = .milliseconds(100)
        plan.backoff = Backoff(initial: .milliseconds(10), maximum: .milliseconds(250))
        try await calls.perform(plan) { try await self.report(message, in: $0) }
    }

    /// Uses the connection of ``reportCrash(ticket:)``, so that it is open when it is needed.
    package func prepareCrashReport() async throws {
        var plan: Calls.Plan = calls.plan
        plan.lane = .releases
        _ = try await calls.perform(plan) { attempt in
            try await attempt.cluster.status(.init(), options: attempt.options)
        }
    }

    /// Whether the lease lives. That of a certificate with another name seems to be over.
    package func seesLease(ofTicket ticket: String) async throws -> Bool {
        let message: Latchd_V1_WatchLeaseRequest = .with {
            $0.leaseID = UInt64(ticket.prefix { $0 != "." }, radix: 36) ?? 0
        }
        return try await calls.perform(calls.plan) { attempt in
            try await attempt.latches.watchLease(message, options: attempt.options) {
                for try await news in $0.messages { return news.state != .lost }
                throw RPCError.endOfStream
            }
        }
    }

    private func report(
        _ message: Latchd_V1_RevokeLeaseRequest, in attempt: Calls.Attempt
    ) async throws {
        do {
            try await calls.call(LatchMethod.RevokeLease.descriptor, message, in: attempt)
        } catch let error as RPCError {
            // An older node, or one of another cluster, does not speak for the others.
            guard case .fail(let refusal) = CallVerdict(error),
                refusal.code == .invalidArgument || refusal.code == .refused
            else { throw error }
            throw NotAsked(code: .refused, reason: refusal.message)
        }
    }
}
