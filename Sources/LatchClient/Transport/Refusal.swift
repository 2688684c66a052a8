import GRPCCore

/// The reason of a node's refusal, from its trailing metadata `latchd-reason`.
package enum RefusalReason: Hashable, Sendable {
    case unknownSession
    case noLeader
    case overloaded
    /// The cluster has reached a limit. This is the final answer for the request id.
    case limit
    case outcomeUnknown
    case alreadyAcknowledged
    case gap
    case invalid
    /// The token is not that of the current grant, or belongs to another session.
    case tokenMoved
    case noSuchParticipant
    case noSuchLatch
    /// The call is meant for another cluster than the node's.
    case otherCluster
    /// The caller lacks a right.
    case denied
    /// Somebody else has changed the rules in the meantime.
    case rulesMoved
    /// The call needs a higher level than the cluster has.
    case upgradeNeeded
    /// The participants of the latch have another number of slots.
    case slotsMismatch
    /// An operator has paused the latch.
    case paused
    /// The node gave no reason, or one that this version does not know.
    case other(String)

    package init(_ text: String) {
        self =
            switch text {
            case "unknown-session": .unknownSession
            case "no-leader": .noLeader
            case "overloaded": .overloaded
            case "limit": .limit
            case "outcome-unknown": .outcomeUnknown
            case "already-acknowledged": .alreadyAcknowledged
            case "gap": .gap
            case "invalid": .invalid
            case "token-moved": .tokenMoved
            case "no-such-participant": .noSuchParticipant
            case "no-such-latch": .noSuchLatch
            case "other-cluster": .otherCluster
            case "denied": .denied
            case "rules-moved": .rulesMoved
            case "upgrade-needed": .upgradeNeeded
            case "slots-mismatch": .slotsMismatch
            case "paused": .paused
            default: .other(text)
            }
    }

    /// Whether a call sends the same request again, later or to another node.
    package var isWorthRetrying: Bool {
        switch self {
        case .noLeader, .overloaded, .outcomeUnknown, .otherCluster, .other: true
        case .unknownSession, .limit, .alreadyAcknowledged, .gap, .invalid, .tokenMoved,
            .noSuchParticipant, .noSuchLatch, .denied, .rulesMoved, .upgradeNeeded, .slotsMismatch,
            .paused:
            false
        }
    }

    /// Whether the servers have stored the refusal as the answer to the request id. A repetition
    /// with the same id then gets it again.
    package var spendsRequestID: Bool { self == .limit }

    /// Whether the node may have executed the call, or may still do so.
    var leavesOpen: Bool {
        switch self {
        case .outcomeUnknown, .other: true
        case .unknownSession, .noLeader, .overloaded, .limit, .alreadyAcknowledged, .gap, .invalid,
            .tokenMoved, .noSuchParticipant, .noSuchLatch, .otherCluster, .denied, .rulesMoved,
            .upgradeNeeded, .slotsMismatch, .paused:
            false
        }
    }

    /// Whether this version knows the reason. A newer server may have others.
    var isKnown: Bool {
        if case .other = self { false } else { true }
    }

    var code: LatchError.Code {
        switch self {
        case .unknownSession: .sessionLost
        case .noLeader: .noLeader
        case .overloaded, .limit: .overloaded
        case .outcomeUnknown: .outcomeUnknown
        case .invalid: .invalidArgument
        case .tokenMoved: .tokenMoved
        case .noSuchParticipant, .noSuchLatch: .notFound
        case .denied: .denied
        case .alreadyAcknowledged, .gap, .otherCluster, .rulesMoved, .upgradeNeeded,
            .slotsMismatch, .paused, .other:
            .refused
        }
    }
}

/// The refusal of one call by a node.
package struct Refusal: Error, Sendable {
    let reason: RefusalReason
    let message: String
    /// Whether the call needs the modes, which the node or its cluster does not have.
    private(set) var lacksModes: Bool = false

    package init(_ reason: RefusalReason, _ message: String) {
        self.reason = reason
        // Older nodes send names as they are. Only a denial has a second line, with a command.
        self.message = reason == .denied ? message : printableLine(message)
    }

    /// Reads `latchd-reason` and `latchd-message`. Nil if there is no reason.
    init?(trailers: Metadata) {
        guard let reason = trailers[stringValues: "latchd-reason"].first(where: { _ in true })
        else { return nil }
        let message = trailers[stringValues: "latchd-message"].first(where: { _ in true })
        self.init(RefusalReason(reason), message.map(percentDecoded) ?? reason)
    }

    /// The refusal of a mode or a drain.
    /// - Parameter message: The node's own words, if it has any.
    static func modesNeeded(_ message: String? = nil) -> Refusal {
        let own: String = """
            shared latches, groups, priorities and drains need cluster version 3: \
            upgrade all nodes, and then run latchctl upgrade --finish
            """
        var refusal: Refusal = Refusal(.upgradeNeeded, message ?? own)
        refusal.lacksModes = true
        return refusal
    }

    /// Explains the error of a call that needs the modes. No other node is asked after an old one,
    /// because a cluster with an old node does not have them.
    static func ofModes(_ error: any Error) -> any Error {
        guard let rpc = error as? RPCError else { return error }
        if rpc.code == .unimplemented { return modesNeeded() }
        let refusal: Refusal? = Refusal(trailers: rpc.metadata)
        return refusal?.reason == .upgradeNeeded ? modesNeeded(refusal?.message) : error
    }
}

extension LatchError {
    /// Converts a final refusal.
    init(_ refusal: Refusal) {
        let reasons: [RefusalReason: Reason] = [
            .slotsMismatch: .slotsMismatch, .limit: .limit, .paused: .paused,
        ]
        self.init(
            refusal.reason.code, refusal.message,
            reason: refusal.lacksModes ? .upgradeNeeded : reasons[refusal.reason])
    }
}

/// Decodes the percent-encoding of a header value. Malformed parts stay as they are.
package func percentDecoded(_ text: String) -> String {
    var rest = Array(text.utf8)[...]
    var decoded: [UInt8] = []
    while let byte = rest.popFirst() {
        guard byte == UInt8(ascii: "%"),
            case let digits = rest.prefix(2).compactMap({
                Character(UnicodeScalar($0)).hexDigitValue
            }),
            digits.count == 2
        else {
            decoded.append(byte)
            continue
        }
        decoded.append(UInt8(digits[0] << 4 | digits[1]))
        rest.removeFirst(2)
    }
    return String(decoding: decoded, as: UTF8.self)
}
