import LatchClient

extension LossReason {
    var word: String {
        switch self {
        case .deadlinePassed: "deadline"
        case .evicted: "evicted"
        case .handedOver: "handed-over"
        case .deleted: "deleted"
        case .sessionEnded, .restored: "ended"
        case .preempted: "preempted"
        case .failed(let text): text.hasSuffix("was withdrawn") ? "denied" : "other"
        case .removed, .resigned: "other"
        }
    }
}

extension LatchError {
    var word: String {
        switch code {
        case .waitedTooLong: "busy"
        case .denied: "denied"
        case .invalidArgument: "invalid"
        case .unreachable, .noLeader, .overloaded, .outcomeUnknown: "unavailable"
        case .mixedClusters: "mixed"
        case .grantLost, .tokenMoved, .sessionLost: "lost"
        case .refused, .notFound, .shutDown: reason == .skipped ? "skipped" : "refused"
        }
    }
}
