import ClusterHarness
import GRPCCore
import LatchAPI
import LatchClient
import LocalMachine
import SwiftProtobuf
import Testing

/// The calls of one lease through one node, as in a hand-written client.
struct LeaseCaller {
    private let caller: LatchV1Caller
    let id: UInt64

    /// Uses a lease that exists already.
    init(_ connection: NodeConnection, _ name: String, id: UInt64) {
        caller = LatchV1Caller(connection, name)
        self.id = id
    }

    /// Gets a new lease. Its calls go to the latch `name`.
    init(_ connection: NodeConnection, _ name: String, ttl: UInt64 = 600_000) async throws {
        let granted = try await connection.latchV1.grantLease(.with { $0.ttlMs = ttl })
        self.init(connection, name, id: granted.leaseID)
    }

    var stub: Latchd_V1_LatchService.Client<NodeTransport> { caller.stub }
    var latch: Latchd_V1_LatchName { caller.latch }

    /// The same lease with another latch.
    func on(_ name: String) -> LeaseCaller { LeaseCaller(caller.connection, name, id: id) }

    func request(
        _ number: UInt64, _ participant: String, value: String = "", wait: UInt64? = nil
    ) -> Latchd_V1_AcquireRequest {
        .with {
            $0.leaseID = id
            $0.requestID = number
            $0.latch = latch
            $0.participant = participant
            $0.value = value
            if let wait { $0.waitMs = wait }
        }
    }

    /// Acquires and returns the first response. A waiter keeps its place without a stream.
    @discardableResult
    func acquire(
        _ number: UInt64, _ participant: String, value: String = "", wait: UInt64? = nil
    ) async throws -> Latchd_V1_AcquireResponse {
        try await first(request(number, participant, value: value, wait: wait))
    }

    func first(_ request: Latchd_V1_AcquireRequest) async throws -> Latchd_V1_AcquireResponse {
        try await stub.acquire(request) { response in
            for try await message in response.messages { return message }
            throw HarnessError("Acquire ended without a response")
        }
    }

    /// Runs `body` while an Acquire stream is open, from its first response on.
    func follow<Result: Sendable>(
        _ request: Latchd_V1_AcquireRequest,
        _ body: (Received<Latchd_V1_AcquireResponse>) async throws -> Result
    ) async throws -> Result {
        let (stub, received) = (stub, Received<Latchd_V1_AcquireResponse>())
        return try await caller.during {
            try await stub.acquire(request) { response in
                for try await message in response.messages { received.note(message) }
            }
        } ended: {
            received.finish($0)
        } run: {
            try await received.wait("the first response") { _ in true }
            return try await body(received)
        }
    }

    /// Runs `body` while a WatchLease stream is open, from its first response on.
    func watch<Result: Sendable>(
        knownLosses: UInt64 = 0, _ body: (Received<Latchd_V1_LeaseState>) async throws -> Result
    ) async throws -> Result {
        let request = Latchd_V1_WatchLeaseRequest.with {
            $0.leaseID = id
            $0.knownLosses = knownLosses
        }
        let (stub, received) = (stub, Received<Latchd_V1_LeaseState>())
        return try await caller.during {
            try await stub.watchLease(request) { response in
                for try await message in response.messages { received.note(message) }
            }
        } ended: {
            received.finish($0)
        } run: {
            try await received.wait("the first state") { _ in true }
            return try await body(received)
        }
    }

    @discardableResult
    func release(_ number: UInt64) async throws -> UInt64 {
        let request = Latchd_V1_ReleaseRequest.with {
            $0.leaseID = id
            $0.requestID = number
        }
        return try await stub.release(request).index
    }

    func revoke() async throws { _ = try await stub.revokeLease(.with { $0.leaseID = id }) }

    func renewal(knownLosses: UInt64 = 0) -> Latchd_V1_LeaseRenewal {
        .with {
            $0.leaseID = id
            $0.knownLosses = knownLosses
        }
    }

    /// Renews until the cluster decides.
    func renew(knownLosses: UInt64 = 0) async throws -> Latchd_V1_LeaseState {
        try await eventually("a decided renewal") {
            let request = Latchd_V1_KeepAliveRequest.with {
                $0.leases = [renewal(knownLosses: knownLosses)]
            }
            return try await beat(request).leases.first { $0.state != .jeopardy }
        }
    }

    /// Sends one beat on a new stream.
    func beat(_ request: Latchd_V1_KeepAliveRequest) async throws -> Latchd_V1_KeepAliveResponse {
        try await stub.keepAlive { writer in
            try await writer.write(request)
        } onResponse: { response in
            for try await message in response.messages { return message }
            throw HarnessError("KeepAlive ended without a response")
        }
    }

    func publish(_ value: String, token: UInt64) async throws {
        _ = try await stub.publish(
            .with {
                $0.leaseID = id
                $0.latch = latch
                $0.fencingToken = token
                $0.value = value
            })
    }

    @discardableResult
    func handOver(
        to target: String, token: UInt64, asOperator: Bool = false
    ) async throws -> Latchd_V1_LatchState {
        let request = Latchd_V1_HandOverRequest.with {
            $0.leaseID = asOperator ? 0 : id
            $0.latch = latch
            $0.fencingToken = token
            $0.to = target
        }
        return try await stub.handOver(request).state
    }

    // MARK: The latch

    @discardableResult
    func evict(_ participant: String, session: UInt64 = 0) async throws -> Latchd_V1_EvictResponse {
        try await stub.evict(
            .with {
                $0.latch = latch
                $0.participant = participant
                $0.sessionID = session
            })
    }

    func state() async throws -> Latchd_V1_LatchState {
        let attempt = AtomixAttempt(caller.connection, timeout: .seconds(hangGuard))
        return try await attempt.getLatch(latch.name, namespace: latch.namespace).latch.state
    }

    func terms() async throws -> [Latchd_V1_Term] {
        try await stub.history(.with { $0.latch = latch }).terms
    }
}
