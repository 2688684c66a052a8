import GRPCEdge
import LatchAPI
import LatchMachine
import LatchNode
import SwiftProtobuf

@testable import LatchService

// The requests about leases by the documentation, and their valid answers.
extension ServiceCall {
    func readLeaseRequest(_ bytes: [UInt8], _ read: inout Request) throws(FuzzFinding) {
        if self == .grantLease, let request = try message(Latchd_V1_GrantLeaseRequest.self, bytes) {
            read.isMessage = true
            read.timeout = Self.timeout(request.ttlMs)
            read.ask(.grantLease(timeoutMilliseconds: read.timeout))
        }
        if self == .revokeLease, let request = try message(Latchd_V1_RevokeLeaseRequest.self, bytes)
        {
            read.isMessage = true
            if request.leaseID != 0, request.crashTicket.isEmpty {
                read.ask(.revokeLease(request.leaseID))
            }
        }
        if self == .watchLease, let request = try message(Latchd_V1_WatchLeaseRequest.self, bytes) {
            read.isMessage = true
            read.key = ParticipantKey(session: request.leaseID)
            read.knownLosses = request.knownLosses
            if request.leaseID != 0 { read.question = .watch(request.leaseID) }
        }
        if self == .release, let request = try message(Latchd_V1_ReleaseRequest.self, bytes) {
            read.isMessage = true
            let key = ParticipantKey(lease: request.leaseID, requestID: request.requestID)
            if key.owner != 0, key.requestID != 0, let status = UInt8(exactly: request.exitStatus) {
                let status = request.hasExitStatus ? status : nil
                read.ask(.release(key, exitStatus: status, isAbandoned: request.abandoned))
            }
        }
        if isAcquire, let request = try message(Latchd_V1_AcquireRequest.self, bytes) {
            self.read(request, &read)
        }
        if self == .drain, let request = try message(Latchd_V1_DrainRequest.self, bytes) {
            read.isMessage = true
            guard let name = Self.name(request.latch, request.hasLatch), request.fencingToken != 0,
                request.slot < 1_000, (1...86_400_000).contains(request.drainMs),
                request.evict ? request.to.isEmpty : Self.fits(request.to)
            else { return }
            let order = DrainOrder(
                name, fencingToken: request.fencingToken, slot: Int(request.slot),
                successor: request.evict ? nil : request.to, milliseconds: request.drainMs)
            read.ask(.drain(order))
        }
    }

    private var isAcquire: Bool { self == .acquire || self == .acquireInMode }

    /// Whether this method takes the modes of the request, and they go together.
    private func takesModes(of request: Latchd_V1_AcquireRequest) -> Bool {
        let isCommon = request.shared || !request.also.isEmpty
        let isRanked = request.priority != 0 || request.hasPreemptDrainMs
        guard isCommon || isRanked else { return true }
        guard self == .acquireInMode else { return false }
        if isCommon {
            return !isRanked && request.slots <= 1 && request.minIntervalMs == 0
                && request.also.count < 64 && request.requestID <= .max - UInt64(request.also.count)
        }
        return !request.hasPreemptDrainMs
            || (1...86_400_000).contains(request.preemptDrainMs) && request.minIntervalMs == 0
                && (!request.hasWaitMs || request.waitMs > 0)
    }

    private func read(_ request: Latchd_V1_AcquireRequest, _ read: inout Request) {
        read.isMessage = true
        let also = request.also.compactMap { Self.name($0, true) }
        guard request.leaseID != 0, request.requestID != 0, Self.fits(request.participant),
            Self.fits(request.value, from: 0),
            let name = Self.name(request.latch, request.hasLatch),
            request.slots <= 1_000, request.minIntervalMs <= 400 * 86_400_000,
            !request.hearsDrain || !request.keepsGrant,
            takesModes(of: request), Set(also + [name]).count == request.also.count + 1
        else { return }
        let mode = Mode(
            isShared: request.shared, priority: request.priority,
            preemptMilliseconds: request.hasPreemptDrainMs ? request.preemptDrainMs : nil,
            hearsDrain: request.hearsDrain, keepsGrant: request.keepsGrant)
        let acquisition = Acquisition(
            name, lease: request.leaseID, requestID: request.requestID,
            participant: request.participant, value: request.value,
            waitMilliseconds: request.hasWaitMs ? request.waitMs : .max,
            slots: max(1, Int(request.slots)), intervalMilliseconds: request.minIntervalMs,
            mode: mode, also: also)
        read.key = acquisition.key
        read.ask(.acquire(acquisition))
        read.follows = {
            $0.latch == name && $0.key == acquisition.key && $0.participant == request.participant
                && $0.reportsPosition == request.reportPosition && !$0.isOnce
                && $0.groupSize == also.count + 1
        }
    }

