import Foundation
import GRPCEdge
import LatchAPI
import SwiftProtobuf

// The retry hints of `latchd.v1`, and its errors in the Connect protocol (Docs/Reference/HTTP.md).
extension ConnectAPI {
    static let latchd: ConnectAPI = ConnectAPI(
        prefix: "/latchd.v1.",
        unaryTwins: [
            "/latchd.v1.LatchService/Acquire": "PollAcquire",
            "/latchd.v1.LatchService/AcquireInMode": "PollAcquire",
            "/latchd.v1.LatchService/Join": "PollAcquire",
            "/latchd.v1.LatchService/KeepAlive": "Renew",
            "/latchd.v1.LatchService/WatchLease": "PollLease",
            "/latchd.v1.LatchService/Observe": "PollLatch",
        ],
        retryHint: { Failure.Reason($0, mayPass: true).retryHint(isRepeatable: true) },
        detail: { failureDetail($0, &$1) })
}

private let retryField: String = "latchd-retry-after-ms"

private func failureDetail(_ code: GRPCStatusCode, _ trailers: inout ConnectAPI.Trailers) -> String
{
    var detail: Latchd_V1_Failure = Latchd_V1_Failure()
    for (name, value) in trailers {
        if name == "latchd-reason" { detail.reason = value }
        if name == retryField, let pause = UInt32(value) { detail.retryAfterMs = pause }
    }
    if detail.reason.isEmpty {
        detail.reason = Failure.Reason(code, mayPass: detail.hasRetryAfterMs).rawValue
        trailers.append(("latchd-reason", detail.reason))
    }
    // A text and a number always encode. Connect's base64 has no padding.
    let bytes: Data = (try? detail.serializedData()) ?? Data()
    let value: Substring = bytes.base64EncodedString().prefix { $0 != "=" }
    let json: String = (try? detail.jsonString()) ?? "{}"
    return
        #"{"type":"\#(Latchd_V1_Failure.protoMessageName)","value":"\#(value)","debug":\#(json)}"#
}

extension Failure.Reason {
    /// The reason of a failure that has only a code, because the server itself has ended the call.
    /// - Parameter mayPass: Whether the same request may succeed later.
    fileprivate init(_ code: GRPCStatusCode, mayPass: Bool) {
        switch code {
        case .resourceExhausted: self = mayPass ? .overloaded : .limit
        case .unauthenticated, .permissionDenied: self = .denied
        case .invalidArgument, .unimplemented, .notFound, .alreadyExists, .failedPrecondition,
            .outOfRange:
            self = .invalid
        case .ok, .cancelled, .unknown, .deadlineExceeded, .aborted, .internalError, .unavailable,
            .dataLoss:
            self = .outcomeUnknown
        }
    }

    /// Returns the trailer that invites the same request again, if that is safe and may help.
    /// - Parameter isRepeatable: See ``Call/isRepeatable``.
    func retryHint(isRepeatable: Bool) -> ConnectAPI.Trailers {
        switch self {
        case .noLeader: [(retryField, "50")]
        case .outcomeUnknown: isRepeatable ? [(retryField, "50")] : []
        case .overloaded: [(retryField, "250")]
        case .unknownSession, .limit, .alreadyAcknowledged, .gap, .invalid, .tokenMoved,
            .noSuchParticipant, .noSuchLatch, .otherCluster, .denied, .rulesMoved, .upgradeNeeded,
            .slotsMismatch, .paused:
            []
        }
    }
}
