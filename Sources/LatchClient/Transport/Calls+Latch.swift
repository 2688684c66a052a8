import GRPCCore
import LatchAPI
import SwiftProtobuf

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

extension MemberRules.Answer {
    /// Reads a node's answer to `request`. Nil if this version does not understand it.
    init?(_ response: Latchd_V1_AcquireResponse, to request: ParticipationRequest) {
        switch response.state {
        // A participant waits only while all slots are held.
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
        self.init(count: state.lossCount, index: state.index, losses: losses)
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
