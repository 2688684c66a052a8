import GRPCCore
import LatchAPI
import SwiftProtobuf

typealias LatchMethod = Latchd_V1_LatchService.Method
typealias ClusterMethod = Latchd_V1_Cluster.Method

extension Calls.Attempt {
    /// The client of the latch service.
    var latches: Latchd_V1_LatchService.Client<NodeTransport> {
        Latchd_V1_LatchService.Client(wrapping: connection)
    }

    /// The client of the cluster service.
    var cluster: Latchd_V1_Cluster.Client<NodeTransport> {
        Latchd_V1_Cluster.Client(wrapping: connection)
    }
}

extension LatchName {
    /// The name in its Protobuf form.
    var wire: Latchd_V1_LatchName {
        .with {
            $0.namespace = namespace
            $0.name = name
        }
    }
}

extension Lifetime.Answer {
    /// Reads a node's answer. Nil if this version does not understand it.
    init?(_ life: Latchd_V1_SessionLife) {
        self.init(life.state, validForMs: life.validForMs)
    }

    init?(_ state: Latchd_V1_SessionState, validForMs: UInt64) {
        switch state {
        case .alive:
            // A session never lives longer than a day.
            let longest = milliseconds(KeepAliveSchedule.longest)
            let validFor = min(validForMs, UInt64(clamping: longest))
            self = .alive(validFor: .milliseconds(validFor))
        case .jeopardy: self = .jeopardy
        case .lost: self = .lost
        case .unspecified, .UNRECOGNIZED: return nil
        }
    }
}

extension ParticipantTracker.HeldToken {
    /// Reads a node's answer. Nil if it does not say what the session holds.
    init?(_ life: Latchd_V1_SessionLife) {
        guard life.state == .alive, life.index > 0 else { return nil }
        self.init(
            token: life.fencingToken, term: life.term, lossReason: LossReason(life.cause),
            index: life.index)
    }
}

extension ParticipantTracker.Place {
    /// Reads a node's message. Nil if this version does not understand it.
    init?(_ response: Latchd_V1_JoinResponse) {
        switch response.state {
        // The messages count from 0, which is the holder.
        case .queued: self = .queued(position: Int(max(response.position, 1)) + 1)
        case .holding: self = .holding(token: response.fencingToken, term: response.term)
        case .out: self = .out(LossReason(response.cause))
        case .unspecified, .UNRECOGNIZED: return nil
        }
    }
}

extension ParticipationRequest {
    /// The Acquire in its Protobuf form.
    func wire(leaseID: UInt64, requestID: UInt64) -> Latchd_V1_AcquireRequest {
        .with {
            $0.leaseID = leaseID
            $0.requestID = requestID
            $0.latch = name.wire
            $0.participant = participant
            $0.reportPosition = showsPosition
            $0.value = value
            $0.slots = UInt32(slots)
            $0.minIntervalMs = UInt64(milliseconds(minimumInterval))
            if let limit = waitsUntil {
                $0.waitMs = UInt64(clamping: milliseconds(limit - .now + .microseconds(999)))
            }
            $0.hearsDrain = mode.hearsDrain
            $0.keepsGrant = mode.keepsGrant
            guard !mode.isPlain else { return }
            $0.shared = mode.isShared
            $0.priority = Int32(mode.priority)
            // A participant whose wait is over would be gone before the holder has drained.
            if let time = mode.preempt, !$0.hasWaitMs || $0.waitMs > 0 {
                $0.preemptDrainMs = UInt64(milliseconds(time))
            }
            $0.also = names.dropFirst().map(\.wire)
        }
    }

    /// Returns the grants of a group that holds, and else none.
    /// - Throws: If the answer does not have one grant for each latch.
    func group(in response: Latchd_V1_AcquireResponse) throws -> [ParticipantTracker.GroupGrant] {
        guard mode.isGroup, response.state == .holding else { return [] }
        guard response.grants.count == mode.also.count + 1 else {
            throw Refusal(.other(""), "the node answered without a grant for each latch")
        }
        return response.grants.map {
            ParticipantTracker.GroupGrant(token: $0.fencingToken, term: $0.term, slot: Int($0.slot))
        }
    }
}

extension MemberRules.Answer {
    /// Reads a node's answer to `request`. Nil if this version does not understand it.
    init?(_ response: Latchd_V1_AcquireResponse, to request: ParticipationRequest) {
        switch response.state {
        // A participant waits only while all slots are held or paused.
        case .queued:
            self = .place(.queued(position: Int(max(response.position, 1)) + request.slots))
        case .holding:
            self = .place(
                .holding(
                    token: response.fencingToken, term: response.term, slot: Int(response.slot)))
        case .busy: self = .busy
        case .skipped: self = .skipped(sinceLastTerm: .milliseconds(response.sinceLastTermMs))
        case .out: self = .place(.out(LossReason(response.cause)))
        case .unspecified, .UNRECOGNIZED: return nil
        }
    }
}

extension LeaseRules.News {
    init(_ state: Latchd_V1_LeaseState) {
        let losses: [LeaseRules.Loss] = state.losses.map {
            LeaseRules.Loss(
                requestID: $0.requestID, token: $0.fencingToken,
                reason: $0.cause == .expired ? nil : LossReason($0.cause),
                index: $0.index)
        }
        self.init(
            count: state.lossCount, index: state.index, losses: losses,
            drains: state.drains.map { ($0.requestID, Drain($0)) })
    }
}

extension LossReason {
    /// Converts the cause of a node's message.
    init(_ cause: Latchd_V1_Cause) {
        self =
            switch cause {
            case .resigned: .resigned
            case .closed, .expired: .sessionEnded
            case .evicted: .evicted
            case .handedOver: .handedOver
            case .deleted: .deleted
            case .restored: .restored
            case .unspecified, .joined, .UNRECOGNIZED: .removed
            }
    }
}
