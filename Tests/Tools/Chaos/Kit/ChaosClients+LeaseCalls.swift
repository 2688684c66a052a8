import ClusterHarness
import GRPCCore
import HistoryChecker
import LatchAPI
import LatchClient
import SwiftProtobuf
import Synchronization

/// A lease from its client's point of view.
struct OwnLease: Sendable {
    let id: UInt64
    let ttlMilliseconds: Int
    let client: Int
    var requestID: UInt64 = 0
    var knownLosses: UInt64 = 0
    var lastRenewed = ContinuousClock.now
    var isOver = false
    /// Whether the last renewal has reported a drain.
    var isAsked = false

    /// Returns the next acquisition. No other one has its participant's name.
    mutating func next(_ latch: String, wait: UInt64?, hasValue: Bool) -> OwnAcquisition {
        requestID += 1
        let participant = "l\(id)-\(requestID)"
        return OwnAcquisition(
            latch: latch, requestID: requestID, participant: participant,
            value: hasValue ? "at \(participant)" : "", wait: wait)
    }

    func owns(_ participant: String) -> Bool { participant.hasPrefix("l\(id)-") }
}

/// An Acquire from its client's point of view.
struct OwnAcquisition: Sendable {
    let latch: String
    let requestID: UInt64
    let participant: String
    let value: String
    let wait: UInt64?
    var sharing = Sharing()
    /// The further latches of its group.
    var also: [String] = []

    /// The calls of the history: one for each latch.
    func calls(under lease: UInt64) -> [Call] {
        zip([latch] + also, requestID...).map { latch, requestID in
            .acquire(
                latch: latch, lease: lease, requestID: requestID, participant: participant,
                value: value, wait: wait, sharing: sharing)
        }
    }

    func request(under lease: UInt64) -> Latchd_V1_AcquireRequest {
        .with {
            ($0.leaseID, $0.requestID, $0.latch) = (lease, requestID, ChaosClients.name(latch))
            ($0.participant, $0.value, $0.also) = (participant, value, also.map(ChaosClients.name))
            if let wait { $0.waitMs = wait }
            ($0.slots, $0.minIntervalMs) = (UInt32(sharing.slots), sharing.intervalMilliseconds)
            ($0.shared, $0.priority) = (sharing.isReader, Int32(sharing.priority))
            if let time = sharing.preemptMilliseconds { $0.preemptDrainMs = time }
            $0.hearsDrain = sharing.hearsDrain
            // The checker allows no preemptor to end such a grant.
            $0.keepsGrant = !sharing.hearsDrain && requestID.isMultiple(of: 2)
        }
    }
}

// The calls of leases. Each attempt is recorded.
extension ChaosClients {
    /// Gets a lease. Returns nil if the run ends first.
    func grantLease(client: Int, leastTTL: Int = 1_500) async -> OwnLease? {
        let ttl = leastTTL + random(below: 2_000)
        while continues {
            let node = pickNode()
            let call = Call.grantLease(ttlMilliseconds: UInt64(ttl))
            let (answer, _) = await recorder.attempt(call, client: client, node: node + 1) {
                try await connections[node].latchV1.grantLease(
                    .with { $0.ttlMs = UInt64(ttl) }, options: attempt(at: node).options)
            } outcome: {
                (.opened(session: $0.leaseID), Self.index(ofID: $0.leaseID))
            }
            if let answer {
                return OwnLease(id: answer.leaseID, ttlMilliseconds: ttl, client: client)
            }
            avoid(node)
            await pause()
        }
        return nil
    }

    func renewIfDue(_ lease: inout OwnLease) async {
        let age = ContinuousClock.now - lease.lastRenewed
        if age > .milliseconds(lease.ttlMilliseconds / 4) { await renew(&lease) }
    }