    /// Checks the answer to a request that the cluster has decided.
    func checkLeaseReply(
        _ stage: ServiceStage, _ request: Request, isOver: Bool
    ) throws(FuzzFinding) {
        if self == .grantLease {
            let reply = try only(Latchd_V1_GrantLeaseResponse.self, stage)
            guard reply.leaseID == ClusterAnswer.session,
                (1..<request.timeout).contains(reply.validForMs)
            else { throw FuzzFinding("\(reply) does not fit a TTL of \(request.timeout) ms") }
        }
        if self == .revokeLease { _ = try only(Latchd_V1_RevokeLeaseResponse.self, stage) }
        if self == .release,
            try only(Latchd_V1_ReleaseResponse.self, stage).index != ClusterAnswer.view.index
        {
            throw FuzzFinding("a release has another index than its entry")
        }
        if self == .watchLease {
            let replies = try messages(Latchd_V1_LeaseState.self, stage)
            let state = Self.state(of: request.key.owner, request.knownLosses, isOver: isOver)
            guard replies == [state], stage.call.isOpen != isOver else {
                throw FuzzFinding("a watch gets \(replies), not \(state)")
            }
        }
        if self == .drain { _ = try only(Latchd_V1_DrainResponse.self, stage) }
        if isAcquire { try checkAcquire(stage, request.key, isOver: isOver) }
    }

    /// The response has the place and nothing else. Only the stream of a waiter stays open.
    private func checkAcquire(
        _ stage: ServiceStage, _ key: ParticipantKey, isOver: Bool
    ) throws(FuzzFinding) {
        let replies = try messages(Latchd_V1_AcquireResponse.self, stage)
        let places: [(inout Latchd_V1_AcquireResponse) -> Void] = [
            {
                ($0.state, $0.fencingToken, $0.term, $0.sessionID, $0.slot) = (.holding, 9, 4, 7, 2)
            },
            { ($0.state, $0.position, $0.holder, $0.sessionID) = (.queued, 2, "beta", 7) },
            { ($0.state, $0.holder) = (.busy, "beta") },
            { ($0.state, $0.cause) = (.out, .evicted) },
            { $0.state = .out },
            { ($0.state, $0.sinceLastTermMs) = (.skipped, 8) },
            { ($0.state, $0.cause) = (.out, .deleted) },
        ]
        var expected = Latchd_V1_AcquireResponse.with(places[isOver ? 6 : Int(key.requestID % 6)])
        expected.index = ClusterAnswer.view.index
        guard replies == [expected] else {
            throw FuzzFinding("an Acquire gets \(replies), not \(expected)")
        }
        if isOver { return try stage.expect(Subject().unknownSession) }
        guard try stage.trailers() == (expected.state == .queued ? nil : ["grpc-status": "0"])
        else {
            throw FuzzFinding("the stream does not end as it should after \(expected.state)")
        }
    }

    /// The answer to a renewal. A TTL of a second is certain for a thousandth less.
    static func expectedState(
        after renewal: Latchd_V1_LeaseRenewal, _ isSilent: Bool
    ) -> Latchd_V1_LeaseState {
        let id = renewal.leaseID
        guard !isSilent, id % 3 != 2 else {
            return .with { ($0.leaseID, $0.state) = (id, .jeopardy) }
        }
        var state = state(of: id, renewal.knownLosses, isOver: id % 3 == 1)
        if state.state == .alive { state.validForMs = 999 }
        return state
    }

    /// The lease of ``ClusterAnswer`` with the losses after the `known` ones.
    private static func state(
        of id: LeaseID, _ known: UInt64, isOver: Bool
    ) -> Latchd_V1_LeaseState {
        .with { state in
            state.leaseID = id
            (state.state, state.index) = isOver ? (.lost, ClusterAnswer.view.index) : (.alive, 5)
            guard !isOver else { return }
            state.lossCount = 2
            state.losses = [1, 2].filter { $0 > known }.map { (number: UInt64) in
                .with {
                    ($0.requestID, $0.cause) = (number, .evicted)
                    ($0.fencingToken, $0.index) = (2 * number, 2 * number + 1)
                }
            }
        }
    }
}