    /// Renews a lease. Tries other nodes if one does not answer.
    func renew(_ lease: inout OwnLease) async {
        // Sometimes the client asks for its old losses again.
        let (id, known) = (lease.id, random(below: 4) == 0 ? 0 : lease.knownLosses)
        for _ in 0..<3 where continues && !lease.isOver {
            let (node, sent) = (pickNode(), ContinuousClock.now)
            let call = Call.renewLease(lease: id, knownLosses: known)
            let result = await recorder.attempt(call, client: lease.client, node: node + 1) {
                try await beat(id, knownLosses: known, at: node)
            } outcome: {
                (.renewed(RenewalAnswer($0)), $0.index)
            }
            if let state = result.answer {
                if state.lossCount > lease.knownLosses { recorder.count(.loss) }
                for drain in state.drains {
                    recorder.count(drain.kind == .preemption ? .preemption : .drain)
                }
                lease.isAsked = !state.drains.isEmpty
                (lease.lastRenewed, lease.knownLosses) = (sent, state.lossCount)
                return
            }
            lease.isOver = result.outcome == .unknownSession
            if lease.isOver { return }
            avoid(node)
            await pause()
        }
    }

    /// Sends one beat on a new stream.
    private func beat(
        _ lease: UInt64, knownLosses: UInt64, at node: Int
    ) async throws -> Latchd_V1_LeaseState {
        let renewal = Latchd_V1_LeaseRenewal.with {
            $0.leaseID = lease
            $0.knownLosses = knownLosses
        }
        let state: Latchd_V1_LeaseState? = try await connections[node].latchV1.keepAlive(
            options: attempt(at: node).options
        ) { writer in
            try await writer.write(.with { $0.leases = [renewal] })
        } onResponse: { response in
            for try await answer in response.messages { return answer.leases.first }
            return nil
        }
        if let state, state.state == .alive { return state }
        let reason = state?.state == .lost ? "unknown-session" : "outcome-unknown"
        throw AtomixFailure(reason: reason, message: "not renewed")
    }

    func revoke(_ lease: OwnLease) async {
        await repeatUntilAnswered(.revokeLease(lease: lease.id), lease) { stub, options in
            _ = try await stub.revokeLease(.with { $0.leaseID = lease.id }, options: options)
            recorder.count(.revoke)
            return (.closed, nil)
        }
    }

    func release(_ acquisition: OwnAcquisition, _ lease: OwnLease) async {
        let request = Latchd_V1_ReleaseRequest.with {
            $0.leaseID = lease.id
            $0.requestID = acquisition.requestID
        }
        let call = Call.release(lease: lease.id, requestID: acquisition.requestID)
        await repeatUntilAnswered(call, lease) { stub, options in
            (.done, try await stub.release(request, options: options).index)
        }
    }

    /// Repeats a call until it is answered, or the lease has ended. A client that gave up a release
    /// would go on renewing, and so would block the latch for the rest of the run.
    private func repeatUntilAnswered(
        _ call: Call, _ lease: OwnLease,
        _ body: (Latchd_V1_LatchService.Client<NodeTransport>, CallOptions) async throws -> (
            Outcome, index: UInt64?
        )
    ) async {
        while continues {
            let node = pickNode()
            let result = await recorder.attempt(call, client: lease.client, node: node + 1) {
                try await body(connections[node].latchV1, attempt(at: node).options)
            } outcome: {
                $0
            }
            if result.answer != nil || result.outcome == .unknownSession { return }
            avoid(node)
            await pause()
        }
    }

    // MARK: Acquire

    /// Makes one attempt on any node, and records each response. Returns the last one.
    ///
    /// - Parameter follows: whether the client listens after `QUEUED`. It does so for less than a
    ///   third of the TTL, because it must renew its lease.
    func acquire(
        _ acquisition: OwnAcquisition, _ lease: OwnLease, follows: Bool
    ) async -> AcquireAnswer? {
        let node = pickNode()
        let calls = acquisition.calls(under: lease.id)
        var request = acquisition.request(under: lease.id)
        request.reportPosition = random(below: 2) == 0
        var options = attempt(at: node).options
        if follows { options.timeout = .milliseconds(lease.ttlMilliseconds / 3) }
        let last = Mutex<AcquireAnswer?>(nil)
        let invoked = recorder.now()
        @Sendable func listen(
            _ response: StreamingClientResponse<Latchd_V1_AcquireResponse>
        ) async throws {
            for try await message in response.messages where !message.heartbeat {
                let (answers, returned) = (try AcquireAnswer.all(in: message), recorder.now())
                // A HOLDING that lacks a latch leaves that one out, and the checker finds it.
                let isHeld = message.state == .holding
                for (number, call) in calls.enumerated() where !isHeld || number < answers.count {
                    recorder.record(
                        call, lease.client, node + 1, invoked, returned,
                        .acquired(answers[isHeld ? number : 0]), message.index)
                }
                last.withLock { $0 = answers[0] }
                if !follows { return }
            }
        }
        do {
            let stub = connections[node].latchV1
            if acquisition.sharing.hasMode {
                try await stub.acquireInMode(request, options: options, onResponse: listen)
            } else {
                try await stub.acquire(request, options: options, onResponse: listen)
            }
        } catch {
            // After a response, only the end of the lease is news.
            if last.withLock({ $0 }) == nil || (error as? RPCError)?.reason == "unknown-session" {
                for call in calls
                where recorder.record(error, of: call, lease.client, node + 1, invoked) == nil {
                    avoid(node)
                }
            }
        }
        return last.withLock { $0 }
    }

    // MARK: Holders

    // A holder makes only one attempt, because a second one is a new command.

    func publish(_ value: String, on latch: String, token: UInt64, _ lease: OwnLease) async {
        let node = pickNode()
        let request = Latchd_V1_PublishRequest.with {
            $0.leaseID = lease.id
            $0.latch = Self.name(latch)
            $0.fencingToken = token
            $0.value = value
        }
        let call = Call.publishUnderLease(latch: latch, lease: lease.id, token: token, value: value)
        let (_, outcome) = await recorder.attempt(call, client: lease.client, node: node + 1) {
            try await connections[node].latchV1.publish(request, options: attempt(at: node).options)
        } outcome: {
            (.done, $0.index)
        }
        if outcome == nil { avoid(node) }
    }

    func handOver(_ latch: String, token: UInt64, to target: String, _ lease: OwnLease) async {
        let node = pickNode()
        let request = Latchd_V1_HandOverRequest.with {
            $0.leaseID = lease.id
            $0.latch = Self.name(latch)
            $0.fencingToken = token
            $0.to = target
        }
        let call = Call.handOverUnderLease(latch: latch, lease: lease.id, token: token, to: target)
        let (_, outcome) = await recorder.attempt(call, client: lease.client, node: node + 1) {
            try await connections[node].latchV1.handOver(
                request, options: attempt(at: node).options)
        } outcome: { _ in
            (.done, nil)
        } shown: {
            (LatchView($0.state), $0.index)
        }
        if outcome == nil { avoid(node) }
    }
}

extension AcquireAnswer {
    /// The answer, and for a group that holds those for its further latches.
    fileprivate static func all(in response: Latchd_V1_AcquireResponse) throws -> [Self] {
        [try Self(response)]
            + response.grants.dropFirst().map {
                .holding(
                    session: response.sessionID, term: $0.term, token: $0.fencingToken,
                    slot: UInt64($0.slot))
            }
    }

    fileprivate init(_ response: Latchd_V1_AcquireResponse) throws {
        switch response.state {
        case .queued:
            self = .queued(
                session: response.sessionID, position: UInt64(response.position),
                holder: response.holder)
        case .holding:
            self = .holding(
                session: response.sessionID, term: response.term, token: response.fencingToken,
                slot: UInt64(response.slot))
        case .busy: self = .busy(holder: response.holder.isEmpty ? nil : response.holder)
        case .out: self = .out
        case .skipped: self = .skipped
        case .unspecified, .UNRECOGNIZED: throw HarnessError("an unexpected state")
        }
    }
}

extension RenewalAnswer {
    /// A loss with another cause is left out, so the checker finds the list incomplete.
    fileprivate init(_ state: Latchd_V1_LeaseState) {
        let causes: [Latchd_V1_Cause: ReportedLoss.Cause] = [
            .evicted: .evicted, .handedOver: .handedOver, .deleted: .deleted, .expired: .withdrawn,
        ]
        let losses = state.losses.compactMap { loss in
            causes[loss.cause].map {
                ReportedLoss(requestID: loss.requestID, token: loss.fencingToken, cause: $0)
            }
        }
        self.init(lossCount: state.lossCount, losses: losses, isReset: state.reset)
    }
}
